//! A checkpoint beside the commits: a thread writes the rows up to one transaction, while the log takes later ones.
//!
//! After a crash, a start replays the later frames on the old checkpoint or on the new one. So they must be right on both: they
//! neither touch an extent or a volume, nor delete from a log. Any other transaction waits for the checkpoint. See ADR 0048.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, SyncSender, TryRecvError, sync_channel};

use super::checkpoint::{log_rows, metadata_rows};
use super::{Engine, Metadata, Open, Role};
use crate::Error;
use crate::backend::memtable::Memtable;
use crate::backend::view::View;
use crate::backend::wal::Change;
use crate::backend::{Transaction, guarded};
use crate::directory::{Pacer, Patience};

/// Without a thread, a checkpoint is put off for so many turns of the writer. A simulation thus has commits beside it, too.
const DEFERRED_TURNS: u32 = 3;

/// A checkpoint that has begun.
pub(super) struct Background {
    worker: Worker,
    /// Its writes are paced as long as this is there.
    pub(super) patience: Option<Patience>,
    /// The transactions that it does not cover, by commit sequence number.
    pub(super) later: BTreeMap<u64, Vec<Change>>,
}

/// The way to the thread. That starts with the first checkpoint, and ends when this is dropped.
#[derive(Default)]
pub(super) struct Checkpointer(Option<SyncSender<Request>>);

enum Request {
    Run(Box<Job>, Pacer, SyncSender<Result<Outcome, Error>>),
    Discard(Arc<Memtable>),
    ReleaseFreePages,
}

enum Worker {
    Thread(Receiver<Result<Outcome, Error>>),
    Ended(Result<Outcome, Error>),
    Deferred { job: Box<Job>, turns: u32 },
}

/// Nothing else writes to these databases until the job has ended.
struct Job {
    view: View,
    active: Option<Open>,
    metadata: Metadata,
}

enum Outcome {
    Written(Option<Open>, Metadata),
    /// The metadata are unchanged.
    DamagedVolume(Error),
}

impl Checkpointer {
    pub(super) fn release_free_pages(&self) {
        if let Some(requests) = &self.0 {
            // A thread that has ended keeps no pages.
            let _ = requests.send(Request::ReleaseFreePages);
        }
    }

    fn start(&mut self, job: Box<Job>, pacer: Pacer) -> Worker {
        self.0 = self.0.take().or_else(spawn);
        let Some(requests) = &self.0 else {
            return Worker::Deferred { job, turns: 0 };
        };
        let (done, outcome) = sync_channel(1);
        // If this fails, so does the wait for the outcome.
        let _ = requests.send(Request::Run(job, pacer, done));
        Worker::Thread(outcome)
    }

    /// Freeing the rows of a large memtable takes milliseconds.
    pub(super) fn discard(&self, memtable: Arc<Memtable>) {
        if let Some(requests) = &self.0 {
            let _ = requests.try_send(Request::Discard(memtable));
        }
    }
}

fn spawn() -> Option<SyncSender<Request>> {
    let (sender, requests) = sync_channel(2);
    let thread = std::thread::Builder::new().name("kelda-checkpoint".to_owned());
    let spawned = thread.spawn(move || {
        for request in requests {
            match request {
                Request::Run(job, pacer, done) => {
                    _ = done.send(pacer.run(|| guarded(|| job.run())));
                }
                Request::Discard(memtable) => drop(memtable),
                Request::ReleaseFreePages => kelda_sys::release_free_pages(),
            }
        }
    });
    spawned.ok().map(|_| sender)
}

impl Job {
    fn run(mut self) -> Result<Outcome, Error> {
        // The writer adds versions to the shared memtable, so the new extents need another.
        let mut transaction = Transaction::after(&self.view);
        transaction.view.memtable = Arc::default();
        for (table, key, value) in metadata_rows(&self.view) {
            transaction.set(table, key, value);
        }
        let rows = log_rows(&self.view);
        if !rows.is_empty() {
            let active = self.active.as_mut().ok_or(Error::Closed)?;
            let weight = transaction.cover(&rows, active.id)?;
            match active.write(&rows, weight) {
                Err(error) if error.spares_others() => return Ok(Outcome::DamagedVolume(error)),
                written => written?,
            }
        }
        transaction.settle();
        self.metadata
            .write(self.view.version, &metadata_rows(&transaction.view))?;
        transaction.keep();
        Ok(Outcome::Written(self.active, self.metadata))
    }
}

impl Background {
    /// Whether it is time for [`Engine::finish_checkpoint`].
    pub(super) fn poll(&mut self) -> bool {
        match &mut self.worker {
            Worker::Thread(outcome) => match outcome.try_recv() {
                Ok(outcome) => {
                    self.worker = Worker::Ended(outcome);
                    true
                }
                Err(error) => error == TryRecvError::Disconnected,
            },
            Worker::Ended(_) => true,
            Worker::Deferred { turns, .. } => {
                *turns += 1;
                *turns >= DEFERRED_TURNS
            }
        }
    }

    /// Waits until it writes no more. The next start finds what a crash would have left.
    pub(super) fn abandon(self) {
        drop(self.patience);
        if let Worker::Thread(outcome) = self.worker {
            let _ = outcome.recv();
        }
    }
}

impl Engine {
    pub(super) fn begin_checkpoint(&mut self, may_spawn: bool) -> Result<(), Error> {
        if self.active.is_none() && !log_rows(&self.view).is_empty() {
            self.begin_volume(Role::Active)?;
        }
        let job = Box::new(Job {
            view: self.view.clone(),
            active: self.active.clone(),
            metadata: self.metadata.clone(),
        });
        let (pacer, patience) = Pacer::new();
        let patience = self.is_load_light().then_some(patience);
        let worker = match may_spawn {
            true => self.checkpointer.start(job, pacer),
            false => Worker::Deferred { job, turns: 0 },
        };
        self.background = Some(Background {
            worker,
            patience,
            later: BTreeMap::new(),
        });
        self.wal.freeze();
        // So the writer comes back for it, even if nothing more is written.
        self.backend.set_reclaims(true);
        Ok(())
    }

    /// Waits for the checkpoint that has begun, if there is one, and goes on from it.
    pub(super) fn finish_checkpoint(&mut self) -> Result<(), Error> {
        let Some(background) = self.background.take() else {
            return Ok(());
        };
        drop(background.patience);
        let outcome = match background.worker {
            Worker::Thread(outcome) => outcome
                .recv()
                .unwrap_or_else(|error| Err(Error::damaged(&error))),
            Worker::Ended(outcome) => outcome,
            Worker::Deferred { job, .. } => guarded(|| job.run()),
        };
        match outcome.map_err(Error::into_failed)? {
            Outcome::Written(active, metadata) => {
                (self.active, self.metadata) = (active, metadata);
                self.resume_after_checkpoint(background.later)
            }
            Outcome::DamagedVolume(error) => {
                if let Some(active) = &self.active {
                    self.view.sealed.note_damage(active.id, &error);
                }
                self.pending.is_urgent = true;
                self.seal(Role::Active)
            }
        }
    }
}
