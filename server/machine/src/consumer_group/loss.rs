//! Lost records: a log has deleted them before the consumer group was done with them. Each is counted once.
//!
//! Damaged records leave the same way, as do those that a filter passes over. Their `cause` is `Damaged` or `Filtered`.
//! That of a hole is `Passed`, and nothing counts it.

use std::ops::Range;

use kelda_proto::{
    internal::v1::Deletion,
    v1::{GroupGap, GroupLoss, RecordState},
};

use super::{
    ConsumerGroup, PartitionId,
    queue::{At, State},
    rows::{add_to_counter, is_counter},
};

/// Gaps that wait for a member; further ones are only counted.
const GAPS_MAX: usize = 100;

impl From<&Deletion> for PartitionId {
    fn from(deletion: &Deletion) -> Self {
        Self::new(deletion.topic_id, deletion.partition)
    }
}

impl ConsumerGroup {
    /// Counts the records that a log has deleted.
    pub fn deleted(&mut self, deletion: &Deletion) {
        for start in [deletion.start_offset, deletion.end_offset] {
            self.observe(deletion.into(), start..start);
        }
    }

    /// Adds what [`ConsumerGroup::deleted`] would count, and the leased records.
    pub fn preview(&self, deletion: &Deletion, loss: &mut GroupLoss) {
        let id = PartitionId::from(deletion);
        if id == self.letter_partition() {
            loss.records += self
                .queue
                .letters()
                .take_while(|(letter, _)| *letter < deletion.end_offset)
                .count() as i64;
        }
        let Some(partition) = self.partitions.get(&id) else {
            return;
        };
        let next = partition.next().unwrap_or(0).max(deletion.start_offset);
        add_to_counter(
            &mut loss.records,
            deletion.end_offset.saturating_sub(next).max(0),
        );
        for (at, record) in self
            .queue
            .range(id, deletion.start_offset..deletion.end_offset)
        {
            loss.records += i64::from(record.needs_log()) - i64::from(at.1 >= next);
            loss.waiting_records += i64::from(record.needs_log() && record.is_waiting());
        }
    }

    /// A log starts at this offset. If the consumer group has no position there, it starts there, too.
    pub(super) fn lose_before(&mut self, id: PartitionId, log_start: i64) {
        if id == self.letter_partition() {
            self.lose_letters(log_start);
        }
        if !self.partitions.contains_key(&id) || !is_counter(log_start) {
            return;
        }
        let (holes, skipped) = (self.take_holes(id, log_start), self.counts.skipped);
        self.count_losses_before(id, log_start);
        let holes = holes.min(self.counts.skipped - skipped);
        if holes > 0 {
            self.counts_mut().skipped -= holes;
            // Without a committed offset, the count says where the gap begins, so that offset is stored first.
            let committed = self.committed(id);
            let position = self.position_mut(id);
            position.offset = position.offset.or(committed);
            position.lost_records -= holes.min(position.lost_records);
        }
    }

    /// Says how many of the unread offsets of a deletion have no record. Afterwards nobody can tell, and they would count as lost.
    pub fn expect_holes(&mut self, deletion: &Deletion, unread: i64, count: i64) {
        // A damaged log may report more, and the first unread offset has a record.
        let is_plausible = count < deletion.end_offset - unread;
        let partition = self.partitions.get_mut(&deletion.into());
        if let Some(partition) = partition.filter(|_| is_plausible) {
            partition.holes = Some((unread..deletion.end_offset, count));
        }
    }

    /// The expected holes, if the log has lost all of their range, and the consumer group has not moved on meanwhile.
    fn take_holes(&mut self, id: PartitionId, log_start: i64) -> i64 {
        let partition = self
            .partitions
            .get_mut(&id)
            .expect("the caller has checked it");
        match partition.holes.take_if(|it| it.0.start < log_start) {
            Some((range, count))
                if range.end <= log_start && partition.next() == Some(range.start) =>
            {
                count
            }
            _ => 0,
        }
    }

    fn count_losses_before(&mut self, id: PartitionId, log_start: i64) {
        if self.is_queue() {
            self.start_at(&[(id, log_start)]);
            let gone = self.queue.range(id, 0..log_start);
            let gone = gone.filter(|(_, it)| {
                it.needs_log() && !matches!(it.state, State::Leased { .. } | State::Unread)
            });
            for at in gone.map(|(at, _)| at).collect::<Vec<_>>() {
                self.lose_record(at, RecordState::Lost);
            }
            self.skip_to(id, log_start, RecordState::Lost);
        } else if self.settings.is_version_2 {
            // The committed offset stays, so that its reader hears of the gap.
            match self.partitions[&id].next() {
                Some(next) if next >= log_start => return,
                Some(next) => self.lose(id, next..log_start, RecordState::Lost),
                None => self.position_mut(id).history_offset = log_start,
            }
            self.position_mut(id).lost_end_offset = Some(log_start);
        }
    }

