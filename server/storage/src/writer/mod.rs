//! The writer: two threads that take operations from the queue, make one transaction of them, and call their callbacks.
//!
//! Nothing else writes. One thread makes the small transactions, and never writes a volume. The other writes bulk, and does
//! the [upkeep](upkeep) of the files. The operations of a group reach the disk in the order of the queue, except for
//! deferred purges and held state. Their callbacks fire in that order, after the commit. An error ends it all: nothing is acknowledged after it
//! is reported.

mod apart;
mod changes;
mod evict;
mod idle;
mod pace;
mod retry;
mod upkeep;

use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex};
use std::time::Instant;

use kelda_types::lock::Locked as _;
use parking_lot::FairMutex;

use super::Error;
use super::backend::{Committer, Engine, Transaction, guarded, take_sync_time};
use super::handle::Shared;
use super::keys::{COMMIT_SEQUENCES_KEY, NOTES_KEY, Table};
use super::queue::{Change, Lane, Operation, Taken};
use super::rows;
use super::types::CommitReport;
use apart::{Failed, share};
use evict::Recency;
use idle::Idle;
use pace::Pace;

/// What the two threads share.
pub(super) struct Writer {
    /// Before the engine, which it must not outlive.
    committer: Committer,
    /// With the error that has ended it. The thread of the small transactions takes it only when commits have to wait.
    engine: FairMutex<(Engine, Option<Error>)>,
    shared: Arc<Shared>,
    /// Held during callbacks and during the report of a failure, so that no acknowledgement follows that.
    recency: Mutex<Recency>,
    pace: Mutex<Pace>,
    idle: Mutex<Idle>,
    /// What is to be written beside the next transaction, see [`Hooks::notes`](super::Hooks).
    notes: Mutex<Option<Vec<u8>>>,
    /// Asks the bulk thread to give its free memory back.
    frees_pages: AtomicBool,
    /// Which of the node's writers it is.
    number: usize,
}

impl Writer {
    pub(super) fn new(engine: Engine, shared: Arc<Shared>, number: usize) -> Writer {
        Writer {
            committer: engine.committer(),
            engine: FairMutex::new((engine, None)),
            pace: Pace::new(&shared.common.background).into(),
            shared,
            recency: Mutex::default(),
            idle: Mutex::default(),
            notes: Mutex::default(),
            frees_pages: AtomicBool::new(false),
            number,
        }
    }

    pub(super) fn shared(&self) -> &Arc<Shared> {
        &self.shared
    }

    /// Works until the queue is closed and empty, then closes the files.
    pub(super) fn run(self) -> Result<(), Error> {
        let is_complete = std::thread::scope(|scope| {
            let bulk = std::thread::Builder::new().name("kelda-bulk".to_owned());
            let bulk = bulk.spawn_scoped(scope, || self.serve(Lane::Bulk));
            let bulk = bulk.map_err(|error| self.fail(Vec::new(), Error::failed(error)));
            self.serve(Lane::Small) & bulk.is_ok_and(|it| it.join().unwrap_or(false))
        });
        match self.shared.failure.get() {
            Some(error) => Err(error.clone()),
            None if is_complete => guarded(|| self.close()),
            // Closed while it waited for the system. The next start finds what a crash would have left.
            None => Ok(()),
        }
    }

    /// Returns whether it has written all operations of the lane. A panic of ours counts as a failed write, because the queue
    /// would never move again.
    fn serve(&self, lane: Lane) -> bool {
        let (queue, mut batch) = (&self.shared.queue, Vec::new());
        let served = guarded(|| {
            while queue.take(lane, &mut batch, self.upkeep_in(lane)) != Taken::End {
                self.prepare(lane)?;
                self.commit(lane, &mut batch)?;
                self.follow_up(lane)?;
            }
            Ok(())
        });
        served.map_err(|error| self.fail(batch, error)).is_ok()
    }

    /// Closes the files. If the system lacks what that needs, the write-ahead log keeps everything for the next start.
    pub(super) fn close(&self) -> Result<(), Error> {
        match self.retry_with_engine(Engine::close) {
            Err(error) if self.has_stopped_waiting(&error) => Ok(()),
            closed => closed,
        }
    }

    /// Runs `work` unless the engine has failed. The other thread may be waiting for it, and would go on from half a change.
    pub(super) fn with_engine<T>(
        &self,
        work: impl FnOnce(&mut Engine) -> Result<T, Error>,
    ) -> Result<T, Error> {
        let (engine, failure) = &mut *self.engine.lock();
        if let Some(error) = failure {
            return Err(error.clone());
        }
        let result = guarded(|| Ok(work(engine))).unwrap_or_else(|panic| Err(panic.into_failed()));
        if let Err(error @ Error::Failed(_)) = &result {
            *failure = Some(error.clone());
        }
        result
    }

