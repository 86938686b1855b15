//! Stages and their pins. The model in `transaction` adds lost, late and doubled messages.

use std::ops::Range;

use kelda_proto::{
    internal::v1::{
        GroupShare,
        InputRefusal::{self, LeaseLost, NotRead, Pinned, Settled, StaleEpoch},
        StagedDead, TransactionId,
    },
    v1::{TransactAck, TransactCommit},
};

use super::{
    classic_examples::stable,
    classic_rig::{Action, CLEANUP_MS, ClassicOffsets, Refused, syncing},
    rig::check_indexes,
    *,
};
use crate::consumer_group::transactions::{NEWS_DELAY_MS, PIN_RENEWAL_MS};

fn id(number: u64) -> TransactionId {
    TransactionId {
        home: 1,
        tenure: 2,
        number,
    }
}

fn ranges(offsets: Range<i64>) -> Vec<OffsetRange> {
    vec![OffsetRange {
        start_offset: offsets.start,
        end_offset: offsets.end,
    }]
}

fn queue(found: Found, count: usize) -> Rig {
    let mut rig = Rig::speaking(protocol::THIRD, GroupMode::QueueByKey, 1);
    rig.feed(found, count);
    rig
}

/// With a member that owns the only partition.
fn log(name: &str) -> (Rig, MemberStream) {
    let mut rig = Rig::speaking(protocol::THIRD, GroupMode::Log, 1);
    let member = rig.connect(name, 1);
    rig.commit();
    (rig, member)
}

fn acking(member: Option<&MemberStream>, lease_id: u64, offsets: Range<i64>) -> GroupShare {
    let ack = TransactAck {
        topic: "t".to_owned(),
        lease_id,
        ranges: ranges(offsets),
        ..Default::default()
    };
    GroupShare {
        member: member.cloned(),
        acks: [(0, ack)].into(),
        ..Default::default()
    }
}

fn committing(member: Option<&MemberStream>, epoch: u64, offsets: Range<i64>) -> GroupShare {
    let commit = TransactCommit {
        topic: "t".to_owned(),
        from_offset: offsets.start,
        offset: offsets.end,
        epoch,
        ..Default::default()
    };
    GroupShare {
        member: member.cloned(),
        commits: [(0, commit)].into(),
        ..Default::default()
    }
}

fn staging(number: u64, topic: &str, at: i64) -> Action {
    Action::Commit(ClassicOffsets {
        offsets: vec![offset(topic, 0, at)],
        may_rewind: false,
        transaction: Some(id(number)),
    })
}

fn stage(rig: &mut Rig, number: u64, share: &GroupShare) -> Result<u64, InputRefusal> {
    let staged = rig.group.stage(id(number), share, &rig.catalog).unwrap();
    rig.commit();
    let is_stored = staged_transactions(&rig.rows()).any(|it| it == id(number));
    assert_eq!(is_stored, staged.number != 0);
    is_stored.then_some(staged.number).ok_or(staged.refusal())
}

fn publish(rig: &mut Rig, number: u64) {
    rig.group
        .publish(id(number), rig.group.stage_number(id(number)), None);
    rig.commit();
    check_indexes(&rig.group);
}

fn discard(rig: &mut Rig, number: u64) {
    rig.group.discard(id(number));
    rig.commit();
}

/// The committed offset of each partition of a member.
fn starts(rig: &mut Rig, member: &MemberStream) -> Vec<Option<i64>> {
    let assigned = rig.group.news(member).unwrap().assign.unwrap().partitions;
    assigned.iter().map(|it| it.offset).collect()
}

#[test]
fn an_ack_needs_every_record_in_its_own_lease_and_says_why_not() {
    let mut rig = queue(Found::default(), 6);
    let member = rig.connect("a", 1);
    let lease = rig.receive(4).id;
    rig.answer(None, &[0], &settlement(0, SettleAction::Ack));
    let first = stage(&mut rig, 1, &acking(None, lease, 1..2)).unwrap();
    assert_eq!(stage(&mut rig, 1, &acking(None, lease, 1..2)), Ok(first));
    for (share, refusal) in [
        (acking(None, lease, 0..3), Settled),
        (acking(None, lease, 1..3), Pinned),
        (acking(None, lease, 3..5), LeaseLost),
        (acking(None, lease, 6..i64::MAX), LeaseLost),
        (acking(None, lease + 1, 2..3), LeaseLost),
        (acking(Some(&member), lease, 2..3), LeaseLost),
        (acking(Some(&stream("gone", 1)), lease, 2..3), LeaseLost),
    ] {
        assert_eq!(stage(&mut rig, 2, &share), Err(refusal), "{share:?}");
    }
    publish(&mut rig, 1);
    assert_eq!(stage(&mut rig, 1, &acking(None, lease, 1..2)), Err(Settled));
    assert_eq!(rig.group.counts().acked, 2);
}

