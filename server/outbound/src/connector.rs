//! Opens a connection to the server of a URL: directly, or through its proxy.

use std::{
    error::Error,
    iter,
    pin::{Pin, pin},
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use http::{
    HeaderMap, Request, StatusCode, Uri,
    header::{HOST, PROXY_AUTHORIZATION},
    uri::Scheme,
};
use hyper::client::conn::http1;
use hyper_rustls::{HttpsConnector, MaybeHttpsStream};
use hyper_util::{client::legacy::connect::HttpConnector, rt::TokioIo};
use rustls::{ClientConfig, RootCertStore};
use tokio::net::TcpStream;
use tower::{BoxError, Service, service_fn, util::MapResponse};

use crate::{
    proxies::{Proxies, Proxy, port},
    stream::Stream,
    tls,
};

/// Opens connections for hyper. It is always ready, and a dropped call closes its socket.
#[derive(Clone)]
pub struct Connector {
    tcp: HttpConnector,
    tls: Arc<ClientConfig>,
    proxies: Proxies,
    is_http2: bool,
}

/// A proxy has given no connection. It has no source, since callers show only the innermost error.
#[derive(Debug, thiserror::Error)]
#[error("the proxy {proxy}: {cause}")]
pub struct ProxyError {
    proxy: String,
    cause: String,
    /// The proxy forbids the connection, so a retry cannot help.
    pub is_refusal: bool,
}

#[derive(Debug, thiserror::Error)]
#[error("it answers CONNECT with status {0}")]
struct NoTunnel(StatusCode);

impl Connector {
    /// Without `tls`, it trusts no `https` server.
    pub fn new(tls: Option<ClientConfig>, proxies: &Proxies) -> Self {
        let mut tcp = HttpConnector::new();
        tcp.enforce_http(false);
        tcp.set_nodelay(true);
        Self {
            tcp,
            tls: Arc::new(tls.unwrap_or_else(|| tls::of_roots(RootCertStore::empty()))),
            proxies: proxies.clone(),
            is_http2: false,
        }
    }

    /// For a client that speaks only HTTP/2. A proxy cannot forward that, so `http` gets a tunnel too.
    #[must_use]
    pub fn http2_only(mut self) -> Self {
        Arc::make_mut(&mut self.tls).alpn_protocols = vec![b"h2".to_vec()];
        self.is_http2 = true;
        self
    }

    /// The time is divided among the addresses of a name, so that a dead one does not hide the others.
    #[must_use]
    pub fn with_connect_timeout(mut self, timeout: Duration) -> Self {
        self.tcp.set_connect_timeout(Some(timeout));
        self
    }

    /// Whether a proxy reads the requests for this URL. They then have the whole URL as their target.
    pub fn is_forwarded(&self, url: &Uri) -> bool {
        self.forwarder(url).is_some()
    }

    /// Adds the credentials of the proxy to a request that it forwards. In a tunnel they would reach the destination.
    pub fn authorize(&self, url: &Uri, headers: &mut HeaderMap) {
        if let Some(credentials) = self.forwarder(url).and_then(|it| it.credentials.clone()) {
            headers.insert(PROXY_AUTHORIZATION, credentials);
        }
    }

    /// See [`Proxies::via`].
    pub fn via(&self, url: &Uri) -> String {
        self.proxies.via(url)
    }

    fn forwarder(&self, url: &Uri) -> Option<&Proxy> {
        let is_plain = url.scheme() == Some(&Scheme::HTTP) && !self.is_http2;
        self.proxies.of(url).filter(|_| is_plain)
    }

    async fn dial(self, url: Uri) -> Result<Stream, BoxError> {
        let mut tcp = MapResponse::new(self.tcp.clone(), limit_unsent);
        let Some(proxy) = self.proxies.of(&url) else {
            return Ok(Stream::new(tcp.call(url).await?, false));
        };
        let opening = HttpsConnector::from((tcp, Arc::clone(&proxy.tls))).call(proxy.url.clone());
        let opened = async {
            let stream = Stream::new(opening.await?, true);
            match self.is_forwarded(&url) {
                true => Ok(stream),
                false => tunnel(stream, proxy, &url).await,
            }
        };
        let opened = opened.await;
        opened.map_err(|error| ProxyError::new(proxy, &*error).into())
    }
}

impl Service<Uri> for Connector {
    type Response = MaybeHttpsStream<Stream>;
    type Error = BoxError;
    type Future = Pin<Box<dyn Future<Output = Result<Self::Response, BoxError>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), BoxError>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, url: Uri) -> Self::Future {
        let this = self.clone();
        let dial = service_fn(move |url| Box::pin(this.clone().dial(url)));
        HttpsConnector::from((dial, Arc::clone(&self.tls))).call(url)
    }
}

impl ProxyError {
    fn new(proxy: &Proxy, error: &(dyn Error + 'static)) -> Self {
        let innermost = iter::successors(Some(error), |&it| it.source()).last();
        let status = error.downcast_ref().map(|NoTunnel(status)| status.as_u16());
        Self {
            proxy: proxy.to_string(),
            cause: innermost.unwrap_or(error).to_string(),
            is_refusal: matches!(status, Some(401 | 403 | 405 | 407)),
        }
    }
}

/// hyper-util's `Tunnel` hides the status, and drops the bytes that follow the response. A gRPC server sends its first frame there.
async fn tunnel(stream: Stream, proxy: &Proxy, url: &Uri) -> Result<Stream, BoxError> {
    let target = format!("{}:{}", url.host().unwrap_or_default(), port(url));
    let mut request = Request::connect(&target).header(HOST, &target);
    if let Some(credentials) = &proxy.credentials {
        request = request.header(PROXY_AUTHORIZATION, credentials);
    }
    let request = request.body(String::new())?;
    let mut builder = http1::Builder::new();
    // Some proxies know only this spelling.
    builder.title_case_headers(true);
    let (mut sender, connection) = builder.handshake(stream).await?;
    let mut upgraded = pin!(async {
        let response = sender.send_request(request).await?;
        if !response.status().is_success() {
            return Err(BoxError::from(NoTunnel(response.status())));
        }
        Ok(Stream::new(hyper::upgrade::on(response).await?, false))
    });
    tokio::select! {
        result = &mut upgraded => return result,
        // Its outcome reaches the request.
        _ = connection.with_upgrades() => {}
    }
    upgraded.await
}

/// The kernel would otherwise take megabytes at once, and a slow upload would look silent while they drain. Bytes that are on
/// their way do not count, so this costs no throughput.
fn limit_unsent(socket: TokioIo<TcpStream>) -> TokioIo<TcpStream> {
    #[cfg(target_os = "linux")]
    let _ = socket2::SockRef::from(socket.inner()).set_tcp_notsent_lowat(64 << 10);
    socket
}
