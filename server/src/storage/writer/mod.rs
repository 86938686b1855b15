//! The writer thread: takes what waits in the queue, makes one transaction of it, and tells everybody who waited.
//!
//! Nothing else writes. Operations reach the disk in the order of the queue; callbacks fire in that order, after the
//! commit. An error ends it all: nothing is acknowledged after a failed write.

mod apart;
mod changes;
mod evict;
mod patience;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Instant;

use super::Error;
use super::backend::redb::guarded;
use super::keys::{NOTES_KEY, Place, Table};
use super::queue::{Change, Operation, Taken};
use super::reserve::Reserve;
use super::rows;
use super::store::Shared;
use super::sweep::{self, STEP_BYTES_MAX, Step, Sweep};
use super::types::CommitReport;
use apart::{Failed, share};
use evict::Recency;

/// Bytes of operations in one transaction, about.
const TRANSACTION_BYTES: usize = 8 << 20;
/// Bytes that one step of a deletion takes out, about: twice what is written beside it, so that deletions keep up with
/// appends, but not less than this. The most, if nothing is written.
const STEP_BYTES_MIN: usize = 1 << 20;

/// State of the writer thread.
pub(super) struct Writer {
    shared: Arc<Shared>,
    recency: Recency,
    /// Deletions under way.
    sweeps: BTreeMap<Place, Sweep>,
    /// What is to be written beside the next transaction, see [`Hooks::notes`](super::Hooks).
    notes: Option<Vec<u8>>,
    reserve: Option<Reserve>,
}

impl Writer {
    pub(super) fn new(shared: Arc<Shared>, unfinished: BTreeMap<Place, Sweep>) -> Writer {
        Writer {
            sweeps: unfinished,
            recency: Recency::default(),
            notes: None,
            reserve: Reserve::of(&shared.config),
            shared,
        }
    }

    pub(super) fn shared(&self) -> &Arc<Shared> {
        &self.shared
    }

    /// As [`Writer::run`]; a panic of ours counts as a failed write, because the queue would never move again.
    pub(super) fn run_guarded(self) -> Result<(), Error> {
        let shared = self.shared.clone();
        let mut told = false;
        let result = guarded(|| {
            let result = self.run();
            told = true;
            result
        });
        if let (false, Err(error)) = (told, &result) {
            shared.fail(error.clone());
        }
        result
    }

    /// Works until the queue is closed and empty, then closes the database.
    fn run(mut self) -> Result<(), Error> {
        let mut batch = Vec::new();
        loop {
            let hurry = !self.sweeps.is_empty();
            let taken = self.shared.queue.take(&mut batch, TRANSACTION_BYTES, hurry);
            let has_room = patience::wait_for_room(&mut self.reserve, &self.shared, &batch);
            if taken == Taken::End || !has_room {
                let rest = self.shared.queue.fail(Error::Closed);
                let left = batch.into_iter().chain(rest);
                left.for_each(|operation| operation.finish(Err(Error::Closed)));
                // Deletions go on at the next start.
                return self.shared.backend.close();
            }
            if let Err(error) = self.commit(&mut batch) {
                self.fail(batch, error.clone());
                return Err(error);
            }
        }
    }

    /// Whether there is something to write now.
    #[cfg(feature = "simulation")]
    pub(super) fn is_due(&self) -> bool {
        !self.sweeps.is_empty() || self.shared.queue.is_ready()
    }

    /// Takes what the next transaction is made of, without waiting.
    #[cfg(feature = "simulation")]
    pub(super) fn take(&self, batch: &mut Vec<Operation>) {
        self.shared.queue.take(batch, TRANSACTION_BYTES, true);
    }

