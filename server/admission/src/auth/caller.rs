//! Whom credentials stand for, and whether they still hold. The calls of a connection share one [`Caller`].

use std::sync::{Arc, OnceLock};

use kelda_jwt::{Refusal, Trust, Verified, check_size};
use kelda_tls::ClientCertificate;
use kelda_types::access::{
    Identity, Operation, Permission, Principal, Resource, ScramKeys, TokenId,
};

use super::{Authenticator, Denied, authenticator::View, freshness::Standing, parse, scram, token};
use crate::Client;

/// See the module.
pub(super) struct Caller {
    pub(super) authenticator: Arc<Authenticator>,
    /// The one in which the credentials were looked up.
    view: Arc<View>,
    pub(super) credentials: Credentials,
    pub(super) identity: Arc<Identity>,
    pub(super) expire_time_ms: Option<i64>,
    /// See [`Verified::has_omitted_groups`].
    pub(super) has_omitted_groups: bool,
    /// What `view` says of the credentials.
    verdict: Result<(), Denied>,
    client: OnceLock<Arc<Client>>,
}

/// Not `Debug`: it may hold a secret.
pub(super) enum Credentials {
    None,
    Admin([u8; 32]),
    Token([u8; 32]),
    Certificate(Arc<ClientCertificate>),
    Jwt(Trust),
    /// A newer catalog may have it.
    UnknownToken,
    /// The verifier's cache does not have it.
    UnverifiedJwt(String),
    Refused(Denied),
}

impl Caller {
    /// Looks credentials up, without waiting. The header wins over the certificate.
    pub(super) fn identify(
        authenticator: &Arc<Authenticator>,
        header: Option<&[u8]>,
        certificate: Option<&Arc<ClientCertificate>>,
        now_ms: i64,
    ) -> Self {
        let caller = Self::anonymous(authenticator);
        match (header.map(parse::secret), certificate) {
            (Some(Some(secret)), _) => caller.with_secret(secret, now_ms),
            (Some(None), _) => caller.refused(Denied::Invalid(
                "send one authorization header, as `Bearer TOKEN`",
            )),
            (None, Some(certificate)) => caller.with_certificate(certificate),
            (None, None) => caller.with(Credentials::None),
        }
    }

    pub(super) fn anonymous(authenticator: &Arc<Authenticator>) -> Self {
        Self {
            authenticator: Arc::clone(authenticator),
            view: authenticator.view(),
            credentials: Credentials::None,
            identity: Arc::new(Identity::anonymous()),
            expire_time_ms: None,
            has_omitted_groups: false,
            verdict: Err(Denied::Missing),
            client: OnceLock::new(),
        }
    }

    pub(super) fn refused(self, denied: Denied) -> Self {
        self.with(Credentials::Refused(denied))
    }

    pub(super) fn with_jwt(mut self, verified: Result<Verified, Refusal>) -> Self {
        match verified {
            Ok(verified) => {
                self.identity = verified.identity;
                self.expire_time_ms = Some(verified.expire_time_ms);
                self.has_omitted_groups = verified.has_omitted_groups;
                self.with(Credentials::Jwt(verified.trust))
            }
            Err(Refusal::Expired) => self.refused(Denied::Expired("token")),
            Err(Refusal::Invalid(why)) => self.refused(Denied::Invalid(why)),
            Err(Refusal::Unavailable) => {
                self.refused(Denied::Unavailable("it lacks the keys of the JWT's issuer"))
            }
        }
    }

    pub(super) fn with_secret(mut self, secret: String, now_ms: i64) -> Self {
        if !secret.starts_with(token::PREFIX) {
            let verifier = self.authenticator.verifier.as_ref();
            return match verifier.map(|it| it.cached(&secret, now_ms)) {
                Some(Some(verified)) => self.with_jwt(Ok(verified)),
                Some(None) => match check_size(&secret) {
                    Ok(()) => self.with(Credentials::UnverifiedJwt(secret)),
                    Err(refusal) => self.with_jwt(Err(refusal)),
                },
                None => self.refused(Denied::Invalid(
                    "a token begins with kelda_, and this node trusts no issuer of JWTs",
                )),
            };
        }
        let hash = token::hash(&secret);
        if self.view.admin_hashes.contains(&hash) {
            self.identity = Arc::new(Principal::bootstrap_admin().into());
            return self.with(Credentials::Admin(hash));
        }
        self.with_token(hash)
    }

    pub(super) fn with_scram(self, proof: &scram::Proof) -> Self {
        match proof.find_token(&self.view.access) {
            Some(hash) => self.with_token(hash),
            None => self.with(Credentials::UnknownToken),
        }
    }

    fn with_token(mut self, hash: [u8; 32]) -> Self {
        let Some(token) = self.view.access.token(&hash) else {
            return self.with(Credentials::UnknownToken);
        };
        self.identity = Arc::clone(&token.identity);
        self.expire_time_ms = Some(token.expire_time_ms);
        self.with(Credentials::Token(hash))
    }

