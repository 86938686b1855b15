//! Whether this node can serve, in one place: for `/health`, grpc.health.v1, GetStatus, metrics and gossip.

use std::{collections::BTreeSet, pin::pin, sync::atomic::Ordering};

use futures::StreamExt as _;
use tokio::{
    sync::watch,
    time::{Instant, sleep_until},
};

use crate::{
    broker::Broker,
    consensus::{CatalogView, Group, LEADERLESS_MAX},
    types::NodeId,
};

/// Whether a node was removed from the cluster, as a catalog says.
pub(in crate::broker) fn is_removed(catalog: &CatalogView, node: NodeId) -> bool {
    catalog.node(node).is_none() && node < catalog.next_node()
}

/// What the catalog's group says of this node's part in the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Touch {
    /// A leader is heard that can lead.
    Leader,
    /// Most of those who vote are heard, but no leader.
    Leaderless,
    /// This node was removed, or cannot hear of any leader.
    Lost,
}

fn touch(raft_group: &Group, silent: &BTreeSet<NodeId>) -> Touch {
    if raft_group.has_ended() || !raft_group.has_quorum_without(silent) {
        return Touch::Lost;
    }
    match raft_group.leader() {
        Some(leader) if !silent.contains(&leader) => Touch::Leader,
        _ => Touch::Leaderless,
    }
}

impl Broker {
    /// Whether this node can serve: it is of the cluster, has had a leader of the catalog in touch within the last two
    /// seconds, has the catalog of now, and is not stopping.
    pub fn readiness(&self) -> watch::Receiver<bool> {
        self.shared.ready.subscribe()
    }

    /// Keeps readiness true while that is so, until the broker ends.
    pub(in crate::broker) async fn keep_ready(self) {
        let raft_group = self.shared.catalog.group();
        self.catch_up().await;
        self.shared.has_catalog.store(true, Ordering::Relaxed);
        let mut silent = self.shared.raft_groups.silent();
        let mut catalog = self.shared.catalog.watch();
        let mut changes = pin!(raft_group.changes());
        let mut in_touch = Instant::now();
        loop {
            let is_removed = is_removed(&catalog.borrow_and_update(), self.node());
            let touch = touch(raft_group, &silent.borrow_and_update());
            if touch == Touch::Leader {
                in_touch = Instant::now();
            }
            let over = in_touch + LEADERLESS_MAX;
            let waits = touch == Touch::Leaderless && Instant::now() < over;
            self.set_ready(!is_removed && (touch == Touch::Leader || waits));
            // All only watch.
            tokio::select! {
                change = changes.next() => if change.is_none() {
                    // The group has ended, and with it what this node knows of the cluster.
                    return self.set_ready(false);
                },
                Ok(()) = silent.changed() => {}
                Ok(()) = catalog.changed() => {}
                () = sleep_until(over), if waits => {}
            }
        }
    }

    fn set_ready(&self, serves: bool) {
        self.shared.ready.send_if_modified(|ready| {
            let now = serves && !self.shared.is_stopping.load(Ordering::Relaxed);
            std::mem::replace(ready, now) != now
        });
    }
}
