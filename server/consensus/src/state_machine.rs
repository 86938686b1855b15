//! openraft's state machine over the room's machines. Acknowledges (answers the proposer) only what is committed and
//! visible to readers; what applying changed reaches the disk with a later commit, and is applied again after a
//! crash.

use std::io;

use bytes::Bytes;
use futures::{FutureExt as _, Stream, StreamExt};
use kelda_storage::{Applied, RaftGroupStore};
use kelda_types::{LogIndex, NodeId, lock::Locked as _};
use openraft::{
    EntryPayload, OptionalSend, RaftSnapshotBuilder,
    alias::SnapshotOf,
    storage::{EntryResponder, RaftStateMachine},
};

use super::{
    LogId, Reply, SnapshotMeta, StoredMembership, TypeConfig,
    encode::{self, AppliedEncoder, AppliedState},
    log_store::SnapshotSlot,
    machines::{Machine, RetentionPoint},
    observer::Observer,
};

/// Entries whose effects are stored together.
const APPLY_CHUNK: usize = 64;

type Snapshot = SnapshotOf<TypeConfig, Bytes>;

/// State machine of one group.
pub(crate) struct StateMachine {
    store: RaftGroupStore,
    machine: Box<dyn Machine>,
    applied: Option<LogId>,
    membership: StoredMembership,
    /// Whether it is the only replica of a partition. Then its whole log is committed. With other replicas,
    /// a forced recovery tells that by the stored state.
    is_lone_partition: bool,
    encoder: AppliedEncoder,
    snapshot: SnapshotSlot,
    observer: Observer,
}

impl StateMachine {
    pub(super) fn new(
        store: RaftGroupStore,
        machine: Box<dyn Machine>,
        state: &AppliedState,
        snapshot: SnapshotSlot,
        observer: Observer,
    ) -> Self {
        Self {
            is_lone_partition: is_lone_partition(&*machine, &state.membership, observer.node()),
            store,
            machine,
            applied: state.applied,
            membership: state.membership.clone(),
            encoder: AppliedEncoder::new(&state.membership),
            snapshot,
            observer,
        }
    }

    /// The last applied entry, and the members as of it.
    pub(super) fn position(&self) -> (Option<LogId>, StoredMembership) {
        (self.applied, self.membership.clone())
    }

    fn set_membership(&mut self, membership: StoredMembership) {
        self.encoder = AppliedEncoder::new(&membership);
        self.is_lone_partition =
            is_lone_partition(&*self.machine, &membership, self.observer.node());
        self.membership = membership;
    }

    fn set_snapshot(&self, snapshot: Bytes) {
        if let Some(partition) = self.machine.as_partition() {
            partition.share_snapshot(&snapshot);
        }
        *self.snapshot.locked() = Some(snapshot);
    }

    /// Replaces a partition's stored snapshot by an equivalent one, unless its retention point has moved meanwhile. The log must be
    /// purged up to that point. It is not yet durable on return.
    pub(super) async fn replace_snapshot(
        &mut self,
        point: RetentionPoint,
    ) -> Result<(), io::Error> {
        let (Some(at), Some(partition)) = (point.at, self.machine.as_partition()) else {
            return Ok(());
        };
        let meta = SnapshotMeta {
            last_log_id: point.at,
            last_membership: point.membership.clone(),
        };
        let snapshot = encode::encode_snapshot(&meta, &point.machine);
        if partition.replace_point(point) {
            self.set_snapshot(snapshot.clone());
            self.store
                .start_purge(encode::entry_id(&at), snapshot)
                .await?;
        }
        Ok(())
    }

    /// What is stored of the state, with that of the machine.
    fn encoded(&self, machine: Bytes) -> Bytes {
        self.encoder.encode(self.applied.as_ref(), machine)
    }

