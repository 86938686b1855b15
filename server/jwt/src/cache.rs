//! Remembers valid tokens by their hash, since a signature costs more than a produce.

use std::{
    collections::HashMap,
    sync::{PoisonError, RwLock},
};

use ring::digest::{SHA256, digest};

use crate::Verified;

/// Principals and groups in all entries: a few megabytes.
const NAMES_MAX: usize = 32_768;

#[derive(Default)]
pub(crate) struct Cache(RwLock<Entries>);

#[derive(Default)]
struct Entries {
    by_hash: HashMap<Box<[u8]>, Verified>,
    name_count: usize,
}

impl Cache {
    pub(crate) fn get(&self, token: &str, now_ms: i64) -> Option<Verified> {
        let hash = digest(&SHA256, token.as_bytes());
        let entries = self.0.read().unwrap_or_else(PoisonError::into_inner);
        let verified = entries.by_hash.get(hash.as_ref())?;
        (now_ms < verified.expire_time_ms && verified.trust.holds()).then(|| verified.clone())
    }

    /// A full cache begins again, which costs each active token one more check of its signature.
    pub(crate) fn insert(&self, token: &str, verified: Verified) {
        let hash = digest(&SHA256, token.as_bytes());
        let name_count = 1 + verified.identity.groups.len();
        let mut entries = self.0.write().unwrap_or_else(PoisonError::into_inner);
        let is_full = entries.name_count + name_count > NAMES_MAX;
        let forgotten = is_full.then(|| std::mem::take(&mut *entries));
        entries.name_count += name_count;
        entries.by_hash.insert(hash.as_ref().into(), verified);
        // Other workers need not wait while the memory is freed.
        drop(entries);
        drop(forgotten);
    }
}

#[cfg(test)]
mod tests {
    use kelda_types::access::{Identity, Principal};

    use super::*;

    #[test]
    fn groups_count_towards_the_limit() {
        let principal = Principal::oidc("https://id.example", "ada").unwrap();
        let groups = std::iter::repeat_n(principal.clone(), NAMES_MAX / 2 - 1).collect();
        let verified = Verified {
            identity: Identity { principal, groups }.into(),
            has_omitted_groups: false,
            expire_time_ms: 1,
            trust: crate::Trust::default(),
        };
        let cache = Cache::default();
        let known = || ["a", "b", "c"].map(|token| cache.get(token, 0).is_some());
        cache.insert("a", verified.clone());
        cache.insert("b", verified.clone());
        assert_eq!(known(), [true, true, false]);
        cache.insert("c", verified);
        assert_eq!(known(), [false, false, true]);
    }
}
