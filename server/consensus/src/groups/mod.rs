//! Opening and deleting the groups of this node.

mod base;
pub(super) mod founding;
pub(super) mod group;
pub(super) mod healing;
mod idempotency;
mod inspect;
pub(super) mod leaving;
pub(super) mod life;
mod published;
pub(super) mod recovery;
pub(super) mod recovery_from_tier;
mod tier;
mod unapplied;

use std::{
    collections::BTreeSet,
    sync::{Arc, Mutex},
    time::Duration,
};

use founding::FOUNDED_AT_ONCE;
use futures::FutureExt as _;
use kelda_proto::internal::v1::{RaftRequest, RaftResponse};
use kelda_storage::{self as storage, Storage};
use kelda_types::{CATALOG_GROUP, NodeId, RaftGroupId};
use tokio::{
    runtime::Handle,
    sync::{Semaphore, watch},
    task::JoinSet,
};

use super::{
    Beat, CatalogGroup, Group, OpenError, PartitionGroup, Sleep,
    home::Home,
    inbox::Inbox,
    machines::{Machine, PartitionMachine},
    observer::Traces,
    purge,
    session_memory::SessionMemory,
    shedding,
};
use crate::peers::Peers;

/// Opens groups on this node's storage. Clones share them.
#[derive(Clone)]
pub struct Groups {
    pub(super) storage: Storage,
    pub(super) home: Home,
    /// Carry the groups of partitions, whoever opens them. At least one.
    runtimes: Arc<[Handle]>,
    purge_reads: Arc<Semaphore>,
    long_trials: Arc<Semaphore>,
    /// Bytes that majorities have needed this disk to take since it is full: see `room.rs`.
    pub(super) overdraft: Arc<Mutex<super::room::Overdraft>>,
    beat: Beat,
    /// Whether those who look after the groups do so also while all of them sleep.
    look_while_asleep: bool,
}

impl Groups {
    /// Groups of a node, stored in `storage`, that reach their members through `peers`. Their tasks run on the current
    /// runtime, whoever opens them.
    pub fn new(storage: Storage, peers: Peers) -> Self {
        Self {
            storage,
            home: Home {
                peers,
                inbox: Inbox::default(),
                ends: watch::Sender::default(),
                missing: watch::Sender::default(),
                changes: watch::Sender::default(),
                stage_begun: Arc::default(),
                in_flight: Default::default(),
                sessions: Arc::default(),
                keys: Arc::default(),
                founding: Arc::new(Semaphore::new(FOUNDED_AT_ONCE)),
            },
            runtimes: Arc::new([Handle::current()]),
            purge_reads: Arc::new(Semaphore::new(purge::READS_AT_ONCE)),
            long_trials: Arc::new(Semaphore::new(shedding::LONG_TRIALS_AT_ONCE)),
            overdraft: Arc::default(),
            beat: Beat::begin(),
            look_while_asleep: false,
        }
    }

    /// The same, with this much memory for the producer sessions of all partitions, and as much for their idempotency keys.
    /// To be called before any is opened.
    #[must_use]
    pub fn with_session_bytes(mut self, bytes: u64) -> Self {
        self.home.sessions = Arc::new(SessionMemory::new(bytes));
        self.home.keys = Arc::new(SessionMemory::new(bytes));
        self
    }

    /// The same, with the groups of partitions spread over these runtimes. To be called before any is opened.
    #[must_use]
    pub fn with_runtimes(mut self, runtimes: Vec<Handle>) -> Self {
        if !runtimes.is_empty() {
            self.runtimes = runtimes.into();
        }
        self
    }

    /// Waits until a running replica without stages has got one since this last returned. Only one task may call it.
    pub async fn stage_begun(&self) {
        self.home.stage_begun.notified().await;
    }

    /// Memory that there is for producer sessions.
    pub fn session_bytes_max(&self) -> u64 {
        self.home.sessions.bytes_max()
    }

