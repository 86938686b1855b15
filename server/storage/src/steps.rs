//! Storage without a thread, for simulations: everything happens on the tasks of the caller, in one order.

use std::sync::Arc;

use super::backend::guarded;
use super::common::Common;
use super::handle::{Handle, Shared};
use super::queue::{Change, Operation};
use super::types::{Config, Hooks};
use super::writer::Writer;
use super::{Directory, OpenError, Storage, open};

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
    writer: Option<Writer>,
    mistake: Mistake,
    /// Operations that are acknowledged but not written yet.
    acknowledged: Vec<Operation>,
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
        let steps = Steps {
            writer: Some(writer),
            mistake,
            acknowledged: Vec::new(),
        };
        Ok((storage, steps))
    }
}

impl Steps {
    /// Closes the files as a node that stops does. What waits in the queue is not written.
    pub fn close(self) -> Result<(), crate::Error> {
        self.writer.ok_or(crate::Error::Closed)?.close()
    }

    /// Makes one transaction of what waits, as the thread does, if there is something that it would not leave waiting.
    /// Returns whether there was.
    pub fn step(&mut self) -> bool {
        let Some(mut writer) = self.writer.take() else {
            return false;
        };
        if !writer.is_due() && self.acknowledged.is_empty() {
            self.writer = Some(writer);
            return false;
        }
        let mut batch = std::mem::take(&mut self.acknowledged);
        let stepped = guarded(|| {
            if !batch.is_empty() {
                writer.commit(&mut batch)?;
            }
            writer.take(&mut batch);
            match self.mistake {
                Mistake::None => watch_callbacks(&mut batch, writer.shared()),
                Mistake::CallbackFirst => {
                    watch_callbacks(&mut batch, writer.shared());
                    acknowledge(&mut batch);
                }
                Mistake::EarlyCallback => {
                    acknowledge(&mut batch);
                    self.acknowledged.append(&mut batch);
                    return Ok(());
                }
                Mistake::LostVotes => batch.iter_mut().for_each(lose_vote),
            }
            writer.commit(&mut batch)
        });
        match stepped {
            Ok(()) => self.writer = Some(writer),
            Err(error) => writer.fail(batch, error),
        }
        true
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
