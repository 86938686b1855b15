//! Applies the steps of an entry. No rule looks at `BatchHeader.lost`, since a stand-in sets it on one replica alone.

use std::{collections::BTreeSet, sync::Arc};

use kelda_proto::internal::v1::{
    BatchHeader, RecentAppend, StageGuard, StageRow, StagedPart, TransactionId,
    partition_command::Append,
    stage_row::{Batch, Receipt},
    stage_step::Action,
    staging_state::Hold,
};
use kelda_types::{COUNTER_MAX, LogIndex, Offset};

use super::{StepOutcome, delete, put};
use crate::{
    partition::{Effects, Outcome, Partition, Rejection, offset, record_sequences},
    times,
};

/// The most that the clock of receipts moves from one entry to the next.
const CLOCK_STEP_MAX_MS: i64 = 1000;

/// One step's batches in their entry.
struct Share<'a> {
    id: TransactionId,
    index: LogIndex,
    first_part: u32,
    batches: &'a [BatchHeader],
    part_bytes: &'a [u64],
}

impl Share<'_> {
    fn staged(&self) -> Vec<Batch> {
        let parts = (self.first_part..).zip(self.batches.iter().zip(self.part_bytes));
        let index = self.index.0;
        parts
            .map(|(part, (header, bytes))| Batch {
                source: u32::try_from(*bytes)
                    .ok()
                    .map(|bytes| StagedPart { index, part, bytes }),
                record_count: header.record_count,
                max_timestamp_ms: header.max_timestamp_ms,
                lacks_timestamps: header.lacks_timestamps,
            })
            .collect()
    }
}

impl Partition {
    pub(in crate::partition) fn apply_steps(
        &mut self,
        index: LogIndex,
        append: &Append,
        part_bytes: &[u64],
    ) -> Effects {
        let mut effects = Effects::default();
        let taken: u64 = append
            .steps
            .iter()
            .map(|it| u64::from(it.batch_count))
            .sum();
        if taken != append.batches.len() as u64 || part_bytes.len() < append.batches.len() {
            effects.steps = vec![StepOutcome::Rejected(Rejection::Malformed); append.steps.len()];
            return effects;
        }
        self.tick(times::next(
            self.state.append_time_ms,
            append.append_time_ms,
        ));
        let clock_ms = self.tick_receipts();
        let mut changed = self.expire(append, &mut effects);
        let mut first_part = 0;
        for step in &append.steps {
            let parts = first_part as usize..(first_part + step.batch_count) as usize;
            let share = Share {
                id: step.transaction.unwrap_or_default(),
                index,
                first_part,
                batches: &append.batches[parts.clone()],
                part_bytes: &part_bytes[parts],
            };
            first_part += step.batch_count;
            let outcome = match &step.action {
                Some(Action::Stage(guard)) => {
                    let added = self.add_stage(&share, guard, &mut changed, &mut effects);
                    if !matches!(added, Ok(StepOutcome::Staged { is_repeat, .. }) if !is_repeat) {
                        self.count_aborted(append, share.part_bytes.iter().sum());
                    }
                    added
                }
                Some(Action::Publish(number)) => {
                    self.publish(&share, *number, clock_ms, &mut effects)
                }
                Some(Action::Drop(_)) => {
                    self.count_aborted(append, self.stage(share.id).map_or(0, |it| it.bytes));
                    Ok(self.end_stage(share.id, &mut effects))
                }
                None => Err(Rejection::Malformed),
            };
            effects
                .steps
                .push(outcome.unwrap_or_else(StepOutcome::Rejected));
        }
        self.stages
            .receipts
            .expire(clock_ms, &mut effects.stage_rows);
        self.note_sessions(append, changed, &mut effects);
        effects
    }

    /// Only the front of a log can be deleted, so these bytes count in its size. Retention takes the noted ones out again.
    fn count_aborted(&mut self, append: &Append, bytes: u64) {
        let add = |total: &mut u64| *total = total.saturating_add(bytes).min(COUNTER_MAX);
        add(&mut self.state.end_bytes);
        if let Some(compaction) = &mut self.state.compaction {
            add(&mut compaction.aborted_bytes);
        }
        if append.notes_refusals {
            self.note_refused(bytes, bytes);
        }
    }

    fn tick_receipts(&mut self) -> i64 {
        let now_ms = self.state.append_time_ms;
        let staging = self.state.staging.get_or_insert_default();
        let passed_ms = now_ms.saturating_sub(std::mem::replace(&mut staging.time_ms, now_ms));
        let step_ms = passed_ms.clamp(0, CLOCK_STEP_MAX_MS);
        staging.clock_ms = staging.clock_ms.saturating_add(step_ms);
        staging.clock_ms
    }

