//! What the client's errors mean to a command.

use kelda_client::Error;
use kelda_proto::v1::ErrorReason;
use tonic::{Code, Status};

use crate::{
    failure::{Exit, Failure, Name, NameKind},
    page,
};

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
            Error::Connect { servers, .. } if servers.iter().all(|it| page::is_loopback(it)) => {
                format!(
                    "{error}: start a broker with 'kelda dev', or name a running one with --server"
                )
            }
            Error::Connect { .. } => {
                format!("{error}: check the address, and that a node runs there")
            }
            _ => with_flags(&error.to_string(), error.reason()),
        };
        Self::new(exit(&error), message).with_suspect(suspect(&error))
    }
}

/// The name in an error that a typing mistake could explain. A caller with narrow grants is refused for a mistyped name.
fn suspect(error: &Error) -> Option<Name> {
    let Error::Rpc {
        reason, metadata, ..
    } = error
    else {
        return None;
    };
    let detail = |key: &str| metadata.get(key).map(String::as_str);
    let (kind, key) = match (*reason)? {
        ErrorReason::UnknownTopic => (NameKind::Topic, "topic"),
        ErrorReason::SchemaNotFound => (NameKind::Schema, "topic"),
        ErrorReason::UnknownGroup => (NameKind::ConsumerGroup, "group"),
        ErrorReason::PermissionDenied if detail("operation") != Some("create") => {
            match detail("resource_kind")? {
                "topic" => (NameKind::Topic, "resource"),
                "consumer_group" => (NameKind::ConsumerGroup, "resource"),
                _ => return None,
            }
        }
        _ => return None,
    };
    let name = detail(key).filter(|it| !it.ends_with('*'))?;
    Some(Name {
        kind,
        text: name.to_owned(),
    })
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
                    | ErrorReason::UnknownSchedule
                    | ErrorReason::SchemaNotFound
                    | ErrorReason::UnknownToken
                    | ErrorReason::UnknownNode,
                ),
            ..
        } => Exit::NotFound,
        _ if error.reason() == Some(ErrorReason::IncompatibleSchema) => Exit::Incompatible,
        _ if error.reason() == Some(ErrorReason::SchemaInUse) => Exit::Incompatible,
        _ if error.reason() == Some(ErrorReason::RevisionMismatch) => Exit::Mismatch,
        _ => Exit::Failed,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kelda_dev_is_the_cure_only_for_a_local_address() {
        for (server, is_cure) in [("localhost:8080", true), ("broker1:8080", false)] {
            let failure = Failure::from(Error::Connect {
                servers: vec![server.to_owned()],
                detail: "refused".to_owned(),
            });
            assert_eq!(failure.to_string().contains("kelda dev"), is_cure);
        }
    }
}
