//! The batches and steps that wait for a partition's next entries.

use std::{collections::VecDeque, time::Instant};

use kelda_telemetry::Span;
use kelda_types::Offset;

use super::{
    locks::Needed,
    steps::{Step, Steps},
    wanted::Wanted,
};
use crate::log::pending::Pending;

/// An entry is closed when it has this many bytes; a larger batch is an entry of its own.
pub(super) const ENTRY_BYTES: usize = 1 << 20;
/// Most batches of an entry.
pub(super) const ENTRY_BATCHES_MAX: usize = 8192;
/// Under load, the next entry waits until it has this many bytes, or until none is on its way: small records gain more from a
/// common commit than they lose by waiting for the one before.
const EAGER_BYTES: usize = 32 << 10;
/// Batches and steps of one round that count as load. Fewer each get an entry for less than the wait for a slow sync costs.
const LOADED_ROUND: usize = 8;

#[derive(Default)]
pub(super) struct Queue {
    pub(super) waiting: VecDeque<Queued>,
    pub(super) bytes: usize,
    /// Whether a task proposes what waits.
    pub(super) busy: bool,
    pub(super) last_append_time_ms: i64,
    /// Publishes, drops, and stages without locks. They pass the batches, which may be waiting for one of them.
    pub(super) steps: Steps,
    /// Stages with locks.
    pub(super) locking: Steps,
    /// Whether these had the last round.
    was_locking: bool,
    /// The most batches and steps that a round has had lately. It sinks with each smaller round.
    load: usize,
    /// Set while the first batch waits for a lock.
    pub(super) blocked: Option<Needed>,
    /// Number of publishes that wait for a lock.
    pub(super) blocked_publishes: usize,
    pub(super) wanted: Wanted,
}

/// What is proposed together. The two kinds take turns.
pub(super) enum Round {
    /// An entry's worth of batches and one of steps.
    Shared(Option<Taken>, Vec<Step>),
    /// Stages with locks, which need the log for themselves.
    Locking(Vec<Step>),
}

/// A batch in the queue.
pub(super) struct Queued {
    pub(super) pending: Pending,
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
    /// Writes whose condition has failed, with the revisions of their keys. They fail once their refusal is committed.
    pub(super) refused: Vec<(Pending, Option<Offset>)>,
    /// The conditions on their keys hold for the records before this offset.
    pub(super) checked_end: Option<Offset>,
    /// No stage up to this number locks their keys.
    pub(super) checked_stage_number: u64,
}

impl Taken {
    /// Takes out the batches of Kafka transactions, which need an entry of steps.
    pub(super) fn split_off_staged(&mut self) -> Self {
        let batches = self
            .batches
            .extract_if(.., |it| it.transaction.is_some())
            .collect();
        Self {
            batches,
            refused: Vec::new(),
            ..*self
        }
    }
}

impl Queue {
    pub(super) fn next_round(&mut self) -> Option<Round> {
        let has_shared = !self.waiting.is_empty() || !self.steps.is_empty();
        self.was_locking = !(self.locking.is_empty() || (self.was_locking && has_shared));
        if self.was_locking {
            return Some(Round::Locking(self.locking.take()));
        }
        self.blocked = None;
        has_shared.then(|| {
            let (taken, steps) = (self.take(), self.steps.take());
            let count = taken.as_ref().map_or(0, |it| it.batches.len()) + steps.len();
            self.load = count.max(self.load - self.load.div_ceil(LOADED_ROUND));
            Round::Shared(taken, steps)
        })
    }

    /// Whether the next entry need not wait for those on their way.
    pub(super) fn is_eager(&self) -> bool {
        self.load < LOADED_ROUND || self.bytes + self.steps.bytes >= EAGER_BYTES
    }

    pub(super) fn has_steps(&self) -> bool {
        !self.steps.is_empty() || !self.locking.is_empty()
    }

    /// Ends the work of the task if nothing waits, and tells whether it has.
    pub(super) fn finish(&mut self) -> bool {
        if self.waiting.is_empty() {
            self.blocked = None;
            self.busy = self.has_steps();
        }
        !self.busy
    }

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
            refused: Vec::new(),
            checked_end: None,
            checked_stage_number: 0,
        })
    }

    /// Returns taken batches to the front.
    pub(super) fn put_back(&mut self, batches: Vec<Pending>, term: u64) {
        for pending in batches.into_iter().rev() {
            self.bytes += pending.bytes();
            self.waiting.push_front(Queued::new(pending, term));
        }
    }

    /// Whether the next entry may have a stage with locks, or a write with a condition on its key.
    pub(super) fn has_conditions(&self) -> bool {
        let mut next = self.waiting.iter().take(ENTRY_BATCHES_MAX);
        !self.locking.is_empty() || next.any(|it| it.pending.is_conditional())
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
