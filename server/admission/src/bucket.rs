//! A leaky bucket that holds one second of its rate, and may be overfilled once, since a batch can be larger than that. The
//! next use then waits until the excess has leaked.
//!
//! With [`Bucket::wait_for`] and [`Bucket::take`], small amounts may overtake that wait, at up to half of the rate. They fill
//! the bucket too, so the rate holds for all together.

use std::time::Duration;

use tokio::time::Instant;

/// Part of the rate for amounts that overtake.
const OVERTAKING_PART: f64 = 0.5;
/// How many times smaller they must be than the amount that has filled the bucket.
const OVERTAKING_RATIO: f64 = 4.0;

/// See the module.
#[derive(Clone, Copy, Debug)]
pub(super) struct Bucket {
    per_second: f64,
    /// How full it was `at` that time.
    level: f64,
    /// The same for the amounts that have overtaken, which leak at their part of the rate.
    overtaken: f64,
    at: Instant,
    /// The last amount that was taken while there was room.
    last: f64,
}

impl Bucket {
    /// An empty one. The rate must be above 0.
    pub(super) fn new(per_second: f64, now: Instant) -> Self {
        Self {
            per_second,
            level: 0.0,
            overtaken: 0.0,
            at: now,
            last: 0.0,
        }
    }

    pub(super) fn per_second(&self) -> f64 {
        self.per_second
    }

    /// Changes the rate. What was within the old one is not held against the new one.
    pub(super) fn set_rate(&mut self, per_second: f64, now: Instant) {
        if per_second != self.per_second {
            self.fill(0, now);
            let scale = (per_second / self.per_second).min(1.0);
            self.level *= scale;
            self.overtaken *= scale;
            self.per_second = per_second;
        }
    }

    /// How long it is still full, if it is.
    pub(super) fn wait(&self, now: Instant) -> Option<Duration> {
        // The usual case needs no arithmetic on times.
        if self.level < self.per_second {
            return None;
        }
        let excess = self.level(now) - self.per_second;
        (excess >= 0.0).then(|| time_to_leak(excess, self.per_second))
    }

    /// How long this amount must wait, if it must. An amount of 0 is not known yet, so it does not overtake.
    pub(super) fn wait_for(&self, amount: u64, now: Instant) -> Option<Duration> {
        let wait = self.wait(now)?;
        if !self.may_overtake(amount) {
            return Some(wait);
        }
        let per_second = self.per_second * OVERTAKING_PART;
        let excess = self.overtaken - self.leaked(now) * OVERTAKING_PART - per_second;
        (excess >= 0.0).then(|| wait.min(time_to_leak(excess, per_second)))
    }

    /// Fills in an amount that [`Bucket::wait_for`] has allowed.
    pub(super) fn take(&mut self, amount: u64, now: Instant) {
        self.fill(0, now);
        if self.level >= self.per_second {
            self.overtaken += amount as f64;
        } else {
            self.last = amount as f64;
        }
        self.level += amount as f64;
    }

    /// Replaces an estimate that was taken with the true amount.
    pub(super) fn correct(&mut self, estimate: u64, amount: u64, now: Instant) {
        self.fill(0, now);
        let more = amount as f64 - estimate as f64;
        if self.may_overtake(estimate) {
            self.overtaken = (self.overtaken + more).max(0.0);
        } else {
            self.last = self.last.max(amount as f64);
        }
        self.level = (self.level + more).max(0.0);
    }

    pub(super) fn fill(&mut self, amount: u64, now: Instant) {
        let leaked = self.leaked(now);
        self.level = (self.level - leaked).max(0.0) + amount as f64;
        self.overtaken = (self.overtaken - leaked * OVERTAKING_PART).max(0.0);
        self.at = self.at.max(now);
    }

    pub(super) fn is_empty(&self, now: Instant) -> bool {
        self.level(now) <= 0.0
    }

