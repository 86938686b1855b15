//! Produce and InitProducerId.

mod cluster;
mod records;
mod rules;
mod sequences;

use bytes::Bytes;
use kelda_kafka::{
    ErrorCode,
    batch::{Compression, Producer},
    messages::*,
};
use kelda_proto::v1;
use support::{
    TestNode,
    kafka::{Kafka, batch, batch_with, node, produce_request},
    record,
};

const TOPIC: &str = "orders";
const RETRY: Outcome = Err(ErrorCode::NOT_ENOUGH_REPLICAS);
const OUT_OF_ORDER: Outcome = Err(ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER);
const TOO_LARGE: Outcome = Err(ErrorCode::MESSAGE_TOO_LARGE);

/// The offset of a batch, or its error.
type Outcome = Result<i64, ErrorCode>;

/// A node whose topic has two partitions.
async fn start_with(config: v1::TopicConfig) -> (TestNode, Kafka) {
    let (node, kafka) = node().await;
    let request = v1::CreateTopicRequest {
        name: TOPIC.to_owned(),
        partition_count: 2,
        config: Some(config),
        ..Default::default()
    };
    node.topics().create_topic(request).await.unwrap();
    (node, kafka)
}

async fn start() -> (TestNode, Kafka) {
    start_with(v1::TopicConfig::default()).await
}

fn batches_up_to(bytes: i32) -> v1::TopicConfig {
    v1::TopicConfig {
        batch_bytes_max: Some(bytes),
        ..Default::default()
    }
}

fn plain(records: &[v1::LogRecord]) -> Bytes {
    batch_with(records, Producer::NONE, Compression::None)
}

fn sequenced(epoch: i16, base_sequence: i32, values: &[&str]) -> Bytes {
    let records = Vec::from_iter(values.iter().copied().map(record));
    let producer = Producer {
        id: i64::MAX,
        epoch,
        base_sequence,
    };
    batch_with(&records, producer, Compression::None)
}

fn outcome(response: &ProduceResponsePartition) -> Outcome {
    if response.error_code == ErrorCode::NONE {
        return Ok(response.base_offset);
    }
    assert_eq!(response.base_offset, -1);
    Err(response.error_code)
}

async fn send(kafka: &mut Kafka, batch: Bytes) -> Outcome {
    outcome(&kafka.produce(TOPIC, 0, batch).await)
}

/// Sends all batches before it reads a response.
async fn pipeline(kafka: &mut Kafka, batches: &[Bytes]) -> Vec<Outcome> {
    for batch in batches {
        kafka.send(produce_request(TOPIC, 0, batch.clone())).await;
    }
    let mut outcomes = Vec::new();
    for _ in batches {
        let response = kafka.receive::<ProduceRequest>().await;
        outcomes.push(outcome(&response.topics[0].partitions[0]));
    }
    outcomes
}

/// `expected` has the index of each invalid record, and a part of its message.
async fn assert_invalid(kafka: &mut Kafka, batch: Bytes, expected: &[(i32, &str)]) {
    let response = kafka.produce(TOPIC, 0, batch).await;
    assert_eq!(outcome(&response), Err(ErrorCode::INVALID_RECORD));
    assert_eq!(response.record_errors.len(), expected.len(), "{response:?}");
    for (error, (index, part)) in response.record_errors.iter().zip(expected) {
        let message = error.error_message.as_deref().unwrap();
        assert!(
            error.batch_index == *index && message.contains(part),
            "{error:?}"
        );
    }
}
