//! Errors: those that the translation makes, and any gRPC status as Connect shows it.

use std::{collections::HashMap, fmt::Display, sync::LazyLock};

use base64::{Engine as _, engine::general_purpose::STANDARD_NO_PAD};
use http::{HeaderValue, Response, StatusCode, header};
use kelda_proto::{ERROR_DOMAIN, rpc, v1::ErrorReason};
use prost::Message as _;
use prost_reflect::{DescriptorPool, DynamicMessage};
use serde_json::{Value, json};
use tonic::{Code, Status, body::Body};
use tonic_types::{ErrorDetails, StatusExt as _};

/// A longer message loses its middle: it may quote the client, and a status travels in headers.
const MESSAGE_BYTES_MAX: usize = 512;

/// The standard details of `google.rpc`.
static DETAILS: LazyLock<DescriptorPool> = LazyLock::new(|| {
    DescriptorPool::decode(tonic_types::pb::FILE_DESCRIPTOR_SET).expect("tonic has compiled them")
});

/// An error with the code of its reason, and a `google.rpc.ErrorInfo`.
pub fn refusal(reason: ErrorReason, message: &str, metadata: &[(&str, &str)]) -> Status {
    let metadata = metadata
        .iter()
        .map(|&(key, value)| (key.to_owned(), shortened(value)));
    let metadata: HashMap<_, _> = metadata.collect();
    let details = ErrorDetails::with_error_info(reason.name(), ERROR_DOMAIN, metadata);
    Status::with_error_details(reason.meaning().code, shortened(message), details)
}

/// For a request that cannot be understood.
pub fn malformed(message: &str) -> Status {
    refusal(ErrorReason::MalformedRequest, message, &[])
}

/// For a request of at least `size_bytes`.
pub(crate) fn too_large(size_bytes: usize, limit_bytes: usize) -> Status {
    let (size, limit) = (size_bytes.to_string(), limit_bytes.to_string());
    let message = format!("the request is larger than {limit} bytes: send less at once");
    refusal(
        ErrorReason::BatchTooLarge,
        &message,
        &[("size_bytes", &size), ("limit_bytes", &limit)],
    )
}

pub(crate) fn internal(cause: impl Display) -> Status {
    refusal(
        ErrorReason::Internal,
        &format!("cannot translate the call: {cause}"),
        &[],
    )
}

fn shortened(text: &str) -> String {
    const KEPT: usize = MESSAGE_BYTES_MAX / 2 - 2;
    if text.len() <= MESSAGE_BYTES_MAX {
        return text.to_owned();
    }
    let start = (0..=KEPT).rev().find_map(|at| text.get(..at));
    let end = (text.len() - KEPT..text.len()).find_map(|at| text.get(at..));
    format!("{}…{}", start.unwrap_or_default(), end.unwrap_or_default())
}

/// The name and the HTTP status of a code in Connect.
fn meaning(code: Code) -> (&'static str, u16) {
    match code {
        Code::Cancelled => ("canceled", 499),
        Code::Ok | Code::Unknown => ("unknown", 500),
        Code::InvalidArgument => ("invalid_argument", 400),
        Code::DeadlineExceeded => ("deadline_exceeded", 504),
        Code::NotFound => ("not_found", 404),
        Code::AlreadyExists => ("already_exists", 409),
        Code::PermissionDenied => ("permission_denied", 403),
        Code::ResourceExhausted => ("resource_exhausted", 429),
        Code::FailedPrecondition => ("failed_precondition", 400),
        Code::Aborted => ("aborted", 409),
        Code::OutOfRange => ("out_of_range", 400),
        Code::Unimplemented => ("unimplemented", 501),
        Code::Internal => ("internal", 500),
        Code::Unavailable => ("unavailable", 503),
        Code::DataLoss => ("data_loss", 500),
        Code::Unauthenticated => ("unauthenticated", 401),
    }
}

/// The HTTP status of an error: that of its code, or 413 if the request was too large.
pub fn http_status(status: &Status) -> StatusCode {
    use ErrorReason::{BatchTooLarge, DecompressedTooLarge, RecordTooLarge};
    let info = status.get_details_error_info();
    match info.and_then(|it| ErrorReason::of_name(&it.reason)) {
        Some(RecordTooLarge | BatchTooLarge | DecompressedTooLarge) => {
            StatusCode::PAYLOAD_TOO_LARGE
        }
        _ => StatusCode::from_u16(meaning(status.code()).1).expect("each has three digits"),
    }
}

/// An error as JSON, with `code`, `message` and `details`. Standard details are also readable, in `debug`.
pub fn error_json(status: &Status) -> Value {
    let mut error = json!({ "code": meaning(status.code()).0 });
    if !status.message().is_empty() {
        error["message"] = status.message().into();
    }
    let mut details = rpc::Status::decode(status.details())
        .unwrap_or_default()
        .details;
    // Scripts look for the reason in the first one.
    details.sort_by_key(|it| !it.type_url.ends_with("/google.rpc.ErrorInfo"));
    if !details.is_empty() {
        error["details"] = details.iter().map(detail).collect();
    }
    error
}

fn detail(any: &prost_types::Any) -> Value {
    let name = any.type_url.rsplit('/').next().unwrap_or_default();
    let mut detail = json!({ "type": name, "value": STANDARD_NO_PAD.encode(&any.value) });
    if let Some(descriptor) = DETAILS.get_message_by_name(name)
        && let Ok(message) = DynamicMessage::decode(descriptor, &*any.value)
        && let Ok(debug) = serde_json::to_value(message)
    {
        detail["debug"] = debug;
    }
    detail
}

/// An error as a whole response.
pub fn error_response(status: &Status) -> Response<Body> {
    let error = error_json(status);
    // Sorted by name, the message for people would come after the base64 of the details.
    let fields = ["code", "message", "details"].into_iter();
    let fields: Vec<_> = fields
        .filter_map(|name| Some(format!("\"{name}\":{}", error.get(name)?)))
        .collect();
    let mut response = Response::new(Body::new(format!("{{{}}}\n", fields.join(","))));
    *response.status_mut() = http_status(status);
    let headers = response.headers_mut();
    headers.insert(
        header::CONTENT_TYPE,
        HeaderValue::from_static("application/json"),
    );
    if let Some(delay) = status
        .get_details_retry_info()
        .and_then(|it| it.retry_delay)
    {
        let seconds = delay.as_secs() + u64::from(delay.subsec_nanos() > 0);
        headers.insert(header::RETRY_AFTER, seconds.into());
    }
    if status.code() == Code::Unauthenticated {
        // Not `Basic`, for which a browser would open its own dialog over the page that calls.
        headers.insert(
            header::WWW_AUTHENTICATE,
            HeaderValue::from_static("Bearer realm=\"kelda\""),
        );
    }
    response
}
