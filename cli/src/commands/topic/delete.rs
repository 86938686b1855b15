//! `kelda topic delete`.

use clap::Args;
use serde_json::json;

use super::silent;
use crate::{
    client::ClientOptions, commands::confirm::confirmed, failure::Failure, output::OutputOption,
};

/// Delete a topic and all its records; asks for confirmation in a terminal
///
/// It first names the silent nodes that have replicas of the topic. If they are only cut off, they go on acknowledging records.
///
/// JSON: name, silent_nodes.
#[derive(Debug, Args)]
pub(crate) struct Delete {
    /// Name of the topic
    name: String,
    /// Do not ask for confirmation
    #[arg(long, short)]
    yes: bool,
    #[command(flatten)]
    output: OutputOption,
}

impl Delete {
    pub(super) async fn run(self, options: &ClientOptions) -> Result<(), Failure> {
        let client = options.connect().await?;
        let silent = silent::nodes_with_replicas(&client, &self.name).await?;
        silent::warn_before_delete(&self.name, &silent);
        let question = format!("Delete topic {} and all its records?", self.name);
        if !self.yes && !confirmed(&question)? {
            return Err(Failure::failed(format!(
                "topic {} was not deleted",
                self.name
            )));
        }
        client.topics().delete(&self.name).await?;
        let silent = Vec::from_iter(silent.iter().map(|it| &it.name));
        let deleted = json!({ "name": self.name, "silent_nodes": silent });
        self.output
            .output
            .print(&deleted, |_| format!("deleted topic {}", self.name))
    }
}
