//! The details of each error, as the contract has them. Every front end and every other node gets them from here.

use std::time::Duration;

use kelda_admission::reply::Reply;
use kelda_machine::consumer_group::Refusal;
use kelda_proto::GROUPS_TOPIC;
use kelda_types::NamedNode;

use crate::{Error, InvalidRecords, SchemaError};

/// How long to wait for a new leader: less than an election takes, as some of it has passed.
const LEADER_RETRY_AFTER: Duration = Duration::from_millis(200);
/// How long to wait for room in flight.
const OVERLOAD_RETRY_AFTER: Duration = Duration::from_millis(100);
/// How long to wait for the store of tiered topics.
const TIER_RETRY_AFTER: Duration = Duration::from_millis(500);

const HIDDEN_TOPIC_ADVICE: &str =
    "or name your topics: the consumer group has one that you may not see";

impl Error {
    /// Its reason, message and details, whether it arose on this node or on another.
    #[allow(
        clippy::too_many_lines,
        reason = "one arm an error, which is best read in one table"
    )]
    pub fn reply(&self) -> Reply {
        let say = || Reply::new(self.reason(), self.to_string());
        match self {
            Self::InvalidFields(violations) => violations.iter().fold(say(), |reply, violation| {
                reply.with_violation(&*violation.field, &*violation.message)
            }),
            Self::Schedule(error) => error.reply(),
            Self::Table(error) => error.reply(),
            Self::Transaction(error) => error.reply(),
            Self::InItem { item, cause } => cause.reply().in_item(item),
            Self::InvalidTopicName { topic } => say().with("topic", topic),
            Self::UnknownTopic { topic, .. } => say().with("topic", topic),
            Self::TopicReplaced {
                topic,
                expected_topic_id,
                topic_id,
            } => say()
                .with("topic", topic)
                .with("expected_topic_id", expected_topic_id)
                .with("topic_id", topic_id),
            Self::UnknownPartition {
                topic,
                partition,
                partition_count,
            } => say()
                .with("topic", topic)
                .with("partition", partition)
                .with("partition_count", partition_count),
            Self::TopicRestoring { topic } => say().with("topic", topic),
            Self::TopicExists { topic } => say().with("topic", topic),
            Self::RecordTooLarge {
                record_index,
                size_bytes,
                limit_bytes,
            } => say()
                .with("record_index", record_index)
                .with("size_bytes", size_bytes)
                .with("limit_bytes", limit_bytes),
            Self::BatchTooLarge {
                size_bytes,
                limit_bytes,
            } => say()
                .with("size_bytes", size_bytes)
                .with("limit_bytes", limit_bytes),
            Self::TooManyRecords { limit_records } | Self::TooCostly { limit_records } => {
                say().with("limit_records", limit_records)
            }
            Self::WindowTooLarge {
                window_bytes,
                limit_bytes,
            } => say()
                .with("window_bytes", window_bytes)
                .with("limit_bytes", limit_bytes),
            Self::ChecksumMismatch { expected, actual } => {
                say().with("expected", expected).with("actual", actual)
            }
            Self::RecordCountMismatch { expected, actual } => {
                say().with("expected", expected).with("actual", actual)
            }
            Self::MalformedRecords { detail } => say().with("detail", detail),
            Self::DecompressedTooLarge { limit_bytes } => say().with("limit_bytes", limit_bytes),
            Self::OffsetOutOfRange {
                offset,
                log_start,
                end,
            }
            | Self::NoDeadLetter {
                offset,
                log_start,
                end,
            } => say()
                .with("offset", offset)
                .with("log_start_offset", log_start)
                .with("end_offset", end),
            Self::ExpectedOffsetMismatch { expected, next } => say()
                .with("expected_offset", expected)
                .with("next_offset", next),
            Self::TooManyIdempotencyKeys {
                topic,
                partition,
                limit,
            } => say()
                .with("topic", topic)
                .with("partition", partition)
                .with("limit", limit)
                .with_quota("idempotency keys"),
            Self::ProducerFenced {
                session,
                epoch,
                current_epoch,
            } => say()
                .with("session_id", session)
                .with("epoch", epoch)
                .with("current_epoch", current_epoch),
            Self::SequenceOutOfOrder {
                session,
                sequence,
                expected_sequence,
            } => say()
                .with("session_id", session)
                .with("sequence", sequence)
                .with("expected_sequence", expected_sequence),
            Self::RecordSequence { fault, .. } => say().with("fault", &fault.name()),
            Self::NotLeader { leader, address } => {
                let mut reply = say();
                if let Some(leader) = leader {
                    reply = reply.with("leader_id", leader);
                }
                if let Some(address) = address {
                    reply = reply.with("leader_address", address);
                }
                reply
            }
            Self::NoLeader { topic, partition } | Self::AddedWithoutLeader { topic, partition } => {
                say()
                    .with("topic", topic)
                    .with("partition", partition)
                    .with_retry_after(LEADER_RETRY_AFTER)
            }
            Self::NoCatalogLeader => say().with_retry_after(LEADER_RETRY_AFTER),
            Self::ChangeUnknown => say().with_retry_after(LEADER_RETRY_AFTER),
            Self::Overloaded { limit } => say()
                .with("limit", limit)
                .with_quota(*limit)
                .with_retry_after(OVERLOAD_RETRY_AFTER),
            Self::DiskFull {
                free_bytes,
                reusable_bytes,
                floor_bytes,
            } => say()
                .with("free_bytes", free_bytes)
                .with("reusable_bytes", reusable_bytes)
                .with("floor_bytes", floor_bytes)
                .with_quota("disk"),
            Self::ReplicasFull { nodes } => say().with("node_ids", &ids(nodes)).with_quota("disk"),
            Self::TierDisabled { nodes } => say().with("node_ids", &ids(nodes)),
            Self::TierUnavailable { topic, partition } => say()
                .with("topic", topic)
                .with("partition", partition)
                .with_retry_after(TIER_RETRY_AFTER),
            Self::BacklogFull {
                topic,
                partition,
                limit_bytes,
                group,
                ..
            } => {
                let reply = say()
                    .with("topic", topic)
                    .with("partition", partition)
                    .with("limit_bytes", limit_bytes)
                    .with_quota("retention_bytes");
                group
                    .iter()
                    .fold(reply, |reply, it| reply.with("group", it))
            }
            Self::CorruptData {
                topic, partition, ..
            } => say().with("topic", topic).with("partition", partition),
            Self::GroupsDamaged { partition } => say()
                .with("topic", &GROUPS_TOPIC)
                .with("partition", partition),
            Self::NotDamaged { partition } => say()
                .with("topic", &GROUPS_TOPIC)
                .with("partition", partition),
            Self::DamagedRecords {
                topic,
                partition,
                offsets,
                ..
            } => say()
                .with("topic", topic)
                .with("partition", partition)
                .with("from_offset", &offsets.start)
                .with("to_offset", &offsets.end),
            Self::QuotaExceeded(exceeded) => exceeded.reply(),
            Self::Denied(denied) => denied.reply(),
            Self::HiddenTopic(denied) => denied.reply().with_advice(HIDDEN_TOPIC_ADVICE),
            Self::AccessLimitReached { limit } => say().with("limit", limit),
            Self::AuthDisabled { stored } => say().with("stored", stored),
            Self::TooManyDeletedTopics { limit } => say().with("limit", limit).with_quota("tier"),
            Self::TooManyQuotas { limit } => say().with("limit", limit).with_quota("quotas"),
            Self::LimitReached { limit } => say()
                .with("limit", limit)
                .with_quota("topics and partitions"),
            Self::NotEnoughNodes {
                replication_factor,
                nodes,
            } => say()
                .with("replication_factor", replication_factor)
                .with("node_count", nodes),
            Self::UnknownNode { node } => say().with("node_id", node),
            Self::NodeInUse { node, partitions } => say()
                .with("node_id", &node.id)
                .with("partition_count", partitions),
            Self::LastNode { node } => say().with("node_id", &node.id),
            Self::NodeAlive { node } => say().with("node_id", &node.id),
            Self::TooFewNodesLeft {
                node,
                replication_factor,
                nodes,
            } => say()
                .with("node_id", &node.id)
                .with("replication_factor", replication_factor)
                .with("node_count", nodes),
            Self::NotAReplica {
                topic,
                partition,
                node,
            } => say()
                .with("topic", topic)
                .with("partition", partition)
                .with("node_id", &node.id),
            Self::RecoveryOutdated { topic, partition } => {
                say().with("topic", topic).with("partition", partition)
            }
            Self::QuorumLost { topic, partition } => {
                say().with("topic", topic).with("partition", partition)
            }
            Self::ReplicaBehind {
                topic,
                partition,
                node,
            } => say()
                .with("topic", topic)
                .with("partition", partition)
                .with("node_id", &node.id)
                .with_retry_after(LEADER_RETRY_AFTER),
            Self::Group {
                refusal: Refusal::Limit { what, limit },
                ..
            } => say().with("limit", limit).with_quota(*what),
            Self::Group {
                refusal: Refusal::BudgetFull { limit },
                ..
            } => say()
                .with("limit", limit)
                .with_quota("bytes for unsettled records"),
            Self::Group {
                group,
                refusal: Refusal::DuplicateJob { partition, offset },
            } => say()
                .with("group", group)
                .with("partition", partition)
                .with("offset", offset),
            Self::Group { group, .. } => say().with("group", group),
            Self::Schema(error) => of_schema(say(), error),
            Self::InvalidRecords(invalid) => of_records(say(), invalid),
            Self::InvalidFilter { line, column, .. } => {
                say().with("line", line).with("column", column)
            }
            Self::FilterFailed {
                topic,
                partition,
                offset,
                ..
            } => say()
                .with("topic", topic)
                .with("partition", partition)
                .with("offset", offset),
            Self::InPart(failure) => failure.reply().in_part(self.to_string()),
            Self::Remote(reply) => Reply::clone(reply),
            Self::SessionNotOwned
            | Self::IdempotencyKeyReused
            | Self::NotReady
            | Self::OtherPartitionCount { .. }
            | Self::ClaimsDiverted
            | Self::NotUpgraded { .. }
            | Self::DeadlineExceeded
            | Self::UnknownToken { .. }
            | Self::Internal { .. } => say(),
        }
    }
}

