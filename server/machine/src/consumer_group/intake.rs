//! How records come into a queue: it reads a little ahead of its members, as far as its windows allow.

use std::ops::{Bound, Range};

use kelda_proto::v1::{GroupGap, GroupMode};
use kelda_types::COUNTER_MAX;

use super::{
    ConsumerGroup, PartitionId, Refusal, TAKE_BYTES_MAX, TAKE_RECORDS_MAX, TableCapacity,
    queue::{Record, State},
};

/// From so many records on, those that are scheduled or blocked count towards the windows. Their rows take some 7 MB.
const RECORDS_MAX: usize = 250_000;
/// The window of a partition when the table is full.
const WINDOW_MIN: i64 = 32;
/// Ready records of all partitions at which reading pauses.
const READY_MAX: usize = 32_768;
/// Ready records of a partition below which it is read past any number of blocked ones.
const READY_MIN: i64 = 128;
/// Gaps that wait for a member; further ones are only counted.
const GAPS_MAX: usize = 100;

/// What a queue needs to know of a record.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Found {
    /// Hash of its key.
    pub key: Option<u64>,
    /// Its encoded size.
    pub size_bytes: u32,
    /// When it was appended.
    pub append_time_ms: i64,
    /// As in the record.
    pub deliver_at_ms: Option<i64>,
    /// As in the record.
    pub ttl_ms: Option<i64>,
}

impl ConsumerGroup {
    /// Takes note of the offsets that a partition's log has. Records before them are skipped, unless a member has them.
    pub fn observe(&mut self, id: PartitionId, log: Range<i64>) {
        let is_queue = self.is_queue();
        let Some(partition) = self.partitions.get_mut(&id).filter(|_| is_queue) else {
            return;
        };
        if log.end > partition.end {
            partition.end = log.end;
            self.revisions.progress += 1;
        }
        let next = partition.stored.offset;
        if next < Some(log.start) {
            self.position_mut(id).offset = Some(log.start);
        }
        self.skip(id, next.unwrap_or(log.start).min(log.start)..log.start);
        self.note_unread(id);
    }

    /// Skips records that were never read, and the unsettled ones before them.
    fn skip(&mut self, id: PartitionId, unread: Range<i64>) {
        let (mut from_offset, mut skipped) = (unread.start, unread.end - unread.start);
        let gone = self.queue.range(id, 0..unread.end);
        let gone = gone.filter(|(_, record)| !matches!(record.state, State::Leased { .. }));
        for at in gone.map(|(at, _)| at).collect::<Vec<_>>() {
            self.queue.finish(at);
            from_offset = from_offset.min(at.1);
            skipped += i64::from(at.1 < unread.start);
        }
        if skipped > 0 {
            let all = self.counts.skipped.saturating_add(skipped);
            self.counts_mut().skipped = all.min(COUNTER_MAX.cast_signed());
            self.gaps.push(GroupGap {
                topic: self.partitions[&id].topic.clone(),
                partition: id.number.0,
                from_offset,
                to_offset: unread.end,
            });
            self.gaps.truncate(GAPS_MAX);
        }
    }

    pub(super) fn note_unread(&mut self, id: PartitionId) {
        let partition = &self.partitions[&id];
        if partition
            .stored
            .offset
            .is_some_and(|next| next < partition.end)
        {
            self.queue.unread.insert(id);
        } else {
            self.queue.unread.remove(&id);
        }
    }

    /// Says why a partition cannot be read, or that it can.
    pub fn set_failure(&mut self, id: PartitionId, failure: Option<String>) {
        if let Some(partition) = self.partitions.get_mut(&id)
            && partition.failure != failure
        {
            partition.failure = failure;
            self.revisions.progress += 1;
        }
    }

    /// As [`ConsumerGroup::set_failure`], where none of its records can be read.
    pub fn set_unreachable(&mut self, id: PartitionId, failure: Option<String>) {
        if let Some(partition) = self.partitions.get_mut(&id) {
            partition.is_unreachable = failure.is_some();
        }
        self.set_failure(id, failure);
    }

