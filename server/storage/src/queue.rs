//! The one ordered queue into the writer thread, bounded by operations and by bytes.
//!
//! Not a channel, because the writer needs two things that channels lack: to take everything that waits at once, and
//! to sleep on while only *lazy* operations wait, until an urgent one comes or the oldest lazy one has waited
//! [`LAZY_WAIT`]. A lazy operation thus costs no commit of its own while anything else is written.

use std::collections::VecDeque;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use kelda_types::{LogIndex, lock::Locked as _};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
// Stands still where a simulation stops it.
use tokio::time::Instant;

use super::Error;
use super::tail::RaftGroup;
use super::types::{Applied, Done, Entry, EntryId};

/// Longest time that a lazy operation waits for company.
pub(super) const LAZY_WAIT: Duration = Duration::from_millis(100);
/// Operations that may wait.
const OPERATIONS_MAX: usize = 8192;
/// Bytes that may wait, in units of [`BYTE_UNIT`].
const BYTE_UNITS_MAX: u32 = 64 << 10;
const BYTE_UNIT: usize = 1 << 10;
/// Lazy operations that are written without waiting for company, so that they never fill the queue.
const LAZY_OPERATIONS_MAX: usize = 1024;
const LAZY_BYTES_MAX: usize = 4 << 20;

/// Under load, most callers that a commit has just notified are about to submit again. Waiting this long for them makes
/// commits fuller: with 64 Raft groups and 200 writers in flight, a commit has 0.9 instead of 0.6 of them, and storage
/// writes a fifth more entries a second.
const LINGER: Duration = Duration::from_millis(1);
/// Urgent operations of a commit that count as load. Fewer writers in flight gain nothing from waiting.
const LINGER_OPERATIONS_MIN: usize = 16;
/// Bytes that make a commit worth its sync without waiting for more.
const LINGER_BYTES_MAX: usize = 1 << 20;

/// What to write.
pub(super) enum Change {
    Append(Vec<Arc<Entry>>),
    Vote(Bytes),
    Truncate(LogIndex),
    Purge {
        upto: EntryId,
        snapshot: Bytes,
    },
    Apply(Applied),
    /// [`Change::Apply`] and [`Change::Purge`] at once.
    Install {
        applied: Applied,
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
    pub(super) fn deletes(&self) -> bool {
        matches!(self, Change::Delete { .. })
    }
}

/// One operation of the queue.
pub(super) struct Operation {
    /// The change and the group it is for; `None` only waits for what is in front of it.
    pub(super) change: Option<(Arc<RaftGroup>, Change)>,
    /// Position among the operations of its group.
    pub(super) sequence: u64,
    /// Bytes to write, about.
    pub(super) bytes: usize,
    /// The writer calls this when the operation is durable.
    pub(super) done: Option<Done>,
    /// Holds capacity of the queue until the operation is finished.
    pub(super) _permit: QueuePermit,
}

impl Operation {
    fn is_lazy(&self) -> bool {
        matches!(self.change, Some((_, Change::Apply(_))))
    }

    /// Why it is not written, if its group takes no more writes.
    pub(super) fn refusal(&self) -> Option<&Error> {
        let (group, change) = self.change.as_ref()?;
        group.refusal().filter(|_| !change.deletes())
    }

    pub(super) fn finish(self, result: Result<(), Error>) {
        if let Some(done) = self.done {
            done(result);
        }
    }
}

/// The queue capacity that one operation holds.
pub(super) struct QueuePermit {
    _operation: OwnedSemaphorePermit,
    _bytes: OwnedSemaphorePermit,
}

/// What [`Queue::take`] came back with.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Taken {
    /// Operations, or none if the caller did not want to wait.
    Some,
    /// The queue is closed and empty.
    End,
}

pub(super) struct Queue {
    waiting: Mutex<Waiting>,
    wake: Condvar,
    operations: Arc<Semaphore>,
    bytes: Arc<Semaphore>,
}

#[derive(Default)]
struct Waiting {
    operations: VecDeque<Operation>,
    urgent: usize,
    urgent_bytes: usize,
    lazy: usize,
    lazy_bytes: usize,
    /// Urgent operations that were taken last.
    taken: usize,
    /// When the oldest lazy operation came.
    lazy_since: Option<Instant>,
    writer: Writer,
    /// The writer is to come back without operations, too.
    nudged: bool,
    /// Why nothing more is taken.
    closed: Option<Error>,
}

/// What the writer thread is doing.
#[derive(Default, PartialEq, Eq)]
enum Writer {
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
    /// Whether a commit of what waits would be about as full as the last one, or full enough.
    fn full(&self) -> bool {
        self.taken < LINGER_OPERATIONS_MIN
            || self.urgent >= self.taken - self.taken / 4
            || self.urgent_bytes + self.lazy_bytes >= LINGER_BYTES_MAX
            || self.closed.is_some()
    }

    fn ready(&self) -> bool {
        self.urgent > 0
            || self.lazy >= LAZY_OPERATIONS_MAX
            || self.lazy_bytes >= LAZY_BYTES_MAX
            || self.closed.is_some() && self.lazy > 0
            || self
                .lazy_since
                .is_some_and(|since| since.elapsed() >= LAZY_WAIT)
    }
}

