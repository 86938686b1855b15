//! Figures for dashboards. The node that is called asks every node about the things that it leads, and adds the answers up.
//!
//! Only the lag within a base goes through the router or confirms a leader, because that wakes Raft groups. So for a moment two
//! nodes may answer for one partition, or none. Start reading at [`Stats::cluster`]; `lag.rs` measures the consumer groups.

mod gather;
mod history;
mod lag;
mod stalls;
mod validation;

use std::{cmp::Reverse, collections::BTreeSet, sync::Arc};

use gather::Gathered;
use kelda_consensus::{CatalogGroup, Groups};
use kelda_machine::{catalog::Topic, consumer_group::PartitionId};
use kelda_proto::{
    GROUPS_TOPIC,
    internal::v1::{MeasureRequest, TopicsOfGroup},
    v1,
};
use kelda_telemetry::Metrics;
use kelda_types::access::Resource;
use lag::Snapshot;
use tokio::{
    sync::{Notify, watch},
    time::Instant,
};

use super::{
    ConsumerGroups, NodeStatus, Proof, Resources, Visibility, contract::count,
    directory::lookup::TopicLookup, may,
};

/// Consumer groups that are named for one topic.
const TOPIC_GROUPS_MAX: usize = 20;

/// See the module.
pub struct Stats {
    catalog: CatalogGroup,
    raft_groups: Groups,
    lookup: Arc<TopicLookup>,
    status: Arc<NodeStatus>,
    consumer_groups: Arc<ConsumerGroups>,
    metrics: Arc<Metrics>,
    start_time_ms: i64,
    started: Instant,
    /// The consumer groups of this node, as they were measured last.
    snapshot: watch::Sender<Option<Arc<Snapshot>>>,
    snapshot_wanted: Notify,
}

impl Stats {
    pub(super) fn new(
        resources: &Resources,
        lookup: Arc<TopicLookup>,
        status: Arc<NodeStatus>,
        consumer_groups: Arc<ConsumerGroups>,
    ) -> Self {
        Self {
            catalog: resources.catalog.clone(),
            raft_groups: resources.raft_groups.clone(),
            lookup,
            status,
            consumer_groups,
            metrics: Arc::clone(&resources.metrics),
            start_time_ms: resources.start_time_ms,
            started: Instant::now(),
            snapshot: watch::Sender::default(),
            snapshot_wanted: Notify::new(),
        }
    }

    /// The counters of all nodes, and the totals of all consumer groups.
    pub async fn cluster(
        &self,
        proof: &Proof<may::DescribeCluster>,
        asked: v1::GetClusterStatsRequest,
    ) -> v1::GetClusterStatsResponse {
        let request = MeasureRequest {
            check_tier: asked.check_tier,
            history_time_ms: asked.with_history.then(|| self.now_ms()),
            failing: true,
            stalled: true,
            node: true,
            tables: true,
            ..MeasureRequest::default()
        };
        let found = self.gather(&request).await;
        let catalog = self.catalog.view();
        let mut sum = v1::GetClusterStatsResponse {
            groups_incomplete: self.lacks_tables(&found),
            failing_groups: history::failing_groups(&found, &proof.visibility()),
            history: self.cluster_history(&found, request.history_time_ms),
            nodes: found.nodes,
            missing_node_ids: found.missing_node_ids,
            topic_count: count(catalog.topic_count()),
            partition_count: count(catalog.partition_count()),
            ..v1::GetClusterStatsResponse::default()
        };
        stalls::add_up(&mut sum, &found.tables, &proof.visibility());
        for table in found.tables.values() {
            sum.group_count = sum.group_count.saturating_add(table.group_count);
            add(&mut sum.lag_records, table.lag_records);
            add(&mut sum.dead_letters, table.dead_letters);
            sum.groups_incomplete |= table.incomplete;
        }
        sum
    }

