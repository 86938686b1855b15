//! Records of other nodes for which there is no room here: they are not taken, since a full disk would stop this node.

use kelda_proto::internal::v1::{RaftRequest, raft_request::Message};

use super::Groups;
use crate::types::CATALOG_GROUP;

impl Groups {
    /// Whether a message brings records that the disk has no room for. What has none is always taken: votes, trims, and
    /// what makes the members.
    pub(super) fn lacks_room_for(&self, request: &RaftRequest) -> bool {
        let Some(Message::Append(append)) = &request.message else {
            return false;
        };
        let parts = append.entries.iter().flat_map(|entry| &entry.parts);
        let bytes: usize = parts.map(|part| part.bytes.len()).sum();
        if bytes == 0 || request.group == CATALOG_GROUP.0 {
            return false;
        }
        // A storage that has failed says so to the group.
        let room = self.storage.free_space_after(bytes as u64);
        room.is_ok_and(|room| !room.replicable())
    }
}
