//! The state of compaction and of the key index, as commands ask for it and show it.

use std::time::Duration;

use kelda_client::{Client, Error};
use kelda_proto::v1::{CompactionHold, DescribeTableRequest, TablePartition, Topic};
use kelda_server::machine::topic_config::{Effective, Feature};
use serde_json::{Value, json};
use tokio::time::{sleep, timeout};

use super::view;
use crate::{
    output::{counted, write_stderr},
    parse::size,
};

pub(super) const POLL_PAUSE: Duration = Duration::from_millis(200);
/// How long a silent leader may delay a command that can do without the state.
const GLANCE_TIMEOUT: Duration = Duration::from_secs(2);

pub(super) async fn describe(
    client: &Client,
    topic: &str,
    topic_id: Option<u64>,
) -> Result<Vec<TablePartition>, Error> {
    let topic = topic.to_owned();
    let request = DescribeTableRequest { topic, topic_id };
    let described = Box::pin(client.topics().describe_table(request)).await?;
    Ok(described.partitions)
}

/// The partitions, or none if a leader is silent or a node is too old.
pub(crate) async fn glance(client: &Client, topic: &str) -> Vec<TablePartition> {
    let request = DescribeTableRequest {
        topic: topic.to_owned(),
        topic_id: None,
    };
    let mut service = client.table_service();
    match Box::pin(timeout(GLANCE_TIMEOUT, service.describe_table(request))).await {
        Ok(Ok(described)) => described.into_inner().partitions,
        _ => Vec::new(),
    }
}

/// Whether a difference of its offsets may exceed the number of records. Holes outlast the setting `compact`.
pub(crate) async fn has_holes(client: &Client, topic: &str) -> bool {
    let has_base = |it: &TablePartition| it.compacted_offset > it.log_start_offset;
    glance(client, topic).await.iter().any(has_base)
}

/// Follows counts that are differences of offsets. Returns whether the topic has holes.
pub(crate) async fn note_holes(client: &Client, topic: &str) -> bool {
    let found = has_holes(client, topic).await;
    if found {
        write_stderr(&format!(
            "note: the counts for topic {topic} may include records that compaction has removed"
        ));
    }
    found
}

/// The number of its records. After a trim of compacted ones, it may be too high until the next pass.
pub(super) fn records(it: &TablePartition) -> i64 {
    let compacted_offsets = it.compacted_offset - it.log_start_offset;
    it.compacted_records.min(compacted_offsets) + it.end_offset - it.compacted_offset
}

/// Follows [`records`]. The state does not tell whether a pass has run since the trim.
pub(super) fn note_trimmed(partitions: &[TablePartition]) {
    let is_trimmed = |it: &TablePartition| (1..it.compacted_offset).contains(&it.log_start_offset);
    if partitions.iter().any(is_trimmed) {
        write_stderr(
            "note: the number of records is an upper bound: it may include those that a trim or retention has deleted since the last compaction",
        );
    }
}

/// The lines of `topic describe`. A plain topic has none.
pub(super) fn facts(topic: &Topic, partitions: &[TablePartition]) -> Vec<(&'static str, String)> {
    let config = Effective::of(&topic.config.unwrap_or_default());
    let mut facts = Vec::new();
    if config.compact {
        facts.extend(view::settings(topic, Feature::Compaction));
        facts.extend(progress(partitions).map(|it| ("compacting", it)));
        let holds = holds(&topic.name, partitions).into_iter();
        facts.extend(holds.map(|it| ("hold", it)));
    }
    if config.key_index {
        let keys: Option<i64> = partitions.iter().map(|it| it.key_count).sum();
        let bytes = size::human(partitions.iter().map(|it| it.index_bytes).sum());
        let index = match keys {
            _ if partitions.is_empty() => "true".to_owned(),
            Some(keys) => format!("{}, {bytes} on each replica", counted(keys, "key")),
            None => "loading".to_owned(),
        };
        facts.push(("key index", index));
    }
    facts
}

