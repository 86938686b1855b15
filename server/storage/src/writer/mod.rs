//! The writer thread: takes the operations in the queue, makes one transaction of them, and calls their callbacks.
//!
//! Nothing else writes. Operations reach the disk in the order of the queue; callbacks fire in that order, after the
//! commit. An error ends it all: nothing is acknowledged after a failed write.

mod apart;
mod changes;
mod evict;
mod idle;
mod pace;
mod retry;

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use super::Error;
use super::backend::{Engine, Transaction, guarded, take_sync_time};
use super::handle::Shared;
use super::keys::{COMMIT_SEQUENCES_KEY, NOTES_KEY, Table};
use super::queue::{Change, Operation, Taken};
use super::rows;
use super::types::CommitReport;
use apart::{Failed, share};
use evict::Recency;
use idle::Idle;
use pace::Pace;

/// Bytes of operations in one transaction, about.
const TRANSACTION_BYTES: usize = 8 << 20;

/// State of the writer thread.
pub(super) struct Writer {
    engine: Engine,
    shared: Arc<Shared>,
    recency: Recency,
    pace: Pace,
    idle: Idle,
    /// What is to be written beside the next transaction, see [`Hooks::notes`](super::Hooks).
    notes: Option<Vec<u8>>,
    /// Which of the node's writers it is.
    number: usize,
}

impl Writer {
    pub(super) fn new(engine: Engine, shared: Arc<Shared>, number: usize) -> Writer {
        Writer {
            engine,
            recency: Recency::default(),
            pace: Pace::default(),
            idle: Idle::default(),
            notes: None,

            number,
            shared,
        }
    }

    pub(super) fn shared(&self) -> &Arc<Shared> {
        &self.shared
    }

    /// As [`Writer::run`]; a panic of ours counts as a failed write, because the queue would never move again.
    pub(super) fn run_guarded(self) -> Result<(), Error> {
        let shared = self.shared.clone();
        let mut notified = false;
        let result = guarded(|| {
            let result = self.run();
            notified = true;
            result
        });
        if let (false, Err(error)) = (notified, &result) {
            shared.fail(error.clone());
        }
        result
    }

    /// Works until the queue is closed and empty, then closes the files.
    fn run(mut self) -> Result<(), Error> {
        let mut batch = Vec::new();
        loop {
            let timeout = self.works_in();
            let taken = self
                .shared
                .queue
                .take(&mut batch, TRANSACTION_BYTES, timeout);
            if taken == Taken::End {
                return self.close();
            }
            match self.commit(&mut batch) {
                Ok(()) => {}
                // Closed while it waited for the system. The next start finds what a crash would have left.
                Err(error) if self.has_stopped_waiting(&error) => {
                    let rest = self.shared.queue.fail(Error::Closed);
                    let left = batch.into_iter().chain(rest);
                    left.for_each(|operation| operation.finish(Err(Error::Closed)));
                    return Ok(());
                }
                Err(error) => {
                    self.fail(batch, error.clone());
                    return Err(error);
                }
            }
        }
    }

    /// Closes the files. If the system lacks what that needs, the write-ahead log keeps everything for the next start.
    pub(super) fn close(mut self) -> Result<(), Error> {
        match retry::write(&self.shared, || self.engine.close()) {
            Err(error) if self.has_stopped_waiting(&error) => Ok(()),
            closed => closed,
        }
    }

    fn has_stopped_waiting(&self, error: &Error) -> bool {
        matches!(error, Error::Closed) || error.is_out_of_space() && self.shared.queue.is_closed()
    }

    /// Time until the next step of reclaiming space, if one is needed.
    fn reclaims_in(&self) -> Option<Duration> {
        self.shared.backend.reclaims().then(|| self.pace.wait())
    }

    /// Time until the writer has work that no caller waits for.
    fn works_in(&self) -> Option<Duration> {
        self.reclaims_in().into_iter().chain(self.idle.wait()).min()
    }

    /// Whether there is something to write now.
    #[cfg(feature = "simulation")]
    pub(super) fn is_due(&self) -> bool {
        self.works_in() == Some(Duration::ZERO) || self.shared.queue.is_ready()
    }