    /// Memory that the producer sessions of all partitions here take, about.
    pub fn session_bytes(&self) -> u64 {
        self.home.sessions.bytes()
    }

    /// Memory that the idempotency keys of all partitions here take, about.
    pub fn idempotency_bytes(&self) -> u64 {
        self.home.keys.bytes()
    }

    /// Producer sessions that the partitions here have forgotten since the start.
    pub fn sessions_forgotten(&self) -> u64 {
        self.home.sessions.forgotten()
    }

    /// The same, but with `look` nobody is told that they are asleep, so that what is looked at every so often goes on.
    #[must_use]
    pub fn look_while_asleep(mut self, look: bool) -> Self {
        self.look_while_asleep = look;
        self
    }

    /// The node.
    pub fn node(&self) -> NodeId {
        self.home.peers.node()
    }

    /// The beat of all that this node does now and then.
    pub fn beat(&self) -> Beat {
        self.beat
    }

    /// The way to the other nodes.
    pub fn peers(&self) -> &Peers {
        &self.home.peers
    }

    /// Opens the catalog. If it is new, this node founds it, unless it has `joined` others, who will send it.
    pub async fn open_catalog(&self, joined: bool) -> Result<CatalogGroup, OpenError> {
        let founders = if joined {
            Vec::new()
        } else {
            vec![self.node()]
        };
        let store = self.storage.group(CATALOG_GROUP);
        let catalog = CatalogGroup::open(&self.home, store, &founders).await?;
        self.home.inbox.set_catalog(catalog.watch());
        Ok(catalog)
    }

    /// Opens a partition's group. If it is new, `founders` found it, unless this node has left it before. A group must not
    /// be opened twice at a time.
    pub async fn open_partition(
        &self,
        id: RaftGroupId,
        founders: &[NodeId],
    ) -> Result<PartitionGroup, OpenError> {
        let reader = Arc::<PartitionMachine>::clone;
        let (group, machine) = self.open(id, founders, reader).await?;
        Ok(PartitionGroup {
            group,
            machine,
            purge_reads: Arc::clone(&self.purge_reads),
            long_trials: Arc::clone(&self.long_trials),
        })
    }

