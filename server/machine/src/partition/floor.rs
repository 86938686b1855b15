//! The one rule for what a replica may purge (ADR 0056). A mistake here deletes acknowledged records on every replica.
//!
//! ```text
//!   | records 0..5 | records 5..9 | StartPass, end 5 | Carry 0..3 | records 9..12 | Carry 3..5 |
//!                  ^ keep_from.offset                ^ keep_from.index
//! ```
//!
//! A stage holds the index as a base does: while it is open, and until its published records are before the offset.
//!
//! The local start of a tiered partition does not count here. Each replica passes it as `superseded` after it has checked its store.

use kelda_proto::internal::v1::compaction_state::Base;
use kelda_types::{LogIndex, Offset};

use super::{Partition, offset};

/// A position in a log, in both of its numberings: some entries have records, but take no offsets.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LogPosition {
    /// The first entry after it.
    pub index: LogIndex,
    /// The first appended record after it.
    pub offset: Offset,
}

impl LogPosition {
    /// Whether neither of its numbers exceeds that of `other`.
    pub fn is_at_most(self, other: Self) -> bool {
        self.index <= other.index && self.offset <= other.offset
    }
}

impl Partition {
    /// A replica may purge its applied entries up to any position that [is at most](LogPosition::is_at_most) this one. The
    /// result says nothing about entries that are applied later.
    ///
    /// `superseded` is what the replica knows beyond this state, from a snapshot, its leader or its store: committed entries have
    /// trimmed, replaced or uploaded all records before that position.
    pub fn keep_from(&self, superseded: LogPosition) -> LogPosition {
        let bases = self.base().into_iter().chain(self.pass());
        let needed = bases.filter(|base| is_current(base, superseded));
        let base_end = offset(self.base().map_or(0, |base| base.end_offset));
        let offset = self.log_start().max(base_end).max(superseded.offset);
        let staged = self.first_staged_index(offset);
        let staged = staged.map(|index| index.max(superseded.index.0));
        let first = needed.map(|it| it.first_index).chain(staged).min();
        LogPosition {
            index: LogIndex(first.unwrap_or(u64::MAX)),
            offset,
        }
    }

    /// The oldest offset that such a replica can serve. It is the log start again once the replica has caught up.
    pub fn readable_from(&self, superseded: LogPosition) -> Offset {
        let kept = self.keep_from(superseded).offset;
        match self.base() {
            Some(base) if is_current(base, superseded) => self.log_start(),
            // A snapshot is older than the commands that describe its last records.
            _ if kept <= self.upload_from() => self.log_start(),
            _ => kept,
        }
    }
}

/// Whether the replica has all carries of a base, and all appended records after it.
fn is_current(base: &Base, superseded: LogPosition) -> bool {
    superseded.is_at_most(LogPosition {
        index: LogIndex(base.first_index),
        offset: offset(base.end_offset),
    })
}
