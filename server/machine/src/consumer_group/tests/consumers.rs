//! The consumers that the queue `group` of the topic `t` stores, and what their grants let it do.

use kelda_proto::{
    internal,
    v1::{AccessExport, GroupTopics, ImportGroupRequest, QueueConsumer},
};
use kelda_types::access::{
    Identity,
    Operation::{Admin, Consume, Describe, Manage},
    Resource, TokenId,
};

use super::{
    audience::{Granted, NOW_MS, access, token},
    *,
};
use crate::{access::TOKENS_MAX, consumer_group::consumers::EXPIRY_GRACE_MS};

const QUEUE: Resource<'_> = Resource::ConsumerGroup("group");
const TOPIC: Resource<'_> = Resource::Topic("t");
const LETTERS_TOPIC: Resource<'_> = Resource::Topic("group.dlq");
const ADMIN: Granted = ("cert:admin", Admin, Resource::Cluster);

fn queue() -> Rig {
    Rig::speaking(protocol::THIRD, GroupMode::Queue, 1)
}

/// Returns whether the call has changed a row.
fn call(rig: &mut Rig, principal: &str, groups: &[String], grants: &[Granted]) -> bool {
    let identity = Identity::parse(principal, groups).unwrap();
    let spoken = rig.catalog.protocol();
    rig.group
        .note_consumer(("group", None), &identity, &access(grants), spoken);
    let has_changed = rig.group.has_changes();
    rig.commit();
    has_changed
}

/// Whether the next coordinator may copy, and whether it may filter.
fn may(rig: &Rig, grants: &[Granted]) -> [bool; 2] {
    let now = Now {
        steady_ms: 0,
        wall_ms: NOW_MS,
    };
    let group = ConsumerGroup::restore(&rig.rows(), now, 1).unwrap();
    let access = access(grants);
    let audience = Audience::of("group", &access, NOW_MS);
    [Act::Copy, Act::Filter]
        .map(|act| group.has_consumer_for(act, ("group", "t"), &audience, &access))
}

#[test]
fn a_consumer_counts_with_the_present_grants_of_its_groups_however_many_it_has() {
    let groups = Vec::from_iter((100..600).map(|it| format!("cert-group:{it}")));
    let grants = [
        ("cert-group:598", Consume, QUEUE),
        ("cert-group:599", Consume, TOPIC),
    ];
    let mut rig = queue();
    assert_eq!(may(&rig, &grants), [false; 2]);
    assert!(call(&mut rig, "cert:a", &groups, &grants));
    assert!(!call(&mut rig, "cert:a", &groups, &grants));
    assert_eq!(may(&rig, &grants), [true; 2]);
    assert_eq!(may(&rig, &grants[..1]), [false; 2]);
    assert_eq!(may(&rig, &grants[1..]), [false; 2]);
}

#[test]
fn the_bearer_of_a_token_counts_while_its_principal_has_a_valid_one() {
    let grants = [("token-group:team", Admin, Resource::Cluster)];
    for (name, expected) in [("valid", true), ("expired", false), ("revoked", false)] {
        let (mut rig, groups) = (queue(), [grants[0].0.to_owned()]);
        call(&mut rig, &format!("token:{name}"), &groups, &grants);
        assert_eq!(may(&rig, &grants), [expected; 2], "{name}");
    }
}

#[test]
fn no_consumer_answers_for_one_that_has_lost_the_topic_and_would_learn_of_it() {
    let (mut rig, on_queue) = (queue(), ("cert:team", Consume, QUEUE));
    call(&mut rig, "cert:team", &[], &[("cert:team", Consume, TOPIC)]);
    call(&mut rig, "cert:team", &[], &[on_queue]);
    call(&mut rig, ADMIN.0, &[], &[ADMIN]);
    rig.group.put_consumer(QueueConsumer {
        principal: "cert:other".to_owned(),
        groups: Vec::new(),
        topics: vec!["another".to_owned()],
        only_chose: false,
    });
    rig.commit();
    for (kept, expected) in [
        (on_queue, [true, true]),
        (("cert:team", Describe, TOPIC), [true, false]),
        (("cert:team", Consume, LETTERS_TOPIC), [false, false]),
        // It has never asked for the topic, but may have added it.
        (("cert:other", Consume, LETTERS_TOPIC), [false, false]),
        (("cert:on-call", Consume, LETTERS_TOPIC), [true, true]),
    ] {
        assert_eq!(may(&rig, &[ADMIN, on_queue, kept]), expected, "{kept:?}");
    }
}

fn choose(rig: &mut Rig, principal: &str, grants: &[Granted]) {
    let identity = Identity::parse(principal, &Vec::<String>::new()).unwrap();
    rig.group
        .note_chooser("group", &identity, &access(grants), protocol::THIRD);
    rig.commit();
}

#[test]
fn a_choice_of_topics_neither_begins_nor_ends_to_answer_for_the_queue() {
    let mut rig = queue();
    choose(&mut rig, ADMIN.0, &[ADMIN]);
    assert_eq!(may(&rig, &[ADMIN]), [false; 2]);
    call(&mut rig, ADMIN.0, &[], &[ADMIN]);
    choose(&mut rig, ADMIN.0, &[ADMIN]);
    assert_eq!(may(&rig, &[ADMIN]), [true; 2]);
}

