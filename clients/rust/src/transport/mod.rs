//! One connection, and the way to a server that it takes.

pub(crate) mod proxy;
mod silence;
mod socket;
mod traffic;
mod upload;

use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll};
use std::time::Duration;

use futures::TryFutureExt as _;
use futures::future::BoxFuture;
use http::header::AUTHORIZATION;
use http::{Request, Response};
use tonic::body::Body;
use tonic::transport::{self, Endpoint};
use tower_service::Service;

use crate::client::{FOREVER, Options};
use crate::credentials::{Credentials, FRESH_FOR};
use crate::error::{Error, root_cause};
use crate::tls::is_unverified;
pub use silence::soft_timeout;
pub(crate) use silence::{EXTENSION_MAX, is_soft};
use socket::Connector;
use traffic::Traffic;

/// Lets one stream fill the pipe: the default of 64 KiB stalls on every larger batch.
const STREAM_WINDOW_BYTES: u32 = 4 << 20;
/// Room for the windows of all streams that a broker allows: otherwise a few readers that pause would stop all others.
const CONNECTION_WINDOW_BYTES: u32 = 256 * STREAM_WINDOW_BYTES;
/// Fewer, larger reads and writes: together with the windows more than twice the rate of the default 16 KiB. From
/// 128 KiB to this, reading batches of 1 MiB gains 18 %; 1 MiB would add 2 % and hold up small answers for longer.
const FRAME_BYTES: u32 = 256 << 10;
/// How long nothing may come while an answer is awaited before the server is asked for a sign of life: one that is
/// frozen or cut off closes nothing. A connection that waits for nothing costs nothing.
const SILENCE_MAX: Duration = Duration::from_secs(1);
/// How long one of several servers may take to connect, and again to answer. Those that have failed are not tried again
/// meanwhile.
pub(crate) const TURN_MAX: Duration = Duration::from_secs(8);

/// A connection that adds the token to each call: the transport of the bare stubs, such as
/// [`crate::Client::topic_service`].
#[derive(Clone)]
pub struct Channel {
    route: Arc<Route>,
    /// Shared by all clones.
    connection: Arc<Mutex<Versioned<transport::Channel>>>,
    /// The connection that `poll_ready` has chosen for the next call.
    chosen: Option<transport::Channel>,
    /// Shared by all connections of a pool.
    has_failed: Arc<AtomicBool>,
    traffic: Arc<Traffic>,
}

/// A value that was made from one version of the files of TLS.
#[derive(Clone)]
struct Versioned<T> {
    value: T,
    version: u64,
}

impl Channel {
    /// Whether a call has lost this connection, or a sibling.
    pub(crate) fn has_failed(&self) -> bool {
        self.has_failed.load(Ordering::Relaxed)
    }

    /// One more connection on the same route, which is made when it is used.
    pub(crate) fn sibling(&self) -> Channel {
        Channel {
            has_failed: Arc::clone(&self.has_failed),
            ..self.route.connect_lazy()
        }
    }

    /// Replaces the connection if the files of TLS have changed. The old one closes after its last stream.
    fn connection(&self) -> transport::Channel {
        let latest = self.route.credentials.tls_version(FRESH_FOR);
        let mut connection = self
            .connection
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        if connection.version < latest {
            let endpoint = self.route.endpoint();
            let connector = self.route.connector(&endpoint.value, &self.traffic);
            connection.value = endpoint.value.connect_with_connector_lazy(connector);
            connection.version = endpoint.version;
        }
        connection.value.clone()
    }
}

impl fmt::Debug for Channel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Channel").finish_non_exhaustive()
    }
}

impl Service<Request<Body>> for Channel {
    type Response = Response<Body>;
    type Error = transport::Error;
    type Future = BoxFuture<'static, Result<Response<Body>, transport::Error>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        let chosen = self.chosen.take().unwrap_or_else(|| self.connection());
        self.chosen.insert(chosen).poll_ready(context)
    }

    fn call(&mut self, mut request: Request<Body>) -> Self::Future {
        if let Some(bearer) = &self.route.credentials.bearer {
            request.headers_mut().insert(AUTHORIZATION, bearer.header());
        }
        let has_failed = Arc::clone(&self.has_failed);
        let mut chosen = self.chosen.take().unwrap_or_else(|| self.connection());
        let call = self.traffic.begin_call();
        let response = chosen
            .call(request)
            .map_ok(|it| proxy::as_grpc(it).map(|body| call.until_end_of(body)));
        Box::pin(response.inspect_err(move |_| has_failed.store(true, Ordering::Relaxed)))
    }
}

/// Why no server was reached.
pub(crate) struct Unreached {
    pub(crate) detail: String,
    /// Each server has shown a certificate that could not be verified.
    pub(crate) is_unverified: bool,
}

/// The way to one server.
pub(crate) struct Route {
    endpoint: Mutex<Versioned<Endpoint>>,
    credentials: Arc<Credentials>,
    keepalive_timeout: Duration,
    /// See [`upload`].
    has_timed_out: Arc<AtomicBool>,
}

