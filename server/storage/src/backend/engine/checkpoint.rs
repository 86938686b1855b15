//! Checkpoints: the rows of the memtable go to their tables, first those of the logs, then all others.
//!
//! The commit of the metadata database decides. Until then no extent covers what went into the volume, and a start reads the
//! write-ahead log again.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;

use super::{Commits, Engine, METADATA_FILE, MIRROR_FILE};
use crate::Error;
use crate::backend::transaction::LogRow;
use crate::backend::view::View;
use crate::backend::wal::{Change, WAL_FILE};
use crate::backend::{Transaction, guarded};
use crate::directory::{PAGE_BYTES, Pacer};
use crate::keys::{self, Meta, Place, Table};

/// Bytes of the disk for a byte of a row, at most: a leaf may be half empty, and the metadata have a mirror.
const BYTES_PER_BYTE: u64 = 4;
/// Each group has leaves of its own, which are copied.
const PLACE_BYTES: u64 = 16 << 10;
/// For the upper levels of the trees, and a new volume.
const FIXED_BYTES: u64 = 256 << 10;

/// What has changed since the last checkpoint.
#[derive(Default)]
pub(super) struct Pending {
    bytes: u64,
    places: BTreeSet<Place>,
    /// The places with new records.
    partitions: BTreeSet<Place>,
    /// Commits wait for the next checkpoint: a frame has used up its parity.
    pub(super) is_urgent: bool,
}

impl Pending {
    pub(super) fn count(&mut self, changes: &[Change]) {
        for (table, key, value) in changes {
            self.bytes += (key.len() + value.as_ref().map_or(0, Bytes::len)) as u64;
            match table {
                Table::Meta => self.places.extend(Place::of_key(key)),
                Table::Offsets if value.is_some() => self.partitions.extend(Place::of_key(key)),
                _ => {}
            }
        }
    }

    /// Bytes of the disk that the next checkpoint takes, about.
    pub(super) fn checkpoint_bytes(&self) -> u64 {
        self.bytes * BYTES_PER_BYTE + self.places.len() as u64 * PLACE_BYTES + FIXED_BYTES
    }
}

impl Commits {
    /// Others may fill the disk at any time, so a checkpoint is put off only while the reserves could take it.
    pub(super) fn may_grow_log(&self) -> bool {
        self.backend
            .databases
            .reserve
            .would_cover(self.pending.checkpoint_bytes())
    }

    /// Whether the frames are mostly padding. A busy writer has fuller ones, and needs its checkpoints at full speed.
    fn is_load_light(&self) -> bool {
        self.pending.bytes < self.wal.used_bytes() / 2
    }

    /// Bytes of the disk that stay free above the floor after the next checkpoint.
    pub(super) fn spare_bytes(&self) -> u64 {
        let free_bytes = self.backend.databases.reserve.free_bytes();
        free_bytes
            .saturating_sub(self.free_floor_bytes)
            .saturating_sub(self.pending.checkpoint_bytes())
    }

    /// Commits wait for a checkpoint that might take the disk below its floor, or that writes the only copy of the metadata.
    pub(super) fn may_run_beside_checkpoint(&self) -> bool {
        self.view.mirror.is_some() && self.spare_bytes() > 0
    }

    /// Grows the log instead of making a checkpoint, if that is worth it. Says whether it did.
    fn grow_log(&mut self) -> Result<bool, Error> {
        if !self.may_run_beside_checkpoint()
            || !self.may_grow_log()
            || !self.has_room_for_checkpoint()
        {
            return Ok(false);
        }
        let (partitions, spare_bytes) = (self.pending.partitions.len(), self.spare_bytes());
        let has_grown = self.wal.grow_for(partitions, spare_bytes);
        let has_grown = self.note_failure(has_grown)?;
        if has_grown {
            // As at a start: the zeros are in large folios.
            self.backend.databases.directory.evict(WAL_FILE);
        }
        Ok(has_grown)
    }

