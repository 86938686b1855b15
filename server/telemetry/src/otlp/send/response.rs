//! What a collector's response means by the specification of OTLP: how much it took, or whether and when to retry.

use std::{io::Read as _, time::Duration};

use base64::{Engine as _, engine::general_purpose::STANDARD_NO_PAD};
use flate2::read::GzDecoder;
use http::{
    HeaderMap,
    header::{CONTENT_ENCODING, RETRY_AFTER},
    response::Parts,
};
use percent_encoding::percent_decode;
use prost::Message;
use tonic::Code;
use tonic_types::{RpcStatusExt as _, pb};

use crate::{clock, otlp::collector::Protocol};

/// Before and after decompression.
pub(super) const RESPONSE_BYTES_MAX: usize = 4 << 20;

/// The responses of all three signals have this form.
#[derive(Message)]
struct ExportResponse {
    #[prost(message, optional, tag = "1")]
    partial_success: Option<PartialSuccess>,
}

/// The collector took a request, except for these items. It must not be retried.
#[derive(Message)]
pub(super) struct PartialSuccess {
    #[prost(int64, tag = "1")]
    pub(super) rejected: i64,
    /// Without rejected items, it is a warning.
    #[prost(string, tag = "2")]
    pub(super) message: String,
}

/// A call has failed as a whole.
#[derive(Debug)]
pub(super) struct Failure {
    pub(super) reason: String,
    /// The least time until a retry; `None` forbids it.
    pub(super) retry_after: Option<Duration>,
}

impl Failure {
    pub(super) fn transient(reason: String) -> Self {
        Self {
            reason,
            retry_after: Some(Duration::ZERO),
        }
    }

    pub(super) fn permanent(reason: String) -> Self {
        Self {
            reason,
            retry_after: None,
        }
    }

    /// For a port that is open, but does not answer in this protocol.
    pub(super) fn with_advice(mut self, protocol: Protocol) -> Self {
        self.reason += match protocol {
            Protocol::Grpc => {
                "; if this is an HTTP port, set OTEL_EXPORTER_OTLP_PROTOCOL=http/protobuf"
            }
            Protocol::HttpProtobuf => {
                "; if this is a gRPC port, set OTEL_EXPORTER_OTLP_PROTOCOL=grpc"
            }
        };
        self
    }
}

pub(super) fn of_http(head: &Parts, body: &[u8]) -> Result<PartialSuccess, Failure> {
    let is_gzip = head
        .headers
        .get(CONTENT_ENCODING)
        .is_some_and(|it| it == "gzip");
    if head.status.is_success() {
        return Ok(partial_success(body, is_gzip));
    }
    Err(http_failure(
        head,
        &decode::<pb::Status>(body, is_gzip).message,
    ))
}

/// `head` has the trailers. tonic's own reader of a status panics on details that are not Base64.
pub(super) fn of_grpc(head: &Parts, body: &[u8]) -> Result<PartialSuccess, Failure> {
    let Some(code) = head.headers.get("grpc-status") else {
        return Err(http_failure(head, "no gRPC status").with_advice(Protocol::Grpc));
    };
    let code = Code::from_bytes(code.as_bytes());
    let retry_after = match code {
        Code::Ok => {
            // A flag for compression and a length come before the message.
            let message = body.get(5..).unwrap_or_default();
            return Ok(partial_success(message, body.first() == Some(&1)));
        }
        Code::Cancelled
        | Code::DeadlineExceeded
        | Code::Aborted
        | Code::OutOfRange
        | Code::Unavailable
        | Code::DataLoss => Some(retry_info(&head.headers).unwrap_or_default()),
        // Without RetryInfo, the request may be too large for ever.
        Code::ResourceExhausted => retry_info(&head.headers),
        _ => None,
    };
    let message = head.headers.get("grpc-message").map(|it| it.as_bytes());
    let message = percent_decode(message.unwrap_or_default()).decode_utf8_lossy();
    Err(Failure {
        reason: format!("gRPC status {code:?}: {message}"),
        retry_after,
    })
}