impl Route {
    pub(crate) fn new(
        server: &str,
        options: &Options,
        credentials: Arc<Credentials>,
    ) -> Result<Arc<Route>, Error> {
        let mut value = endpoint(server, options)?;
        if let Some(tls) = &credentials.tls {
            value = tls.secure(value)?;
        }
        let endpoint = Mutex::new(Versioned { value, version: 0 });
        Ok(Arc::new(Route {
            endpoint,
            credentials,
            keepalive_timeout: options.keepalive_timeout,
            has_timed_out: Arc::default(),
        }))
    }

    /// A connection, or why there is none.
    pub(crate) async fn connect(self: &Arc<Self>) -> Result<Channel, Unreached> {
        // Boxed, since every call would otherwise carry its size along.
        let endpoint = Box::new(self.endpoint());
        let traffic = Traffic::new(Arc::clone(&self.has_timed_out));
        let connector = self.connector(&endpoint.value, &traffic);
        let connected = Box::pin(endpoint.value.connect_with_connector(connector)).await;
        let connected = connected.map_err(|error| Unreached {
            detail: root_cause(&error),
            is_unverified: is_unverified(&error),
        })?;
        Ok(self.channel(connected, endpoint.version, traffic))
    }

    pub(crate) fn connect_lazy(self: &Arc<Self>) -> Channel {
        let endpoint = self.endpoint();
        let traffic = Traffic::new(Arc::clone(&self.has_timed_out));
        let connector = self.connector(&endpoint.value, &traffic);
        let lazy = endpoint.value.connect_with_connector_lazy(connector);
        self.channel(lazy, endpoint.version, traffic)
    }

    fn connector(&self, endpoint: &Endpoint, traffic: &Arc<Traffic>) -> Connector {
        Connector::new(
            traffic,
            endpoint.get_connect_timeout(),
            self.keepalive_timeout,
        )
    }

    fn endpoint(&self) -> Versioned<Endpoint> {
        let latest = self.credentials.tls_version(FRESH_FOR);
        let mut endpoint = self.endpoint.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(tls) = &self.credentials.tls
            && endpoint.version < latest
        {
            endpoint.version = latest;
            // The files were usable, so this fails only if the roots of the system have gone since.
            if let Ok(secured) = tls.secure(endpoint.value.clone()) {
                endpoint.value = secured;
            }
        }
        endpoint.clone()
    }

    fn channel(
        self: &Arc<Self>,
        value: transport::Channel,
        version: u64,
        traffic: Arc<Traffic>,
    ) -> Channel {
        Channel {
            route: Arc::clone(self),
            connection: Arc::new(Mutex::new(Versioned { value, version })),
            chosen: None,
            has_failed: Arc::default(),
            traffic,
        }
    }
}

fn endpoint(server: &str, options: &Options) -> Result<Endpoint, Error> {
    let address = |detail: String| Error::Address {
        server: server.to_owned(),
        detail,
    };
    let (scheme, other_scheme) = match options.tls {
        Some(_) => ("https", "TLS is on, so the scheme must be https"),
        None => ("http", "the scheme must be http or https"),
    };
    let uri = if server.contains("://") {
        server.to_owned()
    } else {
        format!("{scheme}://{server}")
    };
    let endpoint = Endpoint::from_shared(uri).map_err(|error| address(root_cause(&error)))?;
    if endpoint.uri().scheme_str() != Some(scheme) {
        return Err(address(other_scheme.to_owned()));
    }
    if endpoint.uri().host().is_none_or(str::is_empty) {
        return Err(address("the host is missing".to_owned()));
    }
    if endpoint.uri().port().is_none() {
        return Err(address("the port is missing".to_owned()));
    }
    let turn = if options.servers.len() > 1 {
        options.connect_timeout.min(TURN_MAX)
    } else {
        options.connect_timeout
    };
    let endpoint = endpoint
        .user_agent(concat!("kelda-rust/", env!("CARGO_PKG_VERSION")))
        .map_err(|error| address(root_cause(&error)))?
        .connect_timeout(turn)
        .http2_keep_alive_interval(SILENCE_MAX)
        // The socket has this timeout.
        .keep_alive_timeout(FOREVER)
        .initial_stream_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        .max_frame_size(FRAME_BYTES);
    Ok(endpoint)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Tls;

    #[test]
    fn addresses_need_a_host_and_a_port() {
        let options = Options::default();
        for good in [
            "localhost:8080",
            "127.0.0.1:1",
            "[::1]:8080",
            "http://broker:80",
        ] {
            assert!(endpoint(good, &options).is_ok(), "{good}");
        }
        for bad in [
            "",
            "localhost",
            "https://broker:443",
            "a b:1",
            "http://broker",
            "::1:8080",
        ] {
            let error = endpoint(bad, &options).map(|endpoint| endpoint.uri().clone());
            assert!(
                matches!(error, Err(Error::Address { .. })),
                "{bad}: {error:?}"
            );
        }
        // It could be a port, or the end of the address.
        let error = endpoint("::1:8080", &options).expect_err("it has no brackets");
        assert!(error.to_string().contains("[::1]:8080"), "{error}");
    }

    #[test]
    fn tls_is_never_dropped_for_a_plain_address() {
        let options = Options {
            tls: Some(Tls::default()),
            ..Options::default()
        };
        let error = endpoint("http://broker:80", &options).err();
        assert!(matches!(error, Some(Error::Address { .. })), "{error:?}");
    }
}
