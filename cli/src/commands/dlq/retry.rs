//! `kelda dlq retry`.

use clap::Args;
use kelda_client::Groups;
use kelda_proto::v1::RetryDeadLettersRequest;
use serde_json::json;

use super::filter::{Filter, TopicId};
use crate::{
    failure::Failure,
    output::{OutputOption, counted},
};

/// Put dead letters back into their queue; no other reader of the topic sees them again
///
/// After an interruption, run it again: it puts none back twice. JSON: retried_count, skipped_count (left out by the filter).
#[derive(Debug, Args)]
pub(crate) struct Retry {
    /// Name of the consumer group
    group: String,
    /// Offset of one dead letter, from `kelda dlq list` [default: all]
    #[arg(value_parser = clap::value_parser!(i64).range(0..i64::MAX))]
    offset: Option<i64>,
    /// Only dead letters below this offset of the dead-letter topic
    #[arg(long, value_name = "OFFSET", conflicts_with = "offset")]
    before: Option<i64>,
    #[command(flatten)]
    filter: Filter,
    /// Most records per second
    #[arg(long, value_name = "N", default_value_t = 1000, value_parser = clap::value_parser!(i32).range(1..))]
    rate: i32,
    #[command(flatten)]
    expected: TopicId,
    #[command(flatten)]
    output: OutputOption,
}

impl Retry {
    pub(super) async fn run(self, groups: &Groups) -> Result<(), Failure> {
        let request = RetryDeadLettersRequest {
            group: self.group.clone(),
            filter: Some(self.filter.into()),
            records_per_second: self.rate,
            start_offset: self.offset.unwrap_or(0),
            end_offset: self.offset.map(|offset| offset + 1).or(self.before),
            topic_id: self.expected.topic_id,
        };
        let sum = groups.retry_dead_letters(request).await?;
        let (retried, skipped) = (sum.retried_count, sum.skipped_count);
        if let (Some(offset), 0, 0) = (self.offset, retried, skipped) {
            return Err(Failure::failed(format!(
                "offset {offset} has no dead letter, or it is retried already: see kelda dlq list {}",
                self.group
            )));
        }
        let view = json!({ "retried_count": retried, "skipped_count": skipped });
        let letters = counted(retried, "dead letter");
        self.output
            .output
            .print(&view, |_| format!("{letters} retried, {skipped} skipped"))
    }
}
