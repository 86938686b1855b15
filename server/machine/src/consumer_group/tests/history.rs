//! What became of a record.

use kelda_proto::v1::DescribeRecordResponse;

use super::{queue_examples::queue_of, *};
use crate::consumer_group::history::RANGES_MAX;

#[test]
fn an_unsettled_record_says_who_has_it_until_when_and_why_it_came_again() {
    let mut rig = queue_of(2);
    rig.feed(rig.scheduled(HOUR_MS), 1);
    rig.feed(
        Found {
            key: Some(1),
            ..Found::default()
        },
        2,
    );
    rig.receive(2);
    rig.pass(30_000);
    assert_eq!(
        [0, 2, 3, 4, 5].map(|it| rig.state(it)),
        [
            RecordState::Delayed,
            RecordState::Scheduled,
            RecordState::Ready,
            RecordState::Blocked,
            RecordState::Pending
        ]
    );
    rig.pass(1000);
    rig.connect("a", 1);
    let stream = rig.connect("b", 1);
    rig.take(&stream, 9);
    rig.pass(1);
    let expected = DescribeRecordResponse {
        state: RecordState::Leased.into(),
        attempts: 2,
        last_cause: RedeliveryCause::LeaseExpired.into(),
        member_id: "b".to_owned(),
        until_time_ms: Some(rig.now.wall_ms + 29_999),
        isolated: true,
        dead_letter: None,
    };
    assert_eq!(rig.group.describe_record(partition(0), 0), Ok(expected));
    assert_eq!(
        rig.group.describe_record(partition(1), 0),
        Err(Refusal::NotRead)
    );
}

#[test]
fn a_forgotten_dead_letter_is_not_called_done() {
    let mut rig = queue_of(1000);
    for _ in 0..=RANGES_MAX {
        rig.work(2, SettleAction::Reject);
        rig.work(1, SettleAction::Ack);
        rig.write_dead_letters();
    }
    rig.commit();
    assert_eq!(
        [1, 2, 3].map(|it| rig.state(it)),
        [
            RecordState::Passed,
            RecordState::Done,
            RecordState::DeadLetter
        ]
    );
}

#[test]
fn a_dropped_record_is_done_once_a_reader_has_gone_back_for_it() {
    let mut rig = Rig::new(GroupMode::Log, 1);
    let store = |rig: &mut Rig, to| {
        rig.group
            .commit_offsets(&[offset("t", 0, to)], &rig.catalog)
            .unwrap();
    };
    store(&mut rig, 1);
    rig.group
        .reset(&forced_reset(None), &[(partition(0), 9)])
        .unwrap();
    assert_eq!(rig.group.counts().dropped, 8);
    store(&mut rig, 5);
    store(&mut rig, 9);
    rig.commit();
    assert_eq!(
        [4, 5].map(|it| rig.state(it)),
        [RecordState::Dropped, RecordState::Done]
    );
}

#[test]
fn a_record_that_is_read_again_after_its_retried_dead_letter_has_died_can_be_done() {
    let mut rig = queue_of(1);
    rig.work(1, SettleAction::Reject);
    let retry = retry_of(&rig.write_dead_letters()[0], 0, None);
    rig.group
        .reset(&forced_reset(None), &[(partition(0), 0)])
        .unwrap();
    rig.group.retry(&retry, &rig.catalog).unwrap();
    rig.work(1, SettleAction::Reject);
    rig.write_dead_letters();
    rig.feed(Found::default(), 1);
    rig.work(1, SettleAction::Ack);
    assert_eq!(rig.state(0), RecordState::Done);
}
