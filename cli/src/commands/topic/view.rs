//! How topics are shown.

use std::array;

use kelda_proto::{
    GROUPS_TOPIC, TRANSACTIONS_TOPIC,
    v1::{PartitionInfo, RestoreState, TablePartition, Topic, TopicConfig, ValidationStats},
};
use kelda_server::machine::topic_config::{Feature, Kind, SETTINGS, Setting};

use super::{table, tier};
use crate::{
    commands::{node_names::NodeNames, replica::trouble, schema},
    output::{Table, counted, pairs},
    parse::{duration, size},
    printable::printable,
};

/// A topic in one sentence after a verb: `created topic orders (3 partitions, replication factor 1)`.
pub(super) fn sentence(topic: &Topic, verb: &str) -> String {
    let typed = topic.schema.as_ref().map(schema::view::name);
    format!(
        "{verb} topic {} ({}, replication factor {}){}",
        printable(&topic.name),
        counted(topic.partition_count, "partition"),
        topic.replication_factor,
        typed.map(|it| format!(" of {it}")).unwrap_or_default()
    )
}

/// Everything that is known about a topic.
pub(super) fn description(
    topic: &Topic,
    stats: Option<&ValidationStats>,
    state: &[TablePartition],
    names: &NodeNames,
) -> String {
    let mut facts = vec![
        ("topic", topic.name.clone()),
        ("id", topic.id.to_string()),
        ("partitions", topic.partition_count.to_string()),
        ("replication factor", topic.replication_factor.to_string()),
    ];
    for (title, value) in settings(topic, Feature::General) {
        match title {
            "retention" => facts.push((title, retention(topic))),
            // Released lines keep their places.
            "largest batch" => facts.extend([(title, value), ("created", created(topic))]),
            _ => facts.push((title, value)),
        }
    }
    facts.extend(table::facts(topic, state));
    facts.extend(tier::facts(topic));
    facts.extend(restore(topic).map(|it| ("restore", it)));
    facts.extend(
        topic
            .schema
            .iter()
            .flat_map(|it| schema::view::facts(it, stats)),
    );
    let partitions = match tier::has_tiers(topic) {
        true => partitions::<9>(topic, state, names),
        false => partitions::<7>(topic, state, names),
    };
    format!("{}\n{partitions}", pairs(&facts))
}

/// The lines of `topic describe` for the settings of a feature.
pub(super) fn settings(topic: &Topic, feature: Feature) -> Vec<(&'static str, String)> {
    let mut settings = Vec::from_iter(SETTINGS.iter().filter(|it| it.feature == feature));
    if feature != Feature::General {
        settings.sort_by_key(|it| (it.kind != Kind::Switch, it.key));
    }
    let text = |it: &Setting| match (it.kind, it.value(&config(topic))) {
        (Kind::Switch, value) => (value != 0).to_string(),
        (Kind::Size(_) | Kind::SizeLimit, bytes) => bytes_or_unlimited(Some(bytes)),
        (Kind::Age | Kind::Period | Kind::Window | Kind::AgeLimit, ms) => duration::human(ms),
    };
    settings.iter().map(|it| (it.title, text(it))).collect()
}

/// The table of partitions with its first `N` columns.
fn partitions<const N: usize>(
    topic: &Topic,
    state: &[TablePartition],
    names: &NodeNames,
) -> String {
    let titles = [
        "PARTITION",
        "LEADER",
        "REPLICAS",
        "START",
        "END",
        "RECORDS",
        "SIZE",
        "LOCAL-START",
        "UPLOADED-END",
    ];
    let mut table = Table::new::<N>(array::from_fn(|at| titles[at]));
    for partition in &topic.partitions {
        let counted = state.get(partition.partition as usize);
        // Without holes, the count should fit the offsets that are shown.
        let records = match counted.filter(|it| it.compacted_offset > it.log_start_offset) {
            Some(it) => Some(table::records(it)),
            None if counted.is_none() && config(topic).compact() => None,
            None => offsets(partition),
        };
        let cells = cells(partition, records, names);
        table.row::<N>(array::from_fn(|at| cells[at].clone()));
    }
    table.render()
}

fn config(topic: &Topic) -> TopicConfig {
    topic.config.unwrap_or_default()
}

pub(super) fn restore_state(topic: &Topic) -> Option<RestoreState> {
    topic.restore.map(|it| it.state())
}

fn restore(topic: &Topic) -> Option<String> {
    Some(match restore_state(topic)? {
        RestoreState::Restoring => "not finished, so clients are refused".to_owned(),
        RestoreState::Held => format!(
            "retention is held until `kelda topic release {}`",
            topic.name
        ),
        other => other.to_string(),
    })
}

/// One word, since scripts split the table at spaces.
fn retention(topic: &Topic) -> String {
    let setting = retention_setting(topic);
    match restore_state(topic) {
        Some(state @ (RestoreState::Restoring | RestoreState::Held)) => {
            format!("{setting},{state}")
        }
        _ => setting,
    }
}

