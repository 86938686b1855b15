//! Everything that writes to the files. One thread owns it, and lends the databases to another for a checkpoint.

mod background;
mod checkpoint;
mod commit_marker;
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
use std::sync::atomic::Ordering;

use kelda_types::lock::{Locked as _, Shared as _};

use super::view::View;
use super::volumes::{Usage, VolumeId};
use super::wal::Wal;
use super::{Backend, Transaction, guarded};
use crate::keys::Place;
use crate::{Config, Error};
use background::{Background, Checkpointer};
use checkpoint::Pending;
pub(crate) use commit_marker::COMMIT_MARKER_FILE;
use commit_marker::{CommitMarker, Reached};
use metadata::Metadata;
pub(crate) use metadata::{METADATA_FILE, MIRROR_FILE};
use open_volumes::{Open, Role};
use rewrite::Rewrite;
pub(crate) use start::Start;

/// Errors of its methods: after [`Error::Failed`] nothing may be assumed about what is on the disk, and it must be dropped.
/// After any other, nothing of the transaction is there, and others may follow.
pub(crate) struct Engine {
    backend: Arc<Backend>,
    /// What was committed last. Before the databases, whose snapshots must end first.
    view: View,
    metadata: Metadata,
    wal: Wal,
    /// The volume that new rows go to. It is made when the first ones come.
    active: Option<Open>,
    /// The volume that rewritten rows go to. They have outlived their neighbours, so they are kept apart from new ones.
    cold: Option<Open>,
    pending: Pending,
    background: Option<Background>,
    checkpointer: Checkpointer,
    commit_marker: CommitMarker,
    rewrite: Option<Rewrite>,
    /// Volumes that could not be rewritten, with the usage that they had then.
    stuck: BTreeMap<VolumeId, Usage>,
    /// Places whose rows were found damaged although they did not ask for them.
    suspects: Vec<(Place, Error)>,
    config: Config,
}

impl Engine {
    pub(crate) fn backend(&self) -> &Arc<Backend> {
        &self.backend
    }

    /// Runs `work` in a transaction and makes it durable: with one sync, or two if it has large entries. `work` may run
    /// several times.
    pub(crate) fn write(
        &mut self,
        work: &mut dyn FnMut(&mut Transaction) -> Result<(), Error>,
    ) -> Result<(), Error> {
        self.backend
            .databases
            .reserve
            .prepare_for(self.pending.checkpoint_bytes());
        let large_bytes = self.wal.large_bytes();
        let transaction = self.with_volume(&mut |transaction| {
            work(transaction)?;
            Ok(transaction.take_large_entries(large_bytes))
        })?;
        self.commit(transaction)
    }

    /// Makes a transaction of the engine's own, which has no entries. All groups depend on it, so any error is final.
    fn change(
        &mut self,
        work: impl FnOnce(&mut Transaction) -> Result<(), Error>,
    ) -> Result<(), Error> {
        assert!(self.background.is_none(), "a checkpoint owns the volumes");
        let mut transaction = Transaction::after(&self.view);
        guarded(|| work(&mut transaction)).map_err(Error::into_failed)?;
        self.commit(transaction)
    }

    fn commit(&mut self, mut transaction: Transaction) -> Result<(), Error> {
        let version = transaction.view.version;
        let ledger = self.metadata.ledger;
        let checkpoint = (ledger.identity.storage, ledger.commit_sequence);
        self.wal.append(checkpoint, version, transaction.settle())?;
        self.view.version = version;
        if transaction.frees {
            self.backend.set_reclaims(true);
        }
        let changes = transaction.keep();
        self.pending.count(&changes);
        if let Some(background) = &mut self.background {
            background.later.insert(version, changes);
        }
        self.publish();
        Ok(())
    }

    /// Publishes the committed state to the commit marker and to the readers.
    fn publish(&mut self) {
        self.commit_marker.note(Reached {
            commit_sequence: self.view.version,
            generation: self.metadata.ledger.generation,
        });
        self.view.active = self.active.as_ref().map(Open::snapshot);
        self.view.cold = self.cold.as_ref().map(Open::snapshot);
        self.view.metadata = self.metadata.snapshot();
        // A checkpoint may have moved the mirror ahead of this view.
        if self.background.is_none() {
            self.view.mirror = self.metadata.mirror_snapshot();
        }
        let backend = &self.backend;
        *backend.view.locked() = Some(Arc::new(self.view.clone()));
        backend
            .commit_sequence
            .store(self.view.version, Ordering::Release);
        backend
            .checkpoint_bytes
            .store(self.pending.checkpoint_bytes(), Ordering::Release);
    }

    /// Makes a checkpoint and seals the active volume, if that is due. The writer calls this after the callbacks.
    pub(crate) fn tidy(&mut self, may_spawn: bool) -> Result<(), Error> {
        if let Some(background) = &mut self.background {
            background.patience.take_if(|_| self.wal.is_filling_up());
            if !background.poll() && !self.wal.is_nearly_full() {
                return Ok(());
            }
        }
        self.finish_checkpoint()?;
        let volume_bytes = self.config.volume_bytes;
        let is_full = |engine: &Self| {
            engine
                .active
                .as_ref()
                .is_some_and(|it| it.written >= volume_bytes)
        };
        // Before a seal, so that offset rows are in the volume of their entries.
        if is_full(self) || self.pending.is_urgent {
            self.checkpoint_if_room()?;
        } else if self.wal.is_half_full(self.may_grow_log()) {
            self.relieve_log(may_spawn)?;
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
        self.wal.erase()?;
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
        if let Some(background) = self.background.take() {
            background.abandon();
        }
        self.end_reads();
    }
}
