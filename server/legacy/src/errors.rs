//! Errors with their old codes, reasons, metadata keys and field names. Their messages are today's.

use std::collections::HashMap;

use http::HeaderMap;
use kelda_proto::{ERROR_DOMAIN, rpc, v1::ErrorReason as New};
use tonic::{Code, Status};
use tonic_types::{ErrorDetails, FieldViolation, RpcStatusExt as _, StatusExt as _};

use crate::{
    addresses::Addresses,
    call::Call,
    old::{self, ErrorReason as Old},
    produce::UNKNOWN,
};

const PREFIX: &str = "ERROR_REASON_";

type Metadata = HashMap<String, String>;

/// An error of the translator itself. Its reason must mean the same in both contracts, or be translated later.
pub(crate) fn refusal(reason: New, message: &str) -> Status {
    Status::with_error_details(reason.meaning().code, message, details_of(reason))
}

/// As [`refusal`], for a field that breaks a rule.
pub(crate) fn invalid(field: &str, rule: &str) -> Status {
    let violations = vec![FieldViolation::new(field, rule)];
    let message = describe(&violations);
    let mut details = details_of(New::InvalidField);
    details.set_bad_request(violations);
    Status::with_error_details(Code::InvalidArgument, message, details)
}

fn details_of(reason: New) -> ErrorDetails {
    ErrorDetails::with_error_info(reason.name(), ERROR_DOMAIN, Metadata::new())
}

/// Translates the status among headers or trailers.
pub(crate) fn in_headers(call: &Call, headers: &mut HeaderMap) {
    if !headers.contains_key(Status::GRPC_STATUS_DETAILS) {
        return;
    }
    let Some(status) = Status::from_header_map(headers) else {
        return;
    };
    // It had no reason.
    if status.code() == Code::Unimplemented {
        headers.remove(Status::GRPC_STATUS_DETAILS);
        return;
    }
    let mut details = status.get_error_details();
    if is_about_access(&details) {
        return;
    }
    let error = translate(call, status.code(), status.message(), &mut details);
    let reason = error.reason().as_str_name().trim_start_matches(PREFIX);
    details.set_error_info(reason, ERROR_DOMAIN, error.metadata);
    let status = Status::with_error_details(error.code.into(), error.message, details);
    // It cannot fail: message and details are encoded.
    let _ = status.add_header(headers);
}

/// The old contract has no reason for these errors, so they keep today's. Old clients still understand their codes.
fn is_about_access(details: &ErrorDetails) -> bool {
    let reason = details.error_info().and_then(|it| New::of_name(&it.reason));
    reason.is_some_and(|it| {
        it == New::TlsRequired
            || matches!(
                it.meaning().code,
                Code::Unauthenticated | Code::PermissionDenied
            )
    })
}

/// Translates the error of an append.
pub(crate) fn in_stream(call: &Call, error: &rpc::Status) -> old::Error {
    let mut details = error.get_error_details();
    translate(call, error.code.into(), &error.message, &mut details)
}

/// Also renames the fields at fault in `details`.
fn translate(call: &Call, code: Code, message: &str, details: &mut ErrorDetails) -> old::Error {
    let info = details.error_info().cloned();
    let (name, mut metadata) = info.map(|it| (it.reason, it.metadata)).unwrap_or_default();
    let violations = details.bad_request().map(|it| it.field_violations.clone());
    let violations = violations.unwrap_or_default();
    let mut message = message.to_owned();
    let reason = match New::of_name(&name).unwrap_or_default() {
        // Only a creation checked the name; other calls did not find it.
        New::InvalidTopicName if !call.creates_topic => Old::UnknownTopic,
        New::InvalidField if lacks_only_topic(&violations) => {
            metadata = one("topic", "");
            *details = ErrorDetails::new();
            Old::UnknownTopic
        }
        New::InvalidField => {
            metadata.clear();
            let renamed: Vec<_> = violations.iter().map(old_violation).collect();
            if violations.iter().any(|it| old_field(&it.field) != it.field) {
                message = describe(&renamed);
                details.set_bad_request(renamed);
            }
            Old::InvalidField
        }
        reason => match Old::from_str_name(&format!("{PREFIX}{name}")) {
            Some(same) => {
                rename_keys(call, same, &mut metadata);
                same
            }
            None => stand_in(reason, code, &mut metadata),
        },
    };
    old::Error {
        code: old_code(reason, code).into(),
        reason: reason.into(),
        message,
        metadata,
    }
}

fn one(key: &str, value: &str) -> Metadata {
    Metadata::from([(key.to_owned(), value.to_owned())])
}

