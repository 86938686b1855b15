//! Back-pressure for produces: memory for the records in flight, and free space on the disks.

use std::sync::Arc;

use kelda_consensus::Groups;
use kelda_proto::DEAD_LETTER_SUFFIX;
use kelda_storage::Storage;
use kelda_telemetry::{Budget, Metrics};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::pending::Origin;
use crate::{Error, log::Log, space};

/// Dead letters leave half of the floor free, or this much. Retention waits for them before it frees space.
const DEAD_LETTER_FLOOR_MAX: u64 = 512 << 20;

/// Decides whether this node can take more records.
pub(crate) struct Capacity {
    in_flight: Arc<Semaphore>,
    forwarded_in_flight: Arc<Semaphore>,
    storage: Storage,
    raft_groups: Groups,
    metrics: Arc<Metrics>,
}

impl Capacity {
    pub(crate) fn new(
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
        let Some(first) = partitions.peek() else {
            return Ok(());
        };
        let has_dead_letters = first.topic.ends_with(DEAD_LETTER_SUFFIX);
        let status = self.storage.free_space_after(bytes);
        let status = status.map_err(|error| Error::Internal {
            detail: error.to_string(),
        })?;
        let floor_bytes = (status.floor_bytes / 2).min(DEAD_LETTER_FLOOR_MAX);
        let has_room = self.storage.takes_records()
            || has_dead_letters && status.free_bytes >= floor_bytes && !self.storage.is_full();
        if !has_room {
            return Err(space::disk_full(status));
        }
        let rooms = self.raft_groups.peers().rooms();
        let mut full = rooms.full();
        if !has_dead_letters {
            full.extend(rooms.watch().borrow().iter());
        }
        partitions.try_for_each(|it| {
            space::check_majority(&self.raft_groups, it.raft_group.group(), full.clone())
        })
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
