//! Maps the keys of a partition to their revisions. Each replica derives it from its log, so it is never stored (ADR 0057).

mod links;
#[cfg(test)]
mod tests;

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    hash::{BuildHasherDefault, Hash, Hasher},
    iter::successors,
    ops::RangeInclusive,
};

use kelda_proto::internal::v1::KeyCondition;
use kelda_types::Offset;
use links::Links;

/// The most that a key takes: a slot has 21 bytes, and a table that has just grown uses 7 of 16 slots.
const KEY_BYTES: u64 = 48;
/// About what a time to live adds.
const EXPIRY_BYTES: u64 = 72;
/// The most that [`KeyIndex::growth`] returns.
pub const GROWTH_MAX: u64 = KEY_BYTES + EXPIRY_BYTES;
/// One large table would hold up all calls while it grows or is swept.
const SHARDS: usize = 64;
/// The rank of a key is its shard, followed by so many bits of its hash.
const RANK_BITS: u32 = 56;

/// An offset as bytes needs no padding beside its key.
type Shard = HashMap<KeyHash, [u8; 8], BuildHasherDefault<Prehashed>>;

/// 96 bits of the hash of a key. Its shard stands for 6 more.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct KeyHash([u32; 3]);

#[derive(Default)]
struct Prehashed(u64);

/// See the module. Keys are given by their hashes, which need a secret key.
#[derive(Debug)]
pub struct KeyIndex {
    shards: Vec<Shard>,
    /// So many shards may still have trimmed keys.
    unswept: usize,
    log_start: Offset,
    links: Option<Links>,
    expiry_by_offset: BTreeMap<Offset, i64>,
    expiries: BTreeSet<(i64, Offset)>,
}

/// Whether a condition holds for a key with this revision.
pub fn holds(condition: KeyCondition, revision: Option<Offset>) -> bool {
    let is_revision = |wanted| revision.map(i64::from) == Some(wanted);
    condition.is_present == revision.is_some() && condition.revision.is_none_or(is_revision)
}

impl KeyIndex {
    /// With a history, it also finds the earlier records of a key.
    pub fn new(has_history: bool) -> Self {
        Self {
            shards: vec![Shard::default(); SHARDS],
            unswept: 0,
            log_start: Offset(0),
            links: has_history.then(Links::default),
            expiry_by_offset: BTreeMap::new(),
            expiries: BTreeSet::new(),
        }
    }

    /// Takes the next record, which has a value.
    pub fn put(&mut self, hash: u128, offset: Offset, expire_time_ms: Option<i64>) {
        if offset < self.log_start {
            return;
        }
        let (shard, key) = split(hash);
        let replaced = self.shards[shard].insert(key, offset.0.to_le_bytes());
        if let Some(replaced) = self.retained(replaced) {
            self.cancel_expiry(replaced);
            if let Some(links) = &mut self.links {
                links.join(replaced, offset);
            }
        }
        if let Some(time_ms) = expire_time_ms {
            self.expiry_by_offset.insert(offset, time_ms);
            self.expiries.insert((time_ms, offset));
        }
    }

    /// Takes the next record, which is a tombstone.
    pub fn delete(&mut self, hash: u128) {
        let (shard, key) = split(hash);
        let deleted = self.shards[shard].remove(&key);
        shrink(&mut self.shards[shard]);
        if let Some(deleted) = self.retained(deleted) {
            self.cancel_expiry(deleted);
        }
    }

    /// Hides the records before an offset. [`KeyIndex::sweep`] frees their keys.
    pub fn trim(&mut self, log_start: Offset) {
        if log_start <= self.log_start {
            return;
        }
        (self.log_start, self.unswept) = (log_start, SHARDS);
        if let Some(links) = &mut self.links {
            links.trim(log_start);
        }
        while let Some((&offset, _)) = self.expiry_by_offset.range(..log_start).next() {
            self.cancel_expiry(offset);
        }
    }

    /// Frees some trimmed keys. Returns whether there may be more.
    pub fn sweep(&mut self) -> bool {
        if let Some(shard) = self.shards[..self.unswept].last_mut() {
            shard.retain(|_, offset| u64::from_le_bytes(*offset) >= self.log_start.0);
            shrink(shard);
            self.unswept -= 1;
        }
        self.unswept > 0
    }

    /// The highest offset that it was trimmed to.
    pub fn log_start(&self) -> Offset {
        self.log_start
    }

    /// The offset of a key's newest record, unless the key is absent.
    pub fn revision(&self, hash: u128) -> Option<Offset> {
        let (shard, key) = split(hash);
        self.retained(self.shards[shard].get(&key).copied())
    }

