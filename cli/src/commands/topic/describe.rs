//! `kelda topic describe`.

use clap::Args;

use super::view;
use crate::{
    client::ClientOptions, commands::node_names::NodeNames, failure::Failure, output::OutputOption,
};

/// Show a topic's configuration and partitions
///
/// JSON: name, id, partition_count, replication_factor, config {retention_ms, retention_bytes, record_bytes_max,
/// batch_bytes_max, keep_until_settled} with -1 for no limit, create_time, partitions [{partition, leader_id, replicas
/// [{node_id, state, behind_bytes, behind_ms}], log_start_offset, end_offset, size_bytes}]. Unknown values are null. The
/// state is in_sync, behind, closed, damaged, silent or unspecified. For a topic from a backup, restore_state is restoring,
/// held or released.
#[derive(Debug, Args)]
pub(crate) struct Describe {
    /// Name of the topic
    name: String,
    #[command(flatten)]
    output: OutputOption,
}

impl Describe {
    pub(super) async fn run(self, options: &ClientOptions) -> Result<(), Failure> {
        let client = options.connect().await?;
        let topic = client.topics().get(&self.name).await?;
        let names = NodeNames::for_output(&client, self.output.output).await;
        self.output
            .output
            .print(&topic, |it| view::description(it, &names))
    }
}
