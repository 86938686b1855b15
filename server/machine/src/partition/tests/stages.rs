use kelda_proto::internal::v1::{RecordSequence, StageGuard, StageRow, TransactionId};
use proptest::{collection::vec, prelude::*, test_runner::RngSeed};
use prost::Message as _;
use std::collections::BTreeMap;

use super::*;
use crate::partition::stages::{
    RECEIPTS_MAX, STAGE_BATCHES_MAX, STAGE_BYTES_MAX, StepEntry, StepOutcome,
};

const LOCKED: StepOutcome = StepOutcome::Rejected(Rejection::Locked);

/// A partition with the rows that storage would have.
#[derive(Default)]
struct Replica {
    partition: Partition,
    index: u64,
    rows: BTreeMap<bytes::Bytes, StageRow>,
}

impl Replica {
    fn apply(&mut self, (command, parts): (PartitionCommand, Vec<u64>)) -> Effects {
        self.index += 1;
        let effects = self.partition.apply(LogIndex(self.index), &command, &parts);
        for (key, row) in effects.stage_rows.clone() {
            match row {
                Some(row) => self.rows.insert(key, StageRow::decode(row).unwrap()),
                None => self.rows.remove(&key),
            };
        }
        effects
    }

    fn step(&mut self, add: impl FnOnce(&mut StepEntry<u64>, &Partition)) -> StepOutcome {
        let mut entry = StepEntry::new(5, None);
        add(&mut entry, &self.partition);
        self.apply(entry.finish()).steps[0]
    }

    fn stage(&mut self, of: u64, guard: StageGuard, batch: BatchHeader) -> StepOutcome {
        self.step(|it, _| it.stage(id(of), guard, [(batch, 10)]))
    }

    fn add(&mut self, of: u64, batch: BatchHeader) -> StepOutcome {
        self.stage(of, StageGuard::default(), batch)
    }

    fn publish(&mut self, of: u64, number: u64) -> StepOutcome {
        self.step(|it, state| it.publish(state, id(of), number))
    }

    fn abort(&mut self, of: u64) -> StepOutcome {
        self.step(|it, _| it.drop_stage(id(of)))
    }

    fn append(&mut self, checked_stage_number: u64, bytes: u64) -> Outcome {
        let append = Append {
            append_time_ms: 5,
            batches: vec![batch(1)],
            checked_stage_number,
            ..Append::default()
        };
        let command = Some(Command::Append(append));
        self.apply((PartitionCommand { command }, vec![bytes]))
            .outcomes[0]
    }

    fn assert_restores(&self) {
        let snapshot = self.partition.snapshot();
        let stages = self.rows.values().cloned().collect();
        for stored in [snapshot.clone(), PartitionSnapshot { stages, ..snapshot }] {
            assert_eq!(Partition::from_snapshot(stored).unwrap(), self.partition);
        }
    }

    fn floor(&self) -> u64 {
        self.partition.keep_from(LogPosition::default()).index.0
    }
}

/// Transaction 0 has a home of its own.
fn id(number: u64) -> TransactionId {
    TransactionId {
        home: u32::from(number > 0),
        tenure: 1,
        number,
    }
}

fn staged(number: u64, forecast: u64, is_repeat: bool) -> StepOutcome {
    StepOutcome::Staged {
        number,
        forecast: Offset(forecast),
        is_repeat,
    }
}

fn published(base_offset: u64, is_repeat: bool) -> StepOutcome {
    StepOutcome::Published {
        base_offset: Offset(base_offset),
        append_time_ms: 5,
        is_repeat,
    }
}

fn at_end(offset: i64) -> StageGuard {
    StageGuard {
        checked_end_offset: Some(offset),
        locks_end: true,
        ..StageGuard::default()
    }
}

fn on_key(key: u64) -> StageGuard {
    StageGuard {
        keys: vec![key],
        ..StageGuard::default()
    }
}

fn two_of_kafka(epoch: i32, sequence: i64) -> BatchHeader {
    let mut header = stamped("writer", epoch, sequence);
    header.record_count = 2;
    header.session.as_mut().unwrap().records = Some(RecordSequence {
        count: 2,
        is_oldest: false,
    });
    header
}

