//! The last minutes of nodes and topics, as samples. Each node counts its own work, and the node that is called adds it up.
//! `groups.rs` has the consumer groups, and `lag.rs` their lag.

mod groups;
mod lag;

use std::{collections::BTreeSet, ops::Range, sync::Arc};

pub(super) use groups::{TableHistory, failing_groups, hide_counts, hide_details};
use kelda_machine::catalog::Topic;
use kelda_proto::{
    internal::v1::{MeasureRequest, MeasuredHistory, MeasuredSeries},
    v1,
};
use kelda_telemetry::{
    clock,
    history::{NODE_COUNTS, Past, STEP_MS, STEPS, step_of, steps_within},
};
use kelda_types::NodeId;

use super::{Stats, gather::Gathered};
use crate::consumer_groups::{GroupPast, coordinated_histories};

/// Records and bytes that were appended, and records that were deleted.
pub(super) type TopicPast = Past<3>;

/// The time of a sample.
struct Span {
    ages: Range<usize>,
    time_ms: i64,
    duration_ms: i32,
}

impl Span {
    /// From now back over so many steps. It counts as one step at least, or a few records would make a high rate.
    fn last(steps: usize, now_ms: i64) -> Self {
        let duration_ms = (steps as i64 - 1) * STEP_MS + now_ms.rem_euclid(STEP_MS);
        Self {
            ages: 0..steps,
            time_ms: now_ms,
            duration_ms: duration_ms.max(STEP_MS) as i32,
        }
    }

    /// Those of so many known steps, oldest first. The present step may just have begun, so it joins the one before.
    fn all(known: usize, now_ms: i64) -> impl Iterator<Item = Self> {
        let whole = (2..known).rev().map(move |age| Self {
            ages: age..age + 1,
            time_ms: (step_of(now_ms) - age as i64 + 1) * STEP_MS,
            duration_ms: STEP_MS as i32,
        });
        whole.chain((known > 0).then(|| Self::last(known.min(2), now_ms)))
    }
}

impl Stats {
    /// The time that most nodes agree on.
    pub(super) fn now_ms(&self) -> i64 {
        self.raft_groups.peers().clocks().now_ms()
    }

    /// Frees the histories of quiet topics, until the broker ends.
    pub(crate) async fn expire_histories(self: Arc<Self>) {
        let topics = self.metrics.topic_histories();
        topics.expire(|| self.now_ms()).await;
    }

    /// Answers for this node.
    pub(super) fn history_here(&self, request: &MeasureRequest) -> Option<MeasuredHistory> {
        let (time_ms, catalog) = (request.history_time_ms?, self.catalog.view());
        // The counters of a node go by its own clock.
        let ahead_ms = step_of(clock::now_ms() - self.now_ms() + STEP_MS / 2) * STEP_MS;
        let own = || to_wire(&self.metrics.past(time_ms.saturating_add(ahead_ms)));
        let topics = request.topics.iter().filter_map(|name| {
            let id = catalog.topic(name)?.id.0;
            let past = self.metrics.topic_histories().read(id, time_ms);
            Some((id, to_wire(&past)))
        });
        Some(MeasuredHistory {
            node_id: self.raft_groups.node().0,
            node: request.node.then(own),
            topics: topics.collect(),
        })
    }

    /// The sum of a series over some nodes. One that has sent none may have counted until it fell silent.
    fn sum_over<const N: usize>(
        &self,
        nodes: impl IntoIterator<Item = NodeId>,
        found: &Gathered,
        now_ms: i64,
        series: impl Fn(&MeasuredHistory) -> Option<&MeasuredSeries>,
    ) -> Past<N> {
        let mut sum = Past {
            known: STEPS,
            rows: Vec::new(),
        };
        for node in nodes {
            if let Some(series) = found.histories.get(&node.0).and_then(&series) {
                sum.add(&from_wire(series));
            } else if self.raft_groups.is_lost(node) {
                let silent = steps_within(self.raft_groups.silence(node), now_ms);
                sum.known = sum.known.min(silent - 1);
            } else {
                sum.known = 0;
            }
        }
        sum
    }

