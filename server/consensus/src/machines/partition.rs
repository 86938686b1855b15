//! The machine of a partition: offsets, sessions, idempotency keys, and where its retained records begin.

use std::sync::{
    Arc, Mutex, MutexGuard,
    atomic::{AtomicU64, Ordering::Relaxed},
};

use bytes::Bytes;
use kelda_machine::partition::{Partition, idempotency::ROW_PREFIX};
use kelda_proto::internal::v1 as stored;
use kelda_storage::{Applied, RaftGroupState};
use kelda_types::{LogIndex, Offset, lock::Locked as _};
use prost::Message;
use tokio::sync::watch;

use super::{
    Home, Machine, RetentionPoint,
    saved_states::{KEY_PREFIX, SavedStates},
};
use crate::{
    Command, LogId, Reply, StoredMembership,
    encode::{AppliedState, Invalid, decode_snapshot, whole},
    half_installed,
    session_memory::SessionShare,
    shedding::Shedding,
};

/// What readers may see of a partition: `[log_start, end)`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PartitionView {
    /// Oldest offset.
    pub log_start: Offset,
    /// Offset behind the newest committed record.
    pub end: Offset,
    /// Bytes of all batches ever accepted.
    pub end_bytes: u64,
    /// Append time of the newest batch.
    pub append_time_ms: i64,
}

/// All that decides up to where a partition's log is to be deleted. As long as it is the same, so is the answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Extent {
    pub(crate) view: PartitionView,
    pub(crate) applied: Option<LogIndex>,
    /// Whether no trimmed entry may stay.
    pub(crate) is_urgent: bool,
}

/// What earlier purges have done.
#[derive(Debug, Default)]
pub(crate) struct Purged {
    /// Where the log was at the last one.
    pub(crate) done_at: Option<Extent>,
    pub(crate) shedding: Shedding,
}

/// A partition's machine, shared between the group's worker, which applies, and readers of its sessions.
#[derive(Debug)]
pub(crate) struct PartitionMachine {
    partition: Mutex<Partition>,
    retention_point: Mutex<RetentionPoint>,
    saved: Mutex<SavedStates>,
    /// Bytes of all batches before the log start, as of the last purge.
    start_bytes: AtomicU64,
    /// See [`RetentionPoint::key_bytes`].
    point_key_bytes: AtomicU64,
    /// Each purge holds it.
    pub(crate) purging: tokio::sync::Mutex<Purged>,
    view: watch::Sender<PartitionView>,
    sessions: SessionShare,
    keys: SessionShare,
    /// What there was when the group was opened.
    pub(crate) opened_with: PartitionView,
}

impl PartitionMachine {
    pub(crate) fn new(
        partition: Partition,
        retention_point: RetentionPoint,
        [sessions, keys]: [SessionShare; 2],
    ) -> Arc<Self> {
        let (view, _) = watch::channel(view_of(&partition));
        sessions.set(partition.session_bytes());
        keys.set(partition.idempotency_bytes() + retention_point.key_bytes());
        Arc::new(Self {
            opened_with: view_of(&partition),
            partition: Mutex::new(partition),
            saved: Mutex::default(),
            start_bytes: retention_point.end_bytes.into(),
            point_key_bytes: retention_point.key_bytes().into(),
            retention_point: Mutex::new(retention_point),
            purging: tokio::sync::Mutex::default(),
            view,
            sessions,
            keys,
        })
    }

