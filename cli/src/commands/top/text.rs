//! A snapshot as words and short numbers, the same for the screen and for plain output.

use super::snapshot::{NodeFigures, READY, Snapshot, TopicFigures};
use crate::{
    output::{Table, counted},
    parse::size,
    printable::printable,
};

pub(super) const NODE_HEADINGS: [&str; 12] = [
    "NODE", "STATE", "LEADS", "IN/s", "OUT/s", "LAG", "WAIT", "REF/s", "CPU", "MEM", "DISK", "FREE",
];
pub(super) const TOPIC_HEADINGS: [&str; 5] = ["TOPIC", "IN/s", "OUT/s", "IN B/s", "OUT B/s"];

/// The whole snapshot, without sparklines.
pub(super) fn plain(snapshot: &Snapshot) -> String {
    let mut nodes = Table::new(NODE_HEADINGS);
    for node in &snapshot.nodes {
        nodes.row(node_row(node));
    }
    let mut topics = Table::new(TOPIC_HEADINGS);
    for topic in &snapshot.topics {
        topics.row(topic_row(topic));
    }
    let mut lines = vec![cluster(snapshot), partitions(snapshot)];
    lines.extend(traffic(snapshot));
    lines.extend([String::new(), nodes.render(), topics.render()]);
    lines.extend(problems(snapshot));
    lines.join("\n")
}

pub(super) fn cluster(snapshot: &Snapshot) -> String {
    let ready = snapshot.nodes.iter().filter(|it| it.state == READY);
    let nodes = counted(snapshot.nodes.len(), "node");
    let topics = counted(snapshot.topic_count, "topic");
    format!("{} of {nodes} ready, {topics}", ready.count())
}

pub(super) fn partitions(snapshot: &Snapshot) -> String {
    if snapshot.nodes.iter().all(|it| it.problem.is_some()) {
        return "no node answers".to_owned();
    }
    format!(
        "{}: {} without a leader, {} under-replicated",
        counted(snapshot.partition_count, "partition"),
        snapshot.leaderless_partition_count,
        snapshot.under_replicated_partition_count
    )
}

/// In, then out.
pub(super) fn traffic(snapshot: &Snapshot) -> [String; 2] {
    let all = snapshot.per_second;
    let line = |direction: &str, records: f64, bytes: f64| {
        let (records, bytes) = (count(records), size::human(bytes as i64));
        format!("{direction} {records} records/s, {bytes}/s")
    };
    [
        line("in", all.records_in, all.bytes_in),
        line("out", all.records_out, all.bytes_out),
    ]
}

/// A line for each node without figures.
pub(super) fn problems(snapshot: &Snapshot) -> impl Iterator<Item = String> {
    snapshot.nodes.iter().filter_map(|node| {
        let line = format!("{}: {}", node.name, node.problem.as_ref()?);
        Some(printable(&line).into_owned())
    })
}

pub(super) fn node_row(node: &NodeFigures) -> [String; 12] {
    let mark = if node.leads_catalog { "*" } else { "" };
    let cells = [
        Some(format!("{}{mark}", printable(&node.name))),
        Some(node.state.to_owned()),
        node.leader_count.map(|it| count(it.into())),
        node.per_second.map(|it| count(it.records_in)),
        node.per_second.map(|it| count(it.records_out)),
        Some(count(node.lag_entries as f64)),
        node.throttled_streams.map(count),
        node.refused_calls_per_second.map(count),
        node.cpu_cores.map(|it| format!("{:.0}%", it * 100.0)),
        node.memory_bytes.map(|it| bytes(it as f64)),
        node.used_bytes.map(|it| bytes(it as f64)),
        node.free_bytes.map(|it| bytes(it as f64)),
    ];
    cells.map(|cell| cell.unwrap_or_else(|| "-".to_owned()))
}

pub(super) fn topic_row(topic: &TopicFigures) -> [String; 5] {
    [
        printable(&topic.name).into_owned(),
        count(topic.per_second.records_in),
        count(topic.per_second.records_out),
        bytes(topic.per_second.bytes_in),
        bytes(topic.per_second.bytes_out),
    ]
}

fn count(value: f64) -> String {
    short(value, 1000.0, ["", "k", "M", "G", "T", "P", "E"])
}

fn bytes(value: f64) -> String {
    short(value, 1024.0, ["", "Ki", "Mi", "Gi", "Ti", "Pi", "Ei"])
}

/// At most three characters and a unit.
fn short(mut value: f64, step: f64, units: [&str; 7]) -> String {
    let mut unit = 0;
    while value >= 999.5 && unit + 1 < units.len() {
        value /= step;
        unit += 1;
    }
    let decimals = usize::from(value < 9.95 && (unit > 0 || value.fract() > 0.0));
    format!("{value:.decimals$}{}", units[unit])
}

#[cfg(test)]
mod tests {
    use kelda_server::config::number::whole;
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn flags_take_the_short_numbers(value in 0..1_u64 << 48, shift in 0..48) {
            let value = (value >> shift) as f64;
            let is_near = |read: f64| (read - value).abs() <= value * 0.051;
            prop_assert!(whole(&count(value)).is_ok_and(|it| is_near(it as f64)));
            prop_assert!(size::size(&bytes(value)).is_ok_and(|it| is_near(it as f64)));
        }
    }

    #[test]
    fn numbers_fit_their_columns() {
        let counts = [0.0, 0.42, 7.0, 9.96, 999.4, 999.6, 12_345.0, 2.5e6].map(count);
        assert_eq!(
            counts,
            ["0", "0.4", "7", "10", "999", "1.0k", "12k", "2.5M"]
        );
        let sizes = [512.0, 1023.0, 524_288.0, i64::MAX as f64].map(bytes);
        assert_eq!(sizes, ["512", "1.0Ki", "512Ki", "8.0Ei"]);
    }
}
