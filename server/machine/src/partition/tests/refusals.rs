//! A refused write is never stored later, and its bytes are not those of records.

use kelda_proto::internal::v1::{IdempotencyStamp, StageGuard, TransactionId};
use proptest::{collection::vec, prelude::*};

use super::*;
use crate::partition::stages::StepEntry;

const REFUSED: Outcome = Outcome::Rejected(Rejection::Refused { revision: None });
const IF_ABSENT: i64 = -1;

/// Each entry is followed by a restart from a snapshot.
fn apply(partition: &mut Partition, mut command: PartitionCommand, bytes: &[u64]) -> Effects {
    if let Some(Command::Append(append)) = &mut command.command {
        append.notes_refusals = true;
    }
    let effects = partition.apply(LogIndex(1), &command, bytes);
    *partition = Partition::from_snapshot(partition.snapshot()).unwrap();
    effects
}

fn send(partition: &mut Partition, batch: BatchHeader) -> Outcome {
    apply(partition, command(1, vec![batch]), &[10]).outcomes[0]
}

fn identities() -> [BatchHeader; 2] {
    let keyed = BatchHeader {
        idempotency: Some(IdempotencyStamp::default()),
        ..batch(1)
    };
    [stamped("writer", 3, 0), keyed]
}

fn put(identity: &BatchHeader, condition: i64) -> BatchHeader {
    BatchHeader {
        key_condition: Some(condition),
        ..identity.clone()
    }
}

fn refusal(identity: &BatchHeader) -> BatchHeader {
    BatchHeader {
        is_refused: true,
        record_count: 0,
        ..put(identity, IF_ABSENT)
    }
}

#[test]
fn a_refusal_keeps_out_the_same_write_only_and_yields_to_a_stored_one() {
    for identity in identities() {
        let partition = &mut Partition::new();
        assert_eq!(send(partition, refusal(&identity)), REFUSED);
        assert_eq!(send(partition, put(&identity, IF_ABSENT)), REFUSED);
        assert_eq!(send(partition, put(&identity, -5)), appended(0, 1));
        let repeat = send(partition, refusal(&identity));
        assert!(matches!(repeat, Outcome::Duplicate { .. }), "{repeat:?}");
    }
}

#[test]
fn a_late_attempt_hears_of_the_revision_that_the_refusal_has_found() {
    for identity in identities() {
        let partition = &mut Partition::new();
        let refusal = BatchHeader {
            found_revision: Some(0),
            ..refusal(&identity)
        };
        let revision = Some(Offset(0));
        let expected = Outcome::Rejected(Rejection::Refused { revision });
        for attempt in [
            refusal,
            put(&identity, IF_ABSENT),
            put(&identity, IF_ABSENT),
        ] {
            assert_eq!(send(partition, attempt), expected);
        }
    }
}

#[test]
fn the_next_refusal_of_a_writer_keeps_the_last_one_in_force() {
    let (partition, writer) = (&mut Partition::new(), |epoch| stamped("writer", epoch, 0));
    for epoch in [1, 2, 1] {
        assert_eq!(send(partition, refusal(&writer(epoch))), REFUSED);
    }
    let fenced = Outcome::Rejected(Rejection::Fenced { current_epoch: 2 });
    for (epoch, expected) in [(1, fenced), (2, REFUSED), (3, appended(0, 1))] {
        assert_eq!(send(partition, put(&writer(epoch), IF_ABSENT)), expected);
    }
}

#[test]
fn an_offset_that_was_expected_too_early_stays_refused() {
    for identity in identities() {
        let partition = &mut Partition::new();
        let expecting = |offset| BatchHeader {
            expected_offset: Some(offset),
            ..identity.clone()
        };
        let next_offset = Offset(0);
        let early = Outcome::Rejected(Rejection::UnexpectedOffset { next_offset });
        assert_eq!(send(partition, expecting(1)), early);
        send(partition, batch(1));
        assert_eq!(send(partition, expecting(1)), REFUSED);
        send(partition, batch(1));
        assert_eq!(send(partition, expecting(2)), appended(2, 1));
    }
}

#[test]
fn duplicates_count_as_refused_until_a_trim_passes_them() {
    let partition = &mut Partition::new();
    for _ in 0..3 {
        send(partition, stamped("till", 0, 0));
    }
    let bytes = 2 * (10 + refused::HEAD_BYTES);
    assert_eq!(
        (partition.refused_bytes(), partition.end_bytes()),
        (bytes, 10)
    );
    apply(partition, trim_command(1), &[]);
    assert_eq!(partition.refused_bytes(), 0);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn aborted_bytes_take_no_record_out_of_the_last_bytes(
        aborted in vec(prop_oneof![Just(0_u64), 1..1000_u64], 1..200),
        wanted in 1..200_u64,
    ) {
        let (partition, mut ends) = (&mut Partition::new(), Vec::new());
        for bytes in &aborted {
            send(partition, batch(1));
            ends.push(partition.end_bytes());
            let (id, mut entry) = (TransactionId::default(), StepEntry::new(1, None));
            entry.stage(id, StageGuard::default(), [(batch(1), *bytes)]);
            entry.drop_stage(id);
            let (command, parts) = entry.finish();
            apply(partition, command, &parts);
        }
        let start = partition.start_of_last_bytes(partition.end_bytes(), 10 * wanted);
        let kept = ends.iter().filter(|it| **it > start).count();
        let least = ends.len().min(wanted as usize);
        prop_assert!((least..=least + ends.len() / 8).contains(&kept), "{kept}");
        prop_assert_eq!(partition.refused_bytes(), aborted.iter().sum::<u64>());
    }
}
