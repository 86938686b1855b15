//! Which rows there have to be beside the logs: their number, and the combined checksum of their keys.
//!
//! redb does not verify its pages when it reads them. A flipped bit in a key, or in the tree above it, can hide the rows
//! of a group, which then looks as if it had never been there: its log would begin anew. So each transaction keeps this
//! census, and opening compares it with what is found.

use std::ops::ControlFlow;

use super::{Order, Read, get};
use crate::Error;
use crate::keys::{KEYS_END, Table};
use crate::rows;

/// Number and combined checksum of the keys of [`Table::Meta`], which tells which groups there are.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Census {
    rows: u64,
    combined: u32,
}

impl Census {
    /// Counts a row that was put.
    pub(super) fn add(&mut self, table: Table, key: &[u8]) {
        if let Some(mark) = mark(table, key) {
            self.rows = self.rows.wrapping_add(1);
            self.combined ^= mark;
        }
    }

    /// Counts a row that was deleted or replaced.
    pub(super) fn remove(&mut self, table: Table, key: &[u8]) {
        if let Some(mark) = mark(table, key) {
            self.rows = self.rows.wrapping_sub(1);
            self.combined ^= mark;
        }
    }

    /// Counts what is there.
    ///
    /// # Errors
    /// If a row is not where its key says.
    pub(super) fn take(view: &dyn Read, tables: &[Table]) -> Result<Self, Error> {
        let mut census = Self::default();
        for &table in tables {
            let mut found = Vec::new();
            view.scan(table, &[], &KEYS_END, Order::Ascending, &mut |key, _| {
                census.add(table, key);
                found.push(key.to_vec());
                ControlFlow::Continue(())
            })?;
            for key in found {
                if get(view, table, &key)?.is_none() {
                    return Err(Error::damaged("a row is not where its key says"));
                }
            }
        }
        Ok(census)
    }

    /// Checks that what is there is what has to be there, as `row` has it. Every transaction writes the row, the first
    /// one too, so a database without it has lost it.
    pub(super) fn check(self, row: Option<&[u8]>) -> Result<(), Error> {
        match row {
            Some(row) if *row == self.encode() => Ok(()),
            Some(_) => Err(Error::damaged(
                "rows that say which Raft groups there are have gone or changed",
            )),
            None => Err(Error::damaged(
                "the row that says how many Raft groups there are has gone",
            )),
        }
    }

    pub(super) fn encode(self) -> [u8; 12] {
        rows::Digest {
            rows: self.rows,
            combined: self.combined,
        }
        .encode()
    }
}

/// What a row counts for. Its value has a checksum of its own, and changes with every commit.
fn mark(table: Table, key: &[u8]) -> Option<u32> {
    matches!(table, Table::Meta | Table::Dirty)
        .then(|| u32::from_be_bytes(rows::seal(table, key, &[])))
}
