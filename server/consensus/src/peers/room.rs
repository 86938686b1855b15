//! Which nodes lack room on their disks: each tells it with all that it says.

use std::collections::BTreeSet;

use kelda_types::NodeId;
use tokio::sync::watch;

/// The nodes whose disks are below their floors, as they said last. Clones share them.
#[derive(Clone)]
pub struct Rooms {
    here: NodeId,
    lacking: watch::Sender<BTreeSet<NodeId>>,
    full: watch::Sender<BTreeSet<NodeId>>,
}

impl Rooms {
    pub(super) fn of(here: NodeId) -> Self {
        Self {
            here,
            lacking: watch::Sender::default(),
            full: watch::Sender::default(),
        }
    }

    /// A node has said whether it lacks room.
    pub fn note(&self, node: NodeId, lacks_room: bool) {
        set(&self.lacking, node, lacks_room);
    }

    /// A node has said whether it keeps its last space for votes, trims and deletions.
    pub fn note_full(&self, node: NodeId, is_full: bool) {
        set(&self.full, node, is_full);
    }

    /// See [`Rooms::note_full`].
    pub fn is_full(&self, node: NodeId) -> bool {
        self.full.borrow().contains(&node)
    }

    /// All that are full.
    pub fn full(&self) -> BTreeSet<NodeId> {
        self.full.borrow().clone()
    }

    /// Whether a node lacks room.
    pub fn lacks(&self, node: NodeId) -> bool {
        self.lacking.borrow().contains(&node)
    }

    /// Whether this node does.
    pub fn lacks_here(&self) -> bool {
        self.lacks(self.here)
    }

    /// All that lack room, as that changes.
    pub fn watch(&self) -> watch::Receiver<BTreeSet<NodeId>> {
        self.lacking.subscribe()
    }
}

fn set(nodes: &watch::Sender<BTreeSet<NodeId>>, node: NodeId, is_member: bool) {
    if nodes.borrow().contains(&node) != is_member {
        nodes.send_if_modified(|nodes| {
            if is_member {
                nodes.insert(node)
            } else {
                nodes.remove(&node)
            }
        });
    }
}
