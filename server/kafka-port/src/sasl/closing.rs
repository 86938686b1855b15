//! Why a connection ends for its credentials.

use kelda_admission::auth::Denied;
use kelda_kafka::{ErrorCode, Response, messages::SaslAuthenticateResponse};

use crate::failure::{Failure, NO_CREDENTIALS};

/// Stands for a refusal that may pass. It is only logged and counted.
const PASSING: ErrorCode = ErrorCode::BROKER_NOT_AVAILABLE;

/// See the module.
pub(crate) struct Closing {
    pub(crate) failure: Failure,
    /// The last response of the connection.
    pub(crate) response: Option<Box<Response>>,
}

impl Closing {
    fn new(code: ErrorCode, message: &str) -> Self {
        Self {
            failure: Failure {
                code,
                message: message.to_owned(),
            },
            response: None,
        }
    }

    pub(super) fn out_of_order() -> Self {
        Self::new(
            ErrorCode::ILLEGAL_SASL_STATE,
            "the steps of SASL are out of order: send one SaslHandshake, then SaslAuthenticate until it is complete",
        )
    }

    pub(super) fn unknown_mechanism() -> Self {
        Self::new(
            ErrorCode::UNSUPPORTED_SASL_MECHANISM,
            "the node lacks this SASL mechanism: set sasl.mechanism to PLAIN or OAUTHBEARER, or, unless the node has --auth off, to SCRAM-SHA-256 or SCRAM-SHA-512",
        )
    }

    /// A proof that fits no token has more possible causes than a wrong password.
    pub(super) fn of_scram(denied: Denied) -> Self {
        Self::from(match denied {
            Denied::Invalid(_) => Denied::Invalid(
                "SCRAM needs a token as the password and its name as the user; use PLAIN for a JWT, the token of `kelda init`, or a token from before Kelda 0.4",
            ),
            other => other,
        })
    }

    pub(super) fn after(self, response: Response) -> Self {
        Self {
            response: Some(Box::new(response)),
            ..self
        }
    }

    /// Tells the client of a SaslAuthenticate the cause, unless it should try again.
    pub(super) fn explained(self) -> Self {
        if self.failure.code == PASSING {
            return self;
        }
        let response = SaslAuthenticateResponse {
            error_code: self.failure.code,
            error_message: Some(self.failure.message.clone()),
            ..Default::default()
        };
        self.after(response.into())
    }
}

impl From<Denied> for Closing {
    fn from(denied: Denied) -> Self {
        match denied {
            // A valid JWT may meet the limit on failures too, while it waits behind the guesses of its address.
            Denied::Unavailable(_) | Denied::TooManyFailures => {
                Self::new(PASSING, &denied.to_string())
            }
            Denied::Missing => Self::new(ErrorCode::SASL_AUTHENTICATION_FAILED, NO_CREDENTIALS),
            _ => Self::new(ErrorCode::SASL_AUTHENTICATION_FAILED, &denied.to_string()),
        }
    }
}
