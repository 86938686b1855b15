//! Checkpoints: the rows of the memtable go to their tables, first those of the logs, then all others.
//!
//! The transaction of the metadata database decides. Until then no extent covers what went into the volume, and a start
//! reads the journal again.

use std::sync::Arc;

use kelda_types::lock::{Locked as _, Shared as _};

use super::{Engine, Open, Pending, Role, is_of_a_volume};
use crate::Error;
use crate::backend::extents::{self, Extent};
use crate::backend::journal::Change;
use crate::backend::redb::Commit;
use crate::backend::view::View;
use crate::backend::volumes::{VolumeId, weight};
use crate::backend::{Transaction, guarded};
use crate::keys::{self, Table};

impl Engine {
    pub(super) fn checkpoint(&mut self) -> Result<(), Error> {
        self.checkpoint_with(|_| Ok(()))
    }

    /// Makes a checkpoint with further changes of the metadata, which need no journal then.
    pub(super) fn checkpoint_with(
        &mut self,
        change: impl FnOnce(&mut Transaction) -> Result<(), Error>,
    ) -> Result<(), Error> {
        match self.active.as_ref().map_or(Ok(()), |it| self.flush(it)) {
            Err(error) if error.spares_others() => self.give_up(Role::Active, &error)?,
            flushed => flushed?,
        }
        let active = self.active.as_ref().map(|active| active.id);
        self.write_metadata(active, change)?;
        self.publish()
    }

    /// Writes the rows of logs that the memtable has to the active volume.
    fn flush(&self, active: &Open) -> Result<(), Error> {
        let rows = changed(&self.view, &[Table::Heads, Table::Offsets]);
        // Deleted rows are not written: their extents were cut.
        let rows = rows.filter(|row @ (_, _, value)| value.is_some() && is_of_a_volume(row));
        let rows: Vec<_> = rows.collect();
        if rows.is_empty() {
            return Ok(());
        }
        // The commit marker records only commits with a journal row, so nothing else would detect the loss of this one.
        active.database.write(Commit::TwoPhase, |volume| {
            for (table, key, value) in &rows {
                volume.set(*table, key, value.as_deref())?;
            }
            Ok(())
        })
    }

    /// Ends a checkpoint whose rows of logs are in this volume.
    pub(super) fn write_metadata(
        &mut self,
        volume: Option<VolumeId>,
        change: impl FnOnce(&mut Transaction) -> Result<(), Error>,
    ) -> Result<(), Error> {
        let written = self.pending.written;
        let mut transaction = Transaction::after(&self.view);
        let changed_all = guarded(|| {
            change(&mut transaction)?;
            let Some(volume) = volume else { return Ok(()) };
            for extent in new_extents(&self.view, volume) {
                transaction.insert_extent(extent)?;
            }
            transaction.change_usage(volume, |usage| usage.written += written)
        });
        changed_all.map_err(Error::into_failed)?;
        transaction.settle();
        let rows = changed(&transaction.view, &Table::METADATA);
        let rows: Vec<_> = rows.filter(|row| !is_of_a_volume(row)).collect();
        self.metadata.ledger.commit_sequence = self.view.version;
        self.metadata.write(&rows)?;
        // Readers of the old memtable never see the transaction: their version is older.
        transaction.keep();
        self.view.memtable = Arc::default();
        self.view.metadata = self.metadata.snapshot();
        self.pending = Pending::default();
        if let Some(active) = &mut self.active {
            active.written += written;
        }
        // It may have shown dead rows, or filled the disk.
        self.backend.set_reclaims(true);
        Ok(())
    }

    /// Makes a checkpoint and closes the volume in a role for good, if there is one.
    pub(super) fn seal(&mut self, role: Role) -> Result<(), Error> {
        if self.open(role).is_none() {
            return Ok(());
        }
        match role {
            Role::Cold => self.checkpoint()?,
            Role::Active => match self.active.as_ref().map_or(Ok(()), |it| self.flush(it)) {
                Err(error) if error.spares_others() => return self.give_up(role, &error),
                flushed => flushed?,
            },
        }
        self.without_readers(role, |_, open| open.database.close())
    }

    /// Seals a volume in which a write came upon damage. The next write makes a new one.
    pub(super) fn give_up(&mut self, role: Role, damage: &Error) -> Result<(), Error> {
        if role == Role::Cold {
            self.checkpoint()?;
        }
        self.without_readers(role, |engine, open| {
            let id = open.id;
            tracing::error!(volume = %id, error = %damage, "a volume is damaged: writes go to a new one");
            // redb refuses everything after an error, until it has repaired the file.
            drop(open);
            engine.finish(&engine.reopen(role, id)?)
        })
    }

