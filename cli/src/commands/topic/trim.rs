//! `kelda topic trim`.

use clap::Args;
use kelda_client::Client;
use kelda_proto::v1::{
    Boundary, DeleteRecordsRequest, GroupLoss, ListOffsetsRequest, PartitionOffset, PartitionTrim,
    PreviewTrimRequest, StartPosition, partition_trim::Records, start_position::Position,
};
use serde::Serialize;
use serde_json::json;

use super::table::note_holes;
use crate::{
    client::ClientOptions,
    commands::options::partition,
    failure::Failure,
    output::{OutputOption, Table, counted, write_stderr},
    parse::start::cut,
};

/// Delete a topic's oldest records, also those that a consumer group has not processed; try it with --dry-run first
///
/// A table loses each key whose newest record is trimmed, without a tombstone.
///
/// JSON: an array of objects with partition, log_start_offset, end_offset. With --dry-run: an object with that array as
/// partitions, and losses [{group, records, waiting_records}].
#[derive(Debug, Args)]
pub(crate) struct Trim {
    /// Name of the topic
    name: String,
    /// Delete the records before this position: an offset, @TIME, or latest for all current records
    #[arg(long, value_name = "POSITION", value_parser = cut)]
    before: StartPosition,
    /// Trim only this partition; may be repeated
    #[arg(long = "partition", short, value_name = "N", value_parser = partition())]
    partitions: Vec<i32>,
    /// Show the result, and the records that each consumer group would lose, without deleting any
    #[arg(long)]
    dry_run: bool,
    /// Fail if the topic has another id: it was deleted and created again
    #[arg(long, value_name = "ID")]
    topic_id: Option<u64>,
    #[command(flatten)]
    output: OutputOption,
}

/// A trimmed partition as JSON.
#[derive(Debug, Serialize)]
struct Trimmed {
    partition: i32,
    log_start_offset: i64,
    end_offset: i64,
}

impl Trim {
    pub(super) async fn run(self, options: &ClientOptions) -> Result<(), Failure> {
        let client = options.connect().await?;
        let (found, topic_id) = self.find(&client).await?;
        let partitions = Vec::from_iter(found.iter().map(|found| PartitionTrim {
            partition: found.partition,
            records: Some(Records::BeforeOffset(found.offset)),
        }));
        let preview = PreviewTrimRequest {
            topic: self.name.clone(),
            partitions: partitions.iter().copied().map(Into::into).collect(),
            topic_id,
        };
        let has_holes = note_holes(&client, &self.name).await;
        let deletion = deletion(&self.name, &found, has_holes);
        self.warn_of_keys(&client, &found).await;
        if self.dry_run {
            let losses = client.groups().preview_trim(preview).await?;
            return self.show_trial(&found, &deletion, &losses);
        }
        // The broker refuses an offset beyond the end.
        if found.iter().all(|it| it.offset <= it.end_offset) {
            write_stderr(&format!("note: about to {deletion}"));
            match client.groups().preview_trim(preview).await {
                Ok(losses) => losses
                    .iter()
                    .for_each(|it| write_stderr(&format!("note: {}", loss(it, "loses")))),
                // A trim is the way out of a full disk, where coordinators may not answer.
                Err(error) => write_stderr(&format!(
                    "note: cannot tell which consumer groups lose records: {error}"
                )),
            }
        }
        let request = DeleteRecordsRequest {
            topic: self.name.clone(),
            partitions,
            topic_id,
        };
        let offsets = client.topics().delete_records_with(request).await?;
        let trimmed: Vec<Trimmed> = offsets
            .into_iter()
            .map(|found| Trimmed {
                partition: found.partition,
                log_start_offset: found.log_start_offset,
                end_offset: found.end_offset,
            })
            .collect();
        self.output.output.print(&trimmed, |trimmed| table(trimmed))
    }

