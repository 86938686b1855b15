//! How consumer groups are shown.

use kelda_proto::v1::{
    ConsumerGroup, DescribeGroupResponse, GroupMember, GroupMode, GroupPartition,
};

use crate::{
    output::{Table, pairs},
    parse::duration::human,
};

/// Consumer groups in one table.
pub(super) fn table(groups: &[ConsumerGroup]) -> String {
    let mut table = Table::new(["NAME", "MODE", "STATE", "MEMBERS", "TOPICS"]);
    for group in groups {
        table.row([
            group.name.clone(),
            mode(group),
            state(group),
            group.member_count.to_string(),
            topics(group, &[]),
        ]);
    }
    table.render()
}

/// Everything that is known about a consumer group. The topics in `missing` do not exist.
pub(super) fn description(described: &DescribeGroupResponse, missing: &[&str]) -> String {
    let group = described.group.clone().unwrap_or_default();
    let counts = described.counts.unwrap_or_default();
    let config = group.config.unwrap_or_default();
    let mut facts = vec![
        ("consumer group", group.name.clone()),
        ("mode", mode(&group)),
        ("state", state(&group)),
        ("topics", topics(&group, missing)),
        ("epoch", described.epoch.to_string()),
        ("coordinator", format!("node {}", described.coordinator_id)),
    ];
    let partitions = if group.mode() == GroupMode::Log {
        facts.push(("total rebalances", counts.rebalances.to_string()));
        log_partitions(&described.partitions)
    } else {
        let breaker = config.breaker_percent();
        let never = if breaker == 100 { " (never)" } else { "" };
        facts.extend([
            ("lease", human(config.lease_ms().into())),
            ("attempts max", config.attempts_max().to_string()),
            ("retry delay", human(config.retry_delay_ms().into())),
            ("retry delay max", human(config.retry_delay_ms_max().into())),
            ("window records", config.window_records().to_string()),
            ("breaker percent", format!("{breaker}{never}")),
            ("total acked", counts.acked.to_string()),
            ("total redeliveries", counts.redeliveries.to_string()),
            ("total dead letters", counts.dead_letters.to_string()),
            ("total expired", counts.expired.to_string()),
            ("total skipped", counts.skipped.to_string()),
        ]);
        queue_partitions(&described.partitions)
    };
    let throttles = described.throttles.iter();
    facts.extend(throttles.map(|it| ("held back", it.message.clone())));
    [pairs(&facts), members(&described.members), partitions].join("\n")
}

/// How long the oldest record has waited, in seconds.
pub(super) fn age(lag_ms: Option<i64>) -> String {
    lag_ms.map_or_else(|| "unknown".to_owned(), |ms| human(ms.max(0) / 1000 * 1000))
}

fn members(members: &[GroupMember]) -> String {
    if members.is_empty() {
        return "no members\n".to_owned();
    }
    let mut table = Table::new([
        "MEMBER",
        "STATE",
        "ADDRESS",
        "CLIENT",
        "NODE",
        "PARTITIONS",
        "LEASED",
    ]);
    for member in members {
        let kind = if member.is_static { " (static)" } else { "" };
        table.row([
            format!("{}{kind}", member.member_id),
            member.state().to_string(),
            or_dash(&member.client_address),
            or_dash(&member.client_version),
            member.node_id.to_string(),
            member.partition_count.to_string(),
            member.leased_records.to_string(),
        ]);
    }
    table.render()
}

fn log_partitions(partitions: &[GroupPartition]) -> String {
    let mut table = Table::new([
        "TOPIC",
        "PARTITION",
        "COMMITTED",
        "END",
        "LAG",
        "AGE",
        "MEMBER",
    ]);
    for it in partitions {
        let [topic, partition, offset, end, lag, age] = position(it);
        let owner = or_dash(&it.member_id) + if it.revoking { " (revoking)" } else { "" };
        table.row([topic, partition, offset, end, lag, age, owner]);
    }
    table.render()
}

fn queue_partitions(partitions: &[GroupPartition]) -> String {
    let mut table = Table::new([
        "TOPIC",
        "PARTITION",
        "OLDEST",
        "END",
        "LAG",
        "AGE",
        "LEASED",
        "DELAYED",
        "SCHEDULED",
        "BLOCKED",
    ]);
    for it in partitions {
        let [topic, partition, offset, end, lag, age] = position(it);
        table.row([
            topic,
            partition,
            offset,
            end,
            lag,
            age,
            it.leased_records.to_string(),
            it.delayed_records.to_string(),
            it.scheduled_records.to_string(),
            it.blocked_records.to_string(),
        ]);
    }
    table.render()
}

fn position(partition: &GroupPartition) -> [String; 6] {
    let position = partition.position.clone().unwrap_or_default();
    [
        position.topic,
        position.partition.to_string(),
        position.offset.to_string(),
        position.end_offset.to_string(),
        position.lag_records.to_string(),
        age(position.lag_ms),
    ]
}

/// The mode as `--mode` spells it.
fn mode(group: &ConsumerGroup) -> String {
    group.mode().to_string().replace('_', "-")
}

fn state(group: &ConsumerGroup) -> String {
    let state = match (group.paused, group.member_count) {
        (true, _) => "paused",
        (false, 0) => "no-members",
        (false, _) => "active",
    };
    state.to_owned()
}

fn topics(group: &ConsumerGroup, missing: &[&str]) -> String {
    let mut topics = group.topics.clone().unwrap_or_default();
    for name in &mut topics.names {
        if missing.contains(&name.as_str()) {
            name.push_str(" (does not exist)");
        }
    }
    if !topics.prefix.is_empty() {
        topics.names.push(topics.prefix + "*");
    }
    or_dash(&topics.names.join(","))
}

fn or_dash(text: &str) -> String {
    if text.is_empty() { "-" } else { text }.to_owned()
}
