//! The filter of a consumer group. The broker evaluates it; the machine only hears the results.
//!
//! A queue passes over the records that do not match as it reads. In the mode LOG, the member's stream reports them (see
//! `unreported.rs`). They are far too many for the history, so they are only counted.

use kelda_proto::{
    internal::v1::{Deletion, GroupLeave, UnmatchedRecords},
    v1::{DeadLetterReason, RecordState},
};

use super::{
    ConsumerGroup, Found, Key, PartitionId,
    queue::At,
    rows::{add_to_counter, is_counter},
};

/// Consecutive records with the same result of the filter.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Judged {
    /// They match, or there is no filter.
    Matched(Vec<Found>),
    /// So many do not match.
    Unmatched(i64),
    /// Compaction has removed so many.
    Hole(i64),
    /// The filter failed on this record, for this reason.
    Failed(Found, String),
}

impl Judged {
    fn count(&self) -> i64 {
        match self {
            Self::Matched(found) => found.len() as i64,
            Self::Unmatched(count) | Self::Hole(count) => *count,
            Self::Failed(..) => 1,
        }
    }
}

impl ConsumerGroup {
    /// Its filter; empty if it has none.
    pub fn filter(&self) -> &str {
        &self.settings.filter
    }

    /// The filter that has judged a record which is done, if it is still known.
    pub fn filter_of(&self, id: PartitionId, offset: i64) -> Option<&str> {
        let is_known = offset >= self.partitions.get(&id)?.stored.history_offset;
        (is_known && !self.filter().is_empty()).then_some(self.filter())
    }

    /// Changes the text of the filter, and nothing that rests on its meaning.
    pub(super) fn store_filter(&mut self, filter: &str) {
        filter.clone_into(&mut self.settings.filter);
        self.changed.insert(Key::Settings);
    }

    pub(super) fn set_filter(&mut self, filter: &str) {
        if filter == self.filter() {
            return;
        }
        self.store_filter(filter);
        self.unmark_filter();
        // The new filter cannot tell which of the earlier records were processed.
        for (id, partition) in &mut self.partitions {
            let judged = partition
                .next()
                .unwrap_or(0)
                .max(partition.stored.filtered_end_offset);
            if judged > partition.stored.history_offset {
                partition.stored.history_offset = judged;
                self.changed.insert(Key::Position(*id));
            }
        }
        self.end_streams();
    }

    /// In the mode LOG, a stream keeps the filter of its welcome, and must not pass over records with an old one. In a queue, a
    /// member that follows the declared filter needs a new welcome to hear of it. The sessions go on.
    fn end_streams(&mut self) {
        let interrupted = GroupLeave {
            silent_ms: 1,
            stalled: false,
        };
        let streams = self
            .members
            .values()
            .filter(|it| !self.is_queue() || it.stored.follows_filter)
            .filter_map(|it| it.stored.stream.clone());
        for stream in streams.filter(|it| it.stream != 0).collect::<Vec<_>>() {
            self.leave(&stream, interrupted);
        }
    }

    /// As [`ConsumerGroup::admit`], if `filter`, which has judged the records, is still its own.
    pub fn admit_judged(&mut self, id: PartitionId, mut from: i64, filter: &str, runs: &[Judged]) {
        if filter != self.filter() {
            return;
        }
        for run in runs {
            if !self.reads_next((id, from)) {
                return;
            }
            match run {
                Judged::Matched(found) => self.admit(id, from, found),
                Judged::Unmatched(count) => {
                    self.forget_damage(id, from..from + count);
                    self.skip_to(id, from + count, RecordState::Filtered);
                }
                Judged::Hole(count) => {
                    self.forget_damage(id, from..from + count);
                    self.skip_to(id, from + count, RecordState::Passed);
                }
                Judged::Failed(found, cause) => {
                    self.admit(id, from, &[*found]);
                    self.fail_if_read((id, from), cause);
                }
            }
            from += run.count();
        }
    }

    /// As [`ConsumerGroup::evict_unread`]. A record that does not match is no loss, and never holds the log.
    pub fn evict_judged(
        &mut self,
        deletion: &mut Deletion,
        mut from: i64,
        filter: &str,
        runs: &[Judged],
    ) {
        if filter != self.filter() {
            return;
        }
        let id = PartitionId::from(&*deletion);
        for run in runs {
            if !self.reads_next((id, from)) {
                return;
            }
            let end = deletion.end_offset.min(from + run.count());
            match run {
                Judged::Matched(found) => self.evict_unread(deletion, from, found),
                Judged::Unmatched(_) => self.skip_to(id, end, RecordState::Filtered),
                Judged::Hole(_) => self.skip_to(id, end, RecordState::Passed),
                Judged::Failed(found, cause) => {
                    self.evict_unread(deletion, from, &[*found]);
                    // A retry delivers a dead letter of any other reason without the filter.
                    self.fail_if_read((id, from), cause);
                }
            }
            from += run.count();
        }
    }

    fn reads_next(&self, (id, offset): At) -> bool {
        self.is_queue()
            && self
                .partitions
                .get(&id)
                .is_some_and(|it| it.next() == Some(offset))
    }

    /// The record may have found no room, be cancelled or lost, or be back from the dead letters.
    fn fail_if_read(&mut self, at: At, cause: &str) {
        if !self.reads_next(at)
            && self.queue.state(at).is_some()
            && self.queue.record(at).needs_log()
        {
            self.fail_filter(at, cause);
        }
    }

    pub(super) fn fail_filter(&mut self, at: At, cause: &str) {
        self.withdraw(at, self.death(at.0, DeadLetterReason::FilterFailed, cause));
    }

    /// Counts each of these records once, and commits past those that follow the committed offset.
    pub(super) fn pass_unmatched(&mut self, member: &str, unmatched: &UnmatchedRecords) {
        let id = PartitionId::new(unmatched.topic_id, unmatched.partition);
        let position = self.partitions.get(&id).map(|it| &it.stored);
        if !position.is_some_and(|it| it.owner == member && it.epoch == unmatched.epoch) {
            return;
        }
        for range in &unmatched.ranges {
            let (start, end) = (range.start_offset, range.end_offset);
            if !(0..end).contains(&start) || !is_counter(end) {
                return;
            }
            let partition = &self.partitions[&id];
            // The member never commits skipped damage if no match follows it.
            let from = if start <= partition.stored.damaged_end_offset {
                start.min(unmatched.sent_end_offset)
            } else {
                start
            };
            let is_next = partition
                .next()
                .is_some_and(|next| (from..end).contains(&next))
                || (unmatched.is_at_start && partition.stored.offset.is_none());
            let count = end - start.max(partition.stored.filtered_end_offset);
            if count > 0 {
                add_to_counter(&mut self.counts_mut().filtered, count);
                self.position_mut(id).filtered_end_offset = end;
            }
            if is_next {
                self.position_mut(id).offset = Some(end);
            }
        }
    }
}
