//! The one way to make a gRPC error: a code, an `ErrorReason` and the details that go with it.
//!
//! The code follows from the reason, as the contract says in the options of each, so the two cannot contradict each other.

use std::{collections::HashMap, str::FromStr, time::Duration};

use http::Response;
use kelda_proto::{ERROR_DOMAIN, errors, rpc, v1::ErrorReason};
use prost::Message as _;
use tonic::{
    Code, Status,
    metadata::{MetadataMap, MetadataValue},
};
use tonic_types::{ErrorDetails, RpcStatusExt as _, StatusExt as _};

/// Longest message. What is longer is cut: it may hold text that the client sent, and a status travels in headers,
/// of which a peer takes only so many bytes.
const MESSAGE_BYTES_MAX: usize = 512;
/// Longest value of the metadata.
const VALUE_BYTES_MAX: usize = 256;
/// Longest path of a field, and longest text of what is wrong with it.
const FIELD_BYTES_MAX: usize = 96;
const VIOLATION_BYTES_MAX: usize = 160;
/// Most violations listed.
const VIOLATIONS_MAX: usize = 10;
/// Tells the retries of gRPC libraries how long to wait.
const PUSHBACK_HEADER: &str = "grpc-retry-pushback-ms";

/// An error on its way to a client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reply {
    reason: ErrorReason,
    message: String,
    metadata: HashMap<String, String>,
    violations: Vec<(String, String)>,
    retry_after: Option<Duration>,
    in_part: bool,
    quota: Option<String>,
}

impl Reply {
    /// An error with a message for people: one line that says what to do.
    pub fn new(reason: ErrorReason, message: impl Into<String>) -> Self {
        Self {
            reason,
            message: shortened(message.into(), MESSAGE_BYTES_MAX),
            metadata: HashMap::new(),
            violations: Vec::new(),
            retry_after: None,
            in_part: false,
            quota: None,
        }
    }

    /// An error that another node made with [`Reply::into_item`].
    pub fn from_item(item: &rpc::Status) -> Self {
        let details = item.get_error_details();
        let violations = details.bad_request().map(|it| &it.field_violations[..]);
        let quotas = details.quota_failure().map(|it| &it.violations[..]);
        let mut reply = Self::new(ErrorReason::of(item), item.message.clone());
        for violation in violations.unwrap_or_default() {
            reply = reply.with_violation(&*violation.field, &*violation.description);
        }
        let metadata = errors::metadata(item).into_iter();
        let short = |(key, value)| (key, shortened(value, VALUE_BYTES_MAX));
        reply.metadata = metadata.map(short).collect();
        reply.retry_after = details.retry_info().and_then(|it| it.retry_delay);
        reply.quota = quotas
            .and_then(|it| it.first())
            .map(|it| it.subject.clone());
        reply
    }

    /// Adds to the metadata. The contract says which keys each reason has.
    #[must_use]
    pub fn with(mut self, key: &'static str, value: &impl ToString) -> Self {
        let value = shortened(value.to_string(), VALUE_BYTES_MAX);
        self.metadata.insert(key.to_owned(), value);
        self
    }

    /// Names a field at fault (`google.rpc.BadRequest`).
    #[must_use]
    pub fn with_violation(mut self, field: impl Into<String>, message: impl Into<String>) -> Self {
        if self.violations.len() < VIOLATIONS_MAX {
            self.violations.push((
                shortened(field.into(), FIELD_BYTES_MAX),
                shortened(message.into(), VIOLATION_BYTES_MAX),
            ));
            // An error inside a stream has no other details.
            let fields: Vec<&str> = self.violations.iter().map(|(field, _)| &**field).collect();
            let fields = fields.join(",");
            return self.with("fields", &fields);
        }
        self
    }

    /// Names the item of a request that has caused the error: in the metadata, the message, and the paths of its fields.
    #[must_use]
    pub fn in_item(mut self, item: &str) -> Self {
        self.message = shortened(format!("{item}: {}", self.message), MESSAGE_BYTES_MAX);
        for (field, message) in std::mem::take(&mut self.violations) {
            self = self.with_violation(format!("{item}.{field}"), message);
        }
        self.with("item", &item)
    }

    /// Adds advice to the message.
    #[must_use]
    pub fn with_advice(mut self, advice: &str) -> Self {
        self.message = shortened(self.message, MESSAGE_BYTES_MAX - advice.len() - 2);
        self.message = format!("{}; {advice}", self.message);
        self
    }

    /// Says when to try again (`google.rpc.RetryInfo`).
    #[must_use]
    pub fn with_retry_after(mut self, delay: Duration) -> Self {
        self.retry_after = Some(delay);
        self
    }

