//! What the catalog's leader was told of all partitions, and asking it.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};

use kelda_proto::internal::v1::{
    GetOverviewRequest, GetOverviewResponse, ReportRequest, ReportResponse,
};
use tokio::{
    sync::watch,
    time::{Instant, sleep, timeout, timeout_at},
};

use super::{
    is_settled,
    replica_health::Lagging,
    stalled::{Moves, on_their_way},
};
use crate::{
    broker::{Broker, Error, route::POLL_INTERVAL},
    consensus::CatalogView,
    machine::placement::Load,
    types::{COUNTER_MAX, GroupId, LogIndex, NodeId, lock::Locked as _},
};

/// How long a call may wait for what it can do without.
const SOON: Duration = Duration::from_secs(1);
/// How long an answer is good for others who ask, at least.
const SHARED_FOR: Duration = Duration::from_millis(100);
/// How often who is alive is looked at while somebody waits for a change.
const ALIVE_INTERVAL: Duration = Duration::from_secs(1);
/// How long the catalog's leader may take to answer.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);
/// Longest wait for a change that a node may ask for.
const WAIT_MAX: Duration = Duration::from_secs(60);

/// What is known of nodes and partitions.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(in crate::broker) struct Overview {
    pub(super) version: u64,
    /// Version of the catalog that its leader had then.
    pub(super) catalog_version: u64,
    pub(super) alive: BTreeSet<NodeId>,
    pub(super) complete: bool,
    /// Those that have a leader.
    pub(super) partitions: BTreeMap<GroupId, Known>,
    /// Replicas that do not run though they are to, and whether they are damaged.
    pub(super) closed: BTreeMap<(GroupId, NodeId), bool>,
    /// Groups on their way to other members that get no further.
    pub(super) stalled: BTreeSet<GroupId>,
}

