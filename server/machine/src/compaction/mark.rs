//! Finds the records that a later one with the same key replaces.
//!
//! The hashes of the keys have a budget. If they exceed it, a round keeps only the lowest ones, and the records are read again
//! for those of the rest that may repeat. Beyond that budget, each record takes one bit.

use std::collections::BTreeMap;

use super::repeats::Repeats;

/// The hash of a key, with the ordinal of a record in as few of its lowest bits as the pass needs.
type Entry = u128;

/// The part of the budget that [`Repeats`] takes.
const REPEATS_PART: usize = 4;
/// With fewer, a full table could not give up a quarter.
const ENTRIES_MIN: usize = 4;
/// Words of a chunk of the bitmap. It has chunks because a lost batch may take billions of offsets.
const CHUNK_WORDS: u64 = 64;

#[derive(Debug)]
pub(super) struct Marks {
    entries: Vec<Entry>,
    entries_max: usize,
    ordinal_mask: u128,
    /// The hashes of this round.
    from: u128,
    until: Option<u128>,
    /// The hashes that the first round has no room for.
    repeats: Option<Repeats>,
    repeats_bytes: usize,
    replaced: BTreeMap<u64, Box<[u64; CHUNK_WORDS as usize]>>,
}

impl Marks {
    pub(super) fn new(bytes_max: usize, ordinal_count: u64) -> Self {
        let repeats_bytes = bytes_max / REPEATS_PART;
        Self {
            entries: Vec::with_capacity(ENTRIES_MIN),
            entries_max: ((bytes_max - repeats_bytes) / size_of::<Entry>()).max(ENTRIES_MIN),
            ordinal_mask: u128::from(ordinal_count).next_power_of_two() - 1,
            from: 0,
            until: None,
            repeats: None,
            repeats_bytes,
            replaced: BTreeMap::new(),
        }
    }

    /// Takes a record, at most once in a round.
    pub(super) fn see(&mut self, key_hash: u128, ordinal: u64) {
        let (hash, ordinal) = (key_hash & !self.ordinal_mask, u128::from(ordinal));
        // An ordinal that does not fit would mark another record.
        if hash < self.from || ordinal > self.ordinal_mask {
            return;
        }
        if self.until.is_some_and(|until| hash >= until) {
            self.put_off(hash);
        } else if self.is_first_round() || self.repeats.iter().all(|it| it.may_repeat(hash)) {
            self.entries.push(hash | ordinal);
            if self.entries.len() == self.entries.capacity() {
                self.make_room();
            }
        }
    }

    /// Leaves a record to a later round.
    fn put_off(&mut self, hash: u128) {
        if self.is_first_round() {
            let empty = || Repeats::new(self.repeats_bytes);
            self.repeats.get_or_insert_with(empty).insert(hash);
        }
    }

    /// Leaves at least a quarter of the table free, so that the sorts cost each record a constant share.
    fn make_room(&mut self) {
        self.mark();
        while self.entries.len() > self.entries_max / 4 * 3
            && let Some(entry) = self.entries.pop()
        {
            let hash = entry & !self.ordinal_mask;
            self.until = Some(hash);
            self.put_off(hash);
        }
        let count = self.entries.len();
        self.entries
            .reserve_exact(count.min(self.entries_max - count));
    }

    fn mark(&mut self) {
        self.entries.sort_unstable();
        self.entries.dedup_by(|newer, kept| {
            let is_same_key = (*newer ^ *kept) <= self.ordinal_mask;
            if is_same_key {
                let older = std::mem::replace(kept, *newer);
                let (chunk, word, bit) = locate((older & self.ordinal_mask) as u64);
                let empty = || Box::new([0; CHUNK_WORDS as usize]);
                self.replaced.entry(chunk).or_insert_with(empty)[word] |= bit;
            }
            is_same_key
        });
    }

    /// Returns whether another round is needed.
    pub(super) fn end_round(&mut self) -> bool {
        self.mark();
        self.entries.clear();
        let Some(until) = self.until.take() else {
            self.entries.shrink_to_fit();
            self.repeats = None;
            return false;
        };
        self.from = until;
        true
    }

    /// The part of all hashes that is done, once this part of the round is.
    pub(super) fn progress(&self, of_round: f64) -> f64 {
        let part = |hash: u128| hash as f64 / u128::MAX as f64;
        part(self.from) + (self.until.map_or(1.0, part) - part(self.from)) * of_round
    }

    pub(super) fn is_first_round(&self) -> bool {
        self.from == 0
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

    /// Marks records whose keys come in turn, with a table of 750 entries. Returns the number of rounds.
    fn rounds(keys: u64, records: u64) -> u32 {
        let mut marks = Marks::new(16_000, records);
        let rounds = (1..100).find(|_| {
            for ordinal in 0..records {
                marks.see(hash(&(ordinal % keys).to_be_bytes()), ordinal);
                assert!(marks.entries.capacity() <= 750);
            }
            !marks.end_round()
        });
        assert!((0..records).all(|it| marks.is_replaced(it) == (it + keys < records)));
        rounds.unwrap()
    }

    #[test]
    fn ten_times_more_keys_than_fit_are_marked_within_the_budget() {
        assert!((11..=14).contains(&rounds(7500, 3 * 7500)));
    }

    #[test]
    fn keys_that_occur_once_take_no_further_rounds() {
        assert_eq!(rounds(3000, 3300), 2);
    }

    #[test]
    fn all_bits_that_the_ordinals_leave_tell_keys_apart() {
        let mut marks = Marks::new(1024, 4);
        for (hash, ordinal) in [(0, 0), (4, 1), (8, 2), (8, 3), (0, 4)] {
            marks.see(hash, ordinal);
        }
        marks.end_round();
        assert!((0..5).all(|it| marks.is_replaced(it) == (it == 2)));
    }

    #[test]
    fn few_keys_take_little_of_the_budget() {
        let mut marks = Marks::new(1 << 30, 10_000);
        (0..10_000).for_each(|ordinal| marks.see(u128::from(ordinal % 10) << 64, ordinal));
        assert!(marks.entries.capacity() <= 20);
    }
}
