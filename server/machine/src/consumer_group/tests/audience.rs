//! Which grants let the queue `mail` copy records of the topic `orders` into dead letters.

use kelda_proto::v1;
use kelda_types::access::{
    Operation::{self, Admin, Consume, Describe, Manage},
    Permission, Resource, TokenId,
};

use super::{Act, Audience};
use crate::access::Access;

pub(super) type Granted = (&'static str, Operation, Resource<'static>);

pub(super) const NOW_MS: i64 = 1000;
const QUEUE: Resource<'_> = Resource::ConsumerGroup("mail");
const ORDERS: Resource<'_> = Resource::Topic("orders");
const LETTERS: Resource<'_> = Resource::Topic("mail.dlq");
/// It may read the dead letters, but not their topic.
const OPERATOR: Granted = ("cert:operator", Consume, LETTERS);

pub(super) fn token(
    (id, name, expire_time_ms, revoke_time_ms): (u64, &str, i64, Option<i64>),
) -> v1::HashedToken {
    v1::HashedToken {
        token: Some(v1::Token {
            id: TokenId(id).to_string(),
            principal: format!("token:{name}"),
            groups: vec!["token-group:team".to_owned()],
            expire_time_ms,
            revoke_time_ms,
            ..Default::default()
        }),
        sha256: id.to_be_bytes().repeat(4).into(),
        ..Default::default()
    }
}

/// With three tokens in the group `team`, of which only `valid` is.
pub(super) fn access(grants: &[Granted]) -> Access {
    let grant = |&(principal, operation, resource): &Granted| v1::Grant {
        principal: principal.to_owned(),
        permission: Some((&Permission::new(operation, resource)).into()),
    };
    let tokens = [
        (1, "valid", NOW_MS + 1, None),
        (2, "expired", NOW_MS, None),
        (3, "revoked", NOW_MS + 1, Some(1)),
    ];
    let added = v1::AccessExport {
        tokens: tokens.map(token).into(),
        grants: grants.iter().map(grant).collect(),
    };
    let mut access = Access::default();
    access.add(&added, 0).unwrap();
    access
}

fn allows(act: Act, grants: &[Granted]) -> bool {
    let access = access(grants);
    Audience::of("mail", &access, NOW_MS).allows(act, "orders", &access)
}

fn may_copy(grants: &[Granted]) -> bool {
    allows(Act::Copy, grants)
}

#[test]
fn a_worker_that_may_consume_the_topic_answers_for_its_dead_letters() {
    for (on_queue, on_topic, expected) in [
        ("token:valid", "token:valid", true),
        ("token:valid", "token-group:team", true),
        ("token:expired", "token:expired", false),
        ("token:revoked", "token:revoked", false),
        ("cert:a", "cert:a", true),
        ("cert:a", "cert:b", false),
        ("k8s:shop/cart", "k8s-group:shop", true),
    ] {
        let grants = [
            OPERATOR,
            (on_queue, Consume, QUEUE),
            (on_topic, Consume, ORDERS),
        ];
        assert_eq!(may_copy(&grants), expected, "{on_queue} and {on_topic}");
    }
}

#[test]
fn a_grant_for_all_consumer_groups_answers_for_none() {
    assert!(!may_copy(&[OPERATOR, ("cert:a", Admin, Resource::Cluster)]));
    for (prefix, expected) in [("", false), ("m", true)] {
        let on_queues = ("cert:a", Consume, Resource::ConsumerGroupPrefix(prefix));
        let grants = [OPERATOR, on_queues, ("cert:a", Consume, ORDERS)];
        assert_eq!(may_copy(&grants), expected, "{prefix}");
    }
}

#[test]
fn dead_letters_that_tell_nobody_anything_new_need_no_worker() {
    assert!(may_copy(&[]));
    assert!(may_copy(&[("cert:a", Describe, LETTERS)]));
    assert!(may_copy(&[OPERATOR, (OPERATOR.0, Consume, ORDERS)]));
    assert!(!may_copy(&[OPERATOR, (OPERATOR.0, Describe, ORDERS)]));
    assert!(!may_copy(&[("cert:a", Manage, LETTERS)]));
}

#[test]
fn a_filter_needs_a_worker() {
    let on_queue = ("cert:a", Consume, QUEUE);
    for (operation, expected) in [(Consume, true), (Describe, false)] {
        let grants = [on_queue, ("cert:a", operation, ORDERS)];
        assert_eq!(allows(Act::Filter, &grants), expected);
    }
}
