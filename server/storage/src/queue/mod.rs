//! The queue into the two threads of a writer, bounded by operations and by bytes. It keeps the order within each Raft group.
//!
//! Small operations wait in one line. Large entries, and whatever deletes from a log, begin a *backlog* of their group, which also
//! takes its other operations until that bulk is durable. So only that group waits for it. A *deferred* purge passes through
//! the line, and then joins a backlog that later small changes overtake. Appends also overtake *held* state, see [`small`].
//!
//! Not a channel, because the writer needs two things that channels lack: to take everything that waits at once, and
//! to sleep on while only *lazy* operations wait, until an urgent one comes or the oldest lazy one has waited
//! [`LAZY_WAIT`]. A lazy operation thus costs no commit of its own while the writer is busy.

mod anticipation;
mod backlogs;
mod operation;
mod small;
#[cfg(test)]
mod tests;

use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use kelda_types::lock::Locked as _;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
// Stands still where a simulation stops it.
use tokio::time::Instant;

use super::Error;
use super::directory::{PAGE_BYTES, Pacer, Patience};
use backlogs::Backlogs;
pub(super) use operation::{Change, Operation};
use small::{LAZY_WAIT, Small};

/// Bytes of operations in one transaction, about.
const TRANSACTION_BYTES: usize = 8 << 20;
/// Operations that may wait.
const OPERATIONS_MAX: usize = 8192;
/// Bytes of large operations that may wait, in units of [`BYTE_UNIT`].
const LARGE_UNITS_MAX: u32 = 48 << 10;
/// The same of the other heavy ones, and again of the light ones. Those must not wait for room behind a backlog.
const SMALL_UNITS_MAX: u32 = 8 << 10;
const BYTE_UNIT: usize = 1 << 10;

/// One of the two threads of a writer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Lane {
    /// Commits to the write-ahead log alone.
    Small,
    /// Writes the backlogs, and all else that needs a volume.
    Bulk,
}

/// The queue capacity that one operation holds.
pub(super) struct QueuePermit {
    operation: OwnedSemaphorePermit,
    bytes: OwnedSemaphorePermit,
}

impl QueuePermit {
    /// Both must be of light operations.
    fn merge(&mut self, other: QueuePermit) {
        self.operation.merge(other.operation);
        self.bytes.merge(other.bytes);
    }
}

/// What [`Queue::take`] came back with.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Taken {
    /// Operations, or none if the caller did not want to wait.
    Some,
    /// The queue is closed, and has nothing more for this lane.
    End,
}

pub(super) struct Queue {
    waiting: Mutex<Waiting>,
    wake_small: Condvar,
    wake_bulk: Condvar,
    /// Heavy operations that would have so many bytes in one small transaction are bulk.
    large_bytes: usize,
    operations: Arc<Semaphore>,
    large_units: Arc<Semaphore>,
    heavy_units: Arc<Semaphore>,
    small_units: Arc<Semaphore>,
}

#[derive(Default)]
struct Waiting {
    small: Small,
    backlogs: Backlogs,
    /// Numbers of the last small transaction that was taken, and of the last that is finished.
    taken: u64,
    finished: u64,
    small_thread: Thread,
    bulk_thread: Thread,
    /// The bulk thread is to come back without operations, too.
    nudged: bool,
    /// Its writes are paced as long as this is there.
    patience: Option<Patience>,
    /// The small transactions wait for the bulk thread.
    is_blocked: bool,
    /// Why nothing more is taken.
    closed: Option<Error>,
}

/// What a thread of the writer is doing.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Thread {
    #[default]
    Busy,
    /// Sleeping, and awake in time for lazy operations.
    Dozing,
    /// Sleeping for longer than a lazy operation may wait.
    Sleeping,
    /// Waiting a moment for a fuller commit.
    Lingering,
}

impl Waiting {
    fn is_ready(&self, lane: Lane) -> bool {
        match lane {
            Lane::Small => self.small.is_ready() || self.closed.is_some() && !self.small.is_empty(),
            Lane::Bulk => self.nudged || self.backlogs.is_ready(self.finished),
        }
    }

    /// Either lane may still hand operations to the other.
    fn is_over(&self) -> bool {
        self.closed.is_some() && self.backlogs.is_empty() && self.small.is_empty()
    }

    /// Takes the next small transaction. Its deferred purges go to the bulk thread, with the flushes that wait for one.
    fn take_small(&mut self, batch: &mut Vec<Operation>) {
        self.small.take(batch, TRANSACTION_BYTES);
        self.taken += 1;
        let may_wait =
            |it: &mut Operation| it.is_deferred() || it.group.is_some() && it.change.is_none();
        for next in Vec::from_iter(batch.extract_if(.., may_wait)) {
            let waits = |group: &_| next.is_deferred() || self.backlogs.has(*group);
            if let Some(group) = next.group.filter(waits) {
                self.backlogs.defer(group, self.taken, next);
                self.patience = None;
            } else {
                batch.push(next);
            }
        }
    }

