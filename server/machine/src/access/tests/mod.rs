mod properties;

use kelda_proto::internal::v1::{CatalogCommand, catalog_command::Command};
use kelda_types::access::{Operation, Permission, Principal, Resource, SCRAM_KEYS_BYTES};

use super::*;
use crate::catalog::Catalog;

fn hash(id: u64) -> [u8; 32] {
    id.to_be_bytes().repeat(4).try_into().unwrap()
}

fn token(id: u64, expire_time_ms: i64, revoke_time_ms: Option<i64>) -> v1::HashedToken {
    v1::HashedToken {
        token: Some(v1::Token {
            id: TokenId(id).to_string(),
            principal: "token:a".to_owned(),
            expire_time_ms,
            revoke_time_ms,
            ..Default::default()
        }),
        sha256: hash(id).to_vec().into(),
        ..Default::default()
    }
}

fn grant(principal: &str, operation: Operation, resource: Resource<'_>) -> v1::Grant {
    v1::Grant {
        principal: principal.to_owned(),
        permission: Some((&Permission::new(operation, resource)).into()),
    }
}

fn page(
    tokens: impl IntoIterator<Item = v1::HashedToken>,
    grants: impl IntoIterator<Item = v1::Grant>,
) -> v1::AccessExport {
    v1::AccessExport {
        tokens: Vec::from_iter(tokens),
        grants: Vec::from_iter(grants),
    }
}

#[test]
fn a_hash_that_shares_only_the_id_of_a_token_neither_finds_nor_replaces_it() {
    let (mut access, mut other) = (Access::default(), hash(1));
    access.add(&page([token(1, 9, None)], []), 0).unwrap();
    other[31] ^= 1;
    assert!(access.token(&hash(1)).is_some() && access.token(&other).is_none());
    let twin = v1::HashedToken {
        sha256: other.to_vec().into(),
        ..token(1, 9, None)
    };
    assert!(access.add(&page([twin], []), 0).is_err());
}

#[test]
fn a_full_cluster_forgets_expired_tokens_then_revoked_ones_and_never_valid_ones() {
    let mut access = Access::default();
    let invalid = [
        token(0, 500, Some(1)),
        token(1, 100, None),
        token(2, 50, None),
    ];
    let valid = (3..10_000).map(|id| token(id, 101, None));
    access.add(&page(valid.chain(invalid), []), 100).unwrap();
    for forgotten in [2, 1, 0] {
        assert!(access.token(&hash(forgotten)).is_some());
        access
            .add(&page([token(20_000 + forgotten, 101, None)], []), 100)
            .unwrap();
        assert!(access.token(&hash(forgotten)).is_none());
        let written = access.changed_rows().map(|(_, row)| row.is_some());
        assert_eq!(Vec::from_iter(written), [true, false]);
    }
    let before = access.clone();
    let more = page(
        [token(30_000, 101, None)],
        [grant("a", Operation::Admin, Resource::Cluster)],
    );
    assert_eq!(
        access.add(&more, 100),
        Err(Rejection::LimitReached { limit: 10_000 })
    );
    assert!(access == before);
}

#[test]
fn the_text_of_tokens_is_limited_and_a_revocation_makes_room() {
    let long = |id| {
        let mut long = token(id, 9, None);
        long.token.as_mut().unwrap().principal = format!("token:{id:0506}");
        long
    };
    let mut access = Access::default();
    access.add(&page((0..8192).map(long), []), 0).unwrap();
    let more = page([long(8192)], []);
    assert_eq!(
        access.add(&more, 0),
        Err(Rejection::LimitReached { limit: 4 << 20 })
    );
    access.revoke(&[0], 0);
    assert_eq!(access.add(&more, 0), Ok(Change::AccessChanged));
}

#[test]
fn grants_are_limited_in_number_and_bytes_and_a_change_writes_one_row() {
    for (digits, count, limit) in [(5, 50_000, 50_000), (506, 16_384, 8 << 20)] {
        let numbered = |it: usize| {
            grant(
                &format!("{it:0digits$}"),
                Operation::Audit,
                Resource::Cluster,
            )
        };
        let mut access = Access::default();
        access.add(&page([], (0..count).map(numbered)), 0).unwrap();
        let more = page([], [numbered(count)]);
        assert_eq!(access.add(&more, 0), Err(Rejection::LimitReached { limit }));
        assert_eq!(
            access.add(&page([], [numbered(0)]), 0),
            Ok(Change::Unchanged)
        );
        access.remove(&[numbered(0)]).unwrap();
        access.add(&more, 0).unwrap();
        assert_eq!(access.changed_rows().count(), 1);
    }
}

#[test]
fn a_cluster_with_nodes_of_the_first_protocol_stores_no_token() {
    let command = CatalogCommand {
        time_ms: 0,
        command: Some(Command::AddAccess(page([token(1, 9, None)], []))),
    };
    assert_eq!(
        Catalog::new().apply(&command),
        Err(Rejection::ProtocolTooNew { protocol: 2 })
    );
}

#[test]
fn the_scram_tokens_of_a_principal_follow_each_change_with_the_valid_ones_first() {
    let of = |name: &str, id, expire_time_ms| {
        let mut it = token(id, expire_time_ms, None);
        it.scram_keys = vec![7; SCRAM_KEYS_BYTES].into();
        it.token.as_mut().unwrap().principal = format!("token:{name}");
        it
    };
    let ids = |access: &Access| {
        let tokens = access.scram_tokens(Principal::token("b").unwrap());
        Vec::from_iter(tokens.map(|it| it.id().0))
    };
    let own = [of("b", 0, 1), of("b", 1, 9), of("b", 2, 8)];
    let mut access = Access::restore(&own, &[], 1).unwrap();
    access
        .add(&page([of("a", 3, 9), of("bb", 4, 9)], []), 5)
        .unwrap();
    assert_eq!(ids(&access), [1, 2, 0]);
    access.revoke(&[1, 1], 5);
    assert_eq!(ids(&access), [2, 0, 1]);
    let others = (5..=10_000).map(|id| token(id, 9, None));
    access.add(&page(others, []), 5).unwrap();
    assert_eq!(ids(&access), [2, 1]);
    let stored = Vec::from_iter(access.tokens().map(v1::HashedToken::from));
    assert!(Access::restore(&stored, &[], access.version()).unwrap() == access);
}

#[test]
fn scram_keys_are_whole_need_the_third_protocol_and_survive_a_snapshot() {
    let with_keys = |bytes| v1::HashedToken {
        scram_keys: vec![7; bytes].into(),
        ..token(1, 9, None)
    };
    assert!(Access::restore(&[with_keys(SCRAM_KEYS_BYTES - 1)], &[], 1).is_err());
    let stored = [with_keys(SCRAM_KEYS_BYTES)];
    let access = Access::restore(&stored, &[], 1).unwrap();
    assert_eq!(
        Vec::from_iter(access.tokens().map(v1::HashedToken::from)),
        stored
    );
    let command = CatalogCommand {
        time_ms: 0,
        command: Some(Command::AddAccess(page(stored, []))),
    };
    assert_eq!(crate::protocol::check(&command, 2), Err(3));
}