    /// Each node with a replica has counted what it did as a leader. So has one that has given its replica up.
    pub(super) fn topic_past(&self, topic: &Topic, found: &Gathered, now_ms: i64) -> TopicPast {
        let replicas = topic.partitions.iter().flat_map(|it| &it.replicas);
        let mut nodes: BTreeSet<NodeId> = replicas.copied().collect();
        let id = topic.id.0;
        for history in found.histories.values() {
            if history
                .topics
                .get(&id)
                .is_some_and(|it| !it.counts.is_empty())
            {
                nodes.insert(NodeId(history.node_id));
            }
        }
        self.sum_over(nodes, found, now_ms, |it| it.topics.get(&id))
    }

    /// Those of consumer groups of this node, each given with the number of its table.
    pub(super) fn group_pasts<'a>(
        &self,
        groups: impl Iterator<Item = (i32, &'a String)>,
        now_ms: i64,
    ) -> Vec<GroupPast> {
        let histories = coordinated_histories(&self.lookup);
        let pasts = groups.map(|(table, name)| Some(histories.get(&table)?.past(name, now_ms)));
        pasts.map(Option::unwrap_or_default).collect()
    }

    /// `time_ms` is that of the request to the nodes.
    pub(super) fn topic_history(
        &self,
        topic: &Topic,
        found: &Gathered,
        time_ms: Option<i64>,
    ) -> Vec<v1::TopicSample> {
        let Some(now_ms) = time_ms else {
            return Vec::new();
        };
        let past = self.topic_past(topic, found, now_ms);
        let sample = |span: Span| {
            let [produced_records, produced_bytes, _] = past.sum(span.ages);
            v1::TopicSample {
                time_ms: span.time_ms,
                duration_ms: span.duration_ms,
                produced_records,
                produced_bytes,
            }
        };
        Span::all(past.known, now_ms).map(sample).collect()
    }

    /// As [`Stats::topic_history`].
    pub(super) fn cluster_history(
        &self,
        found: &Gathered,
        time_ms: Option<i64>,
    ) -> Vec<v1::ClusterSample> {
        let Some(now_ms) = time_ms else {
            return Vec::new();
        };
        let nodes: Vec<NodeId> = self.catalog.view().nodes().map(|it| it.id).collect();
        let past: Past<NODE_COUNTS> = self.sum_over(nodes, found, now_ms, |it| it.node.as_ref());
        let has_all_tables = !self.lacks_tables(found);
        let sample = |span: Span| {
            let counts = past.sum(span.ages.clone());
            let lag = lag::total(
                found.tables.values(),
                step_of(now_ms) - span.ages.start as i64,
            );
            v1::ClusterSample {
                time_ms: span.time_ms,
                duration_ms: span.duration_ms,
                produced_records: counts[0],
                produced_bytes: counts[1],
                consumed_records: counts[2],
                consumed_bytes: counts[3],
                produce_latency_counts: counts[4..].to_vec(),
                lag_records: lag.filter(|_| has_all_tables),
            }
        };
        Span::all(past.known, now_ms).map(sample).collect()
    }
}

fn to_wire<const N: usize>(past: &Past<N>) -> MeasuredSeries {
    MeasuredSeries {
        known_steps: past.known as u32,
        counts: past.rows.as_flattened().to_vec(),
    }
}

fn from_wire<const N: usize>(series: &MeasuredSeries) -> Past<N> {
    let rows = series.counts.as_chunks().0.iter().take(STEPS);
    Past {
        known: series.known_steps as usize,
        rows: rows.copied().collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_sample_is_shorter_than_a_step_and_they_cover_the_known_steps() {
        let spans = |known| {
            let all = Span::all(known, 100_001);
            Vec::from_iter(all.map(|it| (it.ages, it.time_ms, it.duration_ms)))
        };
        assert_eq!(spans(0), []);
        assert_eq!(spans(1), [(0..1, 100_001, 5000)]);
        assert_eq!(
            spans(4),
            [
                (3..4, 90_000, 5000),
                (2..3, 95_000, 5000),
                (0..2, 100_001, 5001)
            ]
        );
    }
}
