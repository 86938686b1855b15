//! Remembers the offsets of recent publishes, for a home that has lost the answer. Atomicity does not depend on it.

use std::collections::BTreeMap;

use kelda_proto::internal::v1::{StageRow, TransactionId, stage_row};

use super::{RECEIPTS_MAX, StepOutcome, delete};
use crate::partition::{idempotency::Row, offset};

/// In `StagingState.clock_ms`, which hardly moves during an outage.
const KEPT_MS: i64 = 2 * 60 * 1000;

#[derive(Clone, Copy, Debug, PartialEq)]
struct Receipt {
    transaction: TransactionId,
    time_ms: i64,
    stored: stage_row::Receipt,
}

/// By home, and then by the number of the stage.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Receipts(BTreeMap<u32, BTreeMap<u64, Receipt>>);

impl Receipts {
    pub(super) fn len(&self) -> usize {
        self.0.values().map(BTreeMap::len).sum()
    }

    pub(super) fn rows(&self) -> impl Iterator<Item = StageRow> {
        self.0.values().flatten().map(|(number, it)| StageRow {
            number: *number,
            transaction: Some(it.transaction),
            time_ms: it.time_ms,
            receipt: Some(it.stored),
            ..StageRow::default()
        })
    }

    pub(super) fn insert(&mut self, row: &StageRow) {
        let receipt = Receipt {
            transaction: row.transaction.unwrap_or_default(),
            time_ms: row.time_ms,
            stored: row.receipt.unwrap_or_default(),
        };
        let of_home = self.0.entry(receipt.transaction.home).or_default();
        of_home.insert(row.number, receipt);
    }

    /// The outcome of a publish whose stage is not open.
    pub(super) fn answer(&self, id: TransactionId, number: u64) -> StepOutcome {
        match self.0.get(&id.home).and_then(|it| it.get(&number)) {
            Some(receipt) if receipt.transaction == id => StepOutcome::Published {
                base_offset: offset(receipt.stored.base_offset),
                append_time_ms: receipt.time_ms,
                is_repeat: true,
            },
            _ => StepOutcome::Absent,
        }
    }

    /// Forgets the old ones, and those beyond the limit.
    pub(super) fn expire(&mut self, clock_ms: i64, rows: &mut Vec<Row>) {
        for of_home in self.0.values_mut() {
            while let Some(first) = of_home.first_entry()
                && clock_ms.saturating_sub(first.get().stored.clock_ms) > KEPT_MS
            {
                rows.push(delete(first.remove_entry().0));
            }
        }
        for _ in RECEIPTS_MAX..self.len() {
            // Busy homes must not push out the receipts of one that is electing a leader.
            let busiest = self.0.values_mut().max_by_key(|it| it.len());
            let oldest = busiest.and_then(BTreeMap::pop_first);
            rows.extend(oldest.map(|(number, _)| delete(number)));
        }
        self.0.retain(|_, it| !it.is_empty());
    }
}
