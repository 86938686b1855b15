//! The HTTP client that `object_store` sends its requests with.

use std::{io, time::Duration};

use async_trait::async_trait;
use http_body_util::{BodyExt as _, StreamBody};
use hyper_rustls::{HttpsConnector, HttpsConnectorBuilder};
use hyper_util::{
    client::legacy::{Client, connect::HttpConnector as Tcp},
    rt::TokioExecutor,
};
use object_store::{
    ClientConfigKey, ClientOptions,
    client::{
        HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpRequestBody,
        HttpResponse, HttpResponseBody, HttpService,
    },
};
use tokio::time::timeout;

/// The progress of an upload cannot be seen, so it gets the time that it takes at this rate.
const UPLOAD_BYTES_PER_SECOND_MIN: u64 = 64 << 10;

#[derive(Debug)]
pub(super) struct Connector {
    /// How long the server may be silent.
    pub(super) timeout: Duration,
}

#[derive(Debug)]
struct Service {
    /// None where credentials must not travel in the clear.
    plain: Option<Client<Tcp, HttpRequestBody>>,
    /// None on a machine without root certificates.
    secure: Option<Client<HttpsConnector<Tcp>, HttpRequestBody>>,
    timeout: Duration,
}

impl HttpConnector for Connector {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        let mut tcp = Tcp::new();
        tcp.enforce_http(false);
        tcp.set_nodelay(true);
        tcp.set_connect_timeout(Some(self.timeout));
        #[expect(
            deprecated,
            reason = "ring lacks post-quantum algorithms, but is a much smaller build than aws-lc"
        )]
        let provider = rustls::crypto::ring::default_provider();
        let tls = HttpsConnectorBuilder::new().with_provider_and_native_roots(provider);
        let tls = tls.map(|it| it.https_only().enable_http1().wrap_connector(tcp.clone()));
        let allows_http = options.get_config_value(&ClientConfigKey::AllowHttp);
        let clients = Client::builder(TokioExecutor::new());
        Ok(HttpClient::new(Service {
            plain: (allows_http.as_deref() == Some("true")).then(|| clients.build(tcp)),
            secure: tls.ok().map(|tls| clients.build(tls)),
            timeout: self.timeout,
        }))
    }
}

#[async_trait]
impl HttpService for Service {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let silence = self.timeout;
        let upload = request.body().content_length() as u64 / UPLOAD_BYTES_PER_SECOND_MIN;
        let sent = match (&self.plain, &self.secure) {
            (Some(plain), _) if request.uri().scheme_str() == Some("http") => {
                plain.request(request)
            }
            (_, Some(secure)) => secure.request(request),
            (_, None) => {
                let advice = "no root certificates: install ca-certificates, or set SSL_CERT_FILE";
                return Err(HttpError::new(
                    HttpErrorKind::Unknown,
                    io::Error::other(advice),
                ));
            }
        };
        let response = within(silence.saturating_add(Duration::from_secs(upload)), sent).await?;
        Ok(response.map(|body| {
            let frames = futures::stream::try_unfold(body, move |mut body| async move {
                let frame = within(silence, async { body.frame().await.transpose() }).await?;
                Ok(frame.map(|frame| (frame, body)))
            });
            HttpResponseBody::new(StreamBody::new(frames))
        }))
    }
}

/// Every request of a backup is safe to repeat, so each failure gets the kind that the library always retries.
async fn within<T, E: std::error::Error + Send + Sync + 'static>(
    limit: Duration,
    step: impl Future<Output = Result<T, E>>,
) -> Result<T, HttpError> {
    let kind = HttpErrorKind::Request;
    match timeout(limit, step).await {
        Ok(result) => result.map_err(|error| HttpError::new(kind, error)),
        Err(_) => Err(HttpError::new(
            kind,
            io::Error::from(io::ErrorKind::TimedOut),
        )),
    }
}
