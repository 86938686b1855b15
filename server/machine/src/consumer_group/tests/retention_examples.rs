//! Losses in the mode LOG, and the corners of retention and retried dead letters.

use kelda_proto::{limits::DELAY_MS_MAX, v1::GroupLoss};

use super::{queue_examples::queue_of, *};

fn appended_now(rig: &Rig) -> Found {
    Found {
        append_time_ms: rig.now.wall_ms,
        ..Found::default()
    }
}

/// All its records have died, and are back.
fn retried(records: i64) -> Rig {
    let mut rig = queue_of(records as usize);
    rig.work(records, SettleAction::Reject);
    for dead in rig.write_dead_letters() {
        rig.group
            .retry(&retry_of(&dead, dead.offset, None), &rig.catalog)
            .unwrap();
    }
    rig.commit();
    rig
}

#[test]
fn an_overtaken_reader_keeps_its_offset_and_counts_each_lost_record_once() {
    let mut rig = Rig::new(GroupMode::Log, 1);
    rig.group
        .commit_offsets(&[offset("t", 0, 3)], &rig.catalog)
        .unwrap();
    for (start, end, lost) in [(0, 2, 0), (2, 10, 7), (2, 10, 7), (0, 5, 7), (10, 12, 9)] {
        let mut loss = GroupLoss {
            records: rig.group.counts().skipped,
            ..Default::default()
        };
        rig.group.preview(&deletion(start, end), &mut loss);
        rig.group.deleted(&deletion(start, end));
        rig.commit();
        rig.take_over(0);
        let described = rig.group.describe().unwrap().partitions.remove(0);
        assert_eq!(
            [
                loss.records,
                rig.group.counts().skipped,
                described.lost_records
            ],
            [lost; 3]
        );
        assert_eq!(described.position.unwrap().offset, 3);
    }
    assert_eq!(
        [2, 3, 11, 12].map(|it| rig.state(it)),
        [
            RecordState::Done,
            RecordState::Lost,
            RecordState::Lost,
            RecordState::Pending
        ]
    );
}

#[test]
fn a_consumer_group_without_a_position_loses_only_what_the_log_had() {
    for mode in [GroupMode::Log, GroupMode::Queue] {
        let mut rig = Rig::new(mode, 1);
        rig.group.deleted(&deletion(100, 130));
        rig.commit();
        assert_eq!(
            (rig.group.counts().skipped, rig.state(99)),
            (30, RecordState::Passed)
        );
    }
}

#[test]
fn a_preview_and_a_dry_run_count_the_waiting_records_and_change_nothing() {
    let mut rig = queue_of(3);
    rig.feed(rig.scheduled(HOUR_MS), 2);
    rig.work(1, SettleAction::Ack);
    rig.work(1, SettleAction::Nack);
    rig.commit();
    let mut loss = GroupLoss::default();
    rig.group.preview(&deletion(0, 9), &mut loss);
    assert_eq!((loss.records, loss.waiting_records), (8, 3));
    let reset = ResetOffsetsRequest {
        dry_run: true,
        ..forced_reset(None)
    };
    let planned = rig
        .group
        .reset(&reset, &[(partition(0), 9)])
        .unwrap()
        .remove(0);
    assert_eq!(
        (planned.dropped_records, planned.dropped_waiting_records),
        (8, 3)
    );
    assert!(!rig.group.has_changes());
}

#[test]
fn a_record_that_has_waited_behind_a_retry_of_its_key_is_kept_as_long() {
    let mut rig = queue_of(0);
    rig.feed(
        Found {
            key: Some(1),
            append_time_ms: rig.now.wall_ms,
            ..Found::default()
        },
        2,
    );
    rig.work(1, SettleAction::Nack);
    rig.pass(1000);
    rig.work(1, SettleAction::Ack);
    let deletion = Deletion {
        retention_ms: 500,
        ..deletion(0, 2)
    };
    rig.pass(499);
    assert_eq!(rig.group.evict(&deletion), Eviction::Done(1));
    rig.pass(1);
    assert_eq!(rig.group.evict(&deletion), Eviction::Wait);
    assert_eq!(rig.write_dead_letters().len(), 1);
    assert_eq!(rig.group.evict(&deletion), Eviction::Done(2));
}

#[test]
fn a_retry_from_before_an_upgrade_is_kept() {
    let mut rig = Rig::speaking(protocol::FIRST, GroupMode::Queue, 1);
    rig.feed(appended_now(&rig), 1);
    rig.work(1, SettleAction::Nack);
    rig.commit();
    rig.take_over(0);
    rig.upgrade();
    rig.commit();
    assert_eq!(rig.group.held_from(&deletion(0, 1)), 0);
}

#[test]
fn a_cancellation_before_the_start_of_a_queue_holds_no_log() {
    let mut rig = Rig::new(GroupMode::Queue, 1);
    rig.group.cancel(partition(0), 0, Some(i64::MAX)).unwrap();
    rig.group.observe(partition(0), 5..5);
    rig.commit();
    assert_eq!(rig.outline().needed().next(), Some((partition(0), Some(5))));
}

