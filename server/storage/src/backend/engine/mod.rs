//! Everything that writes to the files. The [`Engine`] owns the databases, and shares the write-ahead log with a [`Committer`].

mod checkpoint;
mod commit_marker;
mod commits;
mod compact;
mod format_6;
mod metadata;
mod mirror;
mod open_volumes;
mod reclaim;
mod reload;
mod repair;
mod rewrite;
mod start;

use std::collections::BTreeMap;
use std::sync::Arc;

use kelda_types::lock::{Locked as _, Shared as _};
use parking_lot::FairMutex;

use super::view::View;
use super::volumes::{Usage, VolumeId};
use super::{Backend, Transaction, guarded, large_bytes};
use crate::directory::Pacer;
use crate::keys::Place;
use crate::{Config, Error};
pub(crate) use commit_marker::COMMIT_MARKER_FILE;
use commits::Commits;
pub(crate) use commits::{Committer, Urgency};
use metadata::Metadata;
pub(crate) use metadata::{METADATA_FILE, MIRROR_FILE};
use open_volumes::{Open, Role};
use rewrite::Rewrite;
pub(crate) use start::Start;

/// Errors of its methods: after [`Error::Failed`] nothing may be assumed about what is on the disk, and it must be dropped.
/// After any other, nothing of the transaction is there, and others may follow.
pub(crate) struct Engine {
    backend: Arc<Backend>,
    /// Before the databases, whose snapshots must end first. So must the [`Committer`].
    commits: Arc<FairMutex<Commits>>,
    /// As of its own last commit or checkpoint. Nobody else changes extents and volumes, so it has the newest of those.
    view: View,
    metadata: Metadata,
    /// The volume that new rows go to. It is made when the first ones come.
    active: Option<Open>,
    /// The volume that rewritten rows go to. They have outlived their neighbours, so they are kept apart from new ones.
    cold: Option<Open>,
    rewrite: Option<Rewrite>,
    /// Volumes that could not be rewritten, with the usage that they had then.
    stuck: BTreeMap<VolumeId, Usage>,
    /// Places whose rows were found damaged although they did not ask for them.
    suspects: Vec<(Place, Error)>,
    config: Config,
    /// A simulation has no second thread, so it commits from here while the engine writes a database.
    #[cfg(feature = "simulation")]
    pub(crate) meanwhile: Option<Box<dyn Fn() + Send>>,
}

impl Engine {
    pub(crate) fn backend(&self) -> &Arc<Backend> {
        &self.backend
    }

    pub(crate) fn committer(&self) -> Committer {
        Committer(self.commits.clone())
    }

    /// Runs `work` in a transaction and makes it durable: with one sync, or two if it has large entries. `work` may run
    /// several times, and the [`Committer`] must not write meanwhile to the places that it appends to.
    pub(crate) fn write(
        &mut self,
        work: &mut dyn FnMut(&mut Transaction) -> Result<(), Error>,
    ) -> Result<(), Error> {
        let shared = self.commits.clone();
        let (mut is_stored, mut is_new) = (false, false);
        loop {
            let mut commits = shared.lock();
            let mut transaction = commits.begin();
            let (rows, weight) = guarded(|| {
                work(&mut transaction)?;
                let rows = transaction.take_large_entries(large_bytes(&self.config));
                self.cover(&mut transaction, &rows).map(|it| (rows, it))
            })?;
            if rows.is_empty() || is_stored {
                return self.commit(&mut commits, transaction);
            }
            // Other commits go on while the volume takes the rows. Then `work` runs again, after them.
            drop((transaction, commits));
            is_stored = self.store(&rows, weight, is_new)?;
            if !is_stored {
                self.replace_active()?;
                is_new = true;
            }
        }
    }

    /// Makes a transaction of the engine's own, which has no entries. All groups depend on it, so any error is final.
    fn change(
        &mut self,
        work: impl FnOnce(&mut Transaction) -> Result<(), Error>,
    ) -> Result<(), Error> {
        let shared = self.commits.clone();
        let mut commits = shared.lock();
        let mut transaction = Transaction::after(&commits.view);
        guarded(|| work(&mut transaction)).map_err(Error::into_failed)?;
        self.commit(&mut commits, transaction)
    }

    fn commit(&mut self, commits: &mut Commits, transaction: Transaction) -> Result<(), Error> {
        assert!(commits.later.is_none(), "a checkpoint owns the extents");
        self.share_snapshots(commits);
        commits.commit(transaction)?;
        self.view = commits.view.clone();
        Ok(())
    }

    /// Lets transactions and readers see the databases as they are now.
    fn publish(&mut self) {
        let mut commits = self.commits.lock();
        self.share_snapshots(&mut commits);
        commits.publish();
        self.view = commits.view.clone();
    }

    fn share_snapshots(&self, commits: &mut Commits) {
        commits.ledger = self.metadata.ledger;
        commits.view.active = self.active.as_ref().map(Open::snapshot);
        commits.view.cold = self.cold.as_ref().map(Open::snapshot);
        commits.view.metadata = self.metadata.snapshot();
        commits.view.mirror = self.metadata.mirror_snapshot();
    }

    /// Marks a moment at which the other thread may commit.
    #[cfg_attr(
        not(feature = "simulation"),
        expect(clippy::unused_self, reason = "only a simulation has the hook")
    )]
    fn let_others_commit(&self) {
        #[cfg(feature = "simulation")]
        self.meanwhile.iter().for_each(|commit| commit());
    }

    /// Makes a checkpoint and seals the active volume, if that is due. The writer calls this after the callbacks.
    pub(crate) fn tidy(&mut self, pacer: &dyn Fn() -> Pacer) -> Result<(), Error> {
        let volume_bytes = self.config.volume_bytes;
        let is_full = |engine: &Self| {
            engine
                .active
                .as_ref()
                .is_some_and(|it| it.written >= volume_bytes)
        };
        // Before a seal, so that offset rows are in the volume of their entries.
        match is_full(self) {
            true => self.checkpoint_if_room()?,
            false => self.relieve_log(pacer)?,
        }
        match is_full(self) {
            true => self.seal(Role::Active),
            false => Ok(()),
        }
    }

    /// The places that were found damaged since this was last asked.
    pub(crate) fn take_suspects(&mut self) -> Vec<(Place, Error)> {
        std::mem::take(&mut self.suspects)
    }

    /// Seals the open volumes and empties the log, so that the next start has nothing to repair, and closes. On a full disk
    /// the log stays.
    pub(crate) fn close(&mut self) -> Result<(), Error> {
        self.checkpoint_if_room()?;
        self.seal(Role::Active)?;
        self.seal(Role::Cold)?;
        // The seals are transactions, too.
        self.checkpoint_if_room()?;
        self.commits.lock().wal.erase()?;
        self.end_reads();
        self.metadata.close()
    }

    /// Waits for the reads under way; later ones give [`Error::Closed`].
    fn end_reads(&self) {
        let _gate = self.backend.gate.writing();
        self.backend.view.locked().take();
        self.backend.close_sealed();
    }
}

impl Drop for Engine {
    fn drop(&mut self) {
        // redb writes when its databases are dropped.
        self.backend.stop_waiting();
        self.end_reads();
    }
}