    /// The partitions to read now, from the one after `last` on, each with its topic and first offset.
    pub fn to_read(&self, last: PartitionId) -> impl Iterator<Item = (PartitionId, &str, i64)> {
        let later = self
            .queue
            .unread
            .range((Bound::Excluded(last), Bound::Unbounded));
        let unread = later.chain(self.queue.unread.range(..=last));
        // Records that a full window holds back must not keep other partitions from being read.
        let has_enough = self.queue.ready_count() >= READY_MAX && self.next_to_lease().is_some();
        unread.take_while(move |_| !has_enough).filter_map(|id| {
            let (partition, tally) = (&self.partitions[id], self.queue.tally(*id));
            // The further it reads, the more records are blocked, and each of these costs a step more.
            let has_few = tally.ready < READY_MIN || tally.ready + tally.blocked < TAKE_RECORDS_MAX;
            let is_low = has_few && tally.ready_bytes < TAKE_BYTES_MAX;
            (is_low && !self.is_full(*id)).then_some((
                *id,
                &*partition.topic,
                partition.stored.offset?,
            ))
        })
    }

    /// Whether the window of a partition is full.
    pub(super) fn is_full(&self, id: PartitionId) -> bool {
        let (tally, window) = (
            self.queue.tally(id),
            i64::from(self.config().window_records()),
        );
        let all = tally.in_window() + tally.scheduled + tally.blocked;
        match self.table_capacity {
            TableCapacity::Plenty if self.queue.len() < RECORDS_MAX => tally.in_window() >= window,
            TableCapacity::Plenty | TableCapacity::Little => all >= window,
            TableCapacity::Full => all >= window.min(WINDOW_MIN),
        }
    }

    /// Adds the records from offset `from` on while they fit, if the queue is still there.
    pub fn admit(&mut self, id: PartitionId, from: i64, found: &[Found]) {
        if !self.is_queue()
            || self
                .partitions
                .get(&id)
                .is_none_or(|it| it.stored.offset != Some(from))
        {
            return;
        }
        // Very many that are due at once line up in steps, and later records must not pass them.
        if self
            .queue
            .first_scheduled()
            .is_some_and(|(due_ms, _)| due_ms <= self.now.wall_ms)
        {
            return;
        }
        let is_by_key = self.settings.mode() == GroupMode::QueueByKey;
        let mut next = from;
        for found in found {
            if self.is_full(id) {
                break;
            }
            let deliver_at_ms = found.deliver_at_ms.unwrap_or(i64::MIN);
            let record = Record {
                key: found.key.filter(|_| is_by_key),
                size_bytes: found.size_bytes,
                due_ms: found.append_time_ms.max(deliver_at_ms),
                ttl_ms: found.ttl_ms.unwrap_or(0),
                ..Record::default()
            };
            match self.queue.state((id, next)) {
                // It was cancelled.
                Some(_) => self.queue.finish((id, next)),
                None if deliver_at_ms > self.now.wall_ms => self.queue.insert((id, next), record),
                None => self.queue.line_up((id, next), record),
            }
            next += 1;
        }
        if next > from {
            self.position_mut(id).offset = Some(next);
            self.note_unread(id);
        }
    }

    /// Keeps a record with this `deliver_at_ms` from being delivered.
    pub fn cancel(
        &mut self,
        id: PartitionId,
        offset: i64,
        deliver_at_ms: Option<i64>,
    ) -> Result<(), Refusal> {
        self.check_mode(self.is_queue())?;
        let partition = self.partitions.get(&id).ok_or(Refusal::NotRead)?;
        if deliver_at_ms <= Some(self.now.wall_ms) {
            return Err(Refusal::NotScheduled);
        }
        match self.queue.state((id, offset)) {
            Some(State::Scheduled) => self.queue.finish((id, offset)),
            Some(State::Cancelled) => {}
            Some(_) => return Err(Refusal::NotScheduled),
            None if Some(offset) < partition.stored.offset => {}
            None if self.table_capacity == TableCapacity::Full => return Err(Refusal::TABLE_FULL),
            None => {
                let cancelled = Record {
                    state: State::Cancelled,
                    ..Record::default()
                };
                self.queue.insert((id, offset), cancelled);
                // Its partition may have no row yet.
                self.position_mut(id);
            }
        }
        Ok(())
    }
}
