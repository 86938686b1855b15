//! Why a caller is refused, for gRPC and for pages. No refusal repeats what the caller has sent as its credentials.

use std::time::Duration;

use http::{HeaderValue, Response, StatusCode, header};
use kelda_proto::v1::ErrorReason;
use kelda_types::access::{AUDIT_TOPIC, Operation, Permission, Principal, Resource};
use serde_json::json;
use tonic::{Code, Status};

use crate::reply::Reply;

/// When an address with too many failures should try again.
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// Browsers ask their user for a password only if they see the second.
const CHALLENGES: [&str; 2] = ["Bearer realm=\"kelda\"", "Basic realm=\"kelda\""];

/// See the module.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Denied {
    /// There are no credentials, and no grant to `anonymous` allows the call.
    #[error(
        "the call has no credentials: send a token as `authorization: Bearer TOKEN`, or present a client certificate"
    )]
    Missing,
    /// The credentials are not valid, for this reason.
    #[error("the credentials are not valid: {0}")]
    Invalid(&'static str),
    /// The credentials of this kind have expired.
    #[error("the {0} has expired: get a new one")]
    Expired(&'static str),
    /// The token was revoked, or its admin hash was removed.
    #[error("the token was revoked: get a new one")]
    Revoked,
    /// A revocation list names the client certificate.
    #[error("the client certificate was revoked: get a new one")]
    RevokedCertificate,
    /// The principal lacks the permission.
    #[error("{principal} lacks a permission: {advice}", advice = advice(.principal, .permission, *.has_omitted_groups))]
    Permission {
        /// The caller.
        principal: Principal,
        /// The one that it lacks.
        permission: Box<Permission>,
        /// Its issuer has left its groups out. This depends on the JWT alone, so it tells nothing of any group's grants.
        has_omitted_groups: bool,
    },
    /// The node cannot tell, for this reason.
    #[error(
        "the node cannot check the caller, because {0}: try again, at another node if there is one"
    )]
    Unavailable(&'static str),
    /// The caller's address is over `--auth-failures-per-minute`.
    #[error(
        "too many calls from this address had invalid credentials: correct them, and try again later"
    )]
    TooManyFailures,
}

fn advice(principal: &Principal, permission: &Permission, has_omitted_groups: bool) -> String {
    match (permission.operation, permission.resource()) {
        (Operation::Produce | Operation::Create, Resource::Topic(AUDIT_TOPIC)) => {
            "only the broker writes the audit log".to_owned()
        }
        _ if has_omitted_groups => format!(
            "the issuer has left the groups out of its JWT, as Entra ID does for too many groups (overage), so no grant of a group applies: let the issuer send only the groups that are assigned to the application, or ask an administrator to run `{}`",
            permission.command_for(principal)
        ),
        _ => format!(
            "ask an administrator to run `{}`",
            permission.command_for(principal)
        ),
    }
}

impl Denied {
    /// The catalog here may lack tokens, grants or revocations.
    pub(super) const BEHIND: Self =
        Self::Unavailable("it cannot confirm its tokens and grants with the catalog's leader");

    /// The reason in the contract.
    pub fn reason(&self) -> ErrorReason {
        match self {
            Self::Missing => ErrorReason::CredentialsMissing,
            Self::Invalid(_) => ErrorReason::CredentialsInvalid,
            Self::Expired(_) => ErrorReason::CredentialsExpired,
            Self::Revoked | Self::RevokedCertificate => ErrorReason::CredentialsRevoked,
            Self::Permission { .. } => ErrorReason::PermissionDenied,
            Self::Unavailable(_) => ErrorReason::AuthUnavailable,
            Self::TooManyFailures => ErrorReason::TooManyAuthFailures,
        }
    }

    /// How long the caller should wait before it tries again, if that is known.
    pub fn retry_delay(&self) -> Option<Duration> {
        (*self == Self::TooManyFailures).then_some(RETRY_DELAY)
    }

    /// As an error for a client.
    pub fn reply(&self) -> Reply {
        let reply = Reply::new(self.reason(), self.to_string());
        match self {
            Self::Permission {
                principal,
                permission,
                ..
            } => reply
                .with("principal", principal)
                .with("operation", &permission.operation)
                .with("resource_kind", &permission.scope.kind_name())
                .with("resource", &permission.pattern()),
            Self::TooManyFailures => reply.with_retry_after(RETRY_DELAY),
            _ => reply,
        }
    }

    /// As the status of a call.
    pub fn status(&self) -> Status {
        self.reply().into_status()
    }

    /// As the response to a request for a page.
    pub fn page<B: From<String>>(&self) -> Response<B> {
        let status = match self.reason().meaning().code {
            Code::Unauthenticated => StatusCode::UNAUTHORIZED,
            Code::PermissionDenied => StatusCode::FORBIDDEN,
            Code::ResourceExhausted => StatusCode::TOO_MANY_REQUESTS,
            _ => StatusCode::SERVICE_UNAVAILABLE,
        };
        let body = json!({ "error": self.to_string(), "reason": self.reason().name() });
        let mut response = Response::new(body.to_string().into());
        *response.status_mut() = status;
        let headers = response.headers_mut();
        headers.insert(
            header::CONTENT_TYPE,
            HeaderValue::from_static("application/json"),
        );
        if status == StatusCode::UNAUTHORIZED {
            for challenge in CHALLENGES.map(HeaderValue::from_static) {
                headers.append(header::WWW_AUTHENTICATE, challenge);
            }
        } else if status != StatusCode::FORBIDDEN {
            headers.insert(header::RETRY_AFTER, RETRY_DELAY.as_secs().into());
        }
        response
    }
}
