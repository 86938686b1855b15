//! The way of records into the log: forwarding, the queue before a Raft group, its elections, and the disk.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use opentelemetry::metrics::Histogram;

use super::Instruments;

/// See the module.
pub struct LogMetrics {
    forward: Histogram<f64>,
    queue: Histogram<f64>,
    elections: Arc<AtomicU64>,
    leader_changes: Arc<AtomicU64>,
    commit_entries: Arc<AtomicU64>,
    commit_bytes: Arc<AtomicU64>,
    commit_size: Histogram<f64>,
    commit_duration: Histogram<f64>,
    fsync: Histogram<f64>,
}

impl LogMetrics {
    pub(super) fn new(instruments: &Instruments) -> Self {
        let tally = |name, help| instruments.tally(name, help);
        let histogram = |name, help| instruments.histogram(name, help);
        Self {
            forward: histogram(
                "kelda.forward.duration_seconds",
                "Duration of a call that forwards records to their leader.",
            ),
            queue: histogram(
                "kelda.append_queue.duration_seconds",
                "Time that the oldest batch of a Raft log entry waited to be proposed.",
            ),
            elections: tally(
                "kelda.elections",
                "Number of elections in which this node was a candidate.",
            ),
            leader_changes: tally(
                "kelda.leader_changes",
                "Number of times this node became the leader of a Raft group.",
            ),
            commit_entries: tally(
                "kelda.storage.commit.entries",
                "Number of Raft log entries made durable.",
            ),
            commit_bytes: tally(
                "kelda.storage.commit.bytes",
                "Bytes of Raft log entries made durable.",
            ),
            commit_size: histogram(
                "kelda.storage.commit.size_bytes",
                "Bytes of Raft log entries in a storage commit.",
            ),
            commit_duration: histogram(
                "kelda.storage.commit.duration_seconds",
                "Duration of a storage commit, including fsync.",
            ),
            fsync: histogram(
                "kelda.storage.fsync.duration_seconds",
                "Time that a storage commit spent in fsync.",
            ),
        }
    }

    /// A call that forwards records has ended, however it did.
    pub fn forwarded(&self, elapsed: Duration) {
        self.forward.record(elapsed.as_secs_f64(), &[]);
    }

    /// An entry is proposed, whose oldest batch has waited so long.
    pub fn proposed(&self, waited: Duration) {
        self.queue.record(waited.as_secs_f64(), &[]);
    }

    /// This node has voted for itself in a new term.
    pub fn stood(&self) {
        self.elections.fetch_add(1, Relaxed);
    }

    /// This node has begun to lead a Raft group.
    pub fn elected(&self) {
        self.leader_changes.fetch_add(1, Relaxed);
    }

    /// Storage made entries of this many bytes durable in one commit.
    pub fn committed(&self, entries: u64, bytes: u64, elapsed: Duration) {
        self.commit_entries.fetch_add(entries, Relaxed);
        self.commit_bytes.fetch_add(bytes, Relaxed);
        self.commit_size.record(bytes as f64, &[]);
        self.commit_duration.record(elapsed.as_secs_f64(), &[]);
    }

    /// A commit spent so long in fsync.
    pub fn synced(&self, elapsed: Duration) {
        self.fsync.record(elapsed.as_secs_f64(), &[]);
    }
}
