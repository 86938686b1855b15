//! The checks before a topic becomes tiered, and the figures of its two tiers. Nothing here sends a request to the store.

use std::{collections::BTreeSet, pin::pin};

use crc_fast::{CrcAlgorithm, checksum};
use futures::{
    StreamExt as _,
    future::{BoxFuture, join_all},
};
use kelda_machine::{catalog::Topic, protocol};
use kelda_proto::{
    internal::v1::{MeasureRequest, read_request::Question},
    v1,
};
use kelda_types::{NodeId, PartitionNumber, access::Principal};

use super::{TopicAdmin, check_not_own};
use crate::{Error, peer};

/// Whose share a deleted topic takes while its objects wait. Other topics have none, since older nodes lack the field.
pub(super) fn deleter(topic: &Topic, caller: Option<&Principal>) -> u32 {
    caller.filter(|_| topic.was_tiered()).map_or(0, |it| {
        (checksum(CrcAlgorithm::Crc64Nvme, it.as_str().as_bytes()) as u32).max(1)
    })
}

impl TopicAdmin {
    /// A silent node passes: if it returns without a store, it only keeps its records.
    pub(super) fn check_nodes_have_tier(&self) -> BoxFuture<'_, Result<(), Error>> {
        Box::pin(async move {
            self.lookup.require_protocol(protocol::THIRD).await?;
            let all: Vec<NodeId> = self
                .catalog
                .view()
                .present_nodes()
                .map(|it| it.id)
                .collect();
            let asking = all.into_iter().map(|node| async move {
                self.lacks_tier(node)
                    .await
                    .then(|| self.raft_groups.peers().name(node))
            });
            let nodes: Vec<_> = join_all(asking).await.into_iter().flatten().collect();
            match nodes.is_empty() {
                true => Ok(()),
                false => Err(Error::TierDisabled { nodes }),
            }
        })
    }

    async fn lacks_tier(&self, node: NodeId) -> bool {
        if node == self.raft_groups.node() {
            return self.tier.config().is_none();
        }
        let request = MeasureRequest {
            node: true,
            ..MeasureRequest::default()
        };
        let response = peer::measure(&self.raft_groups, node, &request).await;
        let stats = response.and_then(|it| it.node);
        stats.is_some_and(|it| {
            it.tier
                .is_none_or(|it| it.state() == v1::TierState::Missing)
        })
    }

    /// Compacted records outlast the setting `compact`, and a partition that has some uploads nothing.
    pub(super) fn check_may_be_tiered<'a>(
        &'a self,
        topic: &'a Topic,
    ) -> BoxFuture<'a, Result<(), Error>> {
        Box::pin(async move {
            check_not_own(&topic.name)?;
            self.check_nodes_have_tier().await?;
            let handle = self.named(&topic.name, Some(topic.id)).await?;
            let numbers = (0..)
                .map(PartitionNumber)
                .take(topic.partitions.len())
                .collect();
            let question = Question::Start(v1::StartPosition::default());
            let mut logs = pin!(self.reader.read_each(&handle, numbers, &question));
            while let Some((number, log)) = logs.next().await {
                let log = log?;
                if log.compacted_offset > log.log_start_offset {
                    let rule = format!(
                        "must stay off while partition {number} has compacted records: trim those before offset {}, or copy the records to a new topic",
                        log.compacted_offset
                    );
                    return Err(Error::invalid("config.tiered", rule));
                }
            }
            Ok(())
        })
    }

    /// Fills in the figures of leaders on other nodes, since only a leader knows the lag of its uploads.
    pub(super) async fn add_tiers(&self, topic: &Topic, partitions: &mut [v1::PartitionInfo]) {
        let mut leaders: BTreeSet<u64> = partitions.iter().filter_map(|it| it.leader_id).collect();
        leaders.remove(&self.raft_groups.node().0);
        let request = MeasureRequest {
            topics: vec![topic.name.clone()],
            ..MeasureRequest::default()
        };
        let asking = leaders
            .into_iter()
            .map(|it| peer::measure(&self.raft_groups, NodeId(it), &request));
        let responses = join_all(asking).await;
        for log in responses.into_iter().flatten().flat_map(|it| it.logs) {
            if log.topic_id == topic.id.0
                && let Some(it) = partitions.get_mut(PartitionNumber(log.partition).index())
            {
                it.log_start_offset = Some(log.start_offset);
                it.end_offset = Some(log.end_offset);
                it.size_bytes = Some(log.size_bytes);
                it.tier = log.tier.or(it.tier);
            }
        }
    }
}
