//! Changes tokens and grants.
//!
//! The audit log gets only values that are validated, since a caller may have put a secret into the wrong field.

use std::{fmt::Display, sync::Arc};

use kelda_admission::auth::{scram, token};
use kelda_consensus::ChangeError;
use kelda_machine::{access::Access, catalog::Rejection, protocol::THIRD};
use kelda_proto::{
    internal::v1::catalog_command::{Command, RemoveGrants, RevokeTokens},
    limits::ACCESS_PAGE_ITEMS_MAX,
    v1::{self, revoke_tokens_request::Target},
};
use kelda_telemetry::clock::now_ms;
use kelda_types::access::{Grant, Identity, Invalid, Principal, Token, TokenId};
use tokio::time::timeout;

use super::{AccessAdmin, invalid};
use crate::{Error, Proof, blocking::run_blocking, catalog, may};

const DAY_MS: i64 = 24 * 3600 * 1000;
const TTL_MS_DEFAULT: i64 = 365 * DAY_MS;
/// Ten years with their leap days.
const TTL_MS_MAX: i64 = 3653 * DAY_MS;

impl AccessAdmin {
    /// Creates a token, and the grants for its principal.
    pub async fn create_token(
        &self,
        proof: &Proof<may::Admin>,
        request: &v1::CreateTokenRequest,
    ) -> Result<v1::CreateTokenResponse, Error> {
        let secret = token::generate().map_err(|error| Error::Internal {
            detail: format!("no random number: {error}"),
        })?;
        let mut token = new_token(request, token::hash(&secret))?;
        let grants = parse_each("permissions", &request.permissions, |permission| {
            Grant::try_from(&v1::Grant {
                principal: token.identity.principal.to_string(),
                permission: Some(permission.clone()),
            })
        })?;
        proof.authorizer().audit_detail(|| {
            format!(
                "create token {} for {}, valid for {} s{}{}",
                token.id(),
                token.identity.principal,
                (token.expire_time_ms - token.create_time_ms) / 1000,
                listed("; in ", &token.identity.groups),
                listed("; grant ", grants.iter().map(|it| &it.permission)),
            )
        });
        if self.can_store_scram_keys().await? {
            let (principal, secret) = (token.identity.principal.clone(), secret.clone());
            token.scram_keys = Some(run_blocking(move || scram::keys(&principal, &secret)).await?);
        }
        self.add(std::slice::from_ref(&token), &grants).await?;
        Ok(v1::CreateTokenResponse {
            token: Some((&token).into()),
            secret,
        })
    }

    /// Revokes one token, or all tokens of a principal.
    pub async fn revoke_tokens(
        &self,
        proof: &Proof<may::Admin>,
        request: &v1::RevokeTokensRequest,
    ) -> Result<v1::RevokeTokensResponse, Error> {
        let (id, principal) = match &request.target {
            Some(Target::Id(id)) => (Some(id.parse::<TokenId>().map_err(invalid("id"))?), None),
            Some(Target::Principal(name)) => (
                None,
                Some(Principal::token(name).map_err(invalid("principal"))?),
            ),
            None => return Err(Error::invalid("target", "must be an id or a principal")),
        };
        let target = listed("with id ", id) + &listed("of ", &principal);
        proof
            .authorizer()
            .audit_detail(|| format!("revoke tokens {target}"));
        let access = self.newest().await?;
        let is_meant =
            |it: &&Token| Some(it.id()) == id || Some(&it.identity.principal) == principal.as_ref();
        let ids: Vec<_> = access.tokens().filter(is_meant).map(Token::id).collect();
        if ids.is_empty() {
            return Err(Error::UnknownToken { target });
        }
        let revoke = RevokeTokens {
            ids: ids.iter().map(|id| id.0).collect(),
        };
        self.commit(Command::RevokeTokens(revoke)).await?;
        let ids = ids.iter().map(TokenId::to_string).collect();
        Ok(v1::RevokeTokensResponse { ids })
    }

    /// Adds grants.
    pub async fn add_grants(
        &self,
        proof: &Proof<may::Admin>,
        grants: &[v1::Grant],
    ) -> Result<v1::AddGrantsResponse, Error> {
        let grants = self.parse_grants(grants)?;
        proof
            .authorizer()
            .audit_detail(|| described("add", &grants));
        self.add(&[], &grants).await?;
        let grants = grants.iter().map(Into::into).collect();
        Ok(v1::AddGrantsResponse { grants })
    }

    /// Removes grants.
    pub async fn remove_grants(
        &self,
        proof: &Proof<may::Admin>,
        grants: &[v1::Grant],
    ) -> Result<v1::RemoveGrantsResponse, Error> {
        let (typed, mut grants) = (grants, self.parse_grants(grants)?);
        proof
            .authorizer()
            .audit_detail(|| described("remove", &grants));
        let before = self.newest().await?;
        // A stored grant may spell its issuer otherwise than the node's settings do now.
        for (grant, typed) in grants.iter_mut().zip(typed) {
            if let Some(stored) = Grant::parse(typed, &[])
                .ok()
                .filter(|it| before.has_grant(it))
            {
                *grant = stored;
            }
        }
        let remove = RemoveGrants {
            grants: grants.iter().map(Into::into).collect(),
        };
        self.commit(Command::RemoveGrants(remove)).await?;
        let existed = grants.iter().filter(|it| before.has_grant(it));
        Ok(v1::RemoveGrantsResponse {
            grants: existed.map(Into::into).collect(),
        })
    }

