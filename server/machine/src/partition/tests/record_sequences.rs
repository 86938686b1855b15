//! Sessions whose sequences count records.

use kelda_proto::internal::v1::RecordSequence;
use proptest::{collection::vec, prelude::*};

use super::*;

const WRAP: i64 = 1 << 31;

fn counted(epoch: i32, sequence: i64, count: u32, is_oldest: bool) -> BatchHeader {
    let stamp = SessionStamp {
        id: "a".to_owned(),
        epoch,
        sequence: sequence % WRAP,
        owner: 0,
        records: Some(RecordSequence { count, is_oldest }),
    };
    BatchHeader {
        session: Some(stamp),
        ..batch(count)
    }
}

#[test]
fn only_records_that_are_in_the_log_are_called_a_repeat() {
    let mut partition = Partition::new();
    let rejected = Outcome::Rejected;
    for (batch, outcome) in [
        (
            counted(0, 10, 5, false),
            rejected(Rejection::UnknownSession),
        ),
        (counted(0, 10, 5, true), appended(0, 1)),
        (counted(0, 0, 10, true), out_of_order(15)),
        (counted(0, 10, 4, true), out_of_order(15)),
        (counted(0, 10, 6, true), out_of_order(15)),
        (counted(0, 16, 1, true), out_of_order(15)),
        (stamped("a", 1, 0), rejected(Rejection::NotOwned)),
        (counted(1, 15, 1, true), out_of_order(0)),
        (counted(1, 0, 2, false), appended(5, 1)),
        (
            counted(0, 15, 1, true),
            rejected(Rejection::Fenced { current_epoch: 1 }),
        ),
    ] {
        assert_eq!(
            append(&mut partition, 1, batch.clone()),
            outcome,
            "{batch:?}"
        );
    }
}

#[test]
fn a_producer_goes_on_after_idle_days() {
    let mut partition = Partition::new();
    append(&mut partition, 0, counted(0, 0, 3, false));
    for hour in 1..=48 {
        append(&mut partition, hour * ACTIVE_STEP_MAX_MS, batch(1));
    }
    assert_eq!(partition.session_count(), 0);
    let now_ms = partition.append_time_ms();
    let outcome = append(&mut partition, now_ms, counted(0, 3, 1, true));
    assert_eq!(outcome, appended(51, now_ms));
}

#[test]
fn stored_sequences_must_fit_the_records() {
    let mut partition = Partition::new();
    append(&mut partition, 0, counted(0, 7, 3, true));
    for (first, last) in [(7, 8), (7, 10), (7, i64::MAX), (i64::MIN, 9)] {
        let mut snapshot = partition.snapshot();
        let session = snapshot.sessions.get_mut("a").unwrap();
        (session.first_sequence, session.last_sequence) = (Some(first), last);
        assert!(
            Partition::from_snapshot(snapshot).is_err(),
            "{first} to {last}"
        );
    }
}

proptest! {
    #[test]
    fn batches_that_come_in_any_order_and_many_times_are_stored_once_and_in_order(
        first in prop_oneof![Just(0), WRAP - 60..WRAP, 0..WRAP],
        counts in vec(1..5_u32, 200),
        // How far each arrival is from the oldest batch that is not stored.
        steps in vec(prop_oneof![4 => Just(0), 2 => -5..5_isize, 1 => -50..0_isize], 1..150),
    ) {
        let offset_of = |at: usize| i64::from(counts[..at].iter().sum::<u32>());
        let (mut partition, mut stored) = (Partition::new(), 0_usize);
        for step in steps {
            let at = stored.saturating_add_signed(step);
            let (base_offset, record_count) = (offset_of(at), counts[at]);
            // A partition cannot tell the wrap of an unknown producer from its start.
            if stored == 0 && first + base_offset == WRAP {
                continue;
            }
            let next = first + offset_of(stored);
            let expected = match stored.checked_sub(at) {
                Some(0) => appended(base_offset.cast_unsigned(), 1),
                Some(1..=SESSION_RECENT_MAX) => {
                    Outcome::duplicate(RecentAppend { base_offset, record_count, append_time_ms: 1 })
                }
                Some(_) => {
                    let last_sequence = (next - 1) % WRAP;
                    Outcome::Rejected(Rejection::DuplicateForgotten { last_sequence })
                }
                None if stored == 0 => Outcome::Rejected(Rejection::UnknownSession),
                None => out_of_order(next % WRAP),
            };
            let batch = counted(0, first + base_offset, record_count, at <= stored);
            prop_assert_eq!(append(&mut partition, 1, batch), expected);
            stored += usize::from(at == stored);
            prop_assert_eq!(&Partition::from_snapshot(partition.snapshot()).unwrap(), &partition);
        }
    }
}
