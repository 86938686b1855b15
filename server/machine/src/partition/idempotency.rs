//! The idempotency keys of a partition (ADR 0046). A key leaves only by its age: a full partition refuses new ones.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use kelda_proto::internal::v1::{
    BatchHeader, IdempotencyStamp, IdempotencyState, PartitionState, RecentAppend,
};
use kelda_proto::limits::{IDEMPOTENCY_WINDOW_MS, PARTITION_IDEMPOTENCY_KEYS_MAX};
use prost::Message as _;

use super::{Outcome, Partition, Rejection};
use crate::{Invalid, ensure};

/// First byte of the key of their rows. The key of a session is UTF-8, which never has it.
pub const ROW_PREFIX: &[u8] = &[0xfe];
/// Memory of a key, about.
pub const KEY_BYTES: u64 = 128;
/// The most that one step of a leader's clock adds to the age of keys.
pub(super) const STEP_MAX_MS: i64 = 30_000;
/// One step more than the window, so that the window holds when a clock jumps, or a new leader's clock is ahead.
pub(super) const KEPT_MS: i64 = IDEMPOTENCY_WINDOW_MS + STEP_MAX_MS;
/// An entry forgets at most so many keys more than it has batches, so that no append pays for a whole burst.
pub(super) const EXPIRED_AT_ONCE: usize = 1024;

// A thousand requests a second, each with a claim and a batch.
const _: () = assert!(PARTITION_IDEMPOTENCY_KEYS_MAX as i64 >= 2 * KEPT_MS);

/// A stored row with an `IdempotencyState`; `None` deletes it.
pub type Row = (Bytes, Option<Bytes>);

type Key = (u64, u64);

/// Every key of a partition, and the order in which they expire.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Keys {
    by_key: BTreeMap<Key, Request>,
    by_age: BTreeSet<(i64, Key)>,
}

/// An `IdempotencyState` in half of its memory.
#[derive(Clone, Copy, Debug, PartialEq)]
struct Request {
    fingerprint: u64,
    partition_count: u32,
    clock_ms: i64,
    /// 0 for a claim.
    record_count: u32,
    base_offset: i64,
    append_time_ms: i64,
}

impl Partition {
    /// Takes over stored keys, after [`Partition::restore`].
    ///
    /// # Errors
    /// If they contradict the state or each other.
    pub fn with_idempotency_keys(
        mut self,
        stored: impl IntoIterator<Item = IdempotencyState>,
    ) -> Result<Self, Invalid> {
        for key in stored {
            let stamp = key
                .stamp
                .ok_or(Invalid("idempotency key without a stamp"))?;
            ensure(
                fits(&self.state, &key),
                "idempotency key does not fit its partition",
            )?;
            ensure(
                self.keys.by_key.len() < PARTITION_IDEMPOTENCY_KEYS_MAX as usize,
                "too many idempotency keys",
            )?;
            let request = Request::new(&stamp, key.clock_ms, key.append);
            let before = self.keys.insert(key_of(&stamp), request);
            ensure(before.is_none(), "two equal idempotency keys")?;
        }
        Ok(self)
    }

    /// The outcome of a batch whose key already decides it. Such a batch need not go through the log.
    pub fn known_outcome(&self, stamp: &IdempotencyStamp, record_count: u32) -> Option<Outcome> {
        let first = self.keys.by_key.get(&key_of(stamp))?;
        let partition_count = first.partition_count;
        if first.fingerprint != stamp.fingerprint {
            Some(Outcome::Rejected(Rejection::KeyReused))
        } else if partition_count != stamp.partition_count {
            Some(Outcome::Rejected(Rejection::OtherPartitionCount {
                partition_count,
            }))
        } else if record_count == 0 {
            Some(Outcome::Claimed)
        } else {
            first.append().map(Outcome::duplicate)
        }
    }

    /// Memory that the idempotency keys take, about.
    pub fn idempotency_bytes(&self) -> u64 {
        self.keys.by_key.len() as u64 * KEY_BYTES
    }

    /// The rows of all idempotency keys.
    pub fn idempotency_rows(&self) -> impl Iterator<Item = Row> {
        self.keys
            .by_key
            .iter()
            .map(|(key, request)| request.row(*key))
    }

    /// Whether the keys need an append without batches: they age and expire only with appends.
    pub fn is_key_expiry_due(&self, now_ms: i64) -> bool {
        let is_idle = now_ms.saturating_sub(self.state.append_time_ms) >= STEP_MAX_MS / 2;
        (is_idle && !self.keys.is_empty()) || self.keys.has_expired(self.state.idempotency_clock_ms)
    }