#[test]
fn records_get_offsets_at_their_publish_and_a_late_copy_gets_none() {
    let mut replica = Replica::default();
    assert_eq!(replica.add(1, batch(3)), staged(1, 0, false));
    assert_eq!(replica.add(1, batch(3)), staged(1, 0, true));
    assert_eq!(replica.append(0, 10), appended(0, 5));
    assert_eq!(replica.publish(1, 1), published(1, false));
    assert_eq!(replica.add(1, batch(3)), staged(3, 4, false));
    assert_eq!(replica.publish(1, 1), published(1, true));
    replica.assert_restores();
    assert_eq!(replica.abort(1), StepOutcome::Dropped);
    assert_eq!(replica.publish(1, 3), StepOutcome::Absent);
    assert_eq!(
        (
            replica.partition.next_offset(),
            replica.partition.end_bytes()
        ),
        (Offset(4), 40)
    );
}

#[test]
fn a_locked_end_stops_all_but_its_own_publish_and_the_gap_of_a_recovery() {
    let mut replica = Replica::default();
    assert_eq!(replica.stage(1, at_end(0), batch(1)), staged(1, 0, false));
    assert_eq!(replica.add(2, batch(1)), staged(2, 0, false));
    assert_eq!(replica.stage(3, at_end(0), batch(1)), LOCKED);
    assert_eq!(replica.stage(3, on_key(7), batch(1)), LOCKED);
    assert_eq!(replica.publish(2, 2), LOCKED);
    assert_eq!(replica.append(9, 10), Outcome::Rejected(Rejection::Locked));
    assert_eq!(replica.append(0, 0), appended(0, 5));
    assert_eq!(replica.publish(1, 1), published(1, false));
    assert_eq!(replica.publish(2, 2), published(2, false));
    assert_eq!(
        replica.stage(3, at_end(0), batch(1)),
        StepOutcome::Rejected(Rejection::StaleCondition)
    );
}

#[test]
fn a_locked_key_stops_only_writes_that_were_not_checked_against_it() {
    let mut replica = Replica::default();
    replica.stage(1, on_key(7), batch(1));
    replica.stage(2, on_key(8), batch(1));
    assert_eq!(replica.stage(3, on_key(7), batch(1)), LOCKED);
    assert_eq!(replica.stage(3, at_end(0), batch(1)), LOCKED);
    assert_eq!(replica.append(1, 10), Outcome::Rejected(Rejection::Locked));
    assert_eq!(replica.append(2, 10), appended(0, 5));
    assert_eq!(replica.publish(2, 2), published(1, false));
    let stale = StageGuard {
        checked_end_offset: Some(1),
        ..on_key(8)
    };
    assert_eq!(
        replica.stage(3, stale, batch(1)),
        StepOutcome::Rejected(Rejection::StaleCondition)
    );
}

#[test]
fn sequences_advance_at_staging_and_survive_a_drop() {
    let mut replica = Replica::default();
    replica.add(1, two_of_kafka(1, 0));
    assert_eq!(replica.add(1, two_of_kafka(1, 2)), staged(1, 2, false));
    replica.abort(1);
    let next_is = |expected_sequence| {
        StepOutcome::Rejected(Rejection::SequenceOutOfOrder { expected_sequence })
    };
    assert_eq!(replica.add(1, two_of_kafka(1, 2)), next_is(4));
    assert_eq!(replica.add(2, two_of_kafka(1, 4)), staged(4, 0, false));
    assert_eq!(replica.add(2, two_of_kafka(1, 4)), staged(4, 0, true));
    assert_eq!(replica.add(2, two_of_kafka(1, 2)), next_is(6));
    let fenced = Rejection::Fenced { current_epoch: 1 };
    assert_eq!(
        replica.add(2, two_of_kafka(0, 0)),
        StepOutcome::Rejected(fenced)
    );
    replica.assert_restores();
}

