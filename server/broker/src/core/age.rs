//! The clock by which records grow old. What is deleted does not come back, so a clock that jumps forward is believed only
//! once that has lasted.

use std::{
    sync::Mutex,
    time::{Duration, Instant},
};

use kelda_consensus::peers::Clocks;
use kelda_telemetry::clock;
use kelda_types::lock::Locked as _;

/// How long a clock must be ahead before that counts.
const LASTS: Duration = Duration::from_secs(60 * 60);
/// While nobody knows what the clock did before the node has started, it may be ahead of a partition's newest record of
/// that time by this.
const AHEAD_MAX_MS: i64 = 60 * 60 * 1000;

/// What a clock may be ahead or behind without having jumped.
const STEADY_MS: i64 = 60_000;

pub(crate) struct AgeClock {
    clocks: Clocks,
    started: Instant,
    /// How long the machine had been suspended then.
    suspended: Duration,
    seen: Mutex<Option<Seen>>,
}

/// What the clock is ahead of the time since the start.
struct Seen {
    /// What it was at the start, or when other nodes first told the time soon after it.
    first: i64,
    was_told: bool,
    /// What is believed.
    trusted: i64,
    /// What it was lately, and since when.
    lately: i64,
    since: Duration,
}

impl AgeClock {
    pub(crate) fn new(clocks: Clocks) -> Self {
        let clock = Self::unread(clocks);
        // What it says first is what it jumps from.
        clock.now_ms();
        clock
    }

    fn unread(clocks: Clocks) -> Self {
        Self {
            clocks,
            started: Instant::now(),
            suspended: clock::suspended(),
            seen: Mutex::default(),
        }
    }

    /// The time, in milliseconds since the Unix epoch, or one before it.
    pub(crate) fn now_ms(&self) -> i64 {
        self.believed(self.clocks.now_ms())
    }

    /// The same for a fresh result of [`Clocks::now_ms`].
    pub(crate) fn believed(&self, clock_ms: i64) -> i64 {
        self.at(clock_ms, self.elapsed())
    }

    fn elapsed(&self) -> Duration {
        self.started.elapsed() + clock::suspended().saturating_sub(self.suspended)
    }

    /// The same for a partition that was opened with a newest record of this append time; 0: with none.
    pub(crate) fn now_since(&self, opened_with_ms: i64) -> i64 {
        let now_ms = self.now_ms();
        if opened_with_ms == 0 || self.clocks.are_told() || self.elapsed() >= LASTS {
            return now_ms;
        }
        now_ms.min(opened_with_ms.saturating_add(AHEAD_MAX_MS))
    }

    /// A time that has come: it counts no jump forward, however long that lasts. A lone node cannot tell at first whether its clock
    /// has jumped while it was down.
    pub(crate) fn certain_ms(&self) -> i64 {
        self.now_since(1).min(self.without_jumps(self.elapsed()))
    }

    fn without_jumps(&self, elapsed: Duration) -> i64 {
        let elapsed_ms = i64::try_from(elapsed.as_millis()).unwrap_or(i64::MAX);
        let first = self.seen.locked().as_ref().map_or(0, |it| it.first);
        first.saturating_add(elapsed_ms)
    }

    /// How old at most is what was written since this node has started, if it is alone: then nobody tells it that its clock
    /// was behind.
    pub(crate) fn age_max(&self) -> Option<Duration> {
        (!self.clocks.are_told()).then(|| self.elapsed())
    }

    fn at(&self, clock_ms: i64, elapsed: Duration) -> i64 {
        let elapsed_ms = i64::try_from(elapsed.as_millis()).unwrap_or(i64::MAX);
        let ahead = clock_ms.saturating_sub(elapsed_ms);
        let mut seen = self.seen.locked();
        let seen = seen.get_or_insert(Seen {
            first: ahead,
            was_told: false,
            trusted: ahead,
            lately: ahead,
            since: elapsed,
        });
        if !seen.was_told && elapsed < LASTS && self.clocks.are_told() {
            (seen.first, seen.was_told) = (ahead, true);
        }
        if ahead.abs_diff(seen.lately) > STEADY_MS.unsigned_abs() {
            seen.lately = ahead;
            seen.since = elapsed;
        } else if elapsed.saturating_sub(seen.since) >= LASTS {
            seen.trusted = ahead;
        }
        let has_jumped = ahead > seen.trusted.saturating_add(STEADY_MS);
        elapsed_ms.saturating_add(if has_jumped { seen.trusted } else { ahead })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: i64 = 1_800_000_000_000;
    const DAY: i64 = 86_400_000;
    const MINUTE: i64 = 60_000;

    #[test]
    fn a_jump_forward_counts_once_it_has_lasted_and_one_back_at_once() {
        let clock = AgeClock::unread(Clocks::default());
        let at = |minute: i64, jump: i64| {
            let elapsed = Duration::from_secs(minute.unsigned_abs() * 60);
            let now = clock.at(NOW + minute * MINUTE + jump, elapsed);
            now - NOW - minute * MINUTE
        };
        assert_eq!(at(0, 0), 0);
        assert_eq!(at(1, DAY), 0, "for a moment");
        assert_eq!(at(2, 0), 0);
        assert_eq!(at(300, DAY), 0, "nobody has looked for long");
        assert_eq!(at(330, DAY), 0);
        assert_eq!(at(365, DAY), DAY, "it lasts");
        assert_eq!(
            clock.without_jumps(Duration::from_mins(365)),
            NOW + 365 * MINUTE
        );
        assert_eq!(at(366, -DAY), -DAY);
        assert_eq!(at(367, 0), 0, "it is known to be no jump");
    }

    #[test]
    fn after_the_start_a_clock_is_little_ahead_of_the_newest_record() {
        let clock = AgeClock::new(Clocks::default());
        let now = clock.now_ms();
        assert_eq!(clock.now_since(now - 9 * DAY), now - 9 * DAY + AHEAD_MAX_MS);
        assert!(clock.now_since(now - 1) >= now);
    }
}
