//! `kelda topic release`.

use clap::Args;
use kelda_proto::v1::{ReleaseTopicRequest, RestoreState};
use serde_json::json;

use super::view::restore_state;
use crate::{client::ClientOptions, failure::Failure, output::OutputOption, printable::printable};

/// Let retention apply to restored topics; it may delete their old records at once
///
/// To keep those records, first raise the retention with `kelda topic alter`.
///
/// JSON: released, the names of the topics that were held.
#[derive(Debug, Args)]
pub(crate) struct Release {
    /// Names of the topics
    #[arg(value_name = "NAME", required_unless_present = "all")]
    names: Vec<String>,
    /// Release all topics that are held
    #[arg(long, conflicts_with = "names")]
    all: bool,
    #[command(flatten)]
    output: OutputOption,
}

impl Release {
    pub(super) async fn run(self, options: &ClientOptions) -> Result<(), Failure> {
        let client = options.connect().await?;
        let mut topics = Vec::new();
        if self.all {
            topics = client.topics().list("").await?;
            topics.retain(|it| restore_state(it) == Some(RestoreState::Held));
        }
        // First, so that a mistyped name releases nothing.
        for name in &self.names {
            topics.push(client.topics().get(name).await?);
        }
        let (mut released, mut lines) = (Vec::new(), Vec::new());
        for topic in &topics {
            let request = ReleaseTopicRequest {
                topic: topic.name.clone(),
                topic_id: Some(topic.id),
            };
            let name = printable(&topic.name);
            // An attempt whose response was lost may have released it.
            if client.backups().release_topic(request).await?
                || restore_state(topic) == Some(RestoreState::Held)
            {
                lines.push(format!("released topic {name}"));
                released.push(&topic.name);
            } else {
                lines.push(format!("topic {name} is not held"));
            }
        }
        if lines.is_empty() {
            lines.push("no topic is held".to_owned());
        }
        self.output
            .output
            .print(&json!({ "released": released }), |_| lines.join("\n"))
    }
}
