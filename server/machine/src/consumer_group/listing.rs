//! Lists records by state, for operators. It agrees with [`ConsumerGroup::describe_record`].

use std::ops::Range;

use kelda_proto::{
    internal::v1::GroupRecordsPage,
    v1::{DescribeRecordResponse, GroupRecord, RecordState},
};

use super::{ConsumerGroup, PartitionId, Refusal, history::partition_of, queue::State};

impl ConsumerGroup {
    /// The first records of a state from a place on.
    pub fn list_records(&self, page: &GroupRecordsPage) -> Result<Vec<GroupRecord>, Refusal> {
        self.check_exists()?;
        let first = PartitionId::new(page.topic_id, page.partition);
        let (state, mut listed) = (page.state(), Vec::new());
        for (&id, partition) in self.partitions.range(first..) {
            let left = page.size as usize - listed.len();
            if left == 0 {
                break;
            }
            let from = if id == first { page.offset } else { 0 };
            let tracked = self
                .queue
                .range(id, from..i64::MAX)
                .filter(|(_, record)| is_in(&record.state, state))
                .map(|((_, offset), record)| (offset..offset + 1, self.describe_unsettled(record)));
            let description = DescribeRecordResponse {
                state: state.into(),
                ..DescribeRecordResponse::default()
            };
            let ended = self
                .ended(id, from, state)
                .into_iter()
                .map(|it| (it, description.clone()));
            let mut found: Vec<_> = tracked.take(left).chain(ended).collect();
            found.sort_unstable_by_key(|(offsets, _)| offsets.start);
            listed.extend(
                found
                    .into_iter()
                    .take(left)
                    .map(|(offsets, description)| GroupRecord {
                        topic: partition.topic.clone(),
                        topic_id: id.topic.0,
                        partition: id.number.0,
                        offset: offsets.start,
                        end_offset: offsets.end,
                        description: Some(description),
                    }),
            );
        }
        Ok(listed)
    }

    /// The remembered records of a state, less those that have ended again since, or are back in the queue.
    fn ended(&self, id: PartitionId, from: i64, state: RecordState) -> Vec<Range<i64>> {
        let mut ranges = self
            .history
            .ranges
            .iter()
            .filter(|it| partition_of(it) == id);
        let mut found = Vec::new();
        while let Some(range) = ranges.find(|it| it.state() == state) {
            let (mut start, end) = (range.start_offset.max(from), range.end_offset);
            let later = ranges.clone().map(|it| (it.start_offset, it.end_offset));
            let back = self
                .queue
                .range(id, start..end)
                .map(|(at, _)| (at.1, at.1 + 1));
            let mut holes: Vec<_> = later.chain(back).chain([(end, i64::MAX)]).collect();
            holes.sort_unstable();
            for (hole_start, hole_end) in holes {
                if start < hole_start {
                    found.push(start..hole_start);
                }
                start = start.max(hole_end);
            }
        }
        found
    }
}

fn is_in(state: &State, wanted: RecordState) -> bool {
    let unsettled = match state {
        State::Scheduled => RecordState::Scheduled,
        State::Blocked => RecordState::Blocked,
        State::Ready => RecordState::Ready,
        State::Leased { .. } => RecordState::Leased,
        State::Delayed { .. } => RecordState::Delayed,
        State::Dead(_) => return wanted == RecordState::DeadLetter,
        State::Cancelled => return wanted == RecordState::Cancelled,
        State::Unread => return false,
    };
    wanted == unsettled || wanted == RecordState::Unspecified
}