#[test]
fn only_a_worker_of_the_queue_answers_for_a_chooser_that_has_kept_only_the_dead_letters() {
    let mut rig = queue();
    call(&mut rig, ADMIN.0, &[], &[ADMIN]);
    choose(
        &mut rig,
        "cert:ci",
        &[("cert:ci", Admin, Resource::Cluster)],
    );
    let mut grants = vec![ADMIN, ("cert:ci", Consume, LETTERS_TOPIC)];
    assert_eq!(may(&rig, &grants), [false; 2]);
    grants.extend([QUEUE, TOPIC].map(|it| ("cert:worker", Consume, it)));
    call(&mut rig, "cert:worker", &[], &grants);
    assert_eq!(may(&rig, &grants), [true; 2]);
}

#[test]
fn an_administrator_does_not_answer_for_a_worker_that_was_stored_without_the_topic() {
    let (mut rig, on_queue) = (queue(), ("cert:team", Consume, QUEUE));
    call(&mut rig, "cert:team", &[], &[on_queue]);
    call(&mut rig, ADMIN.0, &[], &[ADMIN]);
    let mut grants = vec![ADMIN, on_queue, ("cert:team", Consume, LETTERS_TOPIC)];
    assert_eq!(may(&rig, &grants), [false; 2]);
    grants.extend([QUEUE, TOPIC].map(|it| ("cert:other", Consume, it)));
    call(&mut rig, "cert:other", &[], &grants);
    assert_eq!(may(&rig, &grants), [true; 2]);
}

#[test]
fn an_administrator_does_not_answer_for_a_worker_that_was_never_stored() {
    let mut rig = queue();
    call(&mut rig, ADMIN.0, &[], &[ADMIN]);
    for queues in [QUEUE, Resource::ConsumerGroupPrefix("")] {
        let on_queue = ("cert:team", Consume, queues);
        for (kept, expected) in [
            (("cert:team", Consume, TOPIC), [true, true]),
            (("cert:team", Describe, TOPIC), [true, false]),
            (("cert:team", Consume, LETTERS_TOPIC), [false, false]),
        ] {
            assert_eq!(may(&rig, &[ADMIN, on_queue, kept]), expected, "{kept:?}");
        }
    }
}

#[test]
fn a_principal_that_has_only_managed_the_queue_neither_causes_nor_hides_a_stall() {
    let (mut rig, none) = (queue(), GroupTopics::default());
    let admin = Identity::parse(ADMIN.0, &Vec::<String>::new()).unwrap();
    let granted = access(&[ADMIN]);
    rig.group
        .note_consumer(("group", Some(&none)), &admin, &granted, protocol::THIRD);
    let denied = |rig: &Rig, grants: &[Granted]| {
        let topics = rig.group.denied_topics("group", &access(grants), |_| false);
        topics.len()
    };
    assert_eq!(denied(&rig, &[]), 0);
    call(&mut rig, "cert:team", &[], &[("cert:team", Consume, TOPIC)]);
    assert_eq!(denied(&rig, &[ADMIN]), 1);
}

#[test]
fn the_oldest_consumers_make_room_and_older_nodes_get_none() {
    let mut rig = queue();
    call(&mut rig, ADMIN.0, &[], &[ADMIN]);
    for number in 0..40 {
        call(&mut rig, &format!("cert:{number:0500}"), &[], &[]);
    }
    assert_eq!(rig.group.settings.consumers.len(), 32);
    assert_eq!(may(&rig, &[ADMIN]), [false; 2]);

    let mut older = Rig::speaking(protocol::THIRD - 1, GroupMode::Queue, 1);
    assert!(!call(&mut older, ADMIN.0, &[], &[ADMIN]));
}

#[test]
fn a_restored_queue_has_its_consumers() {
    let mut rig = queue();
    call(&mut rig, ADMIN.0, &[], &[ADMIN]);
    let mut pages = Export::of("group", rig.rows(), &rig.catalog).unwrap();
    let request = ImportGroupRequest {
        page: pages.next().map(Result::unwrap),
        ..Default::default()
    };
    for (spoken, expected) in [(protocol::THIRD, true), (protocol::THIRD - 1, false)] {
        let mut copy = Rig::empty(1);
        copy.catalog = catalog(1, spoken, &[("t", 1, 1)]);
        copy.group.import(&request, &[], &copy.catalog).unwrap();
        copy.commit();
        assert_eq!(may(&copy, &[ADMIN]), [expected; 2]);
    }
}

