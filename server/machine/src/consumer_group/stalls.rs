//! Why a consumer group cannot go on. Each stall is derived when somebody asks, so it ends with its cause.
//!
//! An [`Outline`](super::Outline) gives the same answers, except for those that need members or unwritten dead letters. With these,
//! a consumer group is never idle.

use std::collections::{BTreeMap, BTreeSet};

use kelda_proto::{
    internal::v1::{MemberStream, StallReport, StoredStall},
    v1::{GroupStall, MemberState, StallReason, ThrottleReason},
};

use super::{
    ConsumerGroup, Member, PartitionId, damage_throttle, queue::State, views::BREAKER_MESSAGE,
};
use crate::catalog::Catalog;

/// Stalls that are named for one consumer group.
const STALLS_MAX: usize = 8;
/// Characters of a cause that are kept.
const CAUSE_CHARS_MAX: usize = 300;
/// A partition that cannot be read for so long is a stall. An election takes less.
pub const STALL_PATIENCE_MS: i64 = 10_000;
/// A full budget is no stall if a scheduled record makes room within this time.
const BUDGET_PATIENCE_MS: i64 = 60_000;

/// What the node of a consumer group knows about its topics.
#[derive(Clone, Debug, Default)]
pub struct Surroundings {
    /// The topics that its filter does not fit, and why.
    pub misfits: BTreeMap<String, String>,
    /// The partitions that can have no leader.
    pub leaderless: BTreeSet<PartitionId>,
    /// Whether callers need grants.
    pub enforces_grants: bool,
    /// The topics in which it is known to have no lag.
    pub caught_up: BTreeSet<String>,
}

/// What an outline knows of the unsettled records that it lacks, beside their summaries.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Outlined {
    pub(super) fills_budget: bool,
}

/// One stall for each reason and topic.
#[derive(Default)]
struct Stalls(Vec<GroupStall>);

impl Stalls {
    fn add(&mut self, reason: StallReason, topic: &str, message: impl FnOnce() -> String) {
        let is_same = |it: &GroupStall| it.reason() == reason && it.topic == topic;
        if self.0.len() < STALLS_MAX && !self.0.iter().any(is_same) {
            self.0.push(GroupStall {
                reason: reason.into(),
                message: message(),
                topic: topic.to_owned(),
            });
        }
    }
}

fn short(cause: &str) -> String {
    cause.chars().take(CAUSE_CHARS_MAX).collect()
}

impl ConsumerGroup {
    /// What its node needs to find its [`Surroundings`].
    pub fn filter_and_topics(&self) -> (String, Vec<String>) {
        let topics = self.settings.topic_ids.keys().cloned();
        (self.filter().to_owned(), topics.collect())
    }

    /// Why the consumer group of this name cannot go on. None: it can.
    pub fn stalls(&self, name: &str, catalog: &Catalog, around: &Surroundings) -> Vec<GroupStall> {
        let mut stalls = Stalls::default();
        if self.paused() == Some(ThrottleReason::Breaker) {
            stalls.add(StallReason::Breaker, "", || BREAKER_MESSAGE.to_owned());
        }
        if let Some(message) = self.left_out_message() {
            stalls.add(StallReason::Limit, "", || message);
        }
        for (topic, cause) in &around.misfits {
            stalls.add(StallReason::Filter, topic, || {
                format!(
                    "the filter does not fit topic {topic}, so its records wait until you change the filter or the schema: {}",
                    short(cause)
                )
            });
        }
        if let Some((id, _)) = self.queue.dead().next()
            && let Some(cause) = self.dead_letter_refusal()
        {
            stalls.add(StallReason::DeadLetters, self.topic_of(id), || {
                format!("dead letters cannot be written: {}", short(cause))
            });
        }
        let is_over_budget = self.is_stalled_by_budget();
        for (id, partition) in &self.partitions {
            if is_over_budget && partition.stored.summary.is_some() {
                stalls.add(StallReason::Limit, &partition.topic, || {
                    "scheduled records fill the queue's budget, so it reads no further: cancel some, or give them a topic and a queue of their own".to_owned()
                });
            }
            self.add_partition_stalls(*id, catalog, around, &mut stalls);
        }
        self.add_member_stalls(&mut stalls);
        if around.enforces_grants {
            let is_served = |topic: &str| {
                around.caught_up.contains(topic) || self.readers(topic).next().is_some()
            };
            for topic in self.denied_topics(name, catalog.access(), is_served) {
                stalls.add(StallReason::Permission, topic, || {
                    format!("none of its last consumers may consume both the consumer group and topic {topic} any more: give them the grants or a valid token, or delete the consumer group")
                });
            }
        }
        stalls.0
    }

