//! The scrub: reads all replicas of this node slowly, so that damage is found before a second copy fails.
//!
//! Storage notes what it finds, and `reconcile/unhealthy.rs` replaces the replica from the others; `repair.rs` does what
//! needs no others. A pass calls only storage and the tier, so quiet Raft groups stay quiet. Between two passes nothing wakes up.

mod repair;
mod walk;

use std::{sync::Arc, time::Duration};

use kelda_consensus::{CatalogGroup, Groups};
use kelda_storage::{ScrubProgress, Storage, background::Rate};
use kelda_telemetry::{ScrubMetrics, Thread, clock};
use kelda_types::{CATALOG_GROUP, RaftGroupId};
use tokio::{
    sync::watch,
    time::{Instant, sleep},
};
use walk::{PERIOD, Pace, Replica, StorageEnded};

use crate::{Resources, blocking::run_blocking, directory::Directory, tier::upload::compare};

/// A node that has just started needs its disk to catch up.
const START_DELAY: Duration = Duration::from_secs(60);

/// See the module.
pub(crate) struct Scrubber {
    storage: Storage,
    raft_groups: Groups,
    catalog: CatalogGroup,
    directory: watch::Receiver<Arc<Directory>>,
    metrics: ScrubMetrics,
    bytes_per_second: u64,
    interval: Duration,
    /// Whether the node has started without partitions.
    is_new: bool,
}

impl Scrubber {
    pub(crate) fn new(resources: &Resources, directory: watch::Receiver<Arc<Directory>>) -> Self {
        let is_new = directory.borrow().partitions().next().is_none();
        Self {
            storage: resources.storage.clone(),
            raft_groups: resources.raft_groups.clone(),
            catalog: resources.catalog.clone(),
            metrics: ScrubMetrics::new(resources.metrics.instruments()),
            bytes_per_second: resources.config.scrub_bytes_per_second,
            interval: resources.config.scrub_interval,
            directory,
            is_new,
        }
    }

    /// Runs until the broker or its storage ends.
    pub(crate) async fn run(self) {
        let is_on = self.bytes_per_second > 0;
        let scrubber = Arc::new(self);
        // All may be dropped anywhere: they only read, or wait for a purge.
        tokio::select! {
            _ = scrubber.make_passes(), if is_on => {}
            _ = scrubber.confirm_damage(), if is_on => {}
            () = scrubber.replace_damaged_logs() => {}
        }
    }

    async fn make_passes(self: &Arc<Self>) -> Result<(), StorageEnded> {
        let storage = self.storage.clone();
        let saved = run_blocking(move || storage.scrub_progress()).await;
        let saved = saved.ok().flatten();
        let mut pause = self
            .due_in(saved.as_ref())
            .max(START_DELAY.min(self.interval));
        let ended_now = || ScrubProgress {
            ended_ms: clock::now_ms(),
            cursor: None,
        };
        let mut progress = saved.unwrap_or_else(ended_now);
        let mut pace = self.pace();
        loop {
            self.metrics.set_ended_ms(progress.ended_ms);
            sleep(pause).await;
            pace = on_own_thread(Arc::clone(self).pass(progress, pace)).await?;
            (progress, pause) = (ended_now(), self.interval);
            self.save(progress.clone()).await;
            self.metrics.passed();
        }
    }

    /// The time until the first pass of this process.
    fn due_in(&self, saved: Option<&ScrubProgress>) -> Duration {
        match saved {
            None if self.is_new => self.interval,
            Some(ScrubProgress {
                ended_ms,
                cursor: None,
            }) => {
                // A time in the future must not put the pass off at each start.
                let ago_ms = clock::now_ms().abs_diff(*ended_ms);
                self.interval.saturating_sub(Duration::from_millis(ago_ms))
            }
            _ => Duration::ZERO,
        }
    }

    /// Goes through the Raft groups in order of id, from the cursor on.
    async fn pass(
        self: Arc<Self>,
        progress: ScrubProgress,
        mut pace: Pace,
    ) -> Result<Pace, StorageEnded> {
        let ScrubProgress {
            ended_ms,
            mut cursor,
        } = progress;
        let first = cursor.as_ref().map_or(CATALOG_GROUP, |it| it.group);
        self.storage.close_sealed();
        let mut saved = Instant::now();
        for id in self.running().into_iter().filter(|id| *id >= first) {
            let Some(replica) = self.replica(id) else {
                continue;
            };
            let mut walk = replica.walk(cursor.take().filter(|it| it.group == id));
            while walk.step(&self.metrics, &mut pace).await? {
                // A disk may be slower than the rate.
                if pace.is_used_up() || saved.elapsed() >= PERIOD {
                    let cursor = Some(walk.cursor());
                    self.save(ScrubProgress { ended_ms, cursor }).await;
                    pace.rest().await;
                    saved = Instant::now();
                }
            }
            if let Replica::Partition(partition) = &replica
                && let Ok(log) = partition.log()
            {
                compare::scrub(log).await;
            }
        }
        self.storage.close_sealed();
        Ok(pace)
    }

    async fn save(&self, progress: ScrubProgress) {
        let storage = self.storage.clone();
        if let Ok(Err(error)) = run_blocking(move || storage.save_scrub_progress(progress)).await {
            tracing::debug!(%error, "cannot save the progress of the scrub");
        }
    }

    fn pace(&self) -> Pace {
        let rate = Rate::Always(self.bytes_per_second);
        Pace {
            share: self.storage.background().share(rate),
            beat: self.raft_groups.beat(),
        }
    }

    /// The Raft groups that run here, ascending.
    fn running(&self) -> Vec<RaftGroupId> {
        let directory = Arc::clone(&self.directory.borrow());
        let partitions = directory.partitions().map(|it| it.raft_group.id());
        let mut all: Vec<_> = partitions.chain([CATALOG_GROUP]).collect();
        all.sort_unstable();
        all
    }

    /// The replica of a Raft group, if it still runs here.
    fn replica(&self, id: RaftGroupId) -> Option<Replica> {
        if id == CATALOG_GROUP {
            return Some(Replica::Catalog(Box::new(self.catalog.group().clone())));
        }
        let (catalog, directory) = (self.catalog.view(), Arc::clone(&self.directory.borrow()));
        let (topic, number) = catalog.partition_of_group(id)?;
        let slot = directory.topics.get(topic)?.slot_of(number, id)?;
        slot.clone().ok().map(Replica::Partition)
    }
}

/// Runs a pass on threads that end with it: the allocator keeps megabytes for each idle thread that has once read entries.
async fn on_own_thread(
    pass: impl Future<Output = Result<Pace, StorageEnded>> + Send + 'static,
) -> Result<Pace, StorageEnded> {
    let Ok(thread) = Thread::start("scrub") else {
        return pass.await;
    };
    let ended = kelda_task::spawn_on(pass, thread.handle()).await;
    ended.unwrap_or(Err(StorageEnded))
}
