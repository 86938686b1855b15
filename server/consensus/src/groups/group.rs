//! One running group: takes commands, answers when they are committed and applied.
//!
//! Whether a [`Group`] leads is in `leadership/lease.rs`, and how it changes leader and members in `leadership/members.rs`.

use std::{sync::Arc, time::Duration};

use futures::FutureExt as _;
use kelda_machine::catalog::Rejection;
use kelda_proto::internal::v1::{PartitionCommand, RecentAppend, SessionStamp};
use kelda_storage::{self as storage, Applied, Part, RaftGroupState, RaftGroupStore};
use kelda_telemetry::Metrics;
use kelda_types::{LogIndex, NamedNode, NodeId, RaftGroupId};
use openraft::{
    Config, SnapshotPolicy,
    errors::ClientWriteError,
    raft::{ClientWriteResult, responder::ProgressResponder},
    vote::leader_id_adv::CommittedLeaderId,
};
use tokio::{
    runtime::Handle,
    sync::{Semaphore, oneshot, watch},
};

use super::{founding, life::Life};
use crate::{
    Command, PartitionView, Raft, Reply, TypeConfig,
    encode::{self, AppliedState},
    half_installed,
    home::Home,
    inbox::Inbox,
    log_store::LogStore,
    machines::{Machine, PartitionMachine},
    network::Network,
    observer::Observer,
    peers::Peers,
    quiet::seat::Seat,
    stand_ins::StandIns,
    state_machine::StateMachine,
    timing::{HEARTBEAT_TIMEOUT, VOTE_TIMEOUT, WRITE_LEASE},
};

/// Why a group could not be opened.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// The disk.
    #[error(transparent)]
    Storage(#[from] storage::Error),
    /// What is stored makes no sense.
    #[error(transparent)]
    Invalid(#[from] encode::Invalid),
    /// Only a later version has its state machine: nothing is known of what is stored.
    #[error(
        "this version has no state machine of kind {0}: start this node with the newest kelda of the cluster"
    )]
    UnknownMachine(i32),
    /// It must not run again.
    #[error("the partition was forced to go on without this replica")]
    Fenced,
    /// Raft gave up.
    #[error("Raft group {group} did not start: {detail}")]
    Raft {
        /// The group.
        group: RaftGroupId,
        /// What Raft says.
        detail: String,
    },
}

impl OpenError {
    /// What is wrong with stored bytes, if it is them: then trying again does not help.
    pub fn damage(&self) -> Option<storage::Damage> {
        match self {
            Self::Storage(error) => error.damage(),
            Self::Invalid(encode::Invalid::Damaged(_)) => Some(storage::Damage::Changed),
            // What a later version wrote is whole.
            Self::Invalid(encode::Invalid::Newer(_))
            | Self::UnknownMachine(_)
            | Self::Fenced
            | Self::Raft { .. } => None,
        }
    }
}

/// Why a command was not, or may not have been, carried out.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProposeError {
    /// Certainly not: another node leads.
    #[error("not the leader")]
    NotLeader {
        /// The leader, where known.
        leader: Option<NodeId>,
    },
    /// Certainly not: the cluster does not allow it.
    #[error(transparent)]
    Rejected(#[from] Rejection),
    /// It may have been or may still be: leadership changed on the way.
    #[error("leadership changed during the command")]
    Indefinite,
    /// The group has stopped; whether the command was carried out is not known.
    #[error("the Raft group has stopped")]
    Stopped,
}

/// A command on its way; its position in the log is behind everything proposed before.
#[derive(Debug)]
pub struct Proposal(oneshot::Receiver<ClientWriteResult<TypeConfig>>, Arc<Life>);

impl Proposal {
    /// Waits until the command is committed (fsynced on a quorum) and applied.
    pub async fn wait(self) -> Result<Reply, ProposeError> {
        match self.0.await {
            Ok(Ok(_)) if !self.1.may_acknowledge().await => Err(ProposeError::Indefinite),
            Ok(Ok(response)) => Ok(response.data),
            Ok(Err(ClientWriteError::ForwardToLeader(forward))) => Err(ProposeError::NotLeader {
                leader: forward.leader_id,
            }),
            Ok(Err(_)) => Err(ProposeError::Indefinite),
            Err(_) => Err(ProposeError::Stopped),
        }
    }
}

