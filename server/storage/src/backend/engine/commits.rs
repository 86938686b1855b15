//! The commits to the write-ahead log, at which both threads of a writer take turns.
//!
//! Nobody writes a volume or a checkpoint during a turn, so a commit waits for one other commit at most. After a crash, a start
//! replays the frames from beside a checkpoint on the old checkpoint or on the new one. So they must be right on both: a
//! [`Committer`] neither touches an extent or a volume, nor deletes from a log. See ADR 0048.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use kelda_types::lock::Locked as _;
use parking_lot::FairMutex;

use super::checkpoint::Pending;
use super::commit_marker::{CommitMarker, Reached};
use super::metadata::Ledger;
use crate::Error;
use crate::backend::view::View;
use crate::backend::wal::{Change, Wal};
use crate::backend::{Backend, Transaction, guarded};

/// Makes the transactions that need nothing but the write-ahead log. Its errors are as those of the [`Engine`](super::Engine).
pub(crate) struct Committer(pub(super) Arc<FairMutex<Commits>>);

/// How soon the write-ahead log needs a checkpoint.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Urgency {
    None,
    /// One is due.
    Due,
    /// It must not be paced any more.
    Pressing,
    /// No commit may come before it.
    Blocking,
}

pub(super) struct Commits {
    pub(super) backend: Arc<Backend>,
    /// What was committed last.
    pub(super) view: View,
    pub(super) wal: Wal,
    pub(super) pending: Pending,
    /// That of the last checkpoint.
    pub(super) ledger: Ledger,
    pub(super) commit_marker: CommitMarker,
    /// While a checkpoint runs: the transactions that it does not cover, by commit sequence number.
    pub(super) later: Option<BTreeMap<u64, Vec<Change>>>,
    pub(super) free_floor_bytes: u64,
    /// After a failed frame, the other thread must not append one with the same number.
    pub(super) failure: Option<Error>,
}

impl Committer {
    /// Runs `work` in a transaction, and makes it durable with one sync. `work` must not delete from a log.
    pub(crate) fn write(
        &self,
        work: &mut dyn FnMut(&mut Transaction) -> Result<(), Error>,
    ) -> Result<(), Error> {
        let mut commits = self.0.lock();
        let mut transaction = commits.begin();
        guarded(|| work(&mut transaction))?;
        assert!(!transaction.cuts_a_log, "only the engine changes extents");
        transaction.put_chunks();
        commits.commit(transaction)
    }

    pub(crate) fn urgency(&self) -> Urgency {
        let commits = self.0.lock();
        let is_due = commits.wal.is_half_full(commits.may_grow_log());
        if commits.pending.is_urgent
            || commits.wal.is_nearly_full()
            || is_due && !commits.may_run_beside_checkpoint()
        {
            Urgency::Blocking
        } else if commits.wal.is_filling_up() {
            Urgency::Pressing
        } else if is_due && commits.later.is_none() {
            Urgency::Due
        } else {
            Urgency::None
        }
    }
}

impl Commits {
    /// Begins a transaction for the operations of Raft groups.
    pub(super) fn begin(&self) -> Transaction {
        let reserve = &self.backend.databases.reserve;
        reserve.prepare_for(self.pending.checkpoint_bytes());
        Transaction::after(&self.view)
    }

    pub(super) fn commit(&mut self, mut transaction: Transaction) -> Result<(), Error> {
        if let Some(error) = &self.failure {
            return Err(error.clone());
        }
        let version = transaction.view.version;
        let checkpoint = (self.ledger.identity.storage, self.ledger.commit_sequence);
        let appended = self.wal.append(checkpoint, version, transaction.settle());
        self.note_failure(appended)?;
        self.view.version = version;
        if transaction.frees {
            self.backend.set_reclaims(true);
        }
        let changes = transaction.keep();
        self.pending.count(&changes);
        if let Some(later) = &mut self.later {
            later.insert(version, changes);
        }
        self.publish();
        Ok(())
    }

    /// Ends all commits if a change of the write-ahead log has failed.
    pub(super) fn note_failure<T>(&mut self, result: Result<T, Error>) -> Result<T, Error> {
        result.inspect_err(|error| self.failure = Some(error.clone()))
    }

    /// Publishes the committed state to the commit marker and to the readers.
    pub(super) fn publish(&self) {
        self.commit_marker.note(Reached {
            commit_sequence: self.view.version,
            generation: self.ledger.generation,
        });
        let backend = &self.backend;
        *backend.view.locked() = Some(Arc::new(self.view.clone()));
        backend
            .commit_sequence
            .store(self.view.version, Ordering::Release);
        backend
            .checkpoint_bytes
            .store(self.pending.checkpoint_bytes(), Ordering::Release);
    }
}
