//! `kelda topic delete`.

use clap::Args;
use serde_json::json;

use crate::{
    client::ClientOptions, commands::confirm::confirmed, failure::Failure, output::OutputOption,
};

/// Delete a topic and all its records; asks for confirmation in a terminal
///
/// JSON: name.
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
        let question = format!("Delete topic {} and all its records?", self.name);
        if !self.yes && !confirmed(&question)? {
            return Err(Failure::failed(format!(
                "topic {} was not deleted",
                self.name
            )));
        }
        let client = options.connect().await?;
        client.topics().delete(&self.name).await?;
        let deleted = json!({ "name": self.name });
        self.output
            .output
            .print(&deleted, |_| format!("deleted topic {}", self.name))
    }
}
