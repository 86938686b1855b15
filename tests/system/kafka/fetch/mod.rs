//! Fetch and ListOffsets.

mod cluster;
mod holes;
mod limits;
mod offsets;
mod same_records;
mod waits;

use std::{net::SocketAddr, time::Duration};

use kelda_kafka::{
    ErrorCode,
    batch::{Batch, BatchHeader},
    messages::*,
};
use kelda_proto::{
    batch::pack,
    payload,
    v1::{self, produce_service_client::ProduceServiceClient},
};
use support::{
    TestNode,
    kafka::{Kafka, fetch_request, node, node_with, records},
    pages::metric,
    record,
    wait::{eventually, soon},
};
use tonic::transport::Channel;

const TOPIC: &str = "log";
/// Longer than a test waits for a response.
const FOR_EVER_MS: i32 = 60_000;
const LATEST: i64 = -1;
const EARLIEST: i64 = -2;
const HIGHEST: i64 = -3;
const USED_BYTES: &str = r#"kelda_budget_used_bytes{budget="answer"}"#;

async fn node_with_topic(partitions: i32) -> (TestNode, Kafka) {
    let (node, kafka) = node().await;
    node.create_topic(TOPIC, partitions).await;
    (node, kafka)
}

/// Appends one batch through gRPC.
async fn append(
    channel: &Channel,
    partition: i32,
    records: &[v1::LogRecord],
    codec: v1::Compression,
) {
    let request = v1::ProduceRequest {
        topic: TOPIC.to_owned(),
        partition: Some(partition),
        payload: payload::batch(pack(records, codec).unwrap()),
        ..Default::default()
    };
    ProduceServiceClient::new(channel.clone())
        .produce(request)
        .await
        .unwrap();
}

async fn append_sized(channel: &Channel, partition: i32, count: usize, bytes: usize) {
    append(
        channel,
        partition,
        &vec![record(&"x".repeat(bytes)); count],
        v1::Compression::None,
    )
    .await;
}

async fn trim(node: &TestNode, before: i64) {
    let trim = v1::PartitionTrim {
        partition: 0,
        records: Some(v1::partition_trim::Records::BeforeOffset(before)),
    };
    let request = v1::DeleteRecordsRequest {
        topic: TOPIC.to_owned(),
        partitions: vec![trim],
        topic_id: None,
    };
    node.topics().delete_records(request).await.unwrap();
}

/// Waits until the node has dropped the records that it has read and not sent.
async fn cursors_expire(node: SocketAddr) {
    eventually("the room is free", || async {
        tokio::time::sleep(Duration::from_millis(200)).await;
        (metric(node, USED_BYTES).await == Some(0.0)).then_some(())
    })
    .await;
}

/// A fetch of the first partitions, each from its offset.
fn from(offsets: &[i64], partition_max_bytes: i32) -> FetchRequest {
    let partition = |(partition_index, &fetch_offset)| FetchRequestPartition {
        partition_index,
        fetch_offset,
        partition_max_bytes,
        ..Default::default()
    };
    let mut request = fetch_request(TOPIC, 0, 0);
    request.topics[0].partitions = (0..).zip(offsets).map(partition).collect();
    request
}

fn waiting(offsets: &[i64], max_wait_ms: i32) -> FetchRequest {
    FetchRequest {
        max_wait_ms,
        ..from(offsets, 1 << 20)
    }
}

fn first(mut response: FetchResponse) -> FetchResponsePartition {
    response.topics[0].partitions.remove(0)
}

fn offsets(fetched: &FetchResponsePartition) -> Vec<i64> {
    assert_eq!(fetched.error_code, ErrorCode::NONE);
    records(fetched).iter().map(|it| it.0).collect()
}

fn bytes(fetched: &FetchResponsePartition) -> &[u8] {
    fetched.records.as_deref().unwrap()
}

fn header(fetched: &FetchResponsePartition) -> BatchHeader {
    Batch::read(&mut bytes(fetched)).unwrap().header
}

fn list_request(timestamp: i64) -> ListOffsetsRequest {
    let partitions = vec![ListOffsetsRequestPartition {
        timestamp,
        ..Default::default()
    }];
    ListOffsetsRequest {
        topics: vec![ListOffsetsRequestTopic {
            name: TOPIC.to_owned(),
            partitions,
        }],
        ..Default::default()
    }
}

/// The offset and the timestamp that partition 0 has for a time.
async fn list(kafka: &mut Kafka, timestamp: i64) -> (i64, i64) {
    let found = &kafka.call(list_request(timestamp)).await.topics[0].partitions[0];
    assert_eq!(found.error_code, ErrorCode::NONE);
    (found.offset, found.timestamp)
}
