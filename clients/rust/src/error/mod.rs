//! What can go wrong, and whether to try again.

mod table;
mod violation;

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use kelda_proto::v1::ErrorReason;
use kelda_proto::{ERROR_DOMAIN, batch, rpc};
use prost::Message as _;
use tonic::{Code, Status};
use tonic_types::StatusExt;

use crate::transport::proxy;
pub(crate) use table::{NEW_TABLE_SETTINGS, TABLE_SETTINGS};
pub use violation::Violation;

/// The features of [`Error::Unsupported`] after an update and after a create.
pub(crate) const TIER_SETTINGS: &str = "settings for tiered storage";
pub(crate) const NEW_TIER_SETTINGS: &str = "new topic's settings for tiered storage";

/// Ends the detail of an [`Error::Connect`] that no retry mends. The variant can gain no field for that.
pub(crate) const UNVERIFIED: &str = "check the CA file, and that the certificate names the host";

/// What went wrong with a call, a producer or a consumer.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The broker refused or failed.
    #[error("{message}")]
    Rpc {
        /// gRPC code.
        code: Code,
        /// Why, if the broker said and this version knows the reason.
        reason: Option<ErrorReason>,
        /// The name of the reason, also of one that this version does not know.
        reason_name: Option<String>,
        /// For people.
        message: String,
        /// Details, as documented at the reason.
        metadata: BTreeMap<String, String>,
        /// How long the broker asks to wait before trying again.
        retry_after: Option<Duration>,
    },
    /// No server could be reached. It is not retryable if the first connection has failed at the certificate of every server.
    #[error("cannot connect to {}: {detail}", servers.join(", "))]
    Connect {
        /// The addresses that were tried.
        servers: Vec<String>,
        /// Why the last one failed.
        detail: String,
    },
    /// The connection broke before there was an answer, so it is not known whether the call took effect.
    #[error("connection lost: {detail}")]
    Disconnected {
        /// What broke.
        detail: String,
    },
    /// There was no answer in time, so it is not known whether the call took effect.
    #[error("no answer within {:?}", rounded(*after))]
    Timeout {
        /// How long was waited.
        after: Duration,
    },
    /// The time for all attempts of a call was up. It is not known whether the last one took effect.
    #[error("gave up after {:?}: {cause}", rounded(*after))]
    GaveUp {
        /// How long all attempts took.
        after: Duration,
        /// Why the last one before it failed.
        cause: Box<Error>,
    },
    /// An address is not of the form `host:port`.
    #[error(
        "`{server}` is not a server address: use host:port, such as broker1:8080 or [::1]:8080: {detail}"
    )]
    Address {
        /// The address.
        server: String,
        /// What is wrong with it.
        detail: String,
    },
    /// The token or the files for TLS cannot be used.
    #[error("cannot use the credentials: {detail}")]
    Credentials {
        /// What is wrong with them.
        detail: String,
    },
    /// A token or a client certificate was refused, and its file has another one by now. The client repeats the call while it
    /// has time.
    #[error("the credentials were refused, and have been renewed since")]
    TokenRenewed,
    /// A text is not a [`crate::Position`].
    #[error("this is not a position: use the text of a reader, such as 7:0=120,1=88")]
    Position,
    /// A record or batch breaks a rule: refused before it was sent, or damaged when it was read.
    #[error(transparent)]
    Batch(#[from] batch::Error),
    /// The broker would refuse this record, and its whole batch with it.
    #[error("cannot send the record: {advice}")]
    Record {
        /// What is wrong with it, and what to do.
        advice: &'static str,
    },
    /// The topic has no such partition.
    #[error("the topic has no partition {partition}: choose one below {partition_count}")]
    UnknownPartition {
        /// Partition asked for.
        partition: u32,
        /// Partitions of the topic.
        partition_count: u32,
    },
    /// The broker's answer breaks the contract.
    #[error("the broker sent an invalid response: {detail}")]
    Protocol {
        /// How.
        detail: &'static str,
    },
    /// An earlier batch of the producer failed for good while this one was on its way behind it, so it is not known
    /// whether this one was written.
    #[error(
        "it is unknown whether the record was written, because an earlier batch failed: {cause}"
    )]
    Abandoned {
        /// Why the earlier one failed.
        cause: Box<Error>,
    },
    /// A handler in LOG mode failed, so its partition cannot go on.
    #[error(
        "offset {offset} in partition {partition} of {topic} was not processed: {detail}; the mode log stops at a failed record, only queues retry it"
    )]
    Unprocessed {
        /// Topic.
        topic: String,
        /// Partition.
        partition: u32,
        /// First offset of the job.
        offset: u64,
        /// The detail of the verdict.
        detail: String,
    },
    /// The producer is closed, or was dropped or closed before this record had a result. The record may have been written.
    #[error("the producer is closed")]
    Closed,
    /// The client is closed, and starts no producer and no member.
    #[error("the client is closed")]
    ClientClosed,
    /// The table is closed.
    #[error("the table is closed")]
    TableClosed,
    /// Records that a producer took have failed, and no delivery and no flush has returned their error. Code and reason are
    /// those of the cause.
    #[error("{records} of the records that were sent may be lost: {cause}")]
    Lost {
        /// How many.
        records: u64,
        /// Why the first of them failed.
        cause: Box<Error>,
    },
    /// A value cannot be written or read in a format of [`crate::RecordValue`].
    #[error("the value is not valid as {format}: {detail}")]
    Value {
        /// `text`, `JSON` or `protobuf`.
        format: &'static str,
        /// What is wrong with it.
        detail: String,
    },
    /// A node of an older release has carried the request out without a part of it.
    #[error("the broker is too old, and has ignored the {feature}{}: upgrade all nodes", left_behind(.feature))]
    Unsupported {
        /// Such as `schema` or `filter`.
        feature: &'static str,
    },
    /// An argument of a call is not valid, so nothing was sent.
    #[error("{advice}")]
    Argument {
        /// What is wrong with it, and what to do.
        advice: &'static str,
    },
}

