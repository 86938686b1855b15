//! Decides what a follower takes while its disk is short of space (ADR 0036).
//!
//! It always takes votes, trims, members and the catalog. It refuses records below the floor, and rows of consumer groups once
//! the disk is full. But a trim, and the first entry of a new leader, commit only after all entries before them. So it takes those
//! that no majority can commit without it. They are few, because the leader then accepts no more.

use kelda_storage::Status;
use kelda_types::{CATALOG_GROUP, NodeId, lock::Locked as _};
use openraft::{EntryPayload, async_runtime::WatchReceiver as _, raft::AppendEntriesRequest};

use super::{Groups, TypeConfig, leadership::elections::has_majority, quiet::seat::Seat};

/// A full disk always takes entries for a majority up to this part of the floor, or so many bytes: small ones need no free space.
const OVERDRAFT_PART: u64 = 32;
const OVERDRAFT_BYTES_MAX: u64 = 8 << 20;
/// Beyond that, it keeps this part of its room for the deletion itself.
const KEPT_PART: u64 = 4;
/// A replica that catches up for a majority leaves this part of the floor free.
const FLOOR_PART: u64 = 4;

/// The entries that a disk has taken since it is full. They are counted, since its room shows them only after their write.
#[derive(Debug, Default)]
pub(super) struct Overdraft {
    taken_bytes: u64,
    /// The most room that the disk has had in that time.
    room_bytes: u64,
}

impl Overdraft {
    /// Counts so many more bytes, if a disk with this room may take them.
    fn take(&mut self, bytes: u64, room_bytes: u64, floor_bytes: u64) -> bool {
        self.room_bytes = self.room_bytes.max(room_bytes);
        let left = room_bytes.min(self.room_bytes.saturating_sub(self.taken_bytes));
        let takes = self.taken_bytes <= (floor_bytes / OVERDRAFT_PART).min(OVERDRAFT_BYTES_MAX)
            || bytes + self.room_bytes / KEPT_PART <= left;
        if takes {
            self.taken_bytes += bytes;
        }
        takes
    }
}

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
            *self.overdraft.locked() = Overdraft::default();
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
            let (room, floor) = (self.storage.room_bytes(), status.floor_bytes);
            return !is_full || self.overdraft.locked().take(bytes, room, floor);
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_disk_takes_entries_for_a_majority_until_a_quarter_of_its_room_is_left() {
        // The room shrinks with each write, or not yet, or faster because another program writes.
        for (shrinks_by, expected) in [(1, 24), (0, 24), (2, 12)] {
            let mut overdraft = Overdraft::default();
            let rooms = (0..32).map(|taken: u64| (32 - taken * shrinks_by) << 20);
            let taken = rooms.take_while(|room| overdraft.take(1 << 20, *room, 1 << 30));
            assert_eq!(taken.count(), expected);
        }
    }

    #[test]
    fn a_refused_append_does_not_count() {
        let mut overdraft = Overdraft::default();
        let taken = [10, 20, 10].map(|mib: u64| overdraft.take(mib << 20, 32 << 20, 1 << 30));
        assert_eq!(taken, [true, false, true]);
    }
}
