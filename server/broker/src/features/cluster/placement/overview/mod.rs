//! What the catalog's leader was told of all partitions, and asking it.

mod leaders;
mod source;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Mutex, MutexGuard},
};

use kelda_consensus::CatalogView;
use kelda_machine::placement::Load;
use kelda_proto::{internal::v1::ReportRequest, v1::RetentionHold};
use kelda_types::{COUNTER_MAX, LogIndex, NodeId, RaftGroupId, lock::Locked as _};
use tokio::sync::watch;

use super::{
    is_settled,
    replica_health::Lagging,
    stalled::{Moves, on_their_way},
};

pub(super) use leaders::Leader;
pub use source::Overviews;

/// The state of nodes and partitions, as reported.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Overview {
    pub(super) version: u64,
    /// Version of the catalog that its leader had then.
    pub(super) catalog_version: u64,
    pub(super) alive: BTreeSet<NodeId>,
    /// Nodes that have been silent for a few seconds, though they may still count as alive.
    pub(super) silent: BTreeSet<NodeId>,
    pub(super) complete: bool,
    /// Those that have a leader.
    pub(super) partitions: BTreeMap<RaftGroupId, Known>,
    /// Replicas that do not run though they are to, and whether they are damaged.
    pub(super) closed: BTreeMap<(RaftGroupId, NodeId), bool>,
    /// Groups on their way to other members that get no further.
    pub(super) stalled: BTreeSet<RaftGroupId>,
}

/// A partition, as its leader sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Known {
    pub(super) leader: NodeId,
    pub(super) voters: BTreeSet<NodeId>,
    pub(super) learners: BTreeSet<NodeId>,
    pub(super) load: Load,
    pub(super) lagging: Vec<Lagging>,
    pub(super) retention_hold: Option<RetentionHold>,
    pub(super) epoch: ReportEpoch,
}

/// Which of two reports of a partition is newer: the greater.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct ReportEpoch {
    /// Of the partition's leader.
    pub(super) term: u64,
    /// That leader: two nodes can have led in the same term, the one of the higher id after the other.
    pub(super) leader: NodeId,
    /// The entry that made its members.
    pub(super) membership: LogIndex,
}

impl Known {
    /// All members of the group.
    pub(super) fn members(&self) -> impl Iterator<Item = NodeId> {
        self.voters.iter().chain(&self.learners).copied()
    }

    pub(super) fn has(&self, node: NodeId) -> bool {
        self.voters.contains(&node) || self.learners.contains(&node)
    }
}

impl Overview {
    /// What is known while nobody has said anything.
    pub(super) fn of_nodes(alive: impl Iterator<Item = NodeId>) -> Self {
        Self {
            alive: alive.collect(),
            ..Self::default()
        }
    }

    /// The leader of a partition and the bytes that it stores of it, as it has reported lately, if it lives.
    pub(crate) fn report_of(&self, raft_group: RaftGroupId) -> Option<(NodeId, u64)> {
        let known = self.partitions.get(&raft_group)?;
        let lives = self.alive.contains(&known.leader);
        lives.then_some((known.leader, known.load.disk_bytes))
    }

    /// Whether a partition's group is on its way to these replicas. One that waits for a silent node, or gets no further,
    /// is not: it may never get there, and must not hold up others.
    pub(super) fn is_moving(&self, raft_group: RaftGroupId, replicas: &[NodeId]) -> bool {
        !self.stalled.contains(&raft_group) && self.is_on_its_way(raft_group, replicas)
    }

    pub(super) fn is_on_its_way(&self, raft_group: RaftGroupId, replicas: &[NodeId]) -> bool {
        let Some(known) = self.partitions.get(&raft_group) else {
            return false;
        };
        let mut missing = replicas.iter().filter(|id| !known.voters.contains(id));
        !is_settled(raft_group, replicas, self) && missing.all(|id| self.alive.contains(id))
    }

    pub(super) fn leaders(&self) -> BTreeMap<NodeId, usize> {
        let mut leaders = BTreeMap::new();
        for known in self.partitions.values() {
            *leaders.entry(known.leader).or_default() += 1;
        }
        leaders
    }
}

/// The reports that came to this node, for while it leads the catalog.
pub(crate) struct Reports {
    known: Mutex<Reported>,
    version: watch::Sender<u64>,
    /// Counts the changes of loads.
    loads: watch::Sender<u64>,
}

#[derive(Default)]
struct Reported {
    /// Of this node as the catalog's leader. What was said in another one is too old.
    term: u64,
    partitions: BTreeMap<RaftGroupId, Known>,
    /// The newest report of each partition, also while nobody says any more that it leads it.
    newest: BTreeMap<RaftGroupId, ReportEpoch>,
    /// Who has reported since this node leads.
    from: BTreeSet<NodeId>,
    alive: BTreeSet<NodeId>,
    /// Those of them that are silent now: their reports are not waited for.
    silent: BTreeSet<NodeId>,
    closed: BTreeMap<(RaftGroupId, NodeId), bool>,
    moves: Moves,
}

