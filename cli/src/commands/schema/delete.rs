//! `kelda schema delete`.

use clap::Args;
use kelda_proto::v1::DeleteSchemaRequest;
use serde_json::json;

use super::dependents;
use crate::{
    client::ClientOptions, commands::confirm::confirmed, failure::Failure, output::OutputOption,
};

/// Delete all versions of a topic's schema, but not its records; asks for confirmation in a terminal
///
/// Exits with 7 if the filter of a queue, or of a consumer group with members, would fail, and warns of the others. JSON: topic,
/// deleted (whether it had a schema), dependents (as for `kelda schema check`).
#[derive(Debug, Args)]
pub(crate) struct Delete {
    /// Name of the topic
    topic: String,
    /// Delete it although filters of consumer groups would fail
    #[arg(long)]
    force: bool,
    /// Do not ask for confirmation
    #[arg(long, short)]
    yes: bool,
    #[command(flatten)]
    output: OutputOption,
}

impl Delete {
    pub(super) async fn run(self, options: &ClientOptions) -> Result<(), Failure> {
        let topic = &self.topic;
        let question = format!("Delete the schema of topic {topic}, so that it takes any bytes?");
        if !self.yes && !confirmed(&question)? {
            return Err(Failure::failed(format!(
                "the schema of topic {topic} was not deleted"
            )));
        }
        let request = DeleteSchemaRequest {
            topic: topic.clone(),
            topic_id: None,
            force: self.force,
            protect_queues: true,
        };
        let client = options.connect().await?;
        let response = client.schemas().delete(request).await?;
        let (deleted, broken) = (response.deleted, response.dependents.unwrap_or_default());
        dependents::warn(&broken);
        let broken = dependents::to_json(&broken);
        let json = json!({ "topic": topic, "deleted": deleted, "dependents": broken });
        self.output.output.print(&json, |_| match deleted {
            true => format!("deleted the schema of topic {topic}"),
            false => format!("topic {topic} has no schema"),
        })
    }
}
