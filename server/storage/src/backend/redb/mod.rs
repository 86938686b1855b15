//! One redb file. Nothing outside of this module and `storage/directory` names the library.

mod file;
mod transactions;

use std::io;
use std::sync::{Arc, Mutex, RwLock, Weak};
use std::time::Duration;

use kelda_types::lock::{Locked as _, Shared as _};
use redb::{
    Builder, CommitError, DatabaseError, ReadOnlyDatabase, ReadableDatabase, StorageError,
    TableDefinition, TableError, TransactionError,
};

use crate::Error;
use crate::directory::{Directory, File};
use crate::keys::Table;
pub(crate) use file::guarded;
use file::{DatabaseFile, reading};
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
    /// Two syncs. The start verifies the whole file, and fails if this commit is damaged.
    TwoPhase,
    /// Two syncs, and some 140 KB for each GiB of the file. The start has nothing to do.
    QuickRepair,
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
    pub(super) directory: Box<dyn Directory>,
    sync_time: Arc<Mutex<Duration>>,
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
    pub(super) fn new(directory: Box<dyn Directory>) -> Self {
        Self {
            directory,
            sync_time: Arc::default(),
            caches: Arc::default(),
        }
    }

    /// Opens the database in a file, repairing it if need be, or makes one in an empty file.
    pub(super) fn open(&self, file: File, cache_bytes: usize) -> Result<Database, Error> {
        self.open_with(file, |file| {
            let opened = Builder::new()
                .set_cache_size(cache_bytes)
                .create_with_backend(file);
            opened.map(Handle::Writable).map_err(database_error)
        })
    }

    /// Opens a database that was closed in order.
    pub(super) fn open_read_only(&self, name: &str, cache_bytes: usize) -> Result<Database, Error> {
        let file = self.directory.open_read_only(name);
        self.open_with(
            file.map_err(|error| Error::unopened(name, &error))?,
            |file| {
                let opened = Builder::new()
                    .set_cache_size(cache_bytes)
                    .open_read_only_with_backend(file);
                opened.map(Handle::ReadOnly).map_err(database_error)
            },
        )
        .map_err(|error| match error {
            Error::Damaged(detail) => Error::damaged(&format!("{name}: {detail}")),
            error => error,
        })
    }

    fn open_with(
        &self,
        file: File,
        open: impl FnOnce(DatabaseFile) -> Result<Handle, Error>,
    ) -> Result<Database, Error> {
        let file = DatabaseFile::new(file, self.sync_time.clone());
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

    /// Time spent in fsync since this was last asked.
    pub(super) fn take_sync_time(&self) -> Duration {
        std::mem::take(&mut *self.sync_time.locked())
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
        let transaction = reading(|| {
            let slot = self.slot.reading();
            let handle = slot.as_ref().ok_or(Error::Closed)?;
            handle.readable().begin_read().map_err(transaction_error)
        })?;
        Ok(snapshot
            .insert(Arc::new(Snapshot::new(transaction)))
            .clone())
    }

    /// Runs `work` in a transaction and makes it durable.
    ///
    /// # Errors
    /// After [`Error::Failed`] nothing may be assumed about what is on the disk. Any error in the commit itself is that. After
    /// another error nothing of the transaction is there, and the database has to be opened again.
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
            transaction.set_two_phase_commit(commit != Commit::OnePhase);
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
        committed.map_err(Error::into_failed)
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
        error @ DatabaseError::DatabaseAlreadyOpen => Error::Unavailable(Arc::new(io::Error::new(
            io::ErrorKind::ResourceBusy,
            error.to_string(),
        ))),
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