    fn add_partition_stalls(
        &self,
        id: PartitionId,
        catalog: &Catalog,
        around: &Surroundings,
        stalls: &mut Stalls,
    ) {
        let topic = self.topic_of(id);
        if self.is_unavailable(id, around) {
            stalls.add(StallReason::Unavailable, topic, || {
                let advice = "has no leader, or cannot be read: see kelda cluster health";
                format!("{} {advice}", self.name_of(id))
            });
        }
        if let Some(damaged) = self.awaited_damage(id) {
            stalls.add(StallReason::Damaged, topic, || {
                damage_throttle(topic, id.number.0, damaged).message
            });
        }
        // With another schema, the filter reads the record in another way.
        let is_current = |mark: &StoredStall| {
            let version = catalog.topic(topic).map_or(0, |it| it.schema_version());
            mark.reason() != StallReason::Filter || mark.schema_version == version
        };
        if let Some(mark) = self.stalling_mark(id).filter(is_current) {
            stalls.add(mark.reason(), topic, || self.mark_message(id, mark));
        }
    }

    /// It leaves out why a filter has failed, which tells what the record holds.
    fn mark_message(&self, id: PartitionId, mark: StoredStall) -> String {
        let (name, offset) = (self.name_of(id), mark.offset);
        match mark.reason() {
            StallReason::Filter => format!(
                "the filter fails on the record at offset {offset} in {name}, which ends each member: change the filter, or reset the consumer group to the next offset"
            ),
            StallReason::Damaged => {
                damage_throttle(self.topic_of(id), id.number.0, offset..mark.end_offset).message
            }
            _ => format!(
                "workers have failed {} times without progress, last at offset {offset} in {name}: look at their logs",
                mark.count
            ),
        }
    }

    fn add_member_stalls(&self, stalls: &mut Stalls) {
        for (name, member) in self.members.iter().filter(|_| self.paused().is_none()) {
            if let Some(id) = self.held_up_by(member) {
                stalls.add(StallReason::Member, self.topic_of(id), || {
                    format!(
                        "member {name} lets the records in {} wait: restart it, or raise its processing timeout if it is only slow",
                        self.name_of(id)
                    )
                });
            }
        }
    }

    /// A partition whose records wait for this member alone.
    fn held_up_by(&self, member: &Member) -> Option<PartitionId> {
        let is_stalled = member.state(self.now.steady_ms) == MemberState::Stalled;
        if !self.is_queue() {
            let first = member.partitions.first().filter(|_| is_stalled).copied();
            return member.stuck_at(StallReason::Member).or(first);
        }
        // Callers of Receive are no members, but have leases.
        if !is_stalled || self.queue.has_leases() {
            return None;
        }
        let mut ready = self.queue.ready_after(PartitionId::default());
        let id = ready.find(|id| member.reads(self.topic_of(*id)))?;
        let mut readers = self.readers(self.topic_of(id));
        readers.all(|it| it.is_stalled).then_some(id)
    }

    /// The connected members that take the records of a topic.
    fn readers(&self, topic: &str) -> impl Iterator<Item = &Member> {
        self.members.values().filter(move |it| {
            it.reads(topic) && it.state(self.now.steady_ms) != MemberState::Disconnected
        })
    }

