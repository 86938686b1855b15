//! The operations of the queue, and what it must know of each kind.

use std::sync::Arc;

use bytes::Bytes;
use kelda_types::{LogIndex, RaftGroupId};

use super::QueuePermit;
use crate::Error;
use crate::directory::PAGE_BYTES;
use crate::tail::RaftGroup;
use crate::types::{Applied, Done, Entry, EntryId};

/// What to write.
pub(crate) enum Change {
    Append(Vec<Arc<Entry>>),
    Vote(Bytes),
    Truncate(LogIndex),
    Purge {
        upto: EntryId,
        snapshot: Bytes,
        /// Later appends, votes and applied state may be written first, since they concern none of its entries.
        is_deferred: bool,
    },
    Apply {
        applied: Box<Applied>,
        /// Later appends may be written first, and later ones of its kind may join it.
        may_be_held: bool,
    },
    /// [`Change::Apply`] and [`Change::Purge`] at once.
    Install {
        applied: Box<Applied>,
        upto: EntryId,
        snapshot: Bytes,
    },
    /// Everything of the group, but for a vote that is saved in the same breath.
    Delete {
        vote: Option<Bytes>,
    },
}

impl Change {
    /// Whether it deletes the group, for which nothing of it need be intact.
    pub(crate) fn deletes(&self) -> bool {
        matches!(self, Change::Delete { .. })
    }
}

/// One operation of the queue.
pub(crate) struct Operation {
    /// It keeps its order among the operations of this group, unless it is deferred or held.
    pub(crate) group: Option<RaftGroupId>,
    /// The change and the group it is for; `None` only waits for what is in front of it.
    pub(crate) change: Option<(Arc<RaftGroup>, Change)>,
    /// Position among the operations of its group.
    pub(crate) sequence: u64,
    /// Bytes to write, about. The snapshot of a deferred purge does not count: Raft keeps it anyway, and must not wait for room.
    pub(crate) bytes: usize,
    /// The writer calls this when the operation is durable.
    pub(crate) done: Option<Done>,
    /// Holds capacity of the queue until the operation is finished.
    pub(crate) permit: QueuePermit,
}

impl Operation {
    pub(super) fn is_lazy(&self) -> bool {
        matches!(self.change, Some((_, Change::Apply { .. })))
    }

    pub(super) fn may_be_held(&self) -> bool {
        matches!(self.change, Some((_, Change::Apply { may_be_held, .. })) if may_be_held)
            && !self.is_heavy()
    }

    pub(super) fn appends(&self) -> bool {
        matches!(self.change, Some((_, Change::Append(_))))
    }

    /// Takes over the next held operation of its group.
    pub(super) fn absorb(&mut self, later: Operation) {
        let (
            Some((_, Change::Apply { applied, .. })),
            Some((_, Change::Apply { applied: more, .. })),
        ) = (&mut self.change, later.change)
        else {
            unreachable!("both are lazy");
        };
        applied.extend(*more);
        self.sequence = later.sequence;
        // Most of the later rows replace earlier ones.
        self.bytes = self.bytes.max(later.bytes);
        self.permit.merge(later.permit);
    }

    /// Whether it deletes from a log, and so changes extents.
    pub(super) fn cuts(&self) -> bool {
        let keeps = |it: &Change| {
            matches!(
                it,
                Change::Append(_) | Change::Vote(_) | Change::Apply { .. }
            )
        };
        self.change.as_ref().is_some_and(|(_, it)| !keeps(it))
    }

    pub(super) fn is_deferred(&self) -> bool {
        matches!(self.change, Some((_, Change::Purge { is_deferred, .. })) if is_deferred)
    }

    /// Whether small commits wait for all the work of its transaction.
    pub(super) fn holds_turn(&self) -> bool {
        let holds = |it: &Change| {
            matches!(
                it,
                Change::Truncate(_) | Change::Install { .. } | Change::Delete { .. }
            )
        };
        self.change.as_ref().is_some_and(|(_, it)| holds(it))
    }

    /// Whether a few of its kind would make a commit slow.
    pub(super) fn is_heavy(&self) -> bool {
        self.bytes > PAGE_BYTES
    }

    /// Why it is not written, if its group takes no more writes.
    pub(crate) fn refusal(&self) -> Option<&Error> {
        let (group, change) = self.change.as_ref()?;
        group.refusal().filter(|_| !change.deletes())
    }

    pub(crate) fn finish(self, result: Result<(), Error>) {
        if let Some(done) = self.done {
            done(result);
        }
    }
}
