//! The history of a node's own counters. All threads count, so only the first call in a step takes a lock.

use std::sync::{
    Mutex,
    atomic::{AtomicI64, Ordering::Relaxed},
};

use kelda_proto::v1::NodeStats;
use kelda_types::lock::Locked as _;
use tokio::time::Instant;

use super::{Past, Steps, step_of, steps_within};
use crate::instruments::DURATION_BOUNDS;

/// Produced records and bytes, consumed records and bytes, and then the buckets of the produce latency.
pub const NODE_COUNTS: usize = 4 + DURATION_BOUNDS.len() + 1;

pub(crate) struct NodeHistory {
    began: Instant,
    /// The counters have grown in this step since they were read.
    step: AtomicI64,
    /// With the counters as they were read last.
    steps: Mutex<(Steps<NODE_COUNTS>, [i64; NODE_COUNTS])>,
}

impl NodeHistory {
    pub(crate) fn new() -> Self {
        Self {
            began: Instant::now(),
            step: AtomicI64::new(0),
            steps: Mutex::new((Steps::default(), [0; NODE_COUNTS])),
        }
    }

    /// Call it before the counters grow.
    pub(crate) fn advance(&self, now_ms: i64, counters: impl FnOnce() -> NodeStats) {
        let step = step_of(now_ms);
        if self.step.load(Relaxed) != step {
            self.note_growth(Some(step), counters);
        }
    }

    pub(crate) fn past(
        &self,
        now_ms: i64,
        counters: impl FnOnce() -> NodeStats,
    ) -> Past<NODE_COUNTS> {
        self.note_growth(None, counters);
        let known = steps_within(self.began.elapsed(), now_ms);
        self.steps.locked().0.past(step_of(now_ms), known)
    }

    fn note_growth(&self, next_step: Option<i64>, counters: impl FnOnce() -> NodeStats) {
        let (steps, before) = &mut *self.steps.locked();
        let now = counters();
        let totals = [
            now.produced_records,
            now.produced_bytes,
            now.consumed_records,
            now.consumed_bytes,
        ];
        let buckets = now.produce_latency.iter().map(|it| it.count);
        let mut growth = [0; NODE_COUNTS];
        for (index, total) in totals.into_iter().chain(buckets).enumerate() {
            growth[index] = total - std::mem::replace(&mut before[index], total);
        }
        if growth != [0; NODE_COUNTS] {
            steps.add(self.step.load(Relaxed), growth);
        }
        if let Some(step) = next_step {
            self.step.store(step, Relaxed);
        }
    }
}
