//! What can go wrong with a verb of the broker. One variant a fact; each maps to exactly one `ErrorReason`.

mod advice;
mod reason;
mod reply;
mod schedule;
mod schema;
mod sequence;
mod table;
mod transaction;
mod violation;

use std::ops::Range;

use advice::{backlog_advice, limit_message, list_nodes, out_of_order};
use kelda_admission::{Exceeded, auth::Denied, reply::Reply};
use kelda_consensus::ChangeError;
use kelda_machine::consumer_group::Refusal;
use kelda_proto::{rpc, v1::ErrorReason};
use kelda_storage::Damage;
use kelda_types::{NamedNode, NodeId, Offset, PartitionNumber, TopicId};
pub use schedule::ScheduleError;
pub use schema::{InvalidRecords, SchemaError};
pub use sequence::SequenceFault;
pub use table::TableError;
pub use transaction::TransactionError;
pub use violation::Violation;

/// Why a verb failed. The documentation of `kelda.v1.ErrorReason` says what a client should do about each.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
#[allow(
    missing_docs,
    reason = "the fields are the numbers that the message shows"
)]
pub enum Error {
    #[error("invalid request: {}", violation::describe(.0))]
    InvalidFields(Vec<Violation>),
    #[error("topic name {topic:?} must match [a-zA-Z0-9._-]{{1,249}} and not be . or ..")]
    InvalidTopicName { topic: String },
    #[error("topic {topic} does not exist: {advice}")]
    UnknownTopic { topic: String, advice: &'static str },
    #[error(
        "topic {topic} was deleted and created again: its id is now {topic_id}, not {expected_topic_id}: start over with the new topic"
    )]
    TopicReplaced {
        topic: String,
        expected_topic_id: TopicId,
        topic_id: TopicId,
    },
    #[error("topic {topic} has no partition {partition}: choose one below {partition_count}")]
    UnknownPartition {
        topic: String,
        partition: PartitionNumber,
        partition_count: u32,
    },
    #[error("topic {topic} already exists: use it, or choose another name")]
    TopicExists { topic: String },
    #[error(
        "topic {topic} is being restored: wait for that, run the same kelda backup restore again if it has stopped, or delete the topic"
    )]
    TopicRestoring { topic: String },
    #[error(
        "record {record_index} has {size_bytes} bytes, more than the limit of {limit_bytes}: split it, or store it elsewhere and produce a reference"
    )]
    RecordTooLarge {
        record_index: usize,
        size_bytes: usize,
        limit_bytes: usize,
    },
    #[error(
        "batch has {size_bytes} bytes, more than the limit of {limit_bytes}: send fewer records at once"
    )]
    BatchTooLarge {
        size_bytes: usize,
        limit_bytes: usize,
    },
    #[error("batch has more than the limit of {limit_records} records: send fewer at once")]
    TooManyRecords { limit_records: usize },
    #[error(
        "the rules of the schema take too many steps for one request: send fewer records at once, here at most {limit_records}"
    )]
    TooCostly { limit_records: usize },
    #[error(
        "crc32c is {expected:#010x}, but the checksum of the bytes is {actual:#010x}: send the batch again, or correct how the client computes CRC-32C"
    )]
    ChecksumMismatch { expected: u32, actual: u32 },
    #[error(
        "record_count is {expected}, but the batch has {actual} records: set record_count to the number of records"
    )]
    RecordCountMismatch { expected: i64, actual: u64 },
    #[error(
        "records cannot be decoded ({detail}): send one encoded RecordSet, compressed as the field compression says"
    )]
    MalformedRecords { detail: String },
    #[error(
        "batch decompresses to more than the limit of {limit_bytes} bytes: send fewer records at once"
    )]
    DecompressedTooLarge { limit_bytes: usize },
    #[error(
        "the Zstandard frame needs a window of {window_bytes} bytes, more than the limit of {limit_bytes}: compress with a smaller window"
    )]
    WindowTooLarge {
        window_bytes: u64,
        limit_bytes: usize,
    },
    #[error("{}", out_of_range(*offset, *log_start, *end))]
    OffsetOutOfRange {
        offset: i64,
        log_start: Offset,
        end: Offset,
    },
    #[error("there is no dead letter at offset {offset}: list the dead letters and choose one")]
    NoDeadLetter {
        offset: i64,
        log_start: Offset,
        end: Offset,
    },
    #[error(
        "expected_offset is {expected}, but the next offset is {next}: read the records in between, then decide"
    )]
    ExpectedOffsetMismatch { expected: i64, next: Offset },
    #[error(
        "session {session} epoch {epoch} is fenced by epoch {current_epoch}: stop this producer"
    )]
    ProducerFenced {
        session: String,
        epoch: i32,
        current_epoch: i32,
    },
    /// The session belongs to another principal.
    #[error("the producer session belongs to another principal: choose another session id")]
    SessionNotOwned,
    #[error(
        "the idempotency key was used for other records or another partition: repeat the first request unchanged, or choose a new key"
    )]
    IdempotencyKeyReused,
    #[error(
        "partition {partition} of topic {topic} has reached its limit of {limit} idempotency keys for this caller: try again when some have expired, send more records with each key, or use a producer session"
    )]
    TooManyIdempotencyKeys {
        topic: String,
        partition: PartitionNumber,
        limit: u32,
    },
    #[error(
        "the idempotency key was first used when the topic had {partition_count} partitions, and this node knows another number: try again"
    )]
    OtherPartitionCount { partition_count: u32 },
    #[error("the partition has just diverted the claims of its idempotency keys: try again")]
    ClaimsDiverted,
    #[error(transparent)]
    Table(#[from] TableError),
    #[error(transparent)]
    Schedule(#[from] ScheduleError),
    #[error(transparent)]
    Transaction(#[from] TransactionError),
    /// One item of a transaction is refused.
    #[error("{item}: {cause}")]
    InItem { item: String, cause: Box<Error> },
    #[error("{}", out_of_order(session, *sequence, *expected_sequence))]
    SequenceOutOfOrder {
        session: String,
        sequence: i64,
        expected_sequence: i64,
    },
    /// The same in a session whose sequences count records.
    #[error("{message}")]
    RecordSequence {
        fault: SequenceFault,
        message: String,
    },
    #[error("this node does not lead the partition: ask the leader")]
    NotLeader {
        leader: Option<NodeId>,
        address: Option<String>,
    },
    #[error("partition {partition} of topic {topic} has no leader: try again")]
    NoLeader {
        topic: String,
        partition: PartitionNumber,
    },
    #[error(
        "the partitions are added to topic {topic}, but partition {partition} has no leader yet: it will serve once its replicas are up, and repeating the call waits for that"
    )]
    AddedWithoutLeader {
        topic: String,
        partition: PartitionNumber,
    },
    #[error(
        "the catalog has no leader, so nothing was changed: try again, and start any node that kelda cluster nodes shows as silent"
    )]
    NoCatalogLeader,
    #[error(
        "the catalog lost its leader during the call, so the change may have been made or not: check before you repeat it"
    )]
    ChangeUnknown,
    #[error("the node is starting or stopping: try again or use another node")]
    NotReady,
    #[error("too much is in flight ({limit}): wait and try again")]
    Overloaded { limit: &'static str },
    #[error(
        "free disk space of {free_bytes} bytes is below the floor of {floor_bytes}: free space or lower --free-floor-bytes"
    )]
    DiskFull {
        free_bytes: u64,
        reusable_bytes: u64,
        floor_bytes: u64,
    },
    #[error(
        "free disk space is below the floor on {}, which must store these records: free space there",
        list_nodes(.nodes)
    )]
    ReplicasFull { nodes: Vec<NamedNode> },
    #[error(
        "partition {partition} of topic {topic} has reached its {limit_bytes} bytes {}, or raise retention_bytes",
        backlog_advice(.group.as_deref(), *.is_held, *.is_staged)
    )]
    BacklogFull {
        topic: String,
        partition: PartitionNumber,
        limit_bytes: u64,
        /// The slowest one, if one is known.
        group: Option<String>,
        /// The topic is restored, and keeps its settled records, too.
        is_held: bool,
        /// Open transactions take the room.
        is_staged: bool,
    },
    #[error(
        "not all nodes support protocol version {protocol}, which this call needs: start the newest kelda on each"
    )]
    NotUpgraded { protocol: u32 },
    #[error("the deadline passed: allow more time, or ask for less")]
    DeadlineExceeded,
    #[error(
        "stored data of partition {partition} of topic {topic} {damage} and is not served: replace this replica, or restore the topic if there is no other"
    )]
    CorruptData {
        topic: String,
        partition: PartitionNumber,
        damage: Damage,
    },
    #[error(
        "partition {partition} of topic __groups is damaged, so its consumer groups cannot be used: `kelda storage salvage` on the stopped node keeps what can be read (see docs/run/recovery.md); `kelda group reset-partition {partition}` deletes these consumer groups, which then start over"
    )]
    GroupsDamaged { partition: PartitionNumber },
    #[error(
        "partition {partition} of topic __groups is not reset, because it works or its other replicas can repair it: check its number, and start any node that kelda cluster nodes shows as silent"
    )]
    NotDamaged { partition: PartitionNumber },
    #[error(
        "partition {partition} of topic {topic} is not recovered, because it has its majority or another best replica by now: list the lost partitions again"
    )]
    RecoveryOutdated {
        topic: String,
        partition: PartitionNumber,
    },
    #[error(
        "the data at offsets {} to {} in partition {partition} of topic {topic} {damage}{} continue at offset {}, or set skip_damaged (--skip-damaged of kelda consume or kelda group alter); in a table, `kelda topic compact --accept-loss` lets all readers pass",
        .offsets.start, .offsets.end - 1, damage_advice(*.is_in_tier), .offsets.end
    )]
    DamagedRecords {
        topic: String,
        partition: PartitionNumber,
        offsets: Range<i64>,
        damage: Damage,
        is_in_tier: bool,
    },
    /// It has no cause, since that would tell a tenant the address of the store.
    #[error(
        "the older records of partition {partition} of topic {topic} are in tiered storage, which cannot be read now: try again; kelda doctor shows an operator the cause"
    )]
    TierUnavailable {
        topic: String,
        partition: PartitionNumber,
    },
    #[error(
        "a tiered topic needs --tier, which is not set on {}: start every node with the same --tier",
        list_nodes(.nodes)
    )]
    TierDisabled { nodes: Vec<NamedNode> },
    #[error("the limit of {limit} topics or partitions is reached: delete some first")]
    LimitReached { limit: usize },
    #[error("the limit of {limit} quotas is reached: delete some first")]
    TooManyQuotas { limit: usize },
    #[error(
        "the objects of {limit} deleted topics still wait for their deletion: try again later; kelda doctor shows an operator whether the store fails"
    )]
    TooManyDeletedTopics { limit: usize },
    #[error("{}", limit_message(*limit))]
    AccessLimitReached { limit: usize },
    #[error(
        "this node runs with --auth off, and manages no tokens or grants: start it with --secrets"
    )]
    AuthDisabled { stored: bool },
    #[error("there is no token {target}: see kelda auth token list")]
    UnknownToken { target: String },
    #[error(transparent)]
    QuotaExceeded(Exceeded),
    #[error(transparent)]
    Denied(Box<Denied>),
    /// The call concerns a topic that the caller may not see, so the refusal asks for all topics.
    #[error(transparent)]
    HiddenTopic(Box<Denied>),
    #[error(
        "replication factor {replication_factor} needs {replication_factor} nodes, but the cluster has {nodes}: ask for fewer replicas, or add nodes"
    )]
    NotEnoughNodes {
        replication_factor: i32,
        nodes: usize,
    },
    #[error("node {node} does not exist: list the nodes and choose one of them")]
    UnknownNode { node: NodeId },
    #[error(
        "node {node} still holds replicas (partitions: {partitions}): drain it, wait until it is empty, then remove it"
    )]
    NodeInUse { node: NamedNode, partitions: usize },
    #[error("node {node} is the last node of the cluster: stop it instead")]
    LastNode { node: NamedNode },
    #[error(
        "node {node} is alive, or was heard from in the last 30 seconds: drain it, or if it is dead try again in 30 seconds"
    )]
    NodeAlive { node: NamedNode },
    #[error(
        "a partition needs {replication_factor} nodes, but without node {node} the cluster has {nodes}: add a node, or lower the replication factor"
    )]
    TooFewNodesLeft {
        node: NamedNode,
        replication_factor: usize,
        nodes: usize,
    },
    #[error(
        "node {node} has no replica of partition {partition} of topic {topic}: choose a node that has one"
    )]
    NotAReplica {
        topic: String,
        partition: PartitionNumber,
        node: NamedNode,
    },
    #[error(
        "most replicas of partition {partition} of topic {topic} are on silent nodes: start these nodes, run kelda cluster recover-partitions, or delete the topic"
    )]
    QuorumLost {
        topic: String,
        partition: PartitionNumber,
    },
    #[error(
        "node {node} lacks records of partition {partition} of topic {topic}, has damaged ones, or does not answer: try again"
    )]
    ReplicaBehind {
        topic: String,
        partition: PartitionNumber,
        node: NamedNode,
    },
    #[error("consumer group {group} {refusal}")]
    Group { group: String, refusal: Refusal },
    #[error(transparent)]
    Schema(#[from] SchemaError),
    #[error(transparent)]
    InvalidRecords(Box<InvalidRecords>),
    #[error("invalid filter: line {line}, column {column}: {message}")]
    InvalidFilter {
        line: u32,
        column: u32,
        message: String,
    },
    #[error(
        "the filter fails at offset {offset} in partition {partition} of topic {topic}: {cause}; change the filter, or continue after this offset"
    )]
    FilterFailed {
        topic: String,
        partition: PartitionNumber,
        offset: i64,
        cause: String,
    },
    /// A produce to several partitions failed in one of them. Whoever repeats all of it may write the other records twice.
    #[error("{0}; other records of the request may have been written")]
    InPart(Box<Error>),
    /// What another node said; the client gets it as it is. It does not become one of the variants above, because a node of
    /// another version may have other words and details. [`Error::reason`] and [`Error::reply`] read both kinds alike.
    #[error("{}", .0.message())]
    Remote(Box<Reply>),
    #[error("internal error: {detail}")]
    Internal { detail: String },
}

