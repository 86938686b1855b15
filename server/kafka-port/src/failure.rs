//! Chooses Kafka's error code for a reason of the broker. Clients retry different codes for each API, and take the others as fatal.

use kelda_admission::reply::Reply;
use kelda_kafka::{Api, ErrorCode};
use kelda_proto::v1::ErrorReason as Reason;

/// The broker's own advice is for gRPC.
pub(crate) const NO_CREDENTIALS: &str = "the client has no credentials: set security.protocol=SASL_SSL and sasl.mechanism=PLAIN with a token as the password, or present a client certificate";

/// Why a request, or one of its items, has failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Failure {
    pub(crate) code: ErrorCode,
    /// Names the cause and the cure.
    pub(crate) message: String,
}

impl Failure {
    pub(crate) fn of(api: Api, reply: &Reply) -> Self {
        let message = match reply.reason() {
            Reason::CredentialsMissing => NO_CREDENTIALS.to_owned(),
            // This is a consumer's first request, and its join would be refused next.
            Reason::PermissionDenied if api == Api::FindCoordinator => {
                format!("{}; a consumer needs --group instead", reply.message())
            }
            _ => reply.message().to_owned(),
        };
        Self {
            code: code_of(api, reply),
            message,
        }
    }
}

fn code_of(api: Api, reply: &Reply) -> ErrorCode {
    match reply.reason() {
        Reason::PermissionDenied | Reason::CredentialsMissing | Reason::SessionNotOwned => {
            denied(api, reply)
        }
        Reason::InvalidTopicName => ErrorCode::INVALID_TOPIC_EXCEPTION,
        Reason::UnknownTopic | Reason::UnknownPartition | Reason::TopicReplaced => {
            ErrorCode::UNKNOWN_TOPIC_OR_PARTITION
        }
        Reason::TopicExists => ErrorCode::TOPIC_ALREADY_EXISTS,
        Reason::TopicRestoring if api == Api::CreateTopics => ErrorCode::TOPIC_ALREADY_EXISTS,
        Reason::NotEnoughNodes => ErrorCode::INVALID_REPLICATION_FACTOR,
        Reason::PartitionsFixed => ErrorCode::INVALID_PARTITIONS,
        Reason::RecordTooLarge
        | Reason::BatchTooLarge
        | Reason::TooManyRecords
        | Reason::DecompressedTooLarge => ErrorCode::MESSAGE_TOO_LARGE,
        Reason::ChecksumMismatch => ErrorCode::CORRUPT_MESSAGE,
        Reason::CorruptData if api == Api::Fetch => ErrorCode::CORRUPT_MESSAGE,
        Reason::InvalidRecord
        | Reason::MalformedRecords
        | Reason::RecordCountMismatch
        | Reason::WindowTooLarge
        | Reason::KeyRequired
        | Reason::WrongPartition => ErrorCode::INVALID_RECORD,
        Reason::OffsetOutOfRange => ErrorCode::OFFSET_OUT_OF_RANGE,
        Reason::ProducerFenced => ErrorCode::INVALID_PRODUCER_EPOCH,
        Reason::SequenceOutOfOrder => ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER,
        Reason::UnknownGroup => ErrorCode::GROUP_ID_NOT_FOUND,
        Reason::GroupMismatch => ErrorCode::INCONSISTENT_GROUP_PROTOCOL,
        Reason::GroupActive => ErrorCode::NON_EMPTY_GROUP,
        Reason::SessionEnded if is_of_group(api) => ErrorCode::UNKNOWN_MEMBER_ID,
        Reason::MemberFenced => ErrorCode::FENCED_INSTANCE_ID,
        Reason::StaleEpoch => ErrorCode::ILLEGAL_GENERATION,
        Reason::LimitReached | Reason::KeyIndexFull | Reason::TransactionTooLarge => match api {
            Api::JoinGroup | Api::SyncGroup => ErrorCode::GROUP_MAX_SIZE_REACHED,
            Api::OffsetCommit | Api::TxnOffsetCommit => ErrorCode::INVALID_COMMIT_OFFSET_SIZE,
            _ => ErrorCode::POLICY_VIOLATION,
        },
        Reason::TierDisabled => ErrorCode::INVALID_CONFIG,
        Reason::InvalidField => match api {
            Api::Produce => ErrorCode::INVALID_RECORD,
            Api::CreateTopics | Api::AlterConfigs | Api::IncrementalAlterConfigs => {
                ErrorCode::INVALID_CONFIG
            }
            _ => ErrorCode::INVALID_REQUEST,
        },
        // A rolling upgrade ends by itself, and running programs must outlast it.
        Reason::Unimplemented
            if is_of_group(api)
                || is_of_writer(api)
                || matches!(api, Api::Produce | Api::Fetch) =>
        {
            retriable(api, Reason::Unimplemented)
        }
        Reason::Unimplemented => ErrorCode::UNSUPPORTED_VERSION,
        Reason::Internal | Reason::CorruptData => ErrorCode::UNKNOWN_SERVER_ERROR,
        reason if may_pass(reason) => retriable(api, reason),
        _ => ErrorCode::INVALID_REQUEST,
    }
}

