//! Runs the passes of compaction (ADR 0056), one at a time. In each round, every partition that this node leads gets one turn.
//!
//! `survey.rs` measures a log for the rule in `kelda_machine::compaction`, `turn.rs` acts on its answer, and `copy.rs` reads
//! and proposes as `pace.rs` allows. Until a pass is due, all of this is local and wakes no Raft group.

mod copy;
mod gauges;
mod pace;
mod status;
mod survey;
mod turn;

use std::{
    sync::{Arc, Mutex},
    time::Duration,
};

use futures::FutureExt as _;
use kelda_consensus::Groups;
use kelda_machine::compaction::GAIN_BYTES_MIN;
use kelda_proto::v1::{CompactionHold, TablePartition};
use kelda_storage::Storage;
use tokio::{
    sync::Notify,
    task::coop::consume_budget,
    time::{Instant, sleep},
};

use crate::{
    ConsumerGroups, Reader, Resources,
    age::AgeClock,
    blocking::Decompression,
    directory::{self, TopicHandle, lookup::TopicLookup},
    log::Log,
};

/// Pause between two rounds while some Raft group of the node is awake.
const ROUND_INTERVAL: Duration = Duration::from_secs(1);
/// The longest wait for a deadline, since the clock may be set meanwhile.
const WAIT_MAX: Duration = Duration::from_secs(300);

/// See the module.
pub(crate) struct Compactor {
    lookup: Arc<TopicLookup>,
    reader: Reader,
    consumer_groups: Arc<ConsumerGroups>,
    raft_groups: Groups,
    storage: Storage,
    clock: AgeClock,
    /// Threads of low priority.
    workers: Decompression,
    key_bytes: usize,
    bytes_per_second: u64,
    requested: Notify,
    /// When a coordinator last failed to answer.
    unanswered: Mutex<Option<Instant>>,
}

impl Compactor {
    pub(crate) fn new(
        resources: &Resources,
        lookup: Arc<TopicLookup>,
        reader: Reader,
        consumer_groups: Arc<ConsumerGroups>,
    ) -> Self {
        gauges::register(&lookup, resources.metrics.instruments());
        Self {
            lookup,
            reader,
            consumer_groups,
            raft_groups: resources.raft_groups.clone(),
            storage: resources.storage.clone(),
            clock: AgeClock::new(resources.raft_groups.peers().clocks().clone()),
            workers: Decompression::for_scans(&resources.config.budgets),
            key_bytes: resources.config.compaction_bytes,
            bytes_per_second: resources.config.compaction_rate,
            requested: Notify::new(),
            unanswered: Mutex::default(),
        }
    }

    pub(crate) async fn run(self: Arc<Self>) {
        let mut directory = self.lookup.watch();
        loop {
            directory.mark_unchanged();
            let (asleep, logs) = (self.raft_groups.asleep(), logs_of(&self.lookup, has_passes));
            let (has_logs, mut next_ms) = (!logs.is_empty(), i64::MAX);
            for log in logs {
                next_ms = next_ms.min(self.visit(&log).boxed().await);
                consume_budget().await;
            }
            let left_ms = next_ms.saturating_sub(self.clock.now_ms()).max(0);
            let left = Duration::from_millis(left_ms.unsigned_abs());
            // The next round sees all that a dropped branch would have told.
            tokio::select! {
                () = self.requested.notified() => {}
                () = self.raft_groups.rest(ROUND_INTERVAL, asleep), if has_logs => {}
                () = sleep(left.clamp(ROUND_INTERVAL, WAIT_MAX)), if next_ms < i64::MAX => {}
                goes_on = directory::changed(&mut directory) => if !goes_on {
                    return;
                },
            }
        }
    }

    /// Asks for a pass over the present records of a log that this node leads.
    pub(crate) fn request(&self, log: &Arc<Log>, accepts_loss: bool) {
        log.compaction().request(accepts_loss);
        self.requested.notify_one();
    }

    /// All fields but those of the key index.
    pub(crate) fn describe(&self, log: &Log) -> TablePartition {
        // The status comes first, so that the end of a pass is never shown with the base before it.
        let mut shown = TablePartition::default();
        if let Some(topic) = self
            .topic_of(log)
            .filter(|it| may_have_work(it, log) || it.config.key_index)
        {
            let pass = log.raft_group.compaction().pass;
            let is_open = pass.is_some_and(|it| topic.config.compact || it.keeps_from == Some(0));
            shown = log.compaction().describe(is_open);
            if topic.topic.is_held() {
                shown.set_hold(CompactionHold::Restore);
            }
        }
        let view = log.raft_group.view();
        let base = log.raft_group.compaction().base.unwrap_or_default();
        // Only a read could count the rest of a carry that is trimmed in part, so its offsets are the bound.
        let first = log.raft_group.with_carries(|rows| {
            rows.iter()
                .find(|it| it.end_offset > view.log_start.0)
                .copied()
        });
        let (trimmed_records, trimmed_bytes) = first.map_or((0, 0), |row| {
            let left = row.end_offset - view.log_start.0;
            let within = u64::from(row.record_count).saturating_sub(left);
            (row.records_before + within, row.bytes_before)
        });
        // Cold records have left the log too, but they are in no base.
        let compacted_offset = match view.is_cold(view.log_start) {
            true => view.log_start,
            false => view.keep_from.offset,
        };
        TablePartition {
            partition: log.number.0,
            log_start_offset: view.log_start.into(),
            end_offset: view.end.into(),
            compacted_offset: compacted_offset.into(),
            compacted_records: base
                .record_count
                .saturating_sub(trimmed_records)
                .cast_signed(),
            compacted_bytes: base.bytes.saturating_sub(trimmed_bytes).cast_signed(),
            tombstone_horizon: view.tombstone_horizon.into(),
            loss_accept_time_ms: log.raft_group.compaction().loss_accept_time_ms,
            has_lost_records: log.raft_group.with_carries(|rows| {
                rows.iter()
                    .any(|it| it.record_count == 0 && it.end_offset > view.log_start.0)
            }),
            ..shown
        }
    }

    /// The topic of a log, while the log runs and may have passes.
    fn topic_of(&self, log: &Log) -> Option<Arc<TopicHandle>> {
        let directory = self.lookup.directory();
        let topic = directory.topic_of(&log.topic, Some(log.topic_id)).ok()?;
        (has_passes(topic) && log.gone().is_none()).then(|| Arc::clone(topic))
    }
}

/// The replicas of compacted topics on this node.
fn compacted_logs(lookup: &TopicLookup) -> Vec<Arc<Log>> {
    logs_of(lookup, |it| it.config.compact)
}

fn logs_of(lookup: &TopicLookup, is_meant: fn(&TopicHandle) -> bool) -> Vec<Arc<Log>> {
    let directory = lookup.directory();
    let topics = directory.topics().filter(|it| is_meant(it));
    topics.flat_map(|it| directory::logs(it)).cloned().collect()
}

/// A tier frees refused writes by its uploads.
fn has_passes(TopicHandle { topic, config, .. }: &TopicHandle) -> bool {
    config.has_passes() && !topic.was_tiered()
}

/// Spares the logs without compaction a survey, since they rarely need a pass.
fn may_have_work(topic: &TopicHandle, log: &Log) -> bool {
    topic.config.compact
        || log.compaction().requests() > 0
        || log.raft_group.with_state(|state| {
            let pass = state.compaction().and_then(|it| it.pass);
            pass.is_some_and(|it| it.keeps_from == Some(0))
                || state.refused_bytes() >= GAIN_BYTES_MIN
        })
}
