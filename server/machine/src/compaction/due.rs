//! Decides when a pass is due, and how far it may go.

use kelda_proto::internal::v1::{
    CompactionState, compaction_state::Base, partition_command::StartPass,
};

use super::expired_tombstones_before;
use crate::topic_config::Effective;

/// Fewer bytes are not worth the entries of a pass and the snapshots of a purge.
pub const GAIN_BYTES_MIN: u64 = 1 << 20;

/// How far the consumer groups have come in a partition.
#[derive(Clone, Copy, Debug)]
pub struct Needs {
    /// The first record that a queue has not settled.
    pub unsettled_offset: i64,
    /// The first record that a consumer group in mode LOG has not committed.
    pub unread_offset: i64,
}

impl Needs {
    /// Those of a partition without consumer groups.
    pub const NONE: Self = Self {
        unsettled_offset: i64::MAX,
        unread_offset: i64::MAX,
    };
}

/// The records after the base that are old enough for a pass, and that no queue needs.
#[derive(Clone, Copy, Debug, Default)]
pub struct Backlog {
    /// Their end. A queue may put it before the end of the base.
    pub end_offset: i64,
    /// Their size.
    pub bytes: u64,
    /// The append time of the first; `None` if there is none.
    pub oldest_ms: Option<i64>,
    /// The index of the entry with the next record; `None` at the end of the log.
    pub next_index: Option<u64>,
}

/// All of a log, whatever a pass may compact of it.
#[derive(Clone, Copy, Debug, Default)]
pub struct Whole {
    /// Its end.
    pub end_offset: i64,
    /// The size of its records, as retention counts it.
    pub record_bytes: u64,
    /// The size of the refused writes between and after them.
    pub refused_bytes: u64,
}

/// A partition as its leader finds it.
#[derive(Clone, Debug)]
pub struct Situation {
    /// Of its topic.
    pub config: Effective,
    /// Of its machine.
    pub state: CompactionState,
    /// Its oldest offset.
    pub log_start: i64,
    /// Bytes of the carries before that offset; `None` if no offset of the base is trimmed.
    pub trimmed_bytes: Option<u64>,
    /// The new records that a pass may take.
    pub backlog: Backlog,
    /// Those and all others.
    pub whole: Whole,
    /// As in [`Needs`].
    pub unread_offset: i64,
    /// The leader's clock.
    pub now_ms: i64,
}

impl Situation {
    /// Whether an open pass may go on. Settings and consumer groups may have changed since its start.
    pub fn may_resume(&self) -> bool {
        self.state.pass.is_some_and(|pass| {
            pass.keeps_from.unwrap_or(pass.end_offset) <= self.compactable_end()
                && pass.tombstones_before <= self.tombstones_before().max(self.log_start)
        })
    }

    /// The pass to begin now. Even a request gets none that would change nothing.
    pub fn next_pass(&self, is_requested: bool) -> Option<StartPass> {
        let base = self.state.base.unwrap_or_default();
        let start = StartPass {
            number: self.state.pass_count + 1,
            end_offset: self.compactable_end(),
            tombstones_before: self.tombstones_before(),
            ..StartPass::default()
        };
        let is_valid = start.end_offset > self.log_start && start.end_offset >= base.end_offset;
        // A base that no pass has made comes from a backup, and may have replaced records.
        let has_work = self.state.pass_count == 0
            || start.end_offset > base.end_offset
            || start.tombstones_before > base.tombstones_before
            || base.keeps_from.is_some()
            || self.trimmed_bytes.is_some()
            || self.aborted_bytes() > 0;
        (is_valid && has_work && (is_requested || self.is_due(&base))).then_some(start)
    }

    /// The pass over the whole log to begin now: to accept a loss, or because only a copy of the records frees the refused writes
    /// between them. It compacts no more than another pass would.
    pub fn full_pass(&self, accepts_loss: bool) -> Option<StartPass> {
        let Whole {
            end_offset,
            record_bytes,
            refused_bytes,
        } = self.whole;
        let limit = self.config.retention_bytes.unwrap_or(0);
        let is_due = refused_bytes >= limit.max(record_bytes).max(GAIN_BYTES_MIN);
        let keeps_from = self.compactable_end();
        let start = StartPass {
            number: self.state.pass_count + 1,
            end_offset,
            tombstones_before: self.tombstones_before().min(keeps_from),
            keeps_from: Some(keeps_from).filter(|it| *it < end_offset),
            accepts_loss,
            record_bytes,
        };
        (end_offset > self.log_start && (accepts_loss || is_due)).then_some(start)
    }

    /// The next time at which the backlog or tombstones become due.
    pub fn next_deadline_ms(&self) -> Option<i64> {
        let ages = self.state.tombstone_ages.iter();
        ages.map(|it| {
            it.since_ms
                .saturating_add(self.config.tombstone_retention_ms)
        })
        .chain(self.backlog_deadline_ms())
        .filter(|it| *it > self.now_ms)
        .min()
    }

    fn compactable_end(&self) -> i64 {
        if self.config.compact {
            self.backlog.end_offset
        } else {
            0
        }
    }

    fn is_due(&self, base: &Base) -> bool {
        let trimmed = self.trimmed_bytes.unwrap_or(0);
        let copied = base.bytes.saturating_sub(trimmed);
        // The backlog includes the aborted bytes after its first record.
        let grown = self.backlog.bytes.max(self.aborted_bytes());
        let has_doubled = grown + trimmed >= copied.max(GAIN_BYTES_MIN);
        let is_late = self
            .backlog_deadline_ms()
            .is_some_and(|it| it <= self.now_ms);
        // Only a whole age counts, or each commit of a slow consumer group would cause a pass. The pass removes that age, also
        // if its tombstone stays as the last record.
        let oldest = self.state.tombstone_ages.first();
        let has_expired = oldest.is_some_and(|it| it.end_offset <= self.tombstones_before());
        // The purge stops at the next record. While that precedes the base, each pass would only add another copy.
        let frees_copies = self
            .backlog
            .next_index
            .is_none_or(|it| it >= base.first_index);
        has_doubled || base.keeps_from.is_some() || (is_late || has_expired) && frees_copies
    }

    /// The aborted bytes that a pass would certainly free. The purge stops at a record that the pass leaves out.
    fn aborted_bytes(&self) -> u64 {
        match self.backlog.next_index {
            None => self.state.aborted_bytes,
            Some(_) => 0,
        }
    }

    fn backlog_deadline_ms(&self) -> Option<i64> {
        Some(
            self.backlog
                .oldest_ms?
                .saturating_add(self.config.compact_within_ms),
        )
    }

    fn tombstones_before(&self) -> i64 {
        let expired_ms = self
            .now_ms
            .saturating_sub(self.config.tombstone_retention_ms);
        let overdue_ms = expired_ms.saturating_sub(self.config.compact_within_ms);
        expired_tombstones_before(&self.state, expired_ms)
            .min(self.unread_offset)
            .max(expired_tombstones_before(&self.state, overdue_ms))
    }
}

/// How many bytes of a base count as one for retention. Its records may have had a better compression, and a pass that only
/// frees refused writes must not cost any of them.
pub fn inflation(base: &Base) -> f64 {
    match base.record_bytes {
        0 => 1.0,
        bytes => (base.bytes as f64 / bytes as f64).max(1.0),
    }
}