fn left_behind(feature: &str) -> &'static str {
    match feature {
        "schema" => "; the topic now exists without it",
        NEW_TABLE_SETTINGS | NEW_TIER_SETTINGS => "; it now exists as a plain topic",
        _ => "",
    }
}

impl Error {
    /// Whether the same call may succeed later. It says nothing about whether this one took effect.
    pub fn retryable(&self) -> bool {
        match self {
            Error::Rpc { code, reason, .. } => match reason {
                Some(reason) => reason.meaning().retryable,
                None => matches!(
                    code,
                    Code::Unavailable | Code::DeadlineExceeded | Code::ResourceExhausted
                ),
            },
            Error::Connect { detail, .. } => !detail.ends_with(UNVERIFIED),
            Error::TokenRenewed
            | Error::Disconnected { .. }
            | Error::Timeout { .. }
            | Error::GaveUp { .. } => true,
            Error::Address { .. }
            | Error::Argument { .. }
            | Error::Credentials { .. }
            | Error::Position
            | Error::Batch(_)
            | Error::Record { .. }
            | Error::UnknownPartition { .. }
            | Error::Protocol { .. }
            | Error::Abandoned { .. }
            | Error::Unprocessed { .. }
            | Error::Lost { .. }
            | Error::Value { .. }
            | Error::Unsupported { .. }
            | Error::ClientClosed
            | Error::TableClosed
            | Error::Closed => false,
        }
    }

    /// Whether the broker has refused the caller's credentials, or a call for lack of a grant.
    pub(crate) fn is_refusal(&self) -> bool {
        matches!(self.code(), Code::PermissionDenied | Code::Unauthenticated) && !self.retryable()
    }

    /// The gRPC code: that of the broker, or the nearest one for an error of the client itself.
    pub fn code(&self) -> Code {
        match self {
            Error::Rpc { code, .. } => *code,
            Error::Connect { .. } | Error::Disconnected { .. } => Code::Unavailable,
            Error::Timeout { .. } | Error::GaveUp { .. } => Code::DeadlineExceeded,
            Error::TokenRenewed => Code::Unauthenticated,
            Error::Address { .. }
            | Error::Argument { .. }
            | Error::Credentials { .. }
            | Error::Position
            | Error::Record { .. }
            | Error::UnknownPartition { .. }
            | Error::Value { .. }
            | Error::Batch(
                batch::Error::RecordTooLarge { .. }
                | batch::Error::TooManyHeaders { .. }
                | batch::Error::HeaderKeyTooLong { .. },
            ) => Code::InvalidArgument,
            Error::Batch(_) => Code::DataLoss,
            Error::Unsupported { .. } => Code::Unimplemented,
            Error::Protocol { .. } => Code::Internal,
            Error::Abandoned { .. } | Error::Unprocessed { .. } => Code::Aborted,
            Error::Closed | Error::ClientClosed | Error::TableClosed => Code::Cancelled,
            Error::Lost { cause, .. } => cause.code(),
        }
    }

    /// The error of a stream that has ended with OK too early.
    pub(crate) fn ended() -> Error {
        Error::Disconnected {
            detail: "the broker ended the stream".to_owned(),
        }
    }

    pub(crate) fn unreadable(path: &Path, error: &std::io::Error) -> Error {
        Error::Credentials {
            detail: format!("{}: {error}", path.display()),
        }
    }

    /// The error of a call that ends with this one, when an earlier attempt ended with `said`.
    pub(crate) fn after(self, said: Option<Error>, spent: Duration) -> Error {
        match (&self, said) {
            (Error::Timeout { .. }, Some(said)) => Error::GaveUp {
                after: spent,
                cause: Box::new(said),
            },
            _ => self,
        }
    }

