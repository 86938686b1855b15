//! The errors of compacted and indexed topics. None shows a key, since keys are users' data and errors are logged.

use std::ops::Range;

use kelda_admission::reply::Reply;
use kelda_proto::v1::ErrorReason;
use kelda_types::{Offset, PartitionNumber, TopicId};

/// A refusal by a table.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[allow(missing_docs, reason = "the messages describe the variants")]
pub enum TableError {
    #[error(
        "record {record_index} has no key, but topic {topic} is compacted or has a key index: give each record a key"
    )]
    KeyRequired { topic: String, record_index: usize },
    #[error(
        "the key of record {record_index} belongs to partition {expected} of topic {topic}, not {partition}: name that partition, or send plain records without one"
    )]
    WrongPartition {
        topic: String,
        record_index: usize,
        partition: PartitionNumber,
        expected: PartitionNumber,
    },
    #[error(
        "with a key index, more partitions would separate the keys of topic {topic} from their values: copy it to a new topic"
    )]
    PartitionsFixed { topic: String },
    #[error(
        "the key indexes on the leader of partition {partition} of topic {topic} have reached {limit_bytes} bytes: delete keys or old records, or raise --key-index-bytes"
    )]
    IndexFull {
        topic: String,
        partition: PartitionNumber,
        limit_bytes: u64,
    },
    #[error("the key index of partition {partition} of topic {topic} is loading: try again")]
    IndexLoading {
        topic: String,
        partition: PartitionNumber,
    },
    #[error(
        "offsets {} to {} in partition {partition} of topic {topic} are lost or damaged, and may have changed any key that was not written since: put the key again without a condition, or go on with the remaining values after `kelda topic compact {topic} --accept-loss`",
        .offsets.start, .offsets.end - 1
    )]
    KeysDamaged {
        topic: String,
        partition: PartitionNumber,
        offsets: Range<i64>,
    },
    #[error("topic {topic} has no key index: run `kelda topic alter {topic} --key-index`")]
    IndexDisabled { topic: String },
    #[error("topic {topic} is not compacted: run `kelda topic alter {topic} --compact`")]
    CompactionDisabled { topic: String },
    #[error("topic {topic} has no such key")]
    KeyNotFound { topic: String },
    #[error("the condition does not hold, since the key {}: read it again, then decide", state(*.revision))]
    RevisionMismatch {
        revision: Option<Offset>,
        topic_id: TopicId,
    },
    /// The condition holds by now. The revision is that of the first refusal.
    #[error(
        "an attempt of this write was refused for its condition, and that is final: try again with a new idempotency key, or a higher epoch of its session or sequence of its writer"
    )]
    RefusedBefore {
        expected_offset: Option<i64>,
        revision: Option<Offset>,
        /// Only for a write to a key.
        topic_id: Option<TopicId>,
    },
    #[error(
        "partition {partition} of topic {topic} no longer has all deletions before offset {horizon}, and this reader is at {offset}: discard what was read, and start again"
    )]
    DeletionsMissed {
        topic: String,
        partition: PartitionNumber,
        offset: Offset,
        horizon: Offset,
    },
    #[error(
        "compaction has removed offset {offset} of partition {partition} of topic {topic}: its key was written again or deleted"
    )]
    RecordCompacted {
        topic: String,
        partition: PartitionNumber,
        offset: Offset,
    },
}

fn state(revision: Option<Offset>) -> String {
    revision.map_or_else(|| "is absent".to_owned(), |it| format!("has revision {it}"))
}

impl TableError {
    pub(super) fn reason(&self) -> ErrorReason {
        match self {
            Self::KeyRequired { .. } => ErrorReason::KeyRequired,
            Self::WrongPartition { .. } => ErrorReason::WrongPartition,
            Self::PartitionsFixed { .. } => ErrorReason::PartitionsFixed,
            Self::IndexFull { .. } => ErrorReason::KeyIndexFull,
            Self::IndexLoading { .. } => ErrorReason::KeyIndexLoading,
            Self::KeysDamaged { .. } => ErrorReason::CorruptData,
            Self::IndexDisabled { .. } => ErrorReason::KeyIndexDisabled,
            Self::CompactionDisabled { .. } => ErrorReason::CompactionDisabled,
            Self::KeyNotFound { .. } => ErrorReason::KeyNotFound,
            Self::RefusedBefore {
                expected_offset: Some(_),
                ..
            } => ErrorReason::ExpectedOffsetMismatch,
            Self::RevisionMismatch { .. } | Self::RefusedBefore { .. } => {
                ErrorReason::RevisionMismatch
            }
            Self::DeletionsMissed { .. } => ErrorReason::DeletionsMissed,
            Self::RecordCompacted { .. } => ErrorReason::RecordCompacted,
        }
    }

    pub(super) fn reply(&self) -> Reply {
        let say = || Reply::new(self.reason(), self.to_string());
        let at = |topic: &String, partition: &PartitionNumber| {
            say().with("topic", topic).with("partition", partition)
        };
        match self {
            Self::KeyRequired {
                topic,
                record_index,
            } => say()
                .with("topic", topic)
                .with("record_index", record_index),
            Self::WrongPartition {
                topic,
                record_index,
                partition,
                expected,
            } => at(topic, partition)
                .with("record_index", record_index)
                .with("expected_partition", expected),
            Self::IndexFull {
                topic,
                partition,
                limit_bytes,
            } => at(topic, partition).with("limit_bytes", limit_bytes),
            Self::IndexLoading { topic, partition } => at(topic, partition),
            Self::KeysDamaged {
                topic,
                partition,
                offsets,
            } => at(topic, partition)
                .with("from_offset", &offsets.start)
                .with("to_offset", &offsets.end),
            Self::PartitionsFixed { topic }
            | Self::IndexDisabled { topic }
            | Self::CompactionDisabled { topic }
            | Self::KeyNotFound { topic } => say().with("topic", topic),
            Self::RevisionMismatch { revision, topic_id } => revision
                .iter()
                .fold(say().with("topic_id", topic_id), |reply, it| {
                    reply.with("revision", it)
                }),
            Self::RefusedBefore {
                expected_offset,
                revision,
                topic_id,
            } => {
                let reply = revision
                    .iter()
                    .fold(say(), |reply, it| reply.with("revision", it));
                let reply = topic_id
                    .iter()
                    .fold(reply, |reply, it| reply.with("topic_id", it));
                expected_offset.iter().fold(reply, |reply, it| {
                    reply.with("expected_offset", it).with("next_offset", it)
                })
            }
            Self::DeletionsMissed {
                topic,
                partition,
                offset,
                horizon,
            } => at(topic, partition)
                .with("offset", offset)
                .with("tombstone_horizon", horizon),
            Self::RecordCompacted {
                topic,
                partition,
                offset,
            } => at(topic, partition).with("offset", offset),
        }
    }
}