/// A running group. Clones share it.
#[derive(Clone)]
pub struct Group {
    pub(crate) id: RaftGroupId,
    pub(crate) raft: Raft,
    pub(crate) store: RaftGroupStore,
    pub(crate) seat: Arc<Seat>,
    pub(crate) inbox: Inbox,
    pub(crate) life: Arc<Life>,
    /// See [`Home`].
    pub(crate) missing: watch::Sender<u64>,
    pub(crate) peers: Peers,
    runtime: Handle,
}

impl Group {
    /// Proposes a command; for a log of records there is [`PartitionGroup::propose`]. When this returns, its position
    /// behind earlier proposals of the same caller is fixed.
    pub async fn propose(&self, command: Command) -> Result<Proposal, ProposeError> {
        self.write(command, None).await
    }

    pub(crate) async fn write(
        &self,
        command: Command,
        term: Option<u64>,
    ) -> Result<Proposal, ProposeError> {
        self.seat.touch();
        if !self.life.may_acknowledge().await
            || (!self.may_write() && self.may_lead() && !self.confirm_lead().await)
        {
            return Err(ProposeError::NotLeader { leader: None });
        }
        let (responder, receiver) = ProgressResponder::complete_only();
        // openraft calls back: `log_store.rs` stores, `network/` replicates, `state_machine.rs` applies and answers.
        let mut write = self.raft.write(command).responder(responder);
        if let Some(term) = term {
            let node_id = *self.raft.node_id();
            write = write.with_leader(CommittedLeaderId { term, node_id });
        }
        write.await.map_err(|_| ProposeError::Stopped)?;
        Ok(Proposal(receiver, Arc::clone(&self.life)))
    }

    /// The node that leads the group, as far as this one knows.
    pub fn leader(&self) -> Option<NodeId> {
        let leader = self.seat.leader();
        leader.filter(|leader| *leader != self.seat.node() || !self.has_ended())
    }

    /// Whether it has had nothing to do for a while.
    pub fn is_quiet(&self) -> bool {
        self.seat.is_quiet()
    }

    /// The leader that this node knows did not answer as one: asks it whether it still leads.
    pub fn doubt(&self) {
        self.seat.doubt();
    }

    /// The metrics of its node.
    pub fn metrics(&self) -> &Metrics {
        self.peers.metrics()
    }

    /// A node by its name, for messages.
    pub fn node_name(&self, node: NodeId) -> NamedNode {
        self.peers.name(node)
    }

    /// Where its tasks run. One that proposes from there wakes no other thread.
    pub fn runtime(&self) -> &Handle {
        &self.runtime
    }

    /// Its storage.
    pub fn store(&self) -> &RaftGroupStore {
        &self.store
    }

    /// Id.
    pub fn id(&self) -> RaftGroupId {
        self.id
    }

    /// Stops the group. What was acknowledged is durable; what is under way may or may not be carried out.
    pub async fn stop(&self) {
        self.life.stop();
        self.inbox.remove(self.id);
        if let Err(error) = self.raft.shutdown().await {
            tracing::error!(raft_group = %self.id, %error, "a Raft group did not stop cleanly");
        }
    }

    /// Opens a group with the machine `M`. `reader` takes from the machine what readers of its state need.
    pub(crate) async fn open<M: Machine, R>(
        home: &Home,
        store: RaftGroupStore,
        founders: &[NodeId],
        reader: fn(&M) -> R,
    ) -> Result<(Self, R), OpenError> {
        let mut state = store.load().await?;
        let applied = state.applied.as_ref().map(encode::decode_applied);
        let mut applied = applied.transpose()?.unwrap_or_default();
        let mut machine = M::restore(home, &state, &applied)?;
        if let Some(snapshot) = &state.snapshot {
            let (meta, snapshot) = encode::decode_snapshot(snapshot)?;
            let (at, membership) = (meta.last_log_id, meta.last_membership);
            // The log was purged after the state was saved. Such a machine has no rows, see `Machine::state_to_save`.
            if at > applied.applied {
                machine.install(at.as_ref(), &membership, &snapshot, &mut Applied::default())?;
                machine.publish();
                (applied.applied, applied.membership) = (at, membership);
            }
        }
        half_installed::complete(&store, &mut state, &applied, &machine).await?;
        founding::write_first_entry(home.peers.node(), founders, &store, &mut state).await?;
        let reader = reader(&machine);
        let machine = Box::new(machine);
        let group = Self::start(home, store, &state, machine, &applied, founders)
            .boxed()
            .await?;
        Ok((group, reader))
    }