#[test]
fn a_queue_is_abandoned_once_no_worker_and_no_owner_of_the_topic_is_left() {
    let on_queue = |principal| (principal, Consume, QUEUE);
    let on_topic = |principal| (principal, Consume, TOPIC);
    let is_abandoned = |rig: &Rig, grants: &[Granted]| {
        rig.outline()
            .is_abandoned(("group", "t"), &access(grants), NOW_MS)
    };
    let (mut rig, worker) = (queue(), [on_queue("cert:a"), on_topic("cert:a")]);
    assert!(!is_abandoned(&rig, &[]), "it knows no worker");
    call(&mut rig, "cert:a", &[], &worker);
    for (grants, expected) in [
        (&worker[..], false),
        (&worker[..1], true),
        (&worker[1..], true),
        (&[ADMIN], true),
        (&[("cert:a", Manage, TOPIC)], false),
        (&[on_queue("cert:next"), on_topic("cert:next")], false),
    ] {
        assert_eq!(is_abandoned(&rig, grants), expected, "{grants:?}");
    }
    choose(&mut rig, ADMIN.0, &[ADMIN]);
    assert!(!is_abandoned(&rig, &[ADMIN]));
}

#[test]
fn a_revoked_token_ends_a_hold_at_once_and_an_expired_one_after_its_grace() {
    let team = "token-group:team";
    let grants = [(team, Consume, QUEUE), (team, Consume, TOPIC)];
    let is_abandoned = |principal, wall_ms| {
        let mut rig = queue();
        call(&mut rig, principal, &[], &grants);
        // The clock itself has jumped by years.
        rig.now.wall_ms = 1 << 40;
        let own = grants.map(|(_, operation, resource)| (principal, operation, resource));
        rig.outline()
            .is_abandoned(("group", "t"), &access(&own), wall_ms)
    };
    assert!(is_abandoned("token:revoked", NOW_MS));
    let end_ms = NOW_MS + EXPIRY_GRACE_MS;
    assert!(!is_abandoned("token:expired", end_ms - 1));
    assert!(is_abandoned("token:expired", end_ms));
}

#[test]
fn an_expired_token_that_has_made_room_keeps_its_grace_while_it_has_its_grants() {
    let team = "token-group:team";
    let grants = [(team, Consume, QUEUE), (team, Consume, TOPIC)];
    let mut rig = queue();
    call(&mut rig, "token:expired", &[team.to_owned()], &grants);
    let is_abandoned = |grants, wall_ms| {
        let others = (10..7 + TOKENS_MAX as u64).map(|id| token((id, "other", NOW_MS + 1, None)));
        let replaced = token((9, "expired", 1 << 40, Some(1)));
        let added = AccessExport {
            tokens: others.chain([replaced]).collect(),
            grants: Vec::new(),
        };
        let mut access = access(grants);
        access.add(&added, NOW_MS).unwrap();
        assert!(access.token_by_id(TokenId(2)).is_none());
        rig.outline().is_abandoned(("group", "t"), &access, wall_ms)
    };
    let end_ms = NOW_MS + EXPIRY_GRACE_MS;
    assert!(!is_abandoned(&grants, end_ms - 1));
    assert!(is_abandoned(&grants, end_ms + 1));
    assert!(is_abandoned(&[], end_ms - 1));
}

#[test]
fn a_queue_in_a_full_table_remembers_its_next_worker() {
    let mut rig = queue();
    call(&mut rig, "cert:a", &[], &[]);
    let grants = [("cert:b", Admin, Resource::Cluster)];
    let identity = Identity::parse("cert:b", &[]).unwrap();
    rig.group.advance(rig.now, TABLE_FULL_BYTES);
    rig.group.note_consumer(
        ("group", None),
        &identity,
        &access(&grants),
        protocol::THIRD,
    );
    assert!(
        !rig.group
            .is_abandoned(("group", "t"), &access(&grants), NOW_MS)
    );
}

#[test]
fn a_full_table_has_room_for_a_payer_that_has_little_in_it() {
    let (mut table, mut payers) = (crate::table::Table::default(), Payers::default());
    let mut put = |group: &str, worker: &str, bytes: usize| {
        let mut rig = queue();
        call(&mut rig, worker, &[], &[]);
        choose(&mut rig, ADMIN.0, &[ADMIN]);
        let rows = rig.rows().into_iter();
        let rows = rows.chain([(vec![u8::MAX].into(), vec![0; bytes].into())]);
        let row = |(key, value)| internal::v1::TableRow {
            key,
            value: Some(value),
        };
        let write = internal::v1::TableWrite {
            group: group.to_owned(),
            rows: rows.map(row).collect(),
        };
        table.apply(&write).unwrap();
        let mut has_room = |name, creator| {
            payers.table_bytes(&table, name, crate::share::owner(creator)) < TABLE_FULL_BYTES
        };
        [(group, ""), ("new", "cert:a"), ("new", "cert:b")].map(|it| has_room(it.0, it.1))
    };
    assert_eq!(put("a1", "cert:a", TABLE_FULL_BYTES - 9000), [true; 3]);
    assert_eq!(put("a2", "cert:a", 9000), [false, false, true]);
    assert_eq!(put("b", "cert:b", 1 << 20), [true, false, true]);
    assert_eq!(put("b", "cert:b", 2 << 20), [false; 3]);
    assert_eq!(put("b", "cert:c", 2 << 20), [false, false, true]);
}
