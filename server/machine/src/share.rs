//! How tenants share a limit (ADR 0021).
//!
//! Anybody may use all of the limit. Beyond it lies a reserve, an eighth of the whole, of which an owner gets only as much as it
//! leaves free. So a tenant that is alone loses nothing, and one that takes all it can get leaves room for small ones.

use std::{
    collections::BTreeMap,
    hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher},
};

/// The amount that each owner holds.
#[derive(Clone, Debug, Default)]
pub struct Accounts {
    by_owner: BTreeMap<u64, usize>,
    total: usize,
}

impl Accounts {
    /// Adds to the account of an owner.
    pub fn add(&mut self, owner: u64, amount: usize) {
        self.total += amount;
        *self.by_owner.entry(owner).or_default() += amount;
    }

    /// Takes back an amount that was added.
    pub fn remove(&mut self, owner: u64, amount: usize) {
        self.total -= amount;
        let left = self.by_owner.remove(&owner).unwrap_or(0) - amount;
        if left > 0 {
            self.by_owner.insert(owner, left);
        }
    }

    /// The amount of one owner.
    pub fn of(&self, owner: u64) -> usize {
        self.by_owner.get(&owner).copied().unwrap_or(0)
    }

    /// The amount of all owners.
    pub fn total(&self) -> usize {
        self.total
    }
}

/// The owner that stands for a principal. It may differ between releases, so it must not be stored.
pub fn owner(principal: &str) -> u64 {
    BuildHasherDefault::<DefaultHasher>::new().hash_one(principal)
}

/// The limit within a size that must hold the reserve too.
pub const fn unreserved(size: usize) -> usize {
    size - size / 8
}

/// The part of `taken` that counts against a limit for an owner that holds `own` of it. `own` is called only near the limit.
pub fn counted(limit: usize, taken: usize, own: impl FnOnce() -> usize) -> usize {
    let reserve = limit / 7;
    if taken <= limit - reserve {
        return taken;
    }
    match (limit + reserve).saturating_sub(taken.saturating_add(own())) / 2 {
        0 => taken,
        left => taken.min(limit - left),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_owner_gets_the_whole_limit_and_each_later_one_half_of_the_rest() {
        let (limit, mut accounts) = (unreserved(8000), Accounts::default());
        for owner in 0..4 {
            while counted(limit, accounts.total(), || accounts.of(owner)) < limit {
                accounts.add(owner, 1);
            }
        }
        assert_eq!(
            [0, 1, 2, 3].map(|it| accounts.of(it)),
            [7000, 500, 250, 125]
        );
        accounts.remove(0, 7000);
        assert_eq!((accounts.of(0), accounts.total()), (0, 875));
    }
}
