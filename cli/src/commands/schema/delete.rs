//! `kelda schema delete`.

use clap::Args;
use kelda_proto::v1::DeleteSchemaRequest;
use serde_json::json;

use crate::{
    client::ClientOptions, commands::confirm::confirmed, failure::Failure, output::OutputOption,
};

/// Delete all versions of a topic's schema, but not its records; asks for confirmation in a terminal
///
/// JSON: topic, deleted (whether it had a schema).
#[derive(Debug, Args)]
pub(crate) struct Delete {
    /// Name of the topic
    topic: String,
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
        };
        let client = options.connect().await?;
        let deleted = client.schemas().delete(request).await?.deleted;
        let json = json!({ "topic": topic, "deleted": deleted });
        self.output.output.print(&json, |_| match deleted {
            true => format!("deleted the schema of topic {topic}"),
            false => format!("topic {topic} has no schema"),
        })
    }
}