impl Queue {
    pub(super) fn new() -> Queue {
        Queue {
            waiting: Mutex::default(),
            wake: Condvar::new(),
            operations: Arc::new(Semaphore::new(OPERATIONS_MAX)),
            bytes: Arc::new(Semaphore::new(BYTE_UNITS_MAX as usize)),
        }
    }

    /// Waits for capacity for one operation of about `bytes`. An operation larger than the queue waits until it is
    /// alone.
    pub(super) async fn reserve(&self, bytes: usize) -> Result<QueuePermit, Error> {
        let units = u32::try_from(bytes / BYTE_UNIT + 1).unwrap_or(BYTE_UNITS_MAX);
        let operation = self.operations.clone().acquire_owned().await;
        let bytes = self.bytes.clone();
        let bytes = bytes.acquire_many_owned(units.min(BYTE_UNITS_MAX)).await;
        match (operation, bytes) {
            (Ok(operation), Ok(bytes)) => Ok(QueuePermit {
                _operation: operation,
                _bytes: bytes,
            }),
            _ => Err(self.lock().closed.clone().unwrap_or(Error::Closed)),
        }
    }

    /// Puts an operation behind all others, or gives it back if the queue is closed.
    pub(super) fn push(&self, operation: Operation) -> Result<(), Box<(Operation, Error)>> {
        let mut waiting = self.lock();
        if let Some(error) = &waiting.closed {
            let error = error.clone();
            drop(waiting);
            return Err(Box::new((operation, error)));
        }
        if operation.is_lazy() {
            waiting.lazy += 1;
            waiting.lazy_bytes += operation.bytes;
            waiting.lazy_since.get_or_insert_with(Instant::now);
        } else {
            waiting.urgent += 1;
            waiting.urgent_bytes += operation.bytes;
        }
        waiting.operations.push_back(operation);
        let wake = match waiting.writer {
            Writer::Busy => false,
            Writer::Dozing => waiting.ready(),
            Writer::Sleeping => true,
            Writer::Lingering => waiting.full(),
        };
        if wake {
            // Until the thread runs, each further operation would wake it again, with a system call.
            waiting.writer = Writer::Busy;
        }
        drop(waiting);
        if wake {
            self.wake.notify_one();
        }
        Ok(())
    }

    /// Moves waiting operations into `batch`, up to about `bytes_max`. Sleeps until an urgent one waits, but at most
    /// for `timeout`.
    pub(super) fn take(
        &self,
        batch: &mut Vec<Operation>,
        bytes_max: usize,
        timeout: Option<Duration>,
    ) -> Taken {
        let deadline = timeout.map(|timeout| Instant::now() + timeout);
        let left = || deadline.map(|at| at.saturating_duration_since(Instant::now()));
        let mut waiting = self.lock();
        // What was just written is about to be applied: doze once, so that the lazy operation need not wake the thread.
        let mut doze = Some(LAZY_WAIT);
        while !waiting.ready() {
            if waiting.closed.is_some() && waiting.operations.is_empty() {
                return Taken::End;
            }
            if left() == Some(Duration::ZERO) || std::mem::take(&mut waiting.nudged) {
                break;
            }
            let until = match waiting.lazy_since {
                Some(since) => Some(LAZY_WAIT.saturating_sub(since.elapsed())),
                None => doze.take(),
            };
            let until = until.into_iter().chain(left()).min();
            waiting.writer = match until {
                Some(until) if until <= LAZY_WAIT => Writer::Dozing,
                _ => Writer::Sleeping,
            };
            waiting = match until {
                Some(until) => self.wait_for(waiting, until),
                None => self
                    .wake
                    .wait(waiting)
                    .unwrap_or_else(PoisonError::into_inner),
            };
            waiting.writer = Writer::Busy;
        }
        let lingers_until = Instant::now() + LINGER;
        while !waiting.full() && left() != Some(Duration::ZERO) {
            let left = lingers_until.saturating_duration_since(Instant::now());
            if left.is_zero() {
                break;
            }
            waiting.writer = Writer::Lingering;
            waiting = self.wait_for(waiting, left);
            waiting.writer = Writer::Busy;
        }
        waiting.take(batch, bytes_max);
        Taken::Some
    }

    /// Whether there is something to write now.
    #[cfg(feature = "simulation")]
    pub(super) fn is_ready(&self) -> bool {
        self.lock().ready()
    }

    /// Lets [`Queue::take`] return, also if nothing waits.
    pub(super) fn nudge(&self) {
        self.lock().nudged = true;
        self.wake.notify_one();
    }

    /// Takes no more operations; those that wait are still to be written.
    pub(super) fn close(&self, error: Error) {
        let mut waiting = self.lock();
        waiting.closed.get_or_insert(error);
        drop(waiting);
        self.operations.close();
        self.bytes.close();
        self.wake.notify_one();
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
        waiting.take(&mut rest, usize::MAX);
        drop(waiting);
        self.close(error);
        rest
    }