/// Whether the client needs a new login, which a new connection brings about.
pub(crate) fn needs_login(reason: Reason) -> bool {
    matches!(
        reason,
        Reason::CredentialsExpired | Reason::CredentialsRevoked | Reason::CredentialsInvalid
    )
}

fn may_pass(reason: Reason) -> bool {
    // An unspecified reason is that of a newer node.
    matches!(
        reason,
        Reason::Unspecified | Reason::TopicRestoring | Reason::QuorumLost | Reason::NotAMember
    ) || needs_login(reason)
        || reason.meaning().retryable
}

/// The code after which clients repeat a request of this API.
fn retriable(api: Api, reason: Reason) -> ErrorCode {
    let may_have_effect = matches!(reason, Reason::DeadlineExceeded | Reason::ChangeUnknown);
    match api {
        Api::Produce => match reason {
            Reason::DiskFull => ErrorCode::KAFKA_STORAGE_ERROR,
            Reason::ReplicasFull
            | Reason::BacklogFull
            | Reason::Overloaded
            | Reason::TransactionConflict
            | Reason::QuotaExceeded => ErrorCode::NOT_ENOUGH_REPLICAS,
            _ if may_have_effect => ErrorCode::REQUEST_TIMED_OUT,
            _ => ErrorCode::NOT_LEADER_OR_FOLLOWER,
        },
        Api::Fetch | Api::ListOffsets | Api::DeleteRecords => ErrorCode::NOT_LEADER_OR_FOLLOWER,
        Api::Metadata => ErrorCode::LEADER_NOT_AVAILABLE,
        Api::FindCoordinator => ErrorCode::COORDINATOR_NOT_AVAILABLE,
        // This node may be cut off, so a transactional producer must look for another.
        Api::InitProducerId if matches!(reason, Reason::NoLeader | Reason::NotReady) => {
            ErrorCode::COORDINATOR_NOT_AVAILABLE
        }
        Api::InitProducerId | Api::ListGroups => ErrorCode::COORDINATOR_LOAD_IN_PROGRESS,
        _ if is_of_group(api) || is_of_writer(api) => ErrorCode::NOT_COORDINATOR,
        // Tools would retry the next code until their timeout, and never show the message.
        _ if reason == Reason::DiskFull => ErrorCode::KAFKA_STORAGE_ERROR,
        Api::CreateTopics | Api::DeleteTopics | Api::CreatePartitions if !may_have_effect => {
            ErrorCode::NOT_CONTROLLER
        }
        _ => ErrorCode::REQUEST_TIMED_OUT,
    }
}

fn denied(api: Api, reply: &Reply) -> ErrorCode {
    match (reply.get::<String>("resource_kind").as_deref(), api) {
        (Some("topic"), _) => ErrorCode::TOPIC_AUTHORIZATION_FAILED,
        (Some("consumer_group"), _) => ErrorCode::GROUP_AUTHORIZATION_FAILED,
        (None, Api::AddOffsetsToTxn | Api::EndTxn) => {
            ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED
        }
        (Some(_), _)
        | (_, Api::InitProducerId | Api::ListGroups | Api::DescribeCluster | Api::DescribeAcls) => {
            ErrorCode::CLUSTER_AUTHORIZATION_FAILED
        }
        _ if is_of_group(api) => ErrorCode::GROUP_AUTHORIZATION_FAILED,
        _ => ErrorCode::TOPIC_AUTHORIZATION_FAILED,
    }
}