#[test]
fn a_retried_dead_letter_outlasts_its_log_and_a_reset_to_the_oldest_record() {
    let mut rig = retried(1);
    assert_eq!(
        rig.outline()
            .waiting_dead_letters(PartitionId::new(LETTERS, 0), 0..3),
        2
    );
    assert_eq!(
        rig.outline()
            .waiting_dead_letters(PartitionId::new(LETTERS + 1, 0), 0..3),
        3
    );
    rig.group.deleted(&deletion(0, 1));
    rig.group
        .reset(
            &forced_reset(Some(Boundary::Earliest)),
            &[(partition(0), 1)],
        )
        .unwrap();
    let lease = rig.receive(1);
    assert!(lease.causes().eq([RedeliveryCause::Redriven]));
    assert_eq!((lease.attempts, lease.letter_offsets), (vec![1], vec![0]));
    assert_eq!(rig.group.counts().redeliveries_redriven, 1);
}

#[test]
fn retried_records_are_lost_with_their_dead_letters() {
    let mut rig = retried(3);
    rig.find_trimmed(LETTERS, 1);
    rig.group
        .follow_dead_letters("group.dlq", &catalog(0, protocol::SECOND, &[]));
    for (id, lost) in [(LETTERS, 1), (LETTERS + 1, 3)] {
        rig.set_topics(&[("group.dlq", id, 1), ("t", 1, 1)]);
        rig.group.follow_dead_letters("group.dlq", &rig.catalog);
        assert_eq!(rig.group.counts().skipped, lost);
    }
}

#[test]
fn a_late_report_of_the_first_dead_letter_does_not_stand_for_the_second() {
    let mut rig = queue_of(1);
    rig.work(1, SettleAction::Reject);
    let first = Vec::from_iter(rig.group.dead(partition(0)));
    rig.group
        .retry(&retry_of(&first[0], 7, None), &rig.catalog)
        .unwrap();
    rig.work(1, SettleAction::Reject);
    rig.group.dead_letters_written(Ok(&first));
    assert_eq!(
        rig.write_dead_letters()[0].letter,
        Some((PartitionId::new(LETTERS, 0), 7))
    );
}

#[test]
fn a_retry_that_names_no_record_of_the_queue_changes_nothing() {
    let mut rig = queue_of(1);
    rig.work(1, SettleAction::Reject);
    let dead = rig.write_dead_letters().remove(0);
    rig.commit();
    for (number, offset, letter) in [(1, 0, 0), (0, -1, 0), (0, 0, -1), (0, 0, i64::MAX - 1)] {
        let wrong = Dead {
            partition: partition(number),
            offset,
            ..dead.clone()
        };
        assert_eq!(
            rig.group
                .retry(&retry_of(&wrong, letter, None), &rig.catalog),
            Err(Refusal::SourceGone)
        );
        assert!(!rig.group.has_changes());
    }
}

#[test]
fn a_dead_letter_that_is_back_ahead_of_the_queue_can_be_cancelled() {
    let mut rig = queue_of(0);
    let found = rig.scheduled(HOUR_MS);
    rig.feed(found, 1);
    rig.group.evict(&Deletion {
        oversize_end_offset: 1,
        ..deletion(0, 1)
    });
    let retry = retry_of(&rig.write_dead_letters()[0], 0, None);
    rig.group
        .reset(&forced_reset(None), &[(partition(0), 0)])
        .unwrap();
    rig.group.retry(&retry, &rig.catalog).unwrap();
    rig.group
        .cancel(partition(0), 0, found.deliver_at_ms)
        .unwrap();
    rig.feed(found, 1);
    assert_eq!(rig.state(0), RecordState::Cancelled);
}

#[test]
fn overdue_records_go_in_spite_of_leases_and_unwritten_dead_letters() {
    let mut rig = queue_of(4);
    rig.work(2, SettleAction::Reject);
    let lease = rig.receive(2);
    for (overdue_end_offset, needed, lost) in [(0, 0, 0), (1, 1, 1), (3, 3, 2), (9, 4, 2)] {
        let deletion = Deletion {
            overdue_end_offset,
            ..deletion(0, 4)
        };
        rig.group.lose_overdue_dead(&deletion);
        rig.commit();
        assert_eq!(rig.group.has_dead_in(&deletion), lost < 2);
        assert_eq!(
            (rig.group.needed_from(&deletion), rig.group.counts().skipped),
            (needed, lost)
        );
    }
    // The member has the leased records, so they are lost only if it gives them back.
    rig.group.deleted(&deletion(0, 4));
    assert_eq!(rig.group.counts().skipped, 2);
    let release = settlement(lease.id, SettleAction::Release);
    rig.submit(None, settle(vec![release])).unwrap();
    rig.find_trimmed(1, 4);
    assert_eq!(rig.group.counts().skipped, 4);
}

#[test]
fn a_record_that_is_put_off_again_and_again_does_not_hold_its_log_for_ever() {
    let mut rig = queue_of(0);
    rig.feed(appended_now(&rig), 1);
    let deletion = Deletion {
        retention_ms: HOUR_MS,
        ..deletion(0, 1)
    };
    for held_from in [0, 0, 0, 1] {
        rig.work(1, SettleAction::Release);
        assert_eq!(rig.group.held_from(&deletion), held_from);
        rig.pass(DELAY_MS_MAX / 2);
    }
}