fn http_failure(head: &Parts, message: &str) -> Failure {
    let is_transient = matches!(head.status.as_u16(), 429 | 502..=504);
    let separator = if message.is_empty() { "" } else { ": " };
    Failure {
        reason: format!("HTTP status {}{separator}{message}", head.status),
        retry_after: is_transient.then(|| retry_after(&head.headers).unwrap_or_default()),
    }
}

/// The header has seconds or a date.
fn retry_after(headers: &HeaderMap) -> Option<Duration> {
    let text = headers.get(RETRY_AFTER)?.to_str().ok()?;
    match text.parse() {
        Ok(seconds) => Some(Duration::from_secs(seconds)),
        Err(_) => httpdate::parse_http_date(text)
            .ok()?
            .duration_since(clock::now())
            .ok(),
    }
}

fn retry_info(headers: &HeaderMap) -> Option<Duration> {
    let text = headers.get("grpc-status-details-bin")?.to_str().ok()?;
    let details = STANDARD_NO_PAD.decode(text.trim_end_matches('=')).ok()?;
    let info = decode::<pb::Status>(&details, false).get_details_retry_info()?;
    Some(info.retry_delay.unwrap_or_default())
}

fn partial_success(body: &[u8], is_gzip: bool) -> PartialSuccess {
    decode::<ExportResponse>(body, is_gzip)
        .partial_success
        .unwrap_or_default()
}

/// A body that cannot be read counts as empty: proxies answer with text, and the status still holds.
fn decode<M: Message + Default>(body: &[u8], is_gzip: bool) -> M {
    if !is_gzip {
        return M::decode(body).unwrap_or_default();
    }
    let mut plain = Vec::new();
    match GzDecoder::new(body)
        .take(RESPONSE_BYTES_MAX as u64)
        .read_to_end(&mut plain)
    {
        Ok(_) => decode(&plain, false),
        Err(_) => M::default(),
    }
}

#[cfg(test)]
mod tests {
    use http::Response;
    use proptest::prelude::*;

    use super::*;

    fn head(status: u16, headers: &[(&str, &str)]) -> Parts {
        let mut response = Response::builder().status(status);
        for (name, value) in headers {
            response = response.header(*name, *value);
        }
        response.body(()).unwrap().into_parts().0
    }

    #[test]
    fn only_the_statuses_of_the_specification_are_retried() {
        let is_retried =
            |result: Result<PartialSuccess, Failure>| result.unwrap_err().retry_after.is_some();
        for read in [of_http, of_grpc] {
            let statuses = (300..600).filter(|it| is_retried(read(&head(*it, &[]), b"<html>")));
            assert_eq!(Vec::from_iter(statuses), [429, 502, 503, 504]);
        }
        let grpc = |code: &u8| of_grpc(&head(200, &[("grpc-status", &code.to_string())]), b"");
        let codes = (1..=17).filter(|it| is_retried(grpc(it)));
        assert_eq!(Vec::from_iter(codes), [1, 4, 10, 11, 14, 15]);
    }

    #[test]
    fn retry_after_has_seconds_or_a_date() {
        let seconds = |value: &str| {
            let failure = of_http(&head(429, &[("retry-after", value)]), b"").unwrap_err();
            failure.retry_after.unwrap().as_secs()
        };
        assert_eq!(
            ["7", "soon", "Sun, 06 Nov 1994 08:49:37 GMT"].map(seconds),
            [7, 0, 0]
        );
        let later = httpdate::fmt_http_date(clock::now() + Duration::from_secs(3600));
        assert!((3000..=3600).contains(&seconds(&later)));
    }

    proptest! {
        #[test]
        fn the_status_decides_whatever_else_a_response_has(body in any::<Vec<u8>>(), text in "[ -~]{0,40}", code in 0..17_u8) {
            let head = head(200, &[
                ("grpc-status", &code.to_string()),
                ("grpc-message", &text),
                ("grpc-status-details-bin", &text),
                ("content-encoding", "gzip"),
            ]);
            prop_assert_eq!(of_grpc(&head, &body).is_ok(), code == 0);
            prop_assert!(of_http(&head, &body).is_ok());
        }
    }
}
