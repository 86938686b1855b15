//! The open stages of a partition, with their locks and limits.

use std::collections::{BTreeMap, BTreeSet};

use kelda_proto::internal::v1::{StageRow, TransactionId, stage_row::Batch};

use super::{
    LOCKED_KEYS_MAX, OpenStage, STAGE_BATCHES_MAX, STAGE_BYTES_MAX, STAGED_BATCHES_MAX,
    STAGED_BYTES_MAX, STAGES_MAX,
};
use crate::partition::Rejection;

#[derive(Clone, Debug, PartialEq)]
pub(super) struct Stage {
    pub(super) summary: OpenStage,
    /// One for each step. Only the first has locks.
    pub(super) rows: Vec<StageRow>,
}

impl Stage {
    pub(super) fn batches(&self) -> impl Iterator<Item = &Batch> {
        self.rows.iter().flat_map(|row| &row.batches)
    }

    /// Index of the first entry that has bytes of it.
    pub(super) fn first_index(&self) -> Option<u64> {
        Some(self.batches().next()?.source?.index)
    }
}

/// All other fields are derived from `by_id`.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct OpenStages {
    by_id: BTreeMap<TransactionId, Stage>,
    by_first_index: BTreeSet<(u64, TransactionId)>,
    /// The stages that have any lock, by number.
    locking: BTreeSet<(u64, TransactionId)>,
    keys: BTreeSet<u64>,
    is_end_locked: bool,
    batch_count: usize,
    bytes: u64,
}

impl OpenStages {
    pub(super) fn get(&self, id: TransactionId) -> Option<&Stage> {
        self.by_id.get(&id)
    }

    /// The stage that a publish names.
    pub(super) fn named(&self, id: TransactionId, number: u64) -> Option<&Stage> {
        self.get(id)
            .filter(|it| number == 0 || number == it.summary.number)
    }

    pub(super) fn summaries(&self) -> impl Iterator<Item = OpenStage> {
        self.by_id.values().map(|it| it.summary)
    }

    pub(super) fn rows(&self) -> impl Iterator<Item = &StageRow> {
        self.by_id.values().flat_map(|it| &it.rows)
    }

    pub(super) fn len(&self) -> usize {
        self.by_id.len()
    }

    pub(super) fn batch_count(&self) -> usize {
        self.batch_count
    }

    pub(super) fn bytes(&self) -> u64 {
        self.bytes
    }

    pub(super) fn key_count(&self) -> usize {
        self.keys.len()
    }

    pub(super) fn locking_count(&self) -> usize {
        self.locking.len()
    }

    /// The number of the newest stage that has a lock.
    pub(super) fn last_locking(&self) -> Option<u64> {
        self.locking.last().map(|(number, _)| *number)
    }

    /// Index of the first entry that has bytes of any of them.
    pub(super) fn first_index(&self) -> Option<u64> {
        self.by_first_index.first().map(|(index, _)| *index)
    }

    pub(super) fn is_end_locked(&self) -> bool {
        self.is_end_locked
    }

    pub(super) fn is_key_locked(&self, hash: u64) -> bool {
        self.keys.contains(&hash)
    }

    /// The lock of the end covers all keys.
    pub(super) fn conflicts(&self, locks_end: bool, keys: &[u64]) -> bool {
        (locks_end && !self.locking.is_empty())
            || keys
                .iter()
                .any(|it| self.is_end_locked || self.is_key_locked(*it))
    }

    /// Whether a row may begin or extend a stage.
    pub(super) fn check(&self, row: &StageRow) -> Result<(), Rejection> {
        let stage = self.get(row.transaction.ok_or(Rejection::Malformed)?);
        let can_extend = !has_locks(row) && !row.batches.is_empty();
        let is_whole = |it: &Batch| it.record_count > 0 && it.source.is_some();
        if !row.batches.iter().all(is_whole) || (stage.is_some() && !can_extend) {
            return Err(Rejection::Malformed);
        }
        if self.conflicts(row.locks_end, &row.keys) {
            return Err(Rejection::Locked);
        }
        let within = |what, count, limit| match count <= limit {
            true => Ok(()),
            false => Err(Rejection::StagesFull { what, limit }),
        };
        let own = stage.map_or(0, |it| it.summary.batch_count as usize) + row.batches.len();
        within("batches of one transaction", own, STAGE_BATCHES_MAX)?;
        let batches = self.batch_count + row.batches.len();
        within("staged batches", batches, STAGED_BATCHES_MAX)?;
        let with_row = |bytes: u64| usize::try_from(bytes + bytes_of(row)).unwrap_or(usize::MAX);
        let own = with_row(stage.map_or(0, |it| it.summary.bytes));
        within("bytes in one partition", own, STAGE_BYTES_MAX)?;
        within("staged bytes", with_row(self.bytes), STAGED_BYTES_MAX)?;
        let stages = self.len() + usize::from(stage.is_none());
        within("open transactions", stages, STAGES_MAX)?;
        let keys = self.keys.len() + row.keys.len();
        within("locked keys", keys, LOCKED_KEYS_MAX)
    }

    /// Adds a row that has passed [`OpenStages::check`], and returns the number of its stage.
    pub(super) fn insert(&mut self, row: StageRow) -> u64 {
        let id = row.transaction.unwrap_or_default();
        self.is_end_locked |= row.locks_end;
        self.keys.extend(&row.keys);
        self.locking
            .extend(has_locks(&row).then_some((row.number, id)));
        self.batch_count += row.batches.len();
        self.bytes += bytes_of(&row);
        let stage = self.by_id.entry(id).or_insert_with(|| Stage {
            summary: OpenStage {
                transaction: id,
                number: row.number,
                since_ms: row.time_ms,
                locks_end: row.locks_end,
                locks_keys: !row.keys.is_empty(),
                ..OpenStage::default()
            },
            rows: Vec::with_capacity(1),
        });
        for batch in &row.batches {
            stage.summary.batch_count += 1;
            stage.summary.record_count += u64::from(batch.record_count);
        }
        stage.summary.bytes += bytes_of(&row);
        stage.rows.push(row);
        self.by_first_index
            .extend(stage.first_index().map(|index| (index, id)));
        stage.summary.number
    }

    pub(super) fn remove(&mut self, id: TransactionId) -> Option<Stage> {
        let stage = self.by_id.remove(&id)?;
        self.is_end_locked &= !stage.summary.locks_end;
        for key in stage.rows.iter().flat_map(|row| &row.keys) {
            self.keys.remove(key);
        }
        self.locking.remove(&(stage.summary.number, id));
        self.batch_count -= stage.summary.batch_count as usize;
        self.bytes -= stage.summary.bytes;
        if let Some(index) = stage.first_index() {
            self.by_first_index.remove(&(index, id));
        }
        Some(stage)
    }
}

fn has_locks(row: &StageRow) -> bool {
    row.locks_end || !row.keys.is_empty()
}

fn bytes_of(row: &StageRow) -> u64 {
    let sources = row.batches.iter().filter_map(|it| it.source);
    sources.map(|it| u64::from(it.bytes)).sum()
}
