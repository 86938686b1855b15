//! The clock by which keys expire. A key's time to live runs on the monotonic clock from when a replica indexes it, so no jump
//! of the time of day moves its end.

use std::{
    sync::LazyLock,
    time::{Duration, Instant},
};

use kelda_consensus::peers::Clocks;
use kelda_telemetry::clock;

/// The end of the keys that were due before their topic's restore. All other ends are later.
pub(super) const BEFORE_RESTORE: i64 = 0;

/// One moment on both clocks.
#[derive(Clone, Copy)]
pub(super) struct Moment {
    wall_ms: i64,
    steady_ms: i64,
    /// When the restore of the topic began; 0: there was none.
    restore_time_ms: i64,
}

/// Counts from some start, and goes on while the machine is suspended.
pub(super) fn steady_ms() -> i64 {
    static START: LazyLock<Instant> = LazyLock::new(Instant::now);
    let elapsed: Duration = START.elapsed() + clock::suspended();
    i64::try_from(elapsed.as_millis()).map_or(i64::MAX, |it| it + BEFORE_RESTORE + 1)
}

impl Moment {
    pub(super) fn new(wall_ms: i64, restore_time_ms: i64) -> Self {
        Self {
            wall_ms,
            steady_ms: steady_ms(),
            restore_time_ms,
        }
    }

    /// Turns the end of a time to live, which the clock of some leader has set, into a time of [`steady_ms`].
    pub(super) fn expiry(self, expire_time_ms: i64, append_time_ms: i64) -> i64 {
        if expire_time_ms < self.restore_time_ms.min(self.wall_ms) {
            return BEFORE_RESTORE;
        }
        // A record that seems old may come from a leader with a slower clock, and one from the future is at least new.
        let age_ms = self.wall_ms.saturating_sub(append_time_ms);
        let age_ms = age_ms.saturating_sub(Clocks::SKEW_MAX_MS).max(0);
        let left_ms = expire_time_ms
            .saturating_sub(append_time_ms)
            .saturating_sub(age_ms);
        // The steady clock is rounded down.
        self.steady_ms
            .saturating_add(left_ms.saturating_add(1).max(0))
    }
}
