//! What the client's errors mean to a command.

use kelda_client::Error;
use kelda_proto::v1::ErrorReason;
use tonic::{Code, Status};

use crate::failure::{Exit, Failure};

/// Whether the broker has turned this caller away, so that waiting does not help.
pub(crate) fn is_refusal(error: &Error) -> bool {
    match error {
        Error::GaveUp { cause, .. } => is_refusal(cause),
        Error::Rpc { code, reason, .. } => {
            matches!(code, Code::Unauthenticated | Code::PermissionDenied)
                || matches!(
                    reason,
                    Some(ErrorReason::TlsRequired | ErrorReason::TooManyAuthFailures)
                )
        }
        _ => false,
    }
}

/// A broker's message, unless the cure is a flag, which the broker cannot know.
pub(crate) fn with_flags(message: &str, reason: Option<ErrorReason>) -> String {
    let advice = match reason {
        Some(ErrorReason::TlsRequired) => {
            "the node requires TLS: give --ca-file with the cluster's ca.crt"
        }
        Some(ErrorReason::CredentialsMissing) => {
            "the call has no credentials: give --token-file or --cert-file"
        }
        _ => return message.to_owned(),
    };
    format!("{advice}, or name a context with --context")
}

/// The failure that a refused call of a bare stub stands for.
pub(crate) fn refused(status: Status) -> Failure {
    Error::from(status).into()
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        let message = match &error {
            Error::Connect { .. } => {
                format!(
                    "{error}: start a broker with 'kelda dev', or name a running one with --server"
                )
            }
            _ => with_flags(&error.to_string(), error.reason()),
        };
        Self::new(exit(&error), message)
    }
}

fn exit(error: &Error) -> Exit {
    match error {
        Error::GaveUp { cause, .. } => exit(cause),
        Error::Connect { .. } | Error::Disconnected { .. } | Error::Timeout { .. } => {
            Exit::Unreachable
        }
        Error::Address { .. } => Exit::Usage,
        Error::UnknownPartition { .. } => Exit::NotFound,
        Error::Rpc {
            reason:
                Some(
                    ErrorReason::UnknownTopic
                    | ErrorReason::UnknownPartition
                    | ErrorReason::UnknownGroup
                    | ErrorReason::SchemaNotFound
                    | ErrorReason::UnknownToken
                    | ErrorReason::UnknownNode,
                ),
            ..
        } => Exit::NotFound,
        _ if error.reason() == Some(ErrorReason::IncompatibleSchema) => Exit::Incompatible,
        _ => Exit::Failed,
    }
}
