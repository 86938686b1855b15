//! The port itself: its connections, the limits that it shares with gRPC, and its refusals.

mod connections;
mod limits;
mod refusals;

use kelda_kafka::{ErrorCode, messages::FetchRequest};
use support::{
    TestNode,
    kafka::{Kafka, batch, fetch_request},
    wait::eventually,
};

const IN_FLIGHT: &str = "kelda_rpc_in_flight";

/// A fetch from an empty partition of `orders` that outlasts any test.
fn long_poll(partition: i32) -> FetchRequest {
    FetchRequest {
        max_wait_ms: 600_000,
        ..fetch_request("orders", partition, 0)
    }
}

async fn produce(kafka: &mut Kafka, value: &str) {
    let produced = kafka.produce("orders", 0, batch(&[value])).await;
    assert_eq!(produced.error_code, ErrorCode::NONE, "{produced:?}");
}

async fn wait_for(node: &TestNode, series: &str, holds: fn(f64) -> bool) {
    eventually(series, || async {
        node.metric(series).await.filter(|it| holds(*it))
    })
    .await;
}
