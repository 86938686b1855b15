//! Which nodes live and can serve, as gossip has it: a hint, for people and for where replicas go.

use std::sync::Arc;

use kelda_consensus::Groups;
use kelda_gossip::{self as membership, View};
use kelda_types::NodeId;
use tokio::sync::watch;

use crate::readiness::Readiness;

/// The view of gossip, as it changes. None: the node is alone.
pub type Liveness = Option<watch::Receiver<Arc<View>>>;

/// Judges the health of nodes by gossip, and otherwise by heartbeats.
pub(crate) struct NodeHealth {
    gossip: Liveness,
    raft_groups: Groups,
    readiness: Arc<Readiness>,
}

impl NodeHealth {
    pub(crate) fn new(gossip: Liveness, raft_groups: Groups, readiness: Arc<Readiness>) -> Self {
        Self {
            gossip,
            raft_groups,
            readiness,
        }
    }

    pub(crate) fn gossip(&self) -> Liveness {
        self.gossip.clone()
    }

    /// Whether a node gives signs of life. It may be dead for some seconds already, or only be cut off from this one.
    pub(crate) fn seems_alive(&self, node: NodeId) -> bool {
        node == self.raft_groups.node()
            || self
                .gossip_says(node, |it| it.liveness == membership::Liveness::Alive)
                .unwrap_or_else(|| self.raft_groups.lives(node))
    }

    /// Whether a node that lives can serve, as it said last. This node knows its own readiness.
    pub(crate) fn seems_ready(&self, node: NodeId) -> bool {
        if node == self.raft_groups.node() {
            return self.readiness.is_ready();
        }
        self.gossip_says(node, |it| !it.announcement.not_ready)
            .unwrap_or(true)
    }

    /// What gossip says of a node, once it has heard of it.
    fn gossip_says(&self, node: NodeId, is: fn(&membership::Node) -> bool) -> Option<bool> {
        let view = self.gossip.as_ref()?.borrow().clone();
        // By id: a node that has lost its directory lives under its old name as another one.
        let mut heard = view.nodes.values();
        let heard = heard.find(|it| it.announcement.node_id == node)?;
        Some(is(heard))
    }
}
