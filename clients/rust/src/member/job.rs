//! The values that a member and its program exchange.

use std::fmt;
use std::time::Duration;

use kelda_proto::v1::{GroupGap, GroupThrottle, LogRecord, SettingOverride};

use crate::error::Error;

/// Records of one partition, for one call of a handler.
#[derive(Clone, Debug, PartialEq)]
pub struct Job {
    /// Topic.
    pub topic: String,
    /// Partition.
    pub partition: u32,
    /// From one to [`crate::MemberOptions::job_records_max`] records, in ascending order of offset.
    pub records: Vec<JobRecord>,
}

/// A record of a job.
#[derive(Clone, Debug, PartialEq)]
pub struct JobRecord {
    /// Its offset.
    pub offset: u64,
    /// In a queue: how many times it was delivered, this time included. In LOG mode: 1.
    pub attempt: u32,
    /// The record.
    pub record: LogRecord,
}

/// A handler's decision about all records of its job.
///
/// LOG mode cannot pass a record. There, `Nack` and `Reject` end the member with [`Error::Unprocessed`], and the next
/// owner of the partition gets the records again. If the handler has had a stop signal, a `Nack` only returns the records: see
/// [`crate::JobContext::stopped`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// They are done: ack or commit them.
    Ack,
    /// This attempt failed. They come again, or become dead letters after the last attempt.
    Nack {
        /// Why, for the dead letter.
        detail: String,
        /// Time until the next attempt. None: the retry delay of the consumer group.
        delay: Option<Duration>,
    },
    /// No attempt can succeed: they become dead letters now.
    Reject {
        /// Why, for the dead letter.
        detail: String,
    },
    /// This member cannot go on: return them without counting the attempt, and shut down.
    Stop,
}

/// An event of a member. It is logged, unless [`crate::Member::on_notice`] takes it.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub enum Notice {
    /// A stream has opened.
    Joined {
        /// Id of the member.
        member_id: String,
        /// Whether it continues the session of the stream before.
        resumed: bool,
    },
    /// The stream has ended, and the member opens another.
    Disconnected(Error),
    /// The session could not be resumed. Records that were in progress are delivered again.
    SessionLost,
    /// The broker refused a commit or a settlement, mostly with `StaleEpoch` or `LeaseLost`. The records may be delivered
    /// again.
    Refused(Error),
    /// Records were deleted before the consumer group had processed them.
    Gap(GroupGap),
    /// Records are held back. It is repeated while that lasts.
    Throttled(GroupThrottle),
    /// A handler in a queue has nacked or rejected its job, or has panicked.
    Failed {
        /// Topic.
        topic: String,
        /// Partition.
        partition: u32,
        /// First offset of the job.
        offset: u64,
        /// The detail of the verdict.
        detail: String,
    },
    /// A handler has run for the extension limit, so its lease runs out.
    ExtensionLimit {
        /// Topic.
        topic: String,
        /// Partition.
        partition: u32,
        /// First offset of the job.
        offset: u64,
    },
    /// The consumer group has declared another value than the member has asked for. It comes once for each, not at each reconnect.
    Overridden {
        /// The consumer group.
        group: String,
        /// Both values.
        setting: SettingOverride,
    },
    /// The member has ended with this error.
    Ended(Error),
    /// Outputs cannot be committed now, and the member keeps trying.
    OutputsDelayed(Error),
    /// The broker has refused the outputs of a job in a queue, so the job is nacked.
    OutputsRefused {
        /// Topic.
        topic: String,
        /// Partition.
        partition: u32,
        /// First offset of the job.
        offset: u64,
        /// Why.
        error: Error,
    },
    /// The member waits for a topic that does not exist. It comes 5 seconds after the start, once the member has
    /// joined, and then every 5 minutes.
    MissingTopic {
        /// Its name.
        topic: String,
    },
    /// The same for a prefix that matches no topic which the caller may see.
    UnmatchedPrefix {
        /// The prefix.
        prefix: String,
    },
}

impl Job {
    /// A job for a test of a handler.
    pub fn new(topic: impl Into<String>, partition: u32, records: Vec<JobRecord>) -> Self {
        Self {
            topic: topic.into(),
            partition,
            records,
        }
    }
}

impl JobRecord {
    /// A record at its first attempt.
    pub fn new(offset: u64, record: LogRecord) -> Self {
        Self {
            offset,
            attempt: 1,
            record,
        }
    }
}

impl Verdict {
    /// A nack with the retry delay of the consumer group.
    pub fn nack(detail: impl Into<String>) -> Self {
        Verdict::Nack {
            detail: detail.into(),
            delay: None,
        }
    }

    /// A nack whose records come again after `delay`, at most 366 days.
    pub fn nack_after(detail: impl Into<String>, delay: Duration) -> Self {
        Verdict::Nack {
            detail: detail.into(),
            delay: Some(delay),
        }
    }
}

impl fmt::Display for Notice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Notice::Joined { member_id, resumed } => {
                let verb = if *resumed { "resumed" } else { "joined" };
                write!(f, "{verb} as {member_id}")
            }
            Notice::Disconnected(error) => write!(f, "reconnecting: {error}"),
            Notice::SessionLost => {
                f.write_str("the session has ended: records in progress are delivered again")
            }
            Notice::Refused(error) => write!(f, "records may be delivered again: {error}"),
            Notice::Gap(gap) => write!(
                f,
                "partition {} of {} continues at offset {} instead of {}: the records in this gap were {}",
                gap.partition,
                gap.topic,
                gap.to_offset,
                gap.from_offset,
                if gap.damaged { "damaged" } else { "deleted" }
            ),
            Notice::Throttled(throttle) => f.write_str(&throttle.message),
            Notice::Failed {
                topic,
                partition,
                offset,
                detail,
            } => write!(
                f,
                "the handler failed at offset {offset} in partition {partition} of {topic}: {detail}"
            ),
            Notice::ExtensionLimit {
                topic,
                partition,
                offset,
            } => write!(
                f,
                "the handler of offset {offset} in partition {partition} of {topic} has reached the extension limit: its lease runs out"
            ),
            Notice::Overridden { group, setting } => {
                f.write_str(&crate::overrides::warning(group, setting))
            }
            Notice::OutputsDelayed(error) => write!(f, "outputs wait for their commit: {error}"),
            Notice::OutputsRefused {
                topic,
                partition,
                offset,
                error,
            } => write!(
                f,
                "the outputs of offset {offset} in partition {partition} of {topic} were refused: {error}"
            ),
            Notice::MissingTopic { topic } => write!(
                f,
                "the member waits for the topic {topic}, which does not exist: check the name, or create the topic"
            ),
            Notice::UnmatchedPrefix { prefix } => write!(
                f,
                "the member waits for topics that start with {prefix}, but sees none: check the prefix and the grants, or create a topic"
            ),
            Notice::Ended(error) => write!(f, "the member has ended: {error}"),
        }
    }
}
