//! Kafka's requests count for the limits of the node, and wait where a gRPC call is refused.

use kelda_kafka::{ErrorCode, messages::*};
use kelda_server::{
    config::Config,
    types::quota::{Key, Kind, Quota, Subject},
};
use support::{
    TestNode,
    kafka::{Kafka, batch, fetch_request, node_with, produce_request},
};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use super::{IN_FLIGHT, long_poll, produce, wait_for};

const RECEIVED: &str = "kelda_budget_used_bytes{budget=\"receive\"}";
const ANSWERED: &str = "kelda_budget_used_bytes{budget=\"answer\"}";

async fn start(partitions: i32, change: fn(&mut Config)) -> (TestNode, Kafka) {
    let mut config = support::config(None);
    change(&mut config);
    let (node, kafka) = node_with(config).await;
    node.create_topic("orders", partitions).await;
    (node, kafka)
}

#[tokio::test]
async fn long_polls_leave_the_permits_to_produces_which_wait_for_them() {
    let (node, mut kafka) = start(2, |it| it.calls_max = 1).await;
    let mut readers = [Kafka::to(&node).await, Kafka::to(&node).await];
    for reader in &mut readers {
        reader.send(long_poll(1)).await;
    }
    wait_for(&node, IN_FLIGHT, |it| it == 2.0).await;
    for _ in 0..10 {
        kafka
            .send(produce_request("orders", 0, batch(&["a"])))
            .await;
    }
    for offset in 0..10 {
        let produced = kafka.receive::<ProduceRequest>().await;
        assert_eq!(produced.topics[0].partitions[0].base_offset, offset);
    }
}

#[tokio::test]
async fn a_request_over_its_quota_waits_and_says_so() {
    let (node, mut kafka) = start(1, |it| {
        let key = Key {
            subject: Subject::Address(None),
            kind: Kind::Requests,
        };
        it.quotas = vec![Quota { key, per_second: 5 }];
    })
    .await;
    for sent in 0.. {
        let metadata = kafka.call(MetadataRequest::default()).await;
        assert!(!metadata.topics.is_empty() && sent < 100, "{metadata:?}");
        if metadata.throttle_time_ms > 0 {
            break;
        }
    }
    let waited = "kelda_throttled_seconds_total{kind=\"requests\",scope=\"address\"}";
    wait_for(&node, waited, |it| it > 0.0).await;
}

#[tokio::test]
async fn an_idle_connection_makes_room_and_a_long_poll_stays() {
    let (node, mut reader) = start(1, |it| it.connections_max = 4).await;
    reader.send(long_poll(0)).await;
    wait_for(&node, IN_FLIGHT, |it| it == 1.0).await;
    let mut idle = Vec::new();
    for _ in 0..4 {
        let mut kafka = Kafka::to(&node).await;
        kafka.call(ApiVersionsRequest::default()).await;
        idle.push(kafka);
    }
    // franz-go would not retry after a clean close.
    let end = support::wait::soon("it is closed", idle[0].stream.read_u8()).await;
    assert_eq!(end.unwrap_err().kind(), std::io::ErrorKind::ConnectionReset);
    produce(&mut idle[3], "a").await;
    let fetched = reader.receive::<FetchRequest>().await;
    assert_eq!(fetched.topics[0].partitions[0].high_watermark, 1);
}

#[tokio::test]
async fn a_frame_takes_room_as_it_arrives_and_not_as_it_announces() {
    let (node, mut kafka) = start(1, |_| {}).await;
    kafka.stream.write_u32(90 << 20).await.unwrap();
    wait_for(&node, RECEIVED, |it| it > 0.0 && it < 1e5).await;
    kafka.stream.write_all(&vec![0; 1 << 20]).await.unwrap();
    wait_for(&node, RECEIVED, |it| it > 1e6 && it < 9e6).await;
    drop(kafka);
    wait_for(&node, RECEIVED, |it| it == 0.0).await;
}

#[tokio::test]
async fn a_frame_waits_until_another_client_frees_its_room() {
    let (node, mut holder) = start(1, |it| it.receive_bytes = 34 << 20).await;
    let mut waiter = Kafka::to(&node).await;
    holder.stream.write_u32(17 << 20).await.unwrap();
    holder.stream.write_all(&vec![0; 3 << 20]).await.unwrap();
    wait_for(&node, RECEIVED, |it| it > 17e6).await;
    let request = produce_request("orders", 0, vec![0; 16 << 20].into());
    let freeing = async {
        wait_for(&node, RECEIVED, |it| it > 19e6).await;
        drop(holder);
    };
    let (produced, ()) = tokio::join!(waiter.call(request), freeing);
    assert_eq!(
        produced.topics[0].partitions[0].error_code,
        ErrorCode::INVALID_RECORD
    );
}

#[tokio::test]
async fn a_produce_may_be_larger_than_one_of_grpc() {
    let (_node, mut kafka) = start(20, |_| {}).await;
    let mut request = produce_request("orders", 0, batch(&[&"x".repeat(1_000_000)]));
    let partitions = &mut request.topics[0].partitions;
    for partition_index in 1..20 {
        let records = partitions[0].records.clone();
        partitions.push(ProduceRequestPartition {
            partition_index,
            records,
        });
    }
    let produced = kafka.call(request).await;
    let offsets = produced.topics[0]
        .partitions
        .iter()
        .map(|it| it.base_offset);
    assert_eq!(Vec::from_iter(offsets), [0; 20], "{produced:?}");
}

#[tokio::test]
async fn a_client_that_does_not_read_holds_the_room_of_one_response() {
    let (node, mut kafka) = start(1, |_| {}).await;
    produce(&mut kafka, &"x".repeat(1_000_000)).await;
    for _ in 0..60 {
        kafka.send(fetch_request("orders", 0, 0)).await;
    }
    wait_for(&node, IN_FLIGHT, |it| it == 0.0).await;
    wait_for(&node, ANSWERED, |it| it > 1e6 && it < 2e6).await;
    drop(kafka);
    wait_for(&node, ANSWERED, |it| it == 0.0).await;
}
