//! The errors of a consumer group.

use kelda_proto::v1::GroupMode;

use super::NODE_PARTITIONS_MAX;
use crate::table;

/// Why a consumer group does not do what it is asked. The message follows its name.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[allow(missing_docs, reason = "the messages say it")]
pub enum Refusal {
    #[error("does not exist: list the consumer groups, or create it by consuming a topic")]
    Unknown,
    #[error("exists already: use it, change it, or choose another name")]
    Exists,
    #[error("has the mode {0}, which cannot change: use that mode, or another name")]
    OtherMode(GroupMode),
    #[error(
        "has the mode log, but dead letters, retries, leases, pauses and their settings need a queue: name a queue, or create one under another name"
    )]
    NoQueue,
    #[error(
        "is a queue, which has no committed offsets: describe it to see its position, or reset it to move it"
    )]
    NoOffsets,
    #[error("can have a key interval only in the mode queue-by-key: create such a queue")]
    NotByKey,
    #[error("does not exist, and has a configuration only as a queue: name a queue mode")]
    NoMode,
    #[error(
        "reads other topics: leave the topics out, change those of the consumer group, or use another name"
    )]
    OtherTopics,
    #[error(
        "does not have this filter: leave the filter out, change that of the consumer group, or use another name"
    )]
    OtherFilter,
    /// [`Refusal::OtherFilter`] with both filters. The gateway words it, since it knows what its caller may see.
    #[error("{0}")]
    FilterMismatch(String),
    #[error("has no topics yet: name them")]
    NoTopics,
    #[error("does not read this topic and partition: describe it to see which it reads")]
    NotRead,
    #[error(
        "has members or leases: stop its members, and wait until their sessions and leases end"
    )]
    Active,
    #[error(
        "has members that use Kafka's protocol, so it takes no other members and no filter: stop them first, or use another name"
    )]
    KafkaMembers,
    #[error(
        "has dead letters that are not written yet: describe it to see why, or force a reset to drop them"
    )]
    DeadLettersUnwritten,
    #[error("has ended the session of this stream, because {0}: subscribe again")]
    SessionEnded(&'static str),
    #[error(
        "has another member with this instance id: stop this one, and give each process its own id"
    )]
    Fenced,
    #[error(
        "does not let this member own the partition in this epoch: stop processing its records"
    )]
    StaleEpoch,
    #[error("has not leased the record to this caller, or the lease has ended: stop processing it")]
    LeaseLost,
    #[error(
        "has settled some of this input already, so nothing was changed: send only the other records again, with their outputs"
    )]
    AlreadySettled,
    #[error(
        "has committed beyond from_offset {from_offset} already, so nothing was changed: fetch its offset, go on from there, and send that as from_offset"
    )]
    AlreadyCommitted { from_offset: i64 },
    #[error("is busy with another transaction: try again")]
    Pinned,
    #[error("cannot cancel the record: it has no deliver_at_ms, or that time has come")]
    NotScheduled,
    #[error(
        "has an unsettled job with this unique key, at offset {offset} of partition {partition}"
    )]
    DuplicateJob { partition: i32, offset: i64 },
    #[error(
        "no longer reads the topic of a dead letter, or that topic was replaced: redrive it to a topic, or purge it"
    )]
    SourceGone,
    #[error(
        "has another record at the offset of a dead letter: retry it when the workers have finished that one, or redrive it to a topic"
    )]
    OffsetTaken,
    #[error(
        "would exceed its budget of {limit} bytes for unsettled records: let its members settle some, then try again"
    )]
    BudgetFull { limit: usize },
    #[error("would exceed the limit of {limit} {what}: use fewer, or delete some first")]
    Limit { what: &'static str, limit: usize },
}

impl Refusal {
    /// The table is full.
    pub const TABLE_FULL: Self = Self::Limit {
        what: "bytes for the consumer groups of its coordinator",
        limit: table::BYTES_MAX,
    };
    /// The node is full.
    pub const NODE_FULL: Self = Self::Limit {
        what: "partitions for the active consumer groups of a node",
        limit: NODE_PARTITIONS_MAX,
    };
}
