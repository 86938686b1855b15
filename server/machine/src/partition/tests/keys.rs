//! Idempotency keys.

use std::collections::BTreeMap;

use kelda_proto::internal::v1::{IdempotencyStamp, IdempotencyState};
use kelda_proto::limits::{IDEMPOTENCY_WINDOW_MS, PARTITION_IDEMPOTENCY_KEYS_MAX as KEYS_MAX};
use proptest::{collection::vec, option::weighted, prelude::*};
use prost::Message as _;

use super::*;
use crate::partition::idempotency::{KEY_BYTES, kept_ms, step_max_ms};
use crate::partition::keys::EXPIRED_AT_ONCE;
use crate::protocol;

const STEP_MAX_MS: i64 = step_max_ms(IDEMPOTENCY_WINDOW_MS);
const KEPT_MS: i64 = kept_ms(IDEMPOTENCY_WINDOW_MS);

pub(super) fn stamp(key: u64) -> IdempotencyStamp {
    IdempotencyStamp {
        key_high: key / 2,
        key_low: key % 2,
        fingerprint: 0,
        partition_count: 1,
        ..IdempotencyStamp::default()
    }
}

pub(super) fn keyed(key: u64) -> BatchHeader {
    BatchHeader {
        idempotency: Some(stamp(key)),
        ..batch(1)
    }
}

pub(super) fn apply(partition: &mut Partition, time_ms: i64, batches: Vec<BatchHeader>) -> Effects {
    let bytes = vec![10; batches.len()];
    partition.apply(LogIndex(1), &command(time_ms, batches), &bytes)
}

pub(super) fn is_repeat(outcome: Outcome) -> bool {
    matches!(outcome, Outcome::Duplicate { .. })
}

#[test]
fn a_key_lasts_for_the_window_although_the_clock_jumps() {
    let mut partition = Partition::new();
    append(&mut partition, 0, keyed(7));
    let jump = 1 << 50;
    for passed in (0..=IDEMPOTENCY_WINDOW_MS).step_by(1000) {
        assert!(is_repeat(append(&mut partition, jump + passed, keyed(7))));
    }
    let late = jump + IDEMPOTENCY_WINDOW_MS + 1;
    assert_eq!(append(&mut partition, late, keyed(7)), appended(1, late));
}

#[test]
fn a_repeat_has_the_same_plain_or_canonical_fingerprint() {
    let hashed = |(fingerprint, canonical_fingerprint)| BatchHeader {
        idempotency: Some(IdempotencyStamp {
            fingerprint,
            canonical_fingerprint,
            ..stamp(7)
        }),
        ..batch(1)
    };
    for (first, second, is_same) in [
        ((1, 9), (2, 9), true),
        ((1, 9), (9, 0), true),
        ((9, 0), (2, 9), true),
        // One of the two has come through a node of release 0.3.
        ((1, 0), (1, 9), true),
        ((1, 9), (1, 0), true),
        ((1, 0), (2, 0), false),
        ((1, 8), (2, 9), false),
    ] {
        let mut partition = Partition::new();
        append(&mut partition, 0, hashed(first));
        let outcome = append(&mut partition, 0, hashed(second));
        assert_eq!(is_repeat(outcome), is_same, "{first:?} {second:?}");
    }
}

#[test]
fn a_full_partition_refuses_only_new_keys_and_frees_old_ones_in_steps() {
    let mut partition = Partition::new();
    let limit = u64::from(KEYS_MAX);
    for first in (0..limit).step_by(1000) {
        let effects = apply(
            &mut partition,
            0,
            (first..first + 1000).map(keyed).collect(),
        );
        assert_eq!(effects.key_rows.len(), 1000, "only new keys are written");
    }
    let full = Outcome::Rejected(Rejection::TooManyKeys { limit: KEYS_MAX });
    for time_ms in (0..=KEPT_MS).step_by(10_000) {
        assert_eq!(append(&mut partition, time_ms, keyed(limit)), full);
        assert!(is_repeat(append(&mut partition, time_ms, keyed(0))));
    }
    assert_eq!(
        append(&mut partition, KEPT_MS, batch(1)),
        appended(limit, KEPT_MS)
    );
    assert!(!partition.is_key_expiry_due(KEPT_MS));
    let effects = apply(&mut partition, KEPT_MS + 1, vec![keyed(limit)]);
    assert_eq!(effects.outcomes, [appended(limit + 1, KEPT_MS + 1)]);
    assert_eq!(effects.key_rows.len(), EXPIRED_AT_ONCE + 2);
    assert!(partition.is_key_expiry_due(KEPT_MS + 1));
}

#[test]
fn an_idle_partition_asks_for_appends_until_its_keys_are_gone() {
    let mut partition = Partition::new();
    append(&mut partition, 0, keyed(7));
    for time_ms in (1..=6).map(|step| step * STEP_MAX_MS) {
        assert!(partition.is_key_expiry_due(time_ms));
        apply(&mut partition, time_ms, Vec::new());
        assert!(!partition.is_key_expiry_due(time_ms));
    }
    assert_eq!(partition.idempotency_bytes(), 0);
    assert!(!partition.is_key_expiry_due(i64::MAX));
}

#[test]
fn nodes_of_the_first_protocol_version_see_nothing_of_keys() {
    let with_key = command(1, vec![keyed(7)]);
    assert_eq!(
        protocol::check(&with_key, protocol::FIRST),
        Err(protocol::SECOND)
    );
    let mut partition = Partition::new();
    append(&mut partition, 1000, batch(1));
    assert_eq!(partition.state().idempotency_clock_ms, 0);
}

