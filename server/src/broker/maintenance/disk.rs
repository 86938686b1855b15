//! The free-space floor: with less room no records are taken, because a full disk would stop the node.

use std::time::Duration;

use tokio::time::sleep_until;

use crate::{
    broker::{Broker, Error, log::Log},
    consensus::Groups,
    storage::{Status, Storage},
};

/// How often the disk is looked at though no records come: others may fill it, and make room.
const INTERVAL: Duration = Duration::from_secs(10);
/// The same while there is no room.
const SHORT_INTERVAL: Duration = Duration::from_secs(1);

/// Keeps the other nodes told whether there is room here.
pub(in crate::broker) async fn watch(storage: Storage, raft_groups: Groups) {
    let mut is_short = storage.is_short();
    loop {
        // One that has failed ends the process, or the node stops.
        let _ = storage.room();
        let short = *is_short.borrow_and_update();
        raft_groups.peers().rooms().note(raft_groups.node(), short);
        let interval = if short { SHORT_INTERVAL } else { INTERVAL };
        // Both only watch.
        tokio::select! {
            _ = is_short.changed() => {}
            () = sleep_until(raft_groups.beat().next(interval)) => {}
        }
    }
}

impl Broker {
    /// Room on the disk of this node, a moment ago.
    pub(in crate::broker) fn disk_status(&self) -> Result<Status, Error> {
        self.shared.storage.room().map_err(|error| failed(&error))
    }

    /// Refuses records for partitions that are led here, if there is no room for them on this disk, or on those of so many
    /// replicas that they could not be committed.
    pub(in crate::broker) fn check_free_space<'p>(
        &self,
        partitions: impl Iterator<Item = &'p Log>,
        bytes: u64,
    ) -> Result<(), Error> {
        let mut partitions = partitions.peekable();
        if partitions.peek().is_none() {
            return Ok(());
        }
        let status = self.shared.storage.room_after(bytes);
        let status = status.map_err(|error| failed(&error))?;
        if !self.shared.storage.takes_records() {
            return Err(Error::DiskFull {
                free_bytes: status.free_bytes,
                reusable_bytes: status.reusable_bytes,
                floor_bytes: status.floor_bytes,
            });
        }
        let mut full = self
            .shared
            .raft_groups
            .peers()
            .rooms()
            .watch()
            .borrow()
            .clone();
        full.remove(&self.node());
        if full.is_empty() {
            return Ok(());
        }
        let silent = self.shared.raft_groups.silent().borrow().clone();
        let lost = full.union(&silent).copied().collect();
        for partition in partitions {
            let raft_group = partition.raft_group.group();
            // Without a quorum there is another reason.
            if !raft_group.has_quorum_without(&lost) && raft_group.has_quorum_without(&silent) {
                let voters = raft_group.members().voters;
                let nodes = full.intersection(&voters).copied().collect();
                return Err(Error::ReplicasFull { nodes });
            }
        }
        Ok(())
    }
}

fn failed(error: &crate::storage::Error) -> Error {
    Error::Internal {
        detail: error.to_string(),
    }
}
