//! Nodes that join and leave for good.

use super::{Hit, Stage};
use crate::{
    PATIENCE,
    cluster::{
        Build,
        operator::{drain, node_is, places, rebalance, remove},
    },
    wait::{eventually, eventually_after},
};

impl Stage<'_> {
    /// A new node gets its share, is emptied again, and goes.
    pub(super) async fn grow_and_shrink(&mut self, hit: Hit) {
        let new = self.plan.nodes;
        let options = self.options(self.cluster.directories().len(), Build::This);
        self.cluster.found(vec![options]).await;
        let id = self.cluster.ids().await[new];
        node_is(&self.cluster, 1, id, "the new node has a share", |node| {
            node.alive && node.replica_count > 0
        })
        .await;
        assert!(self.keeps_replicas(id).await, "its share was taken away");
        self.get_on(hit).await;

        self.mark();
        let drained = drain(&self.cluster, id, false).await;
        drained.expect("the others are enough");
        node_is(&self.cluster, 1, id, "the node is empty", |node| {
            node.draining && (node.replica_count, node.leader_count) == (0, 0)
        })
        .await;
        assert!(!self.keeps_replicas(id).await, "it got some again");
        self.get_on(hit).await;

        self.mark();
        assert!(remove(&self.cluster, id, false).await.expect("it is empty"));
        self.cluster[new].stop().await;
        self.cluster.retire_last();
    }

    pub(super) async fn remove_dead(&self, id: u64) {
        let removed = async || remove(&self.cluster, id, true).await.ok().filter(|it| *it);
        eventually_after(PATIENCE, "the dead node is removed", removed).await;
    }

    /// Whether a node has replicas when all partitions are where they belong.
    async fn keeps_replicas(&self, id: u64) -> bool {
        // By itself, the cluster evens out its leaders only at its next check of the balance.
        rebalance(&self.cluster, 1).await;
        eventually("all partitions have their replicas", async || {
            let places = places(&self.cluster, 1).await?;
            let is_settled = places.iter().all(|it| it.settled && it.leader_id.is_some());
            is_settled.then(|| places.iter().any(|it| it.replica_ids.contains(&id)))
        })
        .await
    }
}