impl Reports {
    /// None yet. Versions of one node differ from those of all others.
    pub(crate) fn new(node: NodeId) -> Self {
        Self {
            known: Mutex::default(),
            version: watch::channel((node.0 << 40) + 1).0,
            loads: watch::channel(0).0,
        }
    }

    pub(super) fn versions(&self) -> watch::Receiver<u64> {
        self.version.subscribe()
    }

    pub(super) fn loads(&self) -> watch::Receiver<u64> {
        self.loads.subscribe()
    }

    fn lock(&self, term: u64) -> MutexGuard<'_, Reported> {
        let mut known = self.known.locked();
        if known.term != term {
            *known = Reported {
                term,
                ..Reported::default()
            };
        }
        known
    }

    /// Takes note of what a node leads, but for what another one has led since, and of its replicas that do not run.
    fn note(&self, term: u64, from: NodeId, report: &ReportRequest) {
        let partitions = &report.partitions;
        let mut known = self.lock(term);
        let reported: BTreeSet<RaftGroupId> =
            partitions.iter().map(|it| RaftGroupId(it.group)).collect();
        let mut changed = known.from.insert(from);
        let closed_before = known.closed.clone();
        known.closed.retain(|(_, node), _| *node != from);
        let closed = report.closed.iter();
        let closed = closed.map(|it| ((RaftGroupId(it.group), from), it.damaged));
        known.closed.extend(closed);
        changed |= known.closed != closed_before;
        let mut loads_changed = false;
        let before = known.partitions.len();
        let keeps = |raft_group: &RaftGroupId, it: &Known| {
            it.leader != from || reported.contains(raft_group)
        };
        known
            .partitions
            .retain(|raft_group, it| keeps(raft_group, it));
        changed |= known.partitions.len() != before;
        for report in partitions {
            let raft_group = RaftGroupId(report.group);
            let mut partition = Known::from(report);
            partition.leader = from;
            partition.epoch.leader = from;
            let newest = known.newest.entry(raft_group).or_default();
            // One from a term that nobody can have reached would be the newest for good.
            if partition.epoch < *newest || report.term > COUNTER_MAX {
                continue;
            }
            *newest = partition.epoch;
            let before = known.partitions.insert(raft_group, partition.clone());
            let load_before = before.as_ref().map(|before| before.load);
            loads_changed |= load_before != Some(partition.load);
            changed |= before.is_none_or(|before| {
                (
                    before.leader,
                    before.voters,
                    before.learners,
                    before.lagging,
                    before.retention_hold,
                ) != (
                    partition.leader,
                    partition.voters,
                    partition.learners,
                    partition.lagging,
                    partition.retention_hold,
                )
            });
        }
        drop(known);
        if changed {
            self.version.send_modify(|version| *version += 1);
        }
        if loads_changed {
            self.loads.send_modify(|loads| *loads += 1);
        }
    }

    /// Takes note of who is alive, and who of them is silent now.
    fn note_alive(&self, term: u64, alive: BTreeSet<NodeId>, silent: BTreeSet<NodeId>) {
        let mut known = self.lock(term);
        let changed = known.alive != alive || known.silent != silent;
        known.alive = alive;
        known.silent = silent;
        drop(known);
        if changed {
            self.version.send_modify(|version| *version += 1);
        }
    }

    /// Forgets what is not in the catalog any more.
    fn forget(&self, term: u64, exists: impl Fn(RaftGroupId) -> bool) {
        let mut known = self.lock(term);
        let Reported {
            newest, partitions, ..
        } = &mut *known;
        newest.retain(|raft_group, _| partitions.contains_key(raft_group) || exists(*raft_group));
    }

    fn overview(&self, term: u64) -> Overview {
        let known = self.lock(term);
        let mut awaited = known.alive.difference(&known.silent);
        Overview {
            version: *self.version.borrow(),
            alive: known.alive.clone(),
            silent: known.silent.clone(),
            // Nobody is alive after the term changed: all that was reported in the one before is forgotten.
            complete: !known.alive.is_empty() && awaited.all(|node| known.from.contains(node)),
            partitions: known.partitions.clone(),
            catalog_version: 0,
            closed: known.closed.clone(),
            stalled: BTreeSet::new(),
        }
    }

    /// Takes note of how far the partitions have come that are on their way, and says which get no further.
    fn stalled(
        &self,
        term: u64,
        catalog: &CatalogView,
        overview: &Overview,
    ) -> BTreeSet<RaftGroupId> {
        self.lock(term).moves.check(on_their_way(catalog, overview))
    }
}

#[cfg(test)]
mod tests;
