//! `kelda topic create`.

use clap::Args;
use kelda_proto::v1::CreateTopicRequest;

use super::{config::ConfigOptions, silent, tier, view};
use crate::{
    client::ClientOptions,
    commands::schema::{Source, ValidationOptions, warnings},
    failure::Failure,
    output::{OutputOption, write_stderr},
};

/// Create a topic
///
/// JSON: as for topic describe, and stale_nodes if silent nodes may still have a deleted topic of this name.
#[derive(Debug, Args)]
pub(crate) struct Create {
    /// Name of the topic: at most 249 letters, digits, '.', '_' and '-'
    name: String,
    /// Number of partitions
    #[arg(long, short, default_value_t = 1, value_parser = clap::value_parser!(i32).range(1..))]
    partitions: i32,
    /// Replicas of each partition: 1, 3 or 5 [default: 3, or 1 if the cluster has fewer than 3 nodes]
    #[arg(long, value_parser = clap::value_parser!(i32).range(1..))]
    replication_factor: Option<i32>,
    #[command(flatten)]
    config: ConfigOptions,
    /// Succeed if the topic already exists, whatever its configuration
    #[arg(long)]
    if_not_exists: bool,
    #[command(flatten)]
    output: OutputOption,
    #[command(flatten, next_help_heading = "Schema of the values")]
    source: Source,
    #[command(flatten)]
    validation: ValidationOptions,
}

impl Create {
    pub(super) async fn run(self, options: &ClientOptions) -> Result<(), Failure> {
        let (schema, schema_config) = (self.source.load(None)?, self.validation.config());
        if schema.is_none() && schema_config.is_some() {
            return Err(Failure::usage(
                "validation needs a schema: give --proto or --descriptor-set",
            ));
        }
        let mode = schema_config.unwrap_or_default().validation();
        let schema = schema.map(|it| self.source.admit(&it, mode)).transpose()?;
        let client = options.connect().await?;
        let request = CreateTopicRequest {
            name: self.name.clone(),
            partition_count: self.partitions,
            replication_factor: self.replication_factor.unwrap_or(0),
            config: Some(self.config.config()),
            validate_only: false,
            schema: schema.clone(),
            schema_config,
            if_not_exists: self.if_not_exists,
        };
        let response = client.topics().create_with(request).await?;
        let topic = response.topic.unwrap_or_default();
        let verb = if response.existed {
            if schema.is_some() {
                write_stderr(
                    "note: the schema is not applied to a topic that exists: use kelda schema update",
                );
            }
            "already exists:"
        } else {
            self.config.warn_if_ignored(&topic);
            self.config.note_on_table(&topic);
            tier::note(&self.config.config(), &topic);
            let (sent, current) = (schema.as_ref(), topic.schema.as_ref());
            warnings::of_dropped_files(&client, &topic.name, sent, current).await;
            "created"
        };
        silent::warn_after_create(&topic.name, &topic.stale_nodes);
        self.output
            .output
            .print(&topic, |topic| view::sentence(topic, verb))
    }
}
