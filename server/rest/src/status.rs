//! The HTTP status of an error. A sender repeats after 429 and 5xx, so these are for errors that can pass, and only for them.
//!
//! Connect prescribes a status for each gRPC code. The routes use it wherever it keeps that rule.

use std::str::FromStr;

use http::{HeaderValue, Response, StatusCode, header};
use kelda_connect::{error_response, http_status, refusal};
use kelda_proto::{errors::metadata, rpc, v1::ErrorReason};
use prost::Message as _;
use tonic::{Code, Status, body::Body, metadata::MetadataValue};

/// A 415 says in one of these what the route takes.
const ACCEPT_HEADERS: [&str; 2] = ["accept", "accept-encoding"];
/// If the broker suggests no delay. A full disk or backlog lasts longer than an election.
const UNAVAILABLE_RETRY_SECONDS: u64 = 1;
const EXHAUSTED_RETRY_SECONDS: u64 = 5;

/// An error as a whole response.
pub(crate) fn response(status: &Status) -> Response<Body> {
    let mut response = error_response(status);
    *response.status_mut() = of(status);
    let seconds = match response.status() {
        StatusCode::SERVICE_UNAVAILABLE => Some(UNAVAILABLE_RETRY_SECONDS),
        StatusCode::TOO_MANY_REQUESTS => Some(EXHAUSTED_RETRY_SECONDS),
        _ => None,
    };
    let headers = response.headers_mut();
    if let Some(seconds) = seconds {
        headers.entry(header::RETRY_AFTER).or_insert(seconds.into());
    }
    if let Some((name, value)) = accepted(status) {
        headers.insert(name, value);
    }
    response
}

/// Whether the same request may succeed later.
pub(crate) fn is_passing(status: &Status) -> bool {
    let code = of(status);
    code == StatusCode::TOO_MANY_REQUESTS || code.is_server_error()
}

pub(crate) fn reason(status: &Status) -> ErrorReason {
    ErrorReason::of(&details(status))
}

/// The delay that the response to this error suggests.
pub(crate) fn retry_seconds(status: &Status) -> Option<u64> {
    let response = response(status);
    let delay = response.headers().get(header::RETRY_AFTER)?;
    delay.to_str().ok()?.parse().ok()
}

/// A number in the metadata of an error.
pub(crate) fn number<T: FromStr>(status: &Status, name: &str) -> Option<T> {
    metadata(&details(status)).get(name)?.parse().ok()
}

/// For a body in a content coding that the routes cannot decode.
pub(crate) fn unsupported_coding(message: &str) -> Status {
    let status = refusal(ErrorReason::Unimplemented, message, &[]);
    accepting(status, "accept-encoding", kelda_connect::Codings::SUPPORTED)
}

/// For a body that is to be unwrapped, but is no CloudEvent in JSON.
pub(crate) fn unsupported_type(message: &str) -> Status {
    let types = "application/cloudevents+json, application/cloudevents-batch+json";
    accepting(kelda_connect::malformed(message), "accept", types)
}

fn accepting(mut status: Status, name: &'static str, list: &'static str) -> Status {
    let value = MetadataValue::from_static(list);
    status.metadata_mut().insert(name, value);
    status
}

fn accepted(status: &Status) -> Option<(&'static str, HeaderValue)> {
    ACCEPT_HEADERS.into_iter().find_map(|name| {
        let list = status.metadata().get(name)?;
        Some((name, HeaderValue::from_bytes(list.as_bytes()).ok()?))
    })
}

fn details(status: &Status) -> rpc::Status {
    rpc::Status::decode(status.details()).unwrap_or_default()
}

fn of(status: &Status) -> StatusCode {
    match reason(status) {
        _ if accepted(status).is_some() => StatusCode::UNSUPPORTED_MEDIA_TYPE,
        ErrorReason::TooManyRecords => StatusCode::PAYLOAD_TOO_LARGE,
        ErrorReason::IdempotencyKeyReused => StatusCode::UNPROCESSABLE_ENTITY,
        ErrorReason::DeletionsMissed => StatusCode::GONE,
        // No replica has these records. Other damage may be repaired.
        ErrorReason::CorruptData if metadata(&details(status)).contains_key("to_offset") => {
            StatusCode::GONE
        }
        // A restore ends, and so does an upgrade, which is the only cause of UNIMPLEMENTED in the methods of the routes.
        ErrorReason::TopicRestoring | ErrorReason::Unimplemented => StatusCode::SERVICE_UNAVAILABLE,
        _ if status.code() == Code::Cancelled => StatusCode::SERVICE_UNAVAILABLE,
        _ => http_status(status),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sender_is_invited_to_repeat_only_what_can_succeed() {
        use ErrorReason::{CorruptData, Internal, TopicRestoring, Unimplemented};
        let reasons = (1..200).filter_map(|number| ErrorReason::try_from(number).ok());
        for reason in reasons {
            let status = refusal(reason, "", &[]);
            let can_pass = reason.meaning().retryable
                || matches!(
                    reason,
                    TopicRestoring | Unimplemented | Internal | CorruptData
                );
            assert_eq!(is_passing(&status), can_pass, "{reason:?}");
            let response = response(&status);
            assert_eq!(
                response.headers().contains_key(header::RETRY_AFTER),
                matches!(response.status().as_u16(), 429 | 503),
                "{reason:?}"
            );
        }
        assert_eq!(of(&refusal(CorruptData, "", &[("to_offset", "7")])), 410);
        assert_eq!(of(&refusal(ErrorReason::TooManyRecords, "", &[])), 413);
        assert_eq!(of(&Status::cancelled("")), 503);
    }
}
