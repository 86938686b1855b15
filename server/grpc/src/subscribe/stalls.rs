//! Where the stream of a member in the mode LOG gets no further. Only the stream knows that, so it tells the member and the
//! coordinator.

use std::time::Duration;

use kelda_broker::Error;
use kelda_machine::consumer_group::{PartitionId, STALL_PATIENCE_MS, damage_throttle};
use kelda_proto::{
    internal::v1::StallReport,
    v1::{ErrorReason, GroupThrottle, StallReason, ThrottleReason},
};
use tokio::time::Instant;

use super::log::{LogFeed, Partition};

/// Partitions that an ending stream reports.
const REPORTS_MAX: usize = 100;
const PATIENCE: Duration = Duration::from_millis(STALL_PATIENCE_MS.unsigned_abs());

/// How far the member has got with the records of one partition.
#[derive(Default)]
pub(super) struct Headway {
    /// The first sent record that it has not committed.
    next: i64,
    /// Offset after the last sent record.
    sent_end: i64,
    has_committed: bool,
    /// The first heartbeat at which the partition could not be read.
    failing_since: Option<Instant>,
    /// Whether the filter has failed, and the coordinator was told.
    pub(super) is_parked: bool,
}

impl Headway {
    pub(super) fn sent(&mut self, first: i64, end: i64) {
        if !self.is_owed() {
            self.next = first;
        }
        (self.sent_end, self.failing_since) = (end, None);
    }

    pub(super) fn committed(&mut self, offset: i64) {
        self.has_committed |= self.is_owed() && offset > self.next;
        self.next = self.next.max(offset);
    }

    fn is_owed(&self) -> bool {
        self.next < self.sent_end
    }
}

impl Partition {
    fn stall(&self) -> StallReason {
        let has_lasted = |since: Instant| since.elapsed() >= PATIENCE;
        match &self.failure {
            Some(error) if error.damaged().is_some() => StallReason::Damaged,
            Some(error) if is_of_filter(error) => StallReason::Filter,
            Some(_) if self.headway.failing_since.is_some_and(has_lasted) => {
                StallReason::Unavailable
            }
            _ => StallReason::Unspecified,
        }
    }

    fn has_nothing_to_send(&self) -> bool {
        match &self.failure {
            Some(Error::FilterFailed { .. }) => self.headway.is_parked,
            Some(_) => true,
            None => self.is_revoked || self.offsets().is_some_and(|[_, next, end]| next >= end),
        }
    }
}

fn is_of_filter(error: &Error) -> bool {
    matches!(
        error.reason(),
        ErrorReason::InvalidFilter | ErrorReason::FilterFailed
    )
}

pub(super) fn report(id: PartitionId, reason: StallReason, offset: i64) -> StallReport {
    StallReport {
        topic_id: id.topic.0,
        partition: id.number.0,
        reason: reason.into(),
        offset,
        ..StallReport::default()
    }
}

impl LogFeed {
    /// Why the first partition that has failed cannot be read.
    pub(super) fn failure(&self) -> Option<GroupThrottle> {
        self.partitions.iter().find_map(|((id, _), it)| {
            let failure = it.failure.as_ref()?;
            if let Some(damaged) = failure.damaged() {
                return Some(damage_throttle(&it.topic, id.number.0, damaged));
            }
            let (number, topic) = (id.number, &it.topic);
            let awaits_tier = failure.reason() == ErrorReason::TierUnavailable;
            Some(GroupThrottle {
                reason: ThrottleReason::Unavailable.into(),
                message: format!("partition {number} of topic {topic} cannot be read: {failure}"),
                damage: None,
                stall: it.stall().into(),
                tier_outage_topic: awaits_tier.then(|| topic.clone()),
            })
        })
    }

    /// The failure of the filter that ends the stream, once the other partitions have sent all their records.
    pub(super) fn final_failure(&self) -> Option<Error> {
        let all = || self.partitions.values();
        if !all().all(Partition::has_nothing_to_send) {
            return None;
        }
        let parked = all().filter(|it| it.headway.is_parked);
        parked.filter_map(|it| it.failure.as_ref()).next().cloned()
    }

    /// A partition that cannot be read for long, or whose records the member has sat on for the time `patience`. It sits on
    /// none if it `is_done` with all. This MUST be called with each heartbeat.
    pub(super) fn stuck(&mut self, patience: Duration, is_done: bool) -> Option<StallReport> {
        let (mut unavailable, mut owed) = (None, None);
        for ((id, _), it) in &mut self.partitions {
            let since = it.headway.failing_since;
            let is_failing = it.failure.as_ref().is_some_and(|it| !is_of_filter(it));
            it.headway.failing_since = is_failing.then(|| since.unwrap_or_else(Instant::now));
            unavailable = unavailable.or((it.stall() == StallReason::Unavailable).then_some(*id));
            owed = owed.or((!is_done && !it.is_revoked && it.headway.is_owed()).then_some(*id));
        }
        self.owing_since = owed.map(|_| self.owing_since.unwrap_or_else(Instant::now));
        let hung = owed.filter(|_| self.owing_since.is_some_and(|it| it.elapsed() >= patience));
        let unavailable = unavailable.map(|id| report(id, StallReason::Unavailable, 0));
        unavailable.or(hung.map(|id| report(id, StallReason::Member, 0)))
    }

    /// The first sent record of each partition in which the member has committed none.
    pub(super) fn sent_in_vain(&self) -> Vec<StallReport> {
        let owed = || {
            let all = self.partitions.iter().map(|(key, it)| (key.0, &it.headway));
            all.filter(|(_, it)| it.is_owed())
        };
        let was_busy = owed().any(|(_, it)| it.has_committed);
        let in_vain = owed().filter(|(_, it)| !it.has_committed);
        let reports = in_vain.map(|(id, it)| StallReport {
            was_busy,
            ..report(id, StallReason::Crashes, it.next)
        });
        reports.take(REPORTS_MAX).collect()
    }
}
