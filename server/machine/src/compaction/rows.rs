//! Finds the entry that holds an offset of the base.

use bytes::Bytes;
use kelda_proto::internal::v1::{CarryRow, compaction_state::Base};
use kelda_types::Offset;
use prost::Message as _;

use crate::partition::{Partition, idempotency::Row};

/// First byte of the key of their state rows. The key of a session is UTF-8, which never has it.
pub const ROW_PREFIX: &[u8] = &[0xfd];

/// The rows of one replica, in ascending order.
#[derive(Debug, Default, PartialEq)]
pub struct CarryRows {
    base: Vec<CarryRow>,
    pass: Vec<CarryRow>,
}

impl CarryRows {
    /// Takes over the rows that were stored with this state, in the order of their keys.
    pub fn restore(partition: &Partition, rows: Vec<CarryRow>) -> Self {
        let pass_from = partition.pass().map_or(u64::MAX, |it| it.first_index);
        let (base, pass) = rows.into_iter().partition(|it| it.index < pass_from);
        Self { base, pass }
    }

    /// Follows a command that the partition has just applied, and adds the rows to store or delete to `changes`.
    pub fn update(&mut self, partition: &Partition, new: Option<CarryRow>, changes: &mut Vec<Row>) {
        keep_if_of(partition.base(), &mut self.base, changes);
        if let Some(row) = new {
            changes.push((key(&row), Some(row.encode_to_vec().into())));
            self.pass.push(row);
            if partition.pass().is_none() {
                // After a pass, the old rows are gone by now. A restored carry extends them.
                self.base.extend(std::mem::take(&mut self.pass));
            }
        }
        keep_if_of(partition.pass(), &mut self.pass, changes);
    }

    /// Deletes all, since a snapshot replaces the log.
    pub fn clear(&mut self, changes: &mut Vec<Row>) {
        keep_if_of(None, &mut self.base, changes);
        keep_if_of(None, &mut self.pass, changes);
    }

    /// Those of the base. The first ones may be trimmed.
    pub fn base(&self) -> &[CarryRow] {
        &self.base
    }

    /// The carry of the base whose offsets include this one.
    pub fn find(&self, Offset(offset): Offset) -> Option<CarryRow> {
        let at = self.base.partition_point(|it| it.end_offset <= offset);
        let row = self.base.get(at).copied();
        row.filter(|it| it.start_offset <= offset)
    }
}

fn keep_if_of(base: Option<&Base>, rows: &mut Vec<CarryRow>, changes: &mut Vec<Row>) {
    let first_index = base.map_or(u64::MAX, |it| it.first_index);
    if rows.first().is_some_and(|it| it.index < first_index) {
        changes.extend(std::mem::take(rows).iter().map(|row| (key(row), None)));
    }
}

fn key(row: &CarryRow) -> Bytes {
    [ROW_PREFIX, &row.index.to_be_bytes()].concat().into()
}
