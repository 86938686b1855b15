//! The writers of a home during one tenure. The calls of one writer take turns, so none sees a change before it is committed.

use std::{
    collections::HashMap,
    sync::{Arc, Mutex},
};

use kelda_machine::transaction::writers::Writers;
use kelda_proto::internal::v1::{
    StoredWriter, TransactionId, TransactionSummary, WriterName, WriterRefusal, WriterRequest,
};
use kelda_types::lock::Locked as _;
use tokio_util::sync::{CancellationToken, DropGuard};

use crate::transactions::Open;

/// See the module.
#[derive(Default)]
pub(super) struct Roster(Mutex<State>);

#[derive(Default)]
struct State {
    writers: Writers,
    open: HashMap<WriterName, Running>,
    /// Each is cancelled when its turn ends.
    turns: HashMap<WriterName, CancellationToken>,
}

/// An open transaction. Dropping it aborts it.
pub(super) struct Running {
    pub(super) open: Open,
    pub(super) _timer: DropGuard,
}

/// The sole right to read and change a writer.
pub(super) struct Turn {
    roster: Arc<Roster>,
    pub(super) name: WriterName,
    /// The writer before a change that is not committed. A dropped turn restores it.
    undo: Option<Option<StoredWriter>>,
}

impl Roster {
    pub(super) fn load(&self, name: WriterName, writer: StoredWriter, running: Option<Running>) {
        let mut state = self.0.locked();
        state.writers.replace(&name, Some(writer));
        state.open.extend(running.map(|it| (name, it)));
    }

    pub(super) fn writer(&self, name: &WriterName) -> Option<StoredWriter> {
        self.0.locked().writers.get(name).cloned()
    }

    pub(super) fn owner_of(&self, id: TransactionId) -> Option<WriterName> {
        let state = self.0.locked();
        let owner = state.open.iter().find(|(_, it)| it.open.id() == id);
        owner.map(|(name, _)| name.clone())
    }

    pub(super) async fn turn(self: &Arc<Self>, name: &WriterName) -> Turn {
        loop {
            let taken = self.try_turn(&mut self.0.locked(), name);
            match taken {
                Ok(turn) => return turn,
                Err(earlier) => earlier.cancelled().await,
            }
        }
    }

    fn try_turn(
        self: &Arc<Self>,
        state: &mut State,
        name: &WriterName,
    ) -> Result<Turn, CancellationToken> {
        if let Some(earlier) = state.turns.get(name) {
            return Err(earlier.clone());
        }
        state.turns.insert(name.clone(), CancellationToken::new());
        Ok(Turn {
            roster: Arc::clone(self),
            name: name.clone(),
            undo: None,
        })
    }
}

impl Turn {
    pub(super) fn writer(&self) -> Option<StoredWriter> {
        self.roster.writer(&self.name)
    }

    /// Judges a call, and reserves room for the changed writer. Also returns the turn of a writer that must be deleted for it.
    pub(super) fn judge(
        &mut self,
        request: &WriterRequest,
        now_ms: i64,
    ) -> Result<(StoredWriter, Option<Self>), WriterRefusal> {
        let mut state = self.roster.0.locked();
        let after = state.writers.judge(request, now_ms)?;
        let displaced = state.writers.displaced_by(&self.name)?;
        let displaced = displaced.map(|it| self.roster.try_turn(&mut state, &it));
        let mut displaced = displaced.transpose().map_err(|_| WriterRefusal::Full)?;
        if let Some(turn) = &mut displaced {
            turn.undo = Some(state.writers.replace(&turn.name, None));
        }
        self.undo = Some(state.writers.replace(&self.name, Some(after.clone())));
        Ok((after, displaced))
    }

    /// Makes a change final.
    pub(super) fn keep(&mut self, writer: Option<StoredWriter>) {
        self.undo = None;
        self.roster.0.locked().writers.replace(&self.name, writer);
    }

    pub(super) fn set_running(&self, running: Running) {
        self.roster
            .0
            .locked()
            .open
            .insert(self.name.clone(), running);
    }

    pub(super) fn describe(&self, summary: TransactionSummary) {
        if let Some(running) = self.roster.0.locked().open.get(&self.name) {
            running.open.describe(summary);
        }
    }

    /// Stops the timer of the open transaction.
    pub(super) fn take_open(&self) -> Open {
        let running = self.roster.0.locked().open.remove(&self.name);
        running.expect("a transaction with a scope is running").open
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        let mut state = self.roster.0.locked();
        if let Some(before) = self.undo.take() {
            state.writers.replace(&self.name, before);
        }
        if let Some(turn) = state.turns.remove(&self.name) {
            turn.cancel();
        }
    }
}
