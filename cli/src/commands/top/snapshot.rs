//! The figures of one moment, summed up over the nodes that answer. The help of the command explains the fields.

use std::collections::BTreeMap;

use kelda_proto::v1::{GetStatusResponse, Node};
use serde::Serialize;

use super::sources::{Answer, Sources};
use crate::parse::metrics::Metrics;

/// The state of a node that has nothing to report.
pub(super) const READY: &str = "ready";
/// The label of the topics beyond `--metrics-topics-max`.
const OTHER_TOPICS: &str = "(other)";

#[derive(Debug, Serialize)]
pub(super) struct Snapshot {
    pub(super) topic_count: i32,
    pub(super) partition_count: i32,
    pub(super) leaderless_partition_count: i32,
    pub(super) under_replicated_partition_count: u64,
    pub(super) per_second: Traffic,
    /// By name.
    pub(super) nodes: Vec<NodeFigures>,
    /// The busiest first.
    pub(super) topics: Vec<TopicFigures>,
}

#[derive(Debug, Serialize)]
pub(super) struct NodeFigures {
    pub(super) id: u64,
    pub(super) name: String,
    pub(super) state: &'static str,
    /// Why the node's own figures are missing.
    pub(super) problem: Option<String>,
    pub(super) leads_catalog: bool,
    pub(super) leader_count: Option<i32>,
    pub(super) per_second: Option<Traffic>,
    pub(super) lag_entries: u64,
    pub(super) throttled_streams: Option<f64>,
    pub(super) refused_calls_per_second: Option<f64>,
    pub(super) cpu_cores: Option<f64>,
    pub(super) memory_bytes: Option<i64>,
    pub(super) used_bytes: Option<i64>,
    pub(super) free_bytes: Option<i64>,
}

#[derive(Debug, Serialize)]
pub(super) struct TopicFigures {
    pub(super) name: String,
    pub(super) per_second: Traffic,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize)]
pub(super) struct Traffic {
    pub(super) records_in: f64,
    pub(super) records_out: f64,
    pub(super) bytes_in: f64,
    pub(super) bytes_out: f64,
}

impl Snapshot {
    pub(super) fn of(sources: &Sources) -> Self {
        let answers = sources.nodes.iter().filter_map(|it| sources.answer(it));
        let answers: Vec<&Answer> = answers.collect();
        let nodes = sources.nodes.iter().map(|it| node(it, sources, &answers));
        let mut nodes: Vec<NodeFigures> = nodes.collect();
        nodes.sort_by(|one, other| one.name.cmp(&other.name));
        let topics = topics(answers.iter().filter_map(|it| it.rates.as_ref()));
        let pages = answers.iter().map(|it| &it.reading.metrics);
        let under_replicated = pages.filter_map(|it| it.sum("kelda_under_replicated_partitions"));
        Self {
            topic_count: sources.status.topic_count,
            partition_count: sources.status.partition_count,
            leaderless_partition_count: sources.status.leaderless_partition_count,
            under_replicated_partition_count: under_replicated.sum::<f64>() as u64,
            per_second: total(&topics),
            nodes,
            topics,
        }
    }
}

impl Traffic {
    /// Records in both directions.
    pub(super) fn records(self) -> f64 {
        self.records_in + self.records_out
    }
}

fn node(node: &Node, sources: &Sources, answers: &[&Answer]) -> NodeFigures {
    let answer = sources.answer(node);
    let status = answer.map(|it| &it.reading.status);
    let storage = status.and_then(|it| it.storage);
    let rates = answer.and_then(|it| it.rates.as_ref());
    let memory = answer.and_then(|it| it.reading.metrics.sum("process_resident_memory_bytes"));
    // Leaders measure it, so it is known of a dead node too.
    let lags = answers
        .iter()
        .flat_map(|it| it.reading.metrics.series("kelda_replica_lag_entries"))
        .filter(|(labels, _)| labels.get("peer") == Some(node.name.as_str()));
    NodeFigures {
        id: node.id,
        name: node.name.clone(),
        state: state(node, status),
        problem: answer.is_none().then(|| sources.problem(node)),
        leads_catalog: sources.status.catalog_leader_id == Some(node.id),
        leader_count: status.and_then(|it| Some(it.node.as_ref()?.leader_count)),
        per_second: rates.map(|rates| total(&topics([rates]))),
        lag_entries: lags.map(|(_, entries)| entries).sum::<f64>() as u64,
        throttled_streams: rates.and_then(|it| it.sum("kelda_throttled_seconds_total")),
        refused_calls_per_second: rates.and_then(|it| it.sum("kelda_throttled_calls_total")),
        cpu_cores: rates.and_then(|it| it.sum("process_cpu_seconds_total")),
        memory_bytes: memory.map(|bytes| bytes as i64),
        used_bytes: storage.map(|it| it.used_bytes),
        free_bytes: storage.and_then(|it| it.free_bytes),
    }
}

fn state(node: &Node, status: Option<&GetStatusResponse>) -> &'static str {
    match status {
        None if node.alive => "no answer",
        None => "silent",
        Some(status) if !status.ready => "not ready",
        Some(status) if status.storage.is_some_and(|it| !it.writable) => "disk full",
        Some(_) if node.draining => "draining",
        Some(_) => READY,
    }
}

/// From the series by topic: unlike `kelda_produce_records_total`, they count a forwarded record only once.
fn topics<'a>(rates: impl IntoIterator<Item = &'a Metrics>) -> Vec<TopicFigures> {
    const RECORDS: &str = "kelda_topic_records_total";
    const BYTES: &str = "kelda_topic_bytes_total";
    let mut topics = BTreeMap::<&str, Traffic>::new();
    for rates in rates {
        for name in [RECORDS, BYTES] {
            for (labels, rate) in rates.series(name) {
                let topic = labels.get("topic").unwrap_or(OTHER_TOPICS);
                let traffic = topics.entry(topic).or_default();
                match (name, labels.get("direction")) {
                    (RECORDS, Some("in")) => traffic.records_in += rate,
                    (RECORDS, Some("out")) => traffic.records_out += rate,
                    (BYTES, Some("in")) => traffic.bytes_in += rate,
                    (BYTES, Some("out")) => traffic.bytes_out += rate,
                    _ => {}
                }
            }
        }
    }
    topics.retain(|name, traffic| *name != OTHER_TOPICS || *traffic != Traffic::default());
    let mut topics = Vec::from_iter(topics);
    topics.sort_by(|(_, one), (_, other)| other.records().total_cmp(&one.records()));
    let topics = topics.into_iter().map(|(name, per_second)| TopicFigures {
        name: name.to_owned(),
        per_second,
    });
    topics.collect()
}

fn total(topics: &[TopicFigures]) -> Traffic {
    let each = topics.iter().map(|it| it.per_second);
    each.fold(Traffic::default(), |sum, it| Traffic {
        records_in: sum.records_in + it.records_in,
        records_out: sum.records_out + it.records_out,
        bytes_in: sum.bytes_in + it.bytes_in,
        bytes_out: sum.bytes_out + it.bytes_out,
    })
}
