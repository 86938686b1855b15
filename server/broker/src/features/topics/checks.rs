//! Checks requests about topics, and explains the catalog's rejections.

use kelda_machine::{
    catalog::Rejection,
    topic_config::{self, Effective},
};
use kelda_proto::{
    CLAIMS_TOPIC, DEAD_LETTER_SUFFIX, GROUPS_TOPIC, TRANSACTIONS_TOPIC, limits::PARTITIONS_MAX, v1,
};
use kelda_types::access::AUDIT_TOPIC;

use crate::{Error, SchemaError, TableError, Violation, contract::count};

/// The broker writes to these topics itself, and their records lack keys or share them.
pub(super) fn check_table(name: &str, config: &v1::TopicConfig) -> Result<(), Violation> {
    let is_brokers = name.ends_with(DEAD_LETTER_SUFFIX)
        || [GROUPS_TOPIC, CLAIMS_TOPIC, AUDIT_TOPIC, TRANSACTIONS_TOPIC].contains(&name);
    if is_brokers && Effective::of(config).requires_keys() {
        let rule = "must not have compact or key_index on a topic that the broker writes to";
        return Err(Violation::new("config", rule));
    }
    Ok(())
}

pub(super) fn check_not_own(name: &str) -> Result<(), Error> {
    if [GROUPS_TOPIC, CLAIMS_TOPIC, TRANSACTIONS_TOPIC].contains(&name) {
        Err(Error::own_topic("name"))
    } else {
        Ok(())
    }
}

pub(super) fn check_replication_factor(replication_factor: i32) -> Result<(), Violation> {
    if [0, 1, 3, 5].contains(&replication_factor) {
        return Ok(());
    }
    Err(Violation::new("replication_factor", "must be 1, 3 or 5"))
}

pub(super) fn check_partition_count(partition_count: i32) -> Result<(), Violation> {
    if (1..=count(PARTITIONS_MAX)).contains(&partition_count) {
        return Ok(());
    }
    Err(Violation::new(
        "partition_count",
        format!("must be 1 to {PARTITIONS_MAX}"),
    ))
}

pub(super) fn violations(found: Vec<topic_config::Violation>) -> Vec<Violation> {
    found
        .into_iter()
        .map(|found| Violation::new(found.field, found.message))
        .collect()
}

pub(super) fn rejected(name: &str, rejection: Rejection) -> Error {
    match rejection {
        Rejection::TopicExists => Error::TopicExists {
            topic: name.to_owned(),
        },
        Rejection::UnknownTopic => Error::unknown_topic(name),
        Rejection::PartitionCountChanged { partition_count } => Error::invalid(
            "partition_count",
            format!("was changed to {partition_count} by another call: read the topic again"),
        ),
        Rejection::ConfigChanged => Error::invalid(
            "config",
            "was changed by another call: read the topic again",
        ),
        Rejection::PartitionsFixed => TableError::PartitionsFixed { topic: name.into() }.into(),
        Rejection::LimitReached { limit } => Error::LimitReached { limit },
        Rejection::ProtocolTooNew { protocol } => Error::NotUpgraded { protocol },
        Rejection::SchemaChanged => SchemaError::Changed.into(),
        Rejection::SchemaLimitReached { limit } => SchemaError::LimitReached { limit }.into(),
        // No command of a topic is refused for the others.
        Rejection::UnknownNode
        | Rejection::ReplicasChanged { .. }
        | Rejection::NodeInUse { .. }
        | Rejection::NodeGivenPartitions { .. }
        | Rejection::LastNode
        | Rejection::NodeTooOld { .. }
        | Rejection::Malformed(_) => Error::Internal {
            detail: rejection.to_string(),
        },
    }
}
