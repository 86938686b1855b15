//! Why a frame or a message cannot be read or written.

use crate::Api;

/// A frame or message that the protocol or a limit does not allow.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    #[error("a frame of {size} bytes exceeds the limit of {limit}: send less at a time")]
    FrameTooLarge { size: usize, limit: usize },
    #[error("the peer speaks TLS on a plaintext connection: turn TLS on or off at both ends")]
    UnexpectedTls,
    #[error("the peer speaks HTTP or gRPC instead of Kafka's protocol: check the port")]
    UnexpectedHttp,
    #[error("the API with key {key} is not supported: use those that ApiVersions lists")]
    UnknownApi { key: i16 },
    /// For ApiVersions, respond with [`crate::refuse_api_versions`].
    #[error("version {version} of {api} is not supported: use {} to {}", .api.versions().start(), .api.versions().end())]
    UnsupportedVersion {
        api: Api,
        version: i16,
        correlation_id: i32,
    },
    #[error("the header is for {header}, but the body is for {body}")]
    WrongApi { header: Api, body: Api },
    #[error("expected the response to request {expected}, but got that to {found}: reconnect")]
    WrongCorrelationId { expected: i32, found: i32 },
    /// `field` is such as `FetchRequest.topics`.
    #[error("{field} {cause}")]
    Field { field: &'static str, cause: Cause },
}

/// The fault of one field.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Cause {
    #[error("is cut off")]
    Truncated,
    #[error("must not be null")]
    Null,
    #[error("has a negative length, count or version")]
    Negative,
    #[error("has a varint with too many bits")]
    Varint,
    #[error("is not UTF-8")]
    Utf8,
    #[error("is longer than {limit} bytes")]
    TooLong { limit: usize },
    #[error("takes the message over its limit of {limit} elements: send less at a time")]
    TooManyElements { limit: usize },
}
