//! Spans and log lines wait here for the collector. Those that do not fit, or that it does not take, are dropped and counted.
//!
//! The batch processors of the SDK tell nobody how much they drop, and wake an idle node up.

use std::{
    collections::VecDeque,
    sync::{
        Arc, Mutex,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};

use opentelemetry_sdk::error::OTelSdkResult;
use tokio::{
    sync::Notify,
    time::{Instant, timeout},
};
use tokio_util::sync::CancellationToken;

use super::settings::Batches;
use crate::{
    telemetry::{Instruments, Series},
    types::lock::Locked as _,
};

/// Time between two log lines about drops.
const WARN_AGAIN: Duration = Duration::from_secs(60);

#[derive(Clone, Copy, Debug)]
pub(super) enum Signal {
    Traces,
    Metrics,
    Logs,
}

/// Labels in the order of [`Signal`].
const SIGNALS: [&str; 3] = ["traces", "metrics", "logs"];

/// How many items of each signal were sent and dropped.
#[derive(Debug, Default)]
pub(super) struct Outcomes {
    exported: [AtomicUsize; 3],
    dropped: [AtomicUsize; 3],
    warned: Mutex<Warned>,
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

/// See the module. Clones share it.
#[derive(Clone, Debug)]
pub(super) struct Queue<T> {
    signal: Signal,
    batches: Batches,
    items: Arc<Mutex<VecDeque<T>>>,
    /// Told of the first item, and of a full batch.
    grown: Arc<Notify>,
    outcomes: Arc<Outcomes>,
}

impl<T> Queue<T> {
    pub(super) fn new(signal: Signal, batches: Batches, outcomes: &Arc<Outcomes>) -> Self {
        Self {
            signal,
            batches,
            items: Arc::default(),
            grown: Arc::default(),
            outcomes: Arc::clone(outcomes),
        }
    }

    /// Never waits, and never logs: the log may be what calls.
    pub(super) fn push(&self, item: T) {
        let mut items = self.items.locked();
        let count = items.len() + 1;
        if count > self.batches.queue_max {
            self.outcomes.dropped[self.signal as usize].fetch_add(1, Relaxed);
            return;
        }
        items.push_back(item);
        drop(items);
        if count == 1 || count == self.batches.size_max {
            self.grown.notify_one();
        }
    }

    /// Waits for a batch that is full or old enough. Once it is `ending`, returns the rest, and then `None`.
    pub(super) async fn next_batch(&self, ending: &CancellationToken) -> Option<Vec<T>> {
        let due = async {
            self.has(1).await;
            let _ = timeout(self.batches.times.interval, self.has(self.batches.size_max)).await;
        };
        ending.run_until_cancelled(due).await;
        let mut items = self.items.locked();
        let count = items.len().min(self.batches.size_max);
        (count > 0).then(|| items.drain(..count).collect())
    }

    /// Runs the export of a batch of `count` items.
    pub(super) async fn send(&self, count: usize, export: impl Future<Output = OTelSdkResult>) {
        let patience = self.batches.times.timeout;
        self.outcomes
            .send(self.signal, count, patience, export)
            .await;
    }

    async fn has(&self, count: usize) {
        while self.items.locked().len() < count {
            self.grown.notified().await;
        }
    }
}

impl Outcomes {
    /// Runs the export of `count` items for at most `patience`, and counts them.
    pub(super) async fn send(
        &self,
        signal: Signal,
        count: usize,
        patience: Duration,
        export: impl Future<Output = OTelSdkResult>,
    ) {
        let (counts, failure) = match timeout(patience, export).await {
            Ok(Ok(())) => (&self.exported, None),
            Ok(Err(error)) => (&self.dropped, Some(error.to_string())),
            Err(_) => (&self.dropped, Some("no answer in time".to_owned())),
        };
        counts[signal as usize].fetch_add(count, Relaxed);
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
            for (signal, count) in SIGNALS.into_iter().zip(counts) {
                series.show(count.load(Relaxed) as f64, &[("signal", signal)]);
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
            "Number of spans, metric pushes and log lines that did not reach the collector.",
            move |series| show(series, &self.dropped),
        );
    }
}

#[cfg(test)]
mod tests {
    use std::{future::pending, pin::pin};

    use futures::FutureExt as _;

    use super::{super::settings::Times, *};

    const LONG: Duration = Duration::from_secs(3600);
    const SHORT: Duration = Duration::from_millis(1);

    fn queue(interval: Duration) -> Queue<u8> {
        let batches = Batches {
            queue_max: 3,
            size_max: 2,
            times: Times {
                interval,
                timeout: SHORT,
            },
        };
        Queue::new(Signal::Traces, batches, &Arc::default())
    }

    #[tokio::test]
    async fn a_batch_is_due_when_it_is_full_or_old() {
        let (patient, hasty, ending) = (queue(LONG), queue(SHORT), CancellationToken::new());
        let mut batch = pin!(patient.next_batch(&ending));
        for item in 0..2 {
            assert_eq!(batch.as_mut().now_or_never(), None);
            patient.push(item);
        }
        assert_eq!(batch.now_or_never(), Some(Some(vec![0, 1])));
        hasty.push(7);
        assert_eq!(hasty.next_batch(&ending).await, Some(vec![7]));
    }

    #[tokio::test]
    async fn every_item_is_counted_as_exported_or_dropped() {
        let (queue, ending) = (queue(LONG), CancellationToken::new());
        (0..10).for_each(|item| queue.push(item));
        ending.cancel();
        assert_eq!(queue.next_batch(&ending).await, Some(vec![0, 1]));
        queue.send(2, async { Ok(()) }).await;
        assert_eq!(queue.next_batch(&ending).await, Some(vec![2]));
        queue.send(1, pending()).await;
        assert_eq!(queue.next_batch(&ending).await, None);
        assert_eq!(queue.outcomes.exported[0].load(Relaxed), 2);
        assert_eq!(queue.outcomes.dropped[0].load(Relaxed), 8);
    }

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
