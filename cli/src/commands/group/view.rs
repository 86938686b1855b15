//! How consumer groups are shown.

use kelda_proto::v1::{
    ConsumerGroup, DescribeGroupResponse, GroupCounts, GroupMember, GroupMode, GroupPartition,
    GroupStall, GroupTopics, KafkaGroup,
};

use super::list::Row;
use crate::{
    commands::node_names::NodeNames,
    output::{Table, counted, or_dash, pairs},
    parse::duration::human,
};

/// Consumer groups in one table.
pub(super) fn table(rows: &[Row]) -> String {
    let has_stalls = rows.iter().any(|it| !it.stalls.is_empty());
    let why = if has_stalls { "WHY" } else { "" };
    let mut table = Table::new(["NAME", "MODE", "STATE", "MEMBERS", "TOPICS", "LAG", why]);
    for row in rows {
        let (group, lag_records) = (&row.group, row.lag_records);
        table.row([
            group.name.clone(),
            mode(group),
            state(group, &row.stalls),
            group.member_count.to_string(),
            topics(group, &[]),
            lag_records.map_or_else(|| "unknown".to_owned(), |it| it.to_string()),
            match &row.stalls[..] {
                [] => String::new(),
                [only] => only.message.clone(),
                [first, others @ ..] => format!("{} (and {} more)", first.message, others.len()),
            },
        ]);
    }
    table.render()
}

/// Everything that is known about a consumer group. The topics in `missing` do not exist.
pub(super) fn description(
    described: &DescribeGroupResponse,
    missing: &[&str],
    names: &NodeNames,
) -> String {
    let group = described.group.clone().unwrap_or_default();
    let counts = described.counts.unwrap_or_default();
    let config = group.config.unwrap_or_default();
    let mut facts = vec![
        ("consumer group", group.name.clone()),
        ("mode", mode(&group)),
        ("state", state(&group, &described.stalls)),
        ("topics", topics(&group, missing)),
        ("epoch", described.epoch.to_string()),
        ("coordinator", names.name(described.coordinator_id)),
    ];
    let partitions = if group.mode() == GroupMode::Log {
        facts.extend(group.kafka.as_ref().map(|it| ("kafka", kafka(it))));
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
        ]);
        facts.extend(super::pacing::facts(&group));
        queue_partitions(&described.partitions)
    };
    facts.push(("total skipped", counts.skipped.to_string()));
    facts.push(("total dropped", counts.dropped.to_string()));
    if group.skip_damaged || counts.damaged > 0 {
        facts.push(("skip damaged", group.skip_damaged.to_string()));
        facts.push(("total damaged", counts.damaged.to_string()));
    }
    if !group.filter.is_empty() || counts.filtered > 0 {
        facts.push(("filter", or_dash(&group.filter)));
        facts.push(("total filtered", counts.filtered.to_string()));
    }
    facts.extend(declared(&group).map(|names| ("declared", names)));
    if group.mode() != GroupMode::Log {
        facts.push(("redelivered after", causes(&counts)));
    }
    if counts.skipped > 0 {
        let lost = counted(counts.skipped, "unprocessed record");
        facts.push(("lost", format!("retention or a trim deleted {lost}")));
    }
    if described.has_hidden_topics {
        let is_count = |name: &str| name.starts_with("total ") || name == "redelivered after";
        facts.retain(|(name, _)| *name == "total rebalances" || !is_count(name));
        let why = "hidden, since you may not describe all its topics";
        facts.push(("totals", why.to_owned()));
    }
    facts.extend(hindrances(described));
    [
        pairs(&facts),
        members(&described.members, names),
        partitions,
    ]
    .join("\n")
}

/// How Kafka's clients use a consumer group.
fn kafka(group: &KafkaGroup) -> String {
    format!(
        "{}, generation {}, protocol type {}, assignor {}",
        group.state,
        group.generation,
        or_dash(&group.protocol_type),
        or_dash(&group.protocol)
    )
}

/// The stalls, and the throttles that say something else.
fn hindrances(described: &DescribeGroupResponse) -> impl Iterator<Item = (&'static str, String)> {
    let stalls = &described.stalls;
    let throttles = described.throttles.iter();
    let others = throttles.filter(|it| stalls.iter().all(|stall| stall.message != it.message));
    let stalled = stalls.iter().map(|it| ("stalled", it.message.clone()));
    stalled.chain(others.map(|it| ("held back", it.message.clone())))
}

/// How long the oldest record has waited, in seconds.
pub(super) fn age(lag_ms: Option<i64>) -> String {
    lag_ms.map_or_else(|| "unknown".to_owned(), |ms| human(ms.max(0) / 1000 * 1000))
}

/// The settings that no member changes, as `--undeclare` names them.
fn declared(group: &ConsumerGroup) -> Option<String> {
    let is_declared = |field: &str| group.declared.iter().any(|it| it == field);
    let declared = super::queue::SETTINGS.iter().filter(|it| is_declared(it.1));
    let names = Vec::from_iter(declared.map(|it| it.0));
    (!names.is_empty()).then(|| names.join(", "))
}

fn causes(counts: &GroupCounts) -> String {
    format!(
        "nacked {}, lease_expired {}, member_lost {}, released {}, redriven {}",
        counts.redeliveries_nacked,
        counts.redeliveries_lease_expired,
        counts.redeliveries_member_lost,
        counts.redeliveries_released,
        counts.redeliveries_redriven
    )
}

fn members(members: &[GroupMember], names: &NodeNames) -> String {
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
        "TOPICS",
    ]);
    for member in members {
        let kind = if member.is_static { " (static)" } else { "" };
        table.row([
            format!("{}{kind}", member.member_id),
            member.state().to_string(),
            or_dash(&member.client_address),
            or_dash(&member.client_version),
            names.name(member.node_id),
            member.partition_count.to_string(),
            member.leased_records.to_string(),
            member
                .topics
                .clone()
                .map_or_else(|| "*".to_owned(), |it| selection(it, &[])),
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
        "LOST",
    ]);
    for it in partitions {
        let [topic, partition, offset, end, lag, age] = position(it);
        let owner = or_dash(&it.member_id) + if it.revoking { " (revoking)" } else { "" };
        table.row([
            topic,
            partition,
            offset,
            end,
            lag,
            age,
            owner,
            it.lost_records.to_string(),
        ]);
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
        "LOST",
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
            it.lost_records.to_string(),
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
pub(super) fn mode(group: &ConsumerGroup) -> String {
    group.mode().to_string().replace('_', "-")
}

fn state(group: &ConsumerGroup, stalls: &[GroupStall]) -> String {
    let state = match (group.paused, group.member_count) {
        _ if !stalls.is_empty() => "stalled",
        (true, _) => "paused",
        (false, 0) => "no-members",
        (false, _) => "active",
    };
    state.to_owned()
}

fn topics(group: &ConsumerGroup, missing: &[&str]) -> String {
    let mut topics = group.topics.clone().unwrap_or_default();
    if let Some(kafka) = &group.kafka {
        topics.names.extend_from_slice(&kafka.topics);
    }
    for name in &mut topics.names {
        if missing.contains(&name.as_str()) {
            name.push_str(" (does not exist)");
        }
    }
    selection(topics, &group.added_prefixes)
}

fn selection(mut topics: GroupTopics, added_prefixes: &[String]) -> String {
    let prefixes = [&topics.prefix].into_iter().chain(added_prefixes);
    topics.names.extend(
        prefixes
            .filter(|it| !it.is_empty())
            .map(|it| format!("{it}*")),
    );
    or_dash(&topics.names.join(","))
}