/// A read may start at the end of a log, but a question about a record cannot name it.
fn out_of_range(offset: i64, log_start: Offset, end: Offset) -> String {
    if offset == i64::from(end) {
        return format!("offset {offset} has no record yet: the next record will get it");
    }
    format!("offset {offset} is outside [{log_start}, {end}]: use an offset in this range")
}

impl From<Denied> for Error {
    fn from(denied: Denied) -> Self {
        Self::Denied(Box::new(denied))
    }
}

impl From<ChangeError> for Error {
    fn from(error: ChangeError) -> Self {
        match error {
            ChangeError::NoLeader => Self::NoCatalogLeader,
            ChangeError::Indefinite => Self::ChangeUnknown,
            ChangeError::Stopped => Self::NotReady,
            // Those that a client can bring about have errors of their own.
            ChangeError::Rejected(rejection) => Self::Internal {
                detail: rejection.to_string(),
            },
        }
    }
}

impl Error {
    /// Decodes the error in a response of another node.
    pub fn from_peer(status: &rpc::Status) -> Self {
        Self::Remote(Box::new(Reply::from_item(status)))
    }

    /// There is no such topic. Whoever manages topics has mistaken the name; others are told more by
    /// [`Error::needs_topic`].
    pub(super) fn unknown_topic(topic: &str) -> Self {
        Self::UnknownTopic {
            topic: topic.to_owned(),
            advice: "list the topics to see which exist",
        }
    }

