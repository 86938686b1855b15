//! The budget of a queue: the bytes that its unsettled records may take in the table.
//!
//! A queue may take no more than it leaves free. So one that fills its budget stops only itself, and the next finds space.

use std::collections::BTreeMap;

use super::{ConsumerGroup, Refusal, queue::At};
use crate::table;

/// From this size on, a table takes new consumer groups or partitions only for payers that have little in it. The rest is for those,
/// and for rows that grow, as by a lease.
pub(super) const TABLE_FULL_BYTES: usize = table::BYTES_MAX / 4 * 3;
/// Largest budget: more than 250,000 scheduled records with keys.
pub(super) const BUDGET_MAX: usize = table::BYTES_MAX / 4;
/// The budget in a full table.
pub(super) const BUDGET_MIN: usize = 4 << 10;
/// A record counts for this until its row is written.
const RECORD_BYTES: usize = 32;
/// Key and framing of a row.
const ROW_BYTES: usize = 37;

/// The size of a queue's rows, as they were written last.
#[derive(Clone, Debug, Default)]
pub(super) struct Usage {
    chunks: BTreeMap<At, usize>,
    bytes: usize,
    records: usize,
}

impl Usage {
    /// `None`: the row is deleted.
    pub(super) fn set_chunk(&mut self, first: At, value_bytes: Option<usize>) {
        self.bytes -= self.chunks.remove(&first).unwrap_or(0);
        if let Some(bytes) = value_bytes.map(|it| it + ROW_BYTES) {
            self.chunks.insert(first, bytes);
            self.bytes += bytes;
        }
    }

    pub(super) fn set_written_records(&mut self, records: usize) {
        self.records = records;
    }
}

impl ConsumerGroup {
    pub(super) fn is_table_full(&self) -> bool {
        self.table_bytes >= TABLE_FULL_BYTES
    }

    fn budget(&self) -> usize {
        self.budget_for(self.usage.bytes + self.queue.cooldowns.size_bytes())
    }

    pub(super) fn budget_for(&self, own_bytes: usize) -> usize {
        let of_others = self.table_bytes.saturating_sub(own_bytes);
        (TABLE_FULL_BYTES.saturating_sub(of_others) / 2).clamp(BUDGET_MIN, BUDGET_MAX)
    }

    pub(super) fn is_budget_full(&self) -> bool {
        let unwritten = self.queue.len().saturating_sub(self.usage.records);
        let (budget, cooling) = (self.budget(), self.queue.cooldowns.size_bytes());
        // Cancelled and unread records go only when the queue reads on, so they always leave it an eighth.
        self.usage.bytes + unwritten * RECORD_BYTES + cooling >= budget
            && self.queue.read_count() * RECORD_BYTES + cooling >= budget / 8
    }

    /// Whether the rows of unsettled records with these sizes would fill the budget of an outline.
    pub(super) fn would_fill_budget(&self, value_bytes: impl Iterator<Item = usize>) -> bool {
        let bytes: usize = value_bytes.map(|it| it + ROW_BYTES).sum();
        bytes >= self.budget_for(bytes)
    }

    pub(super) fn check_budget(&self) -> Result<(), Refusal> {
        if self.is_budget_full() {
            Err(Refusal::BudgetFull {
                limit: self.budget(),
            })
        } else {
            Ok(())
        }
    }

    /// Says so if the budget keeps the queue from reading.
    pub fn budget_throttle(&self) -> Option<String> {
        self.is_budget_full().then(|| {
            if self.queue.cooldowns.size_bytes() > self.usage.bytes {
                return format!(
                    "{} keys within their interval fill the queue's budget of {} bytes, so it reads no further: shorten the key interval",
                    self.queue.cooldowns.len(),
                    self.budget()
                );
            }
            format!(
                "{} unsettled records fill the queue's budget of {} bytes, so it reads no further: settle or cancel some, or give scheduled records a topic and a queue of their own",
                self.queue.len(),
                self.budget()
            )
        })
    }
}
