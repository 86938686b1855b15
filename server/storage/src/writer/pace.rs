//! When the next step of reclaiming space is due, and how much it may copy.
//!
//! Steps are small and leave pauses, so that bulk seldom waits for one, and never for long. Under load they grow with
//! what is written, so that reclaiming keeps up.

use std::time::Duration;

// Stands still where a simulation stops it.
use tokio::time::Instant;

use crate::background::{Budget, Rate, Share};

/// The rate of the smallest steps. It also holds on an idle node, since a step may find that it can do nothing yet.
const RATE: Rate = Rate::Always(50 << 20);
/// Bytes of a step at least: a few milliseconds of the writer.
const STEP_BYTES_MIN: u64 = 1 << 20;
/// Credit with which a step does not wait for the end of the pause.
const CREDIT_DUE: u64 = 8 << 20;
const STEP_BYTES_MAX: u64 = 24 << 20;
/// A step is not split further, since each part takes syncs.
const PART_BYTES_MIN: u64 = 4 << 20;
/// Bytes that may be copied for each byte written. When a rewrite is due, the emptiest volume is about three quarters live
/// at most.
const COPIES_PER_BYTE: u64 = 3;

pub(super) struct Pace {
    share: Share,
    /// Bytes that the next step may copy for what was written since the last.
    credit: u64,
}

impl Pace {
    pub(super) fn new(budget: &Budget) -> Self {
        let share = budget.share(RATE);
        Self { share, credit: 0 }
    }

    pub(super) fn wrote(&mut self, bytes: u64) {
        let credit = bytes.saturating_mul(COPIES_PER_BYTE);
        self.credit = self.credit.saturating_add(credit);
    }

    /// Time until the next step.
    pub(super) fn wait(&mut self) -> Duration {
        if self.credit >= CREDIT_DUE {
            self.share.hurry(Instant::now());
        }
        self.share.wait(Instant::now())
    }

    /// The bytes of each part of the next step. A part is in memory as a whole, so it is no larger than the cache.
    pub(super) fn parts(&self, cache_bytes: usize) -> impl Iterator<Item = u64> + use<> {
        let bytes = self.credit.clamp(STEP_BYTES_MIN, STEP_BYTES_MAX);
        let count = bytes.div_ceil(PART_BYTES_MIN.max(cache_bytes as u64));
        (0..count).map(move |_| bytes / count)
    }

    /// Each checkpoint asks for a step, and most of these find nothing to reclaim.
    pub(super) fn stepped(&mut self, needs_another: bool) {
        self.share.spend(STEP_BYTES_MIN, 0.0, Instant::now());
        self.credit = 0;
        if !needs_another {
            self.share.release();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_small_cache_splits_a_step_without_slowing_it() {
        let mut pace = Pace::new(&Budget::default());
        let parts =
            |pace: &Pace, mib: usize| Vec::from_iter(pace.parts(mib << 20).map(|it| it >> 20));
        assert_eq!(parts(&pace, 4), [1]);
        pace.wrote(100 << 20);
        assert_eq!(parts(&pace, 32), [24]);
        assert_eq!(parts(&pace, 10), [8; 3]);
        assert_eq!(parts(&pace, 0), [4; 6]);
    }

    #[test]
    fn a_step_that_finds_nothing_slows_no_other_work() {
        const BYTES: u64 = 16 << 20;
        for (needs_another, seconds) in [(false, 1), (true, 2)] {
            let (budget, now) = (Budget::default(), Instant::now());
            let (mut pace, mut other) = (Pace::new(&budget), budget.share(Rate::Always(BYTES)));
            budget.note_append();
            pace.stepped(needs_another);
            other.spend(BYTES, 0.0, now);
            assert_eq!(other.wait(now), Duration::from_secs(seconds));
        }
    }
}
