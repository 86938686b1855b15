//! The idempotency keys of a partition (ADR 0046). A key leaves only by its age: a full partition refuses new ones.

use bytes::Bytes;
use kelda_proto::internal::v1::{BatchHeader, IdempotencyStamp, IdempotencyState, PartitionState};
use kelda_proto::limits::{IDEMPOTENCY_WINDOW_MS, PARTITION_IDEMPOTENCY_KEYS_MAX};

use super::keys::{Request, key_of};
use super::{Outcome, Partition, Rejection};
use crate::{Invalid, ensure};

/// First byte of the key of their rows. The key of a session is UTF-8, which never has it.
pub const ROW_PREFIX: &[u8] = &[0xfe];
/// Memory of a key, about.
pub const KEY_BYTES: u64 = 128;
/// An owner may have so many times as many keys as are free, so one alone takes at most four fifths of a partition.
const SHARE_FACTOR: u32 = 4;
/// Keys that expire one after the other in an idle partition get at most one append in this time.
const EXPIRY_PAUSE_MS: i64 = 1000;

// A thousand requests a second, each with a claim and a batch.
const _: () = assert!(PARTITION_IDEMPOTENCY_KEYS_MAX as i64 >= 2 * kept_ms(IDEMPOTENCY_WINDOW_MS));

/// A stored row with an `IdempotencyState`; `None` deletes it.
pub type Row = (Bytes, Option<Bytes>);

/// The most that one step of a leader's clock adds to the age of a key with this window.
pub(super) const fn step_max_ms(window_ms: i64) -> i64 {
    window_ms / 4
}

/// One step more than the window, so that the window holds when a clock jumps, or a new leader's clock is ahead.
pub(crate) const fn kept_ms(window_ms: i64) -> i64 {
    window_ms + step_max_ms(window_ms)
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
        let mut all = Vec::new();
        for key in stored {
            let stamp = key
                .stamp
                .ok_or(Invalid("idempotency key without a stamp"))?;
            ensure(
                fits(&self.state, &key),
                "idempotency key does not fit its partition",
            )?;
            ensure(
                all.len() < PARTITION_IDEMPOTENCY_KEYS_MAX as usize,
                "too many idempotency keys",
            )?;
            let request = Request::new(&stamp, key.clock_ms, key.append);
            all.push((key_of(&stamp), request));
        }
        let count = all.len();
        self.keys = all.into_iter().collect();
        ensure(self.keys.len() == count, "two equal idempotency keys")?;
        Ok(self)
    }

    /// The outcome of a batch whose key already decides it. Such a batch need not go through the log.
    pub fn known_outcome(&self, stamp: &IdempotencyStamp, record_count: u32) -> Option<Outcome> {
        let first = self.keys.get(stamp)?;
        let partition_count = first.partition_count;
        if !first.has_content_of(stamp) {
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

    /// Why a leader does not propose a batch with a new key. A refused batch in the log would take room that no limit counts.
    /// `keys_max` is the limit of a node that is short of memory.
    pub fn refusal_of_key(
        &self,
        stamp: &IdempotencyStamp,
        keys_max: Option<u32>,
    ) -> Option<Rejection> {
        if self.keys.get(stamp).is_some() {
            return None;
        }
        if self.diverts(stamp) {
            return Some(Rejection::ClaimsDiverted);
        }
        let limit = PARTITION_IDEMPOTENCY_KEYS_MAX.min(keys_max.unwrap_or(u32::MAX));
        let count = self.keys.len() as u32;
        if stamp.owner == 0 || count >= PARTITION_IDEMPOTENCY_KEYS_MAX {
            return (count >= limit).then_some(Rejection::TooManyKeys { limit });
        }
        // An owner may have taken more while the node had memory to spare. That must not shut the others out.
        let alone_max = limit * SHARE_FACTOR / (SHARE_FACTOR + 1);
        let excess = match count > alone_max {
            true => self.keys.largest_count().saturating_sub(alone_max),
            false => 0,
        };
        let free = limit.saturating_sub(count - excess);
        let own = self.keys.count_of(stamp.owner);
        (own >= alone_max.min(free * SHARE_FACTOR)).then_some(Rejection::TooManyKeys { limit: own })
    }

    /// Number of idempotency keys.
    pub fn key_count(&self) -> u64 {
        self.keys.len() as u64
    }

    /// Memory that the idempotency keys take, about.
    pub fn idempotency_bytes(&self) -> u64 {
        self.key_count() * KEY_BYTES
    }

    /// The rows of all idempotency keys.
    pub fn idempotency_rows(&self) -> impl Iterator<Item = Row> {
        self.keys.iter().map(|(key, request)| request.row(key))
    }

    /// Number of claims that the log has ever taken; `None` once they are diverted.
    pub fn claim_count(&self) -> Option<u64> {
        (!self.state.diverts_claims).then_some(self.state.claim_count)
    }

    /// Whether the keys need an append without batches: they age and expire only with appends.
    pub fn is_key_expiry_due(&self, now_ms: i64) -> bool {
        let Some(step_max_ms) = self.keys.step_max_ms() else {
            return false;
        };
        let idle_ms = now_ms.saturating_sub(self.state.append_time_ms);
        let step_ms = if idle_ms < EXPIRY_PAUSE_MS {
            0
        } else {
            idle_ms
        };
        let clock_ms = self.state.idempotency_clock_ms.saturating_add(step_ms);
        idle_ms >= step_max_ms / 2 || self.keys.has_expired(clock_ms)
    }

    /// Decides a batch by its key, and carries out a claim. `None`: the batch may be appended.
    pub(super) fn check_key(
        &mut self,
        batch: &BatchHeader,
        rows: &mut Vec<Row>,
    ) -> Option<Outcome> {
        let stamp = batch.idempotency.as_ref()?;
        // Only nodes that know the count set a window.
        if batch.record_count == 0 && stamp.window_ms > 0 {
            self.state.claim_count = self.state.claim_count.saturating_add(1);
        }
        if let Some(outcome) = self.known_outcome(stamp, batch.record_count) {
            return Some(outcome);
        }
        let is_new = self.keys.get(stamp).is_none();
        if is_new && self.diverts(stamp) {
            return Some(Outcome::Rejected(Rejection::ClaimsDiverted));
        }
        let limit =
            PARTITION_IDEMPOTENCY_KEYS_MAX.min(batch.idempotency_keys_max.unwrap_or(u32::MAX));
        if is_new && self.keys.len() >= limit as usize {
            return Some(Outcome::Rejected(Rejection::TooManyKeys { limit }));
        }
        if batch.record_count > 0 {
            return None;
        }
        let clock_ms = self.state.idempotency_clock_ms;
        self.keys.remember(stamp, clock_ms, None, rows);
        Some(Outcome::Claimed)
    }

    fn diverts(&self, stamp: &IdempotencyStamp) -> bool {
        self.state.diverts_claims && !stamp.is_claimed
    }
}

fn fits(state: &PartitionState, key: &IdempotencyState) -> bool {
    (0..=state.idempotency_clock_ms).contains(&key.clock_ms)
        && key.append.is_none_or(|it| {
            let base_max = state.next_offset - i64::from(it.record_count);
            it.record_count > 0 && (0..=base_max).contains(&it.base_offset)
        })
}
