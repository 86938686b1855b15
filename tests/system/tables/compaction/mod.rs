//! Passes of compaction on real nodes.

mod cluster;
mod consumer_groups;
mod passes;
mod retention;

use std::{
    hash::{BuildHasher as _, RandomState},
    ops::Range,
};

use kelda_proto::v1::{self, TablePartition, topic_service_client::TopicServiceClient};
use support::{consume_service, wait::eventually};
use tonic::transport::Channel;

use crate::tables::fixtures::{TOPIC, describe, keyed, produce, tables};

/// Produces one batch, with values that do not compress.
async fn write(channel: &Channel, keys: Range<i64>, value_bytes: usize) {
    let random = RandomState::new();
    let records = keys.map(|key| v1::LogRecord {
        value: Some(
            (0..value_bytes / 8)
                .flat_map(|at| random.hash_one((key, at)).to_be_bytes())
                .collect(),
        ),
        ..keyed(&key.to_string(), None)
    });
    produce(channel, records).await.expect("the node answers");
}

/// All records of partition 0.
async fn read(channel: &Channel) -> Vec<v1::ConsumedRecord> {
    let partition = wait_until(channel, "there is a leader", |_| true).await;
    let (mut next, mut records) = (partition.log_start_offset, Vec::new());
    while next < partition.end_offset {
        let request = v1::FetchRequest {
            topic: TOPIC.into(),
            start: Some(v1::StartPosition::at(next)),
            ..Default::default()
        };
        let fetched = consume_service(channel)
            .fetch(request)
            .await
            .expect("the node answers")
            .into_inner();
        next = fetched.next_offset;
        records.extend(fetched.records);
    }
    records
}

async fn offsets(channel: &Channel) -> Vec<i64> {
    read(channel).await.iter().map(|it| it.offset).collect()
}

async fn wait_until(
    channel: &Channel,
    what: &str,
    is_so: impl Fn(&TablePartition) -> bool,
) -> TablePartition {
    eventually(what, || async {
        describe(channel).await.ok()?.pop().filter(&is_so)
    })
    .await
}

/// Requests a pass, and waits until it has made some carries.
async fn begin_pass(channel: &Channel) {
    let request = v1::CompactTopicRequest {
        topic: TOPIC.into(),
        ..Default::default()
    };
    tables(channel)
        .compact_topic(request)
        .await
        .expect("the node answers");
    wait_until(channel, "the pass copies", |it| it.progress_percent >= 75).await;
}

async fn size(channel: &Channel) -> i64 {
    let request = v1::GetTopicRequest {
        name: TOPIC.into(),
        topic_id: None,
    };
    let found = TopicServiceClient::new(channel.clone())
        .get_topic(request)
        .await;
    found
        .expect("the node answers")
        .into_inner()
        .topic
        .expect("the node answers")
        .partitions[0]
        .size_bytes
        .expect("the node answers")
}
