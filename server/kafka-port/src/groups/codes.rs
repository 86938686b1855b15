//! Kafka's code for each refusal of a coordinator. These APIs have no field for a message, so only the log shows it.

use kelda_broker::Error;
use kelda_kafka::{Api, ErrorCode};
use kelda_proto::internal::v1::{ClassicRefusal, ClassicResponse};

use crate::{Call, Failure};

/// The response, unless the whole call has failed.
pub(super) fn accepted(
    call: &Call,
    group: &str,
    response: Result<ClassicResponse, Error>,
) -> Result<ClassicResponse, Failure> {
    let response = response.map_err(|error| call.failed(error))?;
    failure(call, group, response.refusal()).map_or(Ok(response), Err)
}

/// The code of each item of a response.
pub(super) fn item_codes(call: &Call, group: &str, response: &ClassicResponse) -> Vec<ErrorCode> {
    let failures = response.item_refusals().map(|it| failure(call, group, it));
    failures
        .map(|it| it.map_or(ErrorCode::NONE, |it| it.code))
        .collect()
}

fn failure(call: &Call, group: &str, refusal: ClassicRefusal) -> Option<Failure> {
    let message = format!("consumer group {group} {}", cause(refusal)?);
    Some(call.refuse(code(call.header.api, refusal), message))
}

fn code(api: Api, refusal: ClassicRefusal) -> ErrorCode {
    use ClassicRefusal as Refusal;

    let is_commit = matches!(api, Api::OffsetCommit | Api::TxnOffsetCommit);
    match refusal {
        Refusal::Unspecified => ErrorCode::NONE,
        Refusal::UnknownMember => ErrorCode::UNKNOWN_MEMBER_ID,
        Refusal::IllegalGeneration => ErrorCode::ILLEGAL_GENERATION,
        Refusal::Rebalancing => ErrorCode::REBALANCE_IN_PROGRESS,
        Refusal::MemberIdRequired => ErrorCode::MEMBER_ID_REQUIRED,
        Refusal::Fenced => ErrorCode::FENCED_INSTANCE_ID,
        Refusal::InconsistentProtocol
        | Refusal::Queue
        | Refusal::Filtered
        | Refusal::OtherMembers => ErrorCode::INCONSISTENT_GROUP_PROTOCOL,
        Refusal::NotEmpty if is_commit => ErrorCode::UNKNOWN_MEMBER_ID,
        Refusal::NotEmpty => ErrorCode::NON_EMPTY_GROUP,
        Refusal::UnknownGroup => ErrorCode::GROUP_ID_NOT_FOUND,
        Refusal::UnknownPartition => ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
        Refusal::Subscribed => ErrorCode::GROUP_SUBSCRIBED_TO_TOPIC,
        Refusal::OffsetTooHigh => ErrorCode::OFFSET_OUT_OF_RANGE,
        Refusal::TooManyPartitions if is_commit => ErrorCode::INVALID_COMMIT_OFFSET_SIZE,
        Refusal::TooManyPartitions | Refusal::TooManyMembers => ErrorCode::GROUP_MAX_SIZE_REACHED,
        Refusal::Full | Refusal::Rewinds | Refusal::InstanceHeld => ErrorCode::NOT_COORDINATOR,
    }
}

/// The text follows the name of the consumer group.
fn cause(refusal: ClassicRefusal) -> Option<&'static str> {
    use ClassicRefusal as Refusal;

    Some(match refusal {
        Refusal::Unspecified => return None,
        Refusal::UnknownMember => {
            "does not have this member: join again; if that recurs, raise session.timeout.ms or max.poll.interval.ms"
        }
        Refusal::IllegalGeneration => "is in another generation: join again",
        Refusal::Rebalancing => "is rebalancing: join again",
        Refusal::MemberIdRequired => "has chosen a member id: join again with it",
        Refusal::Fenced => {
            "has another member with this group.instance.id: give each process its own"
        }
        Refusal::InconsistentProtocol => {
            "needs one protocol that all members support: give them a common partition.assignment.strategy, or use another group.id"
        }
        Refusal::Queue => "is a queue, which Kafka's clients cannot use: use another group.id",
        Refusal::Filtered => {
            "has a filter, which Kafka's clients cannot apply: remove it, or use another group.id"
        }
        Refusal::OtherMembers => {
            "has members that use gRPC: stop them first, or use another group.id"
        }
        Refusal::NotEmpty => "has members, and only they may change its offsets: stop them first",
        Refusal::UnknownGroup => "does not exist: list the consumer groups",
        Refusal::UnknownPartition => {
            "cannot have an offset in a partition that does not exist: check topic and partition"
        }
        Refusal::Subscribed => "has a member that subscribes to this topic: stop it first",
        Refusal::OffsetTooHigh => "takes no offset above 2^62: commit that of the next record",
        Refusal::TooManyMembers => {
            "would exceed 1,000 members, or 7 MiB of subscriptions and assignments: use fewer members or topics"
        }
        Refusal::TooManyPartitions => {
            "would exceed 10,000 partitions, or 100 topics if it was created or used through gRPC: use fewer topics"
        }
        Refusal::Full => "has no room at its coordinator: delete unused consumer groups",
        Refusal::InstanceHeld => {
            "may have had a later join with this group.instance.id: join again"
        }
        Refusal::Rewinds => {
            "has a higher offset, and the client has gone: wait for the response to a commit that moves back"
        }
    })
}
