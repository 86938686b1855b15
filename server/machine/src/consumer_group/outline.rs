//! A consumer group without its unsettled records. Metrics and retention look at all consumer groups, and must not decode those.

use std::{collections::BTreeMap, ops::Range};

use kelda_proto::v1::{GroupPosition, GroupStall, ThrottleReason};
use kelda_types::TopicId;

use super::{ConsumerGroup, Key, Now, PartitionId, Surroundings, queue::At, stalls::Outlined};
use crate::{Invalid, access::Access, catalog::Catalog, table::Rows};

/// See the module. It shows what is committed.
pub struct Outline {
    group: ConsumerGroup,
    /// False if it has records without a summary: in rows of protocol version 1, or of an import.
    is_whole: bool,
}

impl Outline {
    /// The outline of the consumer group with these rows, with the partitions that the catalog has now.
    pub fn of(rows: &Rows, wall_ms: i64, catalog: &Catalog) -> Result<Self, Invalid> {
        Self::in_table(rows, 0, wall_ms, catalog)
    }

    /// As [`Outline::of`], with the limits that a table of this size sets. [`Outline::stalls`] needs these.
    pub fn in_table(
        rows: &Rows,
        table_bytes: usize,
        wall_ms: i64,
        catalog: &Catalog,
    ) -> Result<Self, Invalid> {
        let chunks = Key::Chunk(At::default()).encode()..Key::Redriven.encode();
        let others = rows
            .range(..chunks.start.clone())
            .chain(rows.get_key_value(&chunks.end))
            .chain(rows.get_key_value(&Key::Generation.encode()));
        let mut group = ConsumerGroup::restore(
            others,
            Now {
                steady_ms: 0,
                wall_ms,
            },
            0,
        )?;
        let (is_version_2, staged) = (group.settings.is_version_2, group.staged.partition_count());
        group.table_bytes = table_bytes;
        group.follow(catalog);
        let sizes = rows.range(chunks.clone()).map(|(_, value)| value.len());
        let is_waiting = table_bytes > 0 && group.wake_ms > Some(wall_ms);
        let fills_budget = is_waiting && group.would_fill_budget(sizes);
        group.outlined = Some(Outlined { fills_budget });
        let has_summaries = is_version_2 && group.staged.partition_count() == staged;
        let is_whole = has_summaries || rows.range(chunks).next().is_none();
        Ok(Self { group, is_whole })
    }

