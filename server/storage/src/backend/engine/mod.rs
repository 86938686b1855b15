//! Everything that writes to the files. One thread owns it.

mod checkpoint;
mod commit_marker;
mod metadata;
mod reclaim;
mod rewrite;
mod start;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use kelda_types::CATALOG_GROUP;
use kelda_types::lock::{Locked as _, Shared as _};

use super::journal::{self, Change};
use super::redb::{Changes, Commit, Database};
use super::view::View;
use super::volumes::{VolumeId, weight};
use super::{Backend, Transaction, guarded};
use crate::keys::{self, Meta, Place, Table};
use crate::{Error, rows};
pub(crate) use commit_marker::COMMIT_MARKER_FILE;
use commit_marker::{CommitMarker, Reached};
pub(crate) use metadata::METADATA_FILE;
use metadata::Metadata;
pub(crate) use reclaim::Pressure;
use rewrite::Rewrite;

/// Bytes of the journal at which a checkpoint is made. It takes a few milliseconds for a few groups, and 0.15 s for a thousand:
/// each has leaves of its own.
const JOURNAL_BYTES_MAX: u64 = 1 << 20;
/// The part of a small volume that the journal may take.
const JOURNAL_PART: u64 = 16;

/// Errors of its methods: after [`Error::Failed`] nothing may be assumed about what is on the disk, and it must be dropped.
/// After any other, nothing of the transaction is there, and others may follow.
pub(crate) struct Engine {
    backend: Arc<Backend>,
    /// What was committed last. Before the databases, whose snapshots must end first.
    view: View,
    metadata: Metadata,
    /// The volume that transactions go to. It is made when the first one comes.
    active: Option<Open>,
    /// The volume that rewritten rows go to. They have outlived their neighbours, so they are kept apart from new ones.
    cold: Option<Open>,
    /// As [`Table::Dirty`] has them.
    dirty: BTreeSet<Place>,
    pending: Pending,
    commit_marker: CommitMarker,
    rewrite: Option<Rewrite>,
    /// Volumes that could not be rewritten, with the number of extents that they had then.
    stuck: BTreeMap<VolumeId, u64>,
    /// Places whose rows were found damaged although they did not ask for them.
    suspects: Vec<(Place, Error)>,
    volume_bytes: u64,
    cache_bytes: usize,
}

/// A volume that is written to.
struct Open {
    id: VolumeId,
    database: Database,
    /// The weight of the rows in it, as of the last checkpoint.
    written: u64,
}

/// What happened since the last checkpoint.
#[derive(Default)]
struct Pending {
    journal_bytes: u64,
    /// The weight of the rows of logs.
    written: u64,
    /// Rows of logs became dead.
    frees: bool,
}

impl Pending {
    fn count(&mut self, changes: &[Change]) {
        for (table, key, value) in changes {
            self.journal_bytes += (key.len() + value.as_ref().map_or(0, Bytes::len)) as u64;
            if let (Some(_), Some(value)) = (table.place_in_volumes(key), value) {
                self.written += weight(*table, value);
            }
        }
    }
}

/// The two kinds of volumes that are written to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Role {
    Active,
    Cold,
}

/// What became of an attempt to commit.
enum Attempt {
    Committed,
    /// The active volume is damaged where the transaction had to go. These places had nothing in it.
    Refused(Error, BTreeSet<Place>),
}

impl Engine {
    pub(crate) fn backend(&self) -> &Arc<Backend> {
        &self.backend
    }

    /// Runs `work` in a transaction and makes it durable, as a rule with one sync. `work` may run twice.
    pub(crate) fn write(
        &mut self,
        work: &mut dyn FnMut(&mut Transaction) -> Result<(), Error>,
    ) -> Result<(), Error> {
        if let Attempt::Refused(error, new) = self.attempt(work)? {
            self.give_up(Role::Active, &error)?;
            self.suspects.retain(|(place, _)| !new.contains(place));
            if let Attempt::Refused(error, _) = self.attempt(work)? {
                return Err(error.into_failed());
            }
        }
        Ok(())
    }

