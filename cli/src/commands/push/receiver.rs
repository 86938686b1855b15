//! Sends requests to the one address that the operator has named.
//!
//! It keeps its own connections, because the worker must know whether a request has left, and whether its connection was an old one.

use std::{error::Error as StdError, fmt::Display, iter, path::Path, sync::Mutex, time::Duration};

use bytes::Bytes;
use http::{
    HeaderMap, HeaderValue, Method, Request, Response, StatusCode, Uri,
    header::{ACCEPT_ENCODING, CONTENT_LENGTH, HOST, USER_AGENT},
};
use http_body_util::{BodyExt as _, Full};
use hyper::{
    body::Incoming,
    client::conn::http1::{self, SendRequest},
};
use kelda_client::Tls;
use kelda_outbound::{Connector, Proxies};
use kelda_tls::tls_error;
use rustls::{CertificateError, ClientConfig, pki_types::ServerName};
use tokio::{
    task::JoinSet,
    time::{Instant, timeout_at},
};
use tower_service::Service as _;
use url::{Position, Url};

use crate::{client::tls, failure::Failure, page};

/// So much of a response is read. A longer one costs the connection.
const BODY_BYTES_MAX: usize = 64 << 10;
/// The status decides, so a slow body gets only this time.
const BODY_TIME_MAX: Duration = Duration::from_secs(1);
/// Firewalls forget idle connections in silence.
const IDLE_TIME_MAX: Duration = Duration::from_secs(30);

pub(super) struct Receiver {
    url: Url,
    /// Scheme, host and port. Only this is shown, since many receivers have a secret in the rest.
    pub(super) origin: Uri,
    host: HeaderValue,
    target: Uri,
    connector: Connector,
    /// Names the proxy at the end of a message, if there is one.
    pub(super) via: String,
    time_limit: Duration,
    /// At most one for each request that has run at the same time.
    idle: Mutex<Vec<(Connection, Instant)>>,
}

/// Why there is no response.
pub(super) enum Fault {
    /// No request has left.
    Unreachable(String),
    /// The receiver may have got the request.
    Unanswered(String),
}

struct Connection {
    sender: SendRequest<Full<Bytes>>,
    /// Dropping it closes the socket.
    _task: JoinSet<hyper::Result<()>>,
}

impl Receiver {
    /// No error quotes the URL.
    pub(super) fn new(
        url: &str,
        ca_file: Option<&Path>,
        time_limit: Duration,
        proxies: &Proxies,
    ) -> Result<Self, Failure> {
        let invalid =
            || Failure::usage("--to takes an http or https URL, such as https://example.com/hooks");
        let url = Url::parse(url)
            .ok()
            .filter(|it| matches!(it.scheme(), "http" | "https"));
        let url = url.ok_or_else(invalid)?;
        if !url.username().is_empty() || url.password().is_some() {
            return Err(Failure::usage(
                "--to has a user name or a password: put an Authorization header into --header-file instead",
            ));
        }
        let uri = |part: &str| part.parse::<Uri>().map_err(|_| invalid());
        let origin = uri(&url[..Position::BeforePath])?;
        let tls = match (url.scheme(), ca_file) {
            ("http", None) => None,
            ("http", Some(_)) => {
                return Err(Failure::usage(
                    "--receiver-ca-file needs an https URL in --to",
                ));
            }
            _ => {
                let host = origin.host().unwrap_or_default().trim_matches(['[', ']']);
                ServerName::try_from(host).map_err(|_| invalid())?;
                Some(tls_config(ca_file)?)
            }
        };
        let connector = Connector::new(tls, proxies);
        let target = match connector.is_forwarded(&origin) {
            true => &url[..Position::AfterQuery],
            false => &url[Position::BeforePath..Position::AfterQuery],
        };
        Ok(Self {
            host: HeaderValue::from_str(&url[Position::BeforeHost..Position::BeforePath])
                .map_err(|_| invalid())?,
            target: uri(target)?,
            via: connector.via(&origin),
            origin,
            url,
            connector,
            time_limit,
            idle: Mutex::default(),
        })
    }

    /// Whether others on a network can read the requests.
    pub(super) fn is_exposed(&self) -> bool {
        let host = self.origin.host().unwrap_or_default();
        let is_local = page::is_loopback(&format!("{host}:80")) && self.via.is_empty();
        self.url.scheme() == "http" && !is_local
    }

    /// The parts of the URL that may be secret.
    pub(super) fn secret_values(&self) -> impl Iterator<Item = &str> {
        let pairs = self.url.query().unwrap_or_default().split('&');
        let values = pairs.map(|it| it.split_once('=').map_or(it, |(_, value)| value));
        iter::once(self.url.path()).chain(values)
    }

