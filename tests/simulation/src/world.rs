//! What the parts of a run share: nodes, network, trace, what clients know, and what was found.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
    sync::{Arc, Mutex, MutexGuard, PoisonError, atomic::AtomicBool},
};

use kelda_storage::Mistake;
use kelda_types::{NodeId, RaftGroupId};

use crate::{
    checker::Recorder,
    disk::{Disk, Fault, Image, Random},
    invariants::Invariants,
    large,
    network::Network,
    node::{End, Life},
    rows,
    schedule::Faults,
    starved::Turns,
    tiering::Bucket,
    trace::Trace,
};

/// Most partitions that clients write to.
const WRITTEN_MAX: i32 = 2;

/// What happened in a run, in numbers.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Counts {
    /// Transactions of all nodes.
    pub(crate) commits: u64,
    /// Lives that ended by a power cut.
    pub(crate) power_cuts: u64,
    /// Lives that ended by a kill.
    pub(crate) kills: u64,
    /// Syncs that failed.
    pub(crate) failed_syncs: u64,
    /// Times that the network was cut.
    pub(crate) partitions: u64,
    /// Changes of a group's members that were asked for.
    pub(crate) member_changes: u64,
    /// Disks that were made slow.
    pub(crate) slow_disks: u64,
    /// Leaders that were asked to hand over.
    pub(crate) hand_overs: u64,
    /// Times that the front of a log was purged behind a snapshot.
    pub(crate) purges: u64,
    /// Passes of compaction that were finished.
    pub(crate) passes: u64,
    /// Stages that were published.
    pub(crate) publishes: u64,
    /// Segments that were uploaded.
    pub(crate) uploads: u64,
    /// Rows that were damaged.
    pub(crate) damaged_rows: u64,
    /// Replicas whose volumes were ruined.
    pub(crate) ruined_replicas: u64,
    /// Messages that a node of a large cluster sends without faults.
    pub(crate) node_messages_per_second: u64,
    /// Time until all groups of a large cluster had leaders again.
    pub(crate) failover_ms: u64,
}

/// A node and its machine.
#[derive(Default)]
struct Machine {
    life: Option<Arc<Life>>,
    lives: u64,
    disk: Disk,
    /// Whether a database was ever made: a file gets its name only then, so half a one is never opened.
    has_database: bool,
}

impl Machine {
    /// Changes the files of a node that is down.
    fn change_files<T>(&mut self, change: impl FnOnce(&mut Image) -> T) -> T {
        let mut image = self.disk.after_kill();
        let result = change(&mut image);
        self.disk = Disk::new(image, None);
        result
    }
}

/// What kind of run it is.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Plan {
    pub(crate) faults: Faults,
    /// A mistake of the writers that is to be found.
    pub(crate) mistake: Mistake,
    /// Another one: a start trusts the page cache.
    pub(crate) trusts_cache: bool,
    /// The call to its disk at which the victim of `steps.rs` crashes.
    pub(crate) step: u64,
}

impl From<Faults> for Plan {
    fn from(faults: Faults) -> Self {
        Self {
            faults,
            mistake: Mistake::None,
            trusts_cache: false,
            step: 0,
        }
    }
}

/// One run.
pub(crate) struct World {
    pub(crate) seed: u64,
    pub(crate) plan: Plan,
    /// Old records are deleted; then the histories of clients may have gaps.
    pub(crate) retains: bool,
    pub(crate) trace: Trace,
    pub(crate) network: Network,
    /// When nodes get time.
    pub(crate) turns: Turns,
    pub(crate) recorder: Recorder,
    pub(crate) bucket: Mutex<Bucket>,
    machines: Mutex<BTreeMap<NodeId, Machine>>,
    replicas: Mutex<BTreeSet<NodeId>>,
    invariants: Mutex<Invariants>,
    counts: Mutex<Counts>,
    /// Offset behind everything that was acknowledged to a client, by partition.
    acknowledged_ends: Mutex<BTreeMap<i32, u64>>,
    /// The replicas that are damaged, until they are replaced. All are on one node.
    damaged: Mutex<BTreeSet<(NodeId, RaftGroupId)>>,
    /// Clients begin nothing new.
    pub(crate) is_over: AtomicBool,
    /// Draws what is lost with the power.
    luck: Mutex<Random>,
}