    /// Lets a queue go on at this offset, if it has not read so far.
    pub(super) fn skip_to(&mut self, id: PartitionId, end: i64, cause: RecordState) {
        let Some(mut next) = self.partitions[&id].next().filter(|it| *it < end) else {
            return;
        };
        for at in self.queue.offsets(id, next..end) {
            self.lose(id, next..at.1, cause);
            next = at.1 + 1;
            match self.queue.record(at).state {
                State::Cancelled => self.end(at, RecordState::Cancelled),
                State::Unread => self.lose_record(at, cause),
                // It is back from the dead letters.
                _ => {}
            }
        }
        self.lose(id, next..end, cause);
        self.position_mut(id).offset = Some(end);
        self.note_unread(id);
    }

    /// Moves past offsets that have no record, if it still stands at the first.
    pub fn pass_hole(&mut self, id: PartitionId, hole: Range<i64>) {
        let next = self.partitions.get(&id).and_then(|it| it.next());
        if hole.is_empty() || next != Some(hole.start) {
            return;
        }
        if self.is_queue() {
            self.skip_to(id, hole.end, RecordState::Passed);
        } else if self.classic.is_used() && self.committed(id).is_none() {
            // Kafka's clients choose their own start if there is no committed offset.
            self.position_mut(id).lost_end_offset = Some(hole.end);
        } else if self.committed(id).is_none_or(|it| it == hole.start) {
            // An earlier committed offset stays, so that its reader hears of the gap.
            self.position_mut(id).offset = Some(hole.end);
        }
    }

    /// Compaction has removed these records, in a pass that began before the queue came to them. They count as holes, as if the
    /// pass had ended earlier. Only those that the queue has tried are lost.
    pub fn drop_compacted(&mut self, id: PartitionId, offsets: &[i64]) {
        for at in offsets.iter().map(|offset| (id, *offset)) {
            let cause = match self.queue.state(at) {
                None | Some(State::Leased { .. } | State::Unread) => continue,
                Some(_) if !self.queue.record(at).needs_log() => continue,
                Some(_) if self.queue.record(at).attempts > 0 => RecordState::Lost,
                Some(_) => RecordState::Passed,
            };
            self.lose_record(at, cause);
        }
    }

    /// The dead-letter topic has deleted the bytes of the records that came back from before this offset.
    pub(super) fn lose_letters(&mut self, log_start: i64) {
        let gone = self
            .queue
            .letters()
            .take_while(|(letter, _)| *letter < log_start);
        for (_, at) in gone.collect::<Vec<_>>() {
            self.lose_record(at, RecordState::Lost);
        }
    }

    pub(super) fn lose_record(&mut self, at: At, cause: RecordState) {
        self.queue.finish(at);
        self.lose(at.0, at.1..at.1 + 1, cause);
    }

    pub(super) fn lose(&mut self, id: PartitionId, offsets: Range<i64>, cause: RecordState) {
        if offsets.is_empty() || cause == RecordState::Passed {
            return;
        }
        let count = offsets.end - offsets.start;
        if cause == RecordState::Filtered {
            return add_to_counter(&mut self.counts_mut().filtered, count);
        }
        let damaged = cause == RecordState::Damaged;
        if damaged {
            add_to_counter(&mut self.counts_mut().damaged, count);
        } else {
            add_to_counter(&mut self.counts_mut().skipped, count);
            add_to_counter(&mut self.position_mut(id).lost_records, count);
        }
        self.remember(id, offsets.clone(), cause);
        if self.is_queue() {
            self.add_gap(id, offsets, damaged);
        }
    }

    /// A gap names only lost records, not the dead letters between them, until many wait for a member.
    fn add_gap(&mut self, id: PartitionId, offsets: Range<i64>, damaged: bool) {
        let (topic, partition) = (&self.partitions[&id].topic, id.number.0);
        let are_many = self.gaps.len() >= GAPS_MAX / 2;
        if let Some(gap) = self
            .gaps
            .iter_mut()
            .rfind(|it| it.partition == partition && it.topic == *topic && it.damaged == damaged)
            .filter(|it| are_many || it.to_offset == offsets.start)
        {
            gap.from_offset = gap.from_offset.min(offsets.start);
            gap.to_offset = gap.to_offset.max(offsets.end);
        } else if self.gaps.len() < GAPS_MAX {
            self.gaps.push(GroupGap {
                topic: topic.clone(),
                partition,
                from_offset: offsets.start,
                to_offset: offsets.end,
                damaged,
            });
        }
    }
}
