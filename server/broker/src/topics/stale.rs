//! Warns the creator of a topic of silent nodes that may still serve a deleted topic of its name.

use kelda_proto::v1;
use kelda_types::NodeId;
use tokio::time::Instant;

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
        let (directory, raft_groups) = (self.lookup.directory(), &self.raft_groups);
        let is_stale = |node: NodeId| {
            if node == raft_groups.node() || raft_groups.lives(node) {
                return false;
            }
            let heard = Instant::now().checked_sub(raft_groups.silence(node));
            let heard = heard.filter(|_| raft_groups.was_heard(node));
            directory.deletions.may_linger(name, node, heard)
        };
        let catalog = self.catalog.view();
        let stale = catalog.nodes().filter(|it| is_stale(it.id));
        stale.map(|it| it.name.clone()).collect()
    }
}
