//! Warns the creator of a topic of silent nodes that may still serve a deleted topic of its name.

use kelda_machine::catalog::Heard;
use kelda_proto::v1;
use kelda_telemetry::clock;
use kelda_types::NodeId;

use super::TopicAdmin;

impl TopicAdmin {
    /// Completes the description of a new topic.
    pub(super) fn with_stale_nodes(&self, mut topic: v1::Topic) -> v1::Topic {
        topic.stale_nodes = self.stale_nodes(&topic.name);
        if !topic.stale_nodes.is_empty() {
            tracing::warn!(
                topic = topic.name,
                nodes = topic.stale_nodes.join(","),
                "silent nodes may still acknowledge records for a deleted topic of this name"
            );
        }
        topic
    }

    /// See `Topic.stale_nodes` of the contract.
    pub(super) fn stale_nodes(&self, name: &str) -> Vec<String> {
        let (catalog, raft_groups) = (self.catalog.view(), &self.raft_groups);
        let is_stale = |node: NodeId| {
            if node == raft_groups.node() || raft_groups.lives(node) {
                return false;
            }
            let silence_ms = i64::try_from(raft_groups.silence(node).as_millis());
            let since_ms = clock::now_ms().saturating_sub(silence_ms.unwrap_or(i64::MAX));
            let heard = match raft_groups.was_heard(node) {
                true => Heard::At(since_ms),
                false => Heard::NotSince(since_ms),
            };
            catalog.may_linger(name, node, heard)
        };
        let stale = catalog.nodes().filter(|it| is_stale(it.id));
        stale.map(|it| it.name.clone()).collect()
    }
}