fn is_of_group(api: Api) -> bool {
    matches!(
        api,
        Api::FindCoordinator
            | Api::JoinGroup
            | Api::SyncGroup
            | Api::Heartbeat
            | Api::LeaveGroup
            | Api::OffsetCommit
            | Api::TxnOffsetCommit
            | Api::OffsetFetch
            | Api::OffsetDelete
            | Api::DescribeGroups
            | Api::DeleteGroups
    )
}

fn is_of_writer(api: Api) -> bool {
    matches!(
        api,
        Api::InitProducerId | Api::AddPartitionsToTxn | Api::AddOffsetsToTxn | Api::EndTxn
    )
}

/// Whether a code is a step of the protocol, and no fault.
pub(crate) fn is_routine(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::NONE
            | ErrorCode::REBALANCE_IN_PROGRESS
            | ErrorCode::MEMBER_ID_REQUIRED
            | ErrorCode::FETCH_SESSION_ID_NOT_FOUND
            | ErrorCode::DUPLICATE_SEQUENCE_NUMBER
    )
}

/// The nearest reason for a code that a handler has chosen. The metrics of calls and the audit log know only reasons.
pub(crate) fn reason_of(code: ErrorCode) -> Reason {
    match code {
        ErrorCode::UNKNOWN_SERVER_ERROR => Reason::Internal,
        ErrorCode::UNKNOWN_TOPIC_OR_PARTITION | ErrorCode::UNKNOWN_TOPIC_ID => Reason::UnknownTopic,
        ErrorCode::TOPIC_ALREADY_EXISTS => Reason::TopicExists,
        ErrorCode::OFFSET_OUT_OF_RANGE => Reason::OffsetOutOfRange,
        ErrorCode::GROUP_ID_NOT_FOUND => Reason::UnknownGroup,
        ErrorCode::NON_EMPTY_GROUP | ErrorCode::GROUP_SUBSCRIBED_TO_TOPIC => Reason::GroupActive,
        ErrorCode::ILLEGAL_GENERATION | ErrorCode::UNKNOWN_MEMBER_ID => Reason::StaleEpoch,
        ErrorCode::PRODUCER_FENCED | ErrorCode::INVALID_PRODUCER_EPOCH => Reason::ProducerFenced,
        ErrorCode::REQUEST_TIMED_OUT => Reason::DeadlineExceeded,
        ErrorCode::TOPIC_AUTHORIZATION_FAILED
        | ErrorCode::GROUP_AUTHORIZATION_FAILED
        | ErrorCode::CLUSTER_AUTHORIZATION_FAILED => Reason::PermissionDenied,
        ErrorCode::KAFKA_STORAGE_ERROR | ErrorCode::NOT_ENOUGH_REPLICAS => Reason::Overloaded,
        ErrorCode::LEADER_NOT_AVAILABLE
        | ErrorCode::NOT_LEADER_OR_FOLLOWER
        | ErrorCode::NOT_CONTROLLER
        | ErrorCode::NOT_COORDINATOR
        | ErrorCode::COORDINATOR_NOT_AVAILABLE
        | ErrorCode::COORDINATOR_LOAD_IN_PROGRESS => Reason::NoLeader,
        _ => Reason::InvalidField,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_passing_fault_is_fatal_or_resets_a_position() {
        let reasons = (1..1000).filter_map(|number| Reason::try_from(number).ok());
        let passing = reasons.filter(|it| it.meaning().retryable && *it != Reason::SessionEnded);
        for reason in passing.chain([Reason::CredentialsExpired]) {
            let code = |api| Failure::of(api, &Reply::new(reason, "")).code;
            assert_eq!(code(Api::Fetch), ErrorCode::NOT_LEADER_OR_FOLLOWER);
            assert_eq!(code(Api::OffsetFetch), ErrorCode::NOT_COORDINATOR);
            for &api in Api::ALL {
                assert!(reason_of(code(api)).meaning().retryable, "{api} {reason:?}");
            }
        }
    }
}
