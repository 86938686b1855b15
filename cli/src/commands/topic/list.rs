//! `kelda topic list`.

use clap::Args;

use super::{config::with_paths, view};
use crate::{
    client::{ClientOptions, token::explain_empty_list},
    failure::Failure,
    output::OutputOption,
};

/// List topics, sorted by name
#[derive(Debug, Args)]
#[command(long_about = with_paths("List topics, sorted by name\n\n\
    JSON: an array of objects with name, id, partition_count, replication_factor, config {PATHS} with -1 for no limit, \
    create_time, and for a typed topic schema as in `kelda topic describe`."))]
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