    /// Without room the log goes on, since a writer that waits for space could not take the deletion that frees it.
    fn can_checkpoint(&mut self) -> bool {
        self.view.version > self.ledger.commit_sequence && self.has_room_for_checkpoint()
    }

    fn has_room_for_checkpoint(&mut self) -> bool {
        let databases = &self.backend.databases;
        // Rows of a state machine may be scattered over all its leaves.
        let leaves = self
            .view
            .memtable
            .table(self.view.version, Table::State)
            .len()
            * PAGE_BYTES;
        let scattered = 2 * databases.size(METADATA_FILE).min(leaves as u64);
        let room = databases.reserve.room();
        if room >= self.pending.checkpoint_bytes() + scattered {
            return true;
        }
        // The count includes rows that were overwritten or purged since.
        self.pending.bytes = 0;
        self.pending
            .count(&changed(&self.view, &Table::METADATA).collect::<Vec<_>>());
        // A log that grows would take the rest of the space for certain, and a checkpoint mostly needs much less than this.
        let part = if self.wal.is_full() {
            BYTES_PER_BYTE
        } else {
            1
        };
        room >= (self.pending.checkpoint_bytes() + scattered) / part
    }
}

impl Engine {
    /// The commit sequence number of the last transaction that a checkpoint covers.
    pub(crate) fn last_checkpoint(&self) -> u64 {
        self.metadata.ledger.commit_sequence
    }

    /// Makes a checkpoint that the log does not need yet, unless the disk is short of space.
    pub(crate) fn checkpoint_early(&mut self, pacer: &dyn Fn() -> Pacer) -> Result<(), Error> {
        // In a directory that was deleted it would save nothing, and end the process.
        let directory = &self.backend.databases.directory;
        let is_deleted = [METADATA_FILE, MIRROR_FILE].map(|it| directory.size(it).is_err());
        if self.commits.lock().spare_bytes() == 0 || is_deleted == [true; 2] {
            return Ok(());
        }
        self.checkpoint_gently(pacer)
    }

    /// Makes a checkpoint or grows the log, if that is due.
    pub(super) fn relieve_log(&mut self, pacer: &dyn Fn() -> Pacer) -> Result<(), Error> {
        let mut commits = self.commits.lock();
        let is_due = commits.pending.is_urgent
            || commits.wal.is_half_full(commits.may_grow_log()) && !commits.grow_log()?;
        drop(commits);
        match is_due {
            true => self.checkpoint_gently(pacer),
            false => Ok(()),
        }
    }

    /// As [`Engine::checkpoint_if_room`], and paced while the load is light and no commit is about to wait for it.
    fn checkpoint_gently(&mut self, pacer: &dyn Fn() -> Pacer) -> Result<(), Error> {
        let commits = self.commits.lock();
        let is_paced = commits.is_load_light()
            && commits.may_run_beside_checkpoint()
            && !commits.pending.is_urgent
            && !commits.wal.is_filling_up();
        // Within the turn, so that the next commit finds the patience that it may have to end.
        let pacer = is_paced.then(pacer);
        drop(commits);
        match pacer {
            Some(pacer) => pacer.run(|| self.checkpoint_if_room()),
            None => self.checkpoint_if_room(),
        }
    }

    pub(super) fn checkpoint_if_room(&mut self) -> Result<(), Error> {
        if !self.commits.lock().can_checkpoint() {
            return Ok(());
        }
        let mut is_new = false;
        loop {
            let mut transaction = self.begin_checkpoint();
            let rows = log_rows(&self.view);
            let weight = guarded(|| self.cover(&mut transaction, &rows));
            let weight = weight.map_err(Error::into_failed)?;
            if rows.is_empty() || self.store(&rows, weight, is_new)? {
                return self.end_checkpoint(transaction);
            }
            // The checkpoint has to cover the transactions that make the new volume, so it begins again.
            self.commits.lock().later = None;
            drop(transaction);
            self.replace_active()?;
            is_new = true;
        }
    }

