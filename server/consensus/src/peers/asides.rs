//! What nodes tell of themselves beside their messages: what time it is there, whether there is room on the
//! disk, how old its storage is, and how far the others are.

use std::sync::{Arc, atomic::AtomicBool};

use kelda_proto::internal::v1::Aside;
use kelda_telemetry::clock;
use kelda_types::NodeId;

use super::{Clocks, Links, Roll, Rooms};

/// What the nodes have told. Clones share it.
#[derive(Clone)]
pub struct Asides {
    here: NodeId,
    pub(super) rooms: Rooms,
    pub(super) clocks: Clocks,
    pub(super) roll: Roll,
    pub(super) links: Links,
    /// Whether it was logged that the cluster has removed this node.
    pub(super) said_removed: Arc<AtomicBool>,
}

impl Asides {
    pub(super) fn of(here: NodeId) -> Self {
        Self {
            here,
            rooms: Rooms::of(here),
            clocks: Clocks::default(),
            roll: Roll::new(0),
            links: Links::default(),
            said_removed: Arc::default(),
        }
    }

    /// What this node tells.
    pub fn tell(&self) -> Aside {
        Aside {
            time_ms: clock::now_ms(),
            lacks_room: self.rooms.lacks_here(),
            is_full: self.rooms.is_full(self.here),
            age: self.roll.age(),
            round_trip_ms: self.links.told(self.here),
        }
    }

    /// Another node has told this.
    pub fn hear(&self, node: NodeId, aside: Option<Aside>) {
        if let Some(aside) = aside {
            self.rooms.note(node, aside.lacks_room);
            self.rooms.note_full(node, aside.is_full);
            self.clocks.note(node, aside.time_ms);
            self.links.note(node, aside.round_trip_ms);
        }
    }
}