    /// Those of these topics that exist and are visible.
    pub async fn topics(
        &self,
        visible: &Visibility,
        names: BTreeSet<String>,
        with_history: bool,
    ) -> v1::GetTopicStatsResponse {
        let catalog = self.catalog.view();
        let topics: Vec<&Topic> = names
            .iter()
            .filter_map(|name| catalog.topic(name))
            .filter(|it| it.has_records() && visible.has_topic(&it.name))
            .collect();
        let request = MeasureRequest {
            topics: topics.iter().map(|it| it.name.clone()).collect(),
            history_time_ms: with_history.then(|| self.now_ms()),
            tables: true,
            ..MeasureRequest::default()
        };
        let found = self.gather(&request).await;
        v1::GetTopicStatsResponse {
            topics: topics
                .iter()
                .map(|it| v1::TopicStats {
                    history: self.topic_history(it, &found, request.history_time_ms),
                    ..topic_stats(it, &found, visible)
                })
                .collect(),
            groups_incomplete: self.lacks_tables(&found),
        }
    }

    /// Those of these consumer groups that exist and are visible. One with a hidden topic has no counts of records.
    pub async fn groups(
        &self,
        visible: &Visibility,
        names: BTreeSet<String>,
        with_history: bool,
    ) -> v1::GetGroupStatsResponse {
        let request = MeasureRequest {
            history_time_ms: with_history.then(|| self.now_ms()),
            groups: names
                .into_iter()
                .filter(|it| visible.has_group(it))
                .collect(),
            tables: true,
            topics_of_groups: !visible.has(Resource::TopicPrefix("")),
            ..MeasureRequest::default()
        };
        let found = self.gather(&request).await;
        let groups_incomplete = self.lacks_tables(&found);
        let mut groups = Vec::new();
        for table in found.tables.into_values() {
            for (index, mut group) in table.groups.into_iter().enumerate() {
                // An older node names no topics, so any of them may be hidden.
                let topics = table.topics_of_groups.get(index);
                if request.topics_of_groups && !topics.is_some_and(|it| sees_all(visible, it)) {
                    (group.lag_records, group.dead_letters) = (None, None);
                    history::hide_counts(&mut group);
                }
                history::hide_details(&mut group, visible);
                stalls::redact(&mut group, visible);
                groups.push(group);
            }
        }
        groups.sort_unstable_by(|a, b| a.group.cmp(&b.group));
        v1::GetGroupStatsResponse {
            groups,
            groups_incomplete,
        }
    }

    fn lacks_tables(&self, found: &Gathered) -> bool {
        let catalog = self.catalog.view();
        catalog
            .topic(GROUPS_TOPIC)
            .is_some_and(|it| found.tables.len() < it.partitions.len())
    }
}

fn topic_stats(topic: &Topic, found: &Gathered, visible: &Visibility) -> v1::TopicStats {
    let readers = found.tables.values().flat_map(|it| &it.readers);
    let mut groups: Vec<_> = readers
        .filter(|it| it.topic_id == topic.id.0)
        .flat_map(|it| &it.groups)
        .filter(|it| visible.has_group(&it.group))
        .collect();
    groups.sort_unstable_by_key(|&it| (Reverse(it.lag_records), &it.group));
    let mut sum = v1::TopicStats {
        topic: topic.name.clone(),
        topic_id: topic.id.0,
        group_count: count(groups.len()),
        groups: groups.into_iter().take(TOPIC_GROUPS_MAX).cloned().collect(),
        ..v1::TopicStats::default()
    };
    for number in 0..count(topic.partitions.len()) {
        let Some(log) = found.logs.get(&PartitionId::new(topic.id.0, number)) else {
            sum.missing_partition_count += 1;
            continue;
        };
        add(
            &mut sum.records,
            (log.end_offset - log.start_offset).saturating_sub(log.hole_count),
        );
        add(&mut sum.size_bytes, log.size_bytes);
        add(&mut sum.produced_records, log.end_offset);
        add(&mut sum.produced_bytes, log.end_bytes);
        if let Some(tier) = log.tier {
            let sum = sum.tier.get_or_insert_default();
            add(&mut sum.local_bytes, tier.local_bytes);
            add(&mut sum.uploaded_bytes, tier.uploaded_bytes);
            add(&mut sum.pending_bytes, tier.pending_bytes);
            sum.upload_lag_ms = sum.upload_lag_ms.max(tier.upload_lag_ms);
        }
    }
    sum
}

fn sees_all(visible: &Visibility, topics: &TopicsOfGroup) -> bool {
    topics.names.iter().all(|it| visible.has_topic(it))
}

/// It saturates, because restored partitions may have huge offsets.
fn add(sum: &mut i64, amount: i64) {
    *sum = sum.saturating_add(amount);
}
