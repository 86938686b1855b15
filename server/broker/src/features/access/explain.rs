//! Tells a caller who it is, and why a principal has or lacks a permission.

use kelda_admission::auth::{Authorizer, Mode};
use kelda_proto::{limits::ACCESS_PAGE_ITEMS_MAX, v1};
use kelda_telemetry::clock::now_ms;
use kelda_types::access::{Grant, Identity, Permission, Principal, TOKEN_GROUPS_MAX};

use super::{AccessAdmin, invalid};
use crate::{Error, Proof, may};

impl AccessAdmin {
    /// Describes the caller.
    pub fn who_am_i(&self, caller: &Authorizer) -> v1::WhoAmIResponse {
        let identity = identity_of(caller);
        let access = match caller.mode() {
            Mode::Off => Default::default(),
            Mode::Report | Mode::Enforce => self.current(),
        };
        let mut all = access.grants_of(&identity);
        let first = all.by_ref().take(ACCESS_PAGE_ITEMS_MAX);
        let grants: Vec<_> = first.map(|it| v1::Grant::from(&it)).collect();
        v1::WhoAmIResponse {
            principal: identity.principal.to_string(),
            groups: identity.groups.iter().map(Principal::to_string).collect(),
            expire_time_ms: caller.expire_time_ms(),
            token_id: caller.token_id(),
            groups_omitted: caller.has_omitted_groups(),
            grant_count: (grants.len() + all.count()) as i32,
            grants,
            mode: v1::AuthMode::from(caller.mode()).into(),
            grants_age_ms: caller
                .grants_age()
                .as_millis()
                .try_into()
                .unwrap_or(i64::MAX),
        }
    }

    /// Says whether a principal has a permission. Only an administrator may ask about others.
    pub async fn check(
        &self,
        caller: &Authorizer,
        request: &v1::CheckPermissionRequest,
    ) -> Result<v1::CheckPermissionResponse, Error> {
        self.check_enabled(caller)?;
        let mut identity = identity_of(caller);
        let principal = match request.principal.as_str() {
            "" => identity.principal.clone(),
            name => self.parse_principal("principal", name)?,
        };
        if principal != identity.principal || !request.groups.is_empty() {
            let proof = Proof::<may::Admin>::for_cluster(caller).await?;
            identity = self.assumed(&proof, principal, &request.groups)?;
        }
        let permission = request
            .permission
            .as_ref()
            .ok_or_else(|| Error::invalid("permission", "must be given"))?;
        let permission = Permission::try_from(permission).map_err(invalid("permission"))?;
        let allowing = self.current().allowing_grant(&identity, &permission);
        let missing = Grant {
            principal: identity.principal,
            permission,
        };
        Ok(v1::CheckPermissionResponse {
            allowed: allowing.is_some(),
            grant: Some((&allowing.unwrap_or(missing)).into()),
        })
    }

    /// A principal in these groups, and in those of its valid tokens.
    fn assumed(
        &self,
        _: &Proof<may::Admin>,
        principal: Principal,
        groups: &[String],
    ) -> Result<Identity, Error> {
        if groups.len() > TOKEN_GROUPS_MAX {
            return Err(Error::invalid("groups", "must have at most 16 elements"));
        }
        let groups = groups.iter().map(|name| match name.contains(':') {
            true => self.parse_principal("groups", name),
            false => Principal::token_group(name).map_err(invalid("groups")),
        });
        let mut groups = groups.collect::<Result<Vec<_>, _>>()?;
        if !groups.iter().all(Principal::is_group) {
            return Err(Error::invalid(
                "groups",
                "must be groups of principals, such as oidc-group:NAME",
            ));
        }
        let (access, now_ms) = (self.current(), now_ms());
        let own = access
            .tokens()
            .filter(|it| it.identity.principal == principal && it.is_valid(now_ms));
        groups.extend(own.flat_map(|it| &it.identity.groups).cloned());
        // A service account is always in the group of its namespace.
        let account = principal.as_str().strip_prefix("k8s:");
        groups.extend(account.and_then(|it| Principal::k8s_group(it.split_once('/')?.0).ok()));
        Ok(Identity { principal, groups })
    }
}

fn identity_of(caller: &Authorizer) -> Identity {
    caller
        .identity()
        .cloned()
        .unwrap_or_else(Identity::anonymous)
}
