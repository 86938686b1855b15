//! `kelda group cancel`.

use clap::Args;
use kelda_client::Groups;
use kelda_proto::v1::CancelScheduledRequest;
use serde_json::json;

use crate::{commands::options::partition, failure::Failure, output::OutputOption};

/// Keep a scheduled record from being delivered to a queue
///
/// `kelda consume TOPIC -o json` shows the partition, offset and deliver_at_ms of records. JSON: group, topic, partition,
/// offset.
#[derive(Debug, Args)]
pub(crate) struct Cancel {
    /// Name of the consumer group
    group: String,
    /// Topic of the record
    topic: String,
    /// Its partition
    #[arg(value_parser = partition())]
    partition: i32,
    /// Its offset
    offset: i64,
    /// Fail if the topic has another id: it was deleted and created again
    #[arg(long, value_name = "ID")]
    topic_id: Option<u64>,
    #[command(flatten)]
    output: OutputOption,
}

impl Cancel {
    pub(super) async fn run(self, groups: &Groups) -> Result<(), Failure> {
        let Self {
            group,
            topic,
            partition,
            offset,
            topic_id,
            output,
        } = self;
        let view =
            json!({ "group": group, "topic": topic, "partition": partition, "offset": offset });
        let text = format!("cancelled offset {offset} in partition {partition} of {topic}");
        groups
            .cancel_scheduled(CancelScheduledRequest {
                group,
                topic,
                partition,
                offset,
                topic_id,
            })
            .await?;
        output.output.print(&view, |_| text)
    }
}
