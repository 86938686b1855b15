//! `kelda group reset`.

use clap::Args;
use kelda_client::Client;
use kelda_proto::v1::{
    ErrorReason, OffsetReset, ResetOffsetsRequest, StartPosition, reset_offsets_request::Target,
};

use crate::{
    commands::{
        options::{milliseconds, partition},
        topic::table::note_holes,
    },
    failure::Failure,
    output::{OutputOption, Table, counted, write_stderr},
    parse::start::cut,
};

/// Move a consumer group to another position; try it with --dry-run first
///
/// JSON: an array of objects with topic, partition, from_offset (null if it had none), to_offset, dropped_records (not
/// processed), dropped_waiting_records (those of them that are scheduled or wait for a retry), kept_records (before to_offset,
/// but still in the queue).
#[derive(Debug, Args)]
pub(crate) struct Reset {
    /// Name of the consumer group
    group: String,
    /// New position: earliest, latest, an offset, or a time such as @2026-01-31T12:00:00Z
    #[arg(long, value_name = "POSITION", value_parser = cut, required_unless_present = "ago")]
    to: Option<StartPosition>,
    /// Go to the first record that is at most this old
    #[arg(long, value_name = "DURATION", value_parser = milliseconds::<i64>, conflicts_with = "to")]
    ago: Option<i64>,
    /// Reset only this topic
    #[arg(long, value_name = "NAME")]
    topic: Option<String>,
    /// Reset only this partition of --topic; may be repeated
    #[arg(long = "partition", short, value_name = "N", value_parser = partition(), requires = "topic")]
    partitions: Vec<i32>,
    /// Show the changes without making them
    #[arg(long)]
    dry_run: bool,
    /// End the sessions of active members instead of failing; they may join again at once
    #[arg(long)]
    force: bool,
    /// Fail if the topic has another id: it was deleted and created again
    #[arg(long, value_name = "ID", requires = "topic")]
    topic_id: Option<u64>,
    #[command(flatten)]
    output: OutputOption,
}

impl Reset {
    pub(super) async fn run(self, client: &Client) -> Result<(), Failure> {
        let groups = client.groups();
        let request = ResetOffsetsRequest {
            group: self.group,
            topic: self.topic.unwrap_or_default(),
            partitions: self.partitions,
            target: self
                .to
                .map(Target::Position)
                .or(self.ago.map(Target::AgoMs)),
            dry_run: self.dry_run,
            force: self.force,
            topic_id: self.topic_id,
            previewed: Vec::new(),
        };
        if !self.dry_run {
            let trial = ResetOffsetsRequest {
                dry_run: true,
                ..request.clone()
            };
            let resets = groups.reset_offsets(trial).await?;
            write_stderr(&announcement(&request.group, &resets));
            for alike in resets.chunk_by(|a, b| a.topic == b.topic) {
                note_holes(client, &alike[0].topic).await;
            }
        }
        let resets = groups
            .reset_offsets(request)
            .await
            .map_err(|error| match error.reason() {
                Some(ErrorReason::GroupActive) if !self.force => {
                    Failure::from(error).or_advise("add --force")
                }
                _ => error.into(),
            })?;
        self.output.output.print(&resets, |resets| table(resets))?;
        if self.dry_run {
            write_stderr("note: this was a dry run, so nothing has changed");
        }
        Ok(())
    }
}

fn announcement(group: &str, resets: &[OffsetReset]) -> String {
    let (mut skipped, mut repeated, mut unread) = (0, 0, 0);
    for reset in resets {
        match reset.from_offset {
            // A queue's `from` is its oldest unsettled record, and later ones may be done.
            Some(_) if reset.kept_records > 0 || reset.dropped_records > 0 => {
                skipped += reset.dropped_records;
            }
            // An older broker counts neither.
            Some(from) if from < reset.to_offset => skipped += reset.to_offset - from,
            Some(from) => repeated += from - reset.to_offset,
            None => unread += 1,
        }
    }
    let unread = match unread {
        0 => String::new(),
        count => format!(
            ", and gets its first offset in {}",
            counted(count, "partition")
        ),
    };
    let waiting = match resets
        .iter()
        .map(|it| it.dropped_waiting_records)
        .sum::<i64>()
    {
        0 => String::new(),
        count => format!(
            "; it drops {}",
            counted(count, "scheduled or delayed record")
        ),
    };
    let reads = match resets.iter().map(|it| it.kept_records).sum::<i64>() {
        0 => format!(" and reads {} again", counted::<i64>(repeated, "record")),
        // The answer does not say how far such a queue had read.
        kept => format!(
            ", keeps {}, and reads again from the new position",
            counted(kept, "earlier unsettled record")
        ),
    };
    format!(
        "note: about to move consumer group {group}: it skips {}{reads}{unread}{waiting}",
        counted::<i64>(skipped, "record")
    )
}

fn table(resets: &[OffsetReset]) -> String {
    let mut table = Table::new([
        "TOPIC",
        "PARTITION",
        "FROM",
        "TO",
        "DROPPED",
        "DROPPED-WAITING",
        "KEPT",
    ]);
    for reset in resets {
        let from = reset.from_offset.map(|offset| offset.to_string());
        table.row([
            reset.topic.clone(),
            reset.partition.to_string(),
            from.unwrap_or_else(|| "-".to_owned()),
            reset.to_offset.to_string(),
            reset.dropped_records.to_string(),
            reset.dropped_waiting_records.to_string(),
            reset.kept_records.to_string(),
        ]);
    }
    table.render()
}
