//! Why a request failed, and whether a repeat can help.

use std::{fmt, time::Duration};

use bytes::Bytes;
use http::{Response, header::RETRY_AFTER};

use super::xml;

/// Codes that AWS's libraries repeat whatever their status, and those of an upload that was damaged on its way.
const PASSING_CODES: [&str; 25] = [
    "BadDigest",
    "BandwidthLimitExceeded",
    "ConditionalRequestConflict",
    "EC2ThrottledException",
    "IDPCommunicationError",
    "IncompleteBody",
    "InternalError",
    "LimitExceededException",
    "OperationAborted",
    "PriorRequestNotComplete",
    "ProvisionedThroughputExceededException",
    "RequestLimitExceeded",
    "RequestThrottled",
    "RequestThrottledException",
    "RequestTimeout",
    "RequestTimeoutException",
    "ServiceUnavailable",
    "SlowDown",
    "ThrottledException",
    "Throttling",
    "ThrottlingException",
    "TooManyRequests",
    "TooManyRequestsException",
    "TransactionInProgressException",
    "XAmzContentSHA256Mismatch",
];
const TEXT_CHARS_MAX: usize = 400;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::store) enum Kind {
    /// A repeat may succeed.
    Passing,
    /// The request cannot be sent, as with a wrong certificate or without credentials.
    Unsent,
    Missing,
    Archived,
    /// The response exceeds the size that the caller expects.
    TooLarge,
    /// The object ends before the range.
    BeyondEnd,
    ExpiredKeys,
    /// Some stores say this of expired keys too.
    UnknownKeys,
    /// Any other refusal.
    Refused,
}

#[derive(Debug, thiserror::Error)]
#[error("{text}")]
pub(in crate::store) struct Fault {
    pub(in crate::store) kind: Kind,
    pub(in crate::store) text: String,
    /// The pause that the server asks for.
    pub(in crate::store) retry_after: Duration,
}

impl Fault {
    pub(in crate::store) fn new(kind: Kind, text: impl fmt::Display) -> Self {
        // A server chooses a part of it.
        let text = text.to_string().replace(char::is_control, " ");
        Self {
            kind,
            text: text.chars().take(TEXT_CHARS_MAX).collect(),
            retry_after: Duration::ZERO,
        }
    }

    pub(in crate::store) fn passing(text: impl fmt::Display) -> Self {
        Self::new(Kind::Passing, text)
    }

    /// Nothing for a success. S3 may send its status 200 before it knows the outcome, so the body counts too.
    pub(super) fn of(response: &Response<Bytes>) -> Option<Self> {
        let (status, error) = (response.status(), xml::error(response.body()));
        // A part of an object may begin with any text.
        if status == http::StatusCode::PARTIAL_CONTENT || (status.is_success() && error.is_none()) {
            return None;
        }
        let error = error.unwrap_or_default();
        let kind = match (status.as_u16(), error.code.as_str()) {
            (_, code) if PASSING_CODES.contains(&code) => Kind::Passing,
            (_, "InvalidObjectState" | "BlobArchived") => Kind::Archived,
            (_, "ExpiredToken" | "ExpiredTokenException" | "TokenRefreshRequired") => {
                Kind::ExpiredKeys
            }
            (_, "InvalidAccessKeyId" | "InvalidToken" | "InvalidTokenId") => Kind::UnknownKeys,
            (501 | 505, _) | (_, "NotImplemented" | "AccessDenied" | "NoSuchBucket") => {
                Kind::Refused
            }
            // Azure's words for a missing container, and for one that the caller may not see.
            (_, "ContainerNotFound" | "ResourceNotFound") => Kind::Refused,
            (404, _) => Kind::Missing,
            (416, _) => Kind::BeyondEnd,
            (200..300 | 408 | 429 | 500.., _) => Kind::Passing,
            _ => Kind::Refused,
        };
        // The rest of the body may repeat the signed request, with its session token.
        let mut text = match error.code.as_str() {
            "" => format!("status {status}"),
            code if error.message.is_empty() => format!("{code}: status {status}"),
            code => format!("{code}: {}", error.message),
        };
        let header = |name: &str| response.headers().get(name)?.to_str().ok();
        if status.is_redirection() {
            let region = header("x-amz-bucket-region").unwrap_or("the region of the bucket");
            text += &format!(
                "; no redirect is followed: set AWS_REGION to {region}, or correct the endpoint"
            );
        }
        let seconds = header(RETRY_AFTER.as_str()).and_then(|it| it.parse().ok());
        Some(Self {
            retry_after: Duration::from_secs(seconds.unwrap_or(0)),
            ..Self::new(kind, text)
        })
    }

    /// Whether the store itself has said no, so that it may accept another form of the request.
    pub(in crate::store) fn is_refusal(&self) -> bool {
        matches!(self.kind, Kind::Refused | Kind::Missing | Kind::BeyondEnd)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_code_and_the_status_decide_whether_a_repeat_can_help() {
        for (status, code, kind) in [
            (400, "RequestTimeout", Kind::Passing),
            (400, "Throttling", Kind::Passing),
            (403, "RequestThrottled", Kind::Passing),
            (409, "OperationAborted", Kind::Passing),
            (200, "Unheard", Kind::Passing),
            (408, "", Kind::Passing),
            (429, "", Kind::Passing),
            (509, "", Kind::Passing),
            (400, "ExpiredToken", Kind::ExpiredKeys),
            (403, "InvalidObjectState", Kind::Archived),
            (404, "NoSuchKey", Kind::Missing),
            (404, "NoSuchBucket", Kind::Refused),
            (404, "ContainerNotFound", Kind::Refused),
            (409, "BlobArchived", Kind::Archived),
            (403, "SignatureDoesNotMatch", Kind::Refused),
            (307, "", Kind::Refused),
            (501, "", Kind::Refused),
        ] {
            let body = format!(
                "<?xml version=\"1.0\"?>\n<Error><Code>{code}</Code><Token>secret</Token></Error>"
            );
            let response = Response::builder().status(status).body(Bytes::from(body));
            let fault = Fault::of(&response.unwrap()).unwrap();
            assert_eq!(fault.kind, kind, "{status} {code}");
            assert!(fault.text.starts_with(code) && !fault.text.contains("secret"));
        }
    }
}
