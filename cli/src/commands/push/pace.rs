//! Decides when the next request may start, so that a receiver's trouble does not run through the topic. Time is an argument.

use std::time::Duration;

use tokio::time::Instant;

/// So many records may fail in a row before the receiver is suspected.
const FAILURES_FREE: u32 = 10;
/// A record that is refused so often is bad, even if the worker has had no other to try.
const REFUSALS_MAX: u32 = 5;
/// Each further failure adds this to the pause. It grows slowly, since the cause may also be a run of bad records.
const PAUSE_STEP: Duration = Duration::from_millis(100);
/// The first wait for a receiver that is busy or cannot be reached. It doubles.
const HOLD_MIN: Duration = Duration::from_secs(1);
/// Longest pause or wait that the receiver has not asked for.
const PAUSE_MAX: Duration = Duration::from_secs(30);

#[derive(Debug)]
pub(super) struct Pace {
    /// No request starts before this.
    held_until: Instant,
    next_hold: Duration,
    /// When the last first attempt started.
    turn_at: Instant,
    /// First attempts that have failed since the last success. Retries do not count: bad records fail again and again.
    failures: u32,
    has_succeeded: bool,
}

impl Pace {
    pub(super) fn new(now: Instant) -> Self {
        Self {
            held_until: now,
            next_hold: HOLD_MIN,
            turn_at: now,
            failures: 0,
            has_succeeded: false,
        }
    }

    /// Lets a request start, or says when to ask again. The queue spaces retries, so only first attempts take turns.
    pub(super) fn admit(&mut self, is_first: bool, now: Instant) -> Result<(), Instant> {
        let steps = self.failures.saturating_sub(FAILURES_FREE);
        let turn = match is_first {
            true => self.turn_at + (PAUSE_STEP * steps).min(PAUSE_MAX),
            false => now,
        };
        let start = turn.max(self.held_until);
        if start > now {
            return Err(start);
        }
        if is_first {
            self.turn_at = now;
        }
        Ok(())
    }

    /// A hold stays: the request may have started before the receiver asked for it.
    pub(super) fn succeed(&mut self) {
        (self.failures, self.next_hold, self.has_succeeded) = (0, HOLD_MIN, true);
    }

    /// Returns whether the pauses begin with this failure.
    pub(super) fn fail(&mut self, is_first: bool) -> bool {
        self.failures = self.failures.saturating_add(is_first.into());
        is_first && self.failures == FAILURES_FREE + 1
    }

    /// Stops all requests for the time that the receiver has asked for, or for a time that grows.
    pub(super) fn hold(&mut self, asked: Option<Duration>, now: Instant) {
        let wait = match asked {
            Some(asked) => asked.max(HOLD_MIN),
            // Requests that fail together count once.
            None if self.held_until > now => return,
            None => {
                let next = (self.next_hold * 2).min(PAUSE_MAX);
                std::mem::replace(&mut self.next_hold, next)
            }
        };
        self.held_until = self.held_until.max(now + wait);
    }

    /// Whether a refusal of this attempt is about the record, and not about the worker's options.
    pub(super) fn is_record_to_blame(&self, attempt: u32) -> bool {
        self.failures < FAILURES_FREE && (self.has_succeeded || attempt >= REFUSALS_MAX)
    }
}
