//! The tables in redb. Nothing outside of this module and `storage/open.rs` names the library.

mod file;
mod transactions;

use std::io;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, RwLock};
use std::time::Duration;

use redb::{
    CommitError, Database, DatabaseError, Durability, ReadableDatabase, StorageBackend as _,
    StorageError, TableDefinition, TableError, TableHandle, TransactionError,
};

use super::census::Census;
use super::{Backend, Read, Write};
use crate::storage::keys::{AGE_KEY, CENSUS_KEY, OCCUPIED_KEY, Table};
use crate::{
    storage::{Error, Statistics},
    types::lock::{Locked as _, Shared as _},
};
use file::reading;
pub(in crate::storage) use file::{DatabaseFile, guarded};
use transactions::{Changes, Snapshot};

type Definition = TableDefinition<'static, &'static [u8], &'static [u8]>;

const fn definition(table: Table) -> Definition {
    TableDefinition::new(table.name())
}

/// Opens the database in a file.
type Open = Box<dyn Fn(DatabaseFile) -> Result<Database, DatabaseError> + Send + Sync>;

/// A redb database.
pub(in crate::storage) struct Redb {
    /// `None` once closed.
    database: RwLock<Option<Database>>,
    file: DatabaseFile,
    open: Open,
    /// See [`Backend::occupied_bytes`]. A row of its own keeps it, too.
    occupied: AtomicU64,
    /// As the row of its own has it.
    census: Mutex<Census>,
    /// See [`Backend::age`]. A row of its own keeps it, too.
    age: AtomicU64,
}

impl Redb {
    /// Opens the database in `file`, now and whenever what redb has in memory of it is of no use any more.
    pub(in crate::storage) fn open(file: DatabaseFile, open: Open) -> Result<Redb, DatabaseError> {
        Ok(Redb {
            database: RwLock::new(Some(open(file.clone())?)),
            file,
            open,
            occupied: AtomicU64::new(0),
            census: Mutex::default(),
            age: AtomicU64::new(0),
        })
    }

    /// Begins anew with what was committed last, if redb refuses everything because of a read.
    fn reopen(&self) -> Result<(), Error> {
        // Waits for the reads under way, all of which are short.
        let mut database = self.database.writing();
        if !self.file.is_refused() {
            // Somebody else was faster.
            return Ok(());
        }
        let old = database.take().ok_or(Error::Closed)?;
        // Whatever it says: nothing of it is needed, and its lock of the file is gone.
        let _ = guarded(|| {
            drop(old);
            Ok(())
        });
        self.file.begin();
        let opened =
            guarded(|| (self.open)(self.file.clone()).map_err(|error| Error::damaged(&error)));
        *database = Some(opened.map_err(Error::into_failed)?);
        Ok(())
    }

    /// Goes on counting transactions where the row that counts them stands.
    pub(in crate::storage) fn resume_age(&self) -> Result<(), Error> {
        self.read(&mut |view| {
            let row = super::get(view, Table::Format, AGE_KEY)?;
            let age = row.and_then(|row| row.try_into().ok());
            let age =
                age.ok_or_else(|| Error::damaged("the number of its transactions is missing"))?;
            self.age.store(u64::from_be_bytes(age), Ordering::Release);
            Ok(())
        })
    }

    /// Checks the rows that say which groups there are against the row that counts them.
    pub(in crate::storage) fn resume_census(&self) -> Result<(), Error> {
        self.read(&mut |view| {
            let found = Census::take(view)?;
            let row = super::get(view, Table::Format, CENSUS_KEY)?;
            found.check(row.as_deref())?;
            *self.census.locked() = found;
            Ok(())
        })
    }

    /// Takes up the account of an existing database from the row that kept it. Without one nothing counts as free.
    pub(in crate::storage) fn resume_account(&self, row: Option<Vec<u8>>) {
        let bytes = row.and_then(|row| row.try_into().ok());
        let occupied = bytes.map_or(u64::MAX, u64::from_be_bytes);
        self.occupied.store(occupied, Ordering::Relaxed);
    }

    /// Whether nothing was ever written.
    pub(in crate::storage) fn is_new(&self) -> Result<bool, Error> {
        self.tables().map(|tables| tables.is_empty())
    }

    /// Whether `table` was made.
    pub(in crate::storage) fn has_table(&self, table: Table) -> Result<bool, Error> {
        let tables = self.tables()?;
        Ok(tables.iter().any(|name| name == table.name()))
    }

