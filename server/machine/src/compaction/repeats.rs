//! Tells the keys that may occur more than once. The others replace no record, so they need no entry in a round.

/// Two Bloom filters, whose words lie in pairs so that a key costs one cache miss. They never miss a repeat.
#[derive(Debug)]
pub(super) struct Repeats(Vec<[u64; 2]>);

impl Repeats {
    pub(super) fn new(bytes: usize) -> Self {
        Self(vec![[0; 2]; (bytes / size_of::<[u64; 2]>()).max(1)])
    }

    pub(super) fn insert(&mut self, hash: u128) {
        let (at, bits) = self.locate(hash);
        let [once, twice] = &mut self.0[at];
        if *once & bits == bits {
            *twice |= bits;
        }
        *once |= bits;
    }

    pub(super) fn may_repeat(&self, hash: u128) -> bool {
        let (at, bits) = self.locate(hash);
        let [_, twice] = self.0[at];
        twice & bits == bits
    }

    /// The lowest bits of a hash are not used, since an entry has its ordinal there.
    fn locate(&self, hash: u128) -> (usize, u64) {
        let bit = |from: u32| 1_u64 << ((hash >> from) % 64);
        let at = (hash >> 64) as usize % self.0.len();
        (at, bit(46) | bit(52) | bit(58))
    }
}
