//! The operations for the next small transactions, in the order of their arrival, and when they are worth a commit.

use std::collections::VecDeque;
use std::time::Duration;

use kelda_types::RaftGroupId;
// Stands still where a simulation stops it.
use tokio::time::Instant;

use super::Operation;

/// Longest time that a lazy operation waits for company.
pub(super) const LAZY_WAIT: Duration = Duration::from_millis(100);
/// Lazy operations that are written without waiting for company, so that they never fill the queue.
pub(super) const LAZY_OPERATIONS_MAX: usize = 1024;
const LAZY_BYTES_MAX: usize = 4 << 20;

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
    urgent: usize,
    urgent_bytes: usize,
    lazy: usize,
    lazy_bytes: usize,
    heavy_bytes: usize,
    /// Urgent operations that were taken last.
    taken: usize,
    /// When the oldest lazy operation came.
    lazy_since: Option<Instant>,
}

impl Small {
    pub(super) fn is_empty(&self) -> bool {
        self.operations.is_empty()
    }

    pub(super) fn heavy_bytes(&self) -> usize {
        self.heavy_bytes
    }

    /// Whether a commit of what waits would be about as full as the last one, or full enough.
    pub(super) fn is_full(&self) -> bool {
        self.taken < LINGER_OPERATIONS_MIN
            || self.urgent >= self.taken - self.taken / 4
            || self.urgent_bytes + self.lazy_bytes >= LINGER_BYTES_MAX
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
            self.lazy += 1;
            self.lazy_bytes += operation.bytes;
            self.lazy_since.get_or_insert_with(Instant::now);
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
            self.lazy_since.take_if(|_| self.lazy == 0);
        } else {
            self.urgent -= 1;
            self.urgent_bytes -= operation.bytes;
        }
        if operation.is_heavy() {
            self.heavy_bytes -= operation.bytes;
        }
    }
}