    fn tables(&self) -> Result<Vec<String>, Error> {
        reading(|| {
            let guard = self.database.reading();
            let database = guard.as_ref().ok_or(Error::Closed)?;
            let transaction = database.begin_read().map_err(transaction_error)?;
            let tables = transaction.list_tables().map_err(storage_error)?;
            Ok(tables.map(|table| table.name().to_owned()).collect())
        })
    }
}

#[cfg(test)]
impl Redb {
    /// Bytes of the pages that redb has in use. Walks every tree.
    pub(in crate::storage) fn allocated_bytes(&self) -> u64 {
        let guard = self.database.read().unwrap();
        let transaction = guard.as_ref().unwrap().begin_write().unwrap();
        let stats = transaction.stats().unwrap();
        transaction.abort().unwrap();
        stats.allocated_pages() * stats.page_size() as u64
    }
}

impl Redb {
    /// Makes a transaction. `begun` says whether its commit was.
    fn transact(
        &self,
        work: &mut dyn FnMut(&mut dyn Write) -> Result<(), Error>,
        begun: &mut bool,
    ) -> Result<(), Error> {
        let guard = self.database.reading();
        let database = guard.as_ref().ok_or(Error::Closed)?;
        let mut transaction = database.begin_write().map_err(transaction_error)?;
        transaction
            .set_durability(Durability::Immediate)
            .map_err(|error| Error::damaged(&error))?;
        // Opens in milliseconds after a crash, instead of walking the whole file.
        transaction.set_quick_repair(true);
        let census = *self.census.locked();
        let mut changes = Changes::new(&transaction, census);
        work(&mut changes)?;
        let before = self.occupied.load(Ordering::Relaxed);
        let occupied = changes.account.after(before);
        changes.put(Table::Format, OCCUPIED_KEY, &[&occupied.to_be_bytes()])?;
        let census = changes.census;
        changes.put(Table::Format, CENSUS_KEY, &[&census.encode()])?;
        let age = self.age.load(Ordering::Acquire).saturating_add(1);
        changes.put(Table::Format, AGE_KEY, &[&age.to_be_bytes()])?;
        drop(changes);
        *begun = true;
        transaction.commit().map_err(|error| match error {
            CommitError::Storage(error) => storage_error(error),
            other => Error::damaged(&other),
        })?;
        self.occupied.store(occupied, Ordering::Relaxed);
        *self.census.locked() = census;
        self.age.store(age, Ordering::Release);
        Ok(())
    }
}

impl Backend for Redb {
    fn read(&self, work: &mut dyn FnMut(&dyn Read) -> Result<(), Error>) -> Result<(), Error> {
        loop {
            let result = reading(|| {
                let guard = self.database.reading();
                let database = guard.as_ref().ok_or(Error::Closed)?;
                let transaction = database.begin_read().map_err(transaction_error)?;
                work(&Snapshot { transaction })
            });
            match result {
                Err(error) if self.file.has_failed() => return Err(error.into_failed()),
                // The writer came upon a block that cannot be read: this read may have nothing to do with it.
                Err(_) if self.file.is_refused() => self.reopen()?,
                result => return result,
            }
        }
    }

    fn write(
        &self,
        work: &mut dyn FnMut(&mut dyn Write) -> Result<(), Error>,
    ) -> Result<(), Error> {
        let mut begun = false;
        let Err(error) = guarded(|| self.transact(work, &mut begun)) else {
            return Ok(());
        };
        if begun || self.file.has_failed() {
            return Err(error.into_failed());
        }
        if matches!(error, Error::Damaged(_)) {
            // Perhaps a panic, which leaves a transaction half done.
            self.file.refuse();
        }
        self.reopen()?;
        Err(error)
    }

    fn age(&self) -> u64 {
        self.age.load(Ordering::Acquire)
    }

    fn occupied_bytes(&self) -> u64 {
        self.occupied.load(Ordering::Relaxed)
    }

    fn take_sync_time(&self) -> Duration {
        self.file.take_sync_time()
    }

    fn statistics(&self) -> Option<Statistics> {
        // A scrape does not wait while the database is opened again.
        let cache = self.database.try_read().ok()?.as_ref()?.cache_stats();
        Some(Statistics {
            file_bytes: self.file.len().ok()?,
            cache_hits: cache.read_hits(),
            cache_misses: cache.read_misses(),
        })
    }

    fn close(&self) -> Result<(), Error> {
        guarded(|| {
            let mut guard = self.database.writing();
            let database = guard.take().ok_or(Error::Closed)?;
            database.close().map_err(|error| Error::damaged(&error))
        })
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