    /// Goes on if damage kept a volume from being closed in order. Returns where the rows of the memtable are: if they
    /// were not written, the volume may have truncated ones under their keys.
    pub(super) fn survive(
        &mut self,
        role: Role,
        id: VolumeId,
        closed: Result<(), Error>,
    ) -> Result<VolumeId, Error> {
        match closed {
            Err(error) if error.is_corrupt() => {
                tracing::error!(volume = %id, %error, "a damaged volume cannot be repaired: its records cannot be read");
                // Who has rows in a cold volume is found out when they are read.
                let places = self.dirty.iter().filter(|_| role == Role::Active);
                self.suspects.extend(places.map(|it| (*it, error.clone())));
                Ok(VolumeId::NONE)
            }
            closed => closed.map(|()| id).map_err(Error::into_failed),
        }
    }

    /// Runs `close` on the volume in a role while nobody reads, and notes that it is sealed.
    fn without_readers(
        &mut self,
        role: Role,
        close: impl FnOnce(&Self, Open) -> Result<(), Error>,
    ) -> Result<(), Error> {
        let Some(open) = self.open(role).take() else {
            return Ok(());
        };
        let (id, backend) = (open.id, self.backend.clone());
        let _gate = backend.gate.writing();
        backend.view.locked().take();
        (self.view.active, self.view.cold) = (None, None);
        let closed = close(self, open);
        let flushed_to = self.survive(role, id, closed)?;
        self.note_sealed(role, id, flushed_to, |_| Ok(()))
    }

    /// Ends the checkpoint that seals a closed volume.
    pub(super) fn note_sealed(
        &mut self,
        role: Role,
        id: VolumeId,
        flushed_to: VolumeId,
        change: impl FnOnce(&mut Transaction) -> Result<(), Error>,
    ) -> Result<(), Error> {
        let size = self.backend.databases.size(&id.file());
        *self.metadata.ledger.open(role) = None;
        let (flushed_to, clean) = match role {
            Role::Active => (Some(flushed_to), std::mem::take(&mut self.dirty)),
            Role::Cold => Default::default(),
        };
        self.write_metadata(flushed_to, |transaction| {
            for place in clean {
                transaction.delete(Table::Dirty, &keys::place(place));
            }
            transaction.change_usage(id, |usage| usage.size = size)?;
            change(transaction)
        })?;
        self.publish()?;
        self.survey().map(drop)
    }

    /// Opens a volume that was not closed in order, and repairs it.
    pub(super) fn reopen(&self, role: Role, id: VolumeId) -> Result<Open, Error> {
        let databases = &self.backend.databases;
        let file = databases.directory.open(&id.file());
        let file = file.map_err(|error| Error::unopened(&id.file(), &error))?;
        Ok(Open {
            id,
            database: databases.open(file, self.cache_of(role))?,
            written: 0,
        })
    }

    /// Writes the rows of logs in the memtable to a volume that was opened again, and closes it.
    pub(super) fn finish(&self, open: &Open) -> Result<(), Error> {
        self.flush(open)?;
        open.database.close()
    }
}

/// The rows of these tables that the memtable has, ascending within each.
fn changed<'v>(view: &'v View, tables: &'v [Table]) -> impl Iterator<Item = Change> + 'v {
    tables.iter().flat_map(|table| {
        let rows = view.memtable.table(view.version, *table).into_iter();
        rows.map(|(key, value)| (*table, key, value))
    })
}

/// An extent for the rows of each log in the memtable.
fn new_extents(view: &View, volume: VolumeId) -> Vec<Extent> {
    let mut found: Vec<Extent> = Vec::new();
    for (table, key, value) in changed(view, &[Table::Heads, Table::Offsets]) {
        let (Some(place), Some(at), Some(value)) =
            (table.place_in_volumes(&key), keys::second(&key), value)
        else {
            continue;
        };
        let index = extents::index_of(table, &key, &value).unwrap_or_default();
        let row = Extent::of_row(table, place, volume, (at, index), weight(table, &value));
        match found.last_mut() {
            Some(last) if (last.table, last.place) == (table, place) => *last = last.joined(row),
            _ => found.push(row),
        }
    }
    found
}