#[test]
fn a_pinned_record_outlasts_its_lease_its_member_and_its_coordinator_and_keeps_its_key() {
    for (commits, next) in [(true, 1), (false, 0)] {
        let mut rig = queue(
            Found {
                key: Some(7),
                ..Found::default()
            },
            2,
        );
        let member = rig.connect("a", 1);
        assert_eq!(rig.take(&member, 9), [0]);
        let lease = rig.group.lease_id;
        stage(&mut rig, 1, &acking(Some(&member), lease, 0..1)).unwrap();
        for (action, taken) in [
            (SettleAction::Nack, 0),
            (SettleAction::Reject, 0),
            (SettleAction::Extend, 1),
        ] {
            let message = settle(vec![settlement(lease, action)]);
            assert_eq!(
                rig.submit(Some(&member), message),
                Ok(outcome(taken, taken == 0))
            );
        }
        rig.take_over(0);
        rig.group.follow(&rig.catalog);
        rig.wait(HOUR_MS);
        assert!(rig.group.members.is_empty() && !rig.group.has_offer());
        assert_eq!(rig.group.needed_from(&deletion(0, 2)), 0);
        if commits {
            publish(&mut rig, 1);
        } else {
            discard(&mut rig, 1);
        }
        let again = rig.receive(9);
        assert_eq!((again.offsets, again.attempts), (vec![next], vec![1]));
    }
}

#[test]
fn an_abort_leaves_the_lease_to_its_holder_until_it_runs_out() {
    let mut rig = queue(Found::default(), 1);
    let share = acking(None, rig.receive(1).id, 0..1);
    for number in [1, 2] {
        stage(&mut rig, number, &share).unwrap();
        rig.wait(HOUR_MS);
        discard(&mut rig, number);
    }
    rig.wait(PIN_RENEWAL_MS);
    assert_eq!(stage(&mut rig, 3, &share), Err(LeaseLost));
}

#[test]
fn a_commit_may_leave_a_gap_but_never_cover_a_record_again() {
    let (mut rig, member) = log("a");
    let epoch = rig.group.epoch;
    let own = |offsets| committing(Some(&member), epoch, offsets);
    stage(&mut rig, 1, &own(2..5)).unwrap();
    assert_eq!(stage(&mut rig, 2, &own(5..6)), Err(Pinned));
    publish(&mut rig, 1);
    let stale = committing(Some(&member), epoch - 1, 5..6);
    assert_eq!(stage(&mut rig, 2, &stale), Err(StaleEpoch));
    let foreign = rig
        .group
        .stage(id(2), &committing(None, 0, 5..6), &rig.catalog);
    assert_eq!(foreign, Err(Refusal::Active));
    rig.group.leave(&member, STALLED);
    assert_eq!(stage(&mut rig, 2, &own(4..6)), Err(Settled));
    assert_eq!(stage(&mut rig, 2, &own(5..6)), Err(StaleEpoch));
}

#[test]
fn the_next_owner_of_a_pinned_partition_starts_after_the_outcome() {
    for (first, second) in [("a", "b"), ("static", "static")] {
        for start in [Some(5), None] {
            let (mut rig, old) = log(first);
            let share = committing(Some(&old), rig.group.epoch, 0..5);
            stage(&mut rig, 1, &share).unwrap();
            rig.group.leave(&old, GroupLeave::default());
            let new = rig.connect(second, 2);
            rig.wait(HOUR_MS);
            assert_eq!(starts(&mut rig, &new), []);
            if start.is_some() {
                publish(&mut rig, 1);
            } else {
                discard(&mut rig, 1);
            }
            assert_eq!(starts(&mut rig, &new), [start]);
        }
    }
}

