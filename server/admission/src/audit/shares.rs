//! Decides which events a partition of the audit log keeps, so that no flood makes retention delete older ones.
//!
//! Retention deletes by size only from a full partition. So callers get shares of the room that is still free, and events beyond
//! a share go to the overflow partition. A restart forgets what callers have used, but not how full the partition is.

use std::{
    collections::HashMap,
    hash::{BuildHasher as _, RandomState},
};

use super::{AuditEvent, Source};

/// Each account may have one part in so many of [`Room::base`]: equal events, a caller's events of one method and outcome, all
/// of a caller's events, and those of all callers without credentials.
const EQUAL_PARTS: u64 = 32;
const METHOD_PARTS: u64 = 8;
const CALLER_PARTS: u64 = 4;
const ANONYMOUS_PARTS: u64 = 2;
/// One part in so many of a partition is left to administrators.
const RESERVE_PARTS: u64 = 4;
/// Their shares count from at least this part of it, so that a log that was full before still takes their changes.
const ADMIN_FLOOR_PARTS: u64 = 32;
/// With more accounts, the smaller half is forgotten.
const ACCOUNTS_MAX: usize = 1 << 16;

/// How full a partition is, as its leader says.
#[derive(Clone, Copy, Debug)]
pub struct Room {
    /// Bytes of the records that it has now.
    pub size_bytes: u64,
    /// Bytes of all records that it has ever taken.
    pub end_bytes: u64,
    /// Its limit.
    pub retention_bytes: u64,
    /// Number of nodes, which may all fill this room at the same time.
    pub node_count: u64,
}

/// What the callers of one node have used of one partition.
#[derive(Debug, Default)]
pub struct Shares {
    /// By the hash of an account: its bytes before and since `mark_bytes`.
    used: HashMap<u64, [u64; 2]>,
    mark_bytes: u64,
    hasher: RandomState,
}

impl Room {
    /// The bytes that a source may still fill.
    fn free(&self, source: &Source) -> u64 {
        self.limit(source).saturating_sub(self.size_bytes)
    }

    /// The amount that shares are parts of.
    fn base(&self, source: &Source) -> u64 {
        let (free, limit) = (self.free(source), self.limit(source));
        if matches!(source, Source::Admin(_)) {
            // It falls only within the reserve, so no other caller can lower it.
            let base = free.saturating_mul(RESERVE_PARTS);
            return base.clamp(limit / ADMIN_FLOOR_PARTS, limit);
        }
        // It falls with the cube of the free room, so thousands of callers leave some to the next.
        ((free as f64 / limit.max(1) as f64).powi(3) * limit as f64) as u64
    }

    fn limit(&self, source: &Source) -> u64 {
        match source {
            Source::Admin(_) => self.retention_bytes,
            _ => self.retention_bytes - self.retention_bytes / RESERVE_PARTS,
        }
    }
}

impl Shares {
    /// Gives callers back what has left the partition.
    pub fn release(&mut self, room: &Room) {
        if room.end_bytes < self.mark_bytes {
            // The topic is a new one.
            self.used.clear();
        } else if room.end_bytes.saturating_sub(room.size_bytes) < self.mark_bytes {
            return;
        }
        self.mark_bytes = room.end_bytes;
        self.used.retain(|_, used| {
            *used = [used[1], 0];
            used[0] > 0
        });
    }

    /// Whether an event of so many bytes is within its caller's shares. If so, it counts in them and in `room`.
    pub fn admit(&mut self, event: &AuditEvent, bytes: u64, room: &mut Room) -> bool {
        let (source, hasher) = (event.source(), &self.hasher);
        let is_admin = matches!(source, Source::Admin(_));
        let is_anonymous = matches!(source, Source::Address(_));
        let method = (&source, &event.method, event.outcome);
        let accounts = [
            Some((hasher.hash_one(event), EQUAL_PARTS)),
            Some((hasher.hash_one(method), METHOD_PARTS)),
            (!is_admin).then(|| (hasher.hash_one(&source), CALLER_PARTS)),
            is_anonymous.then(|| (hasher.hash_one(()), ANONYMOUS_PARTS)),
        ];
        let (base, charge) = (room.base(&source), bytes.saturating_mul(room.node_count));
        let is_within = |(account, parts): &(u64, u64)| {
            let used = self.used.get(account).map_or(0, |it| it[0] + it[1]);
            used <= base / parts
        };
        let has_room = is_admin || charge <= room.free(&source);
        if !has_room || !accounts.iter().flatten().all(is_within) {
            return false;
        }
        room.size_bytes = room.size_bytes.saturating_add(charge);
        for (account, _) in accounts.into_iter().flatten() {
            self.used.entry(account).or_default()[1] += bytes;
        }
        if self.used.len() > ACCOUNTS_MAX {
            self.forget_small_accounts();
        }
        true
    }

