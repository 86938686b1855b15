//! Compaction, the key index and the calls about keys.

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering::Relaxed},
};

use opentelemetry::{KeyValue, metrics::Counter};

use super::Instruments;

/// See the module.
pub struct TableMetrics {
    instruments: Instruments,
    calls: Counter<f64>,
    expired: Arc<AtomicU64>,
    passes: Arc<AtomicU64>,
    read_bytes: Arc<AtomicU64>,
    written_bytes: Arc<AtomicU64>,
}

impl TableMetrics {
    pub(super) fn new(instruments: &Instruments) -> Self {
        let calls = instruments.counter("kelda.key.calls", "Number of calls about keys.");
        calls.add(0.0, &labels("get", "ok"));
        Self {
            instruments: Instruments(instruments.0.clone()),
            calls,
            expired: instruments.tally(
                "kelda.key.expired",
                "Number of keys that this node has deleted at the end of their time to live.",
            ),
            passes: instruments.tally(
                "kelda.compaction.passes",
                "Number of passes of compaction that this node has finished.",
            ),
            read_bytes: instruments.tally(
                "kelda.compaction.read_bytes",
                "Stored records that the passes of this node have read, in bytes.",
            ),
            written_bytes: instruments.tally(
                "kelda.compaction.written_bytes",
                "Surviving records that the passes of this node have copied, in bytes.",
            ),
        }
    }

    /// A call about keys has ended.
    pub fn key_call(&self, operation: &'static str, outcome: &'static str) {
        self.calls.add(1.0, &labels(operation, outcome));
    }

    /// The time to live of so many keys has ended in a tombstone.
    pub fn expired(&self, count: u64) {
        self.expired.fetch_add(count, Relaxed);
    }

    /// A pass has read so many bytes.
    pub fn pass_read(&self, bytes: u64) {
        self.read_bytes.fetch_add(bytes, Relaxed);
    }

    /// A pass has written so many bytes.
    pub fn pass_wrote(&self, bytes: u64) {
        self.written_bytes.fetch_add(bytes, Relaxed);
    }

    /// A pass has put its base in force.
    pub fn pass_finished(&self) {
        self.passes.fetch_add(1, Relaxed);
    }

    /// `read` returns the keys and the bytes of all key indexes, under the rules of [`Instruments::observe_gauges`].
    pub fn observe_index(
        &self,
        limit_bytes: u64,
        read: impl Fn() -> (u64, u64) + Send + Sync + 'static,
    ) {
        let keys = Arc::new(read);
        let bytes = Arc::clone(&keys);
        self.instruments.observe_gauge(
            "kelda.key_index.keys",
            "Number of keys in the key indexes of this node.",
            move || i64::try_from(keys().0).ok(),
        );
        self.instruments.observe_gauge(
            "kelda.key_index.used_bytes",
            "Memory of the key indexes of this node, in bytes.",
            move || i64::try_from(bytes().1).ok(),
        );
        self.instruments.observe_gauge(
            "kelda.key_index.limit_bytes",
            "Memory of the key indexes at which this node refuses new keys, in bytes.",
            move || i64::try_from(limit_bytes).ok(),
        );
    }
}

fn labels(operation: &'static str, outcome: &'static str) -> [KeyValue; 2] {
    [
        KeyValue::new("operation", operation),
        KeyValue::new("outcome", outcome),
    ]
}
