//! The rows of a home. They have one name in its table, so that one write can change any of them.

use std::collections::BTreeMap;

use bytes::Bytes;
use kelda_proto::internal::v1::{TableRow, TableWrite, TransactionId};
use prost::Message as _;

use crate::table::{BYTES_MAX, FRAMING_BYTES, Table};

/// That name, which no consumer group can have.
pub const ROWS: &str = "~";
/// The first byte of the key of a decision.
pub const DECISIONS: u8 = b'd';
/// The first byte of the key of an outcome.
pub const OUTCOMES: u8 = b'k';
/// The first byte of the key of a published share.
pub const SHARES: u8 = b'p';
/// The first byte of the key of a schedule.
pub const SCHEDULES: u8 = b's';

/// The message in a row, by the first byte of its key.
pub(crate) const ROW_MESSAGES: [(u8, &str); 5] = [
    (DECISIONS, "StoredDecision"),
    (OUTCOMES, "StoredOutcome"),
    (SHARES, "StoredShare"),
    (SCHEDULES, "StoredSchedule"),
    (b'w', "StoredWriter"),
];

/// The key of a `StoredDecision`.
pub fn decision_key(id: TransactionId) -> Bytes {
    [vec![DECISIONS], id.encode_to_vec()].concat().into()
}

/// The key of a `StoredOutcome`, by the hash of its idempotency key.
pub fn outcome_key(hash: &[u8]) -> Bytes {
    [&[OUTCOMES], hash].concat().into()
}

/// A change of one row.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RowChange {
    key: Bytes,
    value: Option<Bytes>,
    expected: Option<Option<Bytes>>,
}

impl RowChange {
    /// Sets a row.
    pub fn put(key: impl Into<Bytes>, value: impl Into<Bytes>) -> Self {
        Self {
            value: Some(value.into()),
            ..Self::delete(key)
        }
    }

    /// Deletes a row.
    pub fn delete(key: impl Into<Bytes>) -> Self {
        Self {
            key: key.into(),
            value: None,
            expected: None,
        }
    }

    /// Only if the row has this value, or is absent.
    #[must_use]
    pub fn expecting(self, value: Option<Bytes>) -> Self {
        Self {
            expected: Some(value),
            ..self
        }
    }

    /// The key of its row.
    pub fn key(&self) -> &Bytes {
        &self.key
    }
}

/// Why changes were left out of a write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unwritten {
    /// A row does not have its expected value.
    Changed,
    /// The table would be too large.
    Full,
}

/// Joins the changes of many callers into the next write to a table. The refusal of one does not concern the others.
#[derive(Debug)]
pub struct Write<'a> {
    table: &'a Table,
    /// The rows of the writes that are under way.
    earlier: BTreeMap<Bytes, Option<Bytes>>,
    rows: BTreeMap<Bytes, Option<Bytes>>,
    /// Of the table after the write, at most.
    bytes: usize,
}

impl<'a> Write<'a> {
    /// No other write to the table may be under way.
    pub fn new(table: &'a Table) -> Self {
        let bytes = table.bytes().max(ROWS.len() + FRAMING_BYTES);
        Self {
            table,
            earlier: BTreeMap::new(),
            rows: BTreeMap::new(),
            bytes,
        }
    }

    /// A write behind others, whose rows come in their order. The table may have some of them already.
    pub fn behind<'r>(table: &'a Table, earlier: impl Iterator<Item = &'r TableRow>) -> Self {
        let mut write = Self::new(table);
        for TableRow { key, value } in earlier {
            write.bytes = resized(write.bytes, key, write.value(key), value.as_ref());
            write.earlier.insert(key.clone(), value.clone());
        }
        write
    }

    fn value(&self, key: &Bytes) -> Option<&Bytes> {
        let changed = self.rows.get(key).or_else(|| self.earlier.get(key));
        changed.map_or_else(|| self.table.rows(ROWS)?.get(key), Option::as_ref)
    }

    /// Adds all changes, each of another row, or none.
    pub fn add(&mut self, changes: Vec<RowChange>) -> Result<(), Unwritten> {
        let mut bytes = self.bytes;
        for RowChange {
            key,
            value,
            expected,
        } in &changes
        {
            let old = self.value(key);
            if expected.as_ref().is_some_and(|it| it.as_ref() != old) {
                return Err(Unwritten::Changed);
            }
            bytes = resized(bytes, key, old, value.as_ref());
        }
        if bytes > BYTES_MAX {
            return Err(Unwritten::Full);
        }
        self.bytes = bytes;
        self.rows
            .extend(changes.into_iter().map(|it| (it.key, it.value)));
        Ok(())
    }

    /// The command.
    pub fn finish(self) -> TableWrite {
        let rows = self
            .rows
            .into_iter()
            .map(|(key, value)| TableRow { key, value });
        TableWrite {
            group: ROWS.to_owned(),
            rows: rows.collect(),
        }
    }
}

/// The size of a table after one row has changed.
fn resized(bytes: usize, key: &[u8], old: Option<&Bytes>, new: Option<&Bytes>) -> usize {
    let size = |value: &Bytes| key.len() + value.len() + FRAMING_BYTES;
    (bytes + new.map_or(0, size)).saturating_sub(old.map_or(0, size))
}
