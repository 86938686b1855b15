//! Stalls as a caller may see them.

use kelda_proto::v1::{GroupStall, StallReason};

use super::{ConsumerGroups, coordinator::stalls};
use crate::Visibility;

impl ConsumerGroups {
    /// The stalled consumer groups that this node coordinates.
    pub(crate) async fn stalled_here(&self) -> stalls::Stalled {
        stalls::find(&self.coordinators, &self.lookup).await
    }
}

/// Takes out the stalls in hidden topics. The others keep their details only if `keeps_details`, since those may quote the
/// filter, or name another topic.
pub(crate) fn redact_stalls(
    stalls: &mut Vec<GroupStall>,
    visible: &Visibility,
    keeps_details: bool,
) {
    stalls.retain(|it| it.topic.is_empty() || visible.has_topic(&it.topic));
    for stall in stalls.iter_mut().filter(|_| !keeps_details) {
        let cause = match stall.reason() {
            _ if stall.topic.is_empty() => continue,
            StallReason::Filter => "the filter does not fit it, or fails on a record",
            StallReason::Damaged => "some are damaged",
            StallReason::DeadLetters => "dead letters cannot be written",
            StallReason::Unavailable => "a partition cannot be read",
            StallReason::Limit => "the budget of the queue is full",
            StallReason::Member => "a member does not process them",
            StallReason::Crashes => "workers keep failing without progress",
            StallReason::Permission => "the workers have lost a grant or their token",
            StallReason::Breaker | StallReason::Unspecified => "the consumer group cannot go on",
        };
        stall.message = format!(
            "the records of topic {} wait, since {cause}: with grants on all its topics, kelda group describe shows more",
            stall.topic
        );
    }
}
