//! The operations for the next small transactions, in the order of their arrival, and when they are worth a commit.
//!
//! Lazy operations that allow it are first *held* beside the line, where those of a group become one. Each replaces the state and the sessions of
//! the one before, so most of their rows are never written. Only appends overtake them.

use std::collections::VecDeque;
use std::time::Duration;

use kelda_types::RaftGroupId;
// Stands still where a simulation stops it.
use tokio::time::Instant;

use super::{Operation, anticipation::Anticipation};

/// Longest time that a lazy operation waits for company.
pub(super) const LAZY_WAIT: Duration = Duration::from_millis(100);
/// Lazy operations that are written without waiting for company, so that they never fill the queue.
pub(super) const LAZY_OPERATIONS_MAX: usize = 1024;
const LAZY_BYTES_MAX: usize = 4 << 20;
/// Longest time that appends overtake a lazy operation. The rest of [`LAZY_WAIT`] is for a commit that takes it along.
pub(super) const HOLD: Duration = Duration::from_millis(50);
/// What is held must not make the commit that takes it slow.
const HELD_GROUPS_MAX: usize = 16;
const HELD_BYTES_MAX: usize = 32 << 10;

/// Under load, most callers that a commit has just notified are about to submit again. Waiting this long for them makes
/// commits fuller: with 64 Raft groups and 200 writers in flight, a commit has 0.9 instead of 0.6 of them, and storage
/// writes a fifth more entries a second.
pub(super) const LINGER: Duration = Duration::from_millis(1);
/// Urgent operations of a commit that count as load. Fewer writers in flight gain nothing from waiting.
const LINGER_OPERATIONS_MIN: usize = 16;
/// Bytes that make a commit worth its sync without waiting for more.
const LINGER_BYTES_MAX: usize = 1 << 20;

#[derive(Default)]
pub(super) struct Small {
    operations: VecDeque<Operation>,
    /// At most one for each group.
    held: Vec<Operation>,
    held_bytes: usize,
    urgent: usize,
    urgent_bytes: usize,
    lazy: usize,
    lazy_bytes: usize,
    heavy_bytes: usize,
    /// Urgent operations that were taken last.
    taken: usize,
    /// When the oldest lazy operation came.
    lazy_since: Option<Instant>,
    pub(super) anticipation: Anticipation,
}

impl Small {
    pub(super) fn is_empty(&self) -> bool {
        self.operations.is_empty() && self.held.is_empty()
    }

    pub(super) fn heavy_bytes(&self) -> usize {
        self.heavy_bytes
    }

    /// Until when a commit that became ready at `since` should wait for more operations.
    pub(super) fn lingers_until(&self, since: impl FnOnce() -> Instant) -> Option<Instant> {
        if self.urgent_bytes + self.lazy_bytes >= LINGER_BYTES_MAX {
            None
        } else if self.taken < LINGER_OPERATIONS_MIN || self.urgent >= self.taken - self.taken / 4 {
            self.anticipation.until()
        } else {
            Some(since() + LINGER)
        }
    }

    pub(super) fn is_ready(&self) -> bool {
        self.urgent > 0
            || self.lazy >= LAZY_OPERATIONS_MAX
            || self.lazy_bytes >= LAZY_BYTES_MAX
            || self.lazy_wait() == Some(Duration::ZERO)
    }

    /// Time until the lazy operations are due, if there are any.
    pub(super) fn lazy_wait(&self) -> Option<Duration> {
        Some(LAZY_WAIT.saturating_sub(self.lazy_since?.elapsed()))
    }

    pub(super) fn push(&mut self, operation: Operation) {
        if operation.is_lazy() {
            self.lazy_since.get_or_insert_with(Instant::now);
        }
        if operation.may_be_held() {
            return self.hold(operation);
        }
        match operation.group.filter(|_| operation.appends()) {
            Some(group) => self.anticipation.append(group),
            None => self.release(),
        }
        self.line_up(operation);
    }

    fn hold(&mut self, operation: Operation) {
        self.held_bytes += operation.bytes;
        let group = operation.group;
        match self.held.iter_mut().find(|it| it.group == group) {
            Some(earlier) => earlier.absorb(operation),
            None => self.held.push(operation),
        }
        if self.held.len() >= HELD_GROUPS_MAX || self.held_bytes >= HELD_BYTES_MAX {
            self.release();
        }
    }

    /// Puts what is held into the line.
    pub(super) fn release(&mut self) {
        self.held_bytes = 0;
        for operation in std::mem::take(&mut self.held) {
            self.line_up(operation);
        }
    }

    fn line_up(&mut self, operation: Operation) {
        if operation.is_lazy() {
            self.lazy += 1;
            self.lazy_bytes += operation.bytes;
        } else {
            self.urgent += 1;
            self.urgent_bytes += operation.bytes;
        }
        if operation.is_heavy() {
            self.heavy_bytes += operation.bytes;
        }
        self.operations.push_back(operation);
    }

    /// Moves operations into `batch`, up to about `bytes_max`.
    pub(super) fn take(&mut self, batch: &mut Vec<Operation>, bytes_max: usize) {
        if self.urgent == 0 || self.lazy_since.is_some_and(|it| it.elapsed() >= HOLD) {
            self.release();
        }
        let (mut bytes, urgent) = (0, self.urgent);
        while let Some(next) = self.operations.pop_front() {
            bytes += next.bytes;
            if !batch.is_empty() && bytes > bytes_max {
                self.operations.push_front(next);
                break;
            }
            self.uncount(&next);
            batch.push(next);
        }
        self.taken = urgent - self.urgent;
    }

    /// Takes all operations of a group out.
    pub(super) fn take_of(&mut self, group: RaftGroupId) -> Vec<Operation> {
        self.release();
        let is_of = |it: &Operation| it.group == Some(group);
        let mut taken = Vec::new();
        let mut from = 0;
        while let Some(at) = self.operations.range(from..).position(is_of) {
            from += at;
            taken.extend(self.operations.remove(from));
        }
        taken.iter().for_each(|it| self.uncount(it));
        taken
    }

    fn uncount(&mut self, operation: &Operation) {
        if operation.is_lazy() {
            self.lazy -= 1;
            self.lazy_bytes -= operation.bytes;
            self.lazy_since
                .take_if(|_| self.lazy == 0 && self.held.is_empty());
        } else {
            self.urgent -= 1;
            self.urgent_bytes -= operation.bytes;
        }
        if operation.is_heavy() {
            self.heavy_bytes -= operation.bytes;
        }
    }
}
