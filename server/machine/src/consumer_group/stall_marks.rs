//! Stalls that only a worker can find: a filter that fails on a record, damage, and crashes. Each leaves a *mark* in the row of its
//! partition, so that it outlasts the members, the coordinator, and the time in which the consumer group is loaded.
//!
//! A mark says what it rests on. It ends when that changes, so progress costs nothing here.

use std::ops::Range;

use kelda_proto::{
    internal::v1::{StallReport, StoredStall},
    v1::StallReason,
};

use super::{
    ConsumerGroup, PartitionId,
    queue::{At, State},
};

/// So many crashes without progress are a stall.
const CRASHES_MIN: u32 = 3;
/// After so long without another crash, the workers count as stopped. Supervisors pause for up to 5 minutes between two starts.
pub(super) const CRASH_MEMORY_MS: i64 = 900_000;
/// Members that were busy in other partitions count once in this time. So short runs that take a few records each are a stall
/// only if they starve a partition for a minute.
pub(super) const BUSY_INTERVAL_MS: i64 = 30_000;

impl ConsumerGroup {
    /// Takes the report of a member's stream, if the member owns the partition.
    pub(super) fn report_stall(&mut self, member: &str, report: &StallReport) {
        let id = PartitionId::new(report.topic_id, report.partition);
        let partition = self.partitions.get(&id);
        if !partition
            .is_some_and(|it| it.stored.owner == member && it.next() <= Some(report.offset))
        {
            return;
        }
        let is_recent =
            |it: StoredStall| self.now.wall_ms.saturating_sub(it.time_ms) < BUSY_INTERVAL_MS;
        if report.was_busy && self.mark_of(id).is_some_and(is_recent) {
            return;
        }
        match report.reason() {
            StallReason::Filter => self.mark(
                id,
                StoredStall {
                    reason: report.reason,
                    offset: report.offset,
                    schema_version: report.schema_version,
                    ..StoredStall::default()
                },
            ),
            StallReason::Crashes => self.mark_crash((id, report.offset), u32::MAX),
            _ => {}
        }
    }

    /// A worker has ended with this record, or lost its lease. A record in its first attempts shows no loop, however many other
    /// workers have just been killed.
    pub(super) fn mark_crash(&mut self, (id, offset): At, attempts: u32) {
        let before = match self.mark_of(id) {
            Some(mark) if mark.reason() != StallReason::Crashes => return,
            // The records of one worker fail together.
            Some(mark) if mark.time_ms == self.now.wall_ms => return,
            mark => mark.map_or(0, |it| it.count),
        };
        let mark = StoredStall {
            reason: StallReason::Crashes.into(),
            offset,
            count: before.saturating_add(1).min(attempts).max(before),
            time_ms: self.now.wall_ms,
            acked: self.counts.acked,
            ..StoredStall::default()
        };
        self.mark(id, mark);
    }

    /// It keeps the first damage of a partition.
    pub(super) fn mark_damage(&mut self, id: PartitionId, offsets: &Range<i64>) {
        let is_earlier =
            |it: StoredStall| it.reason() == StallReason::Damaged && it.offset < offsets.start;
        if !self.mark_of(id).is_some_and(is_earlier) {
            let mark = StoredStall {
                reason: StallReason::Damaged.into(),
                offset: offsets.start,
                end_offset: offsets.end,
                ..StoredStall::default()
            };
            self.mark(id, mark);
        }
    }

    fn mark(&mut self, id: PartitionId, mark: StoredStall) {
        let differs = self
            .partitions
            .get(&id)
            .is_some_and(|it| it.stored.stall != Some(mark));
        if self.stores_stalls && differs {
            self.position_mut(id).stall = Some(mark);
        }
    }

    /// Removes the mark of a partition if it is over.
    pub(super) fn unmark_if(&mut self, id: PartitionId, is_over: impl Fn(&StoredStall) -> bool) {
        let mark = self.partitions.get(&id).and_then(|it| it.stored.stall);
        if mark.as_ref().is_some_and(is_over) {
            self.position_mut(id).stall = None;
        }
    }

    /// The next filter gets its own attempt.
    pub(super) fn unmark_filter(&mut self) {
        for id in Vec::from_iter(self.partitions.keys().copied()) {
            self.unmark_if(id, |it| it.reason() == StallReason::Filter);
        }
    }

    /// The mark of a partition that is a stall now.
    pub(super) fn stalling_mark(&self, id: PartitionId) -> Option<StoredStall> {
        let mark = self.mark_of(id)?;
        let summary = self.partitions[&id].stored.summary;
        let has_work = !self.is_queue() || summary.is_some_and(|it| it.due_records > 0);
        let is_loop = mark.count >= CRASHES_MIN && has_work && self.paused().is_none();
        (mark.reason() != StallReason::Crashes || is_loop).then_some(mark)
    }

    /// The mark of a partition, unless the consumer group has got past it.
    fn mark_of(&self, id: PartitionId) -> Option<StoredStall> {
        let partition = self.partitions.get(&id)?;
        let mark = partition.stored.stall?;
        let is_ahead = partition.next() <= Some(mark.offset);
        let holds = match mark.reason() {
            StallReason::Filter => is_ahead,
            StallReason::Damaged => self.waits_for(id, mark.offset..mark.end_offset),
            StallReason::Crashes => {
                self.now.wall_ms.saturating_sub(mark.time_ms) < CRASH_MEMORY_MS
                    && mark.acked == self.counts.acked
                    && (self.is_queue() || is_ahead)
            }
            _ => false,
        };
        holds.then_some(mark)
    }

    /// Whether it still needs one of these damaged records.
    pub(super) fn waits_for(&self, id: PartitionId, damaged: Range<i64>) -> bool {
        let Some(partition) = self.partitions.get(&id) else {
            return false;
        };
        if self.skips_damaged() || damaged.is_empty() {
            return false;
        }
        let is_unsettled = match (self.outlined, partition.stored.summary) {
            (Some(_), Some(summary)) => summary.due_records > 0 && summary.due_offset < damaged.end,
            _ => {
                let mut unsettled = self.queue.range(id, damaged.clone());
                unsettled.any(|(_, it)| it.state != State::Scheduled)
            }
        };
        partition.next() < Some(damaged.end) || is_unsettled
    }
}
