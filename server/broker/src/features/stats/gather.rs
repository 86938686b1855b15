//! Asks all nodes one question, and answers it for this node.

use std::collections::BTreeMap;

use futures::{FutureExt as _, future::join_all};
use kelda_machine::consumer_group::PartitionId;
use kelda_proto::{
    internal::v1::{MeasureRequest, MeasureResponse, MeasuredHistory, MeasuredLog, MeasuredTable},
    v1,
};
use kelda_types::NodeId;
use tokio::task::coop::consume_budget;

use super::Stats;
use crate::{cluster::measure, peer};

pub(super) type Logs = BTreeMap<PartitionId, MeasuredLog>;

/// The answers of all nodes, with each partition once.
#[derive(Default)]
pub(super) struct Gathered {
    pub(super) nodes: Vec<v1::NodeStats>,
    pub(super) missing_node_ids: Vec<u64>,
    pub(super) logs: Logs,
    pub(super) validation: Vec<v1::ValidationStats>,
    pub(super) tables: BTreeMap<i32, MeasuredTable>,
    /// By node.
    pub(super) histories: BTreeMap<u64, MeasuredHistory>,
}

impl Gathered {
    fn add(&mut self, response: MeasureResponse) {
        self.nodes.extend(response.node);
        self.validation.extend(response.validation);
        self.histories
            .extend(response.history.map(|it| (it.node_id, it)));
        for log in response.logs {
            let id = PartitionId::new(log.topic_id, log.partition);
            let is_newer = self
                .logs
                .get(&id)
                .is_none_or(|it| it.end_offset < log.end_offset);
            if is_newer && (0..=log.end_offset).contains(&log.start_offset) {
                self.logs.insert(id, log);
            }
        }
        for table in response.tables {
            if self
                .tables
                .get(&table.partition)
                .is_none_or(|it| it.term < table.term)
            {
                self.tables.insert(table.partition, table);
            }
        }
    }
}

impl Stats {
    pub(super) async fn gather(&self, request: &MeasureRequest) -> Gathered {
        let nodes: Vec<NodeId> = self.catalog.view().nodes().map(|it| it.id).collect();
        let asking = nodes
            .into_iter()
            .map(|node| async move { (node, self.ask(node, request).await) }.boxed());
        let mut found = Gathered::default();
        for (node, response) in join_all(asking).await {
            match response {
                Some(response) => found.add(response),
                None => found.missing_node_ids.push(node.0),
            }
        }
        found
    }

    async fn ask(&self, node: NodeId, request: &MeasureRequest) -> Option<MeasureResponse> {
        if node == self.raft_groups.node() {
            return Some(self.measure_here(request).await);
        }
        peer::measure(&self.raft_groups, node, request).await
    }

    /// Answers for this node.
    pub async fn measure_here(&self, request: &MeasureRequest) -> MeasureResponse {
        let mut response = MeasureResponse {
            validation: self.validation_here(request).await,
            ..MeasureResponse::default()
        };
        let checked = match request.check_tier {
            true => Some(self.status.tier.check().boxed().await),
            false => None,
        };
        // First, because it may wait: the counters should be as fresh as the response.
        if request.tables
            && let Some(snapshot) = self.recent_snapshot().await
        {
            response.tables = snapshot.select(request, &self.catalog.view());
        }
        response.logs = self.led_logs(&request.topics).await;
        response.history = self.history_here(request);
        response.node = request.node.then(|| v1::NodeStats {
            node_id: self.raft_groups.node().0,
            start_time_ms: self.start_time_ms,
            uptime_ms: i64::try_from(self.started.elapsed().as_millis()).unwrap_or(i64::MAX),
            storage: self.status.storage_status().ok(),
            cluster_key_fingerprints: self.raft_groups.peers().keys().fingerprints(),
            tier: self.status.tier_status(checked),
            ..self.metrics.counters()
        });
        response
    }

    async fn led_logs(&self, topics: &[String]) -> Vec<MeasuredLog> {
        let (directory, mut logs) = (self.lookup.directory(), Vec::new());
        for name in topics {
            let Some(handle) = directory.topics.get(name) else {
                continue;
            };
            for slot in handle.slots() {
                // There may be thousands.
                consume_budget().await;
                if let Ok(partition) = slot
                    && let Ok(log) = partition.log()
                    && log.may_lead()
                {
                    let bounds = log.bounds();
                    logs.push(MeasuredLog {
                        topic_id: handle.topic.id.0,
                        partition: log.number.0,
                        start_offset: bounds.log_start.into(),
                        end_offset: bounds.end.into(),
                        end_bytes: bounds.end_bytes.cast_signed(),
                        size_bytes: log.retained_bytes().cast_signed(),
                        tier: measure::tiers(&handle.topic, log),
                        compacted_offset: log.base_version().end.into(),
                        hole_count: log.hole_count(bounds.log_start).await.cast_signed(),
                    });
                }
            }
        }
        logs
    }
}
