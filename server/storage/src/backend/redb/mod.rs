//! One redb file.

mod compact;
mod file;
pub(super) mod leaf;
mod transactions;

use std::io;
use std::sync::{Arc, Mutex, RwLock, Weak};

use kelda_types::lock::{Locked as _, Shared as _};
use redb::{
    Builder, CommitError, DatabaseError, ReadOnlyDatabase, ReadableDatabase, StorageError,
    TableDefinition, TableError, TransactionError,
};

use crate::directory::{Directory, File, Overlay, PAGE_BYTES, RandomAccess as _};
use crate::keys::Table;
use crate::reserve::Reserve;
use crate::{Config, Error};
pub(super) use file::DatabaseFile;
pub use file::RedbFile;
pub(crate) use file::{guarded, take_sync_time};
pub(super) use transactions::{Changes, Snapshot};

type Definition = TableDefinition<'static, &'static [u8], &'static [u8]>;

const fn definition(table: Table) -> Definition {
    TableDefinition::new(table.name())
}

/// How to commit, and with that what a start after a crash has to do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Commit {
    /// One sync at any size. The start verifies the whole file; if this commit is damaged, it goes back to the one before.
    OnePhase,
    /// Two syncs, and some 140 KB for each GiB of the file. The start has nothing to do.
    QuickRepair,
}

/// When opening a database verifies all its pages.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Verify {
    /// If its last [`Commit`] asks for that.
    AfterCrash,
    Always,
}

enum Handle {
    Writable(redb::Database),
    ReadOnly(ReadOnlyDatabase),
}

impl Handle {
    fn readable(&self) -> &dyn ReadableDatabase {
        match self {
            Handle::Writable(database) => database,
            Handle::ReadOnly(database) => database,
        }
    }
}

/// `None` once closed.
type Slot = RwLock<Option<Handle>>;

/// Opens the databases of a directory, and counts over all of them.
pub(super) struct Databases {
    pub(super) directory: Arc<dyn Directory>,
    pub(super) reserve: Arc<Reserve>,
    caches: Arc<Mutex<Caches>>,
}

#[derive(Default)]
struct Caches {
    open: Vec<Weak<Slot>>,
    /// Hits and misses of those that are closed.
    closed: (u64, u64),
}

fn add_reads((hits, misses): (u64, u64), handle: &Handle) -> (u64, u64) {
    let cache = handle.readable().cache_stats();
    (hits + cache.read_hits(), misses + cache.read_misses())
}

impl Databases {
    pub(super) fn new(directory: Arc<dyn Directory>, config: &Config) -> Self {
        Self {
            reserve: Arc::new(Reserve::new(directory.clone(), config)),
            directory,
            caches: Arc::default(),
        }
    }

    /// Makes a file.
    pub(super) fn create(&self, name: &str) -> Result<File, Error> {
        let file = self.reserve.write(0, || self.directory.create(name));
        file.map_err(|error| Error::uncreated(name, &error))
    }

    /// Makes a file or empties it. It is not deleted, since a start refuses to do without it.
    pub(super) fn empty(&self, name: &str) -> Result<File, Error> {
        let file = self.directory.open(name).and_then(|file| {
            file.set_len(0)?;
            file.sync_data().map(|()| file)
        });
        match file {
            Err(error) if error.kind() == io::ErrorKind::NotFound => self.create(name),
            file => file.map_err(|error| Error::uncreated(name, &error)),
        }
    }

    pub(super) fn wrap(&self, file: File) -> DatabaseFile {
        DatabaseFile::new(file, self.reserve.clone())
    }

    /// Makes a database in an empty file.
    pub(super) fn open(&self, file: File, cache_bytes: usize) -> Result<Database, Error> {
        self.open_writable(file, cache_bytes, Verify::AfterCrash)
    }

    /// Opens the database in a file, and repairs it if need be.
    pub(super) fn open_existing(
        &self,
        file: &Overlay,
        cache_bytes: usize,
        verify: Verify,
    ) -> Result<Database, Error> {
        match file.len().map_err(Error::unreadable)? {
            0 => Err(Error::damaged("it is empty")),
            _ => self.open_writable(Box::new(file.clone()), cache_bytes, verify),
        }
    }

    fn open_writable(
        &self,
        file: File,
        cache_bytes: usize,
        verify: Verify,
    ) -> Result<Database, Error> {
        self.open_with(file, |file| {
            let opened = Builder::new()
                .set_cache_size(cache_bytes)
                .set_check_integrity_on_open(verify == Verify::Always)
                .create_with_backend(RedbFile(file));
            opened.map(Handle::Writable).map_err(database_error)
        })
    }

    /// Opens a database that was closed in order.
    pub(super) fn open_read_only(&self, file: File, cache_bytes: usize) -> Result<Database, Error> {
        self.open_with(file, |file| {
            let opened = Builder::new()
                .set_cache_size(cache_bytes)
                .open_read_only_with_backend(RedbFile(file));
            opened.map(Handle::ReadOnly).map_err(database_error)
        })
    }

    fn open_with(
        &self,
        file: File,
        open: impl FnOnce(DatabaseFile) -> Result<Handle, Error>,
    ) -> Result<Database, Error> {
        let file = self.wrap(file);
        let handle = guarded(|| open(file.clone())).map_err(|error| file.judge(error))?;
        let slot = Arc::new(RwLock::new(Some(handle)));
        let mut caches = self.caches.locked();
        caches.open.retain(|slot| slot.strong_count() > 0);
        caches.open.push(Arc::downgrade(&slot));
        Ok(Database {
            snapshot: Mutex::default(),
            slot,
            file,
            caches: self.caches.clone(),
        })
    }

