//! The views of a consumer group that members and operators get.

use std::cmp::Reverse;

use kelda_proto::{
    internal::v1::{ClassicGeneration, GroupNews, GroupSettings, MemberStream, QueueSummary},
    v1::{
        self, AssignedPartition, DescribeGroupResponse, GroupCounts, GroupMember, GroupPartition,
        GroupPosition, GroupThrottle, GroupTopics, StallReason, SubscribeAssign,
        SubscribeHeartbeat, SubscribeRevoke, ThrottleReason,
    },
};

use super::{ConsumerGroup, Member, PartitionId, Refusal, classic, queue::State, topics::includes};

/// Positions in a heartbeat.
const POSITIONS_MAX: usize = 100;
/// For so long, all members of a queue get the same progress: a queue may have many members and partitions.
const PROGRESS_MS: i64 = 250;

pub(super) const BREAKER_MESSAGE: &str = "the consumer group is paused, since too many records died: find the cause in its dead letters, then resume it";

/// The part of the news of a queue that is the same for all members with the same topics.
#[derive(Clone, Debug)]
pub(super) struct Progress {
    topics: Option<GroupTopics>,
    until_ms: i64,
    news: GroupNews,
}

/// Keeps the most lagging items, as many as fit in a heartbeat.
pub fn most_lagging<T>(items: &mut Vec<T>, lag: impl Fn(&T) -> i64) {
    if items.len() > POSITIONS_MAX {
        items.sort_by_key(|item| Reverse(lag(item)));
        items.truncate(POSITIONS_MAX);
    }
}

pub(super) fn summary(
    settings: &GroupSettings,
    members: usize,
    generation: &ClassicGeneration,
) -> v1::ConsumerGroup {
    v1::ConsumerGroup {
        name: String::new(),
        mode: settings.mode,
        topics: settings.topics.clone(),
        config: settings.config,
        added_prefixes: settings.added_prefixes.clone(),
        member_count: (members + generation.member_count as usize) as i32,
        kafka: classic::summary(settings, generation),
        skip_damaged: settings.skip_damaged,
        priorities: settings.priorities.clone(),
        key_interval_ms: Some(settings.key_interval_ms).filter(|it| *it > 0),
        filter: settings.filter.clone(),
        declared: settings.declared.clone(),
        paused: settings.paused() != ThrottleReason::Unspecified,
    }
}

impl ConsumerGroup {
    /// Differs from the revision of a member's last news if there is more.
    pub fn revision(&self, stream: &MemberStream) -> Result<u64, Refusal> {
        let member = self.member(stream)?;
        Ok(if self.is_queue() {
            self.revisions.progress
        } else {
            member.revision
        })
    }

    /// What a member should know.
    pub fn news(&mut self, stream: &MemberStream) -> Result<GroupNews, Refusal> {
        let member = self.member(stream)?;
        if !self.is_queue() {
            return Ok(self.assignment(member));
        }
        let held = self.queue.held_by(member.stored.epoch, 0);
        let left = held.filter_map(|at| match self.queue.record(at).state {
            State::Leased { until_ms, .. } => Some(until_ms - self.now.steady_ms),
            _ => None,
        });
        let (lease_left_ms, last_stage) = (left.min(), member.last_stage);
        let (topics, failing) = (member.topics().cloned(), self.failing_throttle(member));
        self.progress.retain(|it| self.now.steady_ms < it.until_ms);
        let recent = self.progress.iter().position(|it| it.topics == topics);
        let index = recent.unwrap_or_else(|| {
            self.progress.push(self.progress(topics));
            self.progress.len() - 1
        });
        let mut news = self.progress[index].news.clone();
        news.throttles.extend(failing);
        news.last_stage = last_stage;
        news.heartbeat.get_or_insert_default().lease_left_ms = lease_left_ms;
        Ok(news)
    }

