//! Checkpoints: the rows of the memtable go to their tables, first those of the logs, then all others.
//!
//! The commit of the metadata database decides. Until then no extent covers what went into the volume, and a start reads the
//! write-ahead log again.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::{Engine, METADATA_FILE, MIRROR_FILE};
use crate::Error;
use crate::backend::Transaction;
use crate::backend::transaction::LogRow;
use crate::backend::view::View;
use crate::backend::wal::{Change, WAL_FILE};
use crate::directory::PAGE_BYTES;
use crate::keys::{Place, Table};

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
    /// Commits wait for the next checkpoint: a frame has used up its parity, or the last checkpoint hit damage.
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

impl Engine {
    /// Others may fill the disk at any time, so a checkpoint is put off only while the reserves could take it.
    pub(super) fn may_grow_log(&self) -> bool {
        self.backend
            .databases
            .reserve
            .would_cover(self.pending.checkpoint_bytes())
    }

    /// Whether the frames are mostly padding. A busy writer has fuller ones, and needs its checkpoints at full speed.
    pub(super) fn is_load_light(&self) -> bool {
        self.pending.bytes < self.wal.used_bytes() / 2
    }

    /// Bytes of the disk that stay free above the floor after the next checkpoint.
    pub(super) fn spare_bytes(&self) -> u64 {
        let free_bytes = self.backend.databases.reserve.free_bytes();
        free_bytes
            .saturating_sub(self.config.free_floor_bytes)
            .saturating_sub(self.pending.checkpoint_bytes())
    }

    /// The commit sequence number of the last transaction that a checkpoint covers.
    pub(crate) fn last_checkpoint(&self) -> u64 {
        self.metadata.ledger.commit_sequence
    }

    fn has_changes(&self) -> bool {
        self.view.version > self.last_checkpoint()
    }

    /// Makes a checkpoint that the log does not need yet, unless the disk is short of space.
    pub(crate) fn checkpoint_early(&mut self, may_spawn: bool) -> Result<(), Error> {
        self.finish_checkpoint()?;
        // In a directory that was deleted it would save nothing, and end the process.
        let directory = &self.backend.databases.directory;
        let is_deleted = [METADATA_FILE, MIRROR_FILE].map(|it| directory.size(it).is_err());
        if !self.has_changes() || self.spare_bytes() == 0 || is_deleted == [true; 2] {
            Ok(())
        } else if self.metadata.is_mirrored() && self.has_room_for_checkpoint() {
            self.begin_checkpoint(may_spawn)
        } else {
            self.checkpoint_if_room()
        }
    }

    /// Deals with a log that is half full, if possible without making commits wait.
    pub(super) fn relieve_log(&mut self, may_spawn: bool) -> Result<(), Error> {
        let spare_bytes = self.spare_bytes();
        if spare_bytes == 0 || !self.metadata.is_mirrored() || !self.has_room_for_checkpoint() {
            self.checkpoint_if_room()
        } else if self.may_grow_log()
            && self
                .wal
                .grow_for(self.pending.partitions.len(), spare_bytes)?
        {
            // As at a start: the zeros are in large folios.
            self.backend.databases.directory.evict(WAL_FILE);
            Ok(())
        } else if self.wal.is_nearly_full() {
            self.checkpoint_if_room()
        } else {
            self.begin_checkpoint(may_spawn)
        }
    }

    /// Without room the log goes on, since a writer that waits for space could not take the deletion that frees it.
    pub(super) fn checkpoint_if_room(&mut self) -> Result<(), Error> {
        self.finish_checkpoint()?;
        if !self.has_changes() || !self.has_room_for_checkpoint() {
            return Ok(());
        }
        let transaction = self.with_volume(&mut |transaction| Ok(log_rows(&transaction.view)))?;
        self.end_checkpoint(transaction)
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

    /// `transaction` has the extents of the rows of logs, which are in their volume.
    pub(super) fn end_checkpoint(&mut self, mut transaction: Transaction) -> Result<(), Error> {
        transaction.settle();
        self.metadata
            .write(self.view.version, &metadata_rows(&transaction.view))?;
        // Readers of the old memtable never see the transaction: their version is older.
        transaction.keep();
        self.wal.freeze();
        self.resume_after_checkpoint(BTreeMap::new())
    }

    /// Keeps only the transactions that came after the checkpoint, in memory and in the log.
    pub(super) fn resume_after_checkpoint(
        &mut self,
        later: BTreeMap<u64, Vec<Change>>,
    ) -> Result<(), Error> {
        let partitions = self.pending.partitions.len();
        let old = std::mem::take(&mut self.view.memtable);
        self.pending = fill_memtable(&mut self.view, later);
        self.publish();
        self.checkpointer.discard(old);
        // It may have filled the disk.
        self.backend.set_reclaims(true);
        self.wal.release(partitions)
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
pub(super) fn metadata_rows(view: &View) -> Vec<Change> {
    let rows = changed(view, &Table::METADATA);
    rows.filter(|(table, key, _)| table.place_in_volumes(key).is_none())
        .collect()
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
