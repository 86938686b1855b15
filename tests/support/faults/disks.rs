//! Data that is not what the node has written.

use super::{Hit, Kind, Stage};
use crate::{
    cluster::{Damage, Node, operator},
    wait::eventually,
};

/// The Raft group of partition 0 of the first topic.
const GROUP: u64 = 1;

impl Stage<'_> {
    /// A node comes back without its directory, or is found out with an old one. It joins as a new node.
    pub(super) async fn lose_disk(&mut self, hit: Hit) {
        let at = hit.victim;
        let id = self.cluster.ids().await[at];
        let mut copy = None;
        if hit.kind == Kind::PutBack {
            self.cluster[at].pause();
            copy = Some(self.cluster[at].copy());
            self.cluster[at].resume();
            self.get_on(hit).await;
        }
        self.mark();
        self.cluster.crash(at..at + 1);
        if let Some(copy) = copy {
            let node = &mut self.cluster[at];
            node.put_back(&copy);
            node.start();
            assert!(!node.ended().await.success() && node.log().contains("is an old copy"));
        }
        self.get_on(hit).await;
        // Without seeds it would found a cluster of its own.
        let seed = self.cluster[(at + 1) % self.plan.nodes].cluster_address();
        let node = &mut self.cluster[at];
        node.wipe();
        node.options.seeds = Vec::from_iter(seed.map(|it| it.to_string()));
        node.start();
        node.ready(self.plan.nodes + 1).await;
        // So the next fault meets all replicas again.
        self.remove_dead(id).await;
    }

    /// A replica that cannot be opened is replaced. So is one that cannot be read everywhere, once somebody reads it there.
    pub(super) async fn damage(&mut self, hit: Hit) {
        let (at, topic) = (hit.victim, hit.topic);
        let replaced = |node: &Node| node.log().matches("damaged replica was emptied").count();
        self.cluster.crash(at..at + 1);
        let node = &mut self.cluster[at];
        let (before, sound) = (replaced(node), node.options.environment.clone());
        match hit.kind {
            Kind::Damage => node.damage(GROUP, Damage::End),
            _ => node.make_unreadable(GROUP),
        }
        self.heal().await;
        self.get_on(hit).await;
        let (cluster, id) = (&self.cluster, self.cluster.ids().await[at]);
        eventually("the replica is replaced", async || {
            if hit.kind == Kind::ReadError {
                // Only leaders are read. It may have been found out already.
                let _ = operator::transfer(cluster, at, topic, id).await;
                operator::read(cluster, at, topic).await;
            }
            (replaced(&cluster[at]) > before).then_some(())
        })
        .await;
        // So it votes again, and the next fault does not hit a Raft group of two.
        cluster.lead(topic, at).await;
        if hit.kind == Kind::ReadError {
            // Its disk is well again: other data will be in those places.
            self.cluster[at].kill();
            self.cluster[at].options.environment = sound;
        }
    }
}
