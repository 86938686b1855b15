//! What the scrub has verified and found.

use std::sync::{
    Arc, Mutex,
    atomic::{AtomicU64, Ordering::Relaxed},
};

use kelda_types::lock::Locked as _;

use super::{Instruments, clock};

/// See the module.
pub struct ScrubMetrics {
    bytes: Arc<AtomicU64>,
    errors: Arc<AtomicU64>,
    passes: Arc<AtomicU64>,
    /// `None` while the scrub is off.
    ended_ms: Arc<Mutex<Option<i64>>>,
}

impl ScrubMetrics {
    /// Registers the metrics.
    pub fn new(instruments: &Instruments) -> Self {
        let ended_ms = Arc::<Mutex<Option<i64>>>::default();
        let read = Arc::clone(&ended_ms);
        instruments.observe_gauge(
            "kelda.scrub.age_seconds",
            "Time since the scrub last finished a pass over all data of this node, in seconds.",
            move || {
                read.locked()
                    .map(|it| clock::now_ms().saturating_sub(it).max(0) / 1000)
            },
        );
        Self {
            bytes: instruments.tally(
                "kelda.scrub.verified_bytes",
                "Stored data that the scrub has found sound, in bytes.",
            ),
            errors: instruments.tally(
                "kelda.scrub.errors",
                "Number of damaged entries and runs of offset rows that the scrub has found.",
            ),
            passes: instruments.tally(
                "kelda.scrub.passes",
                "Number of passes over all data of this node that the scrub has finished.",
            ),
            ended_ms,
        }
    }

    /// So many bytes are sound.
    pub fn verified(&self, bytes: u64) {
        self.bytes.fetch_add(bytes, Relaxed);
    }

    /// A piece is damaged.
    pub fn damaged(&self) {
        self.errors.fetch_add(1, Relaxed);
    }

    /// A pass has ended.
    pub fn passed(&self) {
        self.passes.fetch_add(1, Relaxed);
    }

    /// When the last pass ended, in milliseconds since the Unix epoch.
    pub fn set_ended_ms(&self, ended_ms: i64) {
        *self.ended_ms.locked() = Some(ended_ms);
    }
}
