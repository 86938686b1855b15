//! `kelda topic list`.

use clap::Args;

use super::view;
use crate::{
    client::{ClientOptions, token::explain_empty_list},
    failure::Failure,
    output::OutputOption,
};

/// List topics, sorted by name
///
/// JSON: an array of objects with name, id, partition_count, replication_factor, config {retention_ms, retention_bytes,
/// record_bytes_max, batch_bytes_max, keep_until_settled, idempotency_window_ms, compact, key_index, tombstone_retention_ms,
/// compact_after_ms, compact_within_ms, tiered, local_retention_ms, local_retention_bytes} with -1 for no limit, create_time,
/// and for a typed topic schema as in `kelda topic describe`.
#[derive(Debug, Args)]
pub(crate) struct List {
    /// List only topics whose name starts with this
    #[arg(long, default_value = "", hide_default_value = true)]
    prefix: String,
    #[command(flatten)]
    output: OutputOption,
}

impl List {
    pub(super) async fn run(self, options: &ClientOptions) -> Result<(), Failure> {
        let client = options.connect().await?;
        let topics = client.topics().list(&self.prefix).await?;
        if topics.is_empty() {
            explain_empty_list(&client).await;
        }
        self.output
            .output
            .print(&topics, |topics| view::table(topics))
    }
}
