//! Tokens and grants as the commands show them.

use kelda_proto::v1;
use kelda_server::types::access::{Grant, Permission, Principal};
use serde::Serialize;

use crate::{failure::Failure, output::Table, parse::time};

/// A token expires soon in the last quarter of its life, but for at most this long.
const SOON_MS: i64 = 30 * 24 * 3600 * 1000;

#[derive(Serialize)]
pub(super) struct GrantView {
    #[serde(skip)]
    pub(super) grant: Grant,
    principal: String,
    operation: &'static str,
    resource_kind: &'static str,
    name: String,
    prefix: bool,
}

#[derive(Serialize)]
pub(super) struct TokenView {
    pub(super) id: String,
    pub(super) principal: String,
    pub(super) groups: Vec<String>,
    pub(super) description: String,
    pub(super) create_time_ms: i64,
    pub(super) expire_time_ms: i64,
    revoke_time_ms: Option<i64>,
    pub(super) state: &'static str,
    pub(super) expires_soon: bool,
}

impl GrantView {
    pub(super) fn all(grants: &[v1::Grant]) -> Result<Vec<Self>, Failure> {
        grants.iter().map(Self::of).collect()
    }

    pub(super) fn of(grant: &v1::Grant) -> Result<Self, Failure> {
        let permission = grant.permission.as_ref().map(Permission::try_from);
        let (Ok(principal), Some(Ok(permission))) =
            (Principal::parse(&grant.principal), permission)
        else {
            return Err(Failure::failed(
                "the broker has a grant that this version does not know: upgrade kelda",
            ));
        };
        Ok(Self {
            principal: principal.to_string(),
            operation: permission.operation.name(),
            resource_kind: permission.scope.kind_name(),
            name: permission.name.to_string(),
            prefix: permission.scope.is_prefix(),
            grant: Grant {
                principal,
                permission,
            },
        })
    }
}

impl TokenView {
    pub(super) const VALID: &str = "valid";

    pub(super) fn new(token: v1::Token, now_ms: i64) -> Self {
        let left_ms = token.expire_time_ms.saturating_sub(now_ms);
        let life_ms = token.expire_time_ms.saturating_sub(token.create_time_ms);
        let state = match token.revoke_time_ms {
            Some(_) => "revoked",
            None if left_ms <= 0 => "expired",
            None => Self::VALID,
        };
        Self {
            id: token.id,
            principal: token.principal,
            groups: token.groups,
            description: token.description,
            create_time_ms: token.create_time_ms,
            expire_time_ms: token.expire_time_ms,
            revoke_time_ms: token.revoke_time_ms,
            state,
            expires_soon: state == Self::VALID && left_ms < SOON_MS.min(life_ms / 4),
        }
    }
}

pub(super) fn grant_table(views: &[GrantView]) -> String {
    let mut table = Table::new(["PRINCIPAL", "OPERATION", "KIND", "NAME"]);
    for view in views {
        table.row([
            view.principal.clone(),
            view.operation.to_owned(),
            view.resource_kind.replace('_', " "),
            view.grant.permission.pattern(),
        ]);
    }
    table.render()
}

/// A time, to the second.
pub(super) fn moment(ms: i64) -> String {
    time::written(ms - ms % 1000)
}

pub(super) fn names(names: &[String]) -> String {
    if names.is_empty() {
        "-".to_owned()
    } else {
        names.join(",")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_expires_soon_in_its_last_quarter_or_month() {
        for (life_days, age_days, state, soon) in [
            (365, 334, "valid", false),
            (365, 336, "valid", true),
            (8, 5, "valid", false),
            (8, 7, "valid", true),
            (8, 8, "expired", false),
        ] {
            let token = v1::Token {
                expire_time_ms: life_days * 86_400_000,
                ..Default::default()
            };
            let view = TokenView::new(token, age_days * 86_400_000);
            assert_eq!((view.state, view.expires_soon), (state, soon), "{age_days}");
        }
    }
}
