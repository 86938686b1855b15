//! The ticks of schedules.

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering::Relaxed},
};

use super::Instruments;

/// See the module.
pub struct ScheduleMetrics {
    jobs: Arc<AtomicU64>,
    skips: Arc<AtomicU64>,
    failures: Arc<AtomicU64>,
}

impl ScheduleMetrics {
    pub(super) fn new(instruments: &Instruments) -> Self {
        Self {
            jobs: instruments.tally(
                "kelda.schedule.jobs",
                "Number of jobs that schedules have appended.",
            ),
            skips: instruments.tally(
                "kelda.schedule.skips",
                "Number of times that a schedule has passed over missed ticks.",
            ),
            failures: instruments.tally(
                "kelda.schedule.failures",
                "Number of failed attempts of schedules to append a job.",
            ),
        }
    }

    /// A tick has got its job.
    pub fn appended(&self) {
        self.jobs.fetch_add(1, Relaxed);
    }

    /// One or more missed ticks have got none.
    pub fn skipped(&self) {
        self.skips.fetch_add(1, Relaxed);
    }

    /// An attempt has failed, and will be repeated.
    pub fn failed(&self) {
        self.failures.fetch_add(1, Relaxed);
    }
}
