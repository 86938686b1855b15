//! The reason of each error.

use kelda_machine::consumer_group::Refusal;
use kelda_proto::v1::ErrorReason;

use crate::{Error, SchemaError};

impl Error {
    /// The fact that it names, whether it arose on this node or on another. Match this, and not the variant, wherever a call may
    /// have been forwarded.
    #[allow(
        clippy::too_many_lines,
        reason = "one arm a reason, which is best read in one table"
    )]
    pub fn reason(&self) -> ErrorReason {
        match self {
            Self::InvalidFields(_) => ErrorReason::InvalidField,
            Self::InvalidTopicName { .. } => ErrorReason::InvalidTopicName,
            Self::UnknownTopic { .. } => ErrorReason::UnknownTopic,
            Self::TopicReplaced { .. } => ErrorReason::TopicReplaced,
            Self::UnknownPartition { .. } => ErrorReason::UnknownPartition,
            Self::TopicRestoring { .. } => ErrorReason::TopicRestoring,
            Self::TopicExists { .. } => ErrorReason::TopicExists,
            Self::RecordTooLarge { .. } => ErrorReason::RecordTooLarge,
            Self::BatchTooLarge { .. } => ErrorReason::BatchTooLarge,
            Self::TooManyRecords { .. } | Self::TooCostly { .. } => ErrorReason::TooManyRecords,
            Self::WindowTooLarge { .. } => ErrorReason::WindowTooLarge,
            Self::ChecksumMismatch { .. } => ErrorReason::ChecksumMismatch,
            Self::RecordCountMismatch { .. } => ErrorReason::RecordCountMismatch,
            Self::MalformedRecords { .. } => ErrorReason::MalformedRecords,
            Self::DecompressedTooLarge { .. } => ErrorReason::DecompressedTooLarge,
            Self::OffsetOutOfRange { .. } | Self::NoDeadLetter { .. } => {
                ErrorReason::OffsetOutOfRange
            }
            Self::ExpectedOffsetMismatch { .. } => ErrorReason::ExpectedOffsetMismatch,
            Self::SessionNotOwned => ErrorReason::SessionNotOwned,
            Self::IdempotencyKeyReused => ErrorReason::IdempotencyKeyReused,
            Self::TooManyIdempotencyKeys { .. } => ErrorReason::TooManyIdempotencyKeys,
            Self::ProducerFenced { .. } => ErrorReason::ProducerFenced,
            Self::SequenceOutOfOrder { .. } | Self::RecordSequence { .. } => {
                ErrorReason::SequenceOutOfOrder
            }
            Self::NotLeader { .. } => ErrorReason::NotLeader,
            Self::NoLeader { .. } | Self::AddedWithoutLeader { .. } => ErrorReason::NoLeader,
            Self::NoCatalogLeader => ErrorReason::NoCatalogLeader,
            Self::ChangeUnknown => ErrorReason::ChangeUnknown,
            Self::NotReady | Self::OtherPartitionCount { .. } | Self::ClaimsDiverted => {
                ErrorReason::NotReady
            }
            Self::Overloaded { .. } => ErrorReason::Overloaded,
            Self::DiskFull { .. } => ErrorReason::DiskFull,
            Self::ReplicasFull { .. } => ErrorReason::ReplicasFull,
            Self::BacklogFull { .. } => ErrorReason::BacklogFull,
            Self::NotUpgraded { .. } => ErrorReason::Unimplemented,
            Self::DeadlineExceeded => ErrorReason::DeadlineExceeded,
            Self::CorruptData { .. } | Self::GroupsDamaged { .. } | Self::DamagedRecords { .. } => {
                ErrorReason::CorruptData
            }
            Self::TierUnavailable { .. } => ErrorReason::TierUnavailable,
            Self::TierDisabled { .. } => ErrorReason::TierDisabled,
            Self::NotDamaged { .. } => ErrorReason::NotDamaged,
            Self::QuotaExceeded(_) => ErrorReason::QuotaExceeded,
            Self::Denied(denied) | Self::HiddenTopic(denied) => denied.reason(),
            Self::AccessLimitReached { .. } => ErrorReason::AccessLimitReached,
            Self::AuthDisabled { .. } => ErrorReason::AuthDisabled,
            Self::UnknownToken { .. } => ErrorReason::UnknownToken,
            Self::TooManyQuotas { .. }
            | Self::TooManyDeletedTopics { .. }
            | Self::LimitReached { .. } => ErrorReason::LimitReached,
            Self::NotEnoughNodes { .. } => ErrorReason::NotEnoughNodes,
            Self::UnknownNode { .. } => ErrorReason::UnknownNode,
            Self::NodeInUse { .. } => ErrorReason::NodeInUse,
            Self::LastNode { .. } => ErrorReason::LastNode,
            Self::NodeAlive { .. } => ErrorReason::NodeAlive,
            Self::TooFewNodesLeft { .. } => ErrorReason::TooFewNodesLeft,
            Self::NotAReplica { .. } => ErrorReason::NotAReplica,
            Self::RecoveryOutdated { .. } => ErrorReason::RecoveryOutdated,
            Self::QuorumLost { .. } => ErrorReason::QuorumLost,
            Self::ReplicaBehind { .. } => ErrorReason::ReplicaBehind,
            Self::Group { refusal, .. } => of_refusal(refusal),
            Self::Schema(error) => of_schema(error),
            Self::Schedule(error) => error.reason(),
            Self::Table(error) => error.reason(),
            Self::Transaction(error) => error.reason(),
            Self::InItem { cause, .. } => cause.reason(),
            Self::InvalidRecords(_) => ErrorReason::InvalidRecord,
            Self::InvalidFilter { .. } => ErrorReason::InvalidFilter,
            Self::FilterFailed { .. } => ErrorReason::FilterFailed,
            Self::InPart(failure) => failure.reason(),
            Self::Remote(reply) => reply.reason(),
            Self::Internal { .. } => ErrorReason::Internal,
        }
    }
}