    fn forget_small_accounts(&mut self) {
        let mut sums = Vec::from_iter(self.used.values().map(|it| it[0] + it[1]));
        let (_, &mut median, _) = sums.select_nth_unstable(ACCOUNTS_MAX / 2);
        self.used.retain(|_, it| it[0] + it[1] > median);
    }
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, prelude::*};

    use super::*;
    use crate::audit::Outcome;

    const LIMIT: u64 = 1 << 20;
    const BYTES: u64 = 300;

    /// A partition without retention, and the shares of one node.
    struct Log {
        shares: Shares,
        room: Room,
    }

    impl Log {
        fn new(size_bytes: u64) -> Self {
            Self {
                shares: Shares::default(),
                room: Room {
                    size_bytes,
                    end_bytes: size_bytes,
                    retention_bytes: LIMIT,
                    node_count: 1,
                },
            }
        }

        fn write(&mut self, event: &AuditEvent, bytes: u64) -> bool {
            self.shares.release(&self.room);
            let is_admitted = self.shares.admit(event, bytes, &mut self.room);
            self.room.end_bytes += if is_admitted { bytes } else { 0 };
            is_admitted
        }

        /// Writes different events until one overflows.
        fn flood(&mut self, caller: &AuditEvent) {
            let numbered = |number: u64| AuditEvent {
                detail: number.to_string(),
                ..caller.clone()
            };
            assert!((0..LIMIT / BYTES).any(|it| !self.write(&numbered(it), BYTES)));
        }
    }

    fn call(principal: &str, method: &str) -> AuditEvent {
        AuditEvent {
            principal: Some(principal.to_owned()),
            is_admin: principal == "admin",
            token_id: None,
            address: None,
            method: method.to_owned(),
            outcome: Outcome::Succeeded,
            reason: String::new(),
            detail: String::new(),
        }
    }

    fn stranger(host: u32) -> AuditEvent {
        AuditEvent {
            principal: None,
            address: Some(host.to_be_bytes().into()),
            ..call("", "Update")
        }
    }

    proptest! {
        #[test]
        fn no_callers_but_administrators_fill_the_reserve_even_across_restarts(
            writes in vec((0..200_u32, 0..4_u8, 1..20_000_u64, 0..20_u8), 1..400),
        ) {
            let mut log = Log::new(0);
            for (caller, method, bytes, restart) in writes {
                if restart == 0 {
                    log.shares = Shares::default();
                }
                log.write(&call(&caller.to_string(), &method.to_string()), bytes);
                prop_assert!(log.room.size_bytes <= LIMIT / 4 * 3);
            }
        }
    }

    #[test]
    fn floods_of_many_callers_leave_room_for_the_next() {
        let mut log = Log::new(0);
        for number in 0..300 {
            let creation = AuditEvent {
                detail: number.to_string(),
                ..call("admin", "Create")
            };
            assert!(log.write(&creation, BYTES));
            log.flood(&call(&number.to_string(), "Update"));
            log.flood(&stranger(number));
        }
        assert!(log.write(&call("other", "Update"), BYTES));
        log.flood(&call("admin", "List"));
        assert!(log.write(&call("admin", "Update"), BYTES));
        assert!(log.room.size_bytes < LIMIT);
    }

    #[test]
    fn a_flood_does_not_hide_other_calls_of_the_same_caller() {
        let (mut log, repeated) = (Log::new(0), call("app", "Update"));
        assert!((0..1000).any(|_| !log.write(&repeated, BYTES)));
        let other = AuditEvent {
            detail: "other".to_owned(),
            ..repeated.clone()
        };
        assert!(log.write(&other, BYTES));
        log.flood(&repeated);
        assert!(log.write(&call("app", "Delete"), BYTES));
    }

    #[test]
    fn a_full_log_takes_only_a_few_events_of_administrators() {
        let mut log = Log::new(LIMIT);
        assert!(!log.write(&call("app", "Update"), BYTES));
        log.flood(&call("admin", "List"));
        assert!(log.write(&call("admin", "Update"), BYTES));
        assert!(log.room.size_bytes < LIMIT + LIMIT / 100);
    }

    #[test]
    fn a_share_comes_back_when_its_events_have_left() {
        let (mut log, app) = (Log::new(0), call("app", "Update"));
        log.flood(&app);
        assert!(!log.write(&app, BYTES));
        log.room.size_bytes = 0;
        log.shares.release(&log.room);
        assert!(log.write(&app, BYTES));
    }

    #[test]
    fn the_accounts_are_bounded_and_the_large_ones_stay() {
        let (mut log, app) = (Log::new(0), call("app", "Update"));
        log.flood(&app);
        for number in 0..ACCOUNTS_MAX / 2 {
            log.write(&call(&number.to_string(), "Update"), 1);
        }
        assert!(log.shares.used.len() <= ACCOUNTS_MAX);
        assert!(!log.write(&app, BYTES));
    }
}
