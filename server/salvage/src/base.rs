//! Finds the carries that hold the compacted records of a partition (ADR 0056).
//!
//! A carry names its offsets, so it needs no row. The applied state says which entries belong to the base. If that state is lost
//! or out of date, the newest pass gives the first offsets, and each older one goes on where the newer one ends. That is a right
//! table whether a pass was finished or not, since a pass that drops a tombstone has dropped the values before it.

use std::cmp::Reverse;

use kelda_machine::compaction::RestoredBase;
use kelda_proto::{
    batch::sparse,
    internal::v1::{
        PartitionCommand, PartitionState, SparseBatch,
        partition_command::{Carry, Command},
    },
    v1::StoredBatch,
};
use kelda_storage::salvage::Log;
use kelda_types::LogIndex;
use prost::Message as _;

use crate::{
    Batch, Cause, Error, Piece,
    offsets::Walk,
    saved::{Saved, command},
};

/// See the module.
#[derive(Default)]
pub(crate) struct Base {
    /// The offset after its last record.
    pub(crate) end: u64,
    pub(crate) restored: RestoredBase,
    /// Whether the log shows any pass or carry, finished or not.
    pub(crate) is_begun: bool,
    /// Those that are not read yet, the next one last.
    pub(crate) carries: Vec<(LogIndex, Carry)>,
}

impl Base {
    /// `walked` has reached the end of the log.
    pub(crate) fn find(log: &Log<'_>, walked: &Walk) -> Result<Self, Error> {
        let applied = Saved::<PartitionState>::applied(log);
        let has_state = applied.is_some() && !log.is_scanned();
        let Saved {
            next_index,
            machine,
        } = applied.unwrap_or_default();
        let state = machine.compaction.unwrap_or_default();
        let known = state.base.unwrap_or_default();
        let mut base = Self {
            end: known.end_offset.cast_unsigned(),
            restored: RestoredBase {
                tombstone_horizon: known.tombstone_horizon,
                time_ms: 0,
                has_size_limit: known.record_bytes > 0,
            },
            is_begun: state.base.or(state.pass).is_some(),
            carries: Vec::new(),
        };
        let first = log.state.purged.map_or(0, |it| it.index.0 + 1);
        // A replica that catches up may lack the base of its state.
        let is_current = has_state
            && walked.snapshot_end <= base.end.max(walked.log_start)
            && state.base.is_none_or(|it| first <= it.first_index);
        // Otherwise nothing tells how the old base counted.
        base.restored.has_size_limit |= !is_current;
        let end_max = if walked.knows_end(log) {
            walked.end
        } else {
            u64::MAX
        };
        let mut next = state
            .base
            .or(state.pass)
            .map_or(next_index, |it| it.first_index)
            .max(first);
        let mut is_whole = state.base.is_none();
        while let Some(entry) = log.entry_from(LogIndex(next))? {
            let index = entry.head.id.index;
            next = index.0 + 1;
            match command::<PartitionCommand>(&entry).and_then(|it| it.command) {
                // Readers have not seen the results of later passes.
                Some(Command::StartPass(_)) if is_current && is_whole => break,
                _ if is_current && state.pass.is_some_and(|it| it.first_index <= index.0) => break,
                Some(Command::StartPass(it)) => base.restored.has_size_limit |= it.record_bytes > 0,
                Some(Command::Carry(carry)) if carry.end_offset.cast_unsigned() <= end_max => {
                    is_whole |= carry.end_offset == known.end_offset;
                    base.add(index, carry);
                }
                _ => {}
            }
        }
        base.carries
            .sort_by_key(|(index, it)| (it.pass, Reverse((it.start_offset, *index))));
        Ok(base)
    }

    fn add(&mut self, index: LogIndex, carry: Carry) {
        let restored = &mut self.restored;
        restored.tombstone_horizon = restored.tombstone_horizon.max(carry.tombstone_horizon);
        restored.time_ms = restored.time_ms.max(carry.time_ms);
        restored.has_size_limit |= carry.record_bytes > 0;
        self.end = self.end.max(carry.end_offset.cast_unsigned());
        self.is_begun = true;
        self.carries.push((index, carry));
    }

    /// The next sound carry that ends after an offset. It may begin before that, or later.
    pub(crate) fn read(&mut self, log: &Log<'_>, offset: u64) -> Result<Option<Piece>, Error> {
        while let Some((index, carry)) = self.carries.pop() {
            let offsets = carry.start_offset.cast_unsigned()..carry.end_offset.cast_unsigned();
            if offsets.end <= offset {
                continue;
            }
            if carry.lost {
                return Ok(Some(Piece::Hole(Cause::LostBefore.of(offsets))));
            }
            let entry = log
                .entry_from(index)?
                .filter(|it| it.head.id.index == index);
            let part = entry.and_then(|mut it| SparseBatch::decode(it.parts.pop()??.bytes).ok());
            let part = part.unwrap_or_default();
            let stored = StoredBatch {
                base_offset: carry.start_offset,
                append_time_ms: 0,
                batch: part.batch,
                holes: part.holes,
                append_time_deltas_ms: part.append_time_deltas_ms,
            };
            if sparse::end_offset(&stored) == Some(carry.end_offset) {
                return Ok(Some(Piece::Batch(Batch::of(stored, self.restored))));
            }
        }
        Ok(None)
    }
}