/// A partition, as its leader sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Known {
    pub(super) leader: NodeId,
    pub(super) voters: BTreeSet<NodeId>,
    pub(super) learners: BTreeSet<NodeId>,
    pub(super) load: Load,
    pub(super) lagging: Vec<Lagging>,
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
    pub(in crate::broker) fn report_of(&self, raft_group: GroupId) -> Option<(NodeId, u64)> {
        let known = self.partitions.get(&raft_group)?;
        let lives = self.alive.contains(&known.leader);
        lives.then_some((known.leader, known.load.disk_bytes))
    }

    /// Whether a partition's group is on its way to these replicas. One that waits for a silent node, or gets no further,
    /// is not: it may never get there, and must not hold up others.
    pub(super) fn is_moving(&self, raft_group: GroupId, replicas: &[NodeId]) -> bool {
        !self.stalled.contains(&raft_group) && self.is_on_its_way(raft_group, replicas)
    }

    pub(super) fn is_on_its_way(&self, raft_group: GroupId, replicas: &[NodeId]) -> bool {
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

/// What the catalog's leader said last, and when it was asked.
pub(in crate::broker) type CachedOverview = tokio::sync::Mutex<Option<(Instant, Arc<Overview>)>>;

/// The reports that came to this node, for while it leads the catalog.
pub(in crate::broker) struct Reports {
    known: Mutex<Reported>,
    version: watch::Sender<u64>,
    /// Counts the changes of loads.
    loads: watch::Sender<u64>,
}

#[derive(Default)]
struct Reported {
    /// Of this node as the catalog's leader. What was said in another one is too old.
    term: u64,
    partitions: BTreeMap<GroupId, Known>,
    /// The newest report of each partition, also while nobody says any more that it leads it.
    newest: BTreeMap<GroupId, ReportEpoch>,
    /// Who has reported since this node leads.
    from: BTreeSet<NodeId>,
    alive: BTreeSet<NodeId>,
    /// Those of them that are silent now: their reports are not waited for.
    silent: BTreeSet<NodeId>,
    closed: BTreeMap<(GroupId, NodeId), bool>,
    moves: Moves,
}

impl Reports {
    /// None yet. Versions of one node differ from those of all others.
    pub(in crate::broker) fn new(node: NodeId) -> Self {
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
        let reported: BTreeSet<GroupId> = partitions.iter().map(|it| GroupId(it.group)).collect();
        let mut changed = known.from.insert(from);
        let closed_before = known.closed.clone();
        known.closed.retain(|(_, node), _| *node != from);
        let closed = report.closed.iter();
        let closed = closed.map(|it| ((GroupId(it.group), from), it.damaged));
        known.closed.extend(closed);
        changed |= known.closed != closed_before;
        let mut loads_changed = false;
        let before = known.partitions.len();
        let keeps =
            |raft_group: &GroupId, it: &Known| it.leader != from || reported.contains(raft_group);
        known
            .partitions
            .retain(|raft_group, it| keeps(raft_group, it));
        changed |= known.partitions.len() != before;
        for report in partitions {
            let raft_group = GroupId(report.group);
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
                ) != (
                    partition.leader,
                    partition.voters,
                    partition.learners,
                    partition.lagging,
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
    fn forget(&self, term: u64, exists: impl Fn(GroupId) -> bool) {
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
            // Nobody is alive after the term changed: all that was reported in the one before is forgotten.
            complete: !known.alive.is_empty() && awaited.all(|node| known.from.contains(node)),
            partitions: known.partitions.clone(),
            catalog_version: 0,
            closed: known.closed.clone(),
            stalled: BTreeSet::new(),
        }
    }

    /// Takes note of how far the partitions have come that are on their way, and says which get no further.
    fn stalled(&self, term: u64, catalog: &CatalogView, overview: &Overview) -> BTreeSet<GroupId> {
        self.lock(term).moves.check(on_their_way(catalog, overview))
    }
}

impl Broker {
    /// What this node knows as the catalog's leader; nothing if it does not lead, which takes a quorum to say: others may
    /// have elected a leader while it slept, and moved everything.
    pub(super) async fn overview_here(&self) -> Option<Overview> {
        let leads = self.shared.catalog.group().confirm_lead().await;
        leads.then(|| self.noted_overview()).flatten()
    }

    /// Version of what was reported to this node, while it has not noticed that another one leads the catalog.
    fn noted_version(&self) -> Option<u64> {
        let raft_group = self.shared.catalog.group();
        if !raft_group.may_lead() {
            return None;
        }
        let catalog = self.shared.catalog.view();
        let mut alive = raft_group.present();
        alive.retain(|node| catalog.node(*node).is_some());
        let is_silent = |node: &NodeId| self.shared.raft_groups.is_lost(*node);
        let silent = alive.iter().copied().filter(is_silent).collect();
        self.shared
            .reports
            .note_alive(raft_group.term(), alive, silent);
        Some(*self.shared.reports.version.borrow())
    }

    /// What was reported to this node, while it has not noticed that another one leads the catalog.
    pub(super) fn noted_overview(&self) -> Option<Overview> {
        self.noted_version()?;
        let catalog = self.shared.catalog.view();
        let term = self.shared.catalog.group().term();
        let exists = |raft_group| catalog.partition_of_group(raft_group).is_some();
        self.shared.reports.forget(term, exists);
        let mut overview = self.shared.reports.overview(term);
        overview.catalog_version = catalog.version();
        overview.stalled = self.shared.reports.stalled(term, &catalog, &overview);
        Some(overview)
    }

    /// Waits for a version of the catalog that has all that was acknowledged before this was called: its leader says
    /// which. What is stored here does not tell: a node that comes back still knows the leader that it had, and not what
    /// that one did meanwhile.
    pub(in crate::broker) async fn newest_catalog(&self) -> u64 {
        loop {
            if let Some(version) = self.ask_catalog_version().await {
                return version;
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    async fn ask_catalog_version(&self) -> Option<u64> {
        let leader = self.shared.catalog.group().leader()?;
        if leader == self.node() {
            return self.catalog_version_here().await;
        }
        let mut client = self.peer(leader).ok()?;
        let request = GetOverviewRequest {
            only_catalog_version: true,
            ..GetOverviewRequest::default()
        };
        let response = timeout(RESPONSE_TIMEOUT, client.get_overview(request)).await;
        let response = response.ok()?.ok()?.into_inner();
        (!response.not_leader).then_some(response.catalog_version)
    }

    /// Version of the catalog, if this node leads it.
    async fn catalog_version_here(&self) -> Option<u64> {
        let leads = self.shared.catalog.group().confirm_lead().await;
        leads.then(|| self.shared.catalog.view().version())
    }

    /// What the catalog's leader knows, once all nodes that answer have reported to it.
    pub(super) async fn overview(&self) -> Result<Overview, Error> {
        let deadline = Instant::now() + RESPONSE_TIMEOUT;
        loop {
            let asked = self.ask_overview(0, Duration::ZERO);
            let overview = timeout_at(deadline, asked).await.ok().flatten();
            let has_leader = overview.is_some();
            if let Some(overview) = overview.filter(|it| it.complete) {
                return Ok(overview);
            }
            if Instant::now() + POLL_INTERVAL >= deadline {
                return Err(if has_leader {
                    Error::NotReady
                } else {
                    Error::NoCatalogLeader
                });
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// The same for who can do without. Those who ask at the same time share one answer, since each has all partitions.
    pub(in crate::broker) async fn overview_soon(&self) -> Option<Arc<Overview>> {
        let came = Instant::now();
        let asked = async {
            let mut cached = self.shared.overview.lock().await;
            let shared_for = SHARED_FOR.max(self.directory().pause());
            if let Some((asked, overview)) = &*cached
                && came.saturating_duration_since(*asked) < shared_for
            {
                return Some(Arc::clone(overview));
            }
            let now = Instant::now();
            let overview = Arc::new(self.ask_overview(0, Duration::ZERO).await?);
            *cached = Some((now, Arc::clone(&overview)));
            Some(overview)
        };
        timeout(SOON, asked).await.ok()?
    }

    /// Asks the catalog's leader for a version other than `known`, for a while.
    pub(super) async fn ask_overview(&self, known: u64, wait: Duration) -> Option<Overview> {
        let raft_group = self.shared.catalog.group();
        let leader = raft_group.leader()?;
        if leader == self.node() {
            return self.overview_other_than(known, wait).await;
        }
        let mut client = self.peer(leader).ok()?;
        let request = GetOverviewRequest {
            known_version: known,
            wait_ms_max: i32::try_from(wait.as_millis()).unwrap_or(i32::MAX),
            only_catalog_version: false,
        };
        let response = tokio::select! {
            response = timeout(wait + RESPONSE_TIMEOUT, client.get_overview(request)) => response,
            // A frozen leader never answers, and the next one can be asked.
            () = raft_group.leader_changed(Some(leader)) => return None,
        };
        let response = response.ok()?.ok()?.into_inner();
        (!response.not_leader).then(|| response.into())
    }

    /// For another node: a version other than the one that it has, once there is one or its wait is over.
    pub async fn overview_for(&self, request: &GetOverviewRequest) -> GetOverviewResponse {
        if request.only_catalog_version {
            let version = self.catalog_version_here().await;
            return GetOverviewResponse {
                not_leader: version.is_none(),
                catalog_version: version.unwrap_or_default(),
                ..GetOverviewResponse::default()
            };
        }
        let wait = Duration::from_millis(u64::from(request.wait_ms_max.unsigned_abs()));
        match self
            .overview_other_than(request.known_version, wait.min(WAIT_MAX))
            .await
        {
            None => GetOverviewResponse {
                not_leader: true,
                ..GetOverviewResponse::default()
            },
            Some(overview) => overview.into(),
        }
    }

    async fn overview_other_than(&self, known: u64, wait: Duration) -> Option<Overview> {
        let deadline = Instant::now() + wait;
        let mut versions = self.shared.reports.versions();
        loop {
            versions.mark_unchanged();
            // Only to see whether there is something to tell: asking the others each time would keep the catalog awake.
            let version = self.noted_version()?;
            if version != known || Instant::now() >= deadline {
                return self.overview_here().await;
            }
            let pause = deadline.min(Instant::now() + ALIVE_INTERVAL);
            // Whatever ends the pause, all is looked at again.
            let _ = timeout_at(pause, versions.changed()).await;
        }
    }

    /// Takes note of what another node leads, if this one leads the catalog.
    pub fn take_report(&self, from: NodeId, report: &ReportRequest) -> ReportResponse {
        let raft_group = self.shared.catalog.group();
        let leads = raft_group.leader() == Some(self.node());
        if leads {
            self.shared.reports.note(raft_group.term(), from, report);
        }
        ReportResponse { not_leader: !leads }
    }
}

#[cfg(test)]
mod tests;