    fn is_full(&self) -> bool {
        self.small.lingers_until(Instant::now).is_none() || self.closed.is_some()
    }
}

impl Queue {
    pub(super) fn new(large_bytes: usize) -> Queue {
        Queue {
            waiting: Mutex::default(),
            wake_small: Condvar::new(),
            wake_bulk: Condvar::new(),
            large_bytes,
            operations: Arc::new(Semaphore::new(OPERATIONS_MAX)),
            large_units: Arc::new(Semaphore::new(LARGE_UNITS_MAX as usize)),
            heavy_units: Arc::new(Semaphore::new(SMALL_UNITS_MAX as usize)),
            small_units: Arc::new(Semaphore::new(SMALL_UNITS_MAX as usize)),
        }
    }

    /// Waits for capacity for one operation of about `bytes`. An operation larger than the queue waits until it is the only
    /// large one.
    pub(super) async fn reserve(&self, bytes: usize) -> Result<QueuePermit, Error> {
        let units = u32::try_from(bytes / BYTE_UNIT + 1).unwrap_or(u32::MAX);
        let pool = match bytes {
            _ if bytes >= self.large_bytes => self.large_units.clone(),
            ..=PAGE_BYTES => self.small_units.clone(),
            _ => self.heavy_units.clone(),
        };
        // The bytes first, so that the large operations that wait for them hold nothing that small ones need.
        let bytes = pool.acquire_many_owned(units.min(LARGE_UNITS_MAX)).await;
        let operation = self.operations.clone().acquire_owned().await;
        match (operation, bytes) {
            (Ok(operation), Ok(bytes)) => Ok(QueuePermit { operation, bytes }),
            _ => Err(self.lock().closed.clone().unwrap_or(Error::Closed)),
        }
    }

    /// Puts an operation behind all others of its group, or gives it back if the queue is closed.
    pub(super) fn push(&self, operation: Operation) -> Result<(), Box<(Operation, Error)>> {
        let mut guard = self.lock();
        let waiting = &mut *guard;
        if let Some(error) = &waiting.closed {
            let error = error.clone();
            drop(guard);
            return Err(Box::new((operation, error)));
        }
        let heavy_bytes = waiting.small.heavy_bytes() + operation.bytes;
        let is_bulk = operation.cuts() || operation.is_heavy() && heavy_bytes >= self.large_bytes;
        match operation.group {
            Some(group) if waiting.backlogs.holds(group) => {
                waiting.backlogs.extend(group, waiting.taken, [operation]);
            }
            Some(group) if is_bulk && !operation.is_deferred() => {
                let operations = waiting.small.take_of(group).into_iter().chain([operation]);
                waiting.backlogs.extend(group, waiting.taken, operations);
                waiting.patience = None;
            }
            _ => waiting.small.push(operation),
        }
        self.wake(guard);
        Ok(())
    }

    /// Moves the operations of a lane's next transaction into `batch`. Sleeps until one is due, but at most for `timeout`.
    pub(super) fn take(
        &self,
        lane: Lane,
        batch: &mut Vec<Operation>,
        timeout: Option<Duration>,
    ) -> Taken {
        let deadline = timeout.map(|timeout| Instant::now() + timeout);
        let left = || deadline.map(|at| at.saturating_duration_since(Instant::now()));
        let mut waiting = self.lock();
        // What was just written is about to be applied: doze once, so that the lazy operation need not wake the thread.
        let mut doze = Some(LAZY_WAIT);
        loop {
            if waiting.is_over() {
                return Taken::End;
            }
            if waiting.is_ready(lane) || left() == Some(Duration::ZERO) {
                break;
            }
            let lazy =
                (lane == Lane::Small).then(|| waiting.small.lazy_wait().or_else(|| doze.take()));
            let until = lazy.flatten().into_iter().chain(left()).min();
            let thread = match until {
                Some(until) if until <= LAZY_WAIT => Thread::Dozing,
                _ => Thread::Sleeping,
            };
            waiting = self.sleep(waiting, (lane, thread), until);
        }
        if lane == Lane::Bulk {
            let finished = waiting.finished;
            waiting.backlogs.take(batch, TRANSACTION_BYTES, finished);
            waiting.nudged = false;
            return Taken::Some;
        }
        let mut since = None;
        while waiting.closed.is_none()
            && left() != Some(Duration::ZERO)
            && let Some(until) = waiting
                .small
                .lingers_until(|| *since.get_or_insert_with(Instant::now))
        {
            let left = until.saturating_duration_since(Instant::now());
            if left.is_zero() {
                break;
            }
            waiting = self.sleep(waiting, (lane, Thread::Lingering), Some(left));
        }
        waiting.take_small(batch);
        Taken::Some
    }

    /// Notes how long the sync of a small transaction took, before its callbacks are called.
    pub(super) fn synced(&self, duration: Duration) {
        self.lock().small.anticipation.commit(duration);
    }