    fn attempt(
        &mut self,
        work: &mut dyn FnMut(&mut Transaction) -> Result<(), Error>,
    ) -> Result<Attempt, Error> {
        self.begin_volume(Role::Active)?;
        let mut transaction = Transaction::after(&self.view);
        guarded(|| work(&mut transaction))?;
        transaction.settle();
        let changes = transaction.changes();
        let places = changes
            .iter()
            .filter(|(table, ..)| Table::OF_PLACES.contains(table))
            .filter_map(|(_, key, _)| Place::of_key(key));
        // Also without the journal: a start takes the last life of a group from these marks.
        let new = self.mark_dirty(places.filter(|it| it.group() != CATALOG_GROUP).collect())?;
        // The catalog must not depend on the journal.
        let needs_checkpoint = changes.iter().any(is_promise_of_catalog);
        // Then the checkpoint is enough. Not with rows of a volume: they would get there before it is decided, and could
        // replace rows that a crash brings back.
        if needs_checkpoint && !changes.iter().any(is_of_a_volume) {
            self.view.version = transaction.view.version;
            transaction.keep();
            // The rows stay in the memtable, so nobody may try again.
            self.checkpoint().map_err(Error::into_failed)?;
            return Ok(Attempt::Committed);
        }
        let active = self.active.as_ref().ok_or(Error::Closed)?;
        let is_first = self.view.version == self.metadata.ledger.commit_sequence;
        let committed = active.database.write(Commit::OnePhase, |volume| {
            write_transaction(volume, &transaction, &changes, is_first)
        });
        match committed {
            Err(error) if error.spares_others() => return Ok(Attempt::Refused(error, new)),
            committed => committed?,
        }
        self.view.version = transaction.view.version;
        self.pending.count(&changes);
        self.pending.frees |= transaction.frees;
        transaction.keep();
        self.publish()?;
        if self.pending.frees {
            self.backend.set_reclaims(true);
        }
        if needs_checkpoint {
            self.checkpoint()?;
        }
        Ok(Attempt::Committed)
    }

    /// Notes in the metadata database who is about to depend on the active volume: if it is lost, nothing else would say.
    /// Returns those that did not before.
    fn mark_dirty(&mut self, mut places: BTreeSet<Place>) -> Result<BTreeSet<Place>, Error> {
        places.retain(|place| !self.dirty.contains(place));
        if !places.is_empty() {
            self.metadata.set_dirty(&places)?;
            self.dirty.extend(&places);
        }
        Ok(places)
    }

