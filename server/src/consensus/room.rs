//! Decides what a follower takes while its disk is short of space (ADR 0036).
//!
//! It always takes votes, trims, members and the catalog. It refuses records below the floor, and rows of consumer groups once
//! the disk is full. But a trim, and the first entry of a new leader, commit only after all entries before them. So it takes those
//! that no majority can commit without it. They are few, because the leader then accepts no more.

use std::sync::atomic::Ordering::Relaxed;

use openraft::{EntryPayload, async_runtime::WatchReceiver as _, raft::AppendEntriesRequest};

use super::{Groups, TypeConfig, leadership::elections::has_majority, quiet::seat::Seat};
use crate::{
    storage::Status,
    types::{CATALOG_GROUP, NodeId},
};

/// A full disk takes no further entries for a majority after this part of the floor, or so many bytes: its reserve is small.
const OVERDRAFT_PART: u64 = 32;
const OVERDRAFT_BYTES_MAX: u64 = 8 << 20;
/// A replica that catches up for a majority leaves this part of the floor free.
const FLOOR_PART: u64 = 4;

impl Groups {
    /// The state of this node's disk, if its last space is kept for votes, trims and deletions.
    pub fn full_disk(&self) -> Option<Status> {
        // A storage that has failed says so to the group.
        let status = self.storage.free_space().ok();
        status.filter(|_| self.is_full())
    }

    /// The first question costs no system call.
    fn is_full(&self) -> bool {
        !self.storage.takes_records() && self.storage.is_full()
    }

    /// That of a partition frees space, and that of the catalog may.
    pub(super) fn takes_snapshot(&self, seat: &Seat) -> bool {
        seat.partition.is_some() || seat.id == CATALOG_GROUP || self.full_disk().is_none()
    }

    /// Whether the entries of an append may be stored. If so, they count as written.
    pub(super) fn takes_entries(
        &self,
        seat: &Seat,
        append: &AppendEntriesRequest<TypeConfig>,
    ) -> bool {
        let bytes = bytes_after(seat, append, None);
        if bytes == 0 || seat.id == CATALOG_GROUP {
            return true;
        }
        let Ok(status) = self.storage.free_space() else {
            return true;
        };
        let is_full = self.is_full();
        if !is_full {
            self.overdraft_bytes.store(0, Relaxed);
        }
        let has_room = !is_full && (status.replicable() || seat.partition.is_none());
        let takes = has_room || self.takes_without_room(seat, append, &status);
        if takes {
            let _ = self.storage.free_space_after(bytes);
        }
        takes
    }

    fn takes_without_room(
        &self,
        seat: &Seat,
        append: &AppendEntriesRequest<TypeConfig>,
        status: &Status,
    ) -> bool {
        let last = seat
            .raft
            .data_metrics()
            .borrow_watched()
            .last_log
            .map(|id| id.index);
        // A new leader probes with entries that this replica may have.
        let bytes = bytes_after(seat, append, last);
        if bytes == 0 {
            return true;
        }
        let members = seat
            .raft
            .server_metrics()
            .borrow_watched()
            .membership_config
            .clone();
        let (members, rooms) = (members.membership(), self.peers().rooms());
        let is_silent = |node: NodeId| node != self.node() && !self.lives(node);
        let refuses = |node: NodeId| {
            node == self.node()
                || rooms.is_full(node)
                || seat.partition.is_some() && rooms.lacks(node)
        };
        let leader = append.vote.leader_id().node_id;
        if has_majority(members, |node| {
            node == leader || !(refuses(node) || is_silent(node))
        }) {
            return false;
        }
        let is_full = self.is_full();
        if last >= append.leader_commit.map(|id| id.index) {
            let bytes_max = (status.floor_bytes / OVERDRAFT_PART).min(OVERDRAFT_BYTES_MAX);
            return !is_full || self.overdraft_bytes.fetch_add(bytes, Relaxed) <= bytes_max;
        }
        // It may lack gigabytes. A majority has them, and takes the rest, unless some of it is silent.
        !is_full
            && status.free_bytes >= status.floor_bytes / FLOOR_PART
            && members.voter_ids().any(is_silent)
    }
}

/// Bytes of the records, or of the rows of consumer groups, in the entries after an index.
fn bytes_after(seat: &Seat, append: &AppendEntriesRequest<TypeConfig>, last: Option<u64>) -> u64 {
    let entries = append
        .entries
        .iter()
        .filter(|entry| Some(entry.log_id.index) > last);
    let bytes = entries.map(|entry| match &entry.payload {
        EntryPayload::Normal(command) if seat.partition.is_some() => command.part_bytes(),
        EntryPayload::Normal(command) => command.header.len(),
        EntryPayload::Blank | EntryPayload::Membership(_) => 0,
    });
    bytes.sum::<usize>() as u64
}
