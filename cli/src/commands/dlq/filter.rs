//! The options that select dead letters.

use clap::{Args, ValueEnum};
use kelda_proto::v1::{DeadLetterFilter, DeadLetterReason};

use crate::parse::start::moment;

#[derive(Debug, Args)]
pub(super) struct Filter {
    /// Only dead letters with this reason
    #[arg(long, value_enum)]
    reason: Option<Reason>,
    /// Only dead letters with this key
    #[arg(long, short)]
    key: Option<String>,
    /// Only records that became dead letters at this time or later, such as 2026-01-31T12:00:00Z
    #[arg(long, value_name = "TIME", value_parser = moment)]
    since: Option<i64>,
    /// Only records that became dead letters before this time
    #[arg(long, value_name = "TIME", value_parser = moment)]
    until: Option<i64>,
}

#[derive(Debug, Args)]
pub(super) struct TopicId {
    /// Fail if the dead-letter topic has another id: it was deleted and created again
    #[arg(long, value_name = "ID")]
    pub(super) topic_id: Option<u64>,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
#[value(rename_all = "snake_case")]
enum Reason {
    Nacked,
    LeaseExpired,
    MemberLost,
    Rejected,
    Retention,
    FilterFailed,
}

impl From<Filter> for DeadLetterFilter {
    fn from(filter: Filter) -> Self {
        let reason = match filter.reason {
            None => DeadLetterReason::Unspecified,
            Some(Reason::Nacked) => DeadLetterReason::Nacked,
            Some(Reason::LeaseExpired) => DeadLetterReason::LeaseExpired,
            Some(Reason::MemberLost) => DeadLetterReason::MemberLost,
            Some(Reason::Rejected) => DeadLetterReason::Rejected,
            Some(Reason::Retention) => DeadLetterReason::Retention,
            Some(Reason::FilterFailed) => DeadLetterReason::FilterFailed,
        };
        Self {
            reason: reason.into(),
            key: filter.key.map(Into::into),
            start_time_ms: filter.since,
            end_time_ms: filter.until,
        }
    }
}
