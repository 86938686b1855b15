//! One life of a node: from its start on a disk to its crash.

use std::{
    collections::BTreeMap,
    sync::{
        Arc, Mutex, OnceLock, PoisonError,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};

use kelda_consensus::{
    CatalogGroup, Group, Groups, OpenError, PartitionGroup, peers::Peers, seeded,
};
use kelda_machine::catalog::Catalog;
use kelda_storage::{Config, Hooks, Steps, Storage};
use kelda_types::{CATALOG_GROUP, NodeId, RaftGroupId};

use tokio::{task::AbortHandle, time::sleep};

use crate::{
    compaction,
    disk::{Disk, Fault, Random},
    healing, keeper, tiering, watching,
    world::{World, locked},
};

/// The one topic.
pub(crate) const TOPIC: &str = "events";
/// Longest that a healthy disk takes for a transaction.
pub(crate) const DISK_MS: u64 = 12;

/// Whether a life still goes on. What a dead one does is never heard of.
#[derive(Clone)]
pub(crate) struct Pulse(Arc<AtomicBool>);

impl Pulse {
    fn new() -> Self {
        Self(Arc::new(AtomicBool::new(true)))
    }

    pub(crate) fn beats(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }

    pub(crate) fn stop(&self) {
        self.0.store(false, Ordering::Relaxed);
    }
}

/// A partition as the catalog has it.
pub(crate) struct Placed {
    pub(crate) number: i32,
    pub(crate) group: RaftGroupId,
    founders: Vec<NodeId>,
}

/// One life of a node.
pub(crate) struct Life {
    pub(crate) node: NodeId,
    /// Counts the lives of the node.
    pub(crate) number: u64,
    pub(crate) pulse: Pulse,
    pub(crate) disk: Disk,
    /// Longest time that a commit takes.
    pub(crate) disk_ms: AtomicU64,
    pub(crate) groups: Groups,
    /// What only ends when it is told to.
    background: Mutex<Vec<AbortHandle>>,
    catalog: OnceLock<CatalogGroup>,
    /// The partitions that are open, by number, and who watches them.
    partitions: Mutex<BTreeMap<i32, (PartitionGroup, AbortHandle)>>,
}

impl Life {
    /// Starts a node on a disk. `None`: the disk failed, as it was told to.
    pub(crate) fn begin(
        world: &Arc<World>,
        node: NodeId,
        number: u64,
        disk: Disk,
    ) -> Option<Arc<Self>> {
        let pulse = Pulse::new();
        let (failing, failed, trace) = (pulse.clone(), disk.clone(), world.trace.clone());
        let broken = Arc::downgrade(world);
        let hooks = Hooks {
            on_fatal: Arc::new(move |error| {
                trace.note(format_args!("{node} storage failed: {error}"));
                failing.stop();
                if let (false, Some(world)) = (failed.failed(), broken.upgrade()) {
                    world.violation(format!("storage of {node} failed by itself: {error}"));
                }
            }),
            ..Hooks::default()
        };
        let (storage, steps) =
            match Storage::open_stepped(disk.clone(), config(), hooks, world.plan.mistake) {
                Ok(opened) => opened,
                Err(error) => {
                    world
                        .trace
                        .note(format_args!("{node} does not open: {error}"));
                    if !disk.failed() {
                        world.violation(format!("{node} does not open: {error}"));
                    }
                    return None;
                }
            };
        let peers = Peers::simulated(node, world.network.port(node, pulse.clone()));
        let groups = Groups::new(storage, peers);
        world.network.open(node, pulse.clone(), groups.clone());
        let life = Arc::new(Self {
            node,
            number,
            pulse,
            disk,
            disk_ms: AtomicU64::new(DISK_MS),
            groups,
            background: Mutex::default(),
            catalog: OnceLock::new(),
            partitions: Mutex::default(),
        });
        tokio::spawn(write(Arc::clone(world), Arc::clone(&life), steps));
        let seed = world.seed.wrapping_mul(1_000_003) ^ (node.0 << 32) ^ number;
        tokio::spawn(seeded(seed, live(Arc::clone(world), Arc::clone(&life))));
        Some(life)
    }

    pub(crate) fn catalog(&self) -> Option<&CatalogGroup> {
        self.catalog.get()
    }

    /// The partition of this number, if it is open.
    pub(crate) fn partition(&self, number: i32) -> Option<PartitionGroup> {
        let partitions = locked(&self.partitions);
        partitions.get(&number).map(|(open, _)| open.clone())
    }

    /// All groups that are open.
    pub(crate) fn open_groups(&self) -> Vec<Group> {
        let catalog = self.catalog().map(|catalog| catalog.group().clone());
        let partitions = locked(&self.partitions);
        let partitions = partitions.values().map(|(open, _)| open.group().clone());
        catalog.into_iter().chain(partitions).collect()
    }

    fn keep(&self, task: &tokio::task::JoinHandle<()>) {
        let background = self.background.lock();
        let mut background = background.unwrap_or_else(PoisonError::into_inner);
        background.push(task.abort_handle());
    }

    /// Ends the tasks of a life whose node is dead.
    pub(crate) async fn bury(&self) {
        let background = {
            let background = self.background.lock();
            std::mem::take(&mut *background.unwrap_or_else(PoisonError::into_inner))
        };
        background.iter().for_each(AbortHandle::abort);
        for group in self.open_groups() {
            group.stop().await;
        }
    }

    /// Opens a partition.
    pub(crate) async fn open(self: &Arc<Self>, world: &Arc<World>, placed: &Placed) {
        let group = placed.group;
        let opened = self.groups.open_partition(group, &placed.founders).await;
        let partition = match opened {
            Ok(partition) => partition,
            Err(error) => return did_not_open(world, self, group, &error),
        };
        if !self.pulse.beats() {
            return partition.group().stop().await;
        }
        world
            .trace
            .note(format_args!("{} opened group {group}", self.node));
        let watcher = watching::watch(world, self, partition.group());
        locked(&self.partitions).insert(placed.number, (partition, watcher));
    }

    /// Stops a partition, which may be opened again.
    pub(crate) async fn close(&self, number: i32) {
        let closed = locked(&self.partitions).remove(&number);
        if let Some((partition, watcher)) = closed {
            watcher.abort();
            partition.group().stop().await;
        }
    }
}

pub(crate) fn config() -> Config {
    Config {
        data_dir: None,
        free_floor_bytes: 0,
        // Small enough that entries leave memory, and are read from the disk.
        tail_bytes: 40_000,
        cache_bytes: 4 << 20,
        // Small enough that volumes are sealed, rewritten and deleted in every life.
        volume_bytes: 100_000,
        // Some runs delete volumes.
        allows_damage: true,
    }
}

/// Writes what waits, as fast as the disk is.
async fn write(world: Arc<World>, life: Arc<Life>, mut steps: Steps) {
    let mut random = Random::new(world.seed ^ (life.node.0 << 40) ^ (life.number << 20));
    while life.pulse.beats() {
        let longest = life.disk_ms.load(Ordering::Relaxed);
        sleep(Duration::from_millis(1 + random.below(longest))).await;
        if life.pulse.beats() && steps.step() {
            let calls = life.disk.calls();
            world
                .trace
                .note(format_args!("{} wrote, {calls} calls", life.node));
            world.count(|counts| counts.commits += 1);
        }
    }
}

/// Opens the groups of a node and keeps them as they are to be.
async fn live(world: Arc<World>, life: Arc<Life>) {
    let joined = life.node != NodeId(1);
    let catalog = match life.groups.open_catalog(joined).await {
        Ok(catalog) => life.catalog.get_or_init(|| catalog),
        Err(error) => return did_not_open(&world, &life, CATALOG_GROUP, &error),
    };
    if !life.pulse.beats() {
        return life.bury().await;
    }
    watching::watch(&world, &life, catalog.group());
    tokio::spawn(keeper::keep_catalog(Arc::clone(&world), Arc::clone(&life)));
    let turns = &world.turns;
    let pulse = life.groups.clone().keep_pulse(catalog.clone());
    life.keep(&tokio::spawn(turns.clone().run(life.node, pulse)));
    let elections = life.groups.clone().hold_elections();
    life.keep(&tokio::spawn(turns.clone().run(life.node, elections)));
    life.keep(&tokio::spawn(life.groups.clone().watch_quiet()));
    let mut view = catalog.watch();
    let partitions = loop {
        let mut placed = placed(&view.borrow_and_update());
        placed.retain(|it| it.founders.contains(&life.node));
        if !placed.is_empty() {
            break placed;
        }
        if view.changed().await.is_err() {
            return;
        }
    };
    for placed in &partitions {
        life.open(&world, placed).await;
        let retain = keeper::retain(Arc::clone(&world), Arc::clone(&life), placed.number);
        tokio::spawn(retain);
        let keep = keeper::keep_partition(Arc::clone(&world), Arc::clone(&life), placed.number);
        tokio::spawn(keep);
        if let Some(open) = life
            .partition(placed.number)
            .filter(|_| world.has_indirect_records())
        {
            tokio::spawn(compaction::verify(
                Arc::clone(&world),
                Arc::clone(&life),
                open.clone(),
            ));
            if world.tiers() {
                tokio::spawn(tiering::tier(Arc::clone(&world), Arc::clone(&life), open));
            } else if world.compacts() {
                tokio::spawn(compaction::compact(
                    Arc::clone(&world),
                    Arc::clone(&life),
                    open,
                ));
            }
        }
    }
    healing::replace_damaged(&world, &life, &partitions).await;
}

/// The partitions, once the catalog has them.
fn placed(catalog: &Catalog) -> Vec<Placed> {
    let Some(topic) = catalog.topic(TOPIC) else {
        return Vec::new();
    };
    let partitions = (0..).zip(&topic.partitions);
    let placed = partitions.map(|(number, partition)| Placed {
        number,
        group: partition.group,
        founders: partition.founders.clone(),
    });
    placed.collect()
}

fn did_not_open(world: &World, life: &Life, group: RaftGroupId, error: &OpenError) {
    world.trace.note(format_args!(
        "{} did not open group {group}: {error}",
        life.node
    ));
    let is_meant = life.disk.failed() || world.is_damaged(life.node, group);
    if life.pulse.beats() && !is_meant {
        world.violation(format!("{} did not open group {group}: {error}", life.node));
    }
}

/// How a life ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum End {
    /// The machine loses its power: what was not synced may be lost.
    PowerCut,
    /// The process ends: the page cache keeps what was written, whether the disk has it or not.
    Kill,
}

impl Life {
    /// Ends it now, and gives the disk of the next life.
    pub(crate) fn end(&self, end: End, random: &mut Random) -> Disk {
        self.pulse.stop();
        let disk = match end {
            End::PowerCut => Disk::new(self.disk.after_power_loss(random), None),
            End::Kill => self.disk.after_kill_in_place(),
        };
        self.disk.plan(Fault::Power(0));
        disk
    }
}
