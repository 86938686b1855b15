//! The questions that an append asks of a key index, which `tables/` answers, and the hash by which both know a key.

use std::{
    any::Any,
    collections::HashMap,
    hash::{BuildHasher as _, Hasher as _, RandomState},
};

use kelda_consensus::PartitionGroup;
use kelda_types::Offset;

use super::{Answer, pending::Key};

/// That of a key, unless it is absent. It is an error if damage may have changed the key.
pub(crate) type Revision = Result<Option<Offset>, crate::Error>;

/// Makes the index of a replica, which stays empty unless the topic has one.
pub(crate) type NewKeys = fn(Key, PartitionGroup) -> Box<dyn Keys>;

/// The key index of a replica.
pub(crate) trait Keys: Any + Send + Sync {
    fn hasher(&self) -> &KeyHasher;

    /// An end of the log, no older than this call, and the revisions of these keys there. It fails at once while the index has
    /// far to go, since the caller holds up others.
    fn revisions<'a>(&'a self, hashes: &'a [u128]) -> Answer<'a, (Offset, Vec<Revision>)>;

    /// Whether so many more bytes would take the node's indexes beyond their budget.
    fn may_overflow(&self, bytes: u64) -> bool;

    /// Adds the memory that these keys would take to `bytes`, if the sum fits. Each says whether it has a time to live.
    fn add_growth(&self, hashes: HashMap<u128, bool>, bytes: u64) -> Answer<'_, u64>;
}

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
