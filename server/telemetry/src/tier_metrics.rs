//! Tiered storage. A node shows none of these until it has a tier or a tiered topic.

use std::{
    sync::{Arc, Mutex},
    time::Duration,
};

use kelda_types::lock::Locked as _;
use opentelemetry::{
    KeyValue,
    metrics::{Counter, Histogram},
};

use super::Instruments;

const OPERATIONS: [&str; 5] = ["put", "get", "size", "list", "delete"];

/// A name, its help, and its field.
type Gauge = (&'static str, &'static str, fn(&TierUsage) -> u64);

const GAUGES: [Gauge; 4] = [
    (
        "kelda.tier.stored_bytes",
        "Records in the tier of the partitions that this node leads, in bytes.",
        |it| it.stored_bytes,
    ),
    (
        "kelda.tier.local_bytes",
        "Records on the disk of the tiered partitions that this node leads, in bytes.",
        |it| it.local_bytes,
    ),
    (
        "kelda.tier.pending_bytes",
        "Records that this node has yet to upload, in bytes.",
        |it| it.pending_bytes,
    ),
    (
        "kelda.tier.upload_lag_seconds",
        "Longest time for which a partition that this node leads has had an upload due, in seconds.",
        |it| it.upload_lag.as_secs(),
    ),
];

/// See the module.
pub struct TierMetrics {
    instruments: Instruments,
    duration: Histogram<f64>,
    failures: Counter<f64>,
    bytes: Counter<f64>,
    damaged: Counter<f64>,
    /// `None` without a tier.
    is_usable: Arc<Mutex<Option<bool>>>,
    is_shared: Arc<Mutex<Option<bool>>>,
}

/// The tiered partitions that a node leads.
#[derive(Clone, Copy, Debug, Default)]
pub struct TierUsage {
    /// From the log start to the uploaded end.
    pub stored_bytes: u64,
    /// From the local start to the end.
    pub local_bytes: u64,
    /// From the uploaded end to the end, while uploads are on.
    pub pending_bytes: u64,
    /// The longest time for which one of them has had an upload due without a break.
    pub upload_lag: Duration,
}

impl TierMetrics {
    pub(super) fn new(instruments: &Instruments) -> Self {
        let is_usable = Arc::<Mutex<Option<bool>>>::default();
        let read = Arc::clone(&is_usable);
        instruments.observe_gauge(
            "kelda.tier.usable",
            "1 if the last check has found the tier working and the same as that of the cluster, otherwise 0.",
            move || read.locked().map(i64::from),
        );
        let is_shared = Arc::<Mutex<Option<bool>>>::default();
        let read = Arc::clone(&is_shared);
        instruments.observe_gauge(
            "kelda.tier.shared",
            "1 if the node deletes no objects, since another cluster may need them, otherwise 0.",
            move || read.locked().map(i64::from),
        );
        Self {
            instruments: Instruments(instruments.0.clone()),
            duration: instruments.histogram(
                "kelda.tier.request.duration_seconds",
                "Duration of requests to the tier.",
            ),
            failures: instruments.counter(
                "kelda.tier.request.failures",
                "Number of requests to the tier that have failed.",
            ),
            bytes: instruments.counter(
                "kelda.tier.transferred_bytes",
                "Bytes written to the tier and read from it.",
            ),
            damaged: instruments.counter(
                "kelda.tier.damaged_reads",
                "Number of reads that have met a missing or damaged object.",
            ),
            is_usable,
            is_shared,
        }
    }

    /// Sets the result of the node's last check of its tier.
    pub fn set_usable(&self, is_usable: bool) {
        let before = self.is_usable.locked().replace(is_usable);
        if before.is_none() {
            // An alert sees the first increase of a counter only if the counter was 0 before.
            self.damaged.add(0.0, &[]);
            for operation in OPERATIONS {
                self.failures.add(0.0, &labels(operation));
            }
        }
    }

    /// Sets whether that check has found that another cluster may need the objects.
    pub fn set_shared(&self, is_shared: bool) {
        *self.is_shared.locked() = Some(is_shared);
    }

    /// A `put`, `get`, `size`, `list` or `delete` has ended. `bytes` is the content that it has moved, or `None` after a failure.
    pub fn request(&self, operation: &'static str, bytes: Option<u64>, elapsed: Duration) {
        let labels = labels(operation);
        self.duration.record(elapsed.as_secs_f64(), &labels);
        match bytes {
            None => self.failures.add(1.0, &labels),
            Some(0) => {}
            Some(bytes) => self.bytes.add(bytes as f64, &labels),
        }
    }

    /// A read has met a missing or damaged object.
    pub fn damaged(&self) {
        self.damaged.add(1.0, &[]);
    }

    /// `read` follows the rules of [`Instruments::observe_gauges`]. It returns `None` if the node leads no tiered partition.
    pub fn observe_usage(&self, read: impl Fn() -> Option<TierUsage> + Send + Sync + 'static) {
        let read = Arc::new(read);
        for (name, help, pick) in GAUGES {
            let read = Arc::clone(&read);
            self.instruments
                .observe_gauge(name, help, move || i64::try_from(pick(&read()?)).ok());
        }
    }
}

fn labels(operation: &'static str) -> [KeyValue; 1] {
    [KeyValue::new("operation", operation)]
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Metrics;

    #[test]
    fn only_a_node_with_a_tier_shows_it() {
        let metrics = Metrics::new("1");
        assert!(!metrics.render().contains("kelda_tier"));

        let tier = metrics.tier();
        tier.set_usable(false);
        tier.request("put", Some(300), Duration::ZERO);
        tier.request("put", None, Duration::ZERO);
        tier.observe_usage(|| {
            Some(TierUsage {
                upload_lag: Duration::from_secs(7),
                ..TierUsage::default()
            })
        });
        let text = metrics.render();
        for line in [
            "kelda_tier_usable 0",
            "kelda_tier_damaged_reads_total 0",
            "kelda_tier_request_duration_seconds_count{operation=\"put\"} 2",
            "kelda_tier_request_failures_total{operation=\"put\"} 1",
            "kelda_tier_request_failures_total{operation=\"get\"} 0",
            "kelda_tier_transferred_bytes_total{operation=\"put\"} 300",
            "kelda_tier_upload_lag_seconds 7",
        ] {
            assert!(
                text.lines().any(|it| it == line),
                "{line} is not in\n{text}"
            );
        }
    }
}
