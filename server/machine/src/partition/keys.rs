//! The table of a partition's idempotency keys. `idempotency.rs` has the rules that use it.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use kelda_proto::internal::v1::{IdempotencyStamp, IdempotencyState, RecentAppend};
use kelda_proto::limits::{IDEMPOTENCY_WINDOW_MS, IDEMPOTENCY_WINDOW_MS_MAX};
use prost::Message as _;

use super::idempotency::{ROW_PREFIX, Row, kept_ms, step_max_ms};

/// An entry forgets at most so many keys more than it has batches, so that no append pays for a whole burst.
pub(super) const EXPIRED_AT_ONCE: usize = 1024;
/// This part of the keys is kept in the order of expiry. An order of all would take half as much memory again.
const ORDERED_PART: usize = 16;
const ORDERED_MIN: usize = 64;

pub(super) type Key = (u64, u64);

/// Every key of a partition.
#[derive(Clone, Debug, Default)]
pub(super) struct Keys {
    by_key: BTreeMap<Key, Request>,
    /// The keys that expire first, with the times after which they do. It is empty only if there are no keys.
    soonest: BTreeSet<(i64, Key)>,
    owners: Tally,
    windows: Tally,
}

/// An `IdempotencyState` in half of its memory.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Request {
    pub(super) fingerprint: u64,
    canonical_fingerprint: u64,
    pub(super) partition_count: u32,
    clock_ms: i64,
    window_ms: u32,
    owner: u32,
    /// 0 for a claim.
    record_count: u32,
    base_offset: i64,
    append_time_ms: i64,
}

/// How many keys have each value of a field.
#[derive(Clone, Debug, Default)]
struct Tally(BTreeMap<u32, u32>);

impl Keys {
    pub(super) fn len(&self) -> usize {
        self.by_key.len()
    }

    pub(super) fn get(&self, stamp: &IdempotencyStamp) -> Option<&Request> {
        self.by_key.get(&key_of(stamp))
    }

    /// In ascending order of key.
    pub(super) fn iter(&self) -> impl Iterator<Item = (Key, Request)> {
        self.by_key.iter().map(|(key, request)| (*key, *request))
    }

    pub(super) fn count_of(&self, owner: u32) -> u32 {
        self.owners.0.get(&owner).copied().unwrap_or(0)
    }

    /// Number of keys of the owner that has most.
    pub(super) fn largest_count(&self) -> u32 {
        self.owners.0.values().copied().max().unwrap_or(0)
    }

    /// The most that one step of a leader's clock adds to their age; `None` without keys.
    pub(super) fn step_max_ms(&self) -> Option<i64> {
        let (shortest_ms, _) = self.windows.0.first_key_value()?;
        Some(step_max_ms(i64::from(*shortest_ms)))
    }

    pub(super) fn has_expired(&self, clock_ms: i64) -> bool {
        let first = self.soonest.first();
        first.is_some_and(|(due_ms, _)| clock_ms > *due_ms)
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
        self.forget(key, rows);
        self.by_key.insert(key, request);
        self.owners.add(request.owner);
        self.windows.add(request.window_ms);
        let due = (request.due_ms(), key);
        if self.soonest.last().is_none_or(|last| due < *last) {
            self.soonest.insert(due);
            if self.soonest.len() > self.ordered_max() {
                self.soonest.pop_last();
            }
        }
        rows.push(request.row(key));
    }

    /// Forgets the keys that have expired first, for an entry with so many batches.
    pub(super) fn expire(&mut self, clock_ms: i64, batches: usize, rows: &mut Vec<Row>) {
        let mut left = EXPIRED_AT_ONCE + batches;
        while left > 0
            && self.has_expired(clock_ms)
            && let Some((_, key)) = self.soonest.first().copied()
        {
            self.forget(key, rows);
            left -= 1;
        }
    }

    fn forget(&mut self, key: Key, rows: &mut Vec<Row>) {
        let Some(request) = self.by_key.remove(&key) else {
            return;
        };
        self.owners.remove(request.owner);
        self.windows.remove(request.window_ms);
        self.soonest.remove(&(request.due_ms(), key));
        if self.soonest.is_empty() {
            self.find_soonest();
        }
        rows.push((row_key(request.clock_ms, key), None));
    }

    fn find_soonest(&mut self) {
        let mut all = Vec::from_iter(self.by_key.iter().map(|(key, it)| (it.due_ms(), *key)));
        let count = self.ordered_max();
        if all.len() > count {
            all.select_nth_unstable(count);
        }
        self.soonest = all.iter().copied().take(count).collect();
    }

