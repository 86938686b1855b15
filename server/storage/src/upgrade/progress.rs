//! Tells the operator how far an upgrade is.

use std::sync::Mutex;
use std::time::{Duration, Instant};

use kelda_types::lock::Locked as _;

/// Pause between two lines of the log.
const INTERVAL: Duration = Duration::from_secs(5);

/// Counts the entries that one phase has handled.
pub(super) struct Progress {
    phase: &'static str,
    total: u64,
    /// Entries so far, and when that was last logged.
    done: Mutex<(u64, Instant)>,
}

impl Progress {
    /// Logs the start of a phase over so many entries.
    pub(super) fn begin(phase: &'static str, total: u64) -> Self {
        tracing::info!(entries = total, "upgrade: {phase}");
        let done = Mutex::new((0, Instant::now()));
        Self { phase, total, done }
    }

    pub(super) fn add(&self, entries: usize) {
        let (done, logged) = &mut *self.done.locked();
        *done += entries as u64;
        if logged.elapsed() >= INTERVAL {
            *logged = Instant::now();
            let percent = *done * 100 / self.total.max(1);
            tracing::info!(percent, "upgrade: {}", self.phase);
        }
    }
}
