//! Why a connection takes no more requests.

use kelda_kafka::{Error, ErrorCode};

use crate::Failure;

/// See the module.
#[derive(Debug, PartialEq, thiserror::Error)]
pub(super) enum End {
    #[error("the client has closed the connection")]
    Gone,
    #[error("the connection is idle")]
    Idle,
    #[error(
        "the client did not authenticate within 10 seconds: set security.protocol=SASL_SSL and its credentials"
    )]
    NoLogin,
    #[error(
        "this node requires TLS: set security.protocol to SSL or SASL_SSL, and trust the CA of its certificate, such as ca.crt of `kelda init`"
    )]
    LacksTls,
    #[error(
        "less than 1 MiB of a request came within a minute: check the network, or send smaller requests"
    )]
    Stalled,
    #[error(
        "the node has no memory left for requests: send smaller or fewer requests, or raise --receive-bytes"
    )]
    NoRoom,
    #[error(transparent)]
    Malformed(#[from] Error),
    #[error("{}", .0.message)]
    Refused(Failure),
}

impl End {
    /// Whether the client should simply try again.
    pub(super) fn may_pass(&self) -> bool {
        match self {
            Self::Stalled | Self::NoRoom => true,
            Self::Refused(failure) => !matches!(
                failure.code,
                ErrorCode::SASL_AUTHENTICATION_FAILED
                    | ErrorCode::UNSUPPORTED_SASL_MECHANISM
                    | ErrorCode::ILLEGAL_SASL_STATE
            ),
            _ => false,
        }
    }

    /// The failure to report, unless this end is an ordinary one. Its code reaches only the log and the metrics.
    pub(super) fn failure(&self) -> Option<Failure> {
        let code = match self {
            Self::Gone | Self::Idle => return None,
            Self::NoLogin => ErrorCode::SASL_AUTHENTICATION_FAILED,
            Self::Stalled | Self::NoRoom => ErrorCode::REQUEST_TIMED_OUT,
            Self::LacksTls | Self::Malformed(Error::UnexpectedTls | Error::UnexpectedHttp) => {
                ErrorCode::NETWORK_EXCEPTION
            }
            Self::Malformed(Error::FrameTooLarge { .. }) => ErrorCode::MESSAGE_TOO_LARGE,
            Self::Malformed(Error::UnknownApi { .. } | Error::UnsupportedVersion { .. }) => {
                ErrorCode::UNSUPPORTED_VERSION
            }
            Self::Malformed(_) => ErrorCode::INVALID_REQUEST,
            Self::Refused(failure) => failure.code,
        };
        let message = self.to_string();
        Some(Failure { code, message })
    }
}
