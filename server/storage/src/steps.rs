//! Storage without a thread, for simulations: everything happens on the tasks of the caller, in one order.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use kelda_types::lock::Locked as _;

use super::backend::guarded;
use super::common::Common;
use super::handle::{Handle, Shared};
use super::queue::{Change, Lane, Operation};
use super::types::{Config, Hooks};
use super::writer::Writer;
use super::{Directory, OpenError, Storage, open};

/// Bulk waits for so many steps while there are small transactions, so that these overtake it.
const BULK_DELAY_STEPS: u32 = 3;

/// A mistake that the writer makes on purpose: whoever simulates must find it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Mistake {
    /// None.
    #[default]
    None,
    /// The writer calls the callbacks one step before it writes their operations.
    EarlyCallback,
    /// The writer calls the callbacks just before it writes their operations.
    CallbackFirst,
    /// Votes are never written, and said to be durable.
    LostVotes,
}

/// The writer of a storage. It works only when the caller steps it.
pub struct Steps {
    /// `None` once it has failed.
    lanes: Option<Arc<Lanes>>,
    /// Steps for which the bulk lane has waited.
    delay: u32,
}

struct Lanes {
    writer: Writer,
    mistake: Mistake,
    /// For each lane, the operations that are acknowledged but not written yet.
    acknowledged: Mutex<[Vec<Operation>; 2]>,
    /// Whether the bulk lane is at work, so that the small one may commit beside it.
    is_in_bulk: AtomicBool,
}

impl Storage {
    /// As [`Storage::open_on`], but nothing is written until [`Steps::step`] is called.
    pub fn open_stepped(
        directory: impl Directory,
        config: Config,
        hooks: Hooks,
        mistake: Mistake,
    ) -> Result<(Storage, Steps), OpenError> {
        let engine = open::open_on(Arc::new(directory), &config)?;
        let common = Common::new(hooks, &[engine.backend()]);
        let writer = Shared::writer(engine, config, (Arc::clone(&common), 0), true)?;
        let handle = Handle::new(writer.shared().clone(), None, None);
        let storage = Storage::of(Arc::new([handle]), common);
        let lanes = Arc::new_cyclic(|lanes: &Weak<Lanes>| {
            let lanes = lanes.clone();
            let meanwhile = move || {
                lanes
                    .upgrade()
                    .iter()
                    .for_each(|it| it.commit_beside_bulk());
            };
            // A new engine has not failed.
            let _ = writer.with_engine(|it| Ok(it.meanwhile.replace(Box::new(meanwhile))));
            Lanes {
                writer,
                mistake,
                acknowledged: Mutex::default(),
                is_in_bulk: AtomicBool::new(false),
            }
        });
        let steps = Steps {
            lanes: Some(lanes),
            delay: 0,
        };
        Ok((storage, steps))
    }
}

impl Steps {
    /// Closes the files as a node that stops does. What waits in the queue is not written.
    pub fn close(self) -> Result<(), crate::Error> {
        self.lanes.ok_or(crate::Error::Closed)?.writer.close()
    }

    /// Takes one turn of a lane that has something to do, as its thread does. Returns whether there was one.
    pub fn step(&mut self) -> bool {
        let Some(lanes) = &self.lanes else {
            return false;
        };
        let [small, bulk] = [Lane::Small, Lane::Bulk].map(|lane| lanes.is_due(lane));
        self.delay += u32::from(bulk);
        if bulk && (!small || self.delay >= BULK_DELAY_STEPS) {
            self.delay = 0;
            lanes.is_in_bulk.store(true, Ordering::Relaxed);
            lanes.turn(Lane::Bulk);
            lanes.is_in_bulk.store(false, Ordering::Relaxed);
            lanes.guard(|_| lanes.writer.follow_up(Lane::Small));
        } else if small {
            lanes.turn(Lane::Small);
        }
        self.lanes.take_if(|it| it.has_failed());
        small || bulk
    }
}

impl Lanes {
    fn is_due(&self, lane: Lane) -> bool {
        self.writer.shared().queue.is_ready(lane)
            || self.writer.upkeep_in(lane) == Some(Duration::ZERO)
            || !self.acknowledged.locked()[lane as usize].is_empty()
    }

    fn has_failed(&self) -> bool {
        self.writer.shared().failure.get().is_some()
    }

    /// Runs `work` with a batch to fill, and ends the storage if it fails.
    fn guard(&self, work: impl FnOnce(&mut Vec<Operation>) -> Result<(), crate::Error>) {
        let mut batch = Vec::new();
        if !self.has_failed()
            && let Err(error) = guarded(|| work(&mut batch))
        {
            self.writer.fail(batch, error.into_failed());
        }
    }

    fn turn(&self, lane: Lane) {
        self.guard(|batch| {
            self.writer.prepare(lane)?;
            self.commit(lane, batch)?;
            self.writer.follow_up(lane)
        });
    }

    fn commit_beside_bulk(&self) {
        if self.is_in_bulk.load(Ordering::Relaxed) && self.is_due(Lane::Small) {
            self.guard(|batch| self.commit(Lane::Small, batch));
        }
    }

    fn commit(&self, lane: Lane, batch: &mut Vec<Operation>) -> Result<(), crate::Error> {
        let shared = self.writer.shared();
        batch.append(&mut self.acknowledged.locked()[lane as usize]);
        if !batch.is_empty() {
            self.writer.commit(lane, batch)?;
        }
        shared.queue.take(lane, batch, Some(Duration::ZERO));
        match self.mistake {
            Mistake::None => watch_callbacks(batch, shared),
            Mistake::CallbackFirst => {
                watch_callbacks(batch, shared);
                acknowledge(batch);
            }
            Mistake::EarlyCallback if !batch.is_empty() => {
                acknowledge(batch);
                self.acknowledged.locked()[lane as usize].append(batch);
                return Ok(());
            }
            Mistake::EarlyCallback => {}
            Mistake::LostVotes => batch.iter_mut().for_each(lose_vote),
        }
        self.writer.commit(lane, batch)
    }
}

/// Panics when a callback reports an operation as durable before a transaction was. Nothing else would show that here:
/// no task runs in the middle of a step, and no power fails.
fn watch_callbacks(batch: &mut [Operation], shared: &Arc<Shared>) {
    let before = shared.backend.commit_sequence();
    for operation in batch.iter_mut().filter(|it| it.change.is_some()) {
        let Some(done) = operation.done.take() else {
            continue;
        };
        let shared = Arc::clone(shared);
        operation.done = Some(Box::new(move |result| {
            let is_true = result.is_err() || shared.backend.commit_sequence() > before;
            assert!(is_true, "an operation is answered before it is durable");
            done(result);
        }));
    }
}

fn acknowledge(batch: &mut [Operation]) {
    for operation in batch {
        if let Some(done) = operation.done.take() {
            done(Ok(()));
        }
    }
}

fn lose_vote(operation: &mut Operation) {
    if matches!(operation.change, Some((_, Change::Vote(_)))) {
        operation.change = None;
    }
}
