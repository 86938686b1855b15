//! The errors of schedules.

use kelda_admission::reply::Reply;
use kelda_proto::v1::ErrorReason;
use kelda_types::access::Principal;

/// A refusal about a schedule.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[allow(missing_docs, reason = "the messages describe the variants")]
pub enum ScheduleError {
    #[error("topic {topic} has no schedule {name}: see kelda schedule list")]
    Unknown { topic: String, name: String },
    #[error("the limit of {limit} {what} is reached: delete some schedules first")]
    Limit { what: &'static str, limit: usize },
    #[error(
        "it waits for transaction {id}, since a partition of its topic takes no records: see kelda cluster health"
    )]
    EarlierJobWaits { id: String },
    #[error(
        "its creator {0} lacks produce on the topic, or has no valid token: grant that, or set the schedule again as another principal"
    )]
    CreatorDenied(Principal),
    #[error(
        "its creator {principal} has set it with {cause}: set the schedule again with valid credentials, or delete it"
    )]
    CreatorRevoked {
        principal: String,
        cause: &'static str,
    },
}

impl ScheduleError {
    pub(super) fn reason(&self) -> ErrorReason {
        match self {
            Self::Unknown { .. } => ErrorReason::UnknownSchedule,
            Self::Limit { .. } => ErrorReason::LimitReached,
            Self::EarlierJobWaits { .. } => ErrorReason::NotReady,
            Self::CreatorDenied(_) | Self::CreatorRevoked { .. } => ErrorReason::PermissionDenied,
        }
    }

    pub(super) fn reply(&self) -> Reply {
        let reply = Reply::new(self.reason(), self.to_string());
        match self {
            Self::Unknown { topic, name } => reply.with("topic", topic).with("schedule", name),
            Self::Limit { what, limit } => reply.with("limit", limit).with_quota(*what),
            Self::EarlierJobWaits { .. } => reply,
            Self::CreatorDenied(principal) => reply.with("principal", principal),
            Self::CreatorRevoked { principal, .. } => reply.with("principal", principal),
        }
    }
}