    fn ordered_max(&self) -> usize {
        ORDERED_MIN.max(self.len() / ORDERED_PART)
    }
}

impl FromIterator<(Key, Request)> for Keys {
    fn from_iter<I: IntoIterator<Item = (Key, Request)>>(all: I) -> Self {
        let mut keys = Self {
            by_key: all.into_iter().collect(),
            ..Self::default()
        };
        for request in keys.by_key.values() {
            keys.owners.add(request.owner);
            keys.windows.add(request.window_ms);
        }
        keys.find_soonest();
        keys
    }
}

/// The other fields are indexes.
impl PartialEq for Keys {
    fn eq(&self, other: &Self) -> bool {
        self.by_key == other.by_key
    }
}

impl Request {
    pub(super) fn new(
        stamp: &IdempotencyStamp,
        clock_ms: i64,
        append: Option<RecentAppend>,
    ) -> Self {
        let append = append.unwrap_or_default();
        let window_ms = i64::from(stamp.window_ms);
        Self {
            fingerprint: stamp.fingerprint,
            canonical_fingerprint: stamp.canonical_fingerprint,
            partition_count: stamp.partition_count,
            clock_ms,
            window_ms: window_ms.clamp(IDEMPOTENCY_WINDOW_MS, IDEMPOTENCY_WINDOW_MS_MAX) as u32,
            owner: stamp.owner,
            record_count: append.record_count,
            base_offset: append.base_offset,
            append_time_ms: append.append_time_ms,
        }
    }

    /// Whether the stamp is that of a repeat. Release 0.3 knows only the plain fingerprint, so that one suffices.
    pub(super) fn has_content_of(&self, stamp: &IdempotencyStamp) -> bool {
        let or_plain = |canonical, plain| if canonical == 0 { plain } else { canonical };
        self.fingerprint == stamp.fingerprint
            || or_plain(self.canonical_fingerprint, self.fingerprint)
                == or_plain(stamp.canonical_fingerprint, stamp.fingerprint)
    }

    /// It expires when the partition's clock has passed this.
    pub(super) fn due_ms(&self) -> i64 {
        self.clock_ms.saturating_add(kept_ms(self.window_ms.into()))
    }

    /// The same by a clock that shows 0 when the partition's shows `clock_ms`.
    pub(super) fn relative_to(self, clock_ms: i64) -> Self {
        Self {
            clock_ms: self.clock_ms - clock_ms,
            ..self
        }
    }

    pub(super) fn append(&self) -> Option<RecentAppend> {
        (self.record_count > 0).then_some(RecentAppend {
            base_offset: self.base_offset,
            record_count: self.record_count,
            append_time_ms: self.append_time_ms,
        })
    }

    pub(super) fn stored(&self, (key_high, key_low): Key) -> IdempotencyState {
        // The default stays unset, for nodes that do not know the field.
        let is_default = i64::from(self.window_ms) == IDEMPOTENCY_WINDOW_MS;
        IdempotencyState {
            stamp: Some(IdempotencyStamp {
                key_high,
                key_low,
                fingerprint: self.fingerprint,
                canonical_fingerprint: self.canonical_fingerprint,
                partition_count: self.partition_count,
                window_ms: if is_default { 0 } else { self.window_ms },
                owner: self.owner,
                is_claimed: false,
            }),
            clock_ms: self.clock_ms,
            append: self.append(),
        }
    }

    pub(super) fn row(&self, key: Key) -> Row {
        let value = self.stored(key).encode_to_vec();
        (row_key(self.clock_ms, key), Some(value.into()))
    }
}

impl Tally {
    fn add(&mut self, value: u32) {
        *self.0.entry(value).or_default() += 1;
    }

    fn remove(&mut self, value: u32) {
        match self.0.get_mut(&value) {
            Some(count) if *count > 1 => *count -= 1,
            _ => _ = self.0.remove(&value),
        }
    }
}

pub(super) fn key_of(stamp: &IdempotencyStamp) -> Key {
    (stamp.key_high, stamp.key_low)
}

/// The time comes first, so that rows come at one end of their table and go at the other. Hashes would touch all its pages.
fn row_key(clock_ms: i64, (high, low): Key) -> Bytes {
    let numbers = [clock_ms.cast_unsigned(), high, low].map(u64::to_be_bytes);
    [ROW_PREFIX, numbers.as_flattened()].concat().into()
}