    async fn apply_chunk(
        &mut self,
        entries: impl Iterator<Item = Result<EntryResponder<TypeConfig>, io::Error>>,
    ) -> Result<(), io::Error> {
        let mut applied = Box::<Applied>::default();
        let mut replies = Vec::with_capacity(1);
        let mut spans = Vec::new();
        let mut may_be_held = self.is_lone_partition;
        for entry in entries {
            let (entry, responder) = entry?;
            let trace = self.observer.trace(&entry.log_id);
            spans.extend(trace.map(|trace| trace.span("apply")));
            // After damage, a replay skips an entry without parts, and could then give later records other offsets.
            may_be_held &=
                matches!(&entry.payload, EntryPayload::Normal(it) if !it.parts.is_empty());
            let reply = match entry.payload {
                EntryPayload::Blank => Reply::Nothing,
                EntryPayload::Membership(membership) => {
                    self.set_membership(StoredMembership::new(Some(entry.log_id), membership));
                    Reply::Nothing
                }
                EntryPayload::Normal(command) => {
                    let index = LogIndex(entry.log_id.index);
                    let reply = self.machine.apply(index, &command, &mut applied);
                    reply.inspect_err(|error| {
                        let group = self.store.id();
                        tracing::error!(raft_group = %group, %index, %error, "this replica cannot continue, and stops");
                    })?
                }
            };
            self.applied = Some(entry.log_id);
            self.machine
                .after_entry(entry.log_id, &self.membership, &mut applied);
            replies.push((responder, reply));
        }
        // Readers find the rows before anybody hears of them.
        if let Some(machine) = self.machine.state_to_save() {
            applied.state = self.encoded(machine);
            self.store.save_applied(applied, may_be_held).await?;
        }
        self.machine.publish();
        drop(spans);
        for (responder, reply) in replies {
            if let Some(responder) = responder {
                responder.send(reply);
            }
        }
        Ok(())
    }
}

fn is_lone_partition(machine: &dyn Machine, membership: &StoredMembership, me: NodeId) -> bool {
    machine.as_partition().is_some() && membership.nodes().map(|(node, _)| *node).eq([me])
}

impl RaftStateMachine<TypeConfig> for StateMachine {
    type SnapshotData = Bytes;
    type SnapshotBuilder = Builder;

    async fn applied_state(&mut self) -> Result<(Option<LogId>, StoredMembership), io::Error> {
        Ok(self.position())
    }

    async fn apply<S>(&mut self, entries: S) -> Result<(), io::Error>
    where
        S: Stream<Item = Result<EntryResponder<TypeConfig>, io::Error>> + Unpin + OptionalSend,
    {
        let mut entries = entries.fuse();
        while let Some(first) = entries.next().await {
            let ready = std::iter::from_fn(|| entries.next().now_or_never().flatten());
            let chunk = std::iter::once(first).chain(ready).take(APPLY_CHUNK);
            self.apply_chunk(chunk).await?;
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> Builder {
        let (last_log_id, last_membership, machine) = self
            .machine
            .snapshot(self.applied.as_ref(), &self.membership);
        let meta = SnapshotMeta {
            last_log_id,
            last_membership,
        };
        self.set_snapshot(encode::encode_snapshot(&meta, &machine));
        Builder { meta, machine }
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta,
        machine: Bytes,
    ) -> Result<(), io::Error> {
        let mut applied = Applied::default();
        let state = self.machine.install(
            meta.last_log_id.as_ref(),
            &meta.last_membership,
            &machine,
            &mut applied,
        )?;
        self.applied = meta.last_log_id;
        self.set_membership(meta.last_membership.clone());
        applied.state = self.encoded(state);
        let snapshot = encode::encode_snapshot(meta, &machine);
        self.set_snapshot(snapshot.clone());
        // With the purge that openraft asks for next: a state that is ahead of its log is of no use to a restart. And
        // durably, since the leader counts on this node from here on.
        match &meta.last_log_id {
            Some(last) => {
                let upto = encode::entry_id(last);
                self.store.install(applied, upto, snapshot).boxed().await?;
            }
            None => self.store.apply(applied).boxed().await?,
        }
        self.machine.publish();
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> Result<Option<Snapshot>, io::Error> {
        let snapshot = self.snapshot.locked().clone();
        let Some(snapshot) = snapshot else {
            return Ok(None);
        };
        let (meta, machine) = encode::decode_snapshot(&snapshot)?;
        Ok(Some(Snapshot {
            meta,
            snapshot: machine,
        }))
    }
}

/// A snapshot that is already built: it is small, metadata only.
pub(crate) struct Builder {
    meta: SnapshotMeta,
    machine: Bytes,
}

impl RaftSnapshotBuilder<TypeConfig> for Builder {
    type SnapshotData = Bytes;

    async fn build_snapshot(&mut self) -> Result<Snapshot, io::Error> {
        Ok(Snapshot {
            meta: self.meta.clone(),
            snapshot: self.machine.clone(),
        })
    }
}