    /// The same error for who wants to write or read.
    pub(super) fn needs_topic(self) -> Self {
        match self {
            Self::UnknownTopic { topic, .. } => {
                let advice = if topic.ends_with(kelda_proto::DEAD_LETTER_SUFFIX) {
                    "check the name; a queue creates this topic with its first dead letter"
                } else {
                    "check the name, or create it first"
                };
                Self::UnknownTopic { topic, advice }
            }
            other => other,
        }
    }

    /// A client would use the broker's own topic as one of records.
    pub(super) fn own_topic(field: &str) -> Self {
        Self::invalid(field, "must be a topic of records, not the broker's own")
    }

    /// If a read has failed because its records are deleted: their offsets, up to the log start.
    pub fn deleted(&self) -> Option<Range<i64>> {
        let Self::OffsetOutOfRange {
            offset, log_start, ..
        } = *self
        else {
            return None;
        };
        Some(offset..log_start.into()).filter(|deleted| !deleted.is_empty())
    }

    /// Whether records are damaged on every replica, here or on another node.
    pub(super) fn is_corrupt(&self) -> bool {
        self.reason() == ErrorReason::CorruptData
    }

    /// If a read has failed because its records are damaged: their offsets, which may begin before the wanted one.
    pub fn damaged(&self) -> Option<Range<i64>> {
        let reply = self.is_corrupt().then(|| self.reply())?;
        Some(reply.get("from_offset")?..reply.get("to_offset")?)
    }

    /// One field at fault.
    pub fn invalid(field: impl Into<String>, message: impl Into<String>) -> Self {
        Self::InvalidFields(vec![Violation::new(field, message)])
    }

    /// Whether the same call may succeed later without a change.
    pub fn retryable(&self) -> bool {
        !matches!(self, Self::InPart(_)) && self.reason().meaning().retryable
    }
}

fn damage_advice(is_in_tier: bool) -> &'static str {
    match is_in_tier {
        true => " in tiered storage: put the object back (the leader's log names it),",
        false => ", and no other replica has it:",
    }
}