    fn with_certificate(mut self, certificate: &Arc<ClientCertificate>) -> Self {
        let Ok(principal) = Principal::cert(&certificate.name) else {
            return self.refused(Denied::Invalid(
                "the client certificate has no usable name: give it a common name",
            ));
        };
        // No grant can name the groups that are left out.
        let groups = certificate.organizations.iter();
        let groups = groups
            .filter_map(|it| Principal::cert_group(it).ok())
            .collect();
        self.identity = Arc::new(Identity { principal, groups });
        self.expire_time_ms = Some(certificate.expire_time_ms);
        self.with(Credentials::Certificate(Arc::clone(certificate)))
    }

    fn with(self, credentials: Credentials) -> Self {
        Self {
            verdict: credentials.check_in(&self.view),
            credentials,
            ..self
        }
    }

    /// Whether no token, grant or admin hash has changed since the look-up.
    pub(super) fn is_up_to_date(&self) -> bool {
        self.authenticator.is_newest(&self.view)
    }

    /// Whether the credentials hold now. While nothing changes, it takes no lock.
    pub(super) fn check(&self, now_ms: i64) -> Result<(), Denied> {
        let has_expired = self.expire_time_ms.is_some_and(|it| it <= now_ms);
        match &self.credentials {
            Credentials::Certificate(_) if has_expired => {
                Err(Denied::Expired("client certificate"))
            }
            _ if has_expired => Err(Denied::Expired("token")),
            Credentials::Certificate(it) if !it.is_trusted() => Err(match it.is_revoked() {
                true => Denied::RevokedCertificate,
                false => {
                    Denied::Invalid("the node no longer trusts the CA of the client certificate")
                }
            }),
            Credentials::Jwt(trust) if !trust.holds() => Err(Denied::Invalid(
                "the issuer has withdrawn the key of the JWT",
            )),
            _ if self.is_up_to_date() => self.verdict.clone(),
            credentials => credentials.check_in(&self.authenticator.view()),
        }?;
        match self.standing(now_ms) {
            Standing::Stale => Err(Denied::BEHIND),
            Standing::Fresh | Standing::Returning => Ok(()),
        }
    }

    /// The bootstrap administrator needs no catalog: somebody must be able to repair it.
    pub(super) fn standing(&self, now_ms: i64) -> Standing {
        match self.credentials {
            Credentials::Admin(_) => Standing::Fresh,
            _ => self.authenticator.source.standing(now_ms),
        }
    }

    /// Whether the newest grants allow it. It does not check the credentials.
    pub(super) fn is_granted(&self, operation: Operation, resource: Resource<'_>) -> bool {
        let newer = (!self.is_up_to_date()).then(|| self.authenticator.view());
        let view = newer.as_ref().unwrap_or(&self.view);
        view.access.allows(&self.identity, operation, resource)
    }

    /// The refusal for a missing grant. An anonymous caller is asked for credentials instead.
    pub(super) fn lacks(&self, permission: Permission) -> Denied {
        match self.identified() {
            Some(it) => Denied::Permission {
                principal: it.principal.clone(),
                permission: Box::new(permission),
                has_omitted_groups: self.has_omitted_groups,
            },
            None => Denied::Missing,
        }
    }

    /// The identity, unless it is the anonymous one.
    pub(super) fn identified(&self) -> Option<&Identity> {
        use Credentials::{Admin, Certificate, Jwt, Token};
        matches!(
            self.credentials,
            Admin(_) | Token(_) | Certificate(_) | Jwt(_)
        )
        .then_some(&*self.identity)
    }

    /// The client that its principal is on its connection; `None` without a principal.
    pub(super) fn client(&self, connection: &Client) -> Option<&Arc<Client>> {
        let principal = &self.identified()?.principal;
        let make = || self.authenticator.parties.client(principal, connection);
        Some(self.client.get_or_init(make))
    }

    pub(super) fn scram_keys(&self) -> Option<&ScramKeys> {
        match &self.credentials {
            Credentials::Token(hash) => self.view.access.token(hash)?.scram_keys.as_ref(),
            _ => None,
        }
    }

    pub(super) fn token_id(&self) -> Option<String> {
        match &self.credentials {
            Credentials::Admin(hash) | Credentials::Token(hash) => {
                Some(TokenId::of(hash).to_string())
            }
            _ => None,
        }
    }
}

impl Credentials {
    fn check_in(&self, view: &View) -> Result<(), Denied> {
        let is_valid = |hash: &[u8; 32]| {
            view.access
                .token(hash)
                .is_some_and(|it| it.revoke_time_ms.is_none())
        };
        match self {
            Self::None
                if view
                    .access
                    .grants_of(&Identity::anonymous())
                    .next()
                    .is_some() =>
            {
                Ok(())
            }
            Self::None => Err(Denied::Missing),
            Self::Admin(hash) if view.admin_hashes.contains(hash) => Ok(()),
            Self::Token(hash) if is_valid(hash) => Ok(()),
            Self::Admin(_) | Self::Token(_) => Err(Denied::Revoked),
            Self::Certificate(_) | Self::Jwt(_) => Ok(()),
            Self::UnknownToken | Self::UnverifiedJwt(_) => Err(Denied::Invalid(
                "the cluster has no such token; check that it is complete, and for this cluster",
            )),
            Self::Refused(denied) => Err(denied.clone()),
        }
    }
}
