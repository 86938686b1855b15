//! The saved states of a Raft group, from which its log can be applied again.

use kelda_proto::internal::v1::{AppliedState, LogId, Snapshot};
use kelda_storage::{
    EntryKind,
    salvage::{FoundEntry, Log},
};
use prost::Message;

/// The state of a machine before an entry.
#[derive(Clone, Default)]
pub(crate) struct Saved<M> {
    pub(crate) next_index: u64,
    pub(crate) machine: M,
}

impl<M: Message + Default> Saved<M> {
    /// The state at the last purge.
    pub(crate) fn snapshot(log: &Log<'_>) -> Option<Self> {
        let snapshot = Snapshot::decode(log.state.snapshot.clone()?).ok()?;
        Self::after(snapshot.last?, &snapshot.machine)
    }

    /// The newest state, without its rows.
    pub(crate) fn applied(log: &Log<'_>) -> Option<Self> {
        let state = AppliedState::decode(log.state.applied.clone()?).ok()?;
        Self::after(state.applied?, &state.machine)
    }

    fn after(last: LogId, machine: &[u8]) -> Option<Self> {
        Some(Self {
            next_index: last.index.checked_add(1)?,
            machine: M::decode(machine).ok()?,
        })
    }
}

/// The command of an entry that has one.
pub(crate) fn command<M: Message + Default>(entry: &FoundEntry) -> Option<M> {
    let header = (entry.head.kind == EntryKind::Command).then(|| entry.head.header.clone());
    M::decode(header?).ok()
}

/// Whether the log certainly has no entry from this index on.
pub(crate) fn ends_before(log: &Log<'_>, index: u64) -> bool {
    log.end().is_some_and(|end| end.0 <= index)
}
