//! Produces that their clients cancel leave nothing behind: the room that they had in flight is free again.

use kelda_proto::{payload, v1::ProduceRequest};
use kelda_server::config::Config;
use tokio::task::JoinSet;

use support::{TestNode, config, record, wait::soon};

/// The least that a node takes.
const IN_FLIGHT_BYTES: usize = 32 << 20;
/// Bytes of a produce: a large part of that, in few calls.
const PRODUCE_BYTES: usize = 1 << 20;
/// More than there is room for at a time, so that some wait for room and others for the disk.
const CALLS: usize = 40;
/// Room for so many would be lost if each cancelled call kept its own.
const ROUNDS: usize = 3;

fn produce() -> ProduceRequest {
    ProduceRequest {
        topic: "orders".to_owned(),
        partition: Some(0),
        payload: payload::records(vec![record(&"x".repeat(PRODUCE_BYTES - 64))]),
        ..ProduceRequest::default()
    }
}

#[tokio::test]
async fn cancelled_produces_give_their_room_back() {
    let directory = tempfile::tempdir().expect("a directory");
    let node = TestNode::start(Config {
        in_flight_bytes: IN_FLIGHT_BYTES,
        ..config(Some(directory.path()))
    })
    .await;
    node.create_topic("orders", 1).await;
    for _ in 0..ROUNDS {
        let mut calls = JoinSet::new();
        for _ in 0..CALLS {
            let mut service = node.produce();
            calls.spawn(async move { service.produce(produce()).await });
        }
        // The others are all on their way by then.
        let first = soon("the first ack", calls.join_next()).await;
        let first = first.expect("there are calls").expect("no panic");
        first.expect("acknowledged");
        calls.shutdown().await;
    }
    // All room is needed at once.
    let mut calls = JoinSet::new();
    for _ in 0..IN_FLIGHT_BYTES / PRODUCE_BYTES {
        let mut service = node.produce();
        calls.spawn(async move { service.produce(produce()).await });
    }
    while let Some(ended) = soon("room in flight", calls.join_next()).await {
        ended.expect("no panic").expect("acknowledged");
    }
}