/// What is behind a lock, whoever panicked with it.
pub(crate) fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl World {
    pub(crate) fn new(seed: u64, plan: Plan, echo: bool) -> Arc<Self> {
        let (trace, turns) = (Trace::new(echo), Turns::new());
        let random = |salt: u64| Random::new(seed.wrapping_mul(0x0001_0000_0001) ^ salt);
        Arc::new(Self {
            seed,
            plan,
            retains: match plan.faults {
                Faults::Mixed | Faults::Compaction | Faults::Tiering => random(1 << 55).chance(20),
                Faults::Transactions => random(1 << 55).chance(60),
                _ => false,
            },
            network: Network::new(trace.clone(), random(1 << 50), turns.clone()),
            turns,
            trace,
            recorder: Recorder::default(),
            bucket: Mutex::default(),
            machines: Mutex::default(),
            replicas: Mutex::default(),
            invariants: Mutex::default(),
            counts: Mutex::default(),
            acknowledged_ends: Mutex::default(),
            damaged: Mutex::default(),
            is_over: AtomicBool::new(false),
            luck: Mutex::new(random(1 << 51)),
        })
    }

    pub(crate) fn compacts(&self) -> bool {
        self.plan.faults == Faults::Compaction || self.transacts() && self.seed.is_multiple_of(2)
    }

    pub(crate) fn transacts(&self) -> bool {
        self.plan.faults == Faults::Transactions || self.tiers() && !self.seed.is_multiple_of(2)
    }

    pub(crate) fn tiers(&self) -> bool {
        self.plan.faults == Faults::Tiering
    }

    /// Whether some records are elsewhere than in the entries that gave them their offsets. That needs protocol version 3.
    pub(crate) fn has_indirect_records(&self) -> bool {
        self.compacts() || self.transacts() || self.tiers()
    }

    /// Whether logs lose their front, so that a late replica needs a snapshot.
    pub(crate) fn purges(&self) -> bool {
        self.retains || self.has_indirect_records()
    }

    pub(crate) fn invariants(&self) -> MutexGuard<'_, Invariants> {
        locked(&self.invariants)
    }

    /// Notes what does not hold.
    pub(crate) fn violation(&self, text: String) {
        self.trace.note(format_args!("violation: {text}"));
        self.invariants().violation(text);
    }

    pub(crate) fn count(&self, change: impl FnOnce(&mut Counts)) {
        change(&mut locked(&self.counts));
    }

    pub(crate) fn counts(&self) -> Counts {
        *locked(&self.counts)
    }

    /// The numbers of the partitions.
    pub(crate) fn partitions(&self) -> Range<i32> {
        0..self.plan.faults.partitions()
    }

    /// Those of the partitions that clients write to.
    pub(crate) fn written(&self) -> Range<i32> {
        0..self.plan.faults.partitions().min(WRITTEN_MAX)
    }

    /// The members that the group of a partition is to have.
    pub(crate) fn replicas(&self, partition: i32) -> BTreeSet<NodeId> {
        match self.plan.faults {
            Faults::Large => large::replicas(partition),
            _ => locked(&self.replicas).clone(),
        }
    }

    pub(crate) fn set_replicas(&self, replicas: BTreeSet<NodeId>) {
        *locked(&self.replicas) = replicas;
    }

    /// Starts a node that does not run. With a fault its disk fails again at that write or sync, perhaps before it is
    /// open.
    pub(crate) fn start(self: &Arc<Self>, node: NodeId, fault: Option<Fault>) {
        if self.life(node).is_some() {
            return;
        }
        // What is left of a life that nobody has ended.
        self.end(node, End::PowerCut);
        let (disk, number) = {
            let mut machines = locked(&self.machines);
            let machine = machines.entry(node).or_default();
            machine.lives += 1;
            if !machine.has_database {
                machine.disk = Disk::default();
            }
            (std::mem::take(&mut machine.disk), machine.lives)
        };
        if let Some(fault) = fault {
            disk.plan(fault);
        }
        if self.plan.trusts_cache {
            disk.ignore_evictions();
        }
        self.trace.note(format_args!("{node} starts life {number}"));
        let life = Life::begin(self, node, number, disk.clone());
        let mut machines = locked(&self.machines);
        let machine = machines.entry(node).or_default();
        machine.has_database |= life.is_some();
        if life.is_none() {
            machine.disk = match fault {
                Some(Fault::Sync(_)) => disk.after_kill_in_place(),
                _ => Disk::new(disk.after_power_loss(&mut locked(&self.luck)), None),
            };
        }
        machine.life = life;
    }

    /// Ends the life of a node, if it runs.
    pub(crate) fn end(&self, node: NodeId, end: End) {
        let mut machines = locked(&self.machines);
        let Some(machine) = machines.get_mut(&node) else {
            return;
        };
        let Some(life) = machine.life.take() else {
            return;
        };
        machine.disk = life.end(end, &mut locked(&self.luck));
        let bytes: usize = machine.disk.after_kill().values().map(Vec::len).sum();
        drop(machines);
        self.trace
            .note(format_args!("{node} {end:?}, {bytes} bytes are left"));
        self.count(|counts| match end {
            End::PowerCut => counts.power_cuts += 1,
            End::Kill => counts.kills += 1,
        });
        tokio::spawn(async move { life.bury().await });
    }

    /// Damages a row that a node has stored of a group, while the node is down. Returns which one.
    pub(crate) fn damage(&self, node: NodeId, group: RaftGroupId, random: &mut Random) -> String {
        let row = {
            let mut machines = locked(&self.machines);
            let machine = machines.entry(node).or_default();
            machine.change_files(|image| rows::damage(image, group, random))
        };
        self.trace
            .note(format_args!("{node} has damage in {row} of group {group}"));
        self.count(|counts| counts.damaged_rows += 1);
        locked(&self.damaged).insert((node, group));
        row
    }

    /// Ruins all volumes of a node, while it is down.
    pub(crate) fn ruin_volumes(&self, node: NodeId, random: &mut Random) {
        let groups = {
            let mut machines = locked(&self.machines);
            let machine = machines.entry(node).or_default();
            machine.change_files(|image| rows::ruin_volumes(image, random))
        };
        self.trace
            .note(format_args!("{node} has lost the volumes of {groups:?}"));
        self.count(|counts| counts.ruined_replicas += groups.len() as u64);
        locked(&self.damaged).extend(groups.into_iter().map(|group| (node, group)));
    }

    /// Whether a replica is damaged: whoever reads it may be told so.
    pub(crate) fn is_damaged(&self, node: NodeId, group: RaftGroupId) -> bool {
        locked(&self.damaged).contains(&(node, group))
    }

    /// The damaged replica was emptied.
    pub(crate) fn has_emptied(&self, node: NodeId, group: RaftGroupId) {
        self.trace
            .note(format_args!("{node} has emptied group {group}"));
        locked(&self.damaged).remove(&(node, group));
        self.invariants().forget_vote(node, group);
    }

    /// The nodes that there are.
    pub(crate) fn nodes(&self) -> Vec<NodeId> {
        locked(&self.machines).keys().copied().collect()
    }

    /// The life of a node that runs.
    pub(crate) fn life(&self, node: NodeId) -> Option<Arc<Life>> {
        let life = locked(&self.machines).get(&node)?.life.clone();
        life.filter(|life| life.pulse.beats())
    }

    /// All lives.
    pub(crate) fn lives(&self) -> Vec<Arc<Life>> {
        let machines = locked(&self.machines);
        let lives = machines.values().filter_map(|machine| machine.life.clone());
        lives.filter(|life| life.pulse.beats()).collect()
    }

    /// Some life in which a partition is open.
    pub(crate) fn some_life(&self, partition: i32, random: &mut Random) -> Option<Arc<Life>> {
        let mut lives = self.lives();
        lives.retain(|life| life.partition(partition).is_some());
        let count = lives.len() as u64;
        (count > 0).then(|| lives.swap_remove(random.below(count) as usize))
    }

    /// The node that leads a partition, or may.
    pub(crate) fn leader(&self, partition: i32) -> Option<NodeId> {
        let mut lives = self.lives().into_iter();
        let leads = |life: &Arc<Life>| {
            let partition = life.partition(partition);
            partition.is_some_and(|it| it.group().may_lead())
        };
        lives.find(leads).map(|life| life.node)
    }

    /// Whether every partition has a leader.
    pub(crate) fn are_led(&self) -> bool {
        let mut partitions = self.partitions();
        partitions.all(|partition| self.leader(partition).is_some())
    }

    /// Offset behind everything that was acknowledged of a partition.
    pub(crate) fn acknowledged_end(&self, partition: i32) -> u64 {
        let ends = locked(&self.acknowledged_ends);
        ends.get(&partition).copied().unwrap_or(0)
    }

    /// Records of a partition up to `end` were acknowledged.
    pub(crate) fn acknowledge(&self, partition: i32, end: u64) {
        let end = end.max(self.acknowledged_end(partition));
        locked(&self.acknowledged_ends).insert(partition, end);
        self.check_speakers();
    }

    /// The latest term of each group.
    pub(crate) fn terms(&self) -> BTreeMap<RaftGroupId, u64> {
        let mut terms = BTreeMap::new();
        for group in self.lives().iter().flat_map(|life| life.open_groups()) {
            let latest = terms.entry(group.id()).or_insert(0);
            *latest = group.term().max(*latest);
        }
        terms
    }

    /// At most one node speaks for a group, and it has everything that was acknowledged.
    pub(crate) fn check_speakers(&self) {
        let lives = self.lives();
        let speaks = |life: &&Arc<Life>| life.catalog().is_some_and(|it| it.group().leads());
        let speakers = lives.iter().filter(speaks).map(|life| life.node);
        self.check_one_speaks("the catalog", &speakers.collect::<Vec<_>>());
        for partition in self.written() {
            let floor = self.acknowledged_end(partition);
            let mut speakers = Vec::new();
            for life in &lives {
                let Some(open) = life.partition(partition) else {
                    continue;
                };
                let (node, end) = (life.node, open.view().end.0);
                if !open.group().leads() {
                    continue;
                }
                speakers.push(node);
                if end < floor {
                    self.violation(format!(
                        "{node} leads partition {partition}, ends at {end}, {floor} is acknowledged"
                    ));
                }
            }
            self.check_one_speaks(&format!("partition {partition}"), &speakers);
        }
    }

    fn check_one_speaks(&self, what: &str, speakers: &[NodeId]) {
        if speakers.len() > 1 {
            self.violation(format!("{speakers:?} speak for {what} at once"));
        }
    }
}