    /// Notes that all callbacks of a lane's transaction have been called, so the other lane may go on with its groups.
    pub(super) fn finish(&self, lane: Lane) {
        let mut waiting = self.lock();
        match lane {
            Lane::Small => waiting.finished = waiting.taken,
            Lane::Bulk => {
                for operation in waiting.backlogs.end_drained() {
                    waiting.small.push(operation);
                }
            }
        }
        self.wake(waiting);
    }

    /// Whether a lane has something to do now.
    #[cfg(feature = "simulation")]
    pub(super) fn is_ready(&self, lane: Lane) -> bool {
        self.lock().is_ready(lane)
    }

    /// Whether the bulk thread sleeps, and nothing is about to wake it.
    #[cfg(test)]
    pub(super) fn is_bulk_idle(&self) -> bool {
        let waiting = self.lock();
        waiting.bulk_thread != Thread::Busy && waiting.backlogs.is_empty()
    }

    /// Lets [`Queue::take`] return to the bulk thread, also if nothing waits.
    pub(super) fn nudge(&self) {
        let mut waiting = self.lock();
        waiting.nudged = true;
        self.wake(waiting);
    }

    /// Paces writes of the bulk thread until an operation waits for it, or until [`Queue::hurry`].
    pub(super) fn pacer(&self) -> Pacer {
        let ((pacer, patience), mut waiting) = (Pacer::new(), self.lock());
        let has_time =
            waiting.closed.is_none() && !waiting.is_blocked && !waiting.backlogs.has_waiting();
        waiting.patience = has_time.then_some(patience);
        pacer
    }

    pub(super) fn hurry(&self) {
        self.lock().patience = None;
    }

    /// Runs work that holds up the small transactions. Nothing is paced meanwhile.
    pub(super) fn blocked_by<T>(&self, work: impl FnOnce() -> T) -> T {
        self.lock().is_blocked = true;
        self.hurry();
        let result = work();
        self.lock().is_blocked = false;
        result
    }

    /// Takes no more operations; those that wait are still to be written.
    pub(super) fn close(&self, error: Error) {
        let mut waiting = self.lock();
        waiting.closed.get_or_insert(error);
        waiting.patience = None;
        self.wake(waiting);
        self.operations.close();
        self.large_units.close();
        self.heavy_units.close();
        self.small_units.close();
    }

    /// Whether no more operations are taken.
    pub(super) fn is_closed(&self) -> bool {
        self.lock().closed.is_some()
    }

    /// Closes and gives back everything that waits.
    pub(super) fn fail(&self, error: Error) -> Vec<Operation> {
        let mut waiting = self.lock();
        // From here on a failure outweighs a close.
        waiting.closed = Some(error.clone());
        let mut rest = Vec::new();
        waiting.small.release();
        waiting.small.take(&mut rest, usize::MAX);
        rest.extend(waiting.backlogs.clear());
        drop(waiting);
        self.close(error);
        rest
    }

    /// Wakes the threads that have something to do after a change.
    fn wake(&self, mut waiting: MutexGuard<'_, Waiting>) {
        let is_due = |lane| waiting.is_ready(lane) || waiting.is_over();
        let wakes_small = match waiting.small_thread {
            Thread::Busy => false,
            Thread::Dozing => is_due(Lane::Small),
            Thread::Sleeping => !waiting.small.is_empty() || waiting.is_over(),
            Thread::Lingering => waiting.is_full(),
        };
        let wakes_bulk = waiting.bulk_thread != Thread::Busy && is_due(Lane::Bulk);
        // Until a thread runs, each further operation would wake it again, with a system call.
        if wakes_small {
            waiting.small_thread = Thread::Busy;
        }
        if wakes_bulk {
            waiting.bulk_thread = Thread::Busy;
        }
        drop(waiting);
        if wakes_small {
            self.wake_small.notify_one();
        }
        if wakes_bulk {
            self.wake_bulk.notify_one();
        }
    }

    fn sleep<'w>(
        &self,
        mut waiting: MutexGuard<'w, Waiting>,
        (lane, thread): (Lane, Thread),
        duration: Option<Duration>,
    ) -> MutexGuard<'w, Waiting> {
        let note = |waiting: &mut Waiting, thread| match lane {
            Lane::Small => waiting.small_thread = thread,
            Lane::Bulk => waiting.bulk_thread = thread,
        };
        let wake = match lane {
            Lane::Small => &self.wake_small,
            Lane::Bulk => &self.wake_bulk,
        };
        note(&mut waiting, thread);
        let mut waiting = match duration {
            Some(duration) => {
                let woken = wake.wait_timeout(waiting, duration);
                woken.unwrap_or_else(PoisonError::into_inner).0
            }
            None => wake.wait(waiting).unwrap_or_else(PoisonError::into_inner),
        };
        note(&mut waiting, Thread::Busy);
        waiting
    }

    fn lock(&self) -> MutexGuard<'_, Waiting> {
        self.waiting.locked()
    }
}