    fn may_overtake(&self, amount: u64) -> bool {
        let most = (self.per_second * OVERTAKING_PART).min(self.last / OVERTAKING_RATIO);
        (1.0..=most).contains(&(amount as f64))
    }

    fn level(&self, now: Instant) -> f64 {
        (self.level - self.leaked(now)).max(0.0)
    }

    fn leaked(&self, now: Instant) -> f64 {
        now.duration_since(self.at).as_secs_f64() * self.per_second
    }
}

fn time_to_leak(amount: f64, per_second: f64) -> Duration {
    Duration::try_from_secs_f64(amount / per_second).unwrap_or(Duration::MAX)
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, prelude::*};

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    proptest! {
        /// The model counts thousandths, and leaks one millisecond at a time.
        #[test]
        fn a_bucket_does_what_the_model_does(
            rate in 1..1000_u64,
            uses in vec((0..1500_u64, 0..2000_u64), 1..30),
        ) {
            let mut now = Instant::now();
            let (mut bucket, mut level) = (Bucket::new(rate as f64, now), 0_u64);
            for (pause_ms, amount) in uses {
                now += Duration::from_millis(pause_ms);
                level = (0..pause_ms).fold(level, |level, _| level.saturating_sub(rate));
                let excess = level.saturating_sub(rate * 1000);
                let wait_ms = bucket.wait(now).unwrap_or_default().as_secs_f64() * 1000.0;
                prop_assert!((wait_ms - excess as f64 / rate as f64).abs() < 1e-4);
                if level < rate * 1000 {
                    prop_assert_eq!(bucket.wait(now), None);
                    bucket.fill(amount, now);
                    level += amount * 1000;
                }
            }
        }
    }

    #[test]
    fn a_higher_rate_shortens_a_wait_and_a_lower_one_does_not_lengthen_it() {
        let now = Instant::now();
        let mut bucket = Bucket::new(8.0, now);
        bucket.fill(64, now);
        assert_eq!(bucket.wait(now), Some(7 * SECOND));
        bucket.set_rate(16.0, now);
        assert_eq!(bucket.wait(now), Some(3 * SECOND));
        bucket.set_rate(1.0, now);
        assert_eq!(bucket.wait(now), Some(3 * SECOND));
        assert!(!bucket.is_empty(now + 3 * SECOND) && bucket.is_empty(now + 4 * SECOND));
    }

    #[test]
    fn the_longest_wait_does_not_overflow() {
        let now = Instant::now();
        let mut bucket = Bucket::new(0.001, now);
        bucket.fill(u64::MAX, now);
        assert_eq!(bucket.wait(now), Some(Duration::MAX));
    }

    #[test]
    fn large_and_small_amounts_get_half_of_the_rate_each() {
        for large in [400, 10_000] {
            let mut now = Instant::now();
            let (mut bucket, mut sums) = (Bucket::new(1000.0, now), [0, 0]);
            for _ in 0..10_000 {
                now += SECOND / 10;
                for (amount, sum) in [large, 10].into_iter().zip(&mut sums) {
                    while bucket.wait_for(amount, now).is_none() {
                        bucket.take(amount, now);
                        *sum += amount;
                    }
                }
            }
            let is_half = |sum| (485_000..515_000).contains(&sum);
            assert!(sums.into_iter().all(is_half), "{large}: {sums:?}");
        }
    }

    #[test]
    fn a_wrong_estimate_gains_and_costs_nothing() {
        let now = Instant::now();
        let mut bucket = Bucket::new(8.0, now);
        for (estimate, amount) in [(8, 1), (0, 63), (2, 16)] {
            assert_eq!(bucket.wait_for(estimate, now), None);
            bucket.take(estimate, now);
            bucket.correct(estimate, amount, now);
        }
        assert_eq!(bucket.wait_for(8, now), Some(9 * SECOND));
        assert_eq!(bucket.wait_for(2, now), Some(3 * SECOND));
    }
}
