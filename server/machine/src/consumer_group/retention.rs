//! What a queue does before retention deletes its records (ADR 0034).
//!
//! A record that the queue has made wait ages from the end of that wait, and the log keeps it meanwhile. If it must go all the
//! same, it becomes a dead letter first. A leased record stays until it is settled. The rest of the backlog is lost.
//! No hold lasts for ever: an *overdue* record goes even if it is leased, or its dead letter is refused.

use std::ops::Range;

use kelda_proto::{
    internal::v1::Deletion,
    limits::DELAY_MS_MAX,
    v1::{DeadLetterReason, RecordState},
};

use super::{
    ConsumerGroup, Found, PartitionId,
    queue::{At, Record, State},
};

/// Records that one call gives up: a few milliseconds of work.
const EVICTIONS_AT_ONCE: usize = 4096;

/// The next step of an eviction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Eviction {
    /// The queue needs no record before this offset, once its changes are committed.
    Done(i64),
    /// Pass the records from this offset on to [`ConsumerGroup::evict_unread`]: some may be scheduled.
    Read(i64),
    /// Call again when the dead letters are written.
    Wait,
}

impl ConsumerGroup {
    /// The first record that the log must keep for this queue, or the end of the deletion.
    pub fn held_from(&self, deletion: &Deletion) -> i64 {
        let start = deletion.start_offset.max(deletion.oversize_end_offset);
        let mut records = self
            .queue
            .range(deletion.into(), start..deletion.end_offset);
        // Each failed read of a damaged record makes it wait anew.
        let held = records.find(|(at, it)| self.is_held(it, deletion) && !self.is_damaged(*at));
        held.map_or(deletion.end_offset, |(at, _)| at.1)
    }

    fn is_held(&self, record: &Record, deletion: &Deletion) -> bool {
        // A member could otherwise put a record off again and again.
        let latest_ms = record
            .due_ms
            .saturating_add(deletion.retention_ms)
            .saturating_add(DELAY_MS_MAX);
        let until_ms = record
            .waited_until_ms()
            .map(|it| it.min(latest_ms).saturating_add(deletion.retention_ms));
        record.needs_log()
            && until_ms > Some(self.now.wall_ms)
            && !record.has_expired(self.now.wall_ms, self.doubt)
    }

    /// Gives up some of the records of a deletion, as far as it does not hold them.
    pub fn evict(&mut self, deletion: &Deletion) -> Eviction {
        let id = PartitionId::from(deletion);
        if !self.is_queue() || !self.partitions.contains_key(&id) {
            return Eviction::Done(deletion.end_offset);
        }
        self.lose_before(id, deletion.start_offset);
        let end = self.held_from(deletion);
        let unleased = |group: &Self, count| -> Vec<At> {
            let records = group.queue.range(id, deletion.start_offset..end);
            let records = records.filter(|(_, it)| {
                it.needs_log() && !matches!(it.state, State::Leased { .. } | State::Unread)
            });
            records.map(|(at, _)| at).take(count).collect()
        };
        for at in unleased(self, EVICTIONS_AT_ONCE) {
            self.evict_record(at);
        }
        if !unleased(self, 1).is_empty() {
            return Eviction::Wait;
        }
        match self.partitions[&id].next() {
            Some(next) if next < end => Eviction::Read(next),
            _ => Eviction::Done(self.needed_from(deletion)),
        }
    }

    /// The first record of a deletion that a queue has not given up, or its end.
    pub fn needed_from(&self, deletion: &Deletion) -> i64 {
        let id = PartitionId::from(deletion);
        let Some(partition) = self.partitions.get(&id) else {
            return deletion.end_offset;
        };
        let end = partition
            .next()
            .unwrap_or(deletion.start_offset)
            .min(deletion.end_offset);
        let mut records = self.queue.range(id, deletion.start_offset..end);
        // Its member has the bytes, so it is lost only if it comes back.
        let is_overdue_lease = |at: &At, it: &Record| {
            at.1 < deletion.overdue_end_offset && matches!(it.state, State::Leased { .. })
        };
        records
            .find(|(at, it)| it.needs_log() && !is_overdue_lease(at, it))
            .map_or(end, |(at, _)| at.1)
    }

