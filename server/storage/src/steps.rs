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
    /// Everybody is told that their operations are durable one step before they are written.
    EarlyAnswer,
    /// They are told just before they are written.
    AnswerFirst,
    /// Votes are never written, and said to be durable.
    LostVotes,
}

/// The writer of a storage, which works when it is told to.
pub struct Steps {
    /// `None` once it has failed.
    writer: Option<Writer>,
    mistake: Mistake,
    /// Answered, and not written yet.
    answered: Vec<Operation>,
}

impl Storage {
    /// As [`Storage::open_on`], but nothing is written until [`Steps::step`] is called.
    pub fn open_stepped(
        directory: impl Directory,
        config: Config,
        hooks: Hooks,
        mistake: Mistake,
    ) -> Result<(Storage, Steps), OpenError> {
        let engine = open::open_on(Box::new(directory), &config)?;
        let common = Common::new(hooks, &[engine.backend()]);
        let writer = Shared::writer(engine, config, (Arc::clone(&common), 0), true)?;
        let handle = Handle::new(writer.shared().clone(), None, None);
        let storage = Storage::of(Arc::new([handle]), common);
        let steps = Steps {
            writer: Some(writer),
            mistake,
            answered: Vec::new(),
        };
        Ok((storage, steps))
    }
}

impl Steps {
    /// Makes one transaction of what waits, as the thread does, if there is something that it would not leave waiting.
    /// Returns whether there was.
    pub fn step(&mut self) -> bool {
        let Some(mut writer) = self.writer.take() else {
            return false;
        };
        if !writer.is_due() && self.answered.is_empty() {
            self.writer = Some(writer);
            return false;
        }
        let mut batch = std::mem::take(&mut self.answered);
        let stepped = guarded(|| {
            if !batch.is_empty() {
                writer.commit(&mut batch)?;
            }
            writer.take(&mut batch);
            match self.mistake {
                Mistake::None => watch_answers(&mut batch, writer.shared()),
                Mistake::AnswerFirst => {
                    watch_answers(&mut batch, writer.shared());
                    answer(&mut batch);
                }
                Mistake::EarlyAnswer => {
                    answer(&mut batch);
                    self.answered.append(&mut batch);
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

/// Panics when somebody is told that an operation is durable before a transaction was. Nothing else would show it here: no
/// task runs in the middle of a step, and no power fails.
fn watch_answers(batch: &mut [Operation], shared: &Arc<Shared>) {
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

fn answer(batch: &mut [Operation]) {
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
