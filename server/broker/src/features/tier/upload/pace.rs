//! The limits of uploads: their memory and rate, their retries, and the rate of short segments.

use std::{sync::Arc, time::Duration};

use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore},
    time::Instant,
};

use crate::tier::rate::RateLimit;

/// The budget is divided into so many permits, which also limits the number of puts.
const PERMITS: u64 = 64;
/// The pause after a failure doubles between these.
const RETRY: Duration = Duration::from_millis(100);
const RETRY_MAX: Duration = Duration::from_secs(5);
/// Short segments that may follow each other at once.
const SHORT_BURST: u32 = 4;

/// The memory and rate of a node's uploads. Each partition waits with one segment, in the order of arrival, so they take turns.
#[derive(Clone)]
pub(super) struct Budget {
    permits: Arc<Semaphore>,
    permit_bytes: u64,
    pub(super) rate: Arc<RateLimit>,
}

impl Budget {
    /// It has `bytes`, unless two segments are larger.
    pub(super) fn new(bytes: u64, segment_bytes: u64, rate: RateLimit) -> Self {
        Self {
            rate: Arc::new(rate),
            permits: Arc::new(Semaphore::new(PERMITS as usize)),
            permit_bytes: bytes.max(segment_bytes.saturating_mul(2)).div_ceil(PERMITS),
        }
    }

    pub(super) async fn take(&self, bytes: u64) -> OwnedSemaphorePermit {
        let count = bytes.div_ceil(self.permit_bytes).clamp(1, PERMITS) as u32;
        let permit = Arc::clone(&self.permits).acquire_many_owned(count).await;
        permit.expect("the semaphore is never closed")
    }
}

/// One kind of work for a log.
#[derive(Default)]
pub(super) struct Job {
    is_running: bool,
    /// How many times it has failed in a row.
    failures: u32,
    failed: Option<(Instant, String)>,
}

impl Job {
    /// Fails with the time to wait.
    pub(super) fn begin(&mut self, now: Instant) -> Result<(), Duration> {
        let retry = self
            .failed
            .as_ref()
            .map_or(now, |(at, _)| *at + self.pause());
        if self.is_running || retry > now {
            return Err(retry.saturating_duration_since(now));
        }
        self.is_running = true;
        Ok(())
    }

    /// Returns whether to log the error. Each change of the leader may cause a single one.
    pub(super) fn end(&mut self, error: Option<String>, now: Instant) -> bool {
        self.is_running = false;
        self.failures = error
            .as_ref()
            .map_or(0, |_| self.failures.saturating_add(1));
        self.failed = error.map(|error| (now, error));
        self.failures == 2
    }

    pub(super) fn is_running(&self) -> bool {
        self.is_running
    }

    pub(super) fn forget_failures(&mut self) {
        (self.failures, self.failed) = (0, None);
    }

    pub(super) fn pause(&self) -> Duration {
        RETRY
            .saturating_mul(2_u32.saturating_pow(self.failures.saturating_sub(1)))
            .min(RETRY_MAX)
    }

    pub(super) fn error(&self) -> Option<&str> {
        self.failed.as_ref().map(|(_, error)| error.as_str())
    }
}

/// A token bucket for segments that are not full, as the time at which it has all its tokens again. Without it, a slow producer
/// and a short local retention would make an object of each batch.
#[derive(Default)]
pub(super) struct Shorts(Option<Instant>);

impl Shorts {
    /// The time until the next one is allowed.
    pub(super) fn wait(&self, spacing: Duration, now: Instant) -> Duration {
        self.debt(now).saturating_sub(spacing * (SHORT_BURST - 1))
    }

    pub(super) fn take(&mut self, spacing: Duration, now: Instant) {
        self.0 = Some(now + (self.debt(now) + spacing).min(spacing * SHORT_BURST));
    }

    fn debt(&self, now: Instant) -> Duration {
        self.0.unwrap_or(now).saturating_duration_since(now)
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;
    use crate::tier::rate::Traffic;

    #[test]
    fn short_segments_keep_their_distance_after_a_burst() {
        let (mut shorts, start, spacing) =
            (Shorts::default(), Instant::now(), Duration::from_secs(300));
        let mut seconds = Vec::new();
        for second in 0..1000 {
            let now = start + Duration::from_secs(second);
            if shorts.wait(spacing, now).is_zero() {
                shorts.take(spacing, now);
                seconds.push(second);
            }
        }
        assert_eq!(seconds, [0, 1, 2, 3, 300, 600, 900]);
    }

    #[test]
    fn a_failing_job_backs_off_and_is_logged_once() {
        let (mut job, mut now, mut logged) = (Job::default(), Instant::now(), 0);
        for pause_ms in [100, 200, 400, 800, 1600, 3200, 5000, 5000] {
            assert_eq!(job.begin(now), Ok(()));
            assert_eq!(job.begin(now), Err(Duration::ZERO), "it runs");
            logged += u32::from(job.end(Some("down".to_owned()), now));
            let pause = Duration::from_millis(pause_ms);
            assert_eq!(job.begin(now), Err(pause));
            now += pause;
        }
        assert_eq!((logged, job.error()), (1, Some("down")));
        job.end(None, now);
        assert_eq!(job.error(), None);
    }

    #[test]
    fn the_budget_limits_the_bytes_and_the_number_of_puts() {
        for (bytes, expected) in [(1, 64), (16 << 20, 8), (1 << 30, 2)] {
            let budget = Budget::new(
                128 << 20,
                bytes,
                RateLimit::new(&Traffic::new(Default::default(), Instant::now()), 0),
            );
            let taken = Vec::from_iter(std::iter::from_fn(|| budget.take(bytes).now_or_never()));
            assert_eq!(taken.len(), expected, "{bytes}");
        }
    }
}