#[test]
fn a_publish_that_knows_only_a_part_of_its_stage_is_rejected() {
    let mut replica = Replica::default();
    replica.add(1, two_of_kafka(1, 0));
    let behind = replica.partition.clone();
    replica.add(1, two_of_kafka(1, 2));
    let outcome = replica.step(|it, _| it.publish(&behind, id(1), 0));
    assert_eq!(outcome, StepOutcome::Rejected(Rejection::StaleCondition));
    assert_eq!(replica.publish(1, 0), published(0, false));
    assert_eq!(replica.partition.next_offset(), Offset(4));
}

#[test]
fn a_full_stage_leaves_room_for_others() {
    let mut replica = Replica::default();
    let batches = vec![(batch(1), 10); STAGE_BATCHES_MAX];
    replica.step(|it, _| it.stage(id(1), StageGuard::default(), batches));
    let outcome = replica.add(1, two_of_kafka(1, 0));
    assert!(matches!(
        outcome,
        StepOutcome::Rejected(Rejection::StagesFull { .. })
    ));
    assert_eq!(replica.add(2, two_of_kafka(1, 0)), staged(3, 0, false));
}

#[test]
fn open_bytes_have_a_limit_and_aborted_ones_count_in_the_size() {
    let (mut replica, most) = (Replica::default(), STAGE_BYTES_MAX as u64);
    for (of, bytes, fits) in [
        (1, most + 1, false),
        (1, most, true),
        (2, most, true),
        (3, 1, false),
    ] {
        let batches = [(batch(1), bytes)];
        let outcome = replica.step(|it, _| it.stage(id(of), StageGuard::default(), batches));
        assert_eq!(matches!(outcome, StepOutcome::Staged { .. }), fits);
    }
    assert_eq!(replica.partition.end_bytes(), most + 2);
    replica.abort(1);
    replica.abort(1);
    assert_eq!(replica.partition.end_bytes(), 2 * most + 2);
    assert_eq!(replica.partition.stage_counts().bytes, most);
    replica.assert_restores();
}

#[test]
fn many_publishes_keep_the_receipts_of_other_homes_and_hold_little_of_the_log() {
    let (mut replica, count) = (Replica::default(), RECEIPTS_MAX as u64 + 1);
    for of in 0..count {
        replica.add(of, batch(1));
        replica.publish(of, of + 1);
    }
    assert_eq!(replica.publish(0, 1), published(0, true));
    assert_eq!(replica.publish(1, 2), StepOutcome::Absent);
    replica.assert_restores();
    for start in 0..count {
        replica.apply((trim_command(start.cast_signed()), Vec::new()));
        let needed = 2 * start + 1;
        assert!((needed.saturating_sub(2 * count / 16)..=needed).contains(&replica.floor()));
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 24, rng_seed: RngSeed::Fixed(59), ..ProptestConfig::default() })]

    #[test]
    fn the_floor_passes_no_stage_that_is_open_or_has_visible_records(
        steps in vec((0..16, 0..4_u64), 0..600),
    ) {
        let (mut replica, mut open, mut visible) = (Replica::default(), BTreeMap::new(), Vec::new());
        for (choice, of) in steps {
            match choice {
                0..6 => {
                    replica.add(of, batch(2));
                    open.entry(of).or_insert(replica.index);
                }
                6..13 => {
                    replica.publish(of, 0);
                    let end = replica.partition.next_offset();
                    visible.extend(open.remove(&of).map(|index| (end, index)));
                }
                13 => prop_assert_eq!(replica.abort(of) == StepOutcome::Dropped, open.remove(&of).is_some()),
                _ => {
                    let start = replica.partition.log_start().0 + of / 2;
                    replica.apply((trim_command(start.cast_signed()), Vec::new()));
                }
            }
            visible.retain(|(end, _)| *end > replica.partition.log_start());
            match open.values().chain(visible.iter().map(|(_, index)| index)).min() {
                Some(needed) => prop_assert!(replica.floor() <= *needed),
                None => prop_assert_eq!(replica.floor(), u64::MAX),
            }
            replica.assert_restores();
        }
    }
}