    /// As [`Groups::open_partition`], with any machine: see [`Group::open`].
    pub(super) async fn open<M: Machine, R: Send + 'static>(
        &self,
        id: RaftGroupId,
        founders: &[NodeId],
        reader: fn(&M) -> R,
    ) -> Result<(Group, R), OpenError> {
        if let Some((placed, content)) = self.recovered(id) {
            // Boxed, so that it does not make the opening of every group larger.
            self.carry_out_recovery(&placed, content, 0).boxed().await?;
        }
        // All of a simulation is one runtime, and its seed belongs to the task.
        if cfg!(feature = "simulation") {
            return Group::open(&self.home, self.storage.group(id), founders, reader).await;
        }
        let (home, store, founders) =
            (self.home.clone(), self.storage.group(id), founders.to_vec());
        // Raft spawns its tasks where it is opened. A set of one, since it ends its task when it is dropped.
        let mut opening = JoinSet::new();
        opening.spawn_on(
            async move { Group::open(&home, store, &founders, reader).await },
            &self.runtimes[id.among(self.runtimes.len())],
        );
        match opening.join_next().await {
            Some(Ok(opened)) => opened,
            failed => Err(OpenError::Raft {
                group: id,
                detail: match failed {
                    Some(Err(error)) => error.to_string(),
                    _ => "nothing was opened".to_owned(),
                },
            }),
        }
    }

    /// Deletes the data of a group that is not open.
    pub async fn delete(&self, id: RaftGroupId) -> Result<(), storage::Error> {
        self.sync_catalog().await?;
        self.storage.delete_group(id).await
    }

    /// Comes before a replica loses its log. Otherwise a crash could bring back a catalog by which this node founds the group again.
    async fn sync_catalog(&self) -> Result<(), storage::Error> {
        self.storage.group(CATALOG_GROUP).wait_until_durable().await
    }

    /// Whether a node belongs to the cluster, as far as this one knows.
    pub fn knows(&self, node: NodeId) -> bool {
        self.home.inbox.knows(node)
    }

    /// If all groups of this node are asleep and no node is silent, a sleep that stays the same until a group wakes or is
    /// opened, or a node falls silent, is heard of again, comes or goes. None with `look_while_asleep`.
    pub fn asleep(&self) -> Option<Sleep> {
        if self.look_while_asleep {
            return None;
        }
        // In this order: a node that falls silent is among the silent before it stirs.
        let sleep = self.home.inbox.stir().asleep();
        let is_silent = !self.home.inbox.signs().silent().borrow().is_empty();
        sleep.filter(|_| !is_silent)
    }

    /// Waits until what is done every `interval` is due: not before it ends, for whoever has found nothing to do in the sleep
    /// `idle_in`. May be dropped while it waits.
    pub async fn rest(&self, interval: Duration, idle_in: Option<Sleep>) {
        let stir = self.home.inbox.stir();
        let asleep = || self.asleep();
        stir.rest(self.beat(), interval, idle_in, asleep).await;
    }

    /// The nodes of the catalog that have been silent for a second, as that changes.
    pub fn silent(&self) -> watch::Receiver<BTreeSet<NodeId>> {
        self.home.inbox.signs().silent()
    }

    /// Changes when a group has ended by itself: see [`Group::has_ended`].
    pub fn ends(&self) -> watch::Receiver<u64> {
        let mut ends = self.home.ends.subscribe();
        // Some may have ended before anybody looked.
        ends.mark_changed();
        ends
    }

    /// Tells whenever the leader or the members of any group may have changed.
    pub fn changes(&self) -> watch::Receiver<()> {
        self.home.changes.subscribe()
    }

    /// Changes when stored bytes of a group are found damaged: see [`RaftGroupStore::damage`](storage::RaftGroupStore::damage).
    pub fn damages(&self) -> watch::Receiver<u64> {
        self.storage.damages()
    }

    /// Changes when a group that this node leads has left out a member that is to be there: see [`Group::leave_out`].
    pub fn missing(&self) -> watch::Receiver<u64> {
        self.home.missing.subscribe()
    }

    /// How many times a node fell silent since this one started.
    pub fn silences(&self, node: NodeId) -> u64 {
        self.home.inbox.signs().silences(node)
    }

    /// Whether a node was heard of within the last second.
    pub fn lives(&self, node: NodeId) -> bool {
        self.home.inbox.signs().lives(node)
    }

    /// Whether a node had better lead nothing, since the others hear of each other much sooner than of it.
    pub fn is_far(&self, node: NodeId) -> bool {
        self.home.inbox.signs().is_far(node)
    }

    /// Hands what another node said to its group.
    pub async fn receive(&self, from: NodeId, request: RaftRequest) -> RaftResponse {
        let call = request.call;
        let asides = self.peers().asides();
        asides.hear(from, request.aside);
        let traces = Traces::of(&request, self.peers().metrics().trace_root());
        let message = self.home.inbox.receive(self, from, request, traces).await;
        RaftResponse {
            call,
            message: Some(message),
            // Only now: what the answer promises is on the disk.
            aside: Some(asides.tell()),
        }
    }
}

#[cfg(test)]
mod tests {
    use kelda_storage::{Config, Hooks};

    use super::*;

    #[tokio::test]
    async fn groups_sleep_unless_they_are_looked_at_all_the_same() {
        let storage = Storage::open(Config::in_memory(), Hooks::default()).expect("opened");
        let groups = Groups::new(storage, Peers::alone());
        let stir = groups.home.inbox.stir();
        stir.found_asleep(stir.count());
        assert!(groups.asleep().is_some());
        assert_eq!(groups.clone().look_while_asleep(true).asleep(), None);
    }
}
