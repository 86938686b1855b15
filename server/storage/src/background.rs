//! The one budget of a node for its background work: compaction, uploads, cold reads, the scrub and reclaiming space.
//!
//! While records arrive, each kind of work alone may go at its rate, and several divide the budget among them. So together they
//! disturb calls about as much as one. It is here because only storage sees every record, on leaders and on followers.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use kelda_types::lock::Locked as _;
// Stands still where a simulation stops it.
use tokio::time::Instant;

/// Work at this rate takes all of the budget, and slower work takes a part.
const WHOLE_BYTES_PER_SECOND: f64 = (16 << 20) as f64;
/// The node counts as busy for so long after a record.
const BUSY: Duration = Duration::from_secs(1);
/// Work keeps its part for so long after its next step was due.
const STEP_MAX: Duration = Duration::from_millis(100);
/// A step that starts late leaves so much time to the next ones, since timers are coarse.
const BURST_MAX: Duration = Duration::from_millis(10);

/// See the module. Clones share it.
#[derive(Clone, Default)]
pub struct Budget(Arc<Shared>);

#[derive(Default)]
struct Shared {
    /// A counter, so that an append need not read the clock.
    appends: AtomicU64,
    shares: AtomicU64,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    seen_appends: u64,
    busy_until: Option<Instant>,
    /// By the number of a share: the part that it would take alone, and until when.
    demands: BTreeMap<u64, (f64, Instant)>,
}

/// The most bytes that some work may read and write in a second. 0: no limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rate {
    /// A node without new records leaves everything to it.
    WhileBusy(u64),
    /// Also on an idle node.
    Always(u64),
}

/// Spaces the steps of one kind of work. It waits for no other kind, so it always advances.
pub struct Share {
    budget: Budget,
    number: u64,
    rate: Rate,
    /// When its next step may begin.
    due: Option<Instant>,
}

impl Budget {
    /// Notes that a replica has got records.
    pub fn note_append(&self) {
        self.0.appends.fetch_add(1, Relaxed);
    }

    /// Whether records have come lately, or since the last call.
    pub fn is_busy(&self, now: Instant) -> bool {
        let (mut state, appends) = (self.0.state.locked(), self.0.appends.load(Relaxed));
        if std::mem::replace(&mut state.seen_appends, appends) != appends {
            state.busy_until = Some(now + BUSY);
        }
        Some(now) < state.busy_until
    }

    /// A share for work of this rate.
    pub fn share(&self, rate: Rate) -> Share {
        Share {
            budget: self.clone(),
            number: self.0.shares.fetch_add(1, Relaxed),
            rate,
            due: None,
        }
    }
}

impl Share {
    /// The time until the next step may begin. It may shrink, so a caller asks again after a part of it.
    pub fn wait(&mut self, now: Instant) -> Duration {
        if self.limit(now).is_none() {
            self.due = None;
        }
        self.due.map_or(Duration::ZERO, |due| due - now)
    }

    /// Counts a step. The work gets `catch_up` bytes a second on top of its part, whatever the others take.
    pub fn spend(&mut self, bytes: u64, catch_up: f64, now: Instant) {
        let Some(rate) = self.limit(now) else { return };
        let is_busy = self.budget.is_busy(now);
        let demands = &mut self.budget.0.state.locked().demands;
        demands.retain(|number, (_, until)| *number != self.number && now < *until);
        let demand = (rate / WHOLE_BYTES_PER_SECOND).min(1.0);
        let all = demand + demands.values().map(|(part, _)| part).sum::<f64>();
        // Work that wants less than an even part keeps its rate.
        let divisor = if is_busy { all * demand } else { 1.0 };
        let cost = bytes as f64 / (rate / divisor.max(1.0) + catch_up);
        let due = self.due.unwrap_or(now);
        let due = due + (now - due).saturating_sub(BURST_MAX) + Duration::from_secs_f64(cost);
        self.due = Some(due);
        demands.insert(self.number, (demand, due + STEP_MAX));
    }

    /// Lets the next step begin at once, because the work has fallen behind. It still counts for the others.
    pub fn hurry(&mut self, now: Instant) {
        self.due = None;
        let demands = &mut self.budget.0.state.locked().demands;
        demands.insert(self.number, (1.0, now + STEP_MAX));
    }

    /// Leaves its part to the others until its next step, because the work has nothing to do.
    pub fn release(&self) {
        self.budget.0.state.locked().demands.remove(&self.number);
    }

    /// Its rate, if one holds now.
    pub fn limit(&self, now: Instant) -> Option<f64> {
        let rate = match self.rate {
            Rate::WhileBusy(rate) if self.budget.is_busy(now) => rate,
            Rate::WhileBusy(_) => 0,
            Rate::Always(rate) => rate,
        };
        (rate > 0).then_some(rate as f64)
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        self.release();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    /// The MiB that each gets in a second, if it takes a step whenever it may, and at most one in a millisecond.
    fn rates<const N: usize>(is_busy: bool, work: [(Rate, u64); N]) -> [u64; N] {
        const SECONDS: u64 = 20;
        let (budget, mut now) = (Budget::default(), Instant::now());
        let mut work = work.map(|(rate, catch_up)| (budget.share(rate), catch_up * MIB, 0));
        for _ in 0..SECONDS * 1000 {
            now += Duration::from_millis(1);
            if is_busy {
                budget.note_append();
            }
            for (share, catch_up, steps) in &mut work {
                if share.wait(now).is_zero() {
                    share.spend(MIB / 4, *catch_up as f64, now);
                    *steps += 1;
                }
            }
        }
        work.map(|(.., steps)| (steps / 4 + SECONDS / 2) / SECONDS)
    }

    #[test]
    fn work_alone_has_its_rate_and_several_kinds_divide_the_budget() {
        let work = |mib| (Rate::WhileBusy(mib * MIB), 0);
        assert_eq!(rates(true, [work(64)]), [64]);
        assert_eq!(rates(true, [work(64), work(16)]), [32, 8]);
        assert_eq!(rates(true, [work(16), work(16), work(1)]), [8, 8, 1]);
    }

    #[test]
    fn what_work_needs_to_catch_up_is_not_divided() {
        let rate = Rate::WhileBusy(16 * MIB);
        assert_eq!(rates(true, [(rate, 100), (rate, 0)]), [108, 8]);
    }

    #[test]
    fn on_an_idle_node_only_the_rates_hold_that_always_do() {
        let (busy, always) = (Rate::WhileBusy(MIB), Rate::Always(20 * MIB));
        let work = [busy, always, always, Rate::Always(0)].map(|it| (it, 0));
        assert_eq!(rates(false, work), [250, 20, 20, 250]);
    }

    #[test]
    fn a_wait_ends_a_second_after_the_last_record_or_when_the_work_is_behind() {
        let (budget, now) = (Budget::default(), Instant::now());
        let mut share = budget.share(Rate::WhileBusy(1));
        budget.note_append();
        share.spend(100, 0.0, now);
        assert!(!share.wait(now + BUSY / 2).is_zero());
        share.hurry(now);
        assert!(share.wait(now + BUSY / 2).is_zero());
        share.spend(100, 0.0, now);
        assert!(share.wait(now + BUSY).is_zero());
    }
}
