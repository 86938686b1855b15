//! Counts invalid credentials by address, with a leaky bucket that holds one minute of its rate.

use std::{collections::HashMap, net::IpAddr, sync::Mutex, time::Duration};

use kelda_types::lock::Locked as _;
use tokio::time::Instant;

const MINUTE: Duration = Duration::from_secs(60);
/// Addresses that are remembered.
const ADDRESSES_MAX: usize = 16_384;

/// See the module.
pub(super) struct Failures {
    /// The time in which one failure leaks out; `None` without a limit.
    cost: Option<Duration>,
    /// When the bucket of each address is empty.
    empty_at: Mutex<HashMap<IpAddr, Instant>>,
}

impl Failures {
    pub(super) fn new(per_minute: u32) -> Self {
        Self {
            cost: MINUTE.checked_div(per_minute),
            empty_at: Mutex::default(),
        }
    }

    /// Whether a further failure would be over the limit.
    pub(super) fn is_exhausted(&self, address: IpAddr, now: Instant) -> bool {
        let empty_at = self.empty_at.locked().get(&address).copied();
        empty_at
            .zip(self.cost)
            .is_some_and(|(empty_at, cost)| empty_at + cost > now + MINUTE)
    }

    /// Counts a failure if it is within the limit, and returns whether it is.
    pub(super) fn count(&self, address: IpAddr, now: Instant) -> bool {
        let Some(cost) = self.cost else { return true };
        if self.is_exhausted(address, now) {
            return false;
        }
        let mut all = self.empty_at.locked();
        if all.len() >= ADDRESSES_MAX {
            // The emptier half goes: this stays rare, and the worst addresses stay limited.
            let mut times: Vec<_> = all.values().copied().collect();
            let median = *times.select_nth_unstable(ADDRESSES_MAX / 2).1;
            all.retain(|_, empty_at| *empty_at > median);
        }
        let empty_at = all.entry(address).or_insert(now);
        *empty_at = now.max(*empty_at) + cost;
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn allowed(failures: &Failures, address: u32, now: Instant) -> usize {
        let address = address.to_be_bytes().into();
        (0..100).filter(|_| failures.count(address, now)).count()
    }

    #[test]
    fn each_address_has_a_burst_and_then_the_rate() {
        let (failures, now) = (Failures::new(6), Instant::now());
        assert_eq!(allowed(&failures, 1, now), 6);
        assert_eq!(allowed(&failures, 2, now), 6);
        assert_eq!(allowed(&failures, 1, now + MINUTE / 3), 2);
        assert_eq!(allowed(&failures, 1, now + MINUTE * 9), 6);
        assert_eq!(allowed(&Failures::new(0), 1, now), 100);
    }

    #[test]
    fn many_addresses_take_bounded_memory_and_do_not_free_the_worst() {
        let (failures, now) = (Failures::new(6), Instant::now());
        allowed(&failures, 0, now);
        for address in 1..50_000_u32 {
            assert!(failures.count(address.to_be_bytes().into(), now));
        }
        assert!(failures.empty_at.locked().len() <= ADDRESSES_MAX);
        assert_eq!(allowed(&failures, 0, now), 0);
    }
}
