//! Racks, limits, terms, and offsets without members.

use kelda_proto::{
    limits::{GROUP_MEMBERS_MAX, GROUP_PARTITIONS_MAX},
    v1::MemberState,
};

use super::*;

fn owners(rig: &Rig) -> String {
    rig.group
        .describe()
        .unwrap()
        .partitions
        .into_iter()
        .map(|it| it.member_id)
        .collect()
}

#[test]
fn members_get_the_partitions_of_their_racks_whether_they_join_together_or_in_turn() {
    for in_turn in [false, true] {
        let mut rig = Rig::new(GroupMode::Log, 9);
        for id in ["c", "a", "b"] {
            rig.connect(id, 1);
            if in_turn {
                rig.commit();
                rig.pass(REVOKE_MS);
                rig.commit();
            }
        }
        rig.commit();
        assert_eq!(owners(&rig), "abcabcabc");
        assert_eq!(rig.group.counts().rebalances, if in_turn { 3 } else { 1 });
    }
}

#[test]
fn the_restart_of_a_static_member_is_no_news_to_the_others() {
    let mut rig = Rig::new(GroupMode::Log, 4);
    let (other, first) = (rig.connect("a", 1), rig.connect("static", 1));
    rig.commit();
    let seen = |rig: &Rig| (owners(rig), rig.group.revision(&other), rig.group.counts());
    let before = seen(&rig);
    rig.group.leave(&first, GroupLeave::default());
    rig.pass(SESSION_MS - 1);
    rig.commit();
    rig.connect("static", 2);
    rig.commit();
    assert_eq!(seen(&rig), before);
}

#[test]
fn only_the_members_that_a_change_concerns_are_notified() {
    let mut rig = Rig::new(GroupMode::Log, 2);
    let first = rig.connect("a", 1);
    rig.connect("b", 1);
    let notified = |rig: &mut Rig| {
        rig.commit();
        String::from_iter(rig.group.take_notified())
    };
    assert_eq!(notified(&mut rig), "ab");
    rig.connect("c", 1);
    assert_eq!(notified(&mut rig), "c");
    rig.group.end_watch(&first);
    assert_eq!(notified(&mut rig), "");
    rig.pass(SESSION_MS);
    assert_eq!(
        notified(&mut rig),
        "ac",
        "the one expires, and the other gets its partition"
    );
}

#[test]
fn a_repeated_join_or_commit_writes_nothing() {
    let mut rig = Rig::new(GroupMode::Log, 1);
    let stream = rig.connect("a", 1);
    rig.commit();
    let message = commit(GroupOffset {
        epoch: rig.group.epoch,
        ..offset("t", 0, 5)
    });
    rig.submit(Some(&stream), message.clone()).unwrap();
    rig.commit();
    rig.pass(HOUR_MS);
    rig.open(&terms(GroupMode::Log)).unwrap();
    assert!(!rig.group.join(member(&stream), false).unwrap().resumed);
    assert_eq!(rig.submit(Some(&stream), message), Ok(outcome(1, false)));
    assert!(!rig.group.has_changes());
    assert_eq!(rig.group.next_deadline_ms(), None);
    assert_eq!(rig.group.offsets("t"), Ok(vec![offset("t", 0, 5)]));
}

#[test]
fn a_member_is_described_as_stalled_or_disconnected_before_it_is_removed() {
    let mut rig = Rig::new(GroupMode::Log, 1);
    let state = |rig: &Rig| rig.group.describe().unwrap().members[0].state();
    let stream = rig.connect("a", 1);
    rig.group.end_watch(&stream);
    assert_eq!(state(&rig), MemberState::Active);
    rig.pass(1000);
    assert_eq!(state(&rig), MemberState::Disconnected);
    rig.group.begin_watch(&stream, true).unwrap();
    assert_eq!(state(&rig), MemberState::Stalled);
    assert_eq!(rig.group.delete(), Err(Refusal::Active));
}

#[test]
fn a_full_consumer_group_takes_only_members_that_it_has() {
    let mut rig = Rig::new(GroupMode::Log, 1);
    for number in 0..GROUP_MEMBERS_MAX {
        rig.connect(&format!("static-{number}"), 1);
    }
    let refused = rig.group.join(member(&stream("a", 1)), false);
    assert!(matches!(
        refused,
        Err(Refusal::Limit {
            what: "members",
            ..
        })
    ));
    rig.connect("static-0", 2);
}

#[test]
fn partitions_beyond_the_limit_are_left_out_until_there_is_room() {
    let mut rig = Rig::new(GroupMode::Log, 1);
    let large = ("t2", 2, GROUP_PARTITIONS_MAX as i32);
    rig.set_topics(&[("t", 1, 1), large]);
    assert_eq!(rig.group.partitions().len(), GROUP_PARTITIONS_MAX);
    assert_eq!(rig.throttles(), [ThrottleReason::PartitionLimit]);
    let mut other = Rig::empty(1);
    other.catalog = rig.catalog.clone();
    assert!(matches!(
        other.open(&terms(GroupMode::Log)),
        Err(Refusal::Limit {
            what: "partitions",
            ..
        })
    ));
    rig.set_topics(&[large]);
    assert_eq!(rig.group.partitions().len(), GROUP_PARTITIONS_MAX);
    assert_eq!(rig.throttles(), []);
}

