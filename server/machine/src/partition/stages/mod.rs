//! A partition's part in transactions: batches wait in a *stage*, without offsets, until they are published or dropped.
//!
//! ```text
//!   | stage A: 3 records | records 0..5 | stage B | publish A: offsets 5..8 | drop B |
//!     ^--------------------------------------------'
//! ```
//!
//! The bytes are written once: a publish has empty parts that point at them. Nothing here ends a stage by a clock.

mod entry;
mod holds;
mod open;
mod receipts;
mod steps;

use bytes::Bytes;
use kelda_proto::internal::v1::{StageGuard, StageRow, TransactionId};
use kelda_types::Offset;
use prost::Message as _;

pub use self::entry::StepEntry;
use self::{open::OpenStages, receipts::Receipts};
use super::{Partition, Rejection, idempotency::Row};
use crate::{Invalid, ensure};

/// First byte of the keys of their state rows. The key of a session is UTF-8, which never has it.
pub const ROW_PREFIX: &[u8] = &[0xfc];
/// Most open stages of a partition.
pub const STAGES_MAX: usize = 4096;
/// Most batches of one stage.
pub const STAGE_BATCHES_MAX: usize = 16_384;
/// Most batches of all open stages of a partition. No single stage can take them all.
pub const STAGED_BATCHES_MAX: usize = 2 * STAGE_BATCHES_MAX;
/// Most bytes of the batches of one stage.
pub const STAGE_BYTES_MAX: usize = 1 << 30;
/// Most bytes of the batches of all open stages of a partition. Retention cannot free them.
pub const STAGED_BYTES_MAX: usize = 2 * STAGE_BYTES_MAX;
/// Most keys that the stages of a partition lock.
pub const LOCKED_KEYS_MAX: usize = 65_536;
/// Most publishes whose offsets a partition remembers.
pub const RECEIPTS_MAX: usize = 4096;
/// Size of a stage, a staged batch or a receipt in a snapshot, about.
const ITEM_BYTES: usize = 48;

/// What became of a step of a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StepOutcome {
    /// The batches are in a stage.
    Staged {
        /// Names the stage in its publish.
        number: u64,
        /// The offset that the first record gets if nothing else is appended meanwhile.
        forecast: Offset,
        /// Whether an earlier copy of the step has done it.
        is_repeat: bool,
    },
    /// The stage has ended, and its records are readable.
    Published {
        /// Offset of the first record.
        base_offset: Offset,
        /// When they were appended.
        append_time_ms: i64,
        /// Whether an earlier copy of the step has done it.
        is_repeat: bool,
    },
    /// The stage has ended, and its records will never be readable.
    Dropped,
    /// There is no such stage, and no receipt of its publish.
    Absent,
    /// Nothing has changed. A publish must be proposed again.
    Rejected(Rejection),
}

/// A summary of a stage that is neither published nor dropped.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct OpenStage {
    /// Its transaction.
    pub transaction: TransactionId,
    /// Tells it from a late copy of itself.
    pub number: u64,
    /// The append time of its first entry.
    pub since_ms: i64,
    /// Number of its batches.
    pub batch_count: u32,
    /// Number of their records.
    pub record_count: u64,
    /// Their size.
    pub bytes: u64,
    /// Whether nothing else may be appended.
    pub locks_end: bool,
    /// Whether it locks any key.
    pub locks_keys: bool,
}

/// The stages of a partition in numbers. They change whenever a stage begins or ends.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StageCounts {
    /// Open stages.
    pub open: usize,
    /// Those of them that lock the end or any key.
    pub locking: usize,
    /// The size of the batches of all open stages.
    pub bytes: u64,
    /// No stage has a higher number.
    pub last_number: u64,
}

/// All that a partition keeps in the rows of its transactions.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Stages {
    open: OpenStages,
    receipts: Receipts,
}

impl Stages {
    pub(super) fn rows(&self) -> impl Iterator<Item = StageRow> {
        self.open.rows().cloned().chain(self.receipts.rows())
    }
}

impl Partition {
    /// Takes over the stored rows of transactions. Those of one stage come in ascending order.
    ///
    /// # Errors
    /// If they contradict each other or the state.
    pub fn with_stages(mut self, rows: Vec<StageRow>) -> Result<Self, Invalid> {
        let last_number = self.stage_counts().last_number;
        for row in rows {
            ensure(
                (1..=last_number).contains(&row.number),
                "number of a stage out of range",
            )?;
            if row.receipt.is_some() {
                self.stages.receipts.insert(&row);
            } else {
                let fits = self.stages.open.check(&row).is_ok();
                ensure(fits, "stages do not fit together")?;
                self.stages.open.insert(row);
            }
        }
        Ok(self)
    }

    /// All state rows of transactions.
    pub fn stage_rows(&self) -> impl Iterator<Item = Row> {
        self.stages.rows().map(|row| put(&row))
    }

    /// The size of those rows, about.
    pub fn stage_bytes(&self) -> u64 {
        let Stages { open, receipts } = &self.stages;
        let items = open.len() + open.batch_count() + receipts.len();
        (items * ITEM_BYTES + open.key_count() * size_of::<u64>()) as u64
    }

    /// The open stage of a transaction.
    pub fn stage(&self, id: TransactionId) -> Option<OpenStage> {
        self.stages.open.get(id).map(|it| it.summary)
    }

    /// All open stages, by transaction.
    pub fn stages(&self) -> impl Iterator<Item = OpenStage> {
        self.stages.open.summaries()
    }

    /// Counts them.
    pub fn stage_counts(&self) -> StageCounts {
        StageCounts {
            open: self.stages.open.len(),
            locking: self.stages.open.locking_count(),
            bytes: self.stages.open.bytes(),
            last_number: self.state.staging.as_ref().map_or(0, |it| it.last_number),
        }
    }

    /// Whether a stage lets nothing else be appended.
    pub fn is_end_locked(&self) -> bool {
        self.stages.open.is_end_locked()
    }

    /// Whether a stage lets nothing else write the keys with this hash.
    pub fn is_key_locked(&self, hash: u64) -> bool {
        self.stages.open.is_key_locked(hash)
    }

    /// The number of keys that stages lock.
    pub fn locked_key_count(&self) -> usize {
        self.stages.open.key_count()
    }

    /// Whether a stage holds a lock that this guard needs.
    pub fn conflicts(&self, guard: &StageGuard) -> bool {
        self.stages.open.conflicts(guard.locks_end, &guard.keys)
    }

    /// Whether the records of this transaction could break the condition of another. A stage with a lock never waits, so there is
    /// no deadlock.
    pub fn must_publish_wait(&self, id: TransactionId) -> bool {
        let is_unguarded = |it: OpenStage| it.batch_count > 0 && !it.locks_end && !it.locks_keys;
        self.has_locks_after(0) && self.stage(id).is_some_and(is_unguarded)
    }

    /// Whether the end is locked, or any key by a stage with a higher number.
    pub(super) fn has_locks_after(&self, number: u64) -> bool {
        self.is_end_locked() || self.stages.open.last_locking() > Some(number)
    }
}

fn key(number: u64) -> Bytes {
    [ROW_PREFIX, &number.to_be_bytes()].concat().into()
}

fn put(row: &StageRow) -> Row {
    (key(row.number), Some(row.encode_to_vec().into()))
}

fn delete(number: u64) -> Row {
    (key(number), None)
}
