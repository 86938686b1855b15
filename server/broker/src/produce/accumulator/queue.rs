//! The batches that wait for a partition's next entries.

use std::{collections::VecDeque, time::Instant};

use kelda_telemetry::Span;
use kelda_types::Offset;

use crate::produce::pending::Pending;

/// An entry is closed when it has this many bytes; a larger batch is an entry of its own.
const ENTRY_BYTES: usize = 1 << 20;
/// Most batches of an entry.
const ENTRY_BATCHES_MAX: usize = 8192;

#[derive(Default)]
pub(super) struct Queue {
    pub(super) waiting: VecDeque<Queued>,
    pub(super) bytes: usize,
    /// Whether a task proposes what waits.
    pub(super) busy: bool,
    pub(super) last_append_time_ms: i64,
}

/// A batch in the queue.
pub(super) struct Queued {
    pending: Pending,
    /// The term in which it came. It is proposed in no other: the node that forwarded it may have given it up and sent
    /// later ones to the next leader, and it must not follow them if this node is elected again.
    term: u64,
    pub(super) since: Instant,
    _waiting: Span,
}

/// The batches of one entry.
pub(super) struct Taken {
    pub(super) term: u64,
    pub(super) batches: Vec<Pending>,
    /// The conditions on their keys hold for the records before this offset.
    pub(super) checked_end: Option<Offset>,
}

impl Queue {
    /// An entry's worth of batches, all of one term.
    pub(super) fn take(&mut self) -> Option<Taken> {
        let term = self.waiting.front()?.term;
        let mut taken = Vec::new();
        let mut bytes = 0;
        while let Some(next) = self.waiting.front() {
            let full =
                bytes + next.pending.bytes() > ENTRY_BYTES || taken.len() >= ENTRY_BATCHES_MAX;
            if next.term != term || (!taken.is_empty() && full) {
                break;
            }
            bytes += next.pending.bytes();
            taken.extend(self.waiting.pop_front().map(|next| next.pending));
        }
        self.bytes -= bytes;
        Some(Taken {
            term,
            batches: taken,
            checked_end: None,
        })
    }

    /// Returns taken batches to the front.
    pub(super) fn put_back(&mut self, batches: Vec<Pending>, term: u64) {
        for pending in batches.into_iter().rev() {
            self.bytes += pending.bytes();
            self.waiting.push_front(Queued::new(pending, term));
        }
    }

    /// Whether the next entry may have a write with a condition on its key.
    pub(super) fn has_conditions(&self) -> bool {
        let mut next = self.waiting.iter().take(ENTRY_BATCHES_MAX);
        next.any(|it| it.pending.is_conditional())
    }

    /// All batches of this kind.
    pub(super) fn take_all(&mut self, is_meant: impl Fn(&Pending) -> bool) -> Vec<Pending> {
        let waiting = std::mem::take(&mut self.waiting).into_iter();
        let (taken, left): (Vec<_>, Vec<_>) = waiting.partition(|it| is_meant(&it.pending));
        self.waiting = left.into();
        let taken: Vec<_> = taken.into_iter().map(|it| it.pending).collect();
        self.bytes -= taken.iter().map(Pending::bytes).sum::<usize>();
        taken
    }
}

impl Queued {
    pub(super) fn new(pending: Pending, term: u64) -> Self {
        Self {
            _waiting: pending.trace.span("wait in accumulator"),
            since: Instant::now(),
            pending,
            term,
        }
    }
}