    /// Writes the operations of `batch`, and a step of a deletion if one is pending, and tells who waited.
    pub(super) fn commit(&mut self, batch: &mut Vec<Operation>) -> Result<(), Error> {
        let bytes: usize = batch.iter().map(|operation| operation.bytes).sum();
        let step = self.plan(match bytes {
            0 => STEP_BYTES_MAX,
            bytes => bytes
                .saturating_mul(2)
                .clamp(STEP_BYTES_MIN, STEP_BYTES_MAX),
        })?;
        let mut failed = Failed::new();
        let writes = step.is_some() || batch.iter().any(|operation| operation.change.is_some());
        if writes || !batch.is_empty() {
            self.notes = (self.shared.hooks.notes)().or(self.notes.take());
        }
        // Notes also for who only waits until all is durable.
        if writes || self.notes.is_some() {
            match self.write(step.as_ref(), batch, |_| true) {
                Err(error) if error.is_corrupt() => {
                    failed = self.write_apart(step.as_ref(), batch)?;
                }
                written => {
                    written?;
                    self.stepped(step.as_ref());
                }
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
        self.recency.evict(&self.shared);
        Ok(())
    }

    /// Makes one transaction of the operations that are `meant`.
    fn write(
        &self,
        step: Option<&Step>,
        operations: &[Operation],
        meant: impl Fn(&Operation) -> bool,
    ) -> Result<(), Error> {
        let mut report = CommitReport::default();
        // Opening the database syncs too.
        self.shared.backend.take_sync_time();
        let started = Instant::now();
        self.shared.backend.write(&mut |write| {
            report = CommitReport::default();
            if let Some(step) = step {
                sweep::run(write, step)?;
            }
            for operation in operations.iter().filter(|it| meant(it)) {
                report.operations += 1;
                if operation.refusal().is_none() {
                    changes::write(write, operation, &mut report)?;
                }
            }
            let Some(notes) = &self.notes else {
                return Ok(());
            };
            let seal = rows::seal(Table::Format, NOTES_KEY, notes);
            write.put(Table::Format, NOTES_KEY, &[&seal, notes])
        })?;
        report.duration = started.elapsed();
        report.sync_duration = self.shared.backend.take_sync_time();
        report.age = self.shared.backend.age();
        (self.shared.hooks.on_commit)(report);
        Ok(())
    }

    /// The next step of a deletion. One that cannot be planned costs room on the disk, and nothing else.
    fn plan(&mut self, bytes_max: usize) -> Result<Option<Step>, Error> {
        while let Some((place, sweep)) = self.sweeps.first_key_value() {
            let (place, mut step) = (*place, None);
            let planned = self.shared.backend.read(&mut |view| {
                step = Some(sweep::plan(view, place, sweep, bytes_max)?);
                Ok(())
            });
            match planned {
                Err(error) if error.is_corrupt() => self.give_up(place, &error),
                planned => {
                    planned?;
                    return Ok(step);
                }
            }
        }
        Ok(None)
    }

    /// Leaves the rest of a deletion to the next start.
    fn give_up(&mut self, place: Place, error: &Error) {
        self.sweeps.remove(&place);
        let group = place.group();
        tracing::error!(raft_group = %group, %error, "cannot free the disk space of deleted data: its rows are damaged");
    }

    fn stepped(&mut self, step: Option<&Step>) {
        let Some(step) = step else { return };
        if step.last {
            self.sweeps.remove(&step.place);
        } else if let Some(sweep) = self.sweeps.get_mut(&step.place) {
            sweep.stepped();
        }
    }

    /// Notes that an operation is on disk and tells who waited.
    fn finish(&mut self, operation: Operation) {
        if let Some((group, change)) = &operation.change {
            group.with(|tail| tail.durable(operation.sequence));
            match change {
                Change::Append(_) | Change::Apply(_) => self.recency.touch(group),
                Change::Purge { .. } | Change::Install { .. } => {
                    self.sweeps.entry(group.place).or_default();
                }
                Change::Delete { .. } => {
                    self.recency.forget(group.id);
                    group.go();
                    self.sweeps.entry(group.place).or_default().all = true;
                }
                Change::Vote(_) | Change::Truncate(_) => {}
            }
        }
        operation.finish(Ok(()));
    }

    /// Tells the process first, then everybody who waits.
    pub(super) fn fail(self, batch: Vec<Operation>, error: Error) {
        let error = self.shared.fail(error);
        for operation in batch {
            operation.finish(Err(error.clone()));
        }
    }
}
