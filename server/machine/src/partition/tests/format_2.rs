//! Appends that were upgraded from storage format 2 have the outcomes that release 302415a gave them.

use super::*;

/// A time at which clocks are set, so that today's rules would let it fall.
const NOW_MS: i64 = 1_800_000_000_000;

fn append_upgraded(partition: &mut Partition, append_time_ms: i64, batch: BatchHeader) -> Outcome {
    let command = PartitionCommand {
        command: Some(Command::Append(Append {
            append_time_ms,
            batches: vec![batch],
            format_2: true,
            ..Append::default()
        })),
    };
    partition.apply(LogIndex(1), &command, &[10]).outcomes[0]
}

#[test]
fn one_long_pause_ends_a_session() {
    let mut partition = Partition::new();
    append_upgraded(&mut partition, NOW_MS, stamped("a", 0, 0));
    let later = NOW_MS + IDLE_MAX_MS + 1;
    let mut today = partition.clone();
    let again = append_upgraded(&mut partition, later, stamped("a", 0, 0));
    assert_eq!(again, appended(1, later));
    let again = append(&mut today, later, stamped("a", 0, 0));
    assert!(matches!(again, Outcome::Duplicate { .. }), "{again:?}");
}

#[test]
fn time_never_falls_and_a_rejected_batch_does_not_move_it() {
    let mut partition = Partition::new();
    append_upgraded(&mut partition, NOW_MS, batch(1));
    let before = partition.state();
    assert_eq!(before.active_ms, before.append_time_ms);
    let rejected = append_upgraded(&mut partition, NOW_MS + 5, stamped("a", 0, 1));
    assert_eq!((rejected, partition.state()), (out_of_order(0), before));
    let behind = append_upgraded(&mut partition, NOW_MS - IDLE_MAX_MS, batch(1));
    assert_eq!(behind, appended(1, NOW_MS));
    assert!(partition.state().falls.is_empty());
}

#[test]
fn a_session_outlives_the_pause_before_the_first_append_of_today() {
    let mut partition = Partition::new();
    append_upgraded(&mut partition, NOW_MS, stamped("a", 0, 0));
    let later = NOW_MS + 100 * IDLE_MAX_MS;
    let next = append(&mut partition, later, stamped("a", 0, 1));
    assert_eq!(next, appended(1, later));
}
