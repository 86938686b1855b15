//! Versions, pipelining, and the ends of a connection.

use kelda_kafka::{Api, ErrorCode, messages::*};
use kelda_server::node::Node;
use support::{
    TestNode,
    kafka::{Kafka, batch, fetch_request, node, produce_request},
    wait::eventually,
};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use super::{IN_FLIGHT, long_poll, wait_for};

#[tokio::test]
async fn the_port_is_off_by_default_and_a_taken_one_is_named() {
    let node = TestNode::ephemeral().await;
    assert_eq!(node.node.kafka_address(), None);
    let mut config = support::config(None);
    config.kafka_port = Some(node.node.address().port());
    let error = Node::start(config).await.err().unwrap().to_string();
    assert!(error.contains("--kafka-port"), "{error}");
}

#[tokio::test]
async fn a_newer_client_learns_the_versions_and_asks_again() {
    let (node, mut kafka) = node().await;
    assert_eq!(node.node.server().legacy_address(), None);
    let version_99 = [0, 0, 0, 10, 0, 18, 0, 99, 0, 0, 0, 7, 255, 255];
    kafka.stream.write_all(&version_99).await.unwrap();
    let mut refusal = vec![0; kafka.stream.read_u32().await.unwrap() as usize];
    kafka.stream.read_exact(&mut refusal).await.unwrap();
    assert_eq!(refusal[..6], [0, 0, 0, 7, 0, 35]);
    assert_eq!(refusal.len(), 10 + 6 * Api::ALL.len());
    for version in Api::ApiVersions.versions() {
        let versions = kafka.call_in(version, ApiVersionsRequest::default()).await;
        assert_eq!(versions, ApiVersionsResponse::advertising(Api::ALL));
    }
}

#[tokio::test]
async fn pipelined_requests_are_answered_in_order_and_see_earlier_ones() {
    let (node, mut kafka) = node().await;
    node.create_topic("orders", 1).await;
    for number in 0..200 {
        let value = "x".repeat(if number % 50 == 7 { 300_000 } else { number });
        kafka
            .send(produce_request("orders", 0, batch(&[&value])))
            .await;
    }
    kafka.send(fetch_request("orders", 0, 199)).await;
    for offset in 0..200 {
        let produced = kafka.receive::<ProduceRequest>().await;
        assert_eq!(produced.topics[0].partitions[0].base_offset, offset);
    }
    let fetched = kafka.receive::<FetchRequest>().await;
    assert_eq!(fetched.topics[0].partitions[0].high_watermark, 200);
}

#[tokio::test]
async fn produces_without_acks_outlive_their_connection_and_a_failed_one_closes_it() {
    let (node, mut kafka) = node().await;
    node.create_topic("orders", 1).await;
    let unacked = |topic, value| ProduceRequest {
        acks: 0,
        ..produce_request(topic, 0, batch(&[value]))
    };
    let values = Vec::from_iter((0..300).map(|it| it.to_string()));
    for value in &values {
        kafka.send(unacked("orders", value.as_str())).await;
    }
    drop(kafka);
    eventually("all are stored", || async {
        (node.values("orders", 0, 0).await == values).then_some(())
    })
    .await;
    let mut kafka = Kafka::to(&node).await;
    kafka.send(unacked("missing", "a")).await;
    assert_eq!(kafka.response().await, None);
}

#[tokio::test]
async fn a_long_poll_ends_with_its_client() {
    let (node, mut kafka) = node().await;
    node.create_topic("orders", 1).await;
    kafka.send(long_poll(0)).await;
    kafka.send(long_poll(0)).await;
    wait_for(&node, IN_FLIGHT, |it| it == 1.0).await;
    drop(kafka);
    wait_for(&node, IN_FLIGHT, |it| it == 0.0).await;
}

#[tokio::test]
async fn a_stop_answers_a_long_poll_and_then_closes() {
    let (node, mut kafka) = node().await;
    node.create_topic("orders", 1).await;
    kafka.send(long_poll(0)).await;
    wait_for(&node, IN_FLIGHT, |it| it == 1.0).await;
    let client = async move {
        let fetched = kafka.receive::<FetchRequest>().await;
        let code = fetched.topics[0].partitions[0].error_code;
        assert!(
            [ErrorCode::NONE, ErrorCode::NOT_LEADER_OR_FOLLOWER].contains(&code),
            "{code}"
        );
        assert_eq!(kafka.response().await, None);
    };
    tokio::join!(Box::pin(node.node.shutdown()), client);
}
