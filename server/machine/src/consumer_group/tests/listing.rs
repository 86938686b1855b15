//! Lists of records, and the lag that an outline gives.

use kelda_proto::internal::v1::GroupRecordsPage;

use super::{queue_examples::queue_of, *};

/// Start and end of each entry. All its records must be described in the same way one by one.
fn listed(rig: &Rig, state: RecordState, offset: i64, size: u32) -> Vec<(i64, i64)> {
    let page = GroupRecordsPage {
        state: state.into(),
        size,
        topic_id: 1,
        partition: 0,
        offset,
    };
    let records = rig.group.list_records(&page).unwrap();
    for record in &records {
        for offset in record.offset..record.end_offset {
            let described = rig
                .group
                .describe_record(partition(record.partition), offset);
            assert_eq!(described.ok(), record.description);
        }
    }
    records
        .iter()
        .map(|it| (it.offset, it.end_offset))
        .collect()
}

#[test]
fn unsettled_records_are_listed_by_state() {
    let mut rig = queue_of(2);
    rig.feed(rig.scheduled(HOUR_MS), 1);
    rig.feed(
        Found {
            key: Some(1),
            ..Found::default()
        },
        2,
    );
    rig.work(1, SettleAction::Nack);
    rig.receive(1);
    let states = [
        RecordState::Delayed,
        RecordState::Leased,
        RecordState::Scheduled,
        RecordState::Ready,
        RecordState::Blocked,
    ];
    for (offset, state) in (0..).zip(states) {
        assert_eq!(listed(&rig, state, 0, 9), [(offset, offset + 1)]);
    }
    assert_eq!(listed(&rig, RecordState::Unspecified, 0, 9).len(), 5);
    assert_eq!(
        listed(&rig, RecordState::Unspecified, 1, 2),
        [(1, 2), (2, 3)]
    );
}

#[test]
fn a_retried_dead_letter_leaves_a_hole_in_its_range() {
    let mut rig = queue_of(5);
    rig.work(5, SettleAction::Reject);
    assert_eq!(listed(&rig, RecordState::Unspecified, 0, 9), []);
    let retry = retry_of(&rig.write_dead_letters()[2], 2, None);
    let dead = |rig: &Rig, offset, size| listed(rig, RecordState::DeadLetter, offset, size);
    assert_eq!(dead(&rig, 0, 9), [(0, 5)]);
    rig.group.retry(&retry, &rig.catalog).unwrap();
    assert_eq!(dead(&rig, 0, 9), [(0, 2), (3, 5)]);
    rig.work(1, SettleAction::Ack);
    assert_eq!(dead(&rig, 0, 9), [(0, 2), (3, 5)]);
    assert_eq!(dead(&rig, 1, 1), [(1, 2)]);
    assert_eq!(dead(&rig, 6, 9), []);
}

#[test]
fn the_offset_of_a_page_counts_in_its_first_partition_only() {
    let mut rig = Rig::new(GroupMode::Log, 3);
    let targets = [(partition(0), 9), (partition(1), 2), (partition(2), 3)];
    rig.group.reset(&forced_reset(None), &targets).unwrap();
    assert_eq!(listed(&rig, RecordState::Dropped, 5, 2), [(5, 9), (0, 2)]);
}

#[test]
fn the_lag_is_the_due_records_and_the_unread_ones_that_the_log_still_has() {
    let mut rig = queue_of(3);
    rig.feed(rig.scheduled(HOUR_MS), 1);
    rig.work(1, SettleAction::Ack);
    rig.commit();
    for (log, lag) in [
        (Some(0..10), Some(8)),
        (Some(7..10), Some(5)),
        (Some(0..3), Some(2)),
        (None, None),
    ] {
        let lags = rig.outline().lag_by_topic(|_| log.clone());
        assert_eq!(Vec::from_iter(lags.into_values()), [lag]);
    }
}

#[test]
fn a_queue_without_summaries_has_no_known_lag() {
    let mut rig = Rig::speaking(protocol::FIRST, GroupMode::Queue, 1);
    rig.feed(Found::default(), 3);
    rig.commit();
    let lags = rig.outline().lag_by_topic(|_| Some(0..3));
    assert_eq!(Vec::from_iter(lags.into_values()), [None]);
}
