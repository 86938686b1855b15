//! The batches that wait for a partition's next entries.

use std::{collections::VecDeque, time::Instant};

use kelda_telemetry::Span;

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

impl Queue {
    /// An entry's worth of batches, all of one term.
    pub(super) fn take(&mut self) -> Option<(u64, Vec<Pending>)> {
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
        Some((term, taken))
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
