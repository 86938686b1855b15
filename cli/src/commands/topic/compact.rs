//! `kelda topic compact`.

use std::time::Duration;

use clap::Args;
use kelda_client::Client;
use kelda_proto::v1::{CompactTopicRequest, CompactTopicResponse, CompactionHold, TablePartition};
use tokio::time::{Instant, sleep};

use super::table::{self, POLL_PAUSE};
use crate::{
    client::ClientOptions,
    failure::Failure,
    output::{OutputOption, counted, write_stderr},
};

const FIRST_NOTE_AFTER: Duration = Duration::from_secs(1);
const NOTE_INTERVAL: Duration = Duration::from_secs(5);
/// How many times it asks again for partitions whose new leaders have forgotten the request.
const REPEATS_MAX: usize = 10;
/// How long a key index may take to notice that a pass has removed a loss.
const INDEX_TIMEOUT: Duration = Duration::from_secs(5);

/// Compact a topic now, and wait for the end; the topic must have --compact
///
/// Progress goes to standard error. Ctrl-C ends only the wait. Records that a consumer group still needs, or that are younger than
/// --compact-after, stay with a note. It fails if anything else stops the pass.
///
/// JSON: an array of objects with partition, log_start_offset, end_offset, compacted_offset, compacted_records, compacted_bytes,
/// tombstone_horizon, compacting, progress_percent, key_count, index_bytes, misplaced_records, has_lost_records, and hold: null,
/// consumer_group, age, disk, restore or failure.
#[derive(Debug, Args)]
pub(crate) struct Compact {
    /// Name of the topic
    name: String,
    /// Give up lost and damaged records for good, so that all readers pass them. Each key keeps its newest remaining value, which
    /// may be an older one. A topic with --key-index needs no --compact for this
    #[arg(long)]
    accept_loss: bool,
    /// Fail if the topic has another id: it was deleted and created again
    #[arg(long, value_name = "ID")]
    topic_id: Option<u64>,
    #[command(flatten)]
    output: OutputOption,
}

impl Compact {
    pub(super) async fn run(self, options: &ClientOptions) -> Result<(), Failure> {
        use CompactionHold::{Age, ConsumerGroup};
        let (client, name) = (options.connect().await?, &self.name);
        let first = self.request(&client, self.topic_id).await?;
        let partitions = self.finish(&client, &first).await?;
        if self.accept_loss {
            return self.report_acceptance(&client, &first, partitions).await;
        }
        table::warn(name, &partitions);
        let holds = table::holds(name, &partitions);
        let is_fine =
            |it: &TablePartition| it.hold == 0 || matches!(it.hold(), Age | ConsumerGroup);
        if !partitions.iter().all(is_fine) {
            return Err(Failure::failed(holds.join("\n")));
        }
        for hold in &holds {
            write_stderr(&format!("note: {hold}"));
        }
        let records = counted(partitions.iter().map(table::records).sum::<i64>(), "record");
        let extent = if holds.is_empty() { "" } else { " in part" };
        self.output.output.print(&table::json(&partitions), |_| {
            format!("compacted topic {name}{extent}: it has {records}")
        })
    }

    async fn report_acceptance(
        &self,
        client: &Client,
        first: &CompactTopicResponse,
        mut partitions: Vec<TablePartition>,
    ) -> Result<(), Failure> {
        let (name, deadline) = (&self.name, Instant::now() + INDEX_TIMEOUT);
        while partitions.iter().any(|it| it.has_lost_records) && Instant::now() < deadline {
            sleep(POLL_PAUSE).await;
            partitions = table::describe(client, name, Some(first.topic_id)).await?;
        }
        let has_failed = |it: &TablePartition| {
            matches!(
                it.hold(),
                CompactionHold::Disk | CompactionHold::Restore | CompactionHold::Failure
            )
        };
        let is_done = |(now, then): (&TablePartition, &TablePartition)| {
            !now.has_lost_records && !has_failed(now) && now.compacted_offset >= then.end_offset
        };
        if !partitions.iter().zip(&first.partitions).all(is_done) {
            let mut lines = table::holds(name, &partitions);
            // A node of 0.4 takes the request for an ordinary one, and names no obstacle.
            let when = if partitions.iter().any(has_failed) {
                "after that"
            } else {
                "once all nodes have this release"
            };
            lines.push(format!(
                "the loss in topic {name} is not accepted yet: run the command again {when}"
            ));
            return Err(Failure::failed(lines.join("\n")));
        }
        self.output.output.print(&table::json(&partitions), |_| {
            format!("accepted any loss in topic {name}: each key has its newest remaining value")
        })
    }

    async fn request(
        &self,
        client: &Client,
        topic_id: Option<u64>,
    ) -> Result<CompactTopicResponse, Failure> {
        let topic = self.name.clone();
        let request = CompactTopicRequest {
            topic,
            topic_id,
            accept_loss: self.accept_loss,
        };
        Ok(Box::pin(client.topics().compact(request)).await?)
    }

    /// Waits until each partition is compacted up to its end in the `first` response, or has a hold.
    async fn finish(
        &self,
        client: &Client,
        first: &CompactTopicResponse,
    ) -> Result<Vec<TablePartition>, Failure> {
        let topic_id = Some(first.topic_id);
        let (mut note_at, mut repeats) = (Instant::now() + FIRST_NOTE_AFTER, 0);
        loop {
            sleep(POLL_PAUSE).await;
            let partitions = table::describe(client, &self.name, topic_id).await?;
            if let Some(progress) = table::progress(&partitions) {
                if Instant::now() >= note_at {
                    note_at = Instant::now() + NOTE_INTERVAL;
                    write_stderr(&format!("note: {progress}"));
                }
                continue;
            }
            let mut both = partitions.iter().zip(&first.partitions);
            if both.all(|(now, then)| now.hold != 0 || now.compacted_offset >= then.end_offset) {
                return Ok(partitions);
            }
            if repeats == REPEATS_MAX {
                return Err(Failure::failed(
                    "the leaders keep losing the request: see kelda cluster health",
                ));
            }
            repeats += 1;
            self.request(client, topic_id).await?;
        }
    }
}
