//! Examples of the rules. `tests/system/tiering/model/` runs them at random, with real objects.

use kelda_proto::internal::v1::{
    BatchHeader, PartitionCommand, PartitionState, StageGuard, TierCommand, TransactionId,
    partition_command::{Carry, StartPass},
    tier_command::{Action, Lost},
};

use super::*;
use crate::partition::{LogPosition, stages::StepEntry};

fn segment(start_offset: u64, end_offset: u64) -> TierObject {
    TierObject {
        start_offset,
        end_offset,
        start_bytes: 10 * start_offset,
        end_bytes: 10 * end_offset,
        ..TierObject::default()
    }
}

/// Returns whether the action has changed a row.
fn change(partition: &mut Partition, action: Action) -> bool {
    let action = Some(action);
    !partition
        .apply_tier(&TierCommand { action })
        .tier_rows
        .is_empty()
}

fn add(partition: &mut Partition, start: u64, end: u64) -> bool {
    change(partition, Action::AddSegment(segment(start, end)))
}

/// It has 100 records of 10 bytes, and so many segments of 10 records.
fn uploaded(count: u64) -> Partition {
    let state = PartitionState {
        next_offset: 100,
        end_bytes: 1000,
        ..PartitionState::default()
    };
    let mut partition = Partition::restore(state, []).unwrap();
    assert!((0..count).all(|at| add(&mut partition, 10 * at, 10 * at + 10)));
    partition
}

#[test]
fn a_segment_must_continue_the_uploaded_or_the_trimmed_records() {
    for (log_start, start, end, is_added) in [
        (0, 10, 20, true),
        (0, 0, 10, false),
        (0, 5, 20, false),
        (0, 11, 20, false),
        (0, 10, 10, false),
        (0, 10, 101, false),
        (15, 10, 20, true),
        (15, 15, 20, true),
        (15, 16, 20, false),
        (20, 10, 20, false),
    ] {
        let mut partition = uploaded(1);
        partition.trim(log_start);
        assert_eq!(
            add(&mut partition, start, end),
            is_added,
            "{log_start}, {start}..{end}"
        );
    }
}

#[test]
fn a_page_replaces_the_oldest_segments_also_after_a_trim_into_them() {
    let mut partition = uploaded(4);
    let [page, later] =
        [0..3, 2..4].map(|it| page_of(&partition.tier_objects()[it], 0, 7, 1).unwrap());
    partition.trim(15);
    assert!(!change(&mut partition, Action::AddPage(later)));
    assert!(change(&mut partition, Action::AddPage(page)));
    assert!(!change(&mut partition, Action::AddPage(later)));
    assert_eq!(partition.tier_objects(), [page, segment(30, 40)]);
    assert_eq!(partition.tier().bytes, 250);
    let judge = |object: TierObject| partition.sweep(0).judge(&Found::from(&object));
    assert_eq!(judge(segment(0, 10)), Verdict::Delete);
    assert_eq!(judge(segment(10, 20)), Verdict::AskPage(page));
    assert_eq!(judge(later), Verdict::Delete);
}

#[test]
fn a_sweep_spares_unlisted_objects_of_other_generations() {
    let mut partition = uploaded(2);
    partition.trim(10);
    let deleted = |start, end| {
        [0, 1, 2].map(|generation| {
            let found = Found {
                generation,
                ..Found::from(&segment(start, end))
            };
            partition.sweep(1).judge(&found) == Verdict::Delete
        })
    };
    assert_eq!(deleted(10, 15), [false, true, false]);
    assert_eq!(deleted(0, 10), [true, true, false]);
}

#[test]
fn a_loss_spares_the_uploaded_records_and_the_objects_of_the_old_log() {
    let mut partition = uploaded(1);
    let lost = Lost {
        start_offset: 0,
        end_offset: 30,
        end_bytes: 300,
    };
    change(&mut partition, Action::SkipLost(lost));
    assert_eq!(partition.upload_from(), Offset(30));
    assert_eq!(partition.tier_objects(), [segment(0, 10)]);
    let unlisted = Found::from(&segment(10, 30));
    assert_eq!(partition.sweep(1).judge(&unlisted), Verdict::Keep);
}

#[test]
fn the_first_segment_or_the_first_base_excludes_the_other() {
    for (count, carried, is_added) in [(0, 50, false), (0, 20, true), (1, 50, true)] {
        let mut partition = uploaded(count);
        let start = StartPass {
            number: 1,
            end_offset: 50,
            ..Default::default()
        };
        partition.start_pass(LogIndex(1), &start);
        assert_eq!(partition.pass().is_some(), count == 0);
        let carry = Carry {
            pass: 1,
            end_offset: carried,
            ..Carry::default()
        };
        partition.carry(LogIndex(2), &carry, &[1]);
        assert_eq!(add(&mut partition, 10 * count, 30), is_added);
        assert_eq!(partition.base().or(partition.pass()).is_none(), is_added);
    }
}

#[test]
fn descriptions_that_contradict_the_state_are_refused() {
    for objects in [vec![segment(0, 21)], vec![segment(0, 11), segment(10, 20)]] {
        assert!(uploaded(2).with_tier_objects(objects).is_err());
    }
}

#[test]
fn a_long_history_of_transactions_holds_no_entry_before_the_local_start() {
    let mut partition = Partition::new();
    let apply =
        |partition: &mut Partition, index, (command, parts): (PartitionCommand, Vec<u64>)| {
            partition.apply(LogIndex(index), &command, &parts);
        };
    for number in 0..500 {
        let id = TransactionId {
            home: 1,
            tenure: 1,
            number,
        };
        let batch = BatchHeader {
            record_count: 1,
            ..BatchHeader::default()
        };
        let [mut stage, mut publish] = [(); 2].map(|()| StepEntry::<u64>::new(1, None));
        stage.stage(id, StageGuard::default(), [(batch, 10)]);
        apply(&mut partition, 2 * number, stage.finish());
        publish.publish(&partition, id, 0);
        apply(&mut partition, 2 * number + 1, publish.finish());
        assert!(add(&mut partition, number, number + 1));
        change(&mut partition, Action::LocalStartOffset(number));
        let released = LogPosition {
            index: LogIndex(0),
            offset: Offset(number),
        };
        assert_eq!(partition.keep_from(released).index, LogIndex(2 * number));
    }
    // A replica that has not seen the store keeps all.
    let nothing = LogPosition::default();
    assert_eq!(partition.keep_from(nothing), nothing);
}
