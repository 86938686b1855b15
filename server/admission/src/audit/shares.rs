//! Decides which events a partition of the audit log keeps, so that no flood makes retention delete older ones.
//!
//! Retention deletes by size only from a full partition. So callers get shares of the room that is still free, and events beyond
//! a share go to an overflow partition. A restart forgets what callers have used, but not how full the partition is.

use std::{
    collections::HashMap,
    hash::{BuildHasher as _, RandomState},
    mem,
};

use super::{AuditEvent, Source};

/// Each account may have one part in so many of [`Room::base`]: equal events, a caller's events of one method and outcome, all
/// of a caller's changes, all its other events, and the changes or other events of all callers without credentials.
const EQUAL_PARTS: u64 = 32;
const METHOD_PARTS: u64 = 8;
const CALLER_PARTS: u64 = 4;
const ANONYMOUS_PARTS: u64 = 2;
/// One part in so many of a partition is left to administrators.
const RESERVE_PARTS: u64 = 4;
/// Their shares count from at least this part of it, so that a log that was full before still takes their changes.
const ADMIN_FLOOR_PARTS: u64 = 32;
/// The others borrow at most this part of it while they have less. Release 0.3 let a partition fill up, and it must still take events.
const LOAN_PARTS: u64 = 16;
/// An account remembers where its events are in steps of this part of a partition.
const STEP_PARTS: u64 = 1024;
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
    /// By the hash of what each is for.
    used: HashMap<u64, Account>,
    /// The part of [`LOAN_PARTS`] that is used.
    loan: Account,
    /// Where the partition began and ended at the last look.
    seen: (u64, u64),
    hasher: RandomState,
}

/// Bytes in the partition, oldest first. Each step has the position of its last event.
#[derive(Debug, Default)]
struct Account(Vec<(u64, u64)>);

impl Account {
    fn bytes(&self) -> u64 {
        self.0.iter().map(|(_, bytes)| bytes).sum()
    }

    fn add(&mut self, bytes: u64, room: &Room) {
        match self.0.last_mut() {
            Some(last) if last.1 < room.retention_bytes / STEP_PARTS => {
                *last = (room.end_bytes, last.1 + bytes);
            }
            _ => self.0.push((room.end_bytes, bytes)),
        }
    }

    /// Returns whether anything is left.
    fn release(&mut self, start_bytes: u64) -> bool {
        self.0.retain(|(position, _)| *position >= start_bytes);
        !self.0.is_empty()
    }
}

/// It falls with the cube of the free room, so thousands of callers leave some to the next.
fn falling(free: u64, whole: u64) -> u64 {
    ((free as f64 / whole.max(1) as f64).powi(3) * whole as f64) as u64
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
        falling(free, limit)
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
        let start_bytes = room.end_bytes.saturating_sub(room.size_bytes);
        let (start_before, end_before) =
            mem::replace(&mut self.seen, (start_bytes, room.end_bytes));
        if room.end_bytes < end_before {
            // The topic is a new one.
            (self.used, self.loan) = Default::default();
        } else if start_bytes > start_before {
            self.used.retain(|_, it| it.release(start_bytes));
            self.loan.release(start_bytes);
        }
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
            (!is_admin).then(|| (hasher.hash_one((&source, event.is_change)), CALLER_PARTS)),
            is_anonymous.then(|| (hasher.hash_one(event.is_change), ANONYMOUS_PARTS)),
        ];
        let charge = bytes.saturating_mul(room.node_count);
        let loan_max = room.retention_bytes / LOAN_PARTS;
        let loan_free = loan_max.saturating_sub(self.loan.bytes());
        let (own, lent) = (room.base(&source), falling(loan_free, loan_max));
        let borrows = !is_admin && lent >= own;
        let base = if borrows { lent } else { own };
        let is_within = |(account, parts): &(u64, u64)| {
            self.used.get(account).map_or(0, Account::bytes) <= base / parts
        };
        // The loan never takes a partition into its reserve.
        let is_in_reserve = room.size_bytes > room.limit(&source);
        let free = if is_in_reserve {
            loan_free
        } else {
            room.free(&source)
        };
        let has_room = is_admin || charge <= free;
        if !has_room || !accounts.iter().flatten().all(is_within) {
            return false;
        }
        room.size_bytes = room.size_bytes.saturating_add(charge);
        if borrows {
            self.loan.add(charge, room);
        }
        for (account, _) in accounts.into_iter().flatten() {
            self.used.entry(account).or_default().add(bytes, room);
        }
        if self.used.len() > ACCOUNTS_MAX {
            self.forget_small_accounts();
        }
        true
    }

    fn forget_small_accounts(&mut self) {
        let mut sums = Vec::from_iter(self.used.values().map(Account::bytes));
        let (_, &mut median, _) = sums.select_nth_unstable(ACCOUNTS_MAX / 2);
        self.used.retain(|_, it| it.bytes() > median);
    }
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, prelude::*};

    use super::*;
    use crate::audit::{AuditBatch, Outcome};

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
            is_change: true,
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
    fn a_log_that_was_full_before_takes_a_limited_amount_from_all_callers_together() {
        for size in [LIMIT / 10 * 7, LIMIT / 10 * 8, LIMIT] {
            let mut log = Log::new(size);
            for number in 0..5 {
                assert!(log.write(&call("app", &number.to_string()), BYTES));
            }
            (0..1000).for_each(|it| log.flood(&stranger(it)));
            assert!(log.write(&call("other", "Update"), BYTES));
            (0..1000).for_each(|it| log.flood(&call(&it.to_string(), "Update")));
            assert!(log.room.size_bytes <= size + LIMIT / LOAN_PARTS);
        }
    }

    #[test]
    fn failures_do_not_use_up_the_share_of_changes() {
        let mut log = Log::new(0);
        for method in 0..10 {
            log.flood(&AuditEvent {
                outcome: Outcome::Failed,
                is_change: false,
                ..call("app", &method.to_string())
            });
        }
        assert!(log.write(&call("app", "Delete"), BYTES));
    }

    #[test]
    fn strangers_do_not_use_up_the_room_of_gaps() {
        let mut log = Log::new(0);
        (0..100).for_each(|it| log.flood(&stranger(it)));
        let batch = AuditBatch {
            entries: Vec::new(),
            dropped: 1,
        };
        assert!(log.write(&batch.gap().unwrap().event, BYTES));
    }

    #[test]
    fn a_share_comes_back_while_later_events_stay() {
        let (mut log, app) = (Log::new(0), call("app", "Update"));
        assert!(log.write(&call("admin", "Create"), BYTES));
        // The events of others take the place of the first one, and then of half of the flood.
        log.flood(&app);
        log.room.end_bytes += BYTES;
        log.flood(&app);
        log.room.end_bytes += log.room.size_bytes / 2;
        assert!(log.write(&app, BYTES));
    }

    #[test]
    fn a_full_log_takes_only_a_few_events_of_administrators() {
        let mut log = Log::new(LIMIT);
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
