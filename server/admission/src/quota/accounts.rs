//! The rates of one scope, and how much of them each address or topic has used.

use std::{borrow::Borrow, collections::BTreeMap, time::Duration};

use kelda_types::quota::{KINDS, Kind};
use tokio::time::Instant;

use crate::bucket::Bucket;

/// Accounts beside those of subjects with a quota of their own: 7 MB. Further subjects share one.
const ACCOUNTS_MAX: usize = 16_384;
/// Time between two searches for empty accounts, while there is no room.
const SWEEP_AGAIN: Duration = Duration::from_secs(1);

type Rates = [Option<f64>; KINDS.len()];

/// A bucket for each kind that is limited.
pub(super) type Account = [Option<Bucket>; KINDS.len()];

/// See the module.
#[derive(Debug)]
pub(super) struct Accounts<K> {
    of_each: Rates,
    named: BTreeMap<K, Rates>,
    /// Most often there are few, and a few comparisons cost less than a hash that clients cannot attack.
    open: BTreeMap<K, Box<Account>>,
    shared: Account,
    swept: Option<Instant>,
}

impl<K> Default for Accounts<K> {
    fn default() -> Self {
        Self {
            of_each: Rates::default(),
            named: BTreeMap::new(),
            open: BTreeMap::new(),
            shared: Account::default(),
            swept: None,
        }
    }
}

impl<K: Ord> Accounts<K> {
    /// Replaces the rates: each is of one subject, or of every subject that has none of its own. Use is remembered only where a
    /// rate still limits it.
    pub(super) fn set_rates(&mut self, rates: Vec<(Option<K>, Kind, f64)>, now: Instant) {
        self.of_each = Rates::default();
        self.named.clear();
        for (name, kind, per_second) in rates {
            let rates = name.map_or(&mut self.of_each, |name| {
                self.named.entry(name).or_default()
            });
            rates[kind as usize] = Some(per_second);
        }
        adjust(&mut self.shared, None, &self.of_each, now);
        self.open.retain(|name, account| {
            adjust(account, self.named.get(name), &self.of_each, now);
            !is_empty(account, now)
        });
    }

    /// The account of a subject, if anything of it is limited.
    pub(super) fn of<Q>(&mut self, name: &Q, now: Instant) -> Option<&mut Account>
    where
        K: Borrow<Q>,
        Q: Ord + ToOwned<Owned = K> + ?Sized,
    {
        if !self.open.contains_key(name) {
            let own = self.named.get(name).copied();
            if own.is_none() && self.of_each.iter().all(Option::is_none) {
                return None;
            }
            if !self.has_room(now) && own.is_none() {
                return Some(&mut self.shared);
            }
            let mut account = Account::default();
            adjust(&mut account, own.as_ref(), &self.of_each, now);
            self.open.insert(name.to_owned(), Box::new(account));
        }
        self.open.get_mut(name).map(Box::as_mut)
    }

    fn has_room(&mut self, now: Instant) -> bool {
        if self.open.len() >= ACCOUNTS_MAX && self.swept.is_none_or(|at| now >= at + SWEEP_AGAIN) {
            self.swept = Some(now);
            self.open.retain(|_, account| !is_empty(account, now));
        }
        self.open.len() < ACCOUNTS_MAX
    }
}

/// Gives an account the buckets for these rates.
fn adjust(account: &mut Account, own: Option<&Rates>, of_each: &Rates, now: Instant) {
    for (kind, bucket) in account.iter_mut().enumerate() {
        match own.and_then(|own| own[kind]).or(of_each[kind]) {
            Some(rate) => bucket
                .get_or_insert(Bucket::new(rate, now))
                .set_rate(rate, now),
            None => *bucket = None,
        }
    }
}

fn is_empty(account: &Account, now: Instant) -> bool {
    account.iter().flatten().all(|bucket| bucket.is_empty(now))
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::*;

    fn admits(accounts: &mut Accounts<Ipv4Addr>, address: u32, now: Instant) -> bool {
        let account = accounts.of(&Ipv4Addr::from(address), now).unwrap();
        let bucket = account[Kind::Requests as usize].as_mut().unwrap();
        let admits = bucket.wait(now).is_none();
        bucket.fill(admits.into(), now);
        admits
    }

    #[test]
    fn a_hundred_thousand_addresses_take_bounded_memory_and_all_stay_limited() {
        let (mut accounts, now) = (Accounts::default(), Instant::now());
        let rates = [None, Some(Ipv4Addr::BROADCAST)].map(|name| (name, Kind::Requests, 1.0));
        accounts.set_rates(rates.to_vec(), now);
        let admitted = (0..100_000).filter(|address| admits(&mut accounts, *address, now));
        assert_eq!(admitted.count(), ACCOUNTS_MAX + 1, "the rest shares one");
        assert_eq!(accounts.open.len(), ACCOUNTS_MAX);
        assert!(accounts.open.len() * (size_of::<Account>() + 100) < 7_000_000);
        assert!(!admits(&mut accounts, 0, now), "no use is forgotten");
        assert!(admits(&mut accounts, u32::MAX, now), "it has its own");

        let later = now + SWEEP_AGAIN;
        assert!((200_000..200_010).all(|address| admits(&mut accounts, address, later)));
        assert_eq!(accounts.open.len(), 10);
    }
}
