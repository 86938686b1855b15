//! Back-pressure for produces: memory for the records in flight, and free space on the disks.

use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::pending::Origin;
use crate::{
    broker::{Error, log::Log},
    consensus::Groups,
    storage::Storage,
    telemetry::{Budget, Metrics},
};

/// Decides whether this node can take more records.
pub(in crate::broker) struct Capacity {
    in_flight: Arc<Semaphore>,
    forwarded_in_flight: Arc<Semaphore>,
    storage: Storage,
    raft_groups: Groups,
    metrics: Arc<Metrics>,
}

impl Capacity {
    pub(in crate::broker) fn new(
        in_flight_bytes_max: usize,
        storage: Storage,
        raft_groups: Groups,
        metrics: Arc<Metrics>,
    ) -> Self {
        Self {
            in_flight: permits(Budget::InFlight, in_flight_bytes_max, &metrics),
            forwarded_in_flight: permits(Budget::Forwarded, in_flight_bytes_max, &metrics),
            storage,
            raft_groups,
            metrics,
        }
    }

    /// Waits until the in-flight budget has `bytes` free.
    pub(super) async fn acquire_permit(
        &self,
        bytes: u32,
        origin: Origin,
    ) -> Result<OwnedSemaphorePermit, Error> {
        // Forwarded batches have a budget of their own: otherwise two nodes that forward to each other would wait
        // for each other's.
        let (permits, budget) = match origin {
            Origin::Client => (&self.in_flight, Budget::InFlight),
            Origin::Node => (&self.forwarded_in_flight, Budget::Forwarded),
        };
        let is_full = permits.available_permits() < bytes as usize;
        let _waiting = is_full.then(|| self.metrics.limits().waiting(budget));
        let permit = Arc::clone(permits).acquire_many_owned(bytes).await;
        permit.map_err(|_| Error::NotReady)
    }

    /// Refuses records for partitions that are led here, if there is no free space on this disk, or on those of so many
    /// replicas that they could not be committed.
    pub(super) fn check_free_space<'p>(
        &self,
        partitions: impl Iterator<Item = &'p Log>,
        bytes: u64,
    ) -> Result<(), Error> {
        let mut partitions = partitions.peekable();
        if partitions.peek().is_none() {
            return Ok(());
        }
        let status = self.storage.free_space_after(bytes);
        let status = status.map_err(|error| Error::Internal {
            detail: error.to_string(),
        })?;
        if !self.storage.takes_records() {
            return Err(Error::DiskFull {
                free_bytes: status.free_bytes,
                reusable_bytes: status.reusable_bytes,
                floor_bytes: status.floor_bytes,
            });
        }
        let mut full = self.raft_groups.peers().rooms().watch().borrow().clone();
        full.remove(&self.raft_groups.node());
        if full.is_empty() {
            return Ok(());
        }
        let silent = self.raft_groups.silent().borrow().clone();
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

/// A permit for each byte of a budget for produced records.
fn permits(budget: Budget, size: usize, metrics: &Metrics) -> Arc<Semaphore> {
    let permits = Arc::new(Semaphore::new(size));
    let read = Arc::clone(&permits);
    budget.observe(metrics.instruments(), size, move || {
        size - read.available_permits()
    });
    permits
}
