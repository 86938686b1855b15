//! One call to a collector. With either protocol it is one POST of one message, so both share the client, TLS and gzip.

use std::{cmp::Reverse, error::Error, io::Write as _, iter, time::Duration};

use bytes::Bytes;
use flate2::{Compression, write::GzEncoder};
use http::{HeaderValue, Method, Request, header::USER_AGENT};
use http_body_util::{BodyExt as _, Full, LengthLimitError, Limited};
use hyper_util::{
    client::legacy,
    rt::{TokioExecutor, TokioTimer},
};
use kelda_outbound::{Connector, Proxies};

use super::{
    response::{self, Failure, PartialSuccess, RESPONSE_BYTES_MAX},
    tls,
};
use crate::otlp::collector::{Collector, Protocol};

/// How long a collector may be silent during a gRPC call before it is pinged.
const PING_AFTER: Duration = Duration::from_secs(5);
/// Most characters of a reason in the log.
const REASON_CHARS_MAX: usize = 500;
/// A shorter word is no secret, and would match all over a message.
const SECRET_BYTES_MIN: usize = 4;
const AGENT: &str = concat!("kelda/", env!("CARGO_PKG_VERSION"));

struct Pool {
    client: legacy::Client<Connector, Full<Bytes>>,
    connector: Connector,
}

/// Calls one collector. It has no timer between calls.
pub(super) struct Client {
    collector: Collector,
    proxies: Proxies,
    /// Only a call that got its response puts it back. So a dead connection is not used again, and renewed certificates
    /// are read.
    pool: Option<Pool>,
}

impl Client {
    pub(super) fn new(collector: Collector, proxies: Proxies) -> Self {
        Self {
            collector,
            proxies,
            pool: None,
        }
    }

    /// How long one call may take.
    pub(super) fn timeout(&self) -> Duration {
        self.collector.timeout
    }

    /// The body of the calls that carry this message.
    pub(super) fn body(&self, mut message: Vec<u8>) -> Bytes {
        if self.collector.gzip {
            let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
            let compressed = encoder.write_all(&message).and_then(|()| encoder.finish());
            message = compressed.expect("a Vec takes all bytes");
        }
        if self.collector.protocol == Protocol::Grpc {
            let length = u32::try_from(message.len()).unwrap_or(u32::MAX);
            message = [
                &[u8::from(self.collector.gzip)][..],
                &length.to_be_bytes(),
                &message,
            ]
            .concat();
        }
        message.into()
    }

    /// May be cancelled at any time.
    pub(super) async fn call(&mut self, body: Bytes) -> Result<PartialSuccess, Failure> {
        let pool = match self.pool.take() {
            Some(pool) => pool,
            None => self
                .new_pool()
                .map_err(|it| Failure::transient(it.to_string()))?,
        };
        let protocol = self.collector.protocol;
        let response = pool
            .client
            .request(self.request(body, &pool.connector))
            .await
            .map_err(|error| {
                let failure = Failure::transient(causes(&error));
                match error.is_connect() {
                    true => failure,
                    false => failure.with_advice(protocol),
                }
            })?;
        let (mut head, body) = response.into_parts();
        let body = match Limited::new(body, RESPONSE_BYTES_MAX).collect().await {
            Ok(body) => body,
            Err(error) if error.is::<LengthLimitError>() => {
                return Err(Failure::permanent("the response is too large".to_owned()));
            }
            Err(error) => return Err(Failure::transient(causes(&*error))),
        };
        self.pool = Some(pool);
        match protocol {
            Protocol::Grpc => {
                // A response without a message has its status among the headers.
                head.headers = body.trailers().cloned().unwrap_or(head.headers);
                response::of_grpc(&head, &body.to_bytes())
            }
            Protocol::HttpProtobuf => response::of_http(&head, &body.to_bytes()),
        }
    }

    /// A reason that may be logged, with the proxy. A collector may quote the credentials that it refuses, with or without their scheme.
    pub(super) fn redacted(&self, reason: &str) -> String {
        let values = self.collector.headers.values();
        let values = values.filter_map(|it| str::from_utf8(it.as_bytes()).ok());
        let mut secrets: Vec<_> = values
            .flat_map(|it| it.split_whitespace().chain([it]))
            .collect();
        secrets.retain(|it| it.len() >= SECRET_BYTES_MIN);
        // One may be a part of another.
        secrets.sort_unstable_by_key(|it| Reverse(it.len()));
        let hide = |text: String, secret: &str| text.replace(secret, "…");
        let reason = secrets.into_iter().fold(reason.to_owned(), hide);
        let reason = String::from_iter(reason.chars().take(REASON_CHARS_MAX));
        reason + &self.proxies.via(&self.collector.url)
    }

    fn new_pool(&self) -> Result<Pool, tls::Error> {
        let is_grpc = self.collector.protocol == Protocol::Grpc;
        let mut connector = Connector::new(tls::config(&self.collector)?, &self.proxies)
            .with_connect_timeout(self.collector.timeout);
        if is_grpc {
            connector = connector.http2_only();
        }
        let client = legacy::Client::builder(TokioExecutor::new())
            .timer(TokioTimer::new())
            .http2_only(is_grpc)
            .http2_keep_alive_interval(PING_AFTER)
            .build(connector.clone());
        Ok(Pool { client, connector })
    }

    fn request(&self, body: Bytes, connector: &Connector) -> Request<Full<Bytes>> {
        let mut headers = self.collector.headers.clone();
        headers
            .entry(USER_AGENT)
            .or_insert(HeaderValue::from_static(AGENT));
        let mut set =
            |name: &'static str, value| headers.insert(name, HeaderValue::from_static(value));
        let encoding = match self.collector.protocol {
            Protocol::Grpc => {
                set("content-type", "application/grpc");
                set("te", "trailers");
                "grpc-encoding"
            }
            Protocol::HttpProtobuf => {
                set("content-type", "application/x-protobuf");
                "content-encoding"
            }
        };
        if self.collector.gzip {
            set(encoding, "gzip");
        }
        connector.authorize(&self.collector.url, &mut headers);
        let mut request = Request::new(Full::new(body));
        *request.method_mut() = Method::POST;
        *request.uri_mut() = self.collector.url.clone();
        *request.headers_mut() = headers;
        request
    }
}

/// hyper's own message says little without its sources.
fn causes(error: &(dyn Error + 'static)) -> String {
    let chain = iter::successors(Some(error), |&it| it.source());
    Vec::from_iter(chain.map(ToString::to_string)).join(": ")
}