    /// Replaces the message by one that says that some of the call may have taken effect. gRPC libraries are told not to
    /// repeat it.
    #[must_use]
    pub fn in_part(mut self, message: impl Into<String>) -> Self {
        self.message = shortened(message.into(), MESSAGE_BYTES_MAX);
        self.retry_after = None;
        self.in_part = true;
        self
    }

    /// Says what there is too much of (`google.rpc.QuotaFailure`).
    #[must_use]
    pub fn with_quota(mut self, subject: impl Into<String>) -> Self {
        self.quota = Some(subject.into());
        self
    }

    /// The reason; unspecified if another node gave one that this version does not know.
    pub fn reason(&self) -> ErrorReason {
        self.reason
    }

    /// The message for people.
    pub fn message(&self) -> &str {
        &self.message
    }

    /// A value of the metadata, if it is there and well formed.
    pub fn get<T: FromStr>(&self, key: &str) -> Option<T> {
        self.metadata.get(key)?.parse().ok()
    }

    /// The gRPC code.
    pub fn code(&self) -> Code {
        self.reason.meaning().code
    }

    /// As the status of a call.
    pub fn into_status(self) -> Status {
        let code = self.code();
        let reason = self.reason.name();
        let mut details = ErrorDetails::with_error_info(reason, ERROR_DOMAIN, self.metadata);
        let mut metadata = MetadataMap::new();
        if let Some(delay) = self.retry_after {
            details.set_retry_info(Some(delay));
            // The retries of gRPC libraries know nothing of details.
            let delay_ms = u32::try_from(delay.as_millis()).unwrap_or(u32::MAX);
            metadata.insert(PUSHBACK_HEADER, delay_ms.into());
        }
        if self.in_part {
            // Their retries go by the code alone, unless this is negative.
            metadata.insert(PUSHBACK_HEADER, MetadataValue::from_static("-1"));
        }
        for (field, message) in self.violations {
            details.add_bad_request_violation(field, message);
        }
        if let Some(subject) = self.quota {
            details.add_quota_failure_violation(subject, self.message.clone());
        }
        Status::with_error_details_and_metadata(code, self.message, details, metadata)
    }

    /// As a whole response: the status in the headers and no body.
    pub fn into_response<B: Default>(self) -> Response<B> {
        self.into_status().into_http()
    }

    /// As an error inside a stream that goes on.
    pub fn into_item(self) -> rpc::Status {
        let status = self.into_status();
        rpc::Status::decode(status.details()).expect("tonic has encoded it")
    }
}

/// A status that somebody else made, with as much of its message as a status may have.
pub(super) fn cut(status: &Status) -> Status {
    let message = shortened(status.message().to_owned(), MESSAGE_BYTES_MAX);
    Status::new(status.code(), message)
}

/// Cuts a text to at most `bytes_max` bytes, between characters.
fn shortened(mut text: String, bytes_max: usize) -> String {
    const ELLIPSIS: &str = "…";
    if text.len() > bytes_max {
        let mut end = bytes_max - ELLIPSIS.len();
        while !text.is_char_boundary(end) {
            end -= 1;
        }
        text.truncate(end);
        text.push_str(ELLIPSIS);
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_status_carries_its_details() {
        let status = Reply::new(ErrorReason::Overloaded, "too many calls")
            .with("limit", &4096)
            .with_retry_after(Duration::from_millis(50))
            .with_quota("calls")
            .into_status();
        assert_eq!(status.code(), Code::ResourceExhausted);
        let details = status.get_error_details();
        let info = details.error_info().unwrap();
        assert_eq!(info.reason, "OVERLOADED");
        assert_eq!(info.domain, "kelda");
        assert_eq!(info.metadata["limit"], "4096");
        let retry = details.retry_info().unwrap();
        assert_eq!(retry.retry_delay, Some(Duration::from_millis(50)));
        let quota = details.quota_failure().unwrap();
        assert_eq!(quota.violations[0].subject, "calls");
    }

    #[test]
    fn what_a_client_sent_cannot_make_headers_too_large() {
        let long = "ä".repeat(100_000);
        let mut reply = Reply::new(ErrorReason::InvalidField, long.clone())
            .with("topic", &long)
            .with_quota("calls");
        for _ in 0..1000 {
            reply = reply.with_violation(long.clone(), long.clone());
        }
        let response: Response<()> = reply.into_response();
        let bytes: usize = response
            .headers()
            .iter()
            .map(|(name, value)| name.as_str().len() + value.len() + 32)
            .sum();
        // What clients of the C core and of Java take without being told to take more.
        assert!(bytes <= 8 * 1024, "{bytes}");
    }
}
