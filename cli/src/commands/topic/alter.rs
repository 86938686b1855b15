//! `kelda topic alter`.

use clap::Args;
use kelda_proto::v1::UpdateTopicRequest;
use prost_types::FieldMask;

use super::{
    config::{ConfigOptions, Field},
    table, view,
};
use crate::{
    client::ClientOptions,
    failure::{Exit, Failure},
    output::OutputOption,
};

/// Change a topic's configuration or replication factor, or add partitions
///
/// JSON: as for topic describe.
#[derive(Debug, Args)]
pub(crate) struct Alter {
    /// Name of the topic
    name: String,
    #[command(flatten)]
    config: ConfigOptions,
    /// Reset a field to its default; may be repeated
    #[arg(long, value_enum, value_name = "FIELD")]
    reset: Vec<Field>,
    /// New number of partitions, not less than now; keys may map to other partitions afterwards
    #[arg(long, short, value_parser = clap::value_parser!(u32).range(1..))]
    partitions: Option<u32>,
    /// New number of replicas of each partition: 1, 3 or 5; they are added or removed in the background
    #[arg(long, value_parser = clap::value_parser!(i32).range(1..), value_name = "N")]
    replication_factor: Option<i32>,
    #[command(flatten)]
    output: OutputOption,
}

impl Alter {
    pub(super) async fn run(self, options: &ClientOptions) -> Result<(), Failure> {
        let fields = self.fields()?;
        let client = options.connect().await?;
        let paths = fields.iter().map(|field| field.path().to_owned()).collect();
        let partitions = self.partitions.unwrap_or_default();
        // One request: a change that is refused must not leave the others behind.
        let request = UpdateTopicRequest {
            name: self.name.clone(),
            config: Some(self.config.config()),
            update_mask: Some(FieldMask { paths }),
            replication_factor: self.replication_factor.unwrap_or_default(),
            partition_count: i32::try_from(partitions).unwrap_or(i32::MAX),
            topic_id: None,
        };
        let topic = client.topics().update(request).await?;
        self.config.note_on_table(&topic);
        if self.config.config().key_index() {
            table::check_new_index(&client, &topic).await;
        }
        self.output
            .output
            .print(&topic, |topic| view::sentence(topic, "altered"))
    }

    /// The fields to change: those with a new value and those to reset.
    fn fields(&self) -> Result<Vec<Field>, Failure> {
        let mut fields = self.config.fields();
        if let Some(field) = self.reset.iter().find(|field| fields.contains(field)) {
            let message = format!(
                "{} is both set and reset: leave out one of the two",
                field.path()
            );
            return Err(Failure::new(Exit::Usage, message));
        }
        fields.extend(&self.reset);
        if fields.is_empty() && self.partitions.is_none() && self.replication_factor.is_none() {
            let message = "nothing to change: set --partitions, --replication-factor, --retention or another field, see kelda topic alter --help";
            return Err(Failure::new(Exit::Usage, message));
        }
        Ok(fields)
    }
}
