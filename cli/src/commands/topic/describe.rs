//! `kelda topic describe`.

use clap::Args;
use kelda_client::Client;
use kelda_proto::v1::{GetSchemaRequest, TablePartition, Topic, ValidationStats};
use serde::Serialize;
use serde_json::Value;

use super::{config::with_paths, table, view};
use crate::{
    client::ClientOptions,
    commands::{node_names::NodeNames, schema::view::stats_json},
    failure::Failure,
    output::{OutputOption, write_stderr},
};

/// Show a topic's configuration and partitions
#[derive(Debug, Args)]
#[command(long_about = with_paths("Show a topic's configuration and partitions\n\n\
    JSON: name, id, partition_count, replication_factor, config {PATHS} with -1 for no limit and null for a default, \
    create_time, partitions [{partition, leader_id, replicas [{node_id, state, behind_bytes, behind_ms}], log_start_offset, \
    end_offset, size_bytes}]. Unknown values are null. The state is in_sync, behind, closed, damaged, silent or unspecified. For \
    a topic from a backup, restore_state is restoring, held or released. A typed topic has schema {version, message_name, \
    validation, allow_unknown_fields}, and here also validation_stats {checked_records, counted_records, refused_records, \
    last_violation {field, rule, cause, time_ms}, incomplete}. A topic with compaction or a key index has table_partitions, as \
    `kelda topic compact` prints them. The partitions of a tiered topic have tier {local_start_offset, uploaded_end_offset, \
    local_bytes, uploaded_bytes, pending_bytes, upload_lag_ms}, and their size_bytes counts both tiers."))]
pub(crate) struct Describe {
    /// Name of the topic
    name: String,
    #[command(flatten)]
    output: OutputOption,
}

#[derive(Serialize)]
struct Described<'a> {
    #[serde(flatten)]
    topic: &'a Topic,
    #[serde(skip_serializing_if = "Option::is_none")]
    validation_stats: Option<Value>,
    #[serde(skip_serializing_if = "Option::is_none")]
    table_partitions: Option<Value>,
}

impl Describe {
    pub(super) async fn run(self, options: &ClientOptions) -> Result<(), Failure> {
        let client = options.connect().await?;
        let topic = client.topics().get(&self.name).await?;
        let names = NodeNames::for_output(&client, self.output.output).await;
        let stats = validation_stats(&client, &topic).await;
        let state = table_state(&client, &topic).await;
        let has_state = is_table(&topic) && !state.is_empty();
        let described = Described {
            topic: &topic,
            validation_stats: stats.as_ref().map(stats_json),
            table_partitions: has_state.then(|| table::json(&state)),
        };
        self.output.output.print(&described, |_| {
            view::description(&topic, stats.as_ref(), &state, &names)
        })
    }
}

fn is_table(topic: &Topic) -> bool {
    topic
        .config
        .is_some_and(|it| it.compact() || it.key_index())
}

/// A plain topic needs it too, for its number of records: it may have been compacted once.
async fn table_state(client: &Client, topic: &Topic) -> Vec<TablePartition> {
    let state = match topic.partitions.iter().all(|it| it.end_offset.is_some()) {
        true => table::glance(client, &topic.name).await,
        false => Vec::new(),
    };
    table::note_trimmed(&state);
    if is_table(topic) {
        table::warn(&topic.name, &state);
        if state.is_empty() {
            write_stderr("note: a leader does not respond, so keys and compaction are unknown");
        }
    }
    state
}

/// The partitions are worth showing without them, above all during an outage.
async fn validation_stats(client: &Client, topic: &Topic) -> Option<ValidationStats> {
    topic.schema.as_ref()?;
    let request = GetSchemaRequest {
        topic: topic.name.clone(),
        topic_id: Some(topic.id),
        with_stats: true,
        ..Default::default()
    };
    let fetched = client.schemas().get(request).await;
    let note = |error| {
        write_stderr(&format!(
            "note: the counts of validation are unknown: {error}"
        ));
    };
    fetched.map_err(note).ok()?.stats
}
