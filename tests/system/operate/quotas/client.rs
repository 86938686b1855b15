//! The Rust client outlasts quotas.

use kelda_client::{Client, Options, ProducerOptions, Retry};

use super::*;
use support::wait::{eventually, soon};

const TIMEOUT: Duration = Duration::from_secs(3);

async fn client(node: &TestNode) -> Client {
    let options = Options {
        servers: vec![node.node.address().to_string()],
        request_timeout: TIMEOUT,
        // Only the pause that the broker asks for lets the second attempt pass.
        retry: Retry {
            attempts: 2,
            backoff: Duration::ZERO,
            backoff_max: Duration::ZERO,
        },
        ..Options::default()
    };
    Client::connect(options).await.expect("connected")
}

#[tokio::test]
async fn a_producer_waits_for_a_quota_longer_than_its_timeouts() {
    let node = node().await;
    set(&node.channel, "topic:records-in", 1).await;
    produce(&node.channel, TOPIC, 500).await.expect("the first");
    let options = ProducerOptions {
        delivery_timeout: TIMEOUT,
        in_flight: 1,
        batch_records: 1,
        ..ProducerOptions::default()
    };
    let producer = client(&node).await.producer(TOPIC, options).await;
    let producer = producer.expect("open");
    // The second one waits in the client.
    for record in records(2) {
        soon("room", producer.post(&record)).await.expect("taken");
    }
    eventually("it has waited beyond its timeouts", async || {
        assert_eq!(producer.summary().first_error, None);
        tokio::time::sleep(TIMEOUT / 10).await;
        let waited = throttled(&node, "seconds", "topic:records-in").await;
        (waited > TIMEOUT.as_secs_f64()).then_some(())
    })
    .await;
    assert!(producer.summary().throttled.is_some(), "before any ack");
    delete(&node.channel, "topic:records-in").await;
    let summary = soon("the end", producer.close()).await.expect("closed");
    assert_eq!((summary.acknowledged, summary.failed), (2, 0));
    assert!(summary.throttled > Some(TIMEOUT), "one stream: {summary:?}");
    assert_eq!(node.values(TOPIC, 0, 500).await, ["000000", "000001"]);
}

#[tokio::test]
async fn a_refused_call_is_repeated_when_the_broker_says() {
    let node = node().await;
    let client = client(&node).await;
    set(&node.channel, "address:requests", 2).await;
    eventually("an attempt was refused", async || {
        client.topics().get(TOPIC).await.expect("repeated");
        (throttled(&node, "calls", "address:requests").await > 0.0).then_some(())
    })
    .await;
}
