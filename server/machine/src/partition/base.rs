//! The commands of compaction. The machine sees no records, but it ensures that the carries of a base leave no offset out.

use kelda_proto::internal::v1::{
    CarryRow, CompactionState, PartitionState,
    compaction_state::{Base, TombstoneAge},
    partition_command::{Carry, StartPass},
};
use kelda_types::{COUNTER_MAX, LogIndex};

use super::Partition;
use crate::{Invalid, ensure};

/// Beyond so many ages, some tombstones count as younger than they are.
pub(crate) const TOMBSTONE_AGES_MAX: usize = 32;

impl Partition {
    /// The state of its compaction, if it ever had a pass or a restored carry.
    pub fn compaction(&self) -> Option<&CompactionState> {
        self.state.compaction.as_ref()
    }

    pub(crate) fn base(&self) -> Option<&Base> {
        self.compaction()?.base.as_ref()
    }

    pub(crate) fn pass(&self) -> Option<&Base> {
        self.compaction()?.pass.as_ref()
    }

    /// Bytes of all carries ever applied.
    pub fn carried_bytes(&self) -> u64 {
        self.compaction().map_or(0, |it| it.carried_bytes)
    }

    /// Those of them that are in neither the base nor the open pass.
    pub fn obsolete_carried_bytes(&self) -> u64 {
        let bases = self.base().into_iter().chain(self.pass());
        bases.fold(self.carried_bytes(), |left, it| {
            left.saturating_sub(it.bytes)
        })
    }

    pub(super) fn start_pass(&mut self, index: LogIndex, start: &StartPass) {
        let base = self.base().copied().unwrap_or_default();
        let pass_count = self.compaction().map_or(0, |it| it.pass_count);
        let log_start = self.state.log_start_offset;
        let is_valid = pass_count.checked_add(1) == Some(start.number)
            && self.state.tier.is_none()
            && start.end_offset > log_start
            && (base.end_offset..=self.state.next_offset).contains(&start.end_offset)
            && (0..=base.end_offset).contains(&start.tombstones_before);
        if is_valid {
            let state = self.state.compaction.get_or_insert_default();
            state.pass_count = start.number;
            state.aborted_bytes = 0;
            state.pass = Some(Base {
                first_index: index.0.saturating_add(1),
                end_offset: start.end_offset,
                next_offset: log_start,
                tombstones_before: start.tombstones_before,
                tombstone_horizon: base.tombstone_horizon,
                keeps_from: start.keeps_from,
                accepts_loss: start.accepts_loss,
                record_bytes: start.record_bytes,
                ..Base::default()
            });
            let refused = self.state.refused.iter_mut();
            let freed = refused.filter(|it| it.offset <= start.end_offset);
            freed.for_each(|it| it.stored_bytes = 0);
        }
    }

    /// Returns the row of the carry, unless it is ignored.
    pub(super) fn carry(
        &mut self,
        index: LogIndex,
        carry: &Carry,
        part_bytes: &[u64],
    ) -> Option<CarryRow> {
        let &[bytes] = part_bytes else {
            return None;
        };
        if carry.restored {
            return self.restore_carry(index, carry, bytes);
        }
        let state = self.state.compaction.as_mut()?;
        state.carried_bytes = state.carried_bytes.saturating_add(bytes);
        let pass = state.pass.as_mut()?;
        if carry.pass != state.pass_count || !continues(carry, pass, self.state.log_start_offset) {
            return None;
        }
        let row = extend(pass, index, carry, bytes);
        if let Some(base) = state.pass.take_if(|it| it.next_offset == it.end_offset) {
            update_ages(&mut state.tombstone_ages, &base, carry.time_ms);
            if base.accepts_loss {
                state.loss_accept_time_ms = carry.time_ms;
            }
            state.base = Some(base);
        }
        Some(row)
    }

