//! All that a client can see of a topic or a consumer group, in a form that a restore must not change.

use kelda_proto::v1::{self, topic_service_client::TopicServiceClient};
use support::{consume_service, wait::eventually};
use tonic::{Code, Status, transport::Channel};

use crate::groups::calls::{Group, counts};

/// The first offset, the end, and the batches of a partition.
pub(super) type Log = (i64, i64, Vec<v1::StoredBatch>);

#[derive(Debug, PartialEq)]
pub(super) struct GroupState {
    pub(super) settings: v1::ConsumerGroup,
    counts: v1::GroupCounts,
    offsets: Vec<v1::GroupOffset>,
    /// By topic, partition and offset.
    pub(super) records: Vec<((String, i32, i64), v1::DescribeRecordResponse)>,
}

/// Repeats a call while leaders change, as a client should.
pub(super) async fn settled<T>(call: impl AsyncFn() -> Result<T, Status>) -> Result<T, Status> {
    eventually("the call is served", async || {
        Some(call().await).filter(|it| !it.as_ref().is_err_and(|it| it.code() == Code::Unavailable))
    })
    .await
}

pub(super) async fn topic(channel: &Channel, name: &str) -> v1::Topic {
    let request = v1::GetTopicRequest {
        name: name.to_owned(),
        topic_id: None,
    };
    eventually("the topic is known", async || {
        TopicServiceClient::new(channel.clone())
            .get_topic(request.clone())
            .await
            .ok()?
            .into_inner()
            .topic
    })
    .await
}

pub(super) async fn fetch(
    channel: &Channel,
    topic: &str,
    change: impl FnOnce(&mut v1::FetchRequest),
) -> Result<v1::FetchResponse, Status> {
    let mut request = v1::FetchRequest {
        topic: topic.to_owned(),
        format: v1::RecordFormat::Batches.into(),
        ..Default::default()
    };
    change(&mut request);
    Ok(
        settled(async || consume_service(channel).fetch(request.clone()).await)
            .await?
            .into_inner(),
    )
}

pub(super) async fn logs(channel: &Channel, name: &str) -> Vec<Log> {
    let mut logs = Vec::new();
    for partition in 0..topic(channel, name).await.partition_count {
        let (mut start, mut batches) = (None, Vec::new());
        logs.push(loop {
            let fetched = fetch(channel, name, |it| {
                (it.partition, it.start, it.skip_damaged) = (partition, start, true);
            })
            .await
            .expect("fetched");
            batches.extend(fetched.batches);
            if fetched.next_offset == fetched.end_offset {
                break (fetched.log_start_offset, fetched.end_offset, batches);
            }
            start = Some(v1::StartPosition::at(fetched.next_offset));
        });
    }
    logs
}

/// A leased record appears as it will once its lease is gone.
pub(super) async fn group_state(group: &Group) -> GroupState {
    let described = group
        .until("its logs are known", |it| {
            it.partitions.iter().all(|it| it.log_start_offset.is_some())
        })
        .await;
    let mut records = Vec::new();
    for partition in &described.partitions {
        let v1::GroupPosition {
            topic,
            partition: number,
            end_offset,
            ..
        } = partition.position.clone().expect("a position");
        for offset in partition.log_start_offset()..end_offset {
            let request = v1::DescribeRecordRequest {
                group: group.name.clone(),
                topic: topic.clone(),
                partition: number,
                offset,
                ..Default::default()
            };
            let record =
                settled(async || group.service().describe_record(request.clone()).await).await;
            records.push((
                (topic.clone(), number, offset),
                lasting(record.expect("described").into_inner()),
            ));
        }
    }
    records.sort_by(|a, b| a.0.cmp(&b.0));
    let settings = described.group.clone().expect("a consumer group");
    let offsets = match settings.mode() {
        v1::GroupMode::Log => settled(async || group.fetch("").await)
            .await
            .expect("fetched"),
        _ => Vec::new(),
    };
    GroupState {
        settings,
        counts: v1::GroupCounts {
            rebalances: 0,
            ..counts(&described)
        },
        offsets,
        records,
    }
}

fn lasting(mut record: v1::DescribeRecordResponse) -> v1::DescribeRecordResponse {
    if record.state() == v1::RecordState::Leased {
        record.set_state(v1::RecordState::Ready);
        record.set_last_cause(v1::RedeliveryCause::Released);
        record.attempts -= 1;
    }
    // Delays run on another clock.
    if record.state() != v1::RecordState::Scheduled {
        record.until_time_ms = None;
    }
    // The search for it gives up on a busy machine.
    if record.state() == v1::RecordState::DeadLetter {
        (record.dead_letter, record.attempts) = (None, 0);
    }
    record
}
