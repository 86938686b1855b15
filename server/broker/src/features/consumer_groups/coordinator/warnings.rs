//! Logs what an operator must hear of a consumer group. Its machine may not log.

use std::time::Duration;

use kelda_machine::consumer_group::ConsumerGroup;
use kelda_proto::v1::ThrottleReason;
use tokio::time::Instant;

/// The losses within this time share a line.
const LOSS_INTERVAL: Duration = Duration::from_secs(1);
/// A budget may fill again with each record, and gets one line in this time.
const BUDGET_INTERVAL: Duration = Duration::from_secs(300);

/// What was logged last.
pub(super) struct Warnings {
    paused: Option<ThrottleReason>,
    lost: i64,
    damaged: i64,
    next_loss: Option<Instant>,
    next_budget: Option<Instant>,
}

impl Warnings {
    pub(super) fn new(group: &ConsumerGroup) -> Self {
        Self {
            paused: group.paused(),
            lost: group.counts().skipped,
            damaged: group.counts().damaged,
            next_loss: None,
            next_budget: None,
        }
    }

    /// Logs what is new, and says when to call again if something is left.
    pub(super) fn log(
        &mut self,
        consumer_group: &str,
        group: &ConsumerGroup,
        now: Instant,
    ) -> Option<Instant> {
        if std::mem::replace(&mut self.paused, group.paused()).is_none()
            && self.paused == Some(ThrottleReason::Breaker)
        {
            tracing::warn!(
                consumer_group,
                "too many records died, so the consumer group is paused: look at its dead letters, then resume it"
            );
        }
        if self.next_budget <= Some(now)
            && let Some(message) = group.budget_throttle()
        {
            tracing::warn!(consumer_group, "{message}");
            self.next_budget = Some(now + BUDGET_INTERVAL);
        }
        let damaged = group.counts().damaged;
        let records = damaged - std::mem::replace(&mut self.damaged, damaged);
        if records > 0 {
            tracing::warn!(consumer_group, records, "damaged records were skipped");
        }
        let records = group.counts().skipped - self.lost;
        if records > 0 {
            if self.next_loss > Some(now) {
                return self.next_loss;
            }
            tracing::warn!(
                consumer_group,
                records,
                "records are lost, since they were deleted before the consumer group had processed them: describe it to see where"
            );
            self.next_loss = Some(now + LOSS_INTERVAL);
        }
        self.lost = group.counts().skipped;
        None
    }
}