fn of_schema(error: &SchemaError) -> ErrorReason {
    match error {
        SchemaError::Invalid(_) => ErrorReason::InvalidSchema,
        SchemaError::Incompatible { .. } => ErrorReason::IncompatibleSchema,
        SchemaError::NotFound { .. } => ErrorReason::SchemaNotFound,
        SchemaError::InUse { .. } => ErrorReason::SchemaInUse,
        SchemaError::Changed | SchemaError::Unchecked { .. } => ErrorReason::NotReady,
        SchemaError::LimitReached { .. } => ErrorReason::LimitReached,
    }
}

fn of_refusal(refusal: &Refusal) -> ErrorReason {
    match refusal {
        Refusal::Unknown => ErrorReason::UnknownGroup,
        Refusal::Exists => ErrorReason::GroupExists,
        Refusal::OtherMode(_)
        | Refusal::NoQueue
        | Refusal::NoOffsets
        | Refusal::NotByKey
        | Refusal::NoMode
        | Refusal::OtherTopics
        | Refusal::OtherFilter
        | Refusal::FilterMismatch(_)
        | Refusal::NoTopics
        | Refusal::SourceGone
        | Refusal::OffsetTaken
        | Refusal::NotRead => ErrorReason::GroupMismatch,
        Refusal::Active | Refusal::KafkaMembers | Refusal::DeadLettersUnwritten => {
            ErrorReason::GroupActive
        }
        Refusal::SessionEnded(_) => ErrorReason::SessionEnded,
        Refusal::Fenced => ErrorReason::MemberFenced,
        Refusal::StaleEpoch => ErrorReason::StaleEpoch,
        Refusal::LeaseLost => ErrorReason::LeaseLost,
        Refusal::AlreadySettled | Refusal::AlreadyCommitted { .. } => ErrorReason::AlreadySettled,
        Refusal::Pinned => ErrorReason::TransactionConflict,
        Refusal::DuplicateJob { .. } => ErrorReason::DuplicateJob,
        Refusal::NotScheduled => ErrorReason::NotScheduled,
        Refusal::Limit { .. } | Refusal::BudgetFull { .. } => ErrorReason::LimitReached,
    }
}