fn lacks_only_topic(violations: &[FieldViolation]) -> bool {
    let lacks_topic = |it: &FieldViolation| {
        matches!(old_field(&it.field), "topic" | "name") && it.description == "must be given"
    };
    matches!(violations, [only] if lacks_topic(only))
}

fn rename_keys(call: &Call, reason: Old, metadata: &mut Metadata) {
    let mut rename = |new: &str, old: &str| {
        if let Some(value) = metadata.remove(new) {
            metadata.insert(old.to_owned(), value);
        }
    };
    rename("session_id", "session");
    rename("node_id", "node");
    rename("node_count", "nodes");
    if reason == Old::NodeInUse {
        rename("partition_count", "partitions");
    }
    if reason == Old::CorruptData {
        metadata.retain(|key, _| key == "topic" || key == "partition");
    }
    if let Some(address) = metadata.get_mut("leader_address") {
        *address = Addresses::of(call).legacy(address);
    }
}

/// The old reason for one that came later, with its metadata. Old clients decide by the reason whether to retry.
fn stand_in(reason: New, code: Code, metadata: &mut Metadata) -> Old {
    let given = std::mem::take(metadata);
    let value = |key: &str| given.get(key).map_or("", String::as_str);
    let (reason, told) = match (reason, code) {
        (New::TooManyRecords, _) => {
            // The old broker counted records under these keys, up to the first one too many.
            let limit: u64 = value("limit_records").parse().unwrap_or(0);
            let mut told = one("limit_bytes", &limit.to_string());
            told.extend(one("size_bytes", &limit.saturating_add(1).to_string()));
            (Old::BatchTooLarge, told)
        }
        (New::WindowTooLarge, _) => {
            let detail = "the window of the Zstandard frame is too large";
            (Old::MalformedRecords, one("detail", detail))
        }
        (New::TopicReplaced, _) => (Old::UnknownTopic, one("topic", value("topic"))),
        (New::ReplicasFull, _) => {
            let keys = ["free_bytes", "reusable_bytes", "floor_bytes"];
            let unknown = keys.map(|key| (key.to_owned(), UNKNOWN.to_string()));
            (Old::DiskFull, unknown.into())
        }
        (_, Code::InvalidArgument) => (Old::InvalidField, Metadata::new()),
        (_, Code::ResourceExhausted) => (Old::Overloaded, one("limit", reason.name())),
        (New::TopicRestoring, _) | (_, Code::Unavailable) => (Old::NotReady, Metadata::new()),
        (_, Code::Unauthenticated | Code::PermissionDenied) => (Old::Unspecified, Metadata::new()),
        // Those of consumer groups, which no old method has.
        _ => (Old::Internal, Metadata::new()),
    };
    *metadata = told;
    reason
}

/// The code that the old contract gives to a reason, where today's error has `code`.
fn old_code(reason: Old, code: Code) -> Code {
    match reason {
        Old::ExpectedOffsetMismatch => Code::FailedPrecondition,
        Old::NotEnoughNodes => Code::InvalidArgument,
        Old::DecompressedTooLarge | Old::LimitReached => Code::ResourceExhausted,
        Old::UnknownTopic => Code::NotFound,
        Old::NotReady => Code::Unavailable,
        Old::Internal => Code::Internal,
        _ => code,
    }
}

fn old_violation(violation: &FieldViolation) -> FieldViolation {
    let rule = match &*violation.field {
        // The translator leaves both out of a request that has both.
        "record_set" | "append.record_set" => "give either records or a batch",
        _ => &violation.description,
    };
    FieldViolation::new(old_field(&violation.field), rule)
}

fn old_field(path: &str) -> &str {
    let within = path.strip_prefix("append.");
    match within.or(path.strip_prefix("hello.")).unwrap_or(path) {
        "wait_ms_max" => "max_wait_ms",
        "bytes_min" => "min_bytes",
        "bytes_max" => "max_bytes",
        "message_bytes_max" => "max_message_bytes",
        "session_id" => "session.id",
        "session_epoch" => "session.epoch",
        "sequence" => "session.sequence",
        "record_set" => "records",
        field => match field.split_once('.') {
            Some(("record_set" | "batch", rest)) if rest.starts_with("records") => rest,
            _ => field,
        },
    }
}

fn describe(violations: &[FieldViolation]) -> String {
    let line = |it: &FieldViolation| format!("{} {}", it.field, it.description);
    let lines: Vec<_> = violations.iter().map(line).collect();
    format!("invalid request: {}", lines.join("; "))
}
