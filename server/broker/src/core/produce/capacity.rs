//! Back-pressure for produces: memory for the records in flight, and free space on the disks.

use std::sync::Arc;

use kelda_consensus::Groups;
use kelda_proto::DEAD_LETTER_SUFFIX;
use kelda_storage::Storage;
use kelda_telemetry::{Budget, Metrics};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::{
    Error,
    log::{Log, pending::Origin},
    space,
};

/// Dead letters and tombstones leave half of the floor free, or this much. Retention and compaction need them to free space.
const LOWER_FLOOR_MAX: u64 = 512 << 20;

/// A produce of at most so many bytes need not wait behind large ones.
const SMALL_BYTES_MAX: u32 = 16 << 10;
/// This part of the in-flight budget is kept for them.
const SMALL_PART: usize = 64;

/// Decides whether this node can take more records.
pub(crate) struct Capacity {
    in_flight: Permits,
    forwarded_in_flight: Permits,
    storage: Storage,
    raft_groups: Groups,
    metrics: Arc<Metrics>,
}

/// A permit for each byte of a budget for produced records.
struct Permits {
    size: usize,
    all: Arc<Semaphore>,
    /// For small produces, while `all` has a line.
    reserved: Arc<Semaphore>,
}

impl Capacity {
    pub(crate) fn new(
        in_flight_bytes_max: usize,
        storage: Storage,
        raft_groups: Groups,
        metrics: Arc<Metrics>,
    ) -> Self {
        Self {
            in_flight: Permits::new(Budget::InFlight, in_flight_bytes_max, &metrics),
            forwarded_in_flight: Permits::new(Budget::Forwarded, in_flight_bytes_max, &metrics),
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
        let is_full = permits.all.available_permits() < bytes as usize;
        if is_full && let Some(permit) = permits.try_reserved(bytes) {
            return Ok(permit);
        }
        let _waiting = is_full.then(|| self.metrics.limits().waiting(budget));
        let permit = Arc::clone(&permits.all).acquire_many_owned(bytes).await;
        permit.map_err(|_| Error::NotReady)
    }

    /// Whether a produce that has its permit may be acked before its commit. Acked batches wait for a lock without a timeout, so
    /// they must leave half of the budget to the others.
    pub(super) fn may_ack_early(&self) -> bool {
        self.in_flight.is_half_free()
    }

    /// Refuses records for partitions that are led here, if there is no free space on this disk, or on those of so many
    /// replicas that they could not be committed. `are_tombstones` is asked only while a disk is at its floor.
    pub(super) fn check_free_space<'p>(
        &self,
        partitions: impl Iterator<Item = &'p Log>,
        bytes: u64,
        are_tombstones: impl Fn() -> bool,
    ) -> Result<(), Error> {
        let mut partitions = partitions.peekable();
        let Some(first) = partitions.peek().copied() else {
            return Ok(());
        };
        let frees_space = || first.topic.ends_with(DEAD_LETTER_SUFFIX) || are_tombstones();
        let status = self.storage.free_space_after(bytes);
        let status = status.map_err(|error| Error::Internal {
            detail: error.to_string(),
        })?;
        let floor_bytes = (status.floor_bytes / 2).min(LOWER_FLOOR_MAX);
        let has_room = self.storage.takes_records()
            || frees_space() && status.free_bytes >= floor_bytes && !self.storage.is_full();
        if !has_room {
            return Err(space::disk_full(status));
        }
        let rooms = self.raft_groups.peers().rooms();
        let (mut full, lacking) = (rooms.full(), rooms.watch().borrow().clone());
        if !lacking.is_empty() && !frees_space() {
            full.extend(lacking);
        }
        partitions.try_for_each(|it| {
            space::check_majority(&self.raft_groups, it.raft_group.group(), full.clone())
        })
    }
}

impl Permits {
    fn new(budget: Budget, size: usize, metrics: &Metrics) -> Self {
        let parts = [size - size / SMALL_PART, size / SMALL_PART];
        let parts = parts.map(|it| Arc::new(Semaphore::new(it)));
        let [all, reserved] = parts.clone();
        budget.observe(metrics.instruments(), size, move || {
            size - parts.iter().map(|it| it.available_permits()).sum::<usize>()
        });
        Self {
            size,
            all,
            reserved,
        }
    }

    fn is_half_free(&self) -> bool {
        self.all.available_permits() >= self.size / 2
    }

    fn try_reserved(&self, bytes: u32) -> Option<OwnedSemaphorePermit> {
        let reserved = (bytes <= SMALL_BYTES_MAX).then(|| Arc::clone(&self.reserved))?;
        reserved.try_acquire_many_owned(bytes).ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn early_acks_leave_half_of_the_budget_free() {
        let permits = Permits::new(Budget::InFlight, 6400, &Metrics::new("1"));
        let _most = permits.all.try_acquire_many(3100).unwrap();
        assert!(permits.is_half_free());
        let _more = permits.all.try_acquire().unwrap();
        assert!(!permits.is_half_free());
    }

    #[test]
    fn only_small_produces_get_the_reserved_part() {
        let size = SMALL_PART * 2 * SMALL_BYTES_MAX as usize;
        let permits = Permits::new(Budget::InFlight, size, &Metrics::new("1"));
        assert!(permits.try_reserved(SMALL_BYTES_MAX + 1).is_none());
        let small = [(); 3].map(|()| permits.try_reserved(SMALL_BYTES_MAX));
        assert_eq!(small.each_ref().map(Option::is_some), [true, true, false]);
    }
}