    /// Bytes of the disk that a file takes; 0 if the disk does not say.
    pub(super) fn size(&self, name: &str) -> u64 {
        self.directory.size(name).unwrap_or_default()
    }

    /// Reads of pages that were in a cache, and of those that were not.
    pub(super) fn cache_reads(&self) -> (u64, u64) {
        let caches = self.caches.locked();
        let open = caches.open.iter().filter_map(Weak::upgrade);
        open.fold(caches.closed, |sum, slot| {
            slot.reading().iter().fold(sum, add_reads)
        })
    }
}

/// A redb database. Dropping it closes it, whatever comes of that.
pub(super) struct Database {
    /// As of the last commit, once somebody has asked. Beginning a snapshot reads the file, and so may fail.
    snapshot: Mutex<Option<Arc<Snapshot>>>,
    slot: Arc<Slot>,
    file: DatabaseFile,
    caches: Arc<Mutex<Caches>>,
}

impl Database {
    /// What is committed now.
    pub(super) fn snapshot(&self) -> Result<Arc<Snapshot>, Error> {
        let mut snapshot = self.snapshot.locked();
        if let Some(snapshot) = &*snapshot {
            return Ok(snapshot.clone());
        }
        let transaction = self.file.reading(|| {
            let slot = self.slot.reading();
            let handle = slot.as_ref().ok_or(Error::Closed)?;
            handle.readable().begin_read().map_err(transaction_error)
        })?;
        Ok(snapshot
            .insert(Arc::new(Snapshot::new(transaction, self.file.clone())))
            .clone())
    }

    /// Runs `work` in a transaction and makes it durable.
    ///
    /// # Errors
    /// After [`Error::Failed`] a write or a sync has failed. After any error the database takes no more transactions.
    pub(super) fn write(
        &self,
        commit: Commit,
        work: impl FnOnce(&mut Changes<'_>) -> Result<(), Error>,
    ) -> Result<(), Error> {
        let slot = self.slot.reading();
        let Some(Handle::Writable(database)) = slot.as_ref() else {
            return Err(Error::Closed);
        };
        let prepared = guarded(|| {
            let mut transaction = database.begin_write().map_err(transaction_error)?;

            transaction.set_quick_repair(commit == Commit::QuickRepair);
            work(&mut Changes::new(&transaction))?;
            Ok(transaction)
        });
        let transaction = prepared.map_err(|error| self.file.judge(error))?;
        self.snapshot.locked().take();
        let committed = guarded(|| {
            transaction.commit().map_err(|error| match error {
                CommitError::Storage(error) => storage_error(error),
                other => Error::damaged(&other),
            })
        });
        committed.map_err(|error| self.file.judge(error))
    }

    /// Whether `other` has the header of this database, with its label and its last commit.
    pub(super) fn is_in(&self, other: &File) -> bool {
        let [mut own, mut others] = [[0; PAGE_BYTES]; 2];
        self.file.read(0, &mut own).is_ok() && other.read(0, &mut others).is_ok() && own == others
    }

    /// Memory of its cache.
    pub(super) fn cached_bytes(&self) -> usize {
        let slot = self.slot.reading();
        slot.as_ref()
            .map_or(0, |it| it.readable().cache_stats().used_bytes())
    }

    /// Writes to a place that redb leaves alone. The next commit makes it durable.
    pub(super) fn write_padding(&self, offset: u64, bytes: &[u8]) -> Result<(), Error> {
        self.file.write(offset, bytes).map_err(Error::failed)
    }

    /// Closes it, so that it opens at once the next time. Snapshots of it fail from here on.
    pub(super) fn close(&self) -> Result<(), Error> {
        self.snapshot.locked().take();
        let handle = {
            let mut caches = self.caches.locked();
            let handle = self.slot.writing().take().ok_or(Error::Closed)?;
            caches.closed = add_reads(caches.closed, &handle);
            handle
        };
        let closed = guarded(|| {
            let closed = match handle {
                Handle::Writable(database) => database.close(),
                Handle::ReadOnly(database) => database.close(),
            };
            closed.map_err(database_error)
        });
        closed.map_err(|error| self.file.judge(error))
    }
}

impl Drop for Database {
    fn drop(&mut self) {
        let _ = self.close();
    }
}

fn database_error(error: DatabaseError) -> Error {
    match error {
        DatabaseError::Storage(error) => storage_error(error),
        other => Error::damaged(&other),
    }
}

fn transaction_error(error: TransactionError) -> Error {
    match error {
        TransactionError::Storage(error) => storage_error(error),
        other => Error::damaged(&other),
    }
}

fn table_error(error: TableError) -> Error {
    match error {
        TableError::Storage(error) => storage_error(error),
        other => Error::damaged(&other),
    }
}

fn storage_error(error: StorageError) -> Error {
    match error {
        StorageError::Io(error) => Error::unreadable(error),
        error @ StorageError::PreviousIo => Error::unreadable(io::Error::other(error.to_string())),
        StorageError::DatabaseClosed => Error::Closed,
        other => Error::damaged(&other),
    }
}

#[cfg(test)]
mod tests;
