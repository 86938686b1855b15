//! `kelda topic alter`.

use clap::Args;
use kelda_proto::v1::{TablePartition, Topic, UpdateTopicRequest};
use kelda_server::machine::topic_config::SETTINGS;
use prost_types::FieldMask;

use super::{
    config::{ConfigOptions, path_parser},
    table, tier, view,
};
use crate::{
    client::ClientOptions,
    failure::{Exit, Failure},
    output::{OutputOption, write_stderr},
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
    #[arg(long, value_parser = path_parser(), value_name = "FIELD")]
    reset: Vec<&'static str>,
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
        let paths = fields.into_iter().map(str::to_owned).collect();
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
        let before = match self.partitions.is_some() || self.config.config().compact() {
            true => table::glance(&client, &self.name).await,
            false => Vec::new(),
        };
        let topic = client.topics().update(request).await?;
        self.note_on_records(&topic, &before);
        self.config.note_on_table(&topic);
        tier::note(&self.config.config(), &topic);
        if self.config.config().key_index() {
            table::check_new_index(&client, &topic).await;
        }
        self.output
            .output
            .print(&topic, |topic| view::sentence(topic, "altered"))
    }

    /// Says what the change means for the records of a compacted topic. If `before` is unknown, it may have some.
    fn note_on_records(&self, topic: &Topic, before: &[TablePartition]) {
        let has_records = before.is_empty() || before.iter().any(|it| table::records(it) > 0);
        if !has_records || !topic.config.unwrap_or_default().compact() {
            return;
        }
        if self.config.config().compact() {
            write_stderr(
                "note: compaction will delete the records that a later one with the same key replaces, also existing ones",
            );
        }
        if self.partitions.is_some_and(|it| it as usize > before.len()) {
            write_stderr(
                "warning: keys may now map to other partitions, and their old values stay in the old ones, where later writes and deletions do not replace them",
            );
        }
    }

    /// The fields to change: those with a new value and those to reset.
    fn fields(&self) -> Result<Vec<&'static str>, Failure> {
        let config = self.config.config();
        let given = SETTINGS.iter().filter(|it| (it.get)(&config).is_some());
        let mut fields = Vec::from_iter(given.map(|it| it.path));
        if let Some(field) = self.reset.iter().find(|field| fields.contains(field)) {
            let message = format!("{field} is both set and reset: leave out one of the two");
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
