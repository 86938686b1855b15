//! `kelda group record`.

use clap::Args;
use kelda_client::Client;
use kelda_proto::v1::{DescribeRecordRequest, DescribeRecordResponse, RecordState};
use serde_json::json;

use crate::{
    commands::{consume::view::cause_name, dlq, options::partition},
    failure::{Exit, Failure},
    output::{OutputOption, pairs},
};

/// Show what became of one record in a consumer group
///
/// JSON: group, topic, partition, offset, state, attempts, last_cause, member_id, until_time_ms, isolated, dead_letter (as in
/// `kelda dlq list`). Values that do not apply are null. The state is pending, scheduled, blocked, ready, leased, delayed, done,
/// dead_letter, expired, cancelled, lost, dropped, damaged, filtered or passed.
#[derive(Debug, Args)]
pub(crate) struct Record {
    /// Name of the consumer group
    group: String,
    /// Topic of the record
    topic: String,
    /// Its offset
    offset: i64,
    /// Its partition; required if the topic has several
    #[arg(long, short, value_name = "N", value_parser = partition())]
    partition: Option<i32>,
    /// Fail if the topic has another id: it was deleted and created again
    #[arg(long, value_name = "ID")]
    topic_id: Option<u64>,
    #[command(flatten)]
    output: OutputOption,
}

impl Record {
    pub(super) async fn run(self, client: &Client) -> Result<(), Failure> {
        if self.partition.is_none() && client.topics().get(&self.topic).await?.partition_count > 1 {
            let message = format!(
                "topic {} has several partitions: name one with --partition",
                self.topic
            );
            return Err(Failure::new(Exit::Usage, message));
        }
        let partition = self.partition.unwrap_or(0);
        let request = DescribeRecordRequest {
            group: self.group.clone(),
            topic: self.topic.clone(),
            partition,
            offset: self.offset,
            topic_id: self.topic_id,
        };
        let record = client.groups().describe_record(request).await?;
        let view = json!({
            "group": self.group,
            "topic": self.topic,
            "partition": partition,
            "offset": self.offset,
            "state": name(record.state()),
            "attempts": record.attempts,
            "last_cause": cause_name(record.last_cause()),
            "member_id": (!record.member_id.is_empty()).then_some(&record.member_id),
            "until_time_ms": record.until_time_ms,
            "isolated": record.isolated,
            "dead_letter": record.dead_letter.as_ref().map(dlq::view::json),
        });
        self.output
            .output
            .print(&view, |_| description(&self.group, &record))
    }
}

fn description(group: &str, record: &DescribeRecordResponse) -> String {
    let (state, letter) = (record.state(), record.dead_letter.as_ref());
    let facts = [
        (
            "state",
            Some(format!("{} ({})", name(state), meaning(state))),
        ),
        (
            "attempts",
            (record.attempts > 0).then(|| record.attempts.to_string()),
        ),
        ("last cause", cause_name(record.last_cause())),
        ("member", Some(record.member_id.clone())),
        ("until", record.until_time_ms.map(dlq::view::time)),
        ("delivered alone", record.isolated.then(|| "yes".to_owned())),
        ("reason", letter.map(|it| it.reason().to_string())),
        ("detail", letter.map(|it| it.detail.clone())),
        (
            "to retry it",
            letter.map(|it| format!("kelda dlq retry {group} {}", it.offset)),
        ),
    ];
    let known = facts
        .into_iter()
        .filter_map(|(name, value)| Some((name, value?)));
    pairs(&Vec::from_iter(known.filter(|it| !it.1.is_empty())))
}

fn name(state: RecordState) -> String {
    state
        .as_str_name()
        .trim_start_matches("RECORD_STATE_")
        .to_lowercase()
}

fn meaning(state: RecordState) -> &'static str {
    match state {
        RecordState::Unspecified => "not known to this version",
        RecordState::Pending => "not processed yet",
        RecordState::Scheduled => "waits for its delivery time",
        RecordState::Blocked => "waits for an earlier record of its key",
        RecordState::Ready => "waits for a member",
        RecordState::Leased => "a worker has it",
        RecordState::Delayed => "waits for a retry",
        RecordState::Done => "acked or committed",
        RecordState::DeadLetter => "the queue has given up on it",
        RecordState::Expired => "its time to live ran out",
        RecordState::Cancelled => "before it was due",
        RecordState::Lost => "the log deleted it before it was processed",
        RecordState::Damaged => "no replica could read it, and the consumer group skipped it",
        RecordState::Dropped => "a reset passed over it",
        RecordState::Filtered => "it does not match the filter of the consumer group",
        RecordState::Passed => {
            "the consumer group started after it, or no longer knows how it ended"
        }
    }
}