    /// Adds a page of an export.
    pub async fn import(
        &self,
        proof: &Proof<may::Admin>,
        page: Option<&v1::AccessExport>,
    ) -> Result<(), Error> {
        let page = page.ok_or_else(|| Error::invalid("page", "must be given"))?;
        let tokens = parse_each("page.tokens", &page.tokens, Token::try_from)?;
        let grants = parse_each("page.grants", &page.grants, Grant::try_from)?;
        proof.authorizer().audit_detail(|| {
            let named = tokens
                .iter()
                .map(|it| format!("{} of {}", it.id(), it.identity.principal));
            format!(
                "import {} tokens and {} grants{}{}",
                tokens.len(),
                grants.len(),
                listed("; ", named),
                listed("; ", &grants)
            )
        });
        self.add(&tokens, &grants).await
    }

    fn parse_grants(&self, grants: &[v1::Grant]) -> Result<Vec<Grant>, Error> {
        if grants.is_empty() {
            return Err(Error::invalid("grants", "must not be empty"));
        }
        parse_each("grants", grants, |it| Grant::parse(it, &self.oidc_issuers))
    }

    /// With every change that was acknowledged before this call: a revocation must not miss a token that another node just made.
    async fn newest(&self) -> Result<Access, Error> {
        self.readiness.check()?;
        let version = catalog::newest_version(&self.catalog, &self.raft_groups);
        let version = timeout(catalog::RESPONSE_TIMEOUT, version).await;
        catalog::wait_for_version(&self.catalog, version.map_err(|_| Error::NoCatalogLeader)?)
            .await?;
        Ok(self.current())
    }

    /// Catches up before it says no: a token cannot get the keys later, since nobody keeps its secret.
    async fn can_store_scram_keys(&self) -> Result<bool, Error> {
        let is_upgraded = || self.catalog.view().protocol() >= THIRD;
        if !is_upgraded() {
            self.newest().await?;
        }
        Ok(is_upgraded())
    }

    async fn add(&self, tokens: &[Token], grants: &[Grant]) -> Result<(), Error> {
        let added = v1::AccessExport {
            tokens: tokens.iter().map(Into::into).collect(),
            grants: grants.iter().map(Into::into).collect(),
        };
        self.commit(Command::AddAccess(added)).await
    }

    async fn commit(&self, command: Command) -> Result<(), Error> {
        self.readiness.check()?;
        let changed = catalog::commit(&self.catalog, command).await;
        let changed = changed.map_err(|error| match error {
            ChangeError::Rejected(Rejection::LimitReached { limit }) => {
                Error::AccessLimitReached { limit }
            }
            ChangeError::Rejected(Rejection::ProtocolTooNew { protocol }) => {
                Error::NotUpgraded { protocol }
            }
            // Everything else was validated here.
            ChangeError::Rejected(Rejection::Malformed(_)) => {
                Error::invalid("page.tokens", "has a token with the id of another")
            }
            error => error.into(),
        })?;
        catalog::wait_for_version(&self.catalog, changed.version).await
    }
}

fn new_token(request: &v1::CreateTokenRequest, sha256: [u8; 32]) -> Result<Token, Error> {
    let identity = Identity {
        principal: Principal::token(&request.principal).map_err(invalid("principal"))?,
        groups: Token::parse_groups(&request.groups).map_err(invalid("groups"))?,
    };
    Token::check_description(&request.description).map_err(invalid("description"))?;
    let ttl_ms = request.ttl_ms.unwrap_or(TTL_MS_DEFAULT);
    if !(1..=TTL_MS_MAX).contains(&ttl_ms) {
        return Err(Error::invalid("ttl_ms", "must be from 1 ms to 10 years"));
    }
    let create_time_ms = now_ms();
    Ok(Token {
        sha256,
        scram_keys: None,
        identity: Arc::new(identity),
        description: request.description.clone(),
        create_time_ms,
        expire_time_ms: create_time_ms + ttl_ms,
        revoke_time_ms: None,
    })
}

fn parse_each<'a, M, T>(
    field: &str,
    messages: &'a [M],
    parse: impl Fn(&'a M) -> Result<T, Invalid>,
) -> Result<Vec<T>, Error> {
    if messages.len() > ACCESS_PAGE_ITEMS_MAX {
        return Err(Error::invalid(field, "must have at most 1000 elements"));
    }
    let parse = |(at, it)| parse(it).map_err(|rule| invalid(&format!("{field}[{at}]"))(rule));
    messages.iter().enumerate().map(parse).collect()
}

/// The count comes first, since the audit log cuts a long text.
fn described(verb: &str, grants: &[Grant]) -> String {
    match grants {
        [grant] => format!("{verb} grant: {grant}"),
        _ => listed(&format!("{verb} {} grants: ", grants.len()), grants),
    }
}

/// Nothing if there are no items.
fn listed(heading: &str, items: impl IntoIterator<Item = impl Display>) -> String {
    let joints = [heading].into_iter().chain(std::iter::repeat(", "));
    joints
        .zip(items)
        .map(|(joint, item)| format!("{joint}{item}"))
        .collect()
}
