//! Streams over a quota are slowed, say so, and go on.

use std::time::Instant;

use kelda_proto::v1::consume_response::Event;

use super::*;
use crate::support::{
    appender::{Appender, hello, outcome},
    reader::{Reader, follow, packed, to_end, values},
    wait::{eventually, soon},
};

fn append(count: usize) -> v1::ProduceAppend {
    v1::ProduceAppend {
        payload: payload::records(records(count)),
        ..Default::default()
    }
}

/// A produce stream whose second append waits for minutes.
async fn waiting_stream(node: &TestNode) -> Appender {
    set(&node.channel, "topic:records-in", 1).await;
    let mut stream = Appender::open(node, hello(TOPIC)).await.expect("open");
    assert_eq!(stream.ack_of(append(500)).await.throttled_ms, 0);
    stream.send(append(2)).await;
    eventually("the stream waits", async || {
        (throttled(node, "seconds", "topic:records-in").await > 0.0).then_some(())
    })
    .await;
    stream
}

#[tokio::test]
async fn a_produce_stream_waits_until_its_quota_is_raised_and_keeps_its_order() {
    let node = node().await;
    let mut stream = waiting_stream(&node).await;
    stream.send(append(1)).await;
    assert!(node.values(TOPIC, 0, 500).await.is_empty());
    set(&node.channel, "topic:records-in", 1_000_000).await;
    for has_waited in [true, false] {
        let ack = stream.ack().await.expect("open").expect("an ack");
        assert_eq!(ack.throttled_ms > 0, has_waited);
        outcome(ack).expect("written");
    }
    assert_eq!(
        node.values(TOPIC, 0, 500).await,
        ["000000", "000001", "000000"]
    );
}

#[tokio::test]
async fn a_stream_that_waits_does_not_hold_up_a_stop() {
    let node = node().await;
    let mut stream = waiting_stream(&node).await;
    soon("the stop", node.node.shutdown()).await;
    let ack = stream.ack().await.expect("open").expect("an ack");
    assert_eq!(outcome(ack), Err(v1::ErrorReason::NotReady));
}

#[tokio::test]
async fn appends_and_consume_streams_count_as_requests_and_none_is_refused() {
    let node = node().await;
    set(&node.channel, "address:requests", 10).await;
    let started = Instant::now();
    for _ in 0..11 {
        let mut stream = Appender::open(&node, hello(TOPIC)).await.expect("open");
        outcome(stream.ack_of(append(1)).await).expect("written");
        let reader = Reader::open(&node.channel, to_end(TOPIC)).await;
        reader.expect("open").records().await;
    }
    assert!(started.elapsed() >= Duration::from_secs(1));
}

#[tokio::test]
async fn a_consume_stream_gets_all_records_in_portions_at_its_rate() {
    let node = node().await;
    produce(&node.channel, TOPIC, 300).await.expect("produced");
    let expected = node.values(TOPIC, 0, 0).await;
    set(&node.channel, "topic:records-out", 100).await;
    let started = Instant::now();
    // No heartbeat comes between, so the records tell all.
    let request = v1::ConsumeRequest {
        heartbeat_interval_ms: 60_000,
        ..to_end(TOPIC)
    };
    let mut reader = Reader::open(&node.channel, request).await.expect("open");
    let mut told_ms = 0;
    for portion in expected.chunks(100) {
        let message = reader.records().await;
        assert_eq!(values(&message), portion);
        told_ms += message.throttled_ms;
    }
    assert!(matches!(reader.news().await, Ok(Some(Event::End(_)))));
    assert!(started.elapsed() >= Duration::from_secs(1));
    let counted = throttled(&node, "seconds", "topic:records-out").await;
    assert!((counted * 1000.0 - told_ms as f64).abs() < 10.0);
}

#[tokio::test]
async fn of_streams_that_wake_together_one_reads_and_the_others_tell_why_they_wait() {
    let node = node().await;
    set(&node.channel, "address:bytes-out", 1).await;
    let mut readers = Vec::new();
    for _ in 0..8 {
        let reader = Reader::open(&node.channel, packed(follow(TOPIC))).await;
        readers.push(reader.expect("open"));
    }
    produce(&node.channel, TOPIC, 500).await.expect("produced");
    let mut waiting = Vec::new();
    for mut reader in readers {
        if soon("records or a reason", is_throttled(&mut reader)).await {
            waiting.push(reader);
        }
    }
    assert_eq!(waiting.len(), 7);
    delete(&node.channel, "address:bytes-out").await;
    for mut reader in waiting {
        assert_eq!(soon("records", reader.records()).await.next_offset, 500);
    }
}

/// Whether a heartbeat tells of a quota before records come.
async fn is_throttled(reader: &mut Reader) -> bool {
    while let Some(Event::Heartbeat(heartbeat)) = reader.event().await.expect("open") {
        if heartbeat.throttled_ms > 0 {
            return true;
        }
    }
    false
}