    pub(crate) fn partition(&self) -> MutexGuard<'_, Partition> {
        self.partition.locked()
    }

    pub(crate) fn retention_point(&self) -> MutexGuard<'_, RetentionPoint> {
        self.retention_point.locked()
    }

    /// Moves the retention point, but never back: a snapshot may have been installed meanwhile.
    pub(crate) fn advance(&self, to: RetentionPoint) {
        let mut point = self.retention_point();
        if to.at > point.at {
            self.set_point(&mut point, to);
        }
    }

    /// Replaces the retention point by an equivalent one, unless it has moved meanwhile. Returns whether it has done so.
    pub(crate) fn replace_point(&self, by: RetentionPoint) -> bool {
        let mut point = self.retention_point();
        let is_same = point.at == by.at;
        if is_same {
            self.set_point(&mut point, by);
        }
        is_same
    }

    fn set_point(&self, point: &mut RetentionPoint, to: RetentionPoint) {
        self.point_key_bytes.store(to.key_bytes(), Relaxed);
        *point = to;
    }

    /// Lets the retention point use the memory of its encoded snapshot.
    pub(crate) fn share_snapshot(&self, snapshot: &Bytes) {
        let mut point = self.retention_point();
        if let Ok((_, machine)) = decode_snapshot(snapshot)
            && machine == point.machine
        {
            point.machine = machine;
        }
    }

    /// Counts the memory of the idempotency keys in the node's budget.
    pub(crate) fn count_keys(&self) {
        let partition = self.partition();
        self.keys
            .set(partition.idempotency_bytes() + self.point_key_bytes());
    }

    pub(crate) fn point_key_bytes(&self) -> u64 {
        self.point_key_bytes.load(Relaxed)
    }

    /// See [`SavedStates::before`].
    pub(crate) fn saved_before(&self, offset: Offset) -> Option<RetentionPoint> {
        self.saved.locked().before(offset)
    }

    /// See [`SavedStates::after`].
    pub(crate) fn saved_after(&self, offset: Offset) -> Option<RetentionPoint> {
        self.saved.locked().after(offset)
    }

    /// A snapshot of this entry is stored, and the log starts after so many bytes.
    pub(crate) fn note_purge(&self, snapshot: Option<LogId>, start_bytes: u64) {
        self.saved.locked().forget(snapshot);
        self.start_bytes.store(start_bytes, Relaxed);
    }

    pub(crate) fn start_bytes(&self) -> u64 {
        self.start_bytes.load(Relaxed)
    }

    /// The end of the retention point, if that includes visible records. A replica that started from it would lack them.
    pub(crate) fn point_ahead(&self) -> Option<Offset> {
        let end = self.retention_point().end;
        let applied_start = self.partition().log_start();
        (end > applied_start.max(self.view().log_start)).then_some(end)
    }

    /// Takes records out of sight for a trim that is committed, but not applied here yet. The replicated state stays as it is.
    pub(crate) fn hide_before(&self, log_start: Offset) {
        self.view.send_if_modified(|view| {
            let start = log_start.min(view.end).max(view.log_start);
            std::mem::replace(&mut view.log_start, start) != start
        });
    }

    pub(crate) fn view(&self) -> PartitionView {
        *self.view.borrow()
    }

    pub(crate) fn watch(&self) -> watch::Receiver<PartitionView> {
        self.view.subscribe()
    }

    pub(crate) fn sessions(&self) -> &SessionShare {
        &self.sessions
    }

    pub(crate) fn keys(&self) -> &SessionShare {
        &self.keys
    }
}

fn view_of(partition: &Partition) -> PartitionView {
    PartitionView {
        log_start: partition.log_start(),
        end: partition.next_offset(),
        end_bytes: partition.end_bytes(),
        append_time_ms: partition.append_time_ms(),
    }
}

fn saved_partition(state: &RaftGroupState, applied: &AppliedState) -> Result<Partition, Invalid> {
    let invalid = || Invalid::new("partition state");
    let partition: stored::PartitionState = whole(&applied.machine, "partition state")?;
    let sessions = state
        .state_rows
        .iter()
        .filter(|(key, _)| !key.starts_with(KEY_PREFIX) && !key.starts_with(ROW_PREFIX))
        .map(|(id, row)| {
            let id = String::from_utf8(id.to_vec()).map_err(|_| invalid())?;
            Ok((id, whole(row, "session")?))
        })
        .collect::<Result<Vec<_>, Invalid>>()?;
    let keys = state
        .state_rows
        .iter()
        .filter(|(key, _)| key.starts_with(ROW_PREFIX))
        .map(|(_, row)| whole(row, "idempotency key"))
        .collect::<Result<Vec<stored::IdempotencyState>, Invalid>>()?;
    Partition::restore(partition, sessions)
        .and_then(|it| it.with_idempotency_keys(keys))
        .map_err(|_| invalid())
}

impl Machine for Arc<PartitionMachine> {
    fn restore(
        home: &Home,
        state: &RaftGroupState,
        applied: &AppliedState,
    ) -> Result<Self, Invalid> {
        let partition = saved_partition(state, applied)?;
        let point = if half_installed::ahead(state, applied).is_some() {
            // The log will continue after the state.
            RetentionPoint::new(applied.applied, applied.membership.clone(), &partition)
        } else {
            let saved = state.snapshot.as_ref().map(RetentionPoint::decode);
            saved.transpose()?.unwrap_or_default()
        };
        let shares = [&home.sessions, &home.keys].map(|it| SessionShare::of(Arc::clone(it)));
        let (at, end) = (point.at, point.end);
        let machine = PartitionMachine::new(partition, point, shares);
        let mut saved = SavedStates::restore(&state.state_rows);
        saved.forget(at);
        *machine.saved.locked() = saved;
        if at.map(|id| id.index) <= state.purged.map(|id| id.index.0) {
            machine.hide_before(end);
        }
        Ok(machine)
    }

