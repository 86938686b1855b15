//! Redrives: which dead letters are redriven, and those that come back into the queue.
//!
//! Such a record has its first offset again, but its bytes are read from the dead-letter topic: the log may have deleted them.

use std::collections::BTreeMap;

use kelda_proto::{
    internal::v1::{GroupRetry, Redriven, RetriedLetter},
    v1::{GroupMode, OffsetRange, RecordState, RedeliveryCause},
};

use super::{
    ConsumerGroup, Key, PartitionId, Refusal,
    queue::{Past, Record, State},
    rows::is_counter,
};
use crate::catalog::Catalog;

/// Separate ranges of redriven dead letters.
pub const REDRIVEN_RANGES_MAX: usize = 50_000;

/// Where the bytes of a record are that has the place of a dead letter in the queue.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Rival {
    /// In the dead letter at this offset.
    Letter(i64),
    /// In the log of this topic.
    Logged(String),
}

impl Refusal {
    /// More than [`REDRIVEN_RANGES_MAX`].
    pub const TOO_MANY_RANGES: Self = Self::Limit {
        what: "ranges of redriven dead letters",
        limit: REDRIVEN_RANGES_MAX,
    };
}

impl ConsumerGroup {
    /// Adds to the dead letters that are redriven, and returns all of that dead-letter topic. Those of an older one are forgotten.
    pub fn add_redriven(&mut self, added: &Redriven) -> Result<Redriven, Refusal> {
        self.check_mode(self.is_queue())?;
        let mut all = self.with_redriven(added);
        self.check_range_count(&all)?;
        self.store_redriven(&all);
        if all.topic_id == self.redriven.topic_id {
            all.needed_offset = self.needed_letter_offset();
        }
        Ok(all)
    }

    pub(super) fn with_redriven(&self, added: &Redriven) -> Redriven {
        let mut all = Redriven {
            needed_offset: None,
            ..added.clone()
        };
        if added.topic_id == self.redriven.topic_id {
            all.ranges.extend(&self.redriven.ranges);
        }
        join_ranges(&mut all.ranges);
        all
    }

    /// Transactions that were staged side by side may have passed the limit together.
    pub(super) fn check_range_count(&self, all: &Redriven) -> Result<(), Refusal> {
        if all.ranges.len() > REDRIVEN_RANGES_MAX.max(self.redriven.ranges.len()) {
            return Err(Refusal::TOO_MANY_RANGES);
        }
        Ok(())
    }

    pub(super) fn store_redriven(&mut self, all: &Redriven) {
        if !all.ranges.is_empty() && all.topic_id >= self.redriven.topic_id && *all != self.redriven
        {
            if all.topic_id != self.redriven.topic_id {
                self.switch_dead_letters(all.topic_id);
            }
            self.redriven = all.clone();
            self.changed.insert(Key::Redriven);
        }
    }

    /// Gives up all that refers to the old dead-letter topic.
    pub(super) fn switch_dead_letters(&mut self, topic_id: u64) {
        self.lose_letters(i64::MAX);
        self.changed.extend(self.staged.forget_letters());
        self.redriven = Redriven {
            topic_id,
            ..Redriven::default()
        };
        self.changed.insert(Key::Redriven);
    }

    /// Puts dead letters back into the queue, all or none, except those that are redriven already. Returns as
    /// [`ConsumerGroup::add_redriven`].
    pub fn retry(&mut self, retry: &GroupRetry, catalog: &Catalog) -> Result<Redriven, Refusal> {
        self.check_mode(self.is_queue())?;
        let is_read = |it: &RetriedLetter| {
            is_counter(it.offset)
                && it.range.is_some_and(|range| {
                    (0..range.end_offset).contains(&range.start_offset)
                        && is_counter(range.end_offset)
                })
                && self
                    .partitions
                    .get(&PartitionId::new(it.topic_id, it.partition))
                    // Otherwise another record has its offset now.
                    .is_some_and(|source| {
                        !it.predates_restore || it.offset < source.stored.restored_end_offset()
                    })
        };
        if retry.topic_id < self.redriven.topic_id || !retry.letters.iter().all(is_read) {
            return Err(Refusal::SourceGone);
        }
        let mut ranges = retry.letters.iter().filter_map(|it| it.range);
        if ranges.any(|it| self.transactions.pins_letters(retry.topic_id, it)) {
            return Err(Refusal::Pinned);
        }
        self.check_budget()?;
        let new = retry.letters.iter().filter(|it| self.is_new(retry, it));
        let letters: Vec<_> = new.collect();
        let deleted = OffsetRange {
            start_offset: 0,
            end_offset: retry.log_start_offset,
        };
        let mut added = Redriven {
            topic_id: retry.topic_id,
            ranges: letters
                .iter()
                .filter_map(|it| it.range)
                .chain([deleted])
                .collect(),
            needed_offset: None,
        };
        self.add_redriven(&added)?;
        letters.into_iter().for_each(|letter| self.put_back(letter));
        // An older catalog would take the dead-letter topic for deleted.
        self.settings.catalog_version = self.catalog_version().max(catalog.version());
        self.changed.insert(Key::Settings);
        added.ranges.clear();
        self.add_redriven(&added)
    }

