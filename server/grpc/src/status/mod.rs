//! Says an error of the broker in gRPC: the one place that turns [`broker::Error`](Error) into a status.

mod schemas;

use std::time::Duration;

use kelda_admission::{from_decoder, reply::Reply};
use kelda_broker::Error;
use kelda_consensus::peers::Doubt;
use kelda_legacy::old_form;
use kelda_machine::consumer_group::Refusal;
use kelda_proto::{GROUPS_TOPIC, rpc, v1::ErrorReason};
use tonic::Status;

/// How long to wait for a new leader: less than an election takes, as some of it has passed.
const LEADER_RETRY_AFTER: Duration = Duration::from_millis(200);
/// How long to wait for room in flight.
const OVERLOAD_RETRY_AFTER: Duration = Duration::from_millis(100);

const HIDDEN_TOPIC_ADVICE: &str =
    "or name your topics: the consumer group has one that you may not see";

/// As the end of a call or a stream.
pub(super) fn status(error: &Error) -> Status {
    reply(error).into_status()
}

/// As [`status`], for a request that the first release would have carried out.
pub(super) fn of_old_request(error: &Error) -> Status {
    reply(error).with_advice(old_form::ADVICE).into_status()
}

/// For a process that is not taken for the node that it says it is.
pub(super) fn doubted(doubt: &Doubt) -> Status {
    Reply::new(ErrorReason::NotAMember, doubt.to_string()).into_status()
}

/// As an error inside a stream that goes on.
pub(super) fn item(error: &Error) -> rpc::Status {
    reply(error).into_item()
}

/// The end of a stream whose next message could not be received.
pub(super) fn received(status: Status) -> Status {
    from_decoder(&status).map_or(status, Reply::into_status)
}

/// The trailers that end a stream with an error, or with OK.
pub(super) fn trailers(error: Option<Status>) -> http::HeaderMap {
    let mut trailers = http::HeaderMap::new();
    // It cannot fail: message and details are encoded.
    let _ = error
        .unwrap_or_else(|| Status::ok(""))
        .add_header(&mut trailers);
    trailers
}

/// For a service that health does not know, as the health protocol has it.
pub(super) fn unknown_service() -> Status {
    Status::not_found("no such service")
}

/// For a service that this node does not have, as gRPC has it.
pub(super) fn unimplemented() -> Status {
    Status::unimplemented("no such service")
}

/// For a client that reads nothing of its stream.
pub(super) fn unread() -> Status {
    let message =
        "the client read nothing from the stream for a minute: resume at the last next_offset";
    Reply::new(ErrorReason::SlowReader, message).into_status()
}

