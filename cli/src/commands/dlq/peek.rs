//! `kelda dlq peek`.

use clap::Args;
use kelda_client::Client;
use kelda_proto::v1::PeekDeadLetterRequest;
use serde::Serialize;
use serde_json::Value;

use super::{filter::TopicId, view};
use crate::{
    commands::consume::{
        decoder::{Decoder, ValueOptions, Version},
        view::Content,
    },
    failure::Failure,
    output::OutputOption,
};

/// Show one dead letter with its record
///
/// JSON: offset, reason, detail, attempts, source_topic, source_partition, source_offset, due_time_ms, dead_time_ms, record
/// {timestamp_ms, key, value, headers} as in `kelda consume`.
#[derive(Debug, Args)]
pub(crate) struct Peek {
    /// Name of the consumer group
    group: String,
    /// Offset of the dead letter, from `kelda dlq list`
    offset: i64,
    #[command(flatten)]
    values: ValueOptions,
    #[command(flatten)]
    expected: TopicId,
    #[command(flatten)]
    output: OutputOption,
}

/// The record stays out of the `Value`, which would sort the fields of its message and round its numbers.
#[derive(Serialize)]
struct Typed<'a> {
    #[serde(flatten)]
    letter: Value,
    record: Content<'a>,
}

impl Peek {
    pub(super) async fn run(self, client: &Client) -> Result<(), Failure> {
        let request = PeekDeadLetterRequest {
            group: self.group,
            offset: self.offset,
            topic_id: self.expected.topic_id,
        };
        let letter = client.groups().peek_dead_letter_with(request).await?;
        let version = Version {
            topic_id: None,
            number: letter.schema_version,
        };
        let decoder = Decoder::new(client, self.values);
        let record = letter.record.clone().unwrap_or_default();
        let decoded = decoder
            .batch(&letter.source_topic, version)
            .decode(&record)
            .await?;
        let mut json = view::json(&letter);
        if decoded.is_none() {
            return self
                .output
                .output
                .print(&json, |_| view::description(&letter, None));
        }
        if let Some(fields) = json.as_object_mut() {
            fields.remove("record");
        }
        let typed = Typed {
            letter: json,
            record: Content::from(&record).decoded(decoded.as_ref()),
        };
        self.output
            .output
            .print(&typed, |_| view::description(&letter, decoded.as_ref()))
    }
}
