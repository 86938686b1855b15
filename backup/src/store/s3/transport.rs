//! Sends one request once, reports its progress, and reads the whole response. It follows no redirect.

use std::{
    convert::Infallible,
    error::Error,
    io,
    path::Path,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use bytes::Bytes;
use http::{Request, Response, header::ETAG};
use http_body::{Body, Frame, SizeHint};
use http_body_util::BodyExt as _;
use hyper_rustls::{HttpsConnector, HttpsConnectorBuilder};
use hyper_util::{
    client::legacy::{Client, connect::HttpConnector},
    rt::{TokioExecutor, TokioIo},
};
use kelda_tls::ServerVerifier;
use rustls::{
    ClientConfig, InvalidMessage, RootCertStore,
    client::WebPkiServerVerifier,
    pki_types::{CertificateDer, pem::PemObject as _},
};
use tokio::net::TcpStream;
use tower::util::MapResponse;

use super::{
    fault::{Fault, Kind},
    retry::Attempt,
};

/// Each buffer on the way out takes about so much. Larger ones would make a slow upload look silent while they drain.
const CHUNK_BYTES: usize = 32 << 10;
/// An error may be longer than the object that was asked for.
const ERROR_BYTES_MAX: u64 = 64 << 10;
/// S3 closes idle connections soon after.
const IDLE_MAX: Duration = Duration::from_secs(15);

type Socket = TokioIo<TcpStream>;
type Connector = HttpsConnector<MapResponse<HttpConnector, fn(Socket) -> Socket>>;

pub(in crate::store) struct Transport {
    pooled: Client<Connector, Upload>,
    /// For repeats: a gateway that has forgotten one idle connection has probably forgotten all.
    unpooled: Client<Connector, Upload>,
    /// Why no certificate is trusted. That matters only for `https`.
    no_roots: Option<String>,
}

/// On a request: the caller can use the start of an object that breaks off. On a response: the body is only that start.
#[derive(Clone)]
pub(super) struct Partial;

struct Upload {
    rest: Bytes,
    attempt: Attempt,
}

impl Transport {
    /// Trusts the certificates in the bundle, or otherwise those of `SSL_CERT_FILE` or the system.
    pub(in crate::store) fn new(ca_bundle: Option<&Path>) -> Self {
        let tls = ClientConfig::builder_with_provider(kelda_tls::provider())
            .with_safe_default_protocol_versions()
            .expect("ring has the default versions");
        let (tls, no_roots) = match verifier(ca_bundle) {
            Ok(it) => (
                tls.dangerous()
                    .with_custom_certificate_verifier(Arc::new(it)),
                None,
            ),
            Err(why) => (
                tls.with_root_certificates(RootCertStore::empty()),
                Some(why),
            ),
        };
        let mut tcp = HttpConnector::new();
        tcp.enforce_http(false);
        tcp.set_nodelay(true);
        let connector = HttpsConnectorBuilder::new()
            .with_tls_config(tls.with_no_client_auth())
            .https_or_http()
            .enable_http1()
            .wrap_connector(MapResponse::new(tcp, limit_unsent as fn(Socket) -> Socket));
        let mut clients = Client::builder(TokioExecutor::new());
        clients
            .http1_max_buf_size(2 * CHUNK_BYTES)
            .pool_idle_timeout(IDLE_MAX);
        Self {
            pooled: clients.build(connector.clone()),
            unpooled: clients.pool_max_idle_per_host(0).build(connector),
            no_roots,
        }
    }

    /// Returns only a success, with at most `bytes_max` in its body.
    pub(in crate::store) async fn send(
        &self,
        request: Request<Bytes>,
        bytes_max: u64,
        attempt: &Attempt,
    ) -> Result<Response<Bytes>, Fault> {
        if let (Some(why), Some("https")) = (&self.no_roots, request.uri().scheme_str()) {
            return Err(Fault::new(Kind::Unsent, why));
        }
        attempt.calls(request.uri().authority().map_or("", |it| it.as_str()));
        let client = if attempt.is_repeat {
            &self.unpooled
        } else {
            &self.pooled
        };
        let takes_partial = request.extensions().get::<Partial>().is_some();
        let sent = client.request(request.map(|rest| Upload {
            rest,
            attempt: attempt.clone(),
        }));
        let (mut head, mut body) = sent.await.map_err(|it| broken(&it))?.into_parts();
        // An error with status 200 has no tag.
        let is_object = head.status.is_success() && head.headers.contains_key(ETAG);
        attempt.moved();
        let limit = bytes_max.max(ERROR_BYTES_MAX);
        let announced = body.size_hint().lower();
        let mut bytes = Vec::with_capacity(if announced <= limit {
            announced as usize
        } else {
            0
        });
        while announced.max(bytes.len() as u64) <= limit
            && let Some(frame) = body.frame().await
        {
            let is_midway = (1..announced).contains(&(bytes.len() as u64));
            if frame.is_err() && takes_partial && is_object && is_midway {
                head.extensions.insert(Partial);
                break;
            }
            let frame = frame.map_err(|it| broken(&it))?;
            bytes.extend_from_slice(&frame.into_data().unwrap_or_default());
            attempt.moved();
        }
        let is_too_large = announced.max(bytes.len() as u64) > bytes_max;
        let response = Response::from_parts(head, Bytes::from(bytes));
        match Fault::of(&response) {
            Some(fault) => Err(fault),
            None if is_too_large => Err(Fault::new(Kind::TooLarge, "the response is too large")),
            None => Ok(response),
        }
    }
}

fn verifier(ca_bundle: Option<&Path>) -> Result<ServerVerifier, String> {
    let trusted: Vec<CertificateDer<'static>> = match ca_bundle {
        Some(path) => CertificateDer::pem_file_iter(path)
            .and_then(Iterator::collect)
            .map_err(|error| format!("cannot read AWS_CA_BUNDLE {}: {error}", path.display()))?,
        None => rustls_native_certs::load_native_certs().certs,
    };
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(trusted.iter().cloned());
    let inner = WebPkiServerVerifier::builder_with_provider(Arc::new(roots), kelda_tls::provider());
    let inner = inner.build().map_err(|_| match ca_bundle {
        Some(path) => format!("AWS_CA_BUNDLE {} has no certificate in PEM", path.display()),
        None => "no root certificates: install ca-certificates, or set SSL_CERT_FILE or AWS_CA_BUNDLE to a file that has some".to_owned(),
    })?;
    Ok(ServerVerifier { trusted, inner })
}