#[test]
fn a_stream_hears_once_of_the_transactions_of_a_moment() {
    let (mut rig, member) = log("a");
    let (revision, mut last) = (rig.group.revision(&member), 0);
    for offsets in [0..1, 1..2] {
        let share = committing(Some(&member), rig.group.epoch, offsets);
        last = stage(&mut rig, 1, &share).unwrap();
        publish(&mut rig, 1);
    }
    assert_eq!(rig.group.revision(&member), revision);
    assert_eq!(rig.group.next_deadline_ms(), Some(NEWS_DELAY_MS));
    rig.wait(NEWS_DELAY_MS);
    assert_ne!(rig.group.revision(&member), revision);
    assert_eq!(rig.group.news(&member).unwrap().last_stage, last);
    assert_eq!(rig.group.next_deadline_ms(), None);
}

#[test]
fn a_reset_counts_as_later_than_an_open_transaction() {
    let reset = |rig: &mut Rig| {
        rig.group
            .reset(&forced_reset(None), &[(partition(0), 0)])
            .unwrap();
    };
    let (mut rig, member) = log("a");
    let share = committing(Some(&member), rig.group.epoch, 0..5);
    stage(&mut rig, 1, &share).unwrap();
    reset(&mut rig);
    publish(&mut rig, 1);
    assert_eq!(rig.stored_offset("t"), Some(0));

    let mut rig = queue(Found::default(), 1);
    let share = acking(None, rig.receive(1).id, 0..1);
    stage(&mut rig, 1, &share).unwrap();
    reset(&mut rig);
    rig.feed(Found::default(), 1);
    rig.receive(1);
    publish(&mut rig, 1);
    assert_eq!(rig.state(0), RecordState::Leased);
}

#[test]
fn a_stage_does_not_reach_a_new_topic_or_consumer_group_of_the_same_name() {
    let (mut rig, share) = (
        Rig::speaking(protocol::THIRD, GroupMode::Log, 1),
        committing(None, 0, 0..5),
    );
    stage(&mut rig, 1, &share).unwrap();
    rig.set_topics(&[("t", 2, 1), ("u", 3, 1)]);
    rig.commit();
    publish(&mut rig, 1);
    assert_eq!(rig.stored_offset("t"), None);
    let mut other = share.clone();
    other.commits.insert(
        7,
        TransactCommit {
            topic: "u".to_owned(),
            ..share.commits[&0].clone()
        },
    );
    let refused = rig.group.stage(id(2), &other, &rig.catalog).unwrap();
    assert_eq!((refused.refusal(), refused.item), (NotRead, Some(7)));
    stage(&mut rig, 2, &share).unwrap();
    rig.delete();
}

#[test]
fn an_aborted_first_commit_leaves_no_consumer_group() {
    let mut rig = Rig::classic();
    stage(&mut rig, 1, &committing(None, 0, 0..5)).unwrap();
    discard(&mut rig, 1);
    assert!(rig.rows().is_empty());
    for number in [2, 3] {
        rig.attempt("", staging(number, "t", 5)).unwrap();
    }
    for (number, is_gone) in [(2, false), (3, true)] {
        discard(&mut rig, number);
        rig.wait(CLEANUP_MS);
        assert_eq!(rig.rows().is_empty(), is_gone);
    }
}

#[test]
fn kafkas_offsets_are_fenced_and_merged_and_a_late_copy_is_not_published() {
    let mut rig = stable(&["a"], "t");
    let old = rig.generation().number - 1;
    let fenced = rig.serve("a", old, staging(1, "t", 1)).unwrap();
    assert_eq!(fenced.refusal(), Refused::IllegalGeneration);
    for (member, topic, at) in [("a", "t", 1), ("", "u", 2), ("a", "t", 9)] {
        rig.attempt(member, staging(1, topic, at)).unwrap();
        rig.commit();
    }
    let number = rig.group.stage_number(id(1));
    assert_eq!(
        (rig.stored_offset("t"), rig.group.pinned_partitions().len()),
        (None, 2)
    );
    publish(&mut rig, 1);
    assert_eq!(
        ["t", "u"].map(|it| rig.stored_offset(it)),
        [Some(9), Some(2)]
    );
    rig.attempt("a", staging(2, "t", 3)).unwrap();
    publish(&mut rig, 2);
    rig.attempt("a", staging(1, "t", 9)).unwrap();
    rig.group.publish(id(1), number, None);
    assert_eq!(rig.stored_offset("t"), Some(3));
}