fn ids(nodes: &[NamedNode]) -> String {
    Vec::from_iter(nodes.iter().map(|node| node.id.to_string())).join(",")
}

fn of_schema(reply: Reply, error: &SchemaError) -> Reply {
    match error {
        SchemaError::Invalid(_) | SchemaError::Changed | SchemaError::Unchecked { .. } => reply,
        SchemaError::InUse { topic, dependents } => {
            let (count, names) = SchemaError::name_some(dependents);
            let reply = reply.with("topic", topic).with("count", &count);
            reply.with("groups", &names.join(","))
        }
        SchemaError::Incompatible { topic, reasons, .. } => {
            let reply = reply.with("topic", topic).with("count", &reasons.len());
            reasons.iter().fold(reply, |reply, it| {
                reply.with_violation(&*it.path, format!("{}: {}", it.rule, it.cause))
            })
        }
        SchemaError::NotFound { topic, version } => {
            reply.with("topic", topic).with("version", version)
        }
        SchemaError::LimitReached { limit } => reply.with("limit", limit).with_quota("schemas"),
    }
}

fn of_records(reply: Reply, invalid: &InvalidRecords) -> Reply {
    let first = invalid.listed.first().cloned().unwrap_or_default();
    let reply = reply
        .with("record_index", &first.record_index)
        .with("field", &first.field)
        .with("rule", &first.rule)
        .with("cause", &first.cause)
        .with("count", &invalid.count)
        .with("version", &invalid.version);
    invalid.listed.iter().fold(reply, |reply, it| {
        let dot = if it.field.is_empty() { "" } else { "." };
        let path = format!("records[{}].value{dot}{}", it.record_index, it.field);
        reply.with_violation(path, format!("{}: {}", it.rule, it.cause))
    })
}