    fn assignment(&self, member: &Member) -> GroupNews {
        let assigned = |id: &PartitionId| {
            let partition = &self.partitions[id];
            AssignedPartition {
                topic: partition.topic.clone(),
                topic_id: id.topic.0,
                partition: id.number.0,
                epoch: partition.stored.epoch,
                offset: self.committed(*id),
                metadata: partition.stored.metadata.clone(),
            }
        };
        let revoking = || {
            member
                .partitions
                .iter()
                .filter_map(|id| self.revoking.get_key_value(id))
        };
        // Those that were revoked earlier, the member has heard of.
        let until_ms = revoking().map(|(_, until_ms)| *until_ms).max();
        // The stream that meets damage tells its member, and knows when that is over.
        let mut throttles = self.throttles();
        throttles.retain(|it| it.reason() != ThrottleReason::Damaged);
        GroupNews {
            revision: member.revision,
            assign: Some(SubscribeAssign {
                partitions: member.partitions.iter().map(assigned).collect(),
            }),
            revoke: until_ms.map(|until_ms| SubscribeRevoke {
                partitions: revoking().map(|(id, _)| assigned(id)).collect(),
                timeout_ms: (until_ms - self.now.steady_ms).max(0),
            }),
            heartbeat: None,
            last_stage: member.last_stage,
            throttles,
        }
    }

    fn progress(&self, topics: Option<GroupTopics>) -> Progress {
        let read = self
            .partitions()
            .filter(|(_, topic)| includes(topics.as_ref(), topic));
        let mut positions: Vec<_> = read.map(|(id, _)| self.position(id)).collect();
        most_lagging(&mut positions, |it| it.lag_records);
        let news = GroupNews {
            revision: self.revisions.progress,
            heartbeat: Some(SubscribeHeartbeat {
                positions,
                lease_left_ms: None,
            }),
            throttles: self.throttles(),
            ..GroupNews::default()
        };
        Progress {
            topics,
            until_ms: self.now.steady_ms + PROGRESS_MS,
            news,
        }
    }

    /// Where it is in one of its partitions, as far as it knows the log, which in the mode LOG is not at all.
    pub fn position(&self, id: PartitionId) -> GroupPosition {
        self.position_with(id, self.queue.summary(id))
    }

    /// As [`ConsumerGroup::position`], without the records that a queue has read.
    pub fn unread_position(&self, id: PartitionId) -> GroupPosition {
        self.position_with(id, None)
    }

    /// The committed offset of one of its partitions, in the mode LOG. Without one, the first offset that it has lost, so that
    /// the next owner hears of the gap.
    pub fn committed(&self, id: PartitionId) -> Option<i64> {
        let stored = &self.partitions[&id].stored;
        let lost_end = stored.lost_end_offset.filter(|_| stored.lost_records > 0);
        let first_lost = lost_end.map(|end| (end - stored.lost_records).max(0));
        stored.offset.or(first_lost).filter(|_| !self.is_queue())
    }

    pub(super) fn position_with(
        &self,
        id: PartitionId,
        summary: Option<QueueSummary>,
    ) -> GroupPosition {
        let (partition, summary) = (&self.partitions[&id], summary.unwrap_or_default());
        let oldest = (summary.due_records > 0).then_some((summary.due_offset, summary.due_ms));
        let next = partition.stored.offset.unwrap_or(0);
        let end_offset = partition.end.max(next);
        let lag_records = summary.due_records + (end_offset - next);
        let waited_ms = oldest.map(|(_, due_ms)| self.now.wall_ms.saturating_sub(due_ms).max(0));
        GroupPosition {
            topic: partition.topic.clone(),
            partition: id.number.0,
            offset: oldest.map_or(next, |(offset, _)| offset.min(next)),
            end_offset,
            lag_records,
            lag_ms: waited_ms.or((lag_records == 0).then_some(0)),
        }
    }

