//! Late copies of batches that a newer schema has refused.

use kelda_proto::internal::v1::IdempotencyStamp;

use super::*;
use crate::partition::fence::FENCE_MS;

const STALE: Outcome = Outcome::Rejected(Rejection::StaleSchema);

fn checked(schema_revision: u64, sequence: i64) -> BatchHeader {
    BatchHeader {
        schema_revision,
        ..stamped("till", 0, sequence)
    }
}

fn probed(schema_revision: u64) -> Partition {
    let mut partition = Partition::new();
    let probe = BatchHeader {
        expected_offset: Some(PROBE_OFFSET),
        ..checked(schema_revision, 0)
    };
    append(&mut partition, 1, probe);
    Partition::from_snapshot(partition.snapshot()).unwrap()
}

#[test]
fn after_a_probe_an_older_schema_takes_neither_a_sequence_nor_a_key() {
    let mut partition = probed(2);
    let keyed = |record_count| BatchHeader {
        idempotency: Some(IdempotencyStamp::default()),
        ..batch(record_count)
    };
    for late in [checked(0, 0), checked(1, 0), keyed(0), keyed(1)] {
        assert_eq!(append(&mut partition, 1, late), STALE);
    }
    // Only a probe raises the fence, and a batch that cannot be repeated passes it.
    for (offset, next) in (0..).zip([checked(3, 0), checked(2, 1), batch(1)]) {
        assert_eq!(append(&mut partition, 1, next), appended(offset, 1));
    }
}

#[test]
fn a_fence_ends_and_a_topic_without_a_schema_has_none() {
    let (mut partition, end_ms) = (probed(2), 1 + FENCE_MS);
    assert_eq!(append(&mut partition, end_ms, checked(1, 0)), STALE);
    let outcome = append(&mut partition, end_ms + 1, checked(1, 0));
    assert_eq!(outcome, appended(0, end_ms + 1));
    assert_eq!(probed(0).state().schema_fence, None);
}