    /// Those of these topics that the consumer group with these rows reads. It decodes one row.
    pub fn read_among<'a>(rows: &Rows, topics: &[&'a str]) -> Vec<&'a str> {
        let settings = rows.get_key_value(&Key::Settings.encode());
        let group = ConsumerGroup::restore(settings, Now::default(), 0).unwrap_or_default();
        topics
            .iter()
            .copied()
            .filter(|it| group.reads(it))
            .collect()
    }

    /// As [`ConsumerGroup::catalog_version`]. With an older catalog, it may lack partitions.
    pub fn catalog_version(&self) -> u64 {
        self.group.catalog_version()
    }

    /// Whether it is one of a queue.
    pub fn is_queue(&self) -> bool {
        self.group.is_queue()
    }

    /// As [`ConsumerGroup::is_abandoned`].
    pub fn is_abandoned(
        &self,
        queue_and_topic: (&str, &str),
        access: &Access,
        certain_ms: i64,
    ) -> bool {
        self.group.is_abandoned(queue_and_topic, access, certain_ms)
    }

    /// Whether only the whole consumer group can say where it is, or it has work that needs no call: members and leases to
    /// expire, dead letters to write, scheduled records that are due.
    pub fn must_run(&self) -> bool {
        let is_due = self
            .group
            .wake_ms
            .is_some_and(|it| it <= self.group.now.wall_ms);
        !self.is_whole || is_due || !self.group.members.is_empty() || !self.group.classic.is_idle()
    }

    /// Whether it has members, leases, retries or unwritten dead letters. Then only the whole consumer group knows all its stalls.
    pub fn is_busy(&self) -> bool {
        self.group.wake_ms == Some(0) || !self.group.members.is_empty()
    }

    /// As [`ConsumerGroup::stalls`].
    pub fn stalls(&self, name: &str, catalog: &Catalog, around: &Surroundings) -> Vec<GroupStall> {
        self.group.stalls(name, catalog, around)
    }

    /// As [`ConsumerGroup::filter_and_topics`].
    pub fn filter_and_topics(&self) -> (String, Vec<String>) {
        self.group.filter_and_topics()
    }

    /// As [`ConsumerGroup::paused`].
    pub fn paused(&self) -> Option<ThrottleReason> {
        self.group.paused()
    }

    /// As [`ConsumerGroup::position`], for each partition.
    pub fn positions(&self) -> impl Iterator<Item = (PartitionId, GroupPosition)> {
        self.group
            .partitions
            .iter()
            .map(|(id, it)| (*id, self.group.position_with(*id, it.stored.summary)))
    }

    /// As [`ConsumerGroup::unread_position`].
    pub fn unread_position(&self, id: PartitionId) -> GroupPosition {
        self.group.unread_position(id)
    }

    /// The topic of each partition.
    pub fn topics(&self) -> impl Iterator<Item = &str> {
        self.group.partitions().map(|(_, topic)| topic)
    }

    /// Number of members.
    pub fn member_count(&self) -> i32 {
        self.group.member_count() as i32
    }

    /// Its lag in each topic, given the offsets that each log has. `None` if a log or its own position is not known.
    pub fn lag_by_topic(
        &self,
        log_of: impl Fn(PartitionId) -> Option<Range<i64>>,
    ) -> BTreeMap<TopicId, Option<i64>> {
        let mut lags = BTreeMap::new();
        for (id, partition) in &self.group.partitions {
            let stored = &partition.stored;
            let lag = log_of(*id).filter(|_| self.is_whole).map(|log| {
                let unread = log.end - stored.offset.unwrap_or(0).max(log.start);
                unread
                    .max(0)
                    .saturating_add(stored.summary.map_or(0, |it| it.due_records))
            });
            let sum = lags.entry(id.topic).or_insert(Some(0_i64));
            *sum = sum.zip(lag).map(|(sum, lag)| sum.saturating_add(lag));
        }
        lags
    }

    /// Each partition with the first offset that the consumer group may still need. `None`: its oldest record.
    pub fn needed(&self) -> impl Iterator<Item = (PartitionId, Option<i64>)> {
        self.group.partitions.iter().map(|(id, it)| {
            let unsettled = it
                .stored
                .summary
                .and_then(|it| it.first_offset)
                .unwrap_or(i64::MAX);
            (
                *id,
                it.next()
                    .filter(|_| self.is_whole)
                    .map(|next| next.min(unsettled)),
            )
        })
    }

    /// The first record of the dead-letter topic that the queue still reads.
    pub fn needed_letter(&self) -> Option<(PartitionId, i64)> {
        Some((self.group.letter_partition(), self.group.letter_offset?))
    }

    /// Number of these offsets of a dead-letter topic that are not redriven.
    pub fn waiting_dead_letters(&self, id: PartitionId, log: Range<i64>) -> i64 {
        let ranges = self
            .group
            .redriven
            .ranges
            .iter()
            .filter(|_| id == self.group.letter_partition());
        let redriven: i64 = ranges
            .map(|it| {
                it.end_offset
                    .min(log.end)
                    .saturating_sub(it.start_offset.max(log.start))
                    .max(0)
            })
            .sum();
        log.end - log.start - redriven
    }
}

impl ConsumerGroup {
    /// Stores what an [`Outline`] needs to know of the records of these partitions.
    pub(super) fn summarize(&mut self, ids: &[PartitionId]) {
        if !self.settings.is_version_2 {
            return;
        }
        for id in ids {
            let summary = self.queue.summary(*id);
            if self
                .partitions
                .get(id)
                .is_some_and(|it| it.stored.summary != summary)
            {
                self.position_mut(*id).summary = summary;
            }
        }
        let is_busy = self.queue.first_timer().is_some() || self.has_dead();
        let wake_ms = is_busy
            .then_some(0)
            .or(self.queue.first_scheduled().map(|it| it.0));
        let now = (wake_ms, self.needed_letter_offset());
        if (self.wake_ms, self.letter_offset) != now {
            (self.wake_ms, self.letter_offset) = now;
            self.changed.insert(Key::Counters);
        }
    }
}