    async fn warn_of_keys(&self, client: &Client, found: &[PartitionOffset]) {
        // A trim is the way out of a full disk, so it goes on without the answer.
        let topic = client.topics().get(&self.name).await.unwrap_or_default();
        let is_table = topic
            .config
            .is_some_and(|it| it.compact() || it.key_index());
        if is_table && found.iter().any(|it| it.offset > it.log_start_offset) {
            write_stderr(&format!(
                "warning: topic {} is a table, and loses each live key whose newest record is trimmed: kelda topic compact frees space and keeps them",
                self.name
            ));
        }
    }

    fn show_trial(
        &self,
        found: &[PartitionOffset],
        deletion: &str,
        losses: &[GroupLoss],
    ) -> Result<(), Failure> {
        if let Some(it) = found.iter().find(|it| it.offset > it.end_offset) {
            return Err(Failure::failed(format!(
                "partition {} ends at offset {}: give a lower --before",
                it.partition, it.end_offset
            )));
        }
        let trimmed = Vec::from_iter(found.iter().map(|it| Trimmed {
            partition: it.partition,
            log_start_offset: it.offset.max(it.log_start_offset),
            end_offset: it.end_offset,
        }));
        let mut lines = vec![table(&trimmed), format!("would {deletion}")];
        lines.extend(losses.iter().map(|it| loss(it, "would lose")));
        if losses.is_empty() {
            lines.push("no consumer group would lose a record".to_owned());
        }
        let losses = losses.iter().map(|it| {
json!({ "group": it.group, "records": it.records, "waiting_records": it.waiting_records })
});
        let view = json!({ "partitions": trimmed, "losses": Vec::from_iter(losses) });
        self.output.output.print(&view, |_| lines.join("\n"))?;
        write_stderr("note: this was a dry run, so nothing has changed");
        Ok(())
    }

    /// The offset before which to delete in each partition: a time is a different one in each. Also the id of the topic that
    /// they belong to, unless the broker is too old to tell it.
    async fn find(&self, client: &Client) -> Result<(Vec<PartitionOffset>, Option<u64>), Failure> {
        let position = match self.before.position {
            Some(Position::TimestampMs(_)) => self.before,
            // The partitions are wanted, wherever they end.
            _ => StartPosition {
                position: Some(Position::Boundary(Boundary::Latest.into())),
            },
        };
        let request = ListOffsetsRequest {
            topic: self.name.clone(),
            partitions: self.partitions.clone(),
            position: Some(position),
            topic_id: self.topic_id,
        };
        let found = client.topics().list_offsets_with(request).await?;
        let trim = found.offsets.into_iter().map(|found| PartitionOffset {
            offset: match self.before.position {
                Some(Position::Offset(offset)) => offset,
                Some(Position::Boundary(boundary)) if boundary == i32::from(Boundary::Earliest) => {
                    found.log_start_offset
                }
                _ => found.offset,
            },
            ..found
        });
        Ok((
            trim.collect(),
            (found.topic_id != 0).then_some(found.topic_id),
        ))
    }
}

fn loss(loss: &GroupLoss, verb: &str) -> String {
    let records = counted(loss.records, "unprocessed record");
    let waiting = match loss.waiting_records {
        0 => String::new(),
        count => format!(", {count} of them scheduled or delayed"),
    };
    format!("consumer group {} {verb} {records}{waiting}", loss.group)
}

fn deletion(topic: &str, found: &[PartitionOffset], has_holes: bool) -> String {
    let (mut deleted, mut held) = (0, 0);
    for partition in found {
        let start = partition.log_start_offset;
        deleted += (partition.offset.min(partition.end_offset) - start).max(0);
        held += partition.end_offset - start;
    }
    let extent = match has_holes {
        true => format!("the records at {deleted} of {}", counted(held, "offset")),
        false => format!("{deleted} of {}", counted(held, "record")),
    };
    format!(
        "delete {extent} in {} of topic {topic}",
        counted(found.len(), "partition")
    )
}

fn table(trimmed: &[Trimmed]) -> String {
    let mut table = Table::new(["PARTITION", "START", "END"]);
    for partition in trimmed {
        let Trimmed {
            partition,
            log_start_offset,
            end_offset,
        } = partition;
        table.row([
            partition.to_string(),
            log_start_offset.to_string(),
            end_offset.to_string(),
        ]);
    }
    table.render()
}