    /// Why records are held back: one for each cause.
    pub fn throttles(&self) -> Vec<GroupThrottle> {
        let no_stall = StallReason::Unspecified;
        let stall_if = |is_stall: bool, reason| if is_stall { reason } else { no_stall };
        let paused = self.paused().map(|reason| match reason {
            ThrottleReason::Breaker => (BREAKER_MESSAGE.to_owned(), StallReason::Breaker),
            _ => (
                "an operator has paused the consumer group: resume it".to_owned(),
                no_stall,
            ),
        });
        let full = self.full_window().map(|id| {
            let advice = "settle records, or raise window_records";
            let message = format!("the window of {} is full: {advice}", self.name_of(id));
            (message, no_stall)
        });
        let budget = self.budget_throttle().map(|message| {
            let stall = stall_if(self.is_stalled_by_budget(), StallReason::Limit);
            (message, stall)
        });
        let mut partitions = self.partitions.iter().take_while(|_| self.is_queue());
        let failure = partitions.find_map(|(id, it)| {
            let why = it.failure.as_ref()?;
            Some(GroupThrottle {
                reason: ThrottleReason::Unavailable.into(),
                message: format!("{} cannot be read: {why}", self.name_of(*id)),
                damage: None,
                stall: it.stall.into(),
                tier_outage_topic: it.awaits_tier.then(|| it.topic.clone()),
            })
        });
        let unwritten = self.dead_letter_failure.as_ref();
        let unwritten = unwritten.filter(|_| self.has_dead()).map(|why| {
            let stall = stall_if(self.are_dead_letters_refused, StallReason::DeadLetters);
            (format!("dead letters cannot be written: {why}"), stall)
        });
        let over = self.left_out_message().map(|it| (it, StallReason::Limit));
        let plain = |reason: ThrottleReason, held: Option<(String, StallReason)>| {
            held.map(|(message, stall)| GroupThrottle {
                reason: reason.into(),
                message,
                stall: stall.into(),
                ..GroupThrottle::default()
            })
        };
        let all = [
            plain(self.settings.paused(), paused),
            plain(ThrottleReason::WindowFull, full),
            plain(ThrottleReason::BudgetFull, budget),
            failure,
            plain(ThrottleReason::Unavailable, unwritten),
            plain(ThrottleReason::PartitionLimit, over),
        ];
        all.into_iter()
            .flatten()
            .chain(self.first_damage())
            .collect()
    }

    /// The first partition whose window keeps records from being read or leased.
    fn full_window(&self) -> Option<PartitionId> {
        let mut unread = self.queue.unread.iter().copied();
        unread.find(|id| self.is_full(*id)).or_else(|| {
            let mut ready = self.queue.ready_after(PartitionId::default());
            ready.find(|id| !self.is_window_open(*id))
        })
    }

    pub(super) fn left_out_message(&self) -> Option<String> {
        let why = self.left_out.as_ref()?;
        Some(format!(
            "some partitions are not read, as the consumer group {why}"
        ))
    }

    /// What has happened since it was created.
    pub fn counts(&self) -> GroupCounts {
        self.counts
    }

    /// What a list says of it, without its name.
    pub fn summary(&self) -> v1::ConsumerGroup {
        summary(&self.settings, self.members.len(), &self.classic.generation)
    }

    /// All that it knows itself: not its name, its coordinator, its stalls, or where the logs end now.
    pub fn describe(&self) -> Result<DescribeGroupResponse, Refusal> {
        self.check_exists()?;
        let members = self.members.iter().map(|(id, member)| GroupMember {
            member_id: id.clone(),
            state: member.state(self.now.steady_ms).into(),
            partition_count: member.partitions.len() as i32,
            leased_records: self.queue.held_by(member.stored.epoch, 0).count() as i64,
            ..member.stored.description.clone().unwrap_or_default()
        });
        let owners = self.classic_owners();
        let partitions = self.partitions.iter().map(|(id, partition)| {
            let tally = self.queue.tally(*id);
            GroupPartition {
                position: Some(self.position(*id)),
                member_id: owners
                    .get(id)
                    .copied()
                    .unwrap_or(&partition.stored.owner)
                    .clone(),
                epoch: partition.stored.epoch,
                revoking: partition.stored.revoking,
                leased_records: tally.leased,
                delayed_records: tally.delayed,
                scheduled_records: tally.scheduled,
                blocked_records: tally.blocked,
                lost_records: partition.stored.lost_records,
                log_start_offset: None,
                topic_id: id.topic.0,
                stall: StallReason::Unspecified.into(),
            }
        });
        let mut throttles = self.throttles();
        throttles.extend(
            self.members
                .values()
                .find_map(|it| self.failing_throttle(it)),
        );
        Ok(DescribeGroupResponse {
            group: Some(self.summary()),
            epoch: self.epoch,
            members: members.chain(self.classic_members()).collect(),
            partitions: partitions.collect(),
            counts: Some(self.counts),
            throttles,
            ..DescribeGroupResponse::default()
        })
    }
}