    /// The broker's reason, if it gave one.
    pub fn reason(&self) -> Option<ErrorReason> {
        match self {
            Error::Rpc { reason, .. } => *reason,
            Error::Lost { cause, .. } => cause.reason(),
            _ => None,
        }
    }

    /// The name of the broker's reason, such as `UNKNOWN_TOPIC`; also of one that this version does not know.
    pub fn reason_name(&self) -> Option<&str> {
        match self {
            Error::Rpc { reason_name, .. } => reason_name.as_deref(),
            Error::Lost { cause, .. } => cause.reason_name(),
            _ => None,
        }
    }

    /// How long the broker asks to wait before trying again.
    pub fn retry_after(&self) -> Option<Duration> {
        match self {
            Error::Rpc { retry_after, .. } => *retry_after,
            _ => None,
        }
    }

    /// Whether another server may do better than the one that made this error.
    pub(crate) fn blames_server(&self) -> bool {
        match self {
            Error::Rpc { code, reason, .. } => match reason {
                // A server that is cut off from the others knows of no leader while they have one.
                Some(reason) => matches!(
                    reason,
                    ErrorReason::NotReady
                        | ErrorReason::NoLeader
                        | ErrorReason::NoCatalogLeader
                        | ErrorReason::ChangeUnknown
                        | ErrorReason::OutcomeUnknown
                        | ErrorReason::AuthUnavailable
                ),
                None => *code == Code::Unavailable,
            },
            Error::Connect { .. }
            | Error::Disconnected { .. }
            | Error::Timeout { .. }
            | Error::GaveUp { .. } => true,
            _ => false,
        }
    }

    /// Whether the call may have taken effect all the same.
    pub(crate) fn indefinite(&self) -> bool {
        match self {
            Error::Rpc { code, reason, .. } => {
                !matches!(
                    reason,
                    Some(
                        ErrorReason::NotReady
                            | ErrorReason::NoCatalogLeader
                            | ErrorReason::Overloaded
                            | ErrorReason::TransactionConflict
                            | ErrorReason::TransactionAborted
                            | ErrorReason::AuthUnavailable
                    )
                ) && matches!(
                    code,
                    Code::Unavailable | Code::DeadlineExceeded | Code::Cancelled | Code::Internal
                )
            }
            Error::Disconnected { .. } | Error::Timeout { .. } | Error::GaveUp { .. } => true,
            _ => false,
        }
    }
}

/// A duration as people say it: what is left of a timeout has nanoseconds.
fn rounded(after: Duration) -> Duration {
    let unit_ms: u32 = if after < Duration::from_secs(1) {
        1
    } else {
        100
    };
    let units = (after.as_secs_f64() * 1000.0 / f64::from(unit_ms)).round();
    Duration::from_millis(units.max(1.0) as u64 * u64::from(unit_ms))
}

impl From<Status> for Error {
    fn from(status: Status) -> Self {
        let error = refusal(&status);
        // A broker names its reason. Without one, a status with a source was made on this side of the
        // connection, and Unknown stands for a stream that ended without any.
        let source = std::error::Error::source(&status);
        if error.reason_name().is_none() && (source.is_some() || status.code() == Code::Unknown) {
            return Error::Disconnected {
                detail: root_cause(&status),
            };
        }
        error
    }
}

/// A status inside a message has arrived, so it never stands for a lost connection.
impl From<rpc::Status> for Error {
    fn from(error: rpc::Status) -> Self {
        let details = error.encode_to_vec().into();
        let code = Code::from(error.code);
        refusal(&Status::with_details(code, error.message, details))
    }
}

fn refusal(status: &Status) -> Error {
    let info = status.get_details_error_info();
    let (reason_name, metadata) = match info.filter(|info| info.domain == ERROR_DOMAIN) {
        Some(info) => (Some(info.reason), info.metadata.into_iter().collect()),
        None => (None, BTreeMap::new()),
    };
    Error::Rpc {
        code: status.code(),
        reason: reason_name.as_deref().and_then(ErrorReason::of_name),
        reason_name,
        message: status.message().to_owned(),
        metadata,
        retry_after: status
            .get_details_retry_info()
            .and_then(|info| info.retry_delay),
    }
}

/// Message of the innermost cause: the outer ones only say "transport error".
pub(crate) fn root_cause(error: &(dyn std::error::Error + 'static)) -> String {
    let mut cause: &(dyn std::error::Error + 'static) = error;
    while let Some(inner) = cause.source() {
        cause = inner;
    }
    match cause.downcast_ref::<Status>() {
        Some(status) => status.message().to_owned(),
        None => proxy::explain(cause).map_or_else(|| cause.to_string(), str::to_owned),
    }
}

#[cfg(test)]
mod tests;
