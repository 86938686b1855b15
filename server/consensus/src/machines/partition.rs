//! The machine of a partition: offsets, sessions, idempotency keys, and where its retained records begin.

use std::sync::{
    Arc, Mutex, MutexGuard,
    atomic::{AtomicU64, Ordering::Relaxed},
};

use bytes::Bytes;
use kelda_machine::{
    compaction::{self, CarryRows},
    partition::{LogPosition, Partition},
};
use kelda_proto::internal::v1 as stored;
use kelda_storage::{Applied, RaftGroupState};
use kelda_types::{LogIndex, Offset, lock::Locked as _};
use prost::Message;
use tokio::sync::{Notify, watch};

use super::{
    Home, Machine, RetentionPoint,
    partition_rows::{saved_partition, saved_rows},
    partition_view::{PartitionView, view_of},
    retention_point::position_after,
    saved_states::SavedStates,
};
use crate::{
    Command, LogId, Reply, StoredMembership,
    encode::{AppliedState, Invalid, decode_snapshot, whole},
    half_installed,
    session_memory::SessionShare,
    shedding::Shedding,
};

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
    /// Whoever needs several locks takes this one first.
    partition: Mutex<Partition>,
    /// See [`Partition::keep_from`]. It changes only while `partition` is locked.
    superseded: Mutex<LogPosition>,
    /// The highest local start that a leader has sent while this replica had no room for its entries.
    leader_local_start: AtomicU64,
    carries: Mutex<CarryRows>,
    retention_point: Mutex<RetentionPoint>,
    saved: Mutex<SavedStates>,
    /// Bytes of all batches before the log start, as of the last purge.
    start_bytes: AtomicU64,
    /// See [`RetentionPoint::key_bytes`].
    point_key_bytes: AtomicU64,
    /// Each purge holds it.
    pub(crate) purging: tokio::sync::Mutex<Purged>,
    view: watch::Sender<PartitionView>,
    /// See [`Home`].
    stage_begun: Arc<Notify>,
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
        stage_begun: Arc<Notify>,
    ) -> Arc<Self> {
        let opened_with = view_of(&partition, LogPosition::default());
        let (view, _) = watch::channel(opened_with);
        sessions.set(partition.session_bytes());
        keys.set(partition.idempotency_bytes() + retention_point.key_bytes());
        Arc::new(Self {
            opened_with,
            partition: Mutex::new(partition),
            superseded: Mutex::default(),
            leader_local_start: AtomicU64::default(),
            carries: Mutex::default(),
            saved: Mutex::default(),
            start_bytes: retention_point.end_bytes.into(),
            point_key_bytes: retention_point.key_bytes().into(),
            retention_point: Mutex::new(retention_point),
            purging: tokio::sync::Mutex::default(),
            view,
            stage_begun,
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

    /// Whether the log may be purged up to a position that is applied.
    pub(crate) fn may_purge(&self, upto: LogPosition) -> bool {
        upto.is_at_most(self.partition().keep_from(self.superseded()))
    }

    pub(crate) fn superseded(&self) -> LogPosition {
        *self.superseded.locked()
    }

    /// Moves the retention point if the log may be purged up to there, and returns whether it may.
    pub(crate) fn advance(&self, to: RetentionPoint) -> bool {
        let (partition, mut superseded) = (self.partition(), self.superseded.locked());
        let position = to.position();
        let may_purge = position.is_at_most(partition.keep_from(*superseded));
        if may_purge {
            // The hold of a hidden stage may still be joined with a later one, which must not claim these entries again.
            superseded.index = superseded.index.max(position.index);
            self.advance_unchecked(to);
        }
        may_purge
    }

    /// Moves the retention point, but never back: a snapshot may have been installed meanwhile.
    pub(crate) fn advance_unchecked(&self, to: RetentionPoint) {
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
    pub(crate) fn saved_before(&self, position: LogPosition) -> Option<RetentionPoint> {
        self.saved.locked().before(position)
    }

    /// See [`SavedStates::after`].
    pub(crate) fn saved_after(&self, position: LogPosition) -> Option<RetentionPoint> {
        self.saved.locked().after(position)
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
        let point = self.retention_point().position();
        (!self.may_purge(point)).then_some(point.offset)
    }

    pub(crate) fn note_leader_local_start(&self, offset: Offset) {
        self.leader_local_start.fetch_max(offset.0, Relaxed);
    }

    /// The highest committed local start that this replica knows, within its own records.
    pub(crate) fn releasable(&self) -> Offset {
        let (view, told) = (self.view(), self.leader_local_start.load(Relaxed));
        view.tier.local_start.max(Offset(told).min(view.end))
    }

    /// Gives up the records before an offset for a trim, a base or a local start that is committed, but perhaps not applied here
    /// yet. The replicated state stays as it is.
    pub(crate) fn hide_before(&self, offset: Offset) {
        let (partition, mut superseded) = (self.partition(), self.superseded.locked());
        superseded.offset = superseded.offset.max(offset.min(self.view().end));
        let new = view_of(&partition, *superseded);
        // While appends are applied but not saved, this is left to `publish`.
        if new.end == self.view().end {
            self.set_view(new);
        }
    }

    fn set_view(&self, view: PartitionView) {
        self.view.send_if_modified(|old| {
            if view.stages.open > 0 && old.stages.open == 0 {
                self.stage_begun.notify_one();
            }
            std::mem::replace(old, view) != view
        });
    }

    /// The carry from which this replica serves an offset.
    pub(crate) fn carry_at(&self, offset: Offset) -> Option<stored::CarryRow> {
        let partition = self.partition();
        let row = self.carries.locked().find(offset);
        row.filter(|_| offset >= partition.readable_from(self.superseded()))
    }

    pub(crate) fn with_carries<T>(&self, read: impl FnOnce(&[stored::CarryRow]) -> T) -> T {
        let (partition, superseded) = (self.partition(), self.superseded());
        let has_base = partition.readable_from(superseded) < partition.keep_from(superseded).offset;
        let carries = self.carries.locked();
        drop(partition);
        read(if has_base { carries.base() } else { &[] })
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

/// Whether a partition needs no entry up to its newest one, by its replicated state alone.
fn needs_no_entry(partition: &Partition, newest: Option<&LogId>) -> bool {
    position_after(newest, partition.next_offset())
        .is_at_most(partition.keep_from(LogPosition::default()))
}

impl Machine for Arc<PartitionMachine> {
    fn restore(
        home: &Home,
        state: &RaftGroupState,
        applied: &AppliedState,
    ) -> Result<Self, Invalid> {
        let partition = saved_partition(state, applied)?;
        let is_half_installed = half_installed::ahead(state, applied).is_some();
        let point = if is_half_installed {
            // The log will continue after the state.
            RetentionPoint::new(applied.applied, applied.membership.clone(), &partition)
        } else {
            let saved = state.snapshot.as_ref().map(RetentionPoint::decode);
            saved.transpose()?.unwrap_or_default()
        };
        let shares = [&home.sessions, &home.keys].map(|it| SessionShare::of(Arc::clone(it)));
        let (at, position) = (point.at, point.position());
        let carries = saved_rows(state, compaction::ROW_PREFIX, "row of a carry")?;
        let carries = CarryRows::restore(&partition, carries);
        let stage_begun = Arc::clone(&home.stage_begun);
        let machine = PartitionMachine::new(partition, point, shares, stage_begun);
        *machine.carries.locked() = carries;
        let mut saved = SavedStates::restore(&state.state_rows);
        saved.forget(at);
        *machine.saved.locked() = saved;
        if is_half_installed || at.map(|id| id.index) <= state.purged.map(|id| id.index.0) {
            *machine.superseded.locked() = position;
        } else if state.purged.is_some() {
            // A purge has passed damage, so the snapshot does not tell which uploaded records are gone.
            machine.superseded.locked().offset = machine.opened_with.tier.local_start;
        }
        machine.publish();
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
        let mut partition = self.partition();
        let effects = partition.apply(index, &header, &part_bytes);
        self.carries
            .locked()
            .update(&partition, effects.carry_row, &mut applied.state_rows);
        drop(partition);
        if !effects.steps.is_empty() && effects.rows.is_empty() {
            applied.entries_without_rows.push(index);
        }
        applied.rows.extend(effects.rows);
        applied.state_rows.extend(effects.key_rows);
        applied.state_rows.extend(effects.stage_rows);
        applied.state_rows.extend(effects.tier_rows);
        let forgotten = effects.sessions.iter().filter(|(_, state)| state.is_none());
        self.sessions.forgot(forgotten.count() as u64);
        let sessions = effects.sessions.into_iter();
        applied
            .state_rows
            .extend(sessions.map(|(id, row)| (Bytes::from(id), row)));
        Ok(match effects.steps.is_empty() {
            true => Reply::Partition(effects.outcomes),
            false => Reply::Steps(effects.steps),
        })
    }

    fn after_entry(&mut self, at: LogId, membership: &StoredMembership, applied: &mut Applied) {
        let partition = self.partition();
        let end = partition.next_offset();
        // A trim has left nothing. The next record may come before the purge.
        if needs_no_entry(&partition, Some(&at)) && self.retention_point().end < end {
            let point = RetentionPoint::new(Some(at), membership.clone(), &partition);
            self.advance_unchecked(point);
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
        let partition = self.partition();
        self.sessions.set(partition.session_bytes());
        self.keys
            .set(partition.idempotency_bytes() + self.point_key_bytes());
        self.set_view(view_of(&partition, self.superseded()));
    }

    fn snapshot(
        &self,
        applied: Option<&LogId>,
        membership: &StoredMembership,
    ) -> (Option<LogId>, StoredMembership, Bytes) {
        let partition = self.partition();
        let mut point = self.retention_point();
        if needs_no_entry(&partition, applied) && point.at.as_ref() < applied {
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
        let mut current = self.partition();
        let old = std::mem::replace(&mut *current, partition);
        let gone = old.idempotency_rows().chain(old.stage_rows());
        let gone = gone.chain(old.tier_rows()).map(|(key, _)| (key, None));
        applied.state_rows.extend(
            gone.chain(current.idempotency_rows())
                .chain(current.stage_rows())
                .chain(current.tier_rows()),
        );
        self.carries.locked().clear(&mut applied.state_rows);
        self.note_purge(at.copied(), current.end_bytes());
        // Its sender has trimmed, compacted or uploaded all these records.
        *self.superseded.locked() = point.position();
        self.set_view(view_of(&current, point.position()));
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
            Arc::default(),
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
