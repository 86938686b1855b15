//! Recovers the tokens and grants of a damaged catalog. In doubt a right is lost, since an administrator can grant it again.

use bytes::Bytes;
use kelda_machine::access::{Access, GRANT_ROW, TOKEN_ROW};
use kelda_proto::{
    internal::v1::{CatalogCommand, CatalogState, catalog_command::Command},
    v1::{AccessExport, Grant, HashedToken},
};
use prost::Message as _;

/// Whether a row of the catalog has a token or a grant.
pub(crate) fn is_row(key: &[u8]) -> bool {
    matches!(key.first(), Some(&(TOKEN_ROW | GRANT_ROW)))
}

/// Replaces the tokens and grants of an older state by the rows that are left. A missing row may be a removed grant.
pub(crate) fn take_rows(state: &mut CatalogState, rows: &[(Bytes, Bytes)]) {
    let of_kind = |kind| {
        rows.iter()
            .filter(move |(key, _)| key.first() == Some(&kind))
    };
    state.tokens = of_kind(TOKEN_ROW)
        .filter_map(|(_, row)| HashedToken::decode(row.clone()).ok())
        .collect();
    state.grants = of_kind(GRANT_ROW)
        .filter_map(|(_, row)| Grant::decode(row.clone()).ok())
        .collect();
}

/// Applies those commands after a hole in the log that take rights away.
pub(crate) fn withdraw(state: &mut CatalogState, later: &[CatalogCommand]) {
    let mut access = Access::default();
    let known = AccessExport {
        tokens: std::mem::take(&mut state.tokens),
        grants: std::mem::take(&mut state.grants),
    };
    // Rows that contradict each other cost all rights, but not the records.
    let _ = access.add(&known, 0);
    for command in later {
        match &command.command {
            Some(Command::RevokeTokens(it)) => drop(access.revoke(&it.ids, command.time_ms)),
            Some(Command::RemoveGrants(it)) => drop(access.remove(&it.grants)),
            _ => {}
        }
    }
    state.tokens = access.tokens().map(Into::into).collect();
    state.grants = access.grants().map(|it| (&it).into()).collect();
    state.access_version += access.version();
}

#[cfg(test)]
mod tests {
    use kelda_proto::{
        internal::v1::catalog_command::{RemoveGrants, RevokeTokens},
        v1,
    };
    use kelda_types::access::{Operation, Permission, Resource, SCRAM_KEYS_BYTES};

    use super::*;

    fn grant(name: &str) -> Grant {
        Grant {
            principal: format!("token:{name}"),
            permission: Some((&Permission::new(Operation::Admin, Resource::Cluster)).into()),
        }
    }

    #[test]
    fn neither_an_old_snapshot_nor_a_hole_in_the_log_brings_a_right_back() {
        let token = v1::Token {
            id: "0".repeat(16),
            principal: "token:kept".to_owned(),
            ..Default::default()
        };
        let stored = AccessExport {
            tokens: vec![HashedToken {
                token: Some(token),
                sha256: vec![0; 32].into(),
                scram_keys: vec![7; SCRAM_KEYS_BYTES].into(),
            }],
            grants: vec![grant("kept"), grant("removed-later")],
        };
        let mut access = Access::default();
        access.add(&stored, 0).unwrap();
        let rows = access.changed_rows().map(|(key, row)| (key, row.unwrap()));
        let mut state = CatalogState {
            grants: vec![grant("removed-before")],
            ..Default::default()
        };
        take_rows(&mut state, &Vec::from_iter(rows));
        let later = [
            Command::RevokeTokens(RevokeTokens { ids: vec![0] }),
            Command::RemoveGrants(RemoveGrants {
                grants: vec![grant("removed-later")],
            }),
        ];
        withdraw(
            &mut state,
            &later.map(|it| CatalogCommand {
                time_ms: 7,
                command: Some(it),
            }),
        );
        assert_eq!(state.grants, [grant("kept")]);
        assert_eq!(state.tokens[0].scram_keys, stored.tokens[0].scram_keys);
        assert_eq!(
            state.tokens[0].token.as_ref().unwrap().revoke_time_ms,
            Some(7)
        );
    }
}