/// How far compaction has come, while it runs.
pub(super) fn progress(partitions: &[TablePartition]) -> Option<String> {
    let running = Vec::from_iter(partitions.iter().filter(|it| it.compacting));
    let left: i64 = running
        .iter()
        .map(|it| 100 - i64::from(it.progress_percent))
        .sum();
    (!running.is_empty()).then(|| {
        let percent = 100 - left / partitions.len() as i64;
        format!("{percent} %, {} left", counted(running.len(), "partition"))
    })
}

/// A sentence for each cause that has stopped compaction in some partitions.
pub(super) fn holds(topic: &str, partitions: &[TablePartition]) -> Vec<String> {
    let mut held = Vec::from_iter(partitions.iter().filter(|it| it.hold != 0));
    held.sort_by_key(|it| it.hold);
    let sentence = |alike: &[&TablePartition]| {
        let first = alike[0];
        let others = match alike.len() - 1 {
            0 => String::new(),
            count => format!(" (and in {count} more)"),
        };
        let (offset, partition) = (first.compacted_offset, first.partition);
        let cause = cause(topic, first.hold());
        format!(
            "compaction has stopped at offset {offset} in partition {partition}{others}, {cause}"
        )
    };
    held.chunk_by(|a, b| a.hold == b.hold)
        .map(sentence)
        .collect()
}

fn cause(topic: &str, hold: CompactionHold) -> String {
    let cause = match hold {
        CompactionHold::ConsumerGroup => {
            "since a backup or a consumer group needs the next records, or does not respond: see kelda group list"
        }
        CompactionHold::Age => "since the next records are younger than --compact-after",
        CompactionHold::Disk => "since a disk has no room for the copy that it writes: free space",
        CompactionHold::Restore => &format!("after a restore: run kelda topic release {topic}"),
        CompactionHold::Failure => {
            "after a failure, and is retried: see the log of the leader, and for damaged records kelda topic compact --accept-loss"
        }
        CompactionHold::Unspecified => "for a cause that only a newer kelda knows",
    };
    cause.to_owned()
}

/// Warns if the calls about keys may give other values than were written.
pub(super) fn warn(topic: &str, partitions: &[TablePartition]) {
    let misplaced: i64 = partitions.iter().map(|it| it.misplaced_records).sum();
    if misplaced > 0 {
        write_stderr(&format!(
            "warning: the key index of topic {topic} ignores {} whose key belongs to another partition: write those keys again",
            counted(misplaced, "record")
        ));
    }
    let lost = partitions.iter().filter(|it| it.has_lost_records).count();
    if lost > 0 {
        write_stderr(&format!(
            "warning: topic {topic} has lost records in {}, which may have changed its keys: see kelda topic compact --accept-loss",
            counted(lost, "partition")
        ));
    }
}

/// Waits until a new key index has read the topic, which finds the records that it cannot serve.
pub(crate) async fn check_new_index(client: &Client, topic: &Topic) {
    let name = &topic.name;
    let loaded = async {
        loop {
            let partitions = describe(client, name, Some(topic.id)).await?;
            if partitions.iter().all(|it| it.key_count.is_some()) {
                return Ok::<_, Error>(partitions);
            }
            sleep(POLL_PAUSE).await;
        }
    };
    match timeout(client.options().request_timeout, loaded).await {
        Ok(Ok(partitions)) => warn(name, &partitions),
        _ => write_stderr(&format!(
            "note: the key index is not loaded yet; then kelda topic describe {name} warns of records that it ignores"
        )),
    }
}

pub(super) fn json(partitions: &[TablePartition]) -> Value {
    let partition = |it: &TablePartition| {
        let hold = it
            .hold()
            .as_str_name()
            .trim_start_matches("COMPACTION_HOLD_");
        json!({
            "partition": it.partition,
            "log_start_offset": it.log_start_offset,
            "end_offset": it.end_offset,
            "compacted_offset": it.compacted_offset,
            "compacted_records": it.compacted_records,
            "compacted_bytes": it.compacted_bytes,
            "tombstone_horizon": it.tombstone_horizon,
            "compacting": it.compacting,
            "progress_percent": it.progress_percent,
            "hold": (it.hold != 0).then(|| hold.to_lowercase()),
            "key_count": it.key_count,
            "index_bytes": it.index_bytes,
            "misplaced_records": it.misplaced_records,
            "has_lost_records": it.has_lost_records,
        })
    };
    partitions.iter().map(partition).collect()
}
