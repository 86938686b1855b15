//! An ordered set of keys with offsets, as one bitmap for each chunk. Neighbours change together at the cost of one.

use std::collections::{BTreeMap, btree_map::Entry};

use super::queue::CHUNK_RECORDS;

const _: () = assert!(CHUNK_RECORDS == u32::BITS as i64);

/// By key and first offset of the chunk. No bitmap is empty.
#[derive(Clone, Debug)]
pub(super) struct OffsetSet<K>(BTreeMap<(K, i64), u32>);

/// Some offsets of one chunk. It iterates in ascending order.
#[derive(Clone, Debug)]
pub(super) struct Offsets {
    pub(super) base: i64,
    pub(super) bits: u32,
}

impl<K> Default for OffsetSet<K> {
    fn default() -> Self {
        Self(BTreeMap::new())
    }
}

impl<K: Copy + Ord> OffsetSet<K> {
    /// Adds or removes offsets.
    pub(super) fn mark(&mut self, key: K, offsets: &Offsets, is_in: bool) {
        match self.0.entry((key, offsets.base)) {
            entry if is_in => *entry.or_default() |= offsets.bits,
            Entry::Occupied(mut entry) => {
                *entry.get_mut() &= !offsets.bits;
                if *entry.get() == 0 {
                    entry.remove();
                }
            }
            Entry::Vacant(_) => {}
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The chunks from this key and offset on, with those of later keys.
    pub(super) fn chunks_from(&self, key: K, offset: i64) -> impl Iterator<Item = (K, Offsets)> {
        let first = Offsets::one(offset);
        let (start, earlier) = ((key, first.base), first.bits - 1);
        self.0.range(start..).map(move |(at, bits)| {
            let bits = if *at == start { bits & !earlier } else { *bits };
            (at.0, Offsets { base: at.1, bits })
        })
    }

    /// As [`OffsetSet::chunks_from`], one offset at a time.
    pub(super) fn iter_from(&self, key: K, offset: i64) -> impl Iterator<Item = (K, i64)> {
        self.chunks_from(key, offset)
            .flat_map(|(key, offsets)| offsets.map(move |offset| (key, offset)))
    }
}

impl Offsets {
    pub(super) fn one(offset: i64) -> Self {
        let index = offset.rem_euclid(CHUNK_RECORDS);
        Self {
            base: offset - index,
            bits: 1 << index,
        }
    }
}

impl Iterator for Offsets {
    type Item = i64;

    fn next(&mut self) -> Option<i64> {
        let index = self.bits.trailing_zeros();
        self.bits &= self.bits.checked_sub(1)?;
        Some(self.base + i64::from(index))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::{collection::vec, prelude::*};

    use super::*;

    proptest! {
        #[test]
        fn it_has_the_items_and_the_order_of_a_plain_set(
            marks in vec((0..3_u8, 0..3_i64, prop_oneof![1..u32::MAX, Just(u32::MAX)], any::<bool>()), 0..12),
            from in (0..3_u8, prop_oneof![8 => -2..99_i64, 1 => Just(i64::MIN), 1 => Just(i64::MAX)]),
        ) {
            let (mut set, mut plain) = (OffsetSet::default(), BTreeSet::new());
            for (key, chunk, bits, is_in) in marks {
                let base = chunk * CHUNK_RECORDS;
                set.mark(key, &Offsets { base, bits }, is_in);
                for index in (0..CHUNK_RECORDS).filter(|index| (bits >> index) & 1 == 1) {
                    plain.remove(&(key, base + index));
                    plain.extend(is_in.then_some((key, base + index)));
                }
            }
            prop_assert!(set.iter_from(from.0, from.1).eq(plain.range(from..).copied()));
            prop_assert_eq!(set.is_empty(), plain.is_empty());
        }
    }
}
