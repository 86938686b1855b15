//! Damaged records that no replica has. A consumer group waits for them, since the disk may recover, unless an operator has set
//! `skip_damaged`. Then it drops them, and counts each once.

use std::ops::Range;

use kelda_proto::{
    internal::v1::{DamagedRange, Redriven},
    v1::{GroupGap, GroupThrottle, OffsetRange, RecordState, StallReason, ThrottleReason},
};

use super::{
    ConsumerGroup, PartitionId, Refusal,
    queue::{At, State},
    rows::{add_to_counter, is_counter},
};

/// Ranges that are remembered.
const RANGES_MAX: usize = 1024;

/// Tells members and operators that a consumer group waits for these records. It does not know their tier, so it advises for both.
pub fn damage_throttle(topic: &str, partition: i32, offsets: Range<i64>) -> GroupThrottle {
    GroupThrottle {
        reason: ThrottleReason::Damaged.into(),
        stall: StallReason::Damaged.into(),
        tier_outage_topic: None,
        message: format!(
            "offsets {} to {} in partition {partition} of topic {topic} are damaged, and no other replica has them: restore them (in tiered storage, put back the object that the leader's log names), or drop them with kelda group alter --skip-damaged; in a table, kelda topic compact --accept-loss lets all readers pass",
            offsets.start,
            offsets.end - 1
        ),
        damage: Some(GroupGap {
            topic: topic.to_owned(),
            partition,
            from_offset: offsets.start,
            to_offset: offsets.end,
            damaged: true,
        }),
    }
}

impl ConsumerGroup {
    /// Whether it drops damaged records.
    pub fn skips_damaged(&self) -> bool {
        self.settings.skip_damaged
    }

    /// A read has found these records damaged, in one of its partitions or in its dead-letter topic.
    pub fn note_damage(&mut self, id: PartitionId, offsets: Range<i64>) {
        if id == self.letter_partition() {
            let letters = self.queue.letters().filter(|it| offsets.contains(&it.0));
            for (_, at) in letters.collect::<Vec<_>>() {
                match self.skips_damaged() {
                    true => self.drop_damaged(at),
                    false => self.wait_for_damage(at.0, at.1..at.1 + 1),
                }
            }
        }
        if !self.partitions.contains_key(&id) || !is_range(&offsets) {
            return;
        }
        match (self.skips_damaged(), self.is_queue()) {
            (false, _) => self.wait_for_damage(id, offsets),
            (true, true) => self.skip_in_queue(id, offsets),
            (true, false) => self.skip_in_log(id, offsets),
        }
    }

    /// As [`ConsumerGroup::note_damage`], for a read on another node.
    pub(super) fn report_damage(&mut self, damaged: &DamagedRange) -> Result<(), Refusal> {
        let offsets = damaged.start_offset..damaged.end_offset;
        if !damaged.are_dead_letters {
            self.note_damage(
                PartitionId::new(damaged.topic_id, damaged.partition),
                offsets,
            );
        } else if self.skips_damaged() && is_range(&offsets) {
            self.purge_damaged(damaged.topic_id, offsets)?;
        }
        Ok(())
    }

    fn wait_for_damage(&mut self, id: PartitionId, offsets: Range<i64>) {
        self.mark_damage(id, &offsets);
        if self.damage.get(&(id, offsets.start)) == Some(&offsets.end) {
            return;
        }
        if self.damage.len() >= RANGES_MAX {
            self.damage.clear();
        }
        self.damage.insert((id, offsets.start), offsets.end);
        self.revisions.progress += 1;
    }

    /// These records were read after all. If others of their range are still damaged, the next read says so.
    pub(super) fn forget_damage(&mut self, id: PartitionId, read: Range<i64>) {
        self.damage
            .retain(|(of, start), end| *of != id || *end <= read.start || read.end <= *start);
        self.unmark_if(id, |it| {
            it.reason() == StallReason::Damaged
                && it.offset < read.end
                && read.start < it.end_offset
        });
    }

    fn skip_in_queue(&mut self, id: PartitionId, offsets: Range<i64>) {
        for at in self.queue.offsets(id, offsets.clone()) {
            if self.queue.record(at).needs_log() {
                self.drop_damaged(at);
            }
        }
        if self.partitions[&id].next() >= Some(offsets.start) {
            self.skip_to(id, offsets.end, RecordState::Damaged);
        }
    }

    fn drop_damaged(&mut self, at: At) {
        if is_due_for_a_read(&self.queue.record(at).state) {
            self.lose_record(at, RecordState::Damaged);
        }
    }

    /// The committed offset stays, since the member may still work on earlier records.
    fn skip_in_log(&mut self, id: PartitionId, offsets: Range<i64>) {
        let partition = &self.partitions[&id];
        let counted = partition
            .next()
            .unwrap_or(0)
            .max(partition.stored.damaged_end_offset);
        if counted < offsets.end {
            self.lose(
                id,
                offsets.start.max(counted)..offsets.end,
                RecordState::Damaged,
            );
            self.position_mut(id).damaged_end_offset = offsets.end;
        }
    }

    /// Marks dead letters as purged, and counts those that were waiting.
    fn purge_damaged(&mut self, topic_id: u64, offsets: Range<i64>) -> Result<(), Refusal> {
        let marked = |group: &Self| -> i64 {
            let ranges = group
                .redriven
                .ranges
                .iter()
                .filter(|_| group.redriven.topic_id == topic_id);
            let clamp = |offset: i64| offset.clamp(offsets.start, offsets.end);
            ranges
                .map(|it| clamp(it.end_offset) - clamp(it.start_offset))
                .sum()
        };
        let before = marked(self);
        self.add_redriven(&Redriven {
            topic_id,
            ranges: vec![OffsetRange {
                start_offset: offsets.start,
                end_offset: offsets.end,
            }],
            needed_offset: None,
        })?;
        let count = marked(self) - before;
        add_to_counter(&mut self.counts_mut().damaged, count);
        Ok(())
    }

    /// Whether the queue waits for this unsettled record to become readable.
    pub(super) fn is_damaged(&self, at: At) -> bool {
        self.is_in_damage(at) && self.queue.state(at).is_some_and(is_due_for_a_read)
    }

    pub(super) fn is_in_damage(&self, at: At) -> bool {
        let mut ranges = self.damage.range((at.0, 0)..=at);
        ranges.any(|(_, end)| at.1 < *end)
    }

    /// The first damaged range of a partition that it has met since it was loaded, and still waits for.
    pub(super) fn awaited_damage(&self, id: PartitionId) -> Option<Range<i64>> {
        let ranges = self.damage.range((id, 0)..=(id, i64::MAX));
        let mut ranges = ranges.map(|(&(_, start), &end)| start..end);
        ranges.find(|it| self.waits_for(id, it.clone()))
    }

    /// The first damaged range that it still waits for.
    pub(super) fn first_damage(&self) -> Option<GroupThrottle> {
        self.damage.iter().find_map(|(&(id, start), &end)| {
            self.waits_for(id, start..end)
                .then(|| damage_throttle(&self.partitions[&id].topic, id.number.0, start..end))
        })
    }
}

/// A member has the bytes of a leased record, and a scheduled one may be readable again when it is due.
fn is_due_for_a_read(state: &State) -> bool {
    matches!(
        state,
        State::Blocked | State::Ready | State::Delayed { .. } | State::Dead(_)
    )
}

fn is_range(offsets: &Range<i64>) -> bool {
    !offsets.is_empty() && is_counter(offsets.start) && is_counter(offsets.end)
}
