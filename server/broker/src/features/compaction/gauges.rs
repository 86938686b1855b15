//! What a scrape shows of the compacted logs.

use std::sync::Arc;

use kelda_proto::v1::CompactionHold;
use kelda_telemetry::Instruments;

use super::compacted_logs;
use crate::directory::lookup::TopicLookup;

const REASONS: [(CompactionHold, &str); 3] = [
    (CompactionHold::ConsumerGroup, "consumer_group"),
    (CompactionHold::Disk, "disk"),
    (CompactionHold::Failure, "failure"),
];

pub(super) fn register(lookup: &Arc<TopicLookup>, instruments: &Instruments) {
    let lookup = Arc::downgrade(lookup);
    let logs = move || {
        lookup
            .upgrade()
            .map(|it| compacted_logs(&it))
            .unwrap_or_default()
    };
    let replicas = logs.clone();
    instruments.observe_gauge(
        "kelda.compaction.largest_replica_bytes",
        "Size of the largest replica of a compacted topic on this node, which a pass may have to copy, in bytes.",
        move || {
            let sizes = replicas().into_iter().map(|it| it.raft_group.stored_bytes());
            i64::try_from(sizes.max().unwrap_or(0)).ok()
        },
    );
    instruments.observe_gauges(
        "kelda.compaction.held_partitions",
        "Number of partitions that this node leads whose pass is due, but cannot run.",
        move |series| {
            let holds: Vec<_> = logs()
                .iter()
                .filter_map(|it| it.compaction().obstacle())
                .collect();
            for (hold, reason) in REASONS {
                let count = holds.iter().filter(|it| **it == hold).count();
                series.show(count as f64, &[("reason", reason)]);
            }
        },
    );
}