/// The kernel would otherwise take megabytes at once. Bytes that are on their way do not count, so this costs no throughput.
fn limit_unsent(socket: Socket) -> Socket {
    #[cfg(target_os = "linux")]
    let _ = socket2::SockRef::from(socket.inner()).set_tcp_notsent_lowat(2 * CHUNK_BYTES as u32);
    socket
}

/// The innermost error says what is wrong, such as a refused connection.
fn broken(mut error: &(dyn Error + 'static)) -> Fault {
    loop {
        // The source of an I/O error skips the error that it wraps.
        let wrapped = error
            .downcast_ref::<io::Error>()
            .and_then(io::Error::get_ref);
        match (wrapped, error.source()) {
            (Some(inner), _) => error = inner,
            (None, Some(source)) => error = source,
            (None, None) => break,
        }
    }
    let advice = match error.downcast_ref::<rustls::Error>() {
        Some(rustls::Error::InvalidCertificate(_)) => {
            "AWS_CA_BUNDLE or SSL_CERT_FILE must have a valid certificate for this host, or its CA"
        }
        Some(rustls::Error::InvalidMessage(InvalidMessage::InvalidContentType)) => {
            "the server does not speak TLS, so its endpoint may need http://"
        }
        Some(rustls::Error::PeerIncompatible(_)) => "the server must support TLS 1.2 or 1.3",
        _ => return Fault::passing(error),
    };
    Fault::new(Kind::Unsent, format!("{error}: {advice}"))
}

impl Body for Upload {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        _: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        self.attempt.moved();
        let length = self.rest.len().min(CHUNK_BYTES);
        Poll::Ready((length > 0).then(|| Ok(Frame::data(self.rest.split_to(length)))))
    }

    fn is_end_stream(&self) -> bool {
        self.rest.is_empty()
    }

    fn size_hint(&self) -> SizeHint {
        SizeHint::with_exact(self.rest.len() as u64)
    }
}