#[test]
fn stored_keys_that_contradict_their_partition_are_refused() {
    let mut partition = Partition::new();
    append(&mut partition, 0, keyed(7));
    let changes: [fn(&mut Vec<IdempotencyState>); 7] = [
        |keys| keys[0].stamp = None,
        |keys| keys[0].clock_ms = 1,
        |keys| keys[0].clock_ms = -1,
        |keys| keys[0].append.as_mut().unwrap().base_offset = 1,
        |keys| keys[0].append.as_mut().unwrap().base_offset = -1,
        |keys| keys[0].append.as_mut().unwrap().record_count = 0,
        |keys| keys.push(keys[0]),
    ];
    for (number, change) in changes.iter().enumerate() {
        let mut snapshot = partition.snapshot();
        change(&mut snapshot.idempotency_keys);
        assert!(Partition::from_snapshot(snapshot).is_err(), "{number}");
    }
}

/// The rules, on a plain list.
#[derive(Default)]
struct Model {
    time_ms: i64,
    end: u64,
    /// Each with its age, and the answer to a repeat once it has records.
    keys: Vec<(IdempotencyStamp, i64, Option<Outcome>)>,
}

impl Model {
    fn pass(&mut self, step_ms: i64) {
        self.time_ms += step_ms;
        self.keys.retain_mut(|(_, age_ms, _)| {
            *age_ms += step_ms.min(30_000);
            *age_ms <= 150_000
        });
    }

    fn append(&mut self, batch: &BatchHeader) -> Result<Outcome, Rejection> {
        let (stamp, record_count) = (batch.idempotency.unwrap(), batch.record_count);
        let is_same =
            |it: IdempotencyStamp| (it.key_high, it.key_low) == (stamp.key_high, stamp.key_low);
        let limit = batch.idempotency_keys_max.unwrap_or(KEYS_MAX);
        match self.keys.iter().copied().find(|it| is_same(it.0)) {
            Some((first, ..)) if first.fingerprint != stamp.fingerprint => {
                return Err(Rejection::KeyReused);
            }
            Some((first, ..)) if first != stamp => {
                let partition_count = first.partition_count;
                return Err(Rejection::OtherPartitionCount { partition_count });
            }
            Some((.., Some(repeat))) if record_count > 0 => return Ok(repeat),
            None if self.keys.len() >= limit as usize => {
                return Err(Rejection::TooManyKeys { limit });
            }
            None if record_count == 0 => self.keys.push((stamp, 0, None)),
            _ => {}
        }
        if record_count == 0 {
            return Ok(Outcome::Claimed);
        }
        let (base_offset, append_time_ms) = (Offset(self.end), self.time_ms);
        if batch
            .expected_offset
            .is_some_and(|it| it.cast_unsigned() != self.end)
        {
            return Err(Rejection::UnexpectedOffset {
                next_offset: base_offset,
            });
        }
        let repeat = Outcome::Duplicate {
            base_offset,
            record_count,
            append_time_ms,
        };
        self.keys.retain(|it| !is_same(it.0));
        self.keys.push((stamp, 0, Some(repeat)));
        self.end += u64::from(record_count);
        Ok(appended(base_offset.0, append_time_ms))
    }
}

pub(super) fn any_batch() -> impl Strategy<Value = BatchHeader> {
    let stamps =
        (0..6_u64, 0..6_u64, 0..6_u32).prop_map(|(key, content, count)| IdempotencyStamp {
            fingerprint: content / 5,
            partition_count: 1 + count / 5,
            ..stamp(key)
        });
    let fields = (
        stamps,
        0..3_u32,
        weighted(0.2, 0..4_i64),
        weighted(0.2, 0..5_u32),
    );
    fields.prop_map(|(stamp, records, expected_offset, keys_max)| BatchHeader {
        idempotency: Some(stamp),
        expected_offset,
        idempotency_keys_max: keys_max,
        ..batch(records)
    })
}

proptest! {
    #[test]
    fn keys_follow_the_model_and_survive_trims_restarts_and_snapshots(
        entries in vec((0..5_i64, vec(any_batch(), 0..4), any::<bool>()), 1..40),
    ) {
        let (mut partition, mut model) = (Partition::new(), Model::default());
        let mut rows = BTreeMap::new();
        for (step, batches, trims) in entries {
            model.pass(step * 10_000);
            let expected = batches.iter().map(|it| model.append(it).unwrap_or_else(Outcome::Rejected));
            let expected: Vec<_> = expected.collect();
            let effects = apply(&mut partition, model.time_ms, batches);
            if trims {
                partition.apply(LogIndex(1), &trim_command(i64::MAX), &[]);
            }
            prop_assert_eq!(effects.outcomes, expected);
            prop_assert_eq!(partition.next_offset().0, model.end);
            prop_assert_eq!(partition.idempotency_bytes(), model.keys.len() as u64 * KEY_BYTES);

            rows.extend(effects.key_rows);
            rows.retain(|_, row| row.is_some());
            prop_assert_eq!(&rows, &partition.idempotency_rows().collect::<BTreeMap<_, _>>());
            let keys = rows.values().flatten().map(|row| IdempotencyState::decode(&row[..]).unwrap());
            let restarted = Partition::restore(partition.state(), []).unwrap().with_idempotency_keys(keys);
            prop_assert_eq!(restarted.as_ref(), Ok(&partition));
            let installed = Partition::from_snapshot(partition.snapshot());
            prop_assert_eq!(installed.as_ref(), Ok(&partition));
        }
    }
}