    fn wait_for<'w>(
        &self,
        waiting: MutexGuard<'w, Waiting>,
        duration: Duration,
    ) -> MutexGuard<'w, Waiting> {
        let woken = self.wake.wait_timeout(waiting, duration);
        woken.unwrap_or_else(PoisonError::into_inner).0
    }

    fn lock(&self) -> MutexGuard<'_, Waiting> {
        self.waiting.locked()
    }
}

impl Waiting {
    fn take(&mut self, batch: &mut Vec<Operation>, bytes_max: usize) {
        let mut bytes = 0;
        let urgent = self.urgent;
        while let Some(next) = self.operations.front() {
            bytes += next.bytes;
            if !batch.is_empty() && bytes > bytes_max {
                break;
            }
            if next.is_lazy() {
                self.lazy -= 1;
                self.lazy_bytes -= next.bytes;
            } else {
                self.urgent -= 1;
                self.urgent_bytes -= next.bytes;
            }
            batch.extend(self.operations.pop_front());
        }
        self.taken = urgent - self.urgent;
        if self.lazy == 0 {
            self.lazy_since = None;
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::sync::watch;

    use super::*;
    use crate::keys::Place;
    use kelda_types::RaftGroupId;

    async fn push(queue: &Queue, lazy: bool) {
        let place = Place::first(RaftGroupId(1)).unwrap();
        let group = Arc::new(RaftGroup::new(
            RaftGroupId(1),
            place,
            Arc::default(),
            watch::Sender::default(),
        ));
        let change = match lazy {
            true => Change::Apply(Applied::default()),
            false => Change::Vote(Bytes::new()),
        };
        let operation = Operation {
            change: Some((group, change)),
            sequence: 0,
            bytes: 10,
            done: None,
            _permit: queue.reserve(10).await.unwrap(),
        };
        assert!(queue.push(operation).is_ok());
    }

    fn take(queue: &Queue) -> (usize, Duration) {
        let mut batch = Vec::new();
        let started = Instant::now();
        assert_eq!(queue.take(&mut batch, usize::MAX, None), Taken::Some);
        (batch.len(), started.elapsed())
    }

    #[tokio::test]
    async fn a_lazy_operation_joins_the_next_urgent_one() {
        let queue = Queue::new();
        push(&queue, true).await;
        assert!(!queue.lock().ready());
        push(&queue, false).await;
        assert!(queue.lock().ready());
        assert_eq!(take(&queue).0, 2);
    }

    #[tokio::test]
    async fn a_lazy_operation_alone_waits_its_time_and_no_longer() {
        let queue = Queue::new();
        push(&queue, true).await;
        let (count, waited) = take(&queue);
        assert_eq!(count, 1);
        assert!(waited >= LAZY_WAIT / 2, "{waited:?}");
    }

    #[tokio::test]
    async fn a_lazy_operation_wakes_a_writer_whose_timeout_is_far() {
        let (queue, mut batch) = (Arc::new(Queue::new()), Vec::new());
        let (taking, far) = (queue.clone(), Some(Duration::from_secs(3600)));
        let taken = tokio::task::spawn_blocking(move || taking.take(&mut batch, 1, far));
        while queue.lock().writer != Writer::Sleeping {
            tokio::time::sleep(LINGER).await;
        }
        push(&queue, true).await;
        assert_eq!(taken.await.unwrap(), Taken::Some);
    }

    #[tokio::test]
    async fn many_lazy_operations_do_not_wait() {
        let queue = Queue::new();
        for _ in 0..LAZY_OPERATIONS_MAX {
            push(&queue, true).await;
        }
        assert!(queue.lock().ready());
        assert_eq!(take(&queue).0, LAZY_OPERATIONS_MAX);
    }

    #[tokio::test]
    async fn under_load_a_commit_waits_for_about_as_many_as_before() {
        let queue = Arc::new(Queue::new());
        for _ in 0..40 {
            push(&queue, false).await;
        }
        assert_eq!(take(&queue).0, 40);
        push(&queue, false).await;
        let (count, waited) = take(&queue);
        assert_eq!(count, 1);
        assert!(waited >= LINGER);
        // That was no load: the next one is not waited for.
        push(&queue, false).await;
        assert_eq!(take(&queue).0, 1);
        assert!(queue.lock().full());
    }

    #[tokio::test]
    async fn a_closed_queue_gives_what_waits_and_ends() {
        let queue = Queue::new();
        push(&queue, true).await;
        queue.close(Error::Closed);
        assert_eq!(take(&queue).0, 1);
        let taken = queue.take(&mut Vec::new(), usize::MAX, None);
        assert_eq!(taken, Taken::End);
        assert!(matches!(queue.reserve(1).await, Err(Error::Closed)));
    }

    #[tokio::test]
    async fn a_full_queue_makes_callers_wait() {
        let queue = Queue::new();
        let all = queue.reserve(usize::MAX).await.unwrap();
        let mut next = Box::pin(queue.reserve(1));
        assert!(futures::poll!(next.as_mut()).is_pending());
        drop(all);
        assert!(next.await.is_ok());
    }
}
