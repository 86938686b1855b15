//! Counts what was exported and what was dropped, and keeps the warnings about it rare.

use std::{
    sync::{
        Arc, Mutex,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};

use kelda_types::lock::Locked as _;
use tokio::time::Instant;

use super::signal::Signal;
use crate::{Instruments, Series};

/// Time between two warnings of one kind.
const WARN_AGAIN: Duration = Duration::from_secs(60);

/// How many items of each signal were sent and dropped.
#[derive(Debug, Default)]
pub(super) struct Outcomes {
    exported: [AtomicUsize; 3],
    pub(super) dropped: [AtomicUsize; 3],
    warned: Mutex<Warned>,
    /// The last warning that was not about drops.
    warned_otherwise: Mutex<Option<Instant>>,
}

/// The last log line about drops.
#[derive(Debug, Default)]
struct Warned {
    at: Option<Instant>,
    /// Drops until then.
    dropped: usize,
    /// Why an export has failed since.
    failure: Option<String>,
}

impl Outcomes {
    pub(super) fn exported(&self, signal: Signal, count: usize) {
        self.exported[signal as usize].fetch_add(count, Relaxed);
    }

    pub(super) fn dropped(&self, signal: Signal, count: usize) {
        self.dropped[signal as usize].fetch_add(count, Relaxed);
    }

    /// Whether it is time for another warning that is not about drops.
    pub(super) fn may_warn(&self) -> bool {
        let mut last = self.warned_otherwise.locked();
        let is_due = last.is_none_or(|at| at.elapsed() >= WARN_AGAIN);
        if is_due {
            *last = Some(Instant::now());
        }
        is_due
    }

    /// Follows each export. `failure` says why that one has dropped items.
    pub(super) fn log_drops(&self, failure: Option<String>) {
        if let Some((dropped, reason)) = self.drops_to_log(failure) {
            tracing::warn!(
                dropped,
                reason,
                "telemetry was dropped: check the collector at --otlp-endpoint, or sample fewer traces"
            );
        }
    }

    /// Drops since the last log line and their reason, if it is time for another.
    fn drops_to_log(&self, failure: Option<String>) -> Option<(usize, String)> {
        let all: usize = self.dropped.iter().map(|it| it.load(Relaxed)).sum();
        let mut warned = self.warned.locked();
        warned.failure = failure.or(warned.failure.take());
        if all <= warned.dropped || warned.at.is_some_and(|at| at.elapsed() < WARN_AGAIN) {
            return None;
        }
        warned.at = Some(Instant::now());
        let before = std::mem::replace(&mut warned.dropped, all);
        let reason = warned.failure.take();
        Some((
            all - before,
            reason.unwrap_or_else(|| "the queue was full".to_owned()),
        ))
    }

    pub(super) fn register(self: Arc<Self>, instruments: &Instruments) {
        let show = |series: &Series<'_>, counts: &[AtomicUsize; 3]| {
            for (signal, count) in Signal::ALL.into_iter().zip(counts) {
                series.show(count.load(Relaxed) as f64, &[("signal", signal.name())]);
            }
        };
        let read = Arc::clone(&self);
        instruments.observe_counters(
            "kelda.otlp.exported",
            "Number of spans, metric pushes and log lines that the collector took.",
            move |series| show(series, &read.exported),
        );
        instruments.observe_counters(
            "kelda.otlp.dropped",
            "Number of spans, metric pushes and log lines that did not reach the collector, or that it rejected.",
            move |series| show(series, &self.dropped),
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn drops_are_logged_once_a_minute_with_their_reason() {
        let outcomes = Outcomes::default();
        let after = |seconds, dropped, failure: Option<&str>| {
            if let Some(at) = &mut outcomes.warned.locked().at {
                *at -= Duration::from_secs(seconds);
            }
            outcomes.dropped[0].fetch_add(dropped, Relaxed);
            outcomes.drops_to_log(failure.map(str::to_owned))
        };
        assert_eq!(after(0, 0, None), None);
        assert_eq!(after(0, 2, None), Some((2, "the queue was full".into())));
        assert_eq!(after(45, 3, Some("refused")), None);
        assert_eq!(after(15, 0, None), Some((3, "refused".into())));
        assert_eq!(after(60, 0, None), None);
    }
}