fn retention_setting(topic: &Topic) -> String {
    // It holds no records, so its setting has no effect.
    if [GROUPS_TOPIC, TRANSACTIONS_TOPIC].contains(&topic.name.as_str()) {
        return "none".to_owned();
    }
    if config(topic).keep_until_settled() {
        return "until-settled".to_owned();
    }
    let retention_ms = config(topic).retention_ms;
    retention_ms.map(duration::human).unwrap_or_default()
}

fn created(topic: &Topic) -> String {
    let time = topic.create_time.map(|time| time.to_string());
    time.unwrap_or_default()
}

fn offsets(partition: &PartitionInfo) -> Option<i64> {
    let end_offset = partition.end_offset?;
    Some(end_offset.saturating_sub(partition.log_start_offset?))
}

fn cells(partition: &PartitionInfo, records: Option<i64>, names: &NodeNames) -> [String; 9] {
    let replicas = partition.replicas.iter();
    let replicas = replicas.map(|replica| match trouble(replica) {
        none if none.is_empty() => names.name(replica.node_id),
        trouble => format!("{} ({trouble})", names.name(replica.node_id)),
    });
    let replicas: Vec<String> = replicas.collect();
    let unknown = || "-".to_owned();
    let number = |number: Option<i64>| number.map_or_else(unknown, |it| it.to_string());
    [
        partition.partition.to_string(),
        names.name_or_none(partition.leader_id),
        replicas.join(","),
        number(partition.log_start_offset),
        number(partition.end_offset),
        number(records),
        partition.size_bytes.map_or_else(unknown, size::human),
        number(partition.tier.map(|it| it.local_start_offset)),
        number(partition.tier.map(|it| it.uploaded_end_offset)),
    ]
}

/// Topics in one table.
pub(super) fn table(topics: &[Topic]) -> String {
    let mut table = Table::new([
        "NAME",
        "PARTITIONS",
        "REPLICATION",
        "RETENTION",
        "RETENTION-BYTES",
        "CREATED",
        "TABLE",
    ]);
    for topic in topics {
        table.row([
            topic.name.clone(),
            topic.partition_count.to_string(),
            topic.replication_factor.to_string(),
            retention(topic),
            bytes_or_unlimited(config(topic).retention_bytes),
            created(topic),
            table_kind(&config(topic)).to_owned(),
        ]);
    }
    table.render()
}

fn table_kind(config: &TopicConfig) -> &'static str {
    match (config.compact(), config.key_index()) {
        (true, true) => "compact,key-index",
        (true, false) => "compact",
        (false, true) => "key-index",
        (false, false) => "-",
    }
}

fn bytes_or_unlimited(bytes: Option<i64>) -> String {
    match bytes {
        None => String::new(),
        Some(bytes) if bytes < 0 => "unlimited".to_owned(),
        Some(bytes) => size::human(bytes),
    }
}

#[cfg(test)]
mod tests {
    use kelda_proto::v1::{Node, Replica, ReplicaState};

    use super::*;

    fn topic() -> Topic {
        let replica = |node_id, state: ReplicaState| Replica {
            node_id,
            state: state.into(),
            ..Default::default()
        };
        Topic {
            name: "orders".to_owned(),
            id: 4,
            partition_count: 1,
            replication_factor: 1,
            config: Some(TopicConfig {
                retention_ms: Some(604_800_000),
                retention_bytes: Some(-1),
                ..Default::default()
            }),
            create_time: Some(prost_types::Timestamp {
                seconds: 1_000_000_000,
                nanos: 5_000_000,
            }),
            partitions: vec![PartitionInfo {
                partition: 0,
                leader_id: Some(1),
                replicas: vec![
                    replica(1, ReplicaState::InSync),
                    replica(2, ReplicaState::Damaged),
                ],
                log_start_offset: Some(10),
                end_offset: Some(30),
                size_bytes: Some(2048),
                tier: None,
            }],
            ..Default::default()
        }
    }

    #[test]
    fn a_description_has_the_configuration_and_the_partitions() {
        let nodes = [(1, "b"), (2, "a")].map(|(id, name)| Node {
            id,
            name: name.to_owned(),
            ..Node::default()
        });
        let text = description(&topic(), None, &[], &NodeNames::of(&nodes));
        assert!(text.contains("retention:           7d\n"), "{text}");
        assert!(text.contains("retention bytes:     unlimited\n"), "{text}");
        assert!(
            text.contains("created:             2001-09-09T01:46:40.005Z\n"),
            "{text}"
        );
        assert!(
            text.ends_with(
                "0           b        b,a (damaged)   10      30    20        2.00 KiB\n"
            ),
            "{text}"
        );
    }

    #[test]
    fn json_has_the_names_of_the_messages() {
        let json = serde_json::to_value(topic()).expect("serialisable");
        assert_eq!(json["config"]["retention_ms"], 604_800_000);
        assert_eq!(json["partitions"][0]["end_offset"], 30);
        assert_eq!(json["partitions"][0]["replicas"][1]["state"], "damaged");
        assert_eq!(json["create_time"], "2001-09-09T01:46:40.005Z");
    }
}