#[test]
fn terms_that_do_not_fit_are_refused_and_change_nothing() {
    let (mut rig, log) = (Rig::empty(2), terms(GroupMode::Log));
    assert_eq!(rig.open(&GroupTerms::default()), Err(Refusal::Unknown));
    rig.group.advance(rig.now, TABLE_FULL_BYTES);
    assert_eq!(rig.open(&log), Err(Refusal::TABLE_FULL));
    assert!(!rig.group.has_changes());
    rig.pass(0);
    // Only the first start counts.
    for start in [7, 8] {
        let defaults = Defaults {
            mode: GroupMode::Log,
            starts: &[(partition(1), start)],
        };
        rig.group.open(&log, defaults, &rig.catalog).unwrap();
        assert_eq!(rig.group.offsets("").unwrap()[0].offset, 7);
    }
    rig.commit();
    let other_mode = Err(Refusal::OtherMode(GroupMode::Log));
    let config = Some(QueueConfig {
        lease_ms: Some(100),
        ..Default::default()
    });
    assert_eq!(rig.open(&terms(GroupMode::Queue)), other_mode);
    assert_eq!(
        rig.open(&GroupTerms {
            config,
            ..log.clone()
        }),
        Err(Refusal::NoQueue)
    );
    let taken = rig.group.take(None, &asking(1, 1), 1);
    assert_eq!(taken.map(drop), Err(Refusal::NoQueue));
    assert!(!rig.group.has_changes());
    // An older coordinator would give every member all topics.
    let mut rig = Rig::speaking(protocol::FIRST, GroupMode::Log, 2);
    assert_eq!(
        rig.open(&GroupTerms {
            topics: Some(prefixed("u")),
            ..log
        }),
        Err(Refusal::OtherTopics)
    );
    assert!(!rig.group.has_changes());
}

#[test]
fn offsets_without_a_member_are_stored_all_or_none() {
    let mut rig = Rig::empty(2);
    let store =
        |rig: &mut Rig, offsets: &[GroupOffset]| rig.group.commit_offsets(offsets, &rig.catalog);
    for wrong in [offset("t", 2, 1), offset("u", 0, 1), offset("t", 1, -1)] {
        assert_eq!(
            store(&mut rig, &[offset("t", 0, 1), wrong]),
            Err(Refusal::NotRead)
        );
        assert!(!rig.group.exists() && !rig.group.has_changes());
    }
    for to in [9, 3] {
        store(&mut rig, &[offset("t", 1, to)]).unwrap();
        rig.commit();
    }
    assert_eq!(rig.open(&GroupTerms::default()), Err(Refusal::NoTopics));
    assert_eq!(
        rig.open(&GroupTerms {
            topics: Some(prefixed("u")),
            ..Default::default()
        }),
        Err(Refusal::OtherTopics)
    );
    rig.open(&terms(GroupMode::Log)).unwrap();
    rig.connect("a", 1);
    assert_eq!(store(&mut rig, &[offset("t", 1, 4)]), Err(Refusal::Active));
    assert_eq!(rig.group.offsets(""), Ok(vec![offset("t", 1, 3)]));
}

#[test]
fn no_epoch_of_a_deleted_consumer_group_fits_the_next_of_its_name() {
    for is_taken_over in [false, true] {
        let mut rig = Rig::new(GroupMode::Log, 1);
        rig.connect("a", 1);
        rig.commit();
        let late = commit(GroupOffset {
            epoch: rig.group.epoch,
            ..offset("t", 0, 5000)
        });
        rig.delete();
        if is_taken_over {
            rig.take_over(0);
        }
        rig.open(&terms(GroupMode::Log)).unwrap();
        let stream = rig.connect("a", 2);
        rig.commit();
        assert_eq!(rig.submit(Some(&stream), late), Ok(outcome(0, true)));
    }
}

#[test]
fn a_coordinator_whose_catalog_lags_takes_no_topic_for_deleted() {
    let mut rig = Rig::new(GroupMode::Log, 1);
    let lagging = rig.catalog.clone();
    rig.set_topics(&[("t", 1, 1), ("t2", 2, 1)]);
    let offsets = [offset("t2", 0, 7)];
    rig.group.commit_offsets(&offsets, &rig.catalog).unwrap();
    rig.commit();
    rig.take_over(0);
    rig.group.follow(&lagging);
    assert_eq!(rig.group.offsets("t2").unwrap(), offsets);
    assert!(!rig.group.has_changes());
}
