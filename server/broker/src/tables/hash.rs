//! Hashes the keys of records.

use std::hash::{BuildHasher as _, Hasher as _, RandomState};

/// Two keys with one hash count as the same, so the hash has a random key that no client can learn.
#[derive(Clone, Default)]
pub(crate) struct KeyHasher(RandomState);

impl KeyHasher {
    pub(crate) fn hash(&self, key: &[u8]) -> u128 {
        let mut common = self.0.build_hasher();
        common.write(key);
        let half = |suffix| {
            let mut hasher = common.clone();
            hasher.write_u8(suffix);
            u128::from(hasher.finish())
        };
        half(0) << 64 | half(1)
    }
}