#[test]
fn the_next_coordinator_writes_no_dead_letter_that_a_transaction_has() {
    let mut rig = queue(Found::default(), 1);
    rig.work(1, SettleAction::Reject);
    let dead = vec![StagedDead {
        topic_id: 1,
        ..Default::default()
    }];
    let share = GroupShare {
        dead,
        ..Default::default()
    };
    stage(&mut rig, 1, &share).unwrap();
    rig.take_over(0);
    rig.group.follow(&rig.catalog);
    assert_eq!(rig.group.dead(partition(0)).count(), 0);
    assert_eq!(stage(&mut rig, 2, &share), Err(Pinned));
    discard(&mut rig, 1);
    assert_eq!(rig.group.dead(partition(0)).count(), 1);
    stage(&mut rig, 2, &share).unwrap();
    publish(&mut rig, 2);
    assert_eq!(stage(&mut rig, 3, &share), Err(Settled));
    assert_eq!(rig.group.counts().dead_letters, 1);
}

#[test]
fn a_dead_letter_is_redriven_or_retried_but_not_both() {
    let mut rig = queue(Found::default(), 1);
    rig.work(1, SettleAction::Reject);
    let retry = retry_of(&rig.write_dead_letters()[0], 1, None);
    let redriving = |offsets| GroupShare {
        redriven: Some(Redriven {
            topic_id: LETTERS,
            ranges: ranges(offsets),
            needed_offset: None,
        }),
        ..Default::default()
    };
    stage(&mut rig, 1, &redriving(1..3)).unwrap();
    assert_eq!(stage(&mut rig, 2, &redriving(0..2)), Err(Pinned));
    assert_eq!(rig.group.retry(&retry, &rig.catalog), Err(Refusal::Pinned));
    publish(&mut rig, 1);
    assert_eq!(stage(&mut rig, 2, &redriving(2..4)), Err(Settled));
    stage(&mut rig, 2, &redriving(3..4)).unwrap();
    rig.group.retry(&retry, &rig.catalog).unwrap();
    assert!(!rig.group.has_offer());
}

#[test]
fn in_a_full_table_transactions_take_turns() {
    let mut rig = queue(Found::default(), 100);
    let lease = rig.receive(100).id;
    rig.other_bytes = TABLE_FULL_BYTES;
    rig.pass(0);
    let mut ack = |at: i64| {
        stage(
            &mut rig,
            at.unsigned_abs(),
            &acking(None, lease, at..at + 1),
        )
    };
    let waiting = (0..100).find(|at| ack(*at) == Err(Pinned)).unwrap();
    publish(&mut rig, 0);
    stage(&mut rig, 100, &acking(None, lease, waiting..waiting + 1)).unwrap();
}

#[test]
fn a_full_table_does_not_stall_dead_letters() {
    let mut rig = queue(Found::default(), 1000);
    rig.work(1000, SettleAction::Reject);
    rig.other_bytes = TABLE_FULL_BYTES;
    rig.pass(0);
    let dead = (0..1000).map(|offset| StagedDead {
        topic_id: 1,
        offset,
        ..Default::default()
    });
    let share = GroupShare {
        dead: dead.collect(),
        ..Default::default()
    };
    stage(&mut rig, 1, &share).unwrap();
    publish(&mut rig, 1);
    assert!(!rig.group.has_dead());
}

#[test]
fn a_stage_is_inherited_after_an_assignment_or_a_failover() {
    let mut rig = stable(&["a"], "t");
    for (number, fails_over) in [(1, false), (2, true)] {
        rig.attempt("a", staging(number, "t", 5)).unwrap();
        rig.commit();
        assert_eq!(rig.group.inherited_stage(), 0);
        if fails_over {
            rig.take_over(0);
        } else {
            rig.attempt("a", syncing(0, &[])).unwrap();
        }
        assert_ne!(rig.group.inherited_stage(), 0);
        publish(&mut rig, number);
    }
}
