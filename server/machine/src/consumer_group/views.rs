//! The views of a consumer group that members and operators get.

use std::cmp::Reverse;

use kelda_proto::{
    internal::v1::{GroupNews, GroupSettings, MemberStream},
    v1::{
        self, AssignedPartition, DescribeGroupResponse, GroupCounts, GroupMember, GroupPartition,
        GroupPosition, GroupThrottle, SubscribeAssign, SubscribeHeartbeat, SubscribeRevoke,
        ThrottleReason,
    },
};

use super::{ConsumerGroup, Member, PartitionId, Refusal, queue::State};

/// Positions in a heartbeat.
const POSITIONS_MAX: usize = 100;
/// For so long, all members of a queue get the same progress: a queue may have many members and partitions.
const PROGRESS_MS: i64 = 250;

/// The part of the news of a queue that is the same for all members.
#[derive(Clone, Debug)]
pub(super) struct Progress {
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

pub(super) fn summary(settings: &GroupSettings, members: usize) -> v1::ConsumerGroup {
    v1::ConsumerGroup {
        name: String::new(),
        mode: settings.mode,
        topics: settings.topics.clone(),
        config: settings.config,
        member_count: members as i32,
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
        let lease_left_ms = left.min();
        let recent = self
            .progress
            .take()
            .filter(|it| self.now.steady_ms < it.until_ms);
        let progress = recent.unwrap_or_else(|| self.progress());
        let mut news = self.progress.insert(progress).news.clone();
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
                offset: partition.stored.offset,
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
            throttles: self.throttles(),
        }
    }

    fn progress(&self) -> Progress {
        let mut positions: Vec<_> = self
            .partitions
            .keys()
            .map(|id| self.position(*id))
            .collect();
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
            until_ms: self.now.steady_ms + PROGRESS_MS,
            news,
        }
    }

    /// Where it is in one of its partitions, as far as it knows the log, which in the mode LOG is not at all.
    pub fn position(&self, id: PartitionId) -> GroupPosition {
        let (partition, tally, oldest) = (
            &self.partitions[&id],
            self.queue.tally(id),
            self.queue.oldest(id),
        );
        let next = partition.stored.offset.unwrap_or(0);
        let end_offset = partition.end.max(next);
        let lag_records = tally.in_window() + tally.blocked + (end_offset - next);
        let waited_ms = oldest.map(|(_, due_ms)| self.now.wall_ms.saturating_sub(due_ms).max(0));
        GroupPosition {
            topic: partition.topic.clone(),
            partition: id.number.0,
            offset: oldest.map_or(next, |(offset, _)| offset),
            end_offset,
            lag_records,
            lag_ms: waited_ms.or((lag_records == 0).then_some(0)),
        }
    }

    /// Why records are held back: one for each cause.
    pub fn throttles(&self) -> Vec<GroupThrottle> {
        let name = |id: &PartitionId| {
            format!(
                "partition {} of topic {}",
                id.number, self.partitions[id].topic
            )
        };
        let paused = self.paused().map(|reason| match reason {
            ThrottleReason::Breaker => "the consumer group is paused, since too many records died: find the cause in its dead letters, then resume it".to_owned(),
            _ => "an operator has paused the consumer group: resume it".to_owned(),
        });
        let full = self
            .queue
            .unread
            .iter()
            .copied()
            .find(|id| self.is_full(*id));
        let held_back = || {
            self.queue
                .ready_after(PartitionId::default())
                .find(|id| self.next_of(*id).is_none())
        };
        let full = full.or_else(held_back).map(|id| {
            format!(
                "the window of {} is full: settle records, or raise window_records",
                name(&id)
            )
        });
        let mut partitions = self.partitions.iter().take_while(|_| self.is_queue());
        let failure = partitions.find_map(|(id, it)| {
            it.failure
                .as_ref()
                .map(|why| format!("{} cannot be read: {why}", name(id)))
        });
        let unwritten = self
            .queue
            .dead()
            .next()
            .and(self.dead_letter_failure.as_ref());
        let unwritten = unwritten.map(|why| format!("dead letters cannot be written: {why}"));
        let over = self.left_out.as_ref();
        let over =
            over.map(|why| format!("some partitions are not read, as the consumer group {why}"));
        let all = [
            (self.settings.paused(), paused),
            (ThrottleReason::WindowFull, full),
            (ThrottleReason::Unavailable, failure),
            (ThrottleReason::Unavailable, unwritten),
            (ThrottleReason::PartitionLimit, over),
        ];
        all.into_iter()
            .filter_map(|(reason, message)| {
                Some(GroupThrottle {
                    reason: reason.into(),
                    message: message?,
                })
            })
            .collect()
    }

    /// What has happened since it was created.
    pub fn counts(&self) -> GroupCounts {
        self.counts
    }

    /// What a list says of it, without its name.
    pub fn summary(&self) -> v1::ConsumerGroup {
        summary(&self.settings, self.members.len())
    }

    /// All that it knows itself: not its name, its coordinator, or where the logs end now.
    pub fn describe(&self) -> Result<DescribeGroupResponse, Refusal> {
        self.check_exists()?;
        let members = self.members.iter().map(|(id, member)| GroupMember {
            member_id: id.clone(),
            state: member.state(self.now.steady_ms).into(),
            partition_count: member.partitions.len() as i32,
            leased_records: self.queue.held_by(member.stored.epoch, 0).count() as i64,
            ..member.stored.description.clone().unwrap_or_default()
        });
        let partitions = self.partitions.iter().map(|(id, partition)| {
            let tally = self.queue.tally(*id);
            GroupPartition {
                position: Some(self.position(*id)),
                member_id: partition.stored.owner.clone(),
                epoch: partition.stored.epoch,
                revoking: partition.stored.revoking,
                leased_records: tally.leased,
                delayed_records: tally.delayed,
                scheduled_records: tally.scheduled,
                blocked_records: tally.blocked,
            }
        });
        Ok(DescribeGroupResponse {
            group: Some(self.summary()),
            epoch: self.epoch,
            members: members.collect(),
            partitions: partitions.collect(),
            counts: Some(self.counts),
            throttles: self.throttles(),
            ..DescribeGroupResponse::default()
        })
    }
}
