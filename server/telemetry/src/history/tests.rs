use std::sync::Arc;

use kelda_proto::v1::NodeStats;
use tokio::time::advance;

use super::*;

const START_MS: i64 = 1000 * STEP_MS;
const HOUR: Duration = Duration::from_secs(3600);

fn at(step: i64) -> i64 {
    START_MS + step * STEP_MS
}

fn add_one(histories: &Histories<u64, 1>, key: u64, step: i64) {
    histories.add(&key, at(step), [1], |()| {});
}

/// The known steps, and their counts by age.
fn read(histories: &Histories<u64, 1>, key: u64, step: i64) -> (usize, Vec<i64>) {
    let (past, ()) = histories.read(&key, at(step), |()| {});
    (past.known, past.rows.concat())
}

#[tokio::test(start_paused = true)]
async fn quiet_steps_are_zeros_and_the_time_before_the_start_is_not_known() {
    let histories = Histories::new(10);
    for step in [0, 0, 2] {
        add_one(&histories, 1, step);
    }
    advance(Duration::from_secs(15)).await;
    assert_eq!(read(&histories, 1, 3), (4, vec![0, 1, 0, 2]));
    assert_eq!(read(&histories, 2, 3), (4, vec![]));
}

#[tokio::test(start_paused = true)]
async fn a_history_keeps_five_minutes_and_a_clock_that_is_set_back_makes_no_spike() {
    let histories = Histories::new(10);
    advance(HOUR).await;
    for step in 0..500 {
        add_one(&histories, 1, step);
    }
    assert_eq!(histories.table.locked().entries[&1].steps.0.len(), STEPS);
    assert_eq!(read(&histories, 1, 499), (STEPS, vec![1; STEPS]));
    for step in 100..110 {
        add_one(&histories, 1, step);
    }
    assert_eq!(read(&histories, 1, 109).1, [1; 10]);
}

#[tokio::test(start_paused = true)]
async fn a_key_without_room_has_a_gap_and_takes_the_room_of_a_quiet_one() {
    let histories = Histories::new(2);
    advance(HOUR).await;
    for key in 0..100 {
        add_one(&histories, key, 0);
    }
    assert_eq!(histories.table.locked().entries.len(), 2);
    assert_eq!(read(&histories, 1, 0), (STEPS, vec![1]));
    assert_eq!(read(&histories, 7, 0), (0, vec![]));
    add_one(&histories, 0, 4);
    add_one(&histories, 7, 5);
    assert_eq!(read(&histories, 0, 5), (STEPS, vec![0, 1, 0, 0, 0, 1]));
    assert_eq!(read(&histories, 1, 5), (5, vec![]));
    assert_eq!(read(&histories, 7, 5), (5, vec![1]));
}

#[tokio::test(start_paused = true)]
async fn old_histories_are_freed_and_then_no_timer_runs() {
    let histories = Arc::new(Histories::new(10));
    let (began, looks) = (Instant::now(), Arc::new(Mutex::new(0)));
    let (expiring, counted) = (Arc::clone(&histories), Arc::clone(&looks));
    let now_ms = move || {
        *counted.locked() += 1;
        START_MS + began.elapsed().as_millis() as i64
    };
    tokio::spawn(async move { expiring.expire(now_ms).await });
    add_one(&histories, 1, 0);
    sleep(HOUR).await;
    assert!(histories.table.locked().entries.is_empty());
    assert_eq!(*looks.locked(), 1);
}

#[tokio::test(start_paused = true)]
async fn the_counters_of_a_node_count_in_the_step_in_which_they_grew() {
    let history = NodeHistory::new();
    advance(HOUR).await;
    let counters = |produced_records| {
        move || NodeStats {
            produced_records,
            ..NodeStats::default()
        }
    };
    history.advance(at(0), counters(0));
    history.advance(at(3), counters(5));
    for _ in 0..2 {
        let rows = history.past(at(4), counters(7)).rows;
        assert_eq!(Vec::from_iter(rows.iter().map(|it| it[0])), [0, 2, 0, 0, 5]);
    }
}

#[tokio::test(start_paused = true)]
async fn the_shards_of_a_key_add_up_and_a_full_one_leaves_a_gap() {
    let histories = Sharded::new(1);
    for (writer, step) in [(0, 0), (1, 0), (2, 1)] {
        histories.add(writer, 7, at(step), [1]);
    }
    histories.add(3, 8, at(1), [5]);
    advance(Duration::from_secs(5)).await;
    let past = histories.read(7, at(1));
    assert_eq!((past.known, past.rows.concat()), (2, vec![1, 2]));
    histories.add(0, 8, at(1), [5]);
    assert_eq!(histories.read(8, at(1)), Past::default());
}