    /// Up to `count_max` keys from the rank `first` on whose revision is at least `since`, as ranks and revisions in ascending order.
    /// Also returns the rank to continue at, if any. No write changes the rank of a key.
    pub fn ranked(
        &self,
        first: u64,
        since: Offset,
        count_max: usize,
    ) -> (Vec<(u64, Offset)>, Option<u64>) {
        let shard = first >> RANK_BITS;
        let keys = self.shards.get(shard as usize).into_iter().flatten();
        let wanted = keys.filter_map(|(KeyHash([_, low, high]), stored)| {
            // Clients see ranks, so these leave out the bits that choose a slot.
            let bits = (u64::from(*high) << 32 | u64::from(*low)) >> (u64::BITS - RANK_BITS);
            let (rank, revision) = (shard << RANK_BITS | bits, self.retained(Some(*stored))?);
            (rank >= first && revision >= since).then_some((rank, revision))
        });
        let mut found: Vec<_> = wanted.collect();
        let mut next = (shard + 1 < SHARDS as u64).then(|| (shard + 1) << RANK_BITS);
        if found.len() > count_max {
            let (lowest, (rank, _), _) = found.select_nth_unstable(count_max);
            (next, found) = (Some(*rank), lowest.to_vec());
        }
        found.sort_unstable();
        (found, next)
    }

    /// This revision and the earlier ones of its key since that was last absent, newest first.
    pub fn back_from(&self, revision: Offset) -> impl Iterator<Item = Offset> {
        let all = successors(Some(revision), |it| self.links.as_ref()?.previous(*it));
        all.take_while(|it| *it >= self.log_start)
    }

    /// This revision and the later ones of its key, up to a tombstone.
    pub fn forward_from(&self, revision: Offset) -> impl Iterator<Item = Offset> {
        successors(Some(revision), |it| self.links.as_ref()?.next(*it))
    }

    /// The revisions whose time to live ends at these times, each after its time, earliest first.
    pub fn expiring(&self, times_ms: RangeInclusive<i64>) -> impl Iterator<Item = (i64, Offset)> {
        let (first, last) = times_ms.into_inner();
        let from_first = self.expiries.range((first, Offset(0))..).copied();
        from_first.take_while(move |(time_ms, _)| *time_ms <= last)
    }

    /// Whether each record takes memory, and not only each key.
    pub fn has_history(&self) -> bool {
        self.links.is_some()
    }

    /// Present keys, and trimmed ones that are not swept yet.
    pub fn key_count(&self) -> u64 {
        self.shards.iter().map(|it| it.len() as u64).sum()
    }

    /// Its memory as the budget counts it. That falls with each deleted key.
    pub fn bytes(&self) -> u64 {
        self.key_count() * KEY_BYTES
            + self.expiries.len() as u64 * EXPIRY_BYTES
            + self.links.as_ref().map_or(0, Links::bytes)
    }

    /// The bytes that a new value of a key would add, without its history.
    pub fn growth(&self, hash: u128, expires: bool) -> u64 {
        let revision = self.revision(hash);
        let has_expiry = revision.is_some_and(|it| self.expiry_by_offset.contains_key(&it));
        u64::from(revision.is_none()) * KEY_BYTES + u64::from(expires && !has_expiry) * EXPIRY_BYTES
    }

    fn retained(&self, stored: Option<[u8; 8]>) -> Option<Offset> {
        Some(Offset(u64::from_le_bytes(stored?))).filter(|it| *it >= self.log_start)
    }

    fn cancel_expiry(&mut self, offset: Offset) {
        if let Some(time_ms) = self.expiry_by_offset.remove(&offset) {
            self.expiries.remove(&(time_ms, offset));
        }
    }
}

fn split(hash: u128) -> (usize, KeyHash) {
    let key = KeyHash([0, 32, 64].map(|shift| (hash >> shift) as u32));
    ((hash >> 96) as usize % SHARDS, key)
}

fn shrink(shard: &mut Shard) {
    if shard.len() < shard.capacity() / 4 {
        shard.shrink_to(2 * shard.len());
    }
}

impl Hash for KeyHash {
    fn hash<H: Hasher>(&self, state: &mut H) {
        state.write_u64(u64::from(self.0[0]) | u64::from(self.0[1]) << 32);
    }
}

impl Hasher for Prehashed {
    fn write(&mut self, _: &[u8]) {
        unreachable!("a `KeyHash` writes one number");
    }

    fn write_u64(&mut self, hash: u64) {
        self.0 = hash;
    }

    fn finish(&self) -> u64 {
        self.0
    }
}
