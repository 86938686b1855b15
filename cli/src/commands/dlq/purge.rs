//! `kelda dlq purge`.

use clap::Args;
use kelda_client::Client;
use kelda_proto::{
    DEAD_LETTER_SUFFIX,
    v1::{
        Boundary, DiscardDeadLetterRequest, PurgeDeadLettersRequest, StartPosition,
        start_position::Position,
    },
};
use serde_json::json;

use super::filter::TopicId;
use crate::{
    commands::confirm::confirmed,
    failure::Failure,
    output::{OutputOption, counted, write_stderr},
};

/// Delete dead letters; asks for confirmation in a terminal
///
/// JSON: purged_count.
#[derive(Debug, Args)]
pub(crate) struct Purge {
    /// Name of the consumer group
    group: String,
    /// Delete only those below this offset of the dead-letter topic
    #[arg(long, value_name = "OFFSET")]
    before: Option<i64>,
    /// Delete only the one at this offset of the dead-letter topic
    #[arg(long, value_name = "OFFSET", conflicts_with = "before")]
    offset: Option<i64>,
    /// Do not ask for confirmation
    #[arg(long, short)]
    yes: bool,
    #[command(flatten)]
    expected: TopicId,
    #[command(flatten)]
    output: OutputOption,
}

impl Purge {
    pub(super) async fn run(self, client: &Client) -> Result<(), Failure> {
        let count = match self.offset {
            Some(offset) => self.purge_one(client, offset).await?,
            None => self.purge_oldest(client).await?,
        };
        let text = format!("purged {}", counted(count, "dead letter"));
        self.output
            .output
            .print(&json!({ "purged_count": count }), |_| text)
    }

    async fn purge_one(&self, client: &Client, offset: i64) -> Result<i64, Failure> {
        let group = self.group.clone();
        if !self.yes && !confirmed(&format!("Delete dead letter {offset} of {group}?"))? {
            return Err(Failure::failed("no dead letters were deleted"));
        }
        let request = DiscardDeadLetterRequest {
            group,
            offset: Some(offset),
            topic_id: self.expected.topic_id,
        };
        Ok(client.groups().discard_dead_letter(request).await?.into())
    }

    async fn purge_oldest(&self, client: &Client) -> Result<i64, Failure> {
        self.announce(client).await?;
        let below = self.before.map(|offset| format!(" below offset {offset}"));
        let (group, below) = (&self.group, below.unwrap_or_default());
        if !self.yes && !confirmed(&format!("Delete all dead letters of {group}{below}?"))? {
            return Err(Failure::failed("no dead letters were deleted"));
        }
        let request = PurgeDeadLettersRequest {
            group: group.clone(),
            end_offset: self.before,
            topic_id: self.expected.topic_id,
        };
        Ok(client.groups().purge_dead_letters_with(request).await?)
    }

    /// Names offsets, since only a scan of the whole topic could tell the exact number of dead letters.
    async fn announce(&self, client: &Client) -> Result<(), Failure> {
        let topic = format!("{}{DEAD_LETTER_SUFFIX}", self.group);
        let latest = StartPosition {
            position: Some(Position::Boundary(Boundary::Latest.into())),
        };
        let found = match client.topics().list_offsets(&topic, &[], latest).await {
            Ok(found) => found,
            // There may be no such topic yet. The purge itself says if that is a mistake.
            Err(error) if !error.retryable() => Vec::new(),
            Err(error) => return Err(error.into()),
        };
        for partition in found {
            let start = partition.log_start_offset;
            let end = partition.end_offset.min(self.before.unwrap_or(i64::MAX));
            if start < end {
                write_stderr(&format!(
                    "note: about to delete up to {}: offsets {start} to {} of topic {topic}",
                    counted(end - start, "dead letter"),
                    end - 1
                ));
            }
        }
        Ok(())
    }
}