    /// Extends a log that consists only of its base. The base is in force from its first carry on, so no purge takes that.
    fn restore_carry(&mut self, index: LogIndex, carry: &Carry, bytes: u64) -> Option<CarryRow> {
        let base_end = self
            .base()
            .map_or(self.state.log_start_offset, |it| it.end_offset);
        // Offset rows have no gap, so no batch may precede it, not even a trimmed one.
        let is_valid = self.state.end_bytes == 0
            && self.pass().is_none()
            && [base_end, self.state.next_offset] == [carry.start_offset; 2]
            && has_offsets(carry, COUNTER_MAX.cast_signed())
            && carry.tombstone_horizon <= carry.end_offset;
        let state = self.state.compaction.get_or_insert_default();
        state.carried_bytes = state.carried_bytes.saturating_add(bytes);
        if !is_valid {
            return None;
        }
        let base = state.base.get_or_insert(Base {
            first_index: index.0,
            ..Base::default()
        });
        base.end_offset = carry.end_offset;
        base.record_bytes = base.record_bytes.saturating_add(carry.record_bytes);
        let row = extend(base, index, carry, bytes);
        if carry.has_new_tombstones {
            // Their old ages are not known, so all begin anew.
            state.tombstone_ages = vec![TombstoneAge {
                end_offset: carry.end_offset,
                since_ms: carry.time_ms,
            }];
        }
        if !carry.lost {
            self.tick(carry.append_time_ms.max(0));
            self.state.max_timestamp_ms = self.state.max_timestamp_ms.max(carry.max_timestamp_ms);
        }
        self.state.next_offset = carry.end_offset;
        Some(row)
    }

    /// Forgets the bases whose records are all trimmed.
    pub(super) fn trim_bases(&mut self) {
        let log_start = self.state.log_start_offset;
        if let Some(state) = &mut self.state.compaction {
            state.base.take_if(|it| it.end_offset <= log_start);
            state.pass.take_if(|it| it.end_offset <= log_start);
            state.tombstone_ages.retain(|it| it.end_offset > log_start);
        }
    }
}

fn continues(carry: &Carry, pass: &Base, log_start: i64) -> bool {
    (pass.next_offset..=pass.next_offset.max(log_start)).contains(&carry.start_offset)
        && has_offsets(carry, pass.end_offset)
        && carry.tombstone_horizon <= pass.tombstones_before
}

/// Whether a carry with a valid start has an offset for each record, and at least one.
fn has_offsets(carry: &Carry, end_offset_max: i64) -> bool {
    carry.start_offset < carry.end_offset
        && carry.end_offset <= end_offset_max
        && i64::from(carry.record_count) <= carry.end_offset - carry.start_offset
}

fn extend(base: &mut Base, index: LogIndex, carry: &Carry, bytes: u64) -> CarryRow {
    let row = CarryRow {
        index: index.0,
        start_offset: carry.start_offset.cast_unsigned(),
        end_offset: carry.end_offset.cast_unsigned(),
        records_before: base.record_count,
        // A stand-in keeps the count of the damaged carry, so that the states of all replicas stay equal.
        record_count: if carry.lost { 0 } else { carry.record_count },
        bytes_before: base.bytes,
        append_time_ms: carry.append_time_ms,
        max_timestamp_ms: carry.max_timestamp_ms,
    };
    base.next_offset = carry.end_offset;
    base.record_count += u64::from(carry.record_count);
    base.bytes = base.bytes.saturating_add(bytes);
    base.tombstone_horizon = base.tombstone_horizon.max(carry.tombstone_horizon);
    base.has_new_tombstones |= carry.has_new_tombstones;
    row
}

fn update_ages(ages: &mut Vec<TombstoneAge>, base: &Base, now_ms: i64) {
    ages.retain(|it| it.end_offset > base.tombstones_before);
    ages.extend(base.has_new_tombstones.then_some(TombstoneAge {
        end_offset: base.end_offset,
        since_ms: now_ms,
    }));
    if ages.len() > TOMBSTONE_AGES_MAX {
        // The tombstones of a removed age take the next one, so they lose at most the time between its neighbours.
        let loss = |at: &usize| ages[at + 1].since_ms.abs_diff(ages[at - 1].since_ms);
        if let Some(at) = (1..ages.len() - 1).min_by_key(loss) {
            ages.remove(at);
        }
    }
}

pub(super) fn check(state: &PartitionState) -> Result<(), Invalid> {
    let is_valid = |base: &Base| {
        (state.log_start_offset + 1..=state.next_offset).contains(&base.end_offset)
            && (0..=base.end_offset).contains(&base.next_offset)
            && base.record_count <= base.next_offset.cast_unsigned()
    };
    let Some(CompactionState { base, pass, .. }) = state.compaction else {
        return Ok(());
    };
    let is_finished = |base: Base| {
        base.next_offset == base.end_offset
            && pass.is_none_or(|it| it.end_offset >= base.end_offset)
    };
    ensure(
        base.iter().chain(&pass).all(is_valid) && base.is_none_or(is_finished),
        "offsets of a base are not in order",
    )
}