    async fn start(
        home: &Home,
        store: RaftGroupStore,
        state: &RaftGroupState,
        machine: Box<dyn Machine>,
        applied: &AppliedState,
        founders: &[NodeId],
    ) -> Result<Self, OpenError> {
        let id = store.id();
        let failed = |detail: String| OpenError::Raft { group: id, detail };
        let snapshot = Arc::new(std::sync::Mutex::new(state.snapshot.clone()));
        let observer = Observer::new(home.peers.clone());
        let log = LogStore::new(
            store.clone(),
            state,
            Arc::clone(&snapshot),
            observer.clone(),
        )?;
        let (left, recoveries) = (log.left(), log.recoveries());
        let partition = machine.as_partition();
        let stand_ins = StandIns::new(home, store.clone(), state, applied, partition.is_some());
        let log = log.with_stand_ins(stand_ins);
        let machine =
            StateMachine::new(store.clone(), machine, applied, snapshot, observer.clone());
        let config = config()
            .validate()
            .map_err(|error| failed(error.to_string()))?;
        let network = Network {
            peers: home.peers.clone(),
            group: id,
            observer,
            log: log.clone(),
            partition: partition.clone(),
            in_flight: home.in_flight.clone(),
            inbox: home.inbox.clone(),
        };
        let me = home.peers.node();
        let raft = match Raft::new(me, Arc::new(config), network, log, machine).await {
            Ok(raft) => raft,
            Err(error) => return Err(explain(&store, state, &error).await),
        };
        let seat = Arc::new(Seat::new(
            store.clone(),
            raft.clone(),
            left,
            recoveries,
            partition,
            Arc::clone(home.inbox.stir()),
        ));
        home.inbox.add(Arc::clone(&seat));
        let group = Self {
            id,
            raft,
            store,
            seat,
            inbox: home.inbox.clone(),
            life: Life::new(home, id),
            missing: home.missing.clone(),
            peers: home.peers.clone(),
            runtime: Handle::current(),
        };
        if let Err(error) = group.take_part(home, founders).await {
            group.stop().await;
            return Err(explain(&group.store, state, &error).await);
        }
        group.supervise(home);
        Ok(group)
    }
}

fn config() -> Config {
    let ms = |duration: Duration| u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
    Config {
        // Nodes have one pulse for all groups and hold the elections, see `quiet/pulse.rs` and `leadership/elections.rs`.
        // This is what is left of openraft's times.
        heartbeat_interval: ms(HEARTBEAT_TIMEOUT),
        election_timeout_min: ms(VOTE_TIMEOUT),
        election_timeout_max: ms(WRITE_LEASE),
        enable_tick: false,
        enable_heartbeat: false,
        enable_elect: false,
        enable_pre_vote: Some(true),
        // A leader that comes back has to be elected anew: only its first entry tells what is committed.
        enable_leader_restore: Some(false),
        // Snapshots are taken by retention only, see `consensus/purge/mod.rs`.
        snapshot_policy: SnapshotPolicy::Never,
        max_in_snapshot_log_to_keep: u64::MAX / 2,
        replication_lag_threshold: u64::MAX / 2,
        // A group's queues; measured to keep a thousand idle groups small.
        api_channel_size: Some(1024),
        notification_channel_size: Some(1024),
        state_machine_channel_size: Some(128),
        log_stage_capacity: Some(8),
        api_batch_capacity: Some(256),
        // Whoever sees that the log has grown gets the entries, see `network/pipeline.rs`.
        broadcast_submitted_on_append: Some(true),
        max_payload_entries: 300,
        max_append_entries: Some(256),
        ..Config::default()
    }
}

/// A partition's group.
#[derive(Clone)]
pub struct PartitionGroup {
    pub(super) group: Group,
    pub(crate) machine: Arc<PartitionMachine>,
    /// Shared by all partitions of the node.
    pub(crate) purge_reads: Arc<Semaphore>,
    /// The same.
    pub(crate) long_trials: Arc<Semaphore>,
}

