//! `kelda dlq peek`.

use clap::Args;
use kelda_client::Groups;
use kelda_proto::v1::PeekDeadLetterRequest;

use super::{filter::TopicId, view};
use crate::{failure::Failure, output::OutputOption};

/// Show one dead letter with its record
///
/// JSON: offset, reason, detail, attempts, source_topic, source_partition, source_offset, due_time_ms, dead_time_ms, record
/// {timestamp_ms, key, value, headers} as in `kelda consume`.
#[derive(Debug, Args)]
pub(crate) struct Peek {
    /// Name of the consumer group
    group: String,
    /// Offset of the dead letter, from `kelda dlq list`
    offset: i64,
    #[command(flatten)]
    expected: TopicId,
    #[command(flatten)]
    output: OutputOption,
}

impl Peek {
    pub(super) async fn run(self, groups: &Groups) -> Result<(), Failure> {
        let request = PeekDeadLetterRequest {
            group: self.group,
            offset: self.offset,
            topic_id: self.expected.topic_id,
        };
        let letter = groups.peek_dead_letter_with(request).await?;
        self.output
            .output
            .print(&view::json(&letter), |_| view::description(&letter))
    }
}
