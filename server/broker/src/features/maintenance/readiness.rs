//! Keeps the readiness of this node in step with the catalog and its leader.

use std::{collections::BTreeSet, pin::pin, sync::Arc};

use futures::StreamExt as _;
use kelda_consensus::{CatalogGroup, CatalogView, Group, Groups, LEADERLESS_MAX};
use kelda_types::NodeId;
use tokio::time::{Instant, sleep_until};

use crate::{directory::lookup::TopicLookup, readiness::Readiness};

/// Whether a node was removed from the cluster, as a catalog says.
pub(crate) fn is_removed(catalog: &CatalogView, node: NodeId) -> bool {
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

/// The node is ready while it belongs to the cluster, has the current catalog, and has heard from a leader of the catalog within
/// the last two seconds.
pub(crate) async fn keep(
    readiness: Arc<Readiness>,
    lookup: Arc<TopicLookup>,
    catalog: CatalogGroup,
    raft_groups: Groups,
) {
    let raft_group = catalog.group();
    lookup.catch_up().await;
    lookup.mark_current();
    let mut silent = raft_groups.silent();
    let mut view = catalog.watch();
    let mut changes = pin!(raft_group.changes());
    let mut in_touch = Instant::now();
    loop {
        let is_removed = is_removed(&view.borrow_and_update(), raft_groups.node());
        let touch = touch(raft_group, &silent.borrow_and_update());
        if touch == Touch::Leader {
            in_touch = Instant::now();
        }
        let over = in_touch + LEADERLESS_MAX;
        let waits = touch == Touch::Leaderless && Instant::now() < over;
        readiness.set(!is_removed && (touch == Touch::Leader || waits));
        // All only watch.
        tokio::select! {
            change = changes.next() => if change.is_none() {
                // The group has ended, and with it what this node knows of the cluster.
                return readiness.set(false);
            },
            Ok(()) = silent.changed() => {}
            Ok(()) = view.changed() => {}
            () = sleep_until(over), if waits => {}
        }
    }
}