impl PartitionGroup {
    /// As [`Group::propose`], but a command that some node may not understand is refused. `parts` belong to the batches of an
    /// append, in the same order.
    pub async fn propose(
        &self,
        command: &PartitionCommand,
        parts: Vec<Part>,
    ) -> Result<Proposal, ProposeError> {
        self.write(command, parts, None).await
    }

    /// As [`PartitionGroup::propose`], but it is refused unless this node leads in `term`: also if it leads in a later one,
    /// since another node may have led, and taken commands, in between.
    pub async fn propose_in(
        &self,
        term: u64,
        command: &PartitionCommand,
        parts: Vec<Part>,
    ) -> Result<Proposal, ProposeError> {
        self.write(command, parts, Some(term)).await
    }

    async fn write(
        &self,
        command: &PartitionCommand,
        parts: Vec<Part>,
        term: Option<u64>,
    ) -> Result<Proposal, ProposeError> {
        self.group.inbox.check_command(command)?;
        let command = Command::partition(command, parts);
        self.group.write(command, term).await
    }

    /// The group.
    pub fn group(&self) -> &Group {
        &self.group
    }

    /// Storage of the group, for reads below [`PartitionView::end`].
    pub fn store(&self) -> &RaftGroupStore {
        &self.group.store
    }

    /// What readers may see, now.
    pub fn view(&self) -> PartitionView {
        self.machine.view()
    }

    /// What readers may see, as it changes. Call nothing of this group while you borrow it: that may deadlock.
    pub fn watch(&self) -> watch::Receiver<PartitionView> {
        self.machine.watch()
    }

    /// Newest sequence that a session appended.
    pub fn last_sequence(&self, session: &str, epoch: i32) -> Option<i64> {
        self.machine.partition().last_sequence(session, epoch)
    }

    /// Whether a session belongs to another principal than `owner`.
    pub fn has_other_owner(&self, session: &str, owner: u64) -> bool {
        self.machine.partition().has_other_owner(session, owner)
    }

    /// Where an append was committed, if this is a repeat of one that is remembered.
    pub fn first_append(&self, stamp: &SessionStamp) -> Option<RecentAppend> {
        self.machine.partition().first_append(stamp)
    }

    /// Number of producer sessions.
    pub fn session_count(&self) -> usize {
        self.machine.partition().session_count()
    }

    /// The epoch that a producer session has reached.
    pub fn session_epoch(&self, session: &str) -> Option<i32> {
        self.machine.partition().session_epoch(session)
    }

    /// What an entry is to say of the memory for sessions: `None` if this node has enough of it.
    pub fn session_bytes_max(&self) -> Option<u64> {
        self.machine.sessions().bytes_max()
    }

    /// Bytes of the batches and carries that are stored, trimmed ones included until the next purge.
    pub fn stored_bytes(&self) -> u64 {
        let view = self.view();
        let appended = view.end_bytes.saturating_sub(self.machine.start_bytes());
        // A snapshot holds the lock of the retention point for a while.
        if view.carried_bytes == 0 {
            return appended;
        }
        let purged = self.machine.retention_point().carried_bytes;
        appended.saturating_add(view.carried_bytes.saturating_sub(purged))
    }

    pub(crate) fn machine(&self) -> &PartitionMachine {
        &self.machine
    }
}

/// Why a group did not start. Raft gives only the text of what storage told it, so the log is read once more.
async fn explain(
    store: &RaftGroupStore,
    state: &RaftGroupState,
    error: &impl ToString,
) -> OpenError {
    match check_log(store, state).await {
        Err(found) => found.into(),
        Ok(()) => OpenError::Raft {
            group: store.id(),
            detail: error.to_string(),
        },
    }
}

async fn check_log(store: &RaftGroupStore, state: &RaftGroupState) -> Result<(), storage::Error> {
    const READ_BYTES: usize = 4 << 20;
    let behind = |index: LogIndex| LogIndex(index.0.saturating_add(1));
    let mut next = state.purged.map_or(LogIndex(0), |id| behind(id.index));
    let end = state.last.map_or(next, |id| behind(id.index));
    while next < end {
        let entries = store.read(next, end, READ_BYTES).await?;
        let Some(last) = entries.last() else {
            return Err(storage::Error::Corrupt {
                group: store.id(),
                index: next,
            });
        };
        next = behind(last.id.index);
    }
    Ok(())
}
