//! Finds the records that a later one with the same key replaces.
//!
//! The hashes of the keys have a budget. If they exceed it, a round keeps only the lowest ones, and the records are read again
//! for the rest. Beyond that budget, each record takes one bit.

use std::{cmp::Reverse, collections::BTreeMap};

/// Two halves, since the alignment of `u128` would add a third to each entry.
type Hash = [u64; 2];
/// The hash of a key, and the ordinal of a record. The newest record of a key sorts first.
type Entry = (Hash, Reverse<u64>);

/// With fewer, a full table could not give up a quarter.
const ENTRIES_MIN: usize = 4;
/// Words of a chunk of the bitmap. It has chunks because a lost batch may take billions of offsets.
const CHUNK_WORDS: u64 = 64;

#[derive(Debug)]
pub(super) struct Marks {
    entries: Vec<Entry>,
    entries_max: usize,
    /// The hashes of this round.
    from: Hash,
    until: Option<Hash>,
    replaced: BTreeMap<u64, Box<[u64; CHUNK_WORDS as usize]>>,
}

impl Marks {
    pub(super) fn new(bytes_max: usize) -> Self {
        Self {
            entries: Vec::with_capacity(ENTRIES_MIN),
            entries_max: (bytes_max / size_of::<Entry>()).max(ENTRIES_MIN),
            from: Hash::default(),
            until: None,
            replaced: BTreeMap::new(),
        }
    }

    /// Takes a record, at most once in a round.
    pub(super) fn see(&mut self, key_hash: u128, ordinal: u64) {
        let hash = [(key_hash >> 64) as u64, key_hash as u64];
        if self.from <= hash && self.until.is_none_or(|until| hash < until) {
            self.entries.push((hash, Reverse(ordinal)));
            if self.entries.len() == self.entries.capacity() {
                self.make_room();
            }
        }
    }

    /// Leaves at least a quarter of the table free, so that the sorts cost each record a constant share.
    fn make_room(&mut self) {
        self.mark();
        let kept_max = self.entries_max / 4 * 3;
        if let Some((hash, _)) = self.entries.get(kept_max) {
            self.until = Some(*hash);
            self.entries.truncate(kept_max);
        }
        let count = self.entries.len();
        self.entries
            .reserve_exact(count.min(self.entries_max - count));
    }

    fn mark(&mut self) {
        self.entries.sort_unstable();
        self.entries.dedup_by(|(hash, Reverse(older)), newest| {
            if *hash == newest.0 {
                let (chunk, word, bit) = locate(*older);
                let empty = || Box::new([0; CHUNK_WORDS as usize]);
                self.replaced.entry(chunk).or_insert_with(empty)[word] |= bit;
            }
            *hash == newest.0
        });
    }

    /// Returns whether another round is needed.
    pub(super) fn end_round(&mut self) -> bool {
        self.mark();
        self.entries.clear();
        let Some(until) = self.until.take() else {
            self.entries.shrink_to_fit();
            return false;
        };
        self.from = until;
        true
    }

    /// The part of all hashes that is done, once this part of the round is.
    pub(super) fn progress(&self, of_round: f64) -> f64 {
        let part = |hash: Hash| hash[0] as f64 / u64::MAX as f64;
        part(self.from) + (self.until.map_or(1.0, part) - part(self.from)) * of_round
    }

    pub(super) fn is_first_round(&self) -> bool {
        self.from == Hash::default()
    }

    pub(super) fn replaced_count(&self) -> u64 {
        let words = self.replaced.values().flat_map(|it| it.iter());
        words.map(|it| u64::from(it.count_ones())).sum()
    }

    pub(super) fn is_replaced(&self, ordinal: u64) -> bool {
        let (chunk, word, bit) = locate(ordinal);
        let words = self.replaced.get(&chunk);
        words.is_some_and(|words| words[word] & bit != 0)
    }
}

fn locate(ordinal: u64) -> (u64, usize, u64) {
    let (word, bit) = (ordinal / 64, 1 << (ordinal % 64));
    (word / CHUNK_WORDS, (word % CHUNK_WORDS) as usize, bit)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::compaction::tests::hash;

    #[test]
    fn ten_times_more_keys_than_fit_are_marked_within_the_budget() {
        const KEYS: u64 = 10_000;
        let mut marks = Marks::new(1000 * size_of::<Entry>());
        let rounds = (1..100).find(|_| {
            for ordinal in 0..3 * KEYS {
                marks.see(hash(&(ordinal % KEYS).to_be_bytes()), ordinal);
                assert!(marks.entries.capacity() <= 1000);
            }
            !marks.end_round()
        });
        assert!(matches!(rounds, Some(11..=14)), "{rounds:?}");
        assert!((0..3 * KEYS).all(|it| marks.is_replaced(it) == (it < 2 * KEYS)));
    }

    #[test]
    fn few_keys_take_little_of_the_budget() {
        let mut marks = Marks::new(1 << 30);
        (0..10_000).for_each(|ordinal| marks.see(u128::from(ordinal % 10), ordinal));
        assert!(marks.entries.capacity() <= 20);
    }
}