    fn is_new(&self, retry: &GroupRetry, letter: &RetriedLetter) -> bool {
        let (ranges, end) = (
            &self.redriven.ranges,
            letter.range.unwrap_or_default().end_offset,
        );
        let around = ranges.get(ranges.partition_point(|range| range.end_offset < end));
        retry.topic_id != self.redriven.topic_id
            || around.is_none_or(|range| range.start_offset >= end)
    }

    /// The index of each dead letter that [`ConsumerGroup::retry`] would take for a record that it has already, with that record.
    /// A restore gives offsets out again, so the caller must compare their bytes first.
    pub fn rivals(&self, retry: &GroupRetry) -> Vec<(usize, Rival)> {
        let mut firsts = BTreeMap::new();
        let mut rival_of = |letter: &RetriedLetter| {
            let id = PartitionId::new(letter.topic_id, letter.partition);
            let (at, topic) = ((id, letter.offset), &self.partitions.get(&id)?.topic);
            let present = self.queue.state(at).map(|_| self.queue.record(at));
            match present.map(|it| it.past().letter) {
                Some(None) => letter
                    .predates_restore
                    .then(|| Rival::Logged(topic.clone())),
                // A retry from a new dead-letter topic drops the records of the old one.
                Some(Some(other)) if retry.topic_id == self.redriven.topic_id => {
                    Some(Rival::Letter(other))
                }
                _ => {
                    let own = letter.range?.end_offset.saturating_sub(1);
                    let first = *firsts.entry(at).or_insert(own);
                    (first != own).then_some(Rival::Letter(first))
                }
            }
        };
        let letters = retry.letters.iter().enumerate();
        letters
            .filter(|(_, it)| self.is_new(retry, it))
            .filter_map(|(index, it)| Some((index, rival_of(it)?)))
            .collect()
    }

    fn put_back(&mut self, letter: &RetriedLetter) {
        let at = (
            PartitionId::new(letter.topic_id, letter.partition),
            letter.offset,
        );
        let due_ms = letter.due_ms.max(self.now.wall_ms);
        match self.queue.state(at) {
            // The writer has not reported this dead letter yet.
            Some(State::Dead(_)) => {
                self.queue.finish(at);
                self.counts_mut().dead_letters += 1;
            }
            Some(State::Cancelled) => return,
            // It was written twice, or a reset has brought its record back.
            Some(_) => {
                let mut record = self.queue.take(at);
                record.past_mut().waited_until_ms = record.waited_until_ms().max(Some(due_ms));
                return self.queue.insert(at, record);
            }
            None => {}
        }
        if letter.is_unmatched {
            // A reset may have moved the queue back, which then counts the record when it comes to it.
            if Some(at.1) < self.partitions[&at.0].next() {
                self.lose(at.0, at.1..at.1 + 1, RecordState::Filtered);
                self.remember(at.0, at.1..at.1 + 1, RecordState::Filtered);
            }
            return;
        }
        let past = Past {
            cause: RedeliveryCause::Redriven,
            waited_until_ms: Some(due_ms),
            letter: letter.range.map(|it| it.end_offset - 1),
            ..Past::default()
        };
        let record = Record {
            key: letter
                .key
                .filter(|_| self.settings.mode() == GroupMode::QueueByKey),
            size_bytes: letter.size_bytes,
            due_ms,
            past: Some(Box::new(past)),
            ..Record::default()
        };
        if due_ms > self.now.wall_ms {
            self.queue.insert(at, record);
        } else {
            self.queue.line_up(at, record);
        }
        if !letter.filter_failure.is_empty() {
            self.fail_filter(at, &letter.filter_failure);
        }
        // Its partition may have no row yet.
        self.position_mut(at.0);
    }

    /// Counts the records as lost whose bytes were in the dead-letter topic of this name, if that is deleted.
    pub fn follow_dead_letters(&mut self, topic: &str, catalog: &Catalog) {
        let is_there = catalog
            .topic(topic)
            .is_some_and(|it| it.id.0 == self.redriven.topic_id);
        if !is_there && catalog.version() >= self.catalog_version() {
            self.lose_letters(i64::MAX);
        }
    }

    pub(super) fn needed_letter_offset(&self) -> Option<i64> {
        // The record before it may have its headers.
        self.queue.letters().next().map(|(letter, _)| letter - 1)
    }

    pub(super) fn letter_partition(&self) -> PartitionId {
        PartitionId::new(self.redriven.topic_id, 0)
    }
}

/// Sorts ranges, and joins those that touch.
pub fn join_ranges(ranges: &mut Vec<OffsetRange>) {
    ranges.retain(|range| range.start_offset < range.end_offset);
    ranges.sort_by_key(|range| range.start_offset);
    ranges.dedup_by(|next, last| {
        let touches = next.start_offset <= last.end_offset;
        if touches {
            last.end_offset = last.end_offset.max(next.end_offset);
        }
        touches
    });
}