    /// Returns the response with the start of its body. The time limit covers all from the name lookup on. Safe to cancel.
    pub(super) async fn post(
        &self,
        headers: &HeaderMap,
        body: &Bytes,
    ) -> Result<Response<Vec<u8>>, Fault> {
        let (deadline, limit) = (Instant::now() + self.time_limit, self.time_limit);
        let mut idle = self.take_idle();
        let mut has_left = false;
        loop {
            let is_old = idle.is_some();
            let mut connection = match idle.take() {
                Some(connection) => connection,
                None => match timeout_at(deadline, Box::pin(self.connect())).await {
                    Ok(connected) => connected.map_err(Fault::Unreachable)?,
                    // The old connection has used up the time.
                    Err(_) if has_left => return Err(self.unanswered(format!(" within {limit:?}"))),
                    Err(_) => {
                        return Err(Fault::Unreachable(format!(
                            "no connection{} within {limit:?}",
                            self.via
                        )));
                    }
                },
            };
            let sent = connection.sender.send_request(self.request(headers, body));
            match timeout_at(deadline, sent).await {
                Ok(Ok(response)) if self.is_refused_by_proxy(response.status()) => {
                    let cause = format!("status {}{}", response.status(), self.via);
                    return Err(Fault::Unreachable(cause));
                }
                Ok(Ok(response)) => return Ok(self.read(response, connection, deadline).await),
                // A server may close an idle connection just as a request leaves. The id makes the repeat safe.
                Ok(Err(error)) if is_old && !error.is_parse() => has_left = true,
                Ok(Err(error)) => return Err(self.unanswered(format!(": {}", cause(&error)))),
                Err(_) => return Err(self.unanswered(format!(" within {limit:?}"))),
            }
        }
    }

    /// The proxy has not passed the request on, so it must not cost an attempt.
    fn is_refused_by_proxy(&self, status: StatusCode) -> bool {
        status == StatusCode::PROXY_AUTHENTICATION_REQUIRED
            && self.connector.is_forwarded(&self.origin)
    }

    fn take_idle(&self) -> Option<Connection> {
        let mut idle = self.idle.lock().expect("no holder panics");
        idle.retain(|(it, since)| it.sender.is_ready() && since.elapsed() < IDLE_TIME_MAX);
        idle.pop().map(|(connection, _)| connection)
    }

    async fn connect(&self) -> Result<Connection, String> {
        let stream = self.connector.clone().call(self.origin.clone()).await;
        let stream = stream.map_err(|error| match error.downcast_ref() {
            Some(error) => handshake_cause(error) + &self.via,
            None => cause(&*error),
        })?;
        let (sender, connection) = http1::handshake(stream).await.map_err(|it| cause(&it))?;
        let mut task = JoinSet::new();
        task.spawn(connection);
        Ok(Connection {
            sender,
            _task: task,
        })
    }

    fn unanswered(&self, how: impl Display) -> Fault {
        Fault::Unanswered(format!("no response{}{how}", self.via))
    }

    fn request(&self, headers: &HeaderMap, body: &Bytes) -> Request<Full<Bytes>> {
        let mut request = Request::new(Full::new(body.clone()));
        *request.method_mut() = Method::POST;
        *request.uri_mut() = self.target.clone();
        let all = request.headers_mut();
        all.insert(HOST, self.host.clone());
        all.insert(
            USER_AGENT,
            HeaderValue::from_static(concat!("kelda/", env!("CARGO_PKG_VERSION"))),
        );
        all.insert(ACCEPT_ENCODING, HeaderValue::from_static("identity"));
        // hyper leaves it out for an empty body, and some servers refuse such a POST.
        all.insert(CONTENT_LENGTH, body.len().into());
        self.connector.authorize(&self.origin, all);
        all.extend(headers.clone());
        request
    }

    async fn read(
        &self,
        response: Response<Incoming>,
        mut connection: Connection,
        deadline: Instant,
    ) -> Response<Vec<u8>> {
        let (head, mut body) = response.into_parts();
        let mut start = Vec::new();
        let is_reusable = async {
            while let Some(frame) = body.frame().await {
                let Ok(frame) = frame else { return false };
                start.extend_from_slice(&frame.into_data().unwrap_or_default());
                if start.len() > BODY_BYTES_MAX {
                    return false;
                }
            }
            connection.sender.ready().await.is_ok()
        };
        let deadline = deadline.min(Instant::now() + BODY_TIME_MAX);
        if timeout_at(deadline, is_reusable).await == Ok(true) {
            let mut idle = self.idle.lock().expect("no holder panics");
            idle.push((connection, Instant::now()));
        }
        Response::from_parts(head, start)
    }
}

fn tls_config(ca_file: Option<&Path>) -> Result<ClientConfig, Failure> {
    let settings = Tls {
        ca_file: ca_file.map(Path::to_owned),
        ..Tls::default()
    };
    tls::config(&settings).map_err(|failure| match ca_file {
        Some(_) => failure.context("--receiver-ca-file"),
        None => Failure::failed(
            "this machine trusts no CA: install its CA certificates, or give --receiver-ca-file",
        ),
    })
}

/// The innermost cause says most.
fn cause(error: &(dyn StdError + 'static)) -> String {
    let causes = iter::successors(Some(error), |&it| it.source());
    causes.last().unwrap_or(error).to_string()
}

fn handshake_cause(error: &std::io::Error) -> String {
    use CertificateError as Certificate;
    use rustls::Error::{InvalidCertificate, InvalidMessage};
    let cause = match tls_error(error) {
        // `Other` stands for a self-signed certificate that is marked as a CA.
        Some(InvalidCertificate(
            Certificate::UnknownIssuer | Certificate::BadSignature | Certificate::Other(_),
        )) => {
            "its certificate is not trusted: give --receiver-ca-file with its CA, or with the certificate if it is self-signed"
        }
        Some(InvalidCertificate(Certificate::Expired | Certificate::ExpiredContext { .. })) => {
            "its certificate has expired"
        }
        Some(InvalidMessage(_)) => "it does not speak TLS: check the port and the scheme of --to",
        _ => return format!("TLS has failed: {error}"),
    };
    cause.to_owned()
}
