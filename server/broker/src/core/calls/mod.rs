//! The arguments and results of the verbs: the contract's messages, checked and with this module's own types.

pub(super) mod sparse;

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use kelda_admission::Room;
use kelda_proto::v1;
use kelda_types::{Offset, PartitionNumber, TopicId};

use self::sparse::Sparse;

/// Records to append.
#[derive(Clone, Debug)]
pub enum Content {
    /// As the producer wrote them; the broker packs them.
    Records(Vec<v1::LogRecord>),
    /// Packed by the producer.
    Batch(v1::RecordBatch),
}

impl Default for Content {
    fn default() -> Self {
        Self::Records(Vec::new())
    }
}

/// The session of an append, and its number there.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Session {
    /// Id.
    pub id: String,
    /// Epoch.
    pub epoch: i32,
    /// Sequence of this append.
    pub sequence: i64,
}

/// What an ack waits for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Acks {
    /// Fsynced and committed on a majority.
    #[default]
    Quorum,
    /// Taken into memory.
    None,
}

/// A produce.
#[derive(Clone, Debug)]
pub struct Produce {
    /// Topic.
    pub topic: String,
    /// Partition, or the broker chooses.
    pub partition: Option<PartitionNumber>,
    /// Records.
    pub content: Content,
    /// Whether the values of plain records are ProtoJSON, which a typed topic encodes.
    pub json_values: bool,
    /// What to wait for.
    pub acks: Acks,
    /// Session, if any.
    pub session: Option<Session>,
    /// Offset that the first record must get.
    pub expected_offset: Option<i64>,
    /// Id that the topic must have.
    pub topic_id: Option<TopicId>,
}

/// The position of one partition's batch of a produce.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionProduced {
    /// Partition.
    pub partition: PartitionNumber,
    /// Offset of the first record, `None` with [`Acks::None`].
    pub base_offset: Option<Offset>,
    /// Number of records.
    pub record_count: u32,
    /// Whether the session had appended it before.
    pub duplicate: bool,
    /// When it was appended, `None` with [`Acks::None`].
    pub append_time_ms: Option<i64>,
    /// Which records of the request, if they went to several partitions.
    pub record_indexes: Vec<u32>,
}

/// What a produce did.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Produced {
    /// Batches in ascending order of partition.
    pub partitions: Vec<PartitionProduced>,
    /// What was waited for.
    pub acks: Acks,
    /// Id of the topic.
    pub topic_id: TopicId,
}

/// A produce stream that is to be opened.
#[derive(Clone, Debug)]
pub struct OpenStream {
    /// Topic.
    pub topic: String,
    /// Id that the topic must have.
    pub topic_id: Option<TopicId>,
    /// What to wait for.
    pub acks: Acks,
    /// Id of its session; empty: none.
    pub session_id: String,
    /// Epoch of its session.
    pub session_epoch: i32,
    /// Whether to ask what its session has done.
    pub with_sequences: bool,
    /// Whether the client itself limits the unacknowledged appends of each partition.
    pub wide_window: bool,
    /// Whether a session that is fenced, or waits for no acks, is refused at each append and not at the opening.
    pub defers_refusals: bool,
}

/// What a produce stream may do.
#[derive(Clone, Debug, PartialEq)]
pub struct StreamTerms {
    /// Appends that may be unacknowledged.
    pub window: usize,
    /// What the topic takes.
    pub limits: v1::Limits,
    /// Partitions of the topic.
    pub partition_count: u32,
    /// Last sequence of the session by partition.
    pub last_sequences: Vec<(PartitionNumber, i64)>,
    /// Newest version of the topic's schema; 0: it has none.
    pub schema_version: i32,
    /// Id of the topic.
    pub topic_id: TopicId,
}

/// A fetch.
#[derive(Clone, Debug)]
pub struct Fetch {
    /// Topic.
    pub topic: String,
    /// Partition.
    pub partition: PartitionNumber,
    /// First record wanted.
    pub start: Start,
    /// How long to wait for `bytes_min`.
    pub wait_max: Duration,
    /// Bytes worth an answer.
    pub bytes_min: usize,
    /// Bytes after which to stop.
    pub bytes_max: usize,
    /// The least room to reserve for the answer, if the front end knows that the stored bytes grow to that size.
    pub room_min: usize,
    /// Whether damaged records are a gap instead of an error.
    pub skip_damaged: bool,
    /// The tombstone horizon of a reader that must not miss a deletion.
    pub tombstone_horizon: Option<Offset>,
    /// Id that the topic must have.
    pub topic_id: Option<TopicId>,
}

/// What there is to read in a partition: `[log_start, end)`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Bounds {
    /// Oldest offset.
    pub log_start: Offset,
    /// Offset behind the newest committed record.
    pub end: Offset,
    /// Bytes of all records that came before that one, and its own, whether they are still there or not.
    pub end_bytes: u64,
    /// Offset after the newest tombstone that compaction has dropped.
    pub tombstone_horizon: Offset,
}

/// What a reader waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct More {
    /// A record behind this offset; or the offset is gone.
    pub behind: Offset,
    /// So many [`Bounds::end_bytes`].
    pub end_bytes: u64,
    /// Or, instead of all that, a log that starts after this offset.
    pub log_start: Option<Offset>,
}

impl More {
    /// Any record from this offset on.
    pub fn behind(behind: Offset) -> Self {
        Self {
            behind,
            end_bytes: 0,
            log_start: None,
        }
    }

    /// Whether it is there.
    pub(super) fn is_there(self, bounds: Bounds) -> bool {
        bounds.log_start > self.log_start.unwrap_or(self.behind)
            || bounds.end > self.behind && bounds.end_bytes >= self.end_bytes
    }
}

/// A committed batch as it was produced, or as compaction has packed it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReadBatch {
    /// Offset of the first record, or of the hole before it.
    pub base_offset: Offset,
    /// When that record was appended.
    pub append_time_ms: i64,
    /// Compression, as in [`v1::Compression`].
    pub compression: i32,
    /// Number of records.
    pub record_count: u32,
    /// CRC-32C of `records`.
    pub crc32c: u32,
    /// The producer's bytes.
    pub records: Bytes,
    /// Size of the buffer that `records` is a slice of, where that is known.
    pub buffer_bytes: Option<usize>,
    /// The offsets and times of its records, if compaction has packed it.
    pub sparse: Option<Arc<Sparse>>,
}

/// What a fetch found.
#[derive(Debug)]
pub struct Fetched {
    /// Offset of the first record wanted.
    pub from: Offset,
    /// The damaged records before it that were skipped.
    pub gap: Option<v1::ConsumeGap>,
    /// Batches from the one that holds the wanted offset.
    pub batches: Vec<ReadBatch>,
    /// Memory that is reserved for the response.
    pub permit: Room,
    /// Bounds of the partition. The tombstone horizon is never newer than the records.
    pub bounds: Bounds,
    /// Id of the topic.
    pub topic_id: TopicId,
}

/// Where to start reading.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Start {
    /// The oldest record.
    #[default]
    Earliest,
    /// Behind the newest record.
    Latest,
    /// This offset, which may be out of range.
    Offset(i64),
    /// The first record with this timestamp or a later one.
    Timestamp(i64),
}