    /// The first offset of a deletion that the consumer group has not read, if there is one.
    pub fn first_unread(&self, deletion: &Deletion) -> Option<i64> {
        let next = self.partitions.get(&deletion.into())?.next().unwrap_or(0);
        Some(next.max(deletion.start_offset)).filter(|it| *it < deletion.end_offset)
    }

    /// Whether a deletion waits for dead letters.
    pub fn has_dead_in(&self, deletion: &Deletion) -> bool {
        let mut dead = self.dead_before(deletion, deletion.end_offset);
        dead.any(|at| !self.is_damaged(at))
    }

    /// Counts the overdue records of a deletion as lost whose dead letters are not written.
    pub fn lose_overdue_dead(&mut self, deletion: &Deletion) {
        let end = deletion.overdue_end_offset.min(deletion.end_offset);
        for at in self.dead_before(deletion, end).collect::<Vec<_>>() {
            self.lose_record(at, RecordState::Lost);
        }
    }

    fn dead_before(&self, deletion: &Deletion, end: i64) -> impl Iterator<Item = At> {
        let (id, start) = (PartitionId::from(deletion), deletion.start_offset);
        let dead = self.queue.dead_in(id, start..end);
        dead.filter(|at| self.queue.record(*at).needs_log())
    }

    /// Gives up unread records from offset `from` on, if the queue is still there. Shortens the deletion if it holds one.
    pub fn evict_unread(&mut self, deletion: &mut Deletion, from: i64, found: &[Found]) {
        let id = PartitionId::from(&*deletion);
        if !self.is_queue()
            || self
                .partitions
                .get(&id)
                .is_none_or(|it| it.next() != Some(from))
        {
            return;
        }
        let mut end = from;
        for (offset, found) in (from..self.held_from(deletion)).zip(found) {
            let (at, record) = ((id, offset), found.record());
            let is_exception =
                found.is_scheduled() || record.has_expired(self.now.wall_ms, self.doubt);
            if is_exception && self.queue.state(at).is_none() {
                if offset >= deletion.oversize_end_offset && self.is_held(&record, deletion) {
                    deletion.end_offset = offset;
                    break;
                }
                self.queue.insert(at, record);
            }
            if self.queue.state(at).is_some() && self.queue.record(at).needs_log() {
                self.skip_to(id, offset, RecordState::Lost);
                self.position_mut(id).offset = Some(offset + 1);
                self.evict_record(at);
            }
            end = offset + 1;
        }
        self.skip_to(id, end, RecordState::Lost);
        self.note_unread(id);
    }

    /// As [`ConsumerGroup::evict_unread`], for any number of records that cannot be read.
    pub fn evict_damaged(&mut self, deletion: &Deletion, offsets: Range<i64>) {
        let id = PartitionId::from(deletion);
        let next = self.partitions.get(&id).and_then(|it| it.next());
        if self.is_queue() && next == Some(offsets.start) {
            let end = offsets.end.min(self.held_from(deletion));
            self.skip_to(id, end, RecordState::Lost);
        }
    }

    fn evict_record(&mut self, at: At) {
        let record = self.queue.record(at);
        if matches!(record.state, State::Dead(_)) {
            // Its dead letter cannot be written, and the log would wait for ever.
            if self.is_damaged(at) {
                self.lose_record(at, RecordState::Lost);
            }
            return;
        }
        if record.has_expired(self.now.wall_ms, self.doubt) {
            self.expire(at);
        } else if record.waited_until_ms().is_some() {
            self.withdraw(at, DeadLetterReason::Retention.into());
        } else {
            self.lose_record(at, RecordState::Lost);
        }
    }
}