    fn apply(
        &mut self,
        index: LogIndex,
        command: &Command,
        applied: &mut Applied,
    ) -> Result<Reply, Invalid> {
        let header: stored::PartitionCommand = whole(&command.header, "command")?;
        let part_bytes = command.parts.iter().map(|part| part.bytes.len() as u64);
        let part_bytes: Vec<_> = part_bytes.collect();
        let effects = self.partition().apply(index, &header, &part_bytes);
        applied.rows.extend(effects.rows);
        applied.state_rows.extend(effects.key_rows);
        let forgotten = effects.sessions.iter().filter(|(_, state)| state.is_none());
        self.sessions.forgot(forgotten.count() as u64);
        let sessions = effects.sessions.into_iter();
        applied.state_rows.extend(sessions.map(|(id, state)| {
            let state = state.map(|state| state.encode_to_vec().into());
            (Bytes::from(id), state)
        }));
        Ok(Reply::Partition(effects.outcomes))
    }

    fn after_entry(&mut self, at: LogId, membership: &StoredMembership, applied: &mut Applied) {
        let partition = self.partition();
        let end = partition.next_offset();
        // A trim has left nothing. The next record may come before the purge.
        if partition.log_start() == end && self.retention_point().end < end {
            let point = RetentionPoint::new(Some(at), membership.clone(), &partition);
            self.advance(point);
        }
        self.saved
            .locked()
            .offer((at, membership), &partition, self.start_bytes(), applied);
    }

    fn as_partition(&self) -> Option<Self> {
        Some(Self::clone(self))
    }

    fn state_to_save(&mut self) -> Option<Bytes> {
        Some(self.partition().state().encode_to_vec().into())
    }

    fn publish(&self) {
        let mut view = {
            let partition = self.partition();
            self.sessions.set(partition.session_bytes());
            self.keys
                .set(partition.idempotency_bytes() + self.point_key_bytes());
            view_of(&partition)
        };
        self.view.send_if_modified(|old| {
            view.log_start = view.log_start.max(old.log_start);
            std::mem::replace(old, view) != view
        });
    }

    fn snapshot(
        &self,
        applied: Option<&LogId>,
        membership: &StoredMembership,
    ) -> (Option<LogId>, StoredMembership, Bytes) {
        let partition = self.partition();
        let mut point = self.retention_point();
        if partition.log_start() == partition.next_offset() && point.at.as_ref() < applied {
            // No record is retained, so no reader needs anything up to the newest entry.
            let newest = RetentionPoint::new(applied.copied(), membership.clone(), &partition);
            self.set_point(&mut point, newest);
        }
        (point.at, point.membership.clone(), point.machine.clone())
    }

    fn install(
        &mut self,
        at: Option<&LogId>,
        membership: &StoredMembership,
        state: &Bytes,
        applied: &mut Applied,
    ) -> Result<Bytes, Invalid> {
        let snapshot: stored::PartitionSnapshot = whole(state, "partition snapshot")?;
        let old = self.partition().snapshot().sessions.into_keys();
        let gone = old.filter(|id| !snapshot.sessions.contains_key(id));
        let gone = gone.map(|id| (Bytes::from(id), None));
        applied.state_rows.extend(gone);
        let kept = snapshot.sessions.iter();
        let kept = kept.map(|(id, state)| {
            let state = state.encode_to_vec().into();
            (Bytes::from(id.clone()), Some(state))
        });
        applied.state_rows.extend(kept);
        let partition =
            Partition::from_snapshot(snapshot).map_err(|_| Invalid::new("partition snapshot"))?;
        let point =
            RetentionPoint::encoded(at.copied(), membership.clone(), &partition, state.clone());
        let state = partition.state().encode_to_vec().into();
        let old = std::mem::replace(&mut *self.partition(), partition.clone());
        let gone = old.idempotency_rows().map(|(key, _)| (key, None));
        applied
            .state_rows
            .extend(gone.chain(partition.idempotency_rows()));
        self.note_purge(at.copied(), partition.end_bytes());
        // Its sender has applied a trim of all these records.
        self.view.send_replace(PartitionView {
            log_start: partition.next_offset(),
            ..view_of(&partition)
        });
        self.set_point(&mut self.retention_point(), point);
        Ok(state)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_a_later_version_wrote_is_not_skipped() {
        let mut machine = PartitionMachine::new(
            Partition::new(),
            RetentionPoint::default(),
            Default::default(),
        );
        let mut applied = Applied::default();
        // A field 1000 that says 1.
        let later = Bytes::from_static(&[0xc0, 0x3e, 1]);
        let command = Command {
            header: later.clone(),
            parts: Vec::new(),
            trace: Default::default(),
        };
        let reply = machine.apply(LogIndex(1), &command, &mut applied);
        assert_eq!(reply, Err(Invalid::Newer("command")));
        let state = machine.install(None, &StoredMembership::default(), &later, &mut applied);
        assert_eq!(state, Err(Invalid::Newer("partition snapshot")));
    }
}
