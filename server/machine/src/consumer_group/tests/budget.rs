//! Only the queue that fills its budget waits, and it says so.

use super::{queue_examples::queue_of, *};
use crate::consumer_group::budget::{BUDGET_MAX, BUDGET_MIN};

/// A queue beside others of this size that has read scheduled records with keys until it stopped.
fn filled(other_bytes: usize) -> Rig {
    let mut rig = queue_of(0);
    rig.other_bytes = other_bytes;
    rig.pass(0);
    rig.group.observe(partition(0), 0..1_000_000);
    while rig.group.to_read(partition(0)).count() > 0 {
        rig.feed(
            Found {
                key: Some(1),
                size_bytes: 1000,
                ..rig.scheduled(HOUR_MS)
            },
            1024,
        );
        rig.write();
        rig.pass(0);
    }
    assert_eq!(rig.throttles(), [ThrottleReason::BudgetFull]);
    rig
}

#[test]
fn a_million_scheduled_records_take_a_quarter_of_the_table() {
    let rig = filled(0);
    assert!(rig.group.queue.len() > 250_000);
    assert!(rig.table_bytes().abs_diff(BUDGET_MAX) < 500);
}

#[test]
fn each_queue_leaves_as_much_as_it_takes_and_the_last_still_works() {
    for (free, budget) in [(200_000, 100_000), (50_000, 25_000), (0, BUDGET_MIN)] {
        let mut rig = filled(TABLE_FULL_BYTES - free);
        assert!((rig.table_bytes() - rig.other_bytes).abs_diff(budget) < 500);
        assert!(matches!(
            rig.group.retry(&GroupRetry::default(), &rig.catalog),
            Err(Refusal::BudgetFull { .. })
        ));
        for offset in 0..9 {
            rig.group
                .cancel(partition(0), offset, Some(i64::MAX))
                .unwrap();
        }
        rig.commit();
        rig.pass(0);
        assert_eq!(rig.throttles(), []);
        assert_eq!(rig.group.to_read(partition(0)).count(), 1);
    }
}

#[test]
fn records_that_wait_for_their_key_count_for_the_budget_and_not_for_the_window() {
    for (table_bytes, tracked) in [(0, 200), (TABLE_FULL_BYTES, 128)] {
        let mut rig = queue_of(0);
        rig.update(
            Some(QueueConfig {
                window_records: Some(50),
                ..Default::default()
            }),
            None,
        );
        rig.group.advance(rig.now, table_bytes);
        rig.feed(
            Found {
                key: Some(1),
                ..Found::default()
            },
            200,
        );
        assert_eq!(rig.group.queue.len(), tracked);
    }
}

#[test]
fn a_window_of_delayed_retries_does_not_stop_a_fresh_record() {
    let mut rig = queue_of(10_000);
    (0..10).for_each(|_| rig.work(1000, SettleAction::Nack));
    rig.write();
    rig.feed(Found::default(), 1);
    assert_eq!(rig.receive(9).offsets, [10_000]);
}

#[test]
fn a_full_queue_that_is_moved_back_reads_again() {
    let mut rig = queue_of(1000);
    rig.work(1000, SettleAction::Nack);
    rig.group
        .reset(&forced_reset(None), &[(partition(0), 0)])
        .unwrap();
    rig.commit();
    rig.group.advance(rig.now, TABLE_FULL_BYTES);
    assert_eq!(rig.group.to_read(partition(0)).count(), 1);
    rig.feed(Found::default(), 1000);
    assert_eq!(rig.receive(2).offsets, [0, 1]);
}
