//! `kelda schema list`.

use clap::Args;

use super::{versions, view};
use crate::{
    client::ClientOptions,
    commands::dlq::view::time,
    failure::Failure,
    output::{OutputOption, Table},
};

/// List the topics that have a schema, or the versions of one
///
/// JSON: an array of objects with topic, version, message_name, validation (enforce or count), allow_unknown_fields. For one topic:
/// with topic, version, message_name, create_time_ms, sha256, size_bytes.
#[derive(Debug, Args)]
pub(crate) struct List {
    /// List the versions of this topic, oldest first
    topic: Option<String>,
    #[command(flatten)]
    output: OutputOption,
}

impl List {
    pub(super) async fn run(self, options: &ClientOptions) -> Result<(), Failure> {
        let client = options.connect().await?;
        let mut json = Vec::new();
        let mut table;
        if let Some(topic) = &self.topic {
            table = Table::new(["VERSION", "MESSAGE", "CREATED", "BYTES", "SHA256"]);
            for version in versions(&client, topic).await?.versions {
                json.push(view::version_json(topic, &version));
                table.row([
                    version.version.to_string(),
                    version.schema.unwrap_or_default().message_name,
                    time(version.create_time_ms),
                    version.size_bytes.to_string(),
                    format!("{:.12}", version.sha256),
                ]);
            }
        } else {
            table = Table::new([
                "TOPIC",
                "MESSAGE",
                "VERSION",
                "VALIDATION",
                "UNKNOWN-FIELDS",
            ]);
            let topics = client.topics().list("").await?.into_iter();
            for (topic, schema) in topics.filter_map(|it| Some((it.name, it.schema?))) {
                json.push(view::current_json(&topic, &schema));
                table.row([
                    topic,
                    schema.message_name.clone(),
                    schema.version.to_string(),
                    schema.validation().to_string(),
                    view::unknown_fields(&schema),
                ]);
            }
        }
        self.output.output.print(&json, |_| table.render())
    }
}