    /// Makes a volume for the role, unless there is one.
    fn begin_volume(&mut self, role: Role) -> Result<(), Error> {
        if self.open(role).is_some() {
            return Ok(());
        }
        let databases = self.backend.databases.clone();
        // The row comes before the file, so that no crash leaves a file that nobody knows.
        let id = match *self.metadata.ledger.open(role) {
            Some(id) => id,
            None => {
                let is_taken = |id: VolumeId| databases.directory.size(&id.file()).is_ok();
                self.metadata.add_volume(role, is_taken)?
            }
        };
        let file = databases.directory.create(&id.file());
        let file = file.map_err(|error| Error::uncreated(&id.file(), &error))?;
        let made = databases
            .open(file, self.cache_of(role))
            .and_then(|database| {
                let make = |volume: &mut Changes<'_>| {
                    Table::VOLUME.iter().try_for_each(|it| volume.clear(*it))
                };
                database.write(Commit::OnePhase, make).map(|()| database)
            });
        *self.open(role) = Some(Open {
            id,
            database: made.map_err(Error::into_failed)?,
            written: 0,
        });
        self.publish()?;
        self.survey().map(drop)
    }

    fn open(&mut self, role: Role) -> &mut Option<Open> {
        match role {
            Role::Active => &mut self.active,
            Role::Cold => &mut self.cold,
        }
    }

    /// The metadata database has a quarter of the cache, and the sealed volumes have an eighth.
    fn cache_of(&self, role: Role) -> usize {
        match role {
            Role::Active => self.cache_bytes / 2,
            Role::Cold => self.cache_bytes / 8,
        }
    }

    /// Publishes the committed state to the commit marker and to the readers.
    fn publish(&mut self) -> Result<(), Error> {
        let snapshot = |open: &Option<Open>| {
            let open = open.as_ref();
            let snapshot = open.map(|it| Ok((it.id, it.database.snapshot()?)));
            snapshot.transpose().map_err(Error::into_failed)
        };
        self.commit_marker.note(Reached {
            commit_sequence: self.view.version,
            generation: self.metadata.ledger.generation,
        });
        self.view.active = snapshot(&self.active)?;
        self.view.cold = snapshot(&self.cold)?;
        self.view.metadata = self.metadata.snapshot();
        *self.backend.view.locked() = Some(Arc::new(self.view.clone()));
        self.backend
            .commit_sequence
            .store(self.view.version, Ordering::Release);
        Ok(())
    }

    /// Makes a checkpoint or seals the active volume, if that is due. The writer calls this after the callbacks.
    pub(crate) fn tidy(&mut self) -> Result<(), Error> {
        let written = self.active.as_ref().map_or(0, |active| active.written);
        if written + self.pending.written >= self.volume_bytes {
            self.seal(Role::Active)
        } else if self.pending.journal_bytes >= self.journal_bytes_max() {
            self.checkpoint()
        } else {
            Ok(())
        }
    }

    fn journal_bytes_max(&self) -> u64 {
        JOURNAL_BYTES_MAX.min(self.volume_bytes / JOURNAL_PART)
    }

    /// Bytes that the next checkpoint writes, about.
    pub(crate) fn checkpoint_bytes(&self) -> u64 {
        self.pending.journal_bytes
    }

    /// Time spent in fsync since this was last asked.
    pub(crate) fn take_sync_time(&self) -> Duration {
        self.backend.databases.take_sync_time()
    }

    /// The places that were found damaged since this was last asked.
    pub(crate) fn take_suspects(&mut self) -> Vec<(Place, Error)> {
        std::mem::take(&mut self.suspects)
    }

    /// Gives file descriptors back.
    pub(crate) fn close_sealed(&self) {
        self.view.sealed.close(|_| true);
    }

    /// Seals the open volumes, so that the next start has nothing to repair, and closes.
    pub(crate) fn close(mut self) -> Result<(), Error> {
        self.seal(Role::Active)?;
        self.seal(Role::Cold)?;
        self.end_reads();
        self.metadata.close()
    }

    /// Waits for the reads under way; later ones give [`Error::Closed`].
    fn end_reads(&self) {
        let _gate = self.backend.gate.writing();
        self.backend.view.locked().take();
        self.close_sealed();
    }
}

impl Drop for Engine {
    fn drop(&mut self) {
        self.end_reads();
    }
}

/// Whether a row is of the catalog, and not only what applying its log has made: that could be made again.
fn is_promise_of_catalog((table, key, _): &Change) -> bool {
    let Some(place) = Place::of_key(key).filter(|it| it.group() == CATALOG_GROUP) else {
        return false;
    };
    match table {
        Table::State => false,
        Table::Meta => [Meta::Applied, Meta::StateDigest]
            .iter()
            .all(|kind| keys::meta(place, *kind)[..] != key[..]),
        table => Table::OF_PLACES.contains(table),
    }
}

/// Whether a row is of a log in the volumes. Chunks come with such a row.
fn is_of_a_volume((table, key, _): &Change) -> bool {
    table.place_in_volumes(key).is_some()
}

/// Writes chunks and journal. `is_first`: a checkpoint has made the earlier rows of the journal needless.
fn write_transaction(
    volume: &mut Changes<'_>,
    transaction: &Transaction,
    changes: &[Change],
    is_first: bool,
) -> Result<(), Error> {
    if is_first {
        volume.clear(Table::Journal)?;
    }
    for (key, pieces) in &transaction.chunks {
        volume.put(Table::Chunks, key, pieces)?;
    }
    let key = transaction.view.version.to_be_bytes();
    let body = journal::encode(changes);
    let seal = Bytes::copy_from_slice(&rows::seal(Table::Journal, &key, &body));
    volume.put(Table::Journal, &key, &[seal, body.into()])
}