#[allow(
    clippy::too_many_lines,
    reason = "one arm a reason, which is best read in one table"
)]
fn reply(error: &Error) -> Reply {
    let say = |reason| Reply::new(reason, error.to_string());
    match error {
        Error::InvalidFields(violations) => violations
            .iter()
            .fold(say(ErrorReason::InvalidField), |reply, violation| {
                reply.with_violation(&*violation.field, &*violation.message)
            }),
        Error::InvalidTopicName { topic } => {
            say(ErrorReason::InvalidTopicName).with("topic", topic)
        }
        Error::UnknownTopic { topic, .. } => say(ErrorReason::UnknownTopic).with("topic", topic),
        Error::TopicReplaced {
            topic,
            expected_topic_id,
            topic_id,
        } => say(ErrorReason::TopicReplaced)
            .with("topic", topic)
            .with("expected_topic_id", expected_topic_id)
            .with("topic_id", topic_id),
        Error::UnknownPartition {
            topic,
            partition,
            partition_count,
        } => say(ErrorReason::UnknownPartition)
            .with("topic", topic)
            .with("partition", partition)
            .with("partition_count", partition_count),
        Error::TopicRestoring { topic } => say(ErrorReason::TopicRestoring).with("topic", topic),
        Error::TopicExists { topic } => say(ErrorReason::TopicExists).with("topic", topic),
        Error::RecordTooLarge {
            record_index,
            size_bytes,
            limit_bytes,
        } => say(ErrorReason::RecordTooLarge)
            .with("record_index", record_index)
            .with("size_bytes", size_bytes)
            .with("limit_bytes", limit_bytes),
        Error::BatchTooLarge {
            size_bytes,
            limit_bytes,
        } => say(ErrorReason::BatchTooLarge)
            .with("size_bytes", size_bytes)
            .with("limit_bytes", limit_bytes),
        Error::TooManyRecords { limit_records } | Error::TooCostly { limit_records } => {
            say(ErrorReason::TooManyRecords).with("limit_records", limit_records)
        }
        Error::WindowTooLarge {
            window_bytes,
            limit_bytes,
        } => say(ErrorReason::WindowTooLarge)
            .with("window_bytes", window_bytes)
            .with("limit_bytes", limit_bytes),
        Error::ChecksumMismatch { expected, actual } => say(ErrorReason::ChecksumMismatch)
            .with("expected", expected)
            .with("actual", actual),
        Error::RecordCountMismatch { expected, actual } => say(ErrorReason::RecordCountMismatch)
            .with("expected", expected)
            .with("actual", actual),
        Error::MalformedRecords { detail } => {
            say(ErrorReason::MalformedRecords).with("detail", detail)
        }
        Error::DecompressedTooLarge { limit_bytes } => {
            say(ErrorReason::DecompressedTooLarge).with("limit_bytes", limit_bytes)
        }
        Error::OffsetOutOfRange {
            offset,
            log_start,
            end,
        }
        | Error::NoDeadLetter {
            offset,
            log_start,
            end,
        } => say(ErrorReason::OffsetOutOfRange)
            .with("offset", offset)
            .with("log_start_offset", log_start)
            .with("end_offset", end),
        Error::ExpectedOffsetMismatch { expected, next } => {
            say(ErrorReason::ExpectedOffsetMismatch)
                .with("expected_offset", expected)
                .with("next_offset", next)
        }
        Error::SessionNotOwned => say(ErrorReason::SessionNotOwned),
        Error::IdempotencyKeyReused => say(ErrorReason::IdempotencyKeyReused),
        Error::TooManyIdempotencyKeys {
            topic,
            partition,
            limit,
        } => say(ErrorReason::TooManyIdempotencyKeys)
            .with("topic", topic)
            .with("partition", partition)
            .with("limit", limit)
            .with_quota("idempotency keys"),
        Error::ProducerFenced {
            session,
            epoch,
            current_epoch,
        } => say(ErrorReason::ProducerFenced)
            .with("session_id", session)
            .with("epoch", epoch)
            .with("current_epoch", current_epoch),
        Error::SequenceOutOfOrder {
            session,
            sequence,
            expected_sequence,
        } => say(ErrorReason::SequenceOutOfOrder)
            .with("session_id", session)
            .with("sequence", sequence)
            .with("expected_sequence", expected_sequence),
        Error::NotLeader { leader, address } => {
            let mut reply = say(ErrorReason::NotLeader);
            if let Some(leader) = leader {
                reply = reply.with("leader_id", leader);
            }
            if let Some(address) = address {
                reply = reply.with("leader_address", address);
            }
            reply
        }
        Error::NoLeader { topic, partition } | Error::AddedWithoutLeader { topic, partition } => {
            say(ErrorReason::NoLeader)
                .with("topic", topic)
                .with("partition", partition)
                .with_retry_after(LEADER_RETRY_AFTER)
        }
        Error::NoCatalogLeader => {
            say(ErrorReason::NoCatalogLeader).with_retry_after(LEADER_RETRY_AFTER)
        }
        Error::ChangeUnknown => {
            say(ErrorReason::ChangeUnknown).with_retry_after(LEADER_RETRY_AFTER)
        }
        Error::NotReady | Error::OtherPartitionCount { .. } => say(ErrorReason::NotReady),
        Error::Overloaded { limit } => say(ErrorReason::Overloaded)
            .with("limit", limit)
            .with_quota(*limit)
            .with_retry_after(OVERLOAD_RETRY_AFTER),
        Error::DiskFull {
            free_bytes,
            reusable_bytes,
            floor_bytes,
        } => say(ErrorReason::DiskFull)
            .with("free_bytes", free_bytes)
            .with("reusable_bytes", reusable_bytes)
            .with("floor_bytes", floor_bytes)
            .with_quota("disk"),
        Error::ReplicasFull { nodes } => {
            let nodes: Vec<_> = nodes.iter().map(|node| node.id.to_string()).collect();
            say(ErrorReason::ReplicasFull)
                .with("node_ids", &nodes.join(","))
                .with_quota("disk")
        }
        Error::BacklogFull {
            topic,
            partition,
            limit_bytes,
            group,
            ..
        } => {
            let reply = say(ErrorReason::BacklogFull)
                .with("topic", topic)
                .with("partition", partition)
                .with("limit_bytes", limit_bytes)
                .with_quota("retention_bytes");
            group
                .iter()
                .fold(reply, |reply, it| reply.with("group", it))
        }
        Error::NotUpgraded { .. } => say(ErrorReason::Unimplemented),
        Error::DeadlineExceeded => say(ErrorReason::DeadlineExceeded),
        Error::CorruptData {
            topic, partition, ..
        } => say(ErrorReason::CorruptData)
            .with("topic", topic)
            .with("partition", partition),
        Error::GroupsDamaged { partition } => say(ErrorReason::CorruptData)
            .with("topic", &GROUPS_TOPIC)
            .with("partition", partition),
        Error::NotDamaged { partition } => say(ErrorReason::NotDamaged)
            .with("topic", &GROUPS_TOPIC)
            .with("partition", partition),
        Error::DamagedRecords {
            topic,
            partition,
            offsets,
            ..
        } => say(ErrorReason::CorruptData)
            .with("topic", topic)
            .with("partition", partition)
            .with("from_offset", &offsets.start)
            .with("to_offset", &offsets.end),
        Error::QuotaExceeded(exceeded) => exceeded.reply(),
        Error::Denied(denied) => denied.reply(),
        Error::HiddenTopic(denied) => denied.reply().with_advice(HIDDEN_TOPIC_ADVICE),
        Error::AccessLimitReached { limit } => {
            say(ErrorReason::AccessLimitReached).with("limit", limit)
        }
        Error::AuthDisabled { stored } => say(ErrorReason::AuthDisabled).with("stored", stored),
        Error::UnknownToken { .. } => say(ErrorReason::UnknownToken),
        Error::TooManyQuotas { limit } => say(ErrorReason::LimitReached)
            .with("limit", limit)
            .with_quota("quotas"),
        Error::LimitReached { limit } => say(ErrorReason::LimitReached)
            .with("limit", limit)
            .with_quota("topics and partitions"),
        Error::NotEnoughNodes {
            replication_factor,
            nodes,
        } => say(ErrorReason::NotEnoughNodes)
            .with("replication_factor", replication_factor)
            .with("node_count", nodes),
        Error::UnknownNode { node } => say(ErrorReason::UnknownNode).with("node_id", node),
        Error::NodeInUse { node, partitions } => say(ErrorReason::NodeInUse)
            .with("node_id", &node.id)
            .with("partition_count", partitions),
        Error::LastNode { node } => say(ErrorReason::LastNode).with("node_id", &node.id),
        Error::NodeAlive { node } => say(ErrorReason::NodeAlive).with("node_id", &node.id),
        Error::TooFewNodesLeft {
            node,
            replication_factor,
            nodes,
        } => say(ErrorReason::TooFewNodesLeft)
            .with("node_id", &node.id)
            .with("replication_factor", replication_factor)
            .with("node_count", nodes),
        Error::NotAReplica {
            topic,
            partition,
            node,
        } => say(ErrorReason::NotAReplica)
            .with("topic", topic)
            .with("partition", partition)
            .with("node_id", &node.id),
        Error::RecoveryOutdated { topic, partition } => say(ErrorReason::RecoveryOutdated)
            .with("topic", topic)
            .with("partition", partition),
        Error::QuorumLost { topic, partition } => say(ErrorReason::QuorumLost)
            .with("topic", topic)
            .with("partition", partition),
        Error::ReplicaBehind {
            topic,
            partition,
            node,
        } => say(ErrorReason::ReplicaBehind)
            .with("topic", topic)
            .with("partition", partition)
            .with("node_id", &node.id)
            .with_retry_after(LEADER_RETRY_AFTER),
        Error::Group {
            refusal: Refusal::Limit { what, limit },
            ..
        } => say(ErrorReason::LimitReached)
            .with("limit", limit)
            .with_quota(*what),
        Error::Group {
            refusal: Refusal::BudgetFull { limit },
            ..
        } => say(ErrorReason::LimitReached)
            .with("limit", limit)
            .with_quota("bytes for unsettled records"),
        Error::Group { group, refusal } => say(reason_of(refusal)).with("group", group),
        Error::Schema(error) => schemas::of_schema(error),
        Error::InvalidRecords(invalid) => schemas::of_records(invalid),
        Error::InvalidFilter { line, column, .. } => say(ErrorReason::InvalidFilter)
            .with("line", line)
            .with("column", column),
        Error::FilterFailed {
            topic,
            partition,
            offset,
            ..
        } => say(ErrorReason::FilterFailed)
            .with("topic", topic)
            .with("partition", partition)
            .with("offset", offset),
        Error::InPart(failure) => reply(failure).in_part(error.to_string()),
        Error::Remote(error) => Reply::from_item(error),
        Error::Internal { .. } => say(ErrorReason::Internal),
    }
}

fn reason_of(refusal: &Refusal) -> ErrorReason {
    match refusal {
        Refusal::Unknown => ErrorReason::UnknownGroup,
        Refusal::OtherMode(_)
        | Refusal::NoMode
        | Refusal::OtherTopics
        | Refusal::OtherFilter
        | Refusal::NoTopics
        | Refusal::SourceGone
        | Refusal::NotRead => ErrorReason::GroupMismatch,
        Refusal::Active | Refusal::DeadLettersUnwritten => ErrorReason::GroupActive,
        Refusal::SessionEnded(_) => ErrorReason::SessionEnded,
        Refusal::Fenced => ErrorReason::MemberFenced,
        Refusal::StaleEpoch => ErrorReason::StaleEpoch,
        Refusal::LeaseLost => ErrorReason::LeaseLost,
        Refusal::NotScheduled => ErrorReason::NotScheduled,
        Refusal::Limit { .. } | Refusal::BudgetFull { .. } => ErrorReason::LimitReached,
    }
}

#[cfg(test)]
mod tests;
