//! Tells a node that is leaving a Raft group whether it may delete its replica. `maintenance/leaving.rs` asks.

use kelda_types::{LogIndex, NodeId, RaftGroupId};

use super::Placement;

impl Placement {
    /// The entry that left `node` out of a group, if this node leads it and `node` is not to be in it, or is to begin anew
    /// there since its replica is `damaged`.
    pub async fn left_out_here(
        &self,
        raft_group: RaftGroupId,
        node: NodeId,
        damaged: bool,
    ) -> Option<LogIndex> {
        let catalog = self.catalog.view();
        let (topic, number) = catalog.partition_of_group(raft_group)?;
        let directory = self.lookup.directory();
        let topic = directory.topic(topic).ok()?;
        let is_replica = topic.is_replica(number, node);
        let partition = topic.slot(number).ok()?.as_ref().ok()?;
        let found = partition.raft_group.clone();
        // A directory that is behind the catalog may still have a deleted topic of this name. A node that the group of that one
        // has left out may have the only records of the new one.
        let raft_group = (found.id() == raft_group).then_some(found)?;
        match (is_replica, damaged) {
            (false, _) => raft_group.left_out(node).await,
            (true, false) => None,
            // Brought to its end also if the node does not wait for it.
            (true, true) => {
                let leaving = self
                    .changes
                    .to_the_end(async move { Ok(raft_group.leave_out(node).await) });
                leaving.await.ok().flatten()
            }
        }
    }
}