    fn add_stage(
        &mut self,
        share: &Share<'_>,
        guard: &StageGuard,
        changed_sessions: &mut BTreeSet<Arc<str>>,
        effects: &mut Effects,
    ) -> Result<StepOutcome, Rejection> {
        // A rejected step counts too, so that the others keep their numbers if a forced recovery breaks its condition.
        let staging = self.state.staging.get_or_insert_default();
        let number = staging
            .last_number
            .checked_add(1)
            .ok_or(Rejection::Malformed)?;
        staging.last_number = number;
        let open = self.stage(share.id).unwrap_or_default();
        if let Some(forecast) = self.first_forecast(share)? {
            return Ok(StepOutcome::Staged {
                number: open.number,
                forecast,
                is_repeat: true,
            });
        }
        let row = StageRow {
            number,
            transaction: Some(share.id),
            time_ms: self.state.append_time_ms,
            locks_end: guard.locks_end,
            keys: Vec::from_iter(BTreeSet::from_iter(guard.keys.iter().copied())),
            batches: share.staged(),
            receipt: None,
        };
        self.stages.open.check(&row)?;
        self.check_conditions(share, guard)?;
        let forecast = Offset(self.next_offset().0 + open.record_count);
        if let [batch] = share.batches
            && let Some(stamp) = &batch.session
        {
            let append = RecentAppend {
                base_offset: forecast.into(),
                record_count: batch.record_count,
                append_time_ms: row.time_ms,
            };
            changed_sessions.extend(self.sessions.remember(stamp, append, self.state.active_ms));
            changed_sessions.insert(stamp.id.as_str().into());
            self.sessions.note_forecast(&stamp.id);
        }
        effects.stage_rows.push(put(&row));
        Ok(StepOutcome::Staged {
            number: self.stages.open.insert(row),
            forecast,
            is_repeat: false,
        })
    }

    /// The forecast for a step that repeats an earlier one.
    fn first_forecast(&mut self, share: &Share<'_>) -> Result<Option<Offset>, Rejection> {
        let Some(stamp) = share.batches.iter().find_map(|it| it.session.as_ref()) else {
            return Ok(self.stage(share.id).map(|_| self.next_offset()));
        };
        let [batch] = share.batches else {
            return Err(Rejection::Malformed);
        };
        if let Some(Outcome::Rejected(stale)) = self.check_fence(batch) {
            return Err(stale);
        }
        let repeat = self.sessions.check(stamp);
        if let Ok(Some(_)) | Err(Rejection::DuplicateForgotten { .. }) = repeat
            && let Some(session) = self.sessions.get(&stamp.id)
        {
            let staged = self.stage(share.id).map_or(0, |it| it.record_count);
            record_sequences::check_staged(session, stamp, staged)?;
        }
        Ok(repeat?.map(|it| offset(it.base_offset)))
    }

    fn check_conditions(&self, share: &Share<'_>, guard: &StageGuard) -> Result<(), Rejection> {
        let differs = |end: Option<i64>| end.is_some_and(|it| it != self.state.next_offset);
        let is_probe = share.batches.iter().any(|it| differs(it.expected_offset));
        if is_probe {
            let next_offset = self.next_offset();
            return Err(Rejection::UnexpectedOffset { next_offset });
        }
        match differs(guard.checked_end_offset) {
            true => Err(Rejection::StaleCondition),
            false => Ok(()),
        }
    }

    fn publish(
        &mut self,
        share: &Share<'_>,
        number: u64,
        clock_ms: i64,
        effects: &mut Effects,
    ) -> Result<StepOutcome, Rejection> {
        let Some(stage) = self.stages.open.named(share.id, number) else {
            return Ok(self.stages.receipts.answer(share.id, number));
        };
        let staged = stage.batches().map(|it| (it.source, it.record_count));
        if !staged.eq(share.batches.iter().map(|it| (it.source, it.record_count))) {
            return Err(Rejection::StaleCondition);
        }
        if self.must_publish_wait(share.id) {
            return Err(Rejection::Locked);
        }
        let (base_offset, append_time_ms) = (self.next_offset(), self.state.append_time_ms);
        let hold = stage.first_index().map(|first_index| Hold {
            first_index,
            end_offset: base_offset.0 + stage.summary.record_count,
            start_bytes: self.state.end_bytes,
            end_bytes: self.state.end_bytes + stage.summary.bytes,
        });
        if hold.is_some_and(|it| it.end_offset.max(it.end_bytes) > COUNTER_MAX) {
            return Err(Rejection::Malformed);
        }
        self.end_stage(share.id, effects);
        for (part, batch) in (share.first_part..).zip(share.batches) {
            let state = &mut self.state;
            state.next_offset += i64::from(batch.record_count);
            state.end_bytes += batch.source.map_or(0, |it| u64::from(it.bytes));
            state.max_timestamp_ms = state.max_timestamp_ms.max(batch.max_timestamp_ms);
            effects
                .rows
                .push(self.row(share.index, part, batch.record_count));
        }
        if let Some(hold) = hold {
            self.hold(hold);
        }
        if hold.is_some() && number > 0 {
            let row = StageRow {
                number,
                transaction: Some(share.id),
                time_ms: append_time_ms,
                receipt: Some(Receipt {
                    base_offset: base_offset.into(),
                    clock_ms,
                }),
                ..StageRow::default()
            };
            self.stages.receipts.insert(&row);
            effects.stage_rows.push(put(&row));
        }
        Ok(StepOutcome::Published {
            base_offset,
            append_time_ms,
            is_repeat: false,
        })
    }

    fn end_stage(&mut self, id: TransactionId, effects: &mut Effects) -> StepOutcome {
        let Some(stage) = self.stages.open.remove(id) else {
            return StepOutcome::Absent;
        };
        let rows = stage.rows.iter().map(|row| delete(row.number));
        effects.stage_rows.extend(rows);
        StepOutcome::Dropped
    }
}
