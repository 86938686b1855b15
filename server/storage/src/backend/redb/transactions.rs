//! redb's transactions as views of the tables.

use std::ops::{Bound, ControlFlow};
use std::sync::OnceLock;

use bytes::Bytes;
use redb::{
    CursorError, ReadOnlyTable, ReadTransaction, ReadableTable, TableDefinition, TableHandle as _,
    WriteTransaction,
};

use super::{DatabaseFile, definition, storage_error, table_error};
use crate::Error;
use crate::backend::transaction::LogRow;
use crate::backend::{Order, Read, Row, Visit};
use crate::directory::PAGE_BYTES;
use crate::keys::{Place, Table};

/// A cursor builds the branches above its rows anew, once. That pays for rows that would split a leaf anyway.
const CURSOR_BYTES_MIN: usize = PAGE_BYTES / 2;

type ReadTable = ReadOnlyTable<&'static [u8], &'static [u8]>;

/// What was committed when it began.
pub(in crate::backend) struct Snapshot {
    /// Those that were read: opening one is not free.
    tables: [OnceLock<ReadTable>; Table::COUNT],
    transaction: ReadTransaction,
    file: DatabaseFile,
}

impl Snapshot {
    pub(super) fn new(transaction: ReadTransaction, file: DatabaseFile) -> Self {
        Self {
            tables: Default::default(),
            transaction,
            file,
        }
    }

    /// Names of the tables that were made.
    pub(in crate::backend) fn tables(&self) -> Result<Vec<String>, Error> {
        self.file.reading(|| {
            let tables = self.transaction.list_tables().map_err(storage_error)?;
            Ok(tables.map(|table| table.name().to_owned()).collect())
        })
    }

    /// All rows of a table that only an older format has.
    pub(in crate::backend) fn rows_of(&self, name: &str) -> Result<Vec<Row>, Error> {
        self.file.reading(|| {
            let table = self.transaction.open_table(TableDefinition::new(name));
            let table: ReadTable = table.map_err(table_error)?;
            let rows = table.iter().map_err(storage_error)?.map(|row| {
                let (key, value) = row.map_err(storage_error)?;
                Ok((key.value().to_vec(), value.value().to_vec()))
            });
            rows.collect()
        })
    }

    fn open(&self, table: Table) -> Result<&ReadTable, Error> {
        let slot = &self.tables[table as usize];
        if let Some(open) = slot.get() {
            return Ok(open);
        }
        let open = self.transaction.open_table(definition(table));
        let open = open.map_err(table_error)?;
        Ok(slot.get_or_init(|| open))
    }
}

impl Read for Snapshot {
    fn get(&self, table: Table, key: &[u8], visit: &mut dyn FnMut(&[u8])) -> Result<bool, Error> {
        // Each by itself: what was read before it is as good as ever.
        self.file.reading(|| {
            let value = ReadableTable::get(self.open(table)?, key).map_err(storage_error)?;
            Ok(value.map(|value| visit(value.value())).is_some())
        })
    }

    fn scan(
        &self,
        table: Table,
        from: &[u8],
        to: &[u8],
        order: Order,
        visit: &mut Visit<'_>,
    ) -> Result<(), Error> {
        // An empty or turned range panics in redb.
        if from >= to {
            return Ok(());
        }
        self.file.reading(|| {
            let rows = ReadableTable::range(self.open(table)?, from..to);
            let mut rows = rows.map_err(storage_error)?;
            loop {
                let row = match order {
                    Order::Ascending => rows.next(),
                    Order::Descending => rows.next_back(),
                };
                let Some(row) = row else { return Ok(()) };
                let (key, value) = row.map_err(storage_error)?;
                if let ControlFlow::Break(()) = visit(key.value(), value.value()) {
                    return Ok(());
                }
            }
        })
    }
}

type WriteTable<'t> = redb::Table<'t, &'static [u8], &'static [u8]>;