    /// Decides a batch by its key, and carries out a claim. `None`: the batch may be appended.
    pub(super) fn check_key(
        &mut self,
        batch: &BatchHeader,
        rows: &mut Vec<Row>,
    ) -> Option<Outcome> {
        let stamp = batch.idempotency.as_ref()?;
        if let Some(outcome) = self.known_outcome(stamp, batch.record_count) {
            return Some(outcome);
        }
        let limit =
            PARTITION_IDEMPOTENCY_KEYS_MAX.min(batch.idempotency_keys_max.unwrap_or(u32::MAX));
        let keys = &mut self.keys;
        if keys.by_key.len() >= limit as usize && !keys.by_key.contains_key(&key_of(stamp)) {
            return Some(Outcome::Rejected(Rejection::TooManyKeys { limit }));
        }
        if batch.record_count > 0 {
            return None;
        }
        keys.remember(stamp, self.state.idempotency_clock_ms, None, rows);
        Some(Outcome::Claimed)
    }
}

impl Keys {
    pub(super) fn is_empty(&self) -> bool {
        self.by_key.is_empty()
    }

    pub(super) fn stored(&self) -> Vec<IdempotencyState> {
        self.by_key
            .iter()
            .map(|(key, request)| request.stored(*key))
            .collect()
    }

    /// Remembers a claim, or an append, which replaces its claim.
    pub(super) fn remember(
        &mut self,
        stamp: &IdempotencyStamp,
        clock_ms: i64,
        append: Option<RecentAppend>,
        rows: &mut Vec<Row>,
    ) {
        let (key, request) = (key_of(stamp), Request::new(stamp, clock_ms, append));
        if let Some(claim) = self.insert(key, request) {
            rows.push((row_key(claim.clock_ms, key), None));
        }
        rows.push(request.row(key));
    }

    /// Forgets the oldest expired keys, for an entry with so many batches.
    pub(super) fn expire(&mut self, clock_ms: i64, batches: usize, rows: &mut Vec<Row>) {
        let mut left = EXPIRED_AT_ONCE + batches;
        while left > 0
            && self.has_expired(clock_ms)
            && let Some((written_ms, key)) = self.by_age.pop_first()
        {
            self.by_key.remove(&key);
            rows.push((row_key(written_ms, key), None));
            left -= 1;
        }
    }

    fn has_expired(&self, clock_ms: i64) -> bool {
        let oldest = self.by_age.first();
        oldest.is_some_and(|(written_ms, _)| clock_ms - written_ms > KEPT_MS)
    }

    fn insert(&mut self, key: Key, request: Request) -> Option<Request> {
        let before = self.by_key.insert(key, request);
        if let Some(before) = before {
            self.by_age.remove(&(before.clock_ms, key));
        }
        self.by_age.insert((request.clock_ms, key));
        before
    }
}

impl Request {
    fn new(stamp: &IdempotencyStamp, clock_ms: i64, append: Option<RecentAppend>) -> Self {
        let append = append.unwrap_or_default();
        Self {
            fingerprint: stamp.fingerprint,
            partition_count: stamp.partition_count,
            clock_ms,
            record_count: append.record_count,
            base_offset: append.base_offset,
            append_time_ms: append.append_time_ms,
        }
    }

    fn append(&self) -> Option<RecentAppend> {
        (self.record_count > 0).then_some(RecentAppend {
            base_offset: self.base_offset,
            record_count: self.record_count,
            append_time_ms: self.append_time_ms,
        })
    }

    fn stored(&self, (key_high, key_low): Key) -> IdempotencyState {
        IdempotencyState {
            stamp: Some(IdempotencyStamp {
                key_high,
                key_low,
                fingerprint: self.fingerprint,
                partition_count: self.partition_count,
            }),
            clock_ms: self.clock_ms,
            append: self.append(),
        }
    }

    fn row(&self, key: Key) -> Row {
        let value = self.stored(key).encode_to_vec();
        (row_key(self.clock_ms, key), Some(value.into()))
    }
}

fn key_of(stamp: &IdempotencyStamp) -> Key {
    (stamp.key_high, stamp.key_low)
}

/// The time comes first, so that rows come at one end of their table and go at the other. Hashes would touch all its pages.
fn row_key(clock_ms: i64, (high, low): Key) -> Bytes {
    let numbers = [clock_ms.cast_unsigned(), high, low].map(u64::to_be_bytes);
    [ROW_PREFIX, numbers.as_flattened()].concat().into()
}

fn fits(state: &PartitionState, key: &IdempotencyState) -> bool {
    (0..=state.idempotency_clock_ms).contains(&key.clock_ms)
        && key.append.is_none_or(|it| {
            let base_max = state.next_offset - i64::from(it.record_count);
            it.record_count > 0 && (0..=base_max).contains(&it.base_offset)
        })
}