    /// Takes what the next transaction is made of, without waiting.
    #[cfg(feature = "simulation")]
    pub(super) fn take(&self, batch: &mut Vec<Operation>) {
        let queue = &self.shared.queue;
        queue.take(batch, TRANSACTION_BYTES, Some(Duration::ZERO));
    }

    /// Writes the operations of `batch` and calls their callbacks. Then it does the work that no caller waits for.
    pub(super) fn commit(&mut self, batch: &mut Vec<Operation>) -> Result<(), Error> {
        if self.shared.drops_caches.swap(false, Ordering::AcqRel) {
            self.recency.evict(&self.shared, 0);
            retry::write(&self.shared, || self.engine.drop_caches())?;
        }
        let mut failed = Failed::new();
        if !batch.is_empty() {
            self.notes = self.shared.common.take_notes().or(self.notes.take());
        }
        // Notes also for who only waits until all is durable.
        if self.notes.is_some() || batch.iter().any(|operation| operation.change.is_some()) {
            match self.write(batch, |_| true) {
                Err(error) if error.spares_others() => failed = self.write_apart(batch)?,
                written => written?,
            }
            self.notes = None;
        }
        for operation in batch.drain(..) {
            let failed = share(&operation).and_then(|share| failed.get(&share));
            match failed.or(operation.refusal()).cloned() {
                Some(error) => operation.finish(Err(error)),
                None => self.finish(operation),
            }
        }
        self.recency
            .evict(&self.shared, self.shared.config.tail_bytes);
        let may_spawn = !self.shared.stepped;
        retry::write(&self.shared, || self.engine.tidy(may_spawn))?;
        if self.reclaims_in() == Some(Duration::ZERO) {
            self.engine.reclaim(self.pace.step_bytes())?;
            self.pace.stepped();
        }
        let (commit_sequence, now) = (
            self.shared.backend.commit_sequence(),
            tokio::time::Instant::now(),
        );
        let checkpoint = self.engine.last_checkpoint();
        if self.idle.is_due(commit_sequence, checkpoint, now) {
            retry::write(&self.shared, || self.engine.checkpoint_early(may_spawn))?;
        }
        for (place, damage) in self.engine.take_suspects() {
            // A follower might not read these rows for a long time, and would count as a copy meanwhile.
            let group = self.shared.group(place.group());
            if group.place == place {
                group.note(&damage);
            }
        }
        Ok(())
    }

    /// Makes one transaction of the operations that are `meant`.
    fn write(
        &mut self,
        operations: &[Operation],
        meant: impl Fn(&Operation) -> bool,
    ) -> Result<(), Error> {
        let (common, mut report) = (&self.shared.common, CommitReport::default());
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
            for (key, body) in [
                (NOTES_KEY, &self.notes),
                (COMMIT_SEQUENCES_KEY, &common.commit_sequences_row()),
            ] {
                if let Some(body) = body {
                    let seal = rows::seal(Table::Format, key, body);
                    write.put(Table::Format, key, &[&seal, body]);
                }
            }
            Ok(())
        };
        retry::write(&self.shared, || self.engine.write(&mut work))?;
        report.duration = started.elapsed();
        report.sync_duration = take_sync_time();
        common.set_commit_sequence(self.number, self.shared.backend.commit_sequence());
        report.commit_sequence = common.commit_sequence();
        self.pace.wrote(report.bytes);
        (common.hooks.on_commit)(report);
        Ok(())
    }

    /// Notes that an operation is on disk and calls its callback.
    fn finish(&mut self, operation: Operation) {
        if let Some((group, change)) = &operation.change {
            group.with(|tail| tail.durable(operation.sequence));
            match change {
                Change::Append(_) | Change::Apply(_) => self.recency.touch(group),
                Change::Delete { .. } => {
                    self.recency.forget(group.id);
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

    /// Notifies the process first, then every waiting caller.
    pub(super) fn fail(self, batch: Vec<Operation>, error: Error) {
        let error = self.shared.fail(error);
        for operation in batch {
            operation.finish(Err(error.clone()));
        }
    }
}