/// A write transaction with the tables it has touched.
pub(in crate::backend) struct Changes<'t> {
    transaction: &'t WriteTransaction,
    tables: [Option<WriteTable<'t>>; Table::COUNT],
    /// Where values of several pieces are joined. redb's `insert_reserve` fills the place with zeros twice before it
    /// hands it out; joining in memory that stays in the processor's cache is cheaper.
    joined: Vec<u8>,
    /// Bytes by which rows have shrunk, or that deleted rows had.
    pub(in crate::backend) freed_bytes: u64,
}

impl<'t> Changes<'t> {
    pub(super) fn new(transaction: &'t WriteTransaction) -> Changes<'t> {
        Changes {
            transaction,
            tables: Default::default(),
            joined: Vec::new(),
            freed_bytes: 0,
        }
    }

    fn open(&mut self, table: Table) -> Result<&mut WriteTable<'t>, Error> {
        match &mut self.tables[table as usize] {
            Some(open) => Ok(open),
            slot => {
                let open = self.transaction.open_table(definition(table));
                Ok(slot.insert(open.map_err(table_error)?))
            }
        }
    }

    /// Makes a table, unless it is there.
    pub(in crate::backend) fn make(&mut self, table: Table) -> Result<(), Error> {
        self.open(table).map(drop)
    }

    /// Sets the row under `key`, or with `None` deletes it. Returns whether there was one.
    pub(in crate::backend) fn set(
        &mut self,
        table: Table,
        key: &[u8],
        value: Option<&[u8]>,
    ) -> Result<bool, Error> {
        let open = self.open(table)?;
        let old = match value {
            Some(value) => open.insert(key, value),
            None => open.remove(key),
        };
        let Some(old_bytes) = old.map_err(storage_error)?.map(|it| it.value().len()) else {
            return Ok(false);
        };
        let new_bytes = value.map_or(0, |it| key.len() + it.len());
        self.freed_bytes += (key.len() + old_bytes).saturating_sub(new_bytes) as u64;
        Ok(true)
    }

    /// Sets rows of logs. Those of each log are in order.
    pub(in crate::backend) fn put_all(&mut self, rows: &[LogRow]) -> Result<(), Error> {
        let log = |(table, key, _): &LogRow| (*table, Place::of_key(key));
        for run in rows.chunk_by(|one, next| log(one) == log(next)) {
            for (table, key, pieces) in &run[self.insert_sorted(run)?..] {
                self.put(*table, key, pieces)?;
            }
        }
        Ok(())
    }

    /// Inserts the first rows of one table with a cursor, and returns their number. It stops at a row in several pieces, and at
    /// one that replaces a row or lies behind one.
    fn insert_sorted(&mut self, rows: &[LogRow]) -> Result<usize, Error> {
        let bytes: usize = rows.iter().flat_map(|it| &it.2).map(Bytes::len).sum();
        // A chunk has a leaf of its own, and the cursor would copy it once more.
        let is_worth = |(table, ..): &&LogRow| *table != Table::Chunks && bytes >= CURSOR_BYTES_MIN;
        let Some((table, first, _)) = rows.first().filter(is_worth) else {
            return Ok(0);
        };
        let open = self.open(*table)?;
        let cursor = open.lower_bound_mut(Bound::Included(&first[..]));
        let (mut cursor, mut inserted) = (cursor.map_err(storage_error)?, 0);
        while let Some((_, key, pieces)) = rows.get(inserted)
            && let [value] = &pieces[..]
        {
            match cursor.insert_before(&key[..], &value[..]) {
                Ok(()) => inserted += 1,
                Err(CursorError::Storage(error)) => return Err(storage_error(error)),
                Err(_) => break,
            }
        }
        cursor.close().map_err(storage_error)?;
        Ok(inserted)
    }

    /// Sets the row under `key` to `pieces`, back to back.
    fn put(&mut self, table: Table, key: &[u8], pieces: &[Bytes]) -> Result<(), Error> {
        if let [one] = pieces {
            return self.set(table, key, Some(one)).map(drop);
        }
        let mut joined = std::mem::take(&mut self.joined);
        joined.clear();
        pieces
            .iter()
            .for_each(|piece| joined.extend_from_slice(piece));
        self.set(table, key, Some(&joined))?;
        self.joined = joined;
        Ok(())
    }
}