    /// Says which partition the stream of a member waits for, if any. Each of its watches says so again.
    pub fn set_stuck(&mut self, stream: &MemberStream, stuck: Option<StallReport>) {
        if let Ok(member) = self.member_mut(stream) {
            member.stuck = stuck;
        }
    }

    fn is_unavailable(&self, id: PartitionId, around: &Surroundings) -> bool {
        let partition = &self.partitions[&id];
        let owner = self.members.get(&partition.stored.owner);
        around.leaderless.contains(&id)
            || partition.stall == StallReason::Unavailable
            || owner.and_then(|it| it.stuck_at(StallReason::Unavailable)) == Some(id)
    }

    /// Why dead letters cannot be written, if that will not pass by itself.
    pub(super) fn dead_letter_refusal(&self) -> Option<&str> {
        let failure = self.dead_letter_failure.as_deref();
        failure.filter(|_| self.are_dead_letters_refused)
    }

    /// Whether its budget is full, and no work will make room.
    pub(super) fn is_stalled_by_budget(&self) -> bool {
        let soon_ms = self.now.wall_ms.saturating_add(BUDGET_PATIENCE_MS);
        let mut summaries = self.partitions.values().filter_map(|it| it.stored.summary);
        self.outlined
            .map_or_else(|| self.is_budget_full(), |it| it.fills_budget)
            && self.wake_ms.is_some_and(|it| it > soon_ms)
            && summaries.all(|it| it.due_records == 0)
    }

    /// Why a partition delivers nothing more, once it has delivered all that it can. It ignores marks, since a worker that has just
    /// come may get past them.
    pub fn stall_of(&self, id: PartitionId, around: &Surroundings) -> StallReason {
        let (partition, tally) = (&self.partitions[&id], self.queue.tally(id));
        if self.is_unavailable(id, around) {
            return StallReason::Unavailable;
        }
        if self.paused() == Some(ThrottleReason::Breaker) && tally.leased == 0 {
            return StallReason::Breaker;
        }
        let reads_on = self.queue.unread.contains(&id) && !self.is_full(id);
        if let Some(damaged) = self.awaited_damage(id) {
            let next = partition.next().unwrap_or(0);
            let mut records = self.queue.range(id, 0..i64::MAX);
            let has_work = records.any(|(at, it)| {
                let is_flowing = matches!(
                    it.state,
                    State::Ready | State::Leased { .. } | State::Delayed { .. }
                );
                is_flowing && !self.is_in_damage(at)
            });
            let is_at_damage = !reads_on || self.is_in_damage((id, next));
            if next >= damaged.start && is_at_damage && !has_work {
                return StallReason::Damaged;
            }
        }
        if tally.ready + tally.leased + tally.delayed > 0 {
            StallReason::Unspecified
        } else if around.misfits.contains_key(&partition.topic) {
            StallReason::Filter
        } else if tally.dead > 0 && !reads_on && self.dead_letter_refusal().is_some() {
            StallReason::DeadLetters
        } else if self.is_stalled_by_budget() {
            StallReason::Limit
        } else {
            StallReason::Unspecified
        }
    }

    fn topic_of(&self, id: PartitionId) -> &str {
        &self.partitions[&id].topic
    }

    pub(super) fn name_of(&self, id: PartitionId) -> String {
        format!("partition {} of topic {}", id.number, self.topic_of(id))
    }
}

impl Member {
    /// The partition that its stream has reported for this reason, if it still has that.
    fn stuck_at(&self, reason: StallReason) -> Option<PartitionId> {
        let stuck = self.stuck.filter(|it| it.reason() == reason)?;
        let id = PartitionId::new(stuck.topic_id, stuck.partition);
        (!self.has_left && self.partitions.contains(&id)).then_some(id)
    }
}
