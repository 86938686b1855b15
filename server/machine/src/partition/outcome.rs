//! What becomes of a command and its batches.

use bytes::Bytes;
use kelda_proto::internal::v1::{CarryRow, RecentAppend};
use kelda_types::{Offset, OffsetRow};

use super::{idempotency, stages::StepOutcome};

/// What a command changed.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Effects {
    /// What became of each batch of the command, in its order.
    pub outcomes: Vec<Outcome>,
    /// What became of each step of a transaction. A command with steps has no `outcomes`.
    pub steps: Vec<StepOutcome>,
    /// Where the accepted batches are, in ascending order.
    pub rows: Vec<OffsetRow>,
    /// The rows of the sessions that changed, by id, each at most once; `None` was forgotten.
    pub sessions: Vec<(String, Option<Bytes>)>,
    /// Rows of idempotency keys, to be written in this order.
    pub key_rows: Vec<idempotency::Row>,
    /// Rows of transactions, to be written in this order.
    pub stage_rows: Vec<idempotency::Row>,
    /// Rows that describe objects, to be written in this order.
    pub tier_rows: Vec<idempotency::Row>,
    /// Where an accepted carry is.
    pub carry_row: Option<CarryRow>,
    /// Whether the log's start is another one than before.
    pub log_start_moved: bool,
}

/// What became of a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// It was appended.
    Appended {
        /// Offset of its first record.
        base_offset: Offset,
        /// When it was appended.
        append_time_ms: i64,
    },
    /// It had been appended before, and nothing was now.
    Duplicate {
        /// Offset that its first record got then.
        base_offset: Offset,
        /// Number of records that were appended then.
        record_count: u32,
        /// When it was appended.
        append_time_ms: i64,
    },
    /// It has no records, and its idempotency key belongs to its request.
    Claimed,
    /// It was not appended and changed nothing.
    Rejected(Rejection),
}

/// Why a batch was not appended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Rejection {
    /// The batch expected another offset.
    #[error("the next offset is {next_offset}: read the records in between, then decide")]
    UnexpectedOffset {
        /// Offset that the next record gets.
        next_offset: Offset,
    },
    /// The session was taken over.
    #[error("a producer with epoch {current_epoch} took over this session: stop this producer")]
    Fenced {
        /// Epoch of the session now.
        current_epoch: i32,
    },
    /// The session belongs to another principal.
    #[error("the session belongs to another principal: choose another id")]
    NotOwned,
    /// An append of the session is missing before this one.
    #[error("the session's next sequence is {expected_sequence}: send the missing appends first")]
    SequenceOutOfOrder {
        /// Sequence that the session must send next; 0 of a session that is not known, or no longer.
        expected_sequence: i64,
    },
    /// The session counts records and is not known, and an earlier append of it may still come.
    #[error("the session is not known: send its oldest unacknowledged append")]
    UnknownSession,
    /// A repeat older than the appends remembered: it is known to be appended, but no longer where.
    #[error("the append is in the log, but too old for its offset to be known")]
    DuplicateForgotten {
        /// Newest sequence of the session.
        last_sequence: i64,
    },
    /// The idempotency key belongs to another request.
    #[error("the idempotency key was used for other records: choose a new key")]
    KeyReused,
    /// The first attempt of the request knew another number of partitions, and so chose others for its records.
    #[error("the request was first spread over {partition_count} partitions: do the same")]
    OtherPartitionCount {
        /// That number.
        partition_count: u32,
    },
    /// The partition takes no more claims of idempotency keys.
    #[error("the partition diverts its claims: claim the key in the topic of claims")]
    ClaimsDiverted,
    /// There is no room for a new idempotency key.
    #[error("the partition has {limit} idempotency keys: wait until some expire")]
    TooManyKeys {
        /// Keys that it may have now, or that the owner of the key may have in it.
        limit: u32,
    },
    /// A newer schema than the one that passed the batch may have refused its repeat.
    #[error("the batch was checked by an older schema: check it again")]
    StaleSchema,
    /// Records were appended after the leader had checked the condition on the batch's key.
    #[error("the log has grown since the condition was checked: check it again")]
    StaleCondition,
    /// The condition of this attempt of the write, or of another one, has failed.
    #[error("an attempt of the write was refused for its condition: make a new write")]
    Refused {
        /// The revision that its key had then.
        revision: Option<Offset>,
    },
    /// An open stage locks the end of the log, or a key that this may write.
    #[error("a transaction has locked the partition or the key: try again")]
    Locked,
    /// The open stages have reached a limit.
    #[error("a partition holds at most {limit} {what}: commit sooner, or try again")]
    StagesFull {
        /// The things that are counted.
        what: &'static str,
        /// Their limit.
        limit: usize,
    },
    /// The command is not one that a broker proposes: no records, a negative sequence, an empty session id, parts
    /// that do not match the batches, or more than the offsets or byte counts can number.
    #[error("the batch is malformed")]
    Malformed,
}

impl Outcome {
    /// The outcome of the repeat of an append.
    pub fn duplicate(first: RecentAppend) -> Self {
        Self::Duplicate {
            base_offset: super::offset(first.base_offset),
            record_count: first.record_count,
            append_time_ms: first.append_time_ms,
        }
    }
}
