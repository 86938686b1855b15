//! `kelda dlq redrive`.

use clap::Args;
use kelda_client::Groups;
use kelda_proto::v1::RedriveDeadLettersRequest;
use serde_json::json;

use super::filter::{Filter, TopicId};
use crate::{
    failure::Failure,
    output::{OutputOption, counted, write_stderr},
};

/// Produce dead letters again; all readers of the topic see them, which `kelda dlq retry` avoids
///
/// After an interruption, run it again: it leaves out those that are redriven. JSON: redriven_count, skipped_count (left
/// out by the filter).
#[derive(Debug, Args)]
pub(crate) struct Redrive {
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
    /// Produce them to this topic; in a table, they replace newer values [default: each to the partition that it came from, unless
    /// that is in a table]
    #[arg(long, value_name = "TOPIC")]
    to: Option<String>,
    /// Most records per second
    #[arg(long, value_name = "N", default_value_t = 1000, value_parser = clap::value_parser!(i32).range(1..))]
    rate: i32,
    #[command(flatten)]
    expected: TopicId,
    #[command(flatten)]
    output: OutputOption,
}

impl Redrive {
    pub(super) async fn run(self, groups: &Groups) -> Result<(), Failure> {
        let request = RedriveDeadLettersRequest {
            group: self.group.clone(),
            filter: Some(self.filter.into()),
            topic: self.to.clone().unwrap_or_default(),
            records_per_second: self.rate,
            start_offset: self.offset.unwrap_or(0),
            end_offset: self.offset.map(|offset| offset + 1).or(self.before),
            topic_id: self.expected.topic_id,
        };
        let sum = groups.redrive_dead_letters(request).await?;
        let (redriven, skipped) = (sum.redriven_count, sum.skipped_count);
        if let (Some(offset), 0, 0) = (self.offset, redriven, skipped) {
            return Err(Failure::failed(format!(
                "offset {offset} has no dead letter, or it is redriven already: see kelda dlq list {}",
                self.group
            )));
        }
        if self.to.is_none() && redriven > 0 {
            write_stderr(&format!(
                "note: all readers of the topic get these records again; for this queue alone, use: kelda dlq retry {}",
                self.group
            ));
        }
        let view = json!({ "redriven_count": redriven, "skipped_count": skipped });
        let letters = counted(redriven, "dead letter");
        self.output
            .output
            .print(&view, |_| format!("{letters} redriven, {skipped} skipped"))
    }
}
