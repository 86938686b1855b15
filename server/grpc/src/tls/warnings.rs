//! Warns of refused certificates. Strangers cause these, so each minute has a limited number, of which no address gets all.

use std::{
    hash::{BuildHasher as _, RandomState},
    net::IpAddr,
    sync::Mutex,
    time::Duration,
};

use kelda_tls::{Fault, Refused};
use kelda_types::{lock::Locked as _, quota::site};
use tokio::time::Instant;

const PERIOD: Duration = Duration::from_secs(60);
/// Warnings in a period for one cause at one address, for one address, and for all.
const OF_CAUSE_MAX: usize = 10;
const OF_ADDRESS_MAX: usize = 40;
const ALL_MAX: usize = 200;
/// The last of those are kept for the first warning of an address.
const RESERVED: usize = 100;

/// Those of one port.
#[derive(Debug, Default)]
pub(super) struct Warnings {
    period: Mutex<Period>,
    hasher: RandomState,
}

#[derive(Debug, Default)]
struct Period {
    end: Option<Instant>,
    /// The address, the cause and the hash of each warning.
    given: Vec<(Option<IpAddr>, Fault, u64)>,
    /// Refusals without a warning since the last one.
    omitted: u64,
}

impl Warnings {
    pub(super) fn warn(&self, refused: &Refused, from: Option<IpAddr>) {
        let Some(omitted) = self.admit(refused, from, Instant::now()) else {
            return;
        };
        let message = match refused.fault {
            Fault::ClusterKey => "refused a certificate at the port for other nodes",
            Fault::NotAccepted => "a client refused the node's certificate",
            _ => "refused a client certificate",
        };
        let known = |text: &String| (!text.is_empty()).then(|| text.clone());
        tracing::warn!(
            from = from.map(tracing::field::display),
            subject = known(&refused.subject),
            issuer = known(&refused.issuer),
            serial = known(&refused.serial),
            cause = refused.cause(),
            omitted = (omitted > 0).then_some(omitted),
            "{message}"
        );
    }

    /// If the refusal gets a warning, returns how many before it have got none.
    fn admit(&self, refused: &Refused, from: Option<IpAddr>, now: Instant) -> Option<u64> {
        let entry = (from.map(site), refused.fault, self.hasher.hash_one(refused));
        let mut period = self.period.locked();
        if period.end.is_none_or(|end| end <= now) {
            period.end = Some(now + PERIOD);
            period.given.clear();
        }
        let of_address = period.given.iter().filter(|it| it.0 == entry.0);
        let of_cause = of_address.clone().filter(|it| it.1 == entry.1).count();
        let of_address = of_address.count();
        let room = ALL_MAX - if of_address > 0 { RESERVED } else { 0 };
        if of_cause >= OF_CAUSE_MAX
            || of_address >= OF_ADDRESS_MAX
            || period.given.len() >= room
            || period.given.contains(&entry)
        {
            period.omitted += 1;
            return None;
        }
        period.given.push(entry);
        Some(std::mem::take(&mut period.omitted))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refused(fault: Fault, number: u32) -> Refused {
        let mut refused = Refused::from(fault);
        refused.subject = number.to_string();
        refused
    }

    fn address(number: u32) -> Option<IpAddr> {
        Some(number.to_be_bytes().into())
    }

    #[test]
    fn a_noisy_client_is_named_once_a_period_and_hides_no_other() {
        let (warnings, now) = (Warnings::default(), Instant::now());
        let admit =
            |fault, number, from, now| warnings.admit(&refused(fault, number), address(from), now);
        assert_eq!(admit(Fault::Expired, 0, 1, now), Some(0));
        assert!((0..50).all(|_| admit(Fault::Expired, 0, 1, now).is_none()));
        assert_eq!(admit(Fault::Expired, 1, 1, now), Some(50));
        let flood = (2..500).filter_map(|it| admit(Fault::Expired, it, 1, now));
        assert_eq!(flood.count(), OF_CAUSE_MAX - 2);
        assert!(admit(Fault::Revoked, 0, 1, now).is_some());
        assert!(admit(Fault::Expired, 0, 2, now).is_some());
        assert!(admit(Fault::Expired, 0, 1, now + PERIOD).is_some());
    }

    #[test]
    fn many_addresses_get_a_bounded_number_and_leave_room_for_a_new_one() {
        let (warnings, now) = (Warnings::default(), Instant::now());
        let admit =
            |number, from| warnings.admit(&refused(Fault::Expired, number), address(from), now);
        let noisy = (0..1000).filter_map(|it| admit(it, it / 20)).count();
        let single = (1000..2000).filter_map(|it| admit(0, it)).count();
        assert!(single > 0 && noisy + single == ALL_MAX, "{noisy} {single}");
    }
}