    /// Fixes the transactions that a checkpoint covers as [`Engine::view`], and returns their changes to the extents.
    pub(super) fn begin_checkpoint(&mut self) -> Transaction {
        let mut commits = self.commits.lock();
        commits.wal.freeze();
        commits.later = Some(BTreeMap::new());
        self.view = commits.view.clone();
        drop(commits);
        // Later commits add versions to the shared memtable, so the new extents need another.
        let mut transaction = Transaction::after(&self.view);
        transaction.view.memtable = Arc::default();
        let rows = changed(&self.view, &[Table::Meta, Table::Extents, Table::Volumes]);
        for (table, key, value) in rows.filter(describes_extents) {
            transaction.set(table, key, value);
        }
        transaction
    }

    /// Commits the checkpoint, and keeps only the transactions after it, in memory and in the log. `transaction` has the
    /// extents of the rows of logs, which are in their volume.
    pub(super) fn end_checkpoint(&mut self, mut transaction: Transaction) -> Result<(), Error> {
        transaction.settle();
        let others = metadata_rows(&self.view).filter(|it| !describes_extents(it));
        let rows = Vec::from_iter(others.chain(metadata_rows(&transaction.view)));
        self.metadata.write(self.view.version, &rows)?;
        transaction.keep();
        self.let_others_commit();
        // Freeing the rows of a large memtable takes milliseconds, so that comes after the turn.
        let _old = self.view.memtable.clone();
        let mut commits = self.commits.lock();
        let partitions = commits.pending.partitions.len();
        let later = commits.later.take().unwrap_or_default();
        commits.view.memtable = Arc::default();
        commits.pending = fill_memtable(&mut commits.view, later);
        self.share_snapshots(&mut commits);
        commits.publish();
        self.view = commits.view.clone();
        // It may have filled the disk.
        self.backend.set_reclaims(true);
        let released = commits.wal.release(partitions);
        commits.note_failure(released)
    }
}

/// Applies transactions that are durable already.
pub(super) fn fill_memtable(view: &mut View, transactions: BTreeMap<u64, Vec<Change>>) -> Pending {
    let mut pending = Pending::default();
    for (version, changes) in transactions {
        pending.count(&changes);
        for (table, key, value) in changes {
            view.memtable.set(version, table, &key, value);
        }
        view.version = version;
    }
    pending
}

/// The rows of the memtable that belong in the metadata database.
fn metadata_rows(view: &View) -> impl Iterator<Item = Change> {
    let rows = changed(view, &Table::METADATA);
    rows.filter(|(table, key, _)| table.place_in_volumes(key).is_none())
}

/// Whether a checkpoint may read or change a row when it adds extents.
fn describes_extents((table, key, _): &Change) -> bool {
    let is_digest = |place| key[..] == keys::meta(place, Meta::ExtentDigest);
    match table {
        Table::Extents | Table::Volumes => true,
        Table::Meta => Place::of_key(key).is_some_and(is_digest),
        _ => false,
    }
}

/// The rows of the memtable that belong in a volume. Deleted ones do not: their extents were cut.
pub(super) fn log_rows(view: &View) -> Vec<LogRow> {
    let rows = changed(view, &Table::LOGS);
    let rows = rows.filter(|(table, key, _)| table.place_in_volumes(key).is_some());
    rows.filter_map(|(table, key, value)| Some((table, key, vec![value?])))
        .collect()
}

/// The rows of these tables that the memtable has, ascending within each.
fn changed<'v>(view: &'v View, tables: &'v [Table]) -> impl Iterator<Item = Change> + 'v {
    tables.iter().flat_map(|table| {
        let rows = view.memtable.table(view.version, *table).into_iter();
        rows.map(|(key, value)| (*table, key, value))
    })
}