    fn retry_with_engine(
        &self,
        work: impl Fn(&mut Engine) -> Result<(), Error>,
    ) -> Result<(), Error> {
        retry::write(&self.shared, || self.with_engine(&work))
    }

    fn has_stopped_waiting(&self, error: &Error) -> bool {
        matches!(error, Error::Closed) || error.is_out_of_space() && self.shared.queue.is_closed()
    }

    /// Writes the operations of `batch` and calls their callbacks.
    pub(super) fn commit(&self, lane: Lane, batch: &mut Vec<Operation>) -> Result<(), Error> {
        let mut failed = Failed::new();
        // Notes also for who only waits until all is durable.
        if !batch.is_empty() && (self.take_notes() || batch.iter().any(|it| it.change.is_some())) {
            match self.write(lane, batch, |_| true) {
                Err(error) if error.spares_others() => failed = self.write_apart(lane, batch)?,
                written => written?,
            }
        }
        let mut recency = self.recency.locked();
        if let Some(error) = self.shared.failure.get() {
            return Err(error.clone());
        }
        for operation in batch.drain(..) {
            let failed = share(&operation).and_then(|share| failed.get(&share));
            match failed.or(operation.refusal()).cloned() {
                Some(error) => operation.finish(Err(error)),
                None => finish(operation, &mut recency),
            }
        }
        self.shared.queue.finish(lane);
        recency.evict(&self.shared, self.shared.config.tail_bytes);
        Ok(())
    }

    /// Returns whether there are notes to write.
    fn take_notes(&self) -> bool {
        let mut notes = self.notes.locked();
        *notes = self.shared.common.take_notes().or(notes.take());
        notes.is_some()
    }

    /// Makes one transaction of the operations that are `meant`.
    fn write(
        &self,
        lane: Lane,
        operations: &[Operation],
        meant: impl Fn(&Operation) -> bool,
    ) -> Result<(), Error> {
        let (common, mut report, mut notes) = (&self.shared.common, CommitReport::default(), None);
        // What nobody waited for syncs too.
        take_sync_time();
        let started = Instant::now();
        let mut work = |write: &mut Transaction| {
            report = CommitReport::default();
            for operation in operations.iter().filter(|it| meant(it)) {
                report.operations += 1;
                if operation.refusal().is_none() {
                    changes::write(write, operation, &mut report)?;
                }
            }
            // Within the transaction, so that older notes never replace those that the other thread has written.
            notes.clone_from(&self.notes.locked());
            for (key, body) in [
                (NOTES_KEY, &notes),
                (COMMIT_SEQUENCES_KEY, &common.commit_sequences_row()),
            ] {
                if let Some(body) = body {
                    let seal = rows::seal(Table::Format, key, body);
                    write.put(Table::Format, key, &[&seal, body]);
                }
            }
            Ok(())
        };
        retry::write(&self.shared, || match lane {
            Lane::Small => self.committer.write(&mut work),
            Lane::Bulk => self.with_engine(|it| it.write(&mut work)),
        })?;
        if let Some(written) = notes {
            self.notes.locked().take_if(|it| *it == written);
        }
        report.duration = started.elapsed();
        report.sync_duration = take_sync_time();
        if lane == Lane::Small {
            self.shared.queue.synced(report.sync_duration);
        }
        common.set_commit_sequence(self.number, self.shared.backend.commit_sequence());
        report.commit_sequence = common.commit_sequence();
        self.pace.locked().wrote(report.bytes);
        (common.hooks.on_commit)(report);
        Ok(())
    }

    /// Ends both threads. After a failure it notifies the process first, then every waiting caller.
    pub(super) fn fail(&self, mut batch: Vec<Operation>, error: Error) {
        let _no_callbacks = self.recency.locked();
        let error = if self.has_stopped_waiting(&error) && self.shared.failure.get().is_none() {
            batch.extend(self.shared.queue.fail(Error::Closed));
            Error::Closed
        } else {
            self.shared.fail(error)
        };
        // The other thread may be waiting for disk space.
        self.shared.backend.stop_waiting();
        for operation in batch {
            operation.finish(Err(error.clone()));
        }
    }
}

/// Notes that an operation is on disk and calls its callback.
fn finish(operation: Operation, recency: &mut Recency) {
    if let Some((group, change)) = &operation.change {
        group.with(|tail| tail.durable(operation.sequence));
        match change {
            Change::Append(_) => recency.touch(group),
            Change::Apply { .. } => group.with(|tail| tail.saved(operation.sequence)),
            Change::Delete { .. } => {
                recency.forget(group.id);
                group.go();
            }
            Change::Vote(_)
            | Change::Truncate(_)
            | Change::Purge { .. }
            | Change::Install { .. } => {}
        }
    }
    operation.finish(Ok(()));
}
