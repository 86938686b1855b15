//! What became of a record. Most are simply done, so only the last exceptions are stored.

use std::ops::Range;

use kelda_proto::{
    internal::v1::EndedRange,
    v1::{DescribeRecordResponse, RecordState},
};

use super::{
    ConsumerGroup, Key, PartitionId, Refusal,
    queue::{At, Record, State},
};

/// All are in one row, which each new one writes again.
pub(super) const RANGES_MAX: usize = 256;

pub(super) fn partition_of(range: &EndedRange) -> PartitionId {
    PartitionId::new(range.topic_id, range.partition)
}

impl ConsumerGroup {
    /// Removes an unsettled record for good.
    pub(super) fn end(&mut self, at: At, state: RecordState) {
        // A dead letter may be back at an offset that the queue will read again, and that ending counts.
        if self.queue.finish(at).past().letter.is_none()
            || Some(at.1) < self.partitions[&at.0].next()
        {
            self.remember(at.0, at.1..at.1 + 1, state);
        }
    }

    pub(super) fn remember(&mut self, id: PartitionId, offsets: Range<i64>, state: RecordState) {
        if offsets.is_empty() {
            return;
        }
        self.changed.insert(Key::History);
        let ranges = &mut self.history.ranges;
        match ranges.iter_mut().rfind(|it| partition_of(it) == id) {
            Some(last) if last.state() == state && last.end_offset == offsets.start => {
                last.end_offset = offsets.end;
            }
            _ => ranges.push(EndedRange {
                topic_id: id.topic.0,
                partition: id.number.0,
                start_offset: offsets.start,
                end_offset: offsets.end,
                state: state.into(),
            }),
        }
        if ranges.len() > RANGES_MAX {
            let oldest = ranges.remove(0);
            if self.partitions.contains_key(&partition_of(&oldest)) {
                let position = self.position_mut(partition_of(&oldest));
                position.history_offset = position.history_offset.max(oldest.end_offset);
            }
        }
    }

    /// Forgets how the records from an offset on ended.
    pub(super) fn forget_from(&mut self, id: PartitionId, offset: i64) {
        self.history.ranges.retain_mut(|range| {
            if partition_of(range) == id && range.end_offset > offset {
                range.end_offset = offset;
                self.changed.insert(Key::History);
            }
            range.start_offset < range.end_offset
        });
    }

    /// All that it knows of a record: not its dead letter.
    pub fn describe_record(
        &self,
        id: PartitionId,
        offset: i64,
    ) -> Result<DescribeRecordResponse, Refusal> {
        let partition = self.partitions.get(&id).ok_or(Refusal::NotRead)?;
        if self.queue.state((id, offset)).is_some() {
            return Ok(self.describe_unsettled(self.queue.record((id, offset))));
        }
        let has_it = |it: &&EndedRange| {
            partition_of(it) == id && (it.start_offset..it.end_offset).contains(&offset)
        };
        let mut described = DescribeRecordResponse::default();
        let state = match self.history.ranges.iter().rfind(has_it) {
            _ if Some(offset) >= partition.next() => {
                let owner = self.classic_owners().remove(&id);
                described
                    .member_id
                    .clone_from(owner.unwrap_or(&partition.stored.owner));
                RecordState::Pending
            }
            Some(range) => range.state(),
            None if offset < partition.stored.history_offset => RecordState::Passed,
            None => RecordState::Done,
        };
        described.set_state(state);
        Ok(described)
    }

    pub(super) fn describe_unsettled(&self, record: &Record) -> DescribeRecordResponse {
        let by_wall_clock = |until_ms: i64| {
            Some(
                self.now
                    .wall_ms
                    .saturating_add(until_ms - self.now.steady_ms),
            )
        };
        let mut member_id = None;
        let (state, until_time_ms) = match record.state {
            State::Scheduled => (RecordState::Scheduled, Some(record.due_ms)),
            State::Blocked => (RecordState::Blocked, None),
            State::Ready => (RecordState::Ready, None),
            State::Leased { lease, until_ms } => {
                let member = self
                    .members
                    .iter()
                    .find(|(_, it)| it.stored.epoch == lease.holder);
                member_id = member.map(|(id, _)| id.clone());
                (RecordState::Leased, by_wall_clock(until_ms))
            }
            State::Delayed { until_ms } => (RecordState::Delayed, by_wall_clock(until_ms)),
            State::Dead(_) => (RecordState::DeadLetter, None),
            State::Cancelled => (RecordState::Cancelled, None),
            State::Unread => (RecordState::Pending, None),
        };
        DescribeRecordResponse {
            state: state.into(),
            attempts: record.attempts.cast_signed(),
            last_cause: record.past().cause.into(),
            member_id: member_id.unwrap_or_default(),
            until_time_ms,
            isolated: record.past().is_suspect,
            dead_letter: None,
        }
    }
}
