//! The order in which a queue serves its topics: by rank, and within a rank by weight.
//!
//! Weights use start-time fair queuing, so a topic saves up no share while it is empty. Only the settings are stored.

use std::{cmp::Reverse, collections::BTreeMap};

use kelda_proto::v1::{GroupTopics, QueuePriorities};
use kelda_types::TopicId;

use super::{ConsumerGroup, Key, PartitionId, topics::includes};

/// The virtual time that a record of weight 1 takes.
const RECORD_COST: u128 = 1 << 32;
/// Lower ranks wait this long for the read of a higher one. That read may never bring a record, as with a filter.
const READ_WAIT_MS: i64 = 1000;

#[derive(Clone, Debug, Default)]
pub(super) struct FairQueue {
    /// The virtual time of each rank.
    clocks: BTreeMap<i32, u128>,
    /// The virtual finish time and the partition of each topic's last lease.
    last: BTreeMap<TopicId, (u128, PartitionId)>,
    /// When lower ranks stop waiting for the first news of a log.
    first_news_until_ms: Option<i64>,
}

impl ConsumerGroup {
    pub(super) fn set_priorities(&mut self, priorities: &QueuePriorities) {
        let mut sorted = priorities.clone();
        sorted.topics.sort_by(|a, b| a.topic.cmp(&b.topic));
        self.settings.priorities = Some(sorted).filter(|it| !it.topics.is_empty());
        self.fair_queue.clocks.clear();
        self.fair_queue.last.clear();
        self.changed.insert(Key::Settings);
    }

    pub(super) fn rank(&self, id: PartitionId) -> i32 {
        self.rank_and_weight(&self.partitions[&id].topic).0
    }

    fn rank_and_weight(&self, topic: &str) -> (i32, u64) {
        let priority = self.settings.priorities.as_ref().and_then(|all| {
            let index = all.topics.binary_search_by_key(&topic, |it| &it.topic);
            all.topics.get(index.ok()?)
        });
        priority.map_or((0, 1), |it| {
            (it.rank, it.weight().max(1).unsigned_abs().into())
        })
    }

    /// The rank and the weight of those of these topics that have ready records.
    fn ready_topics(
        &self,
        topics: Option<&GroupTopics>,
    ) -> impl Iterator<Item = (TopicId, (i32, u64))> {
        let first = self.queue.ready_after(PartitionId::default()).next();
        let next = |id: &PartitionId| {
            let last = PartitionId::new(id.topic.0, i32::MAX - 1);
            self.queue.ready_after(last).next()
        };
        std::iter::successors(first, next).filter_map(move |id| {
            let name = &self.partitions[&id].topic;
            includes(topics, name).then(|| (id.topic, self.rank_and_weight(name)))
        })
    }

    fn start_time(&self, topic: TopicId, rank: i32) -> u128 {
        let FairQueue { clocks, last, .. } = &self.fair_queue;
        let finish = last.get(&topic).map(|it| it.0);
        finish.max(clocks.get(&rank).copied()).unwrap_or(0)
    }

    /// The partitions of these topics that have ready records, from the one whose turn it is. `None` without priorities.
    pub(super) fn turns_by_priority(
        &self,
        topics: Option<&GroupTopics>,
    ) -> Option<impl Iterator<Item = PartitionId>> {
        self.settings.priorities.as_ref()?;
        let awaited = self.awaited_rank(topics);
        let mut order: Vec<_> = self
            .ready_topics(topics)
            .filter(|(_, (rank, _))| Some(*rank) >= awaited)
            .map(|(topic, (rank, weight))| {
                (
                    Reverse(rank),
                    self.start_time(topic, rank),
                    Reverse(weight),
                    topic,
                )
            })
            .collect();
        order.sort_unstable();
        Some(order.into_iter().flat_map(move |(.., topic)| {
            let before = PartitionId::new(topic.0, -1);
            let last = self.fair_queue.last.get(&topic).map_or(before, |it| it.1);
            let later = self
                .queue
                .ready_after(last)
                .take_while(move |id| id.topic == topic);
            later.chain(
                self.queue
                    .ready_after(before)
                    .take_while(move |id| *id <= last),
            )
        }))
    }

    /// The highest rank among these topics whose next records the queue is about to read.
    pub(super) fn awaited_rank(&self, topics: Option<&GroupTopics>) -> Option<i32> {
        let priorities = &self.settings.priorities.as_ref()?.topics;
        if self.is_budget_full() || priorities.iter().all(|it| it.rank == 0) {
            return None;
        }
        let is_open = |until_ms| self.now.steady_ms < until_ms;
        let is_starting = self.fair_queue.first_news_until_ms.is_none_or(is_open);
        let unknown = self.partitions.iter().take_while(|_| is_starting);
        let unknown = unknown.filter(|(_, it)| it.awaited_until_ms.is_none());
        let unread = self
            .queue
            .unread
            .iter()
            .map(|id| (id, &self.partitions[id]));
        let unread = unread.filter(|(_, it)| it.awaited_until_ms.is_some_and(is_open));
        unknown
            .chain(unread)
            .filter(|(id, it)| {
                it.failure.is_none() && !self.is_full(**id) && includes(topics, &it.topic)
            })
            .map(|(_, it)| self.rank_and_weight(&it.topic).0)
            .max()
    }

    /// Lets lower ranks wait for the next read of a partition.
    pub(super) fn await_read(&mut self, id: PartitionId) {
        let until_ms = self.now.steady_ms + READ_WAIT_MS;
        self.fair_queue.first_news_until_ms.get_or_insert(until_ms);
        if let Some(partition) = self.partitions.get_mut(&id) {
            partition.awaited_until_ms = Some(until_ms);
        }
    }

    /// The part of a caller's credit for one lease of this partition, so that the weights hold within one response too.
    pub(super) fn quantum(
        &self,
        topics: Option<&GroupTopics>,
        id: PartitionId,
        records: i64,
    ) -> i64 {
        if self.settings.priorities.is_none() {
            return records;
        }
        let (rank, weight) = self.rank_and_weight(&self.partitions[&id].topic);
        let peers = self
            .ready_topics(topics)
            .map(|it| it.1)
            .filter(|it| it.0 == rank);
        let total = peers.map(|it| it.1).sum::<u64>().max(weight);
        (records.unsigned_abs() * weight)
            .div_ceil(total)
            .cast_signed()
    }

    /// Counts the records of a lease against the weight of their topic.
    pub(super) fn note_served(&mut self, id: PartitionId, records: i64, begins_lease: bool) {
        if self.settings.priorities.is_none() {
            return;
        }
        self.await_read(id);
        let (rank, weight) = self.rank_and_weight(&self.partitions[&id].topic);
        let start = self.start_time(id.topic, rank);
        let finish = start + u128::from(records.unsigned_abs()) * RECORD_COST / u128::from(weight);
        // Otherwise deleted topics would add up.
        if self.fair_queue.last.len() > self.settings.topic_ids.len() {
            self.fair_queue.last.clear();
        }
        // Within a lease, the clock would pass the topics that wait, and they would lose their share.
        if begins_lease {
            self.fair_queue.clocks.insert(rank, start);
        }
        self.fair_queue.last.insert(id.topic, (finish, id));
    }
}
