//! Streams over a quota are slowed, say so, and go on.

use std::time::Instant;

use kelda_proto::v1::consume_response::Event;

use kelda_server::{broker::Throttle, config::Config};

use super::*;
use support::{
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
    let end = stream.ack().await.expect_err("the append was never read");
    let reason = v1::ErrorReason::NotReady;
    assert_refusal(&end, Code::Unavailable, reason, &[], "use another node");
}

#[tokio::test]
async fn of_streams_that_send_together_one_passes_and_the_others_wait_unread() {
    let node = node().await;
    set(&node.channel, "topic:bytes-in", 1).await;
    let large = v1::ProduceAppend {
        payload: payload::records(vec![record(&"x".repeat(1_000_000))]),
        ..Default::default()
    };
    let mut streams = Vec::new();
    for _ in 0..8 {
        streams.push(Appender::open(&node, hello(TOPIC)).await.expect("open"));
    }
    // All that they may send: it must not hold up their connection.
    for stream in &streams {
        for _ in 0..stream.welcome.window {
            stream.send(large.clone()).await;
        }
    }
    let mut waiting = Vec::new();
    for mut stream in streams {
        if stream.is_throttled().await {
            waiting.push(stream);
        }
    }
    assert_eq!(waiting.len(), 7);
    eventually("they hold no room of other requests", async || {
        let used = node.metric(r#"kelda_budget_used_bytes{budget="receive"}"#);
        (used.await == Some(0.0)).then_some(())
    })
    .await;
    // Apart from a frame or two, which HTTP/2 had begun to read while all streams were empty.
    eventually("their appends count as unread", async || {
        let used = node.metric(r#"kelda_budget_used_bytes{budget="unread"}"#);
        (used.await > Some(6.5e6)).then_some(())
    })
    .await;
    soon("a call", delete(&node.channel, "topic:bytes-in")).await;
    for mut stream in waiting {
        outcome(stream.ack().await.expect("open").expect("an ack")).expect("written");
    }
}

#[tokio::test]
async fn waiting_streams_that_keep_their_connection_from_being_read_end_with_a_retry() {
    let node = TestNode::start(Config {
        receive_bytes: 34 << 20,
        ..support::config(None)
    })
    .await;
    node.create_topic(TOPIC, 1).await;
    node.create_topic("other", 1).await;
    let mut idle = Appender::open(&node, hello("other")).await.expect("open");
    let mut streams = vec![waiting_stream(&node).await];
    streams.push(Appender::open(&node, hello(TOPIC)).await.expect("open"));
    let large = v1::ProduceAppend {
        payload: payload::records(vec![record(&"x".repeat(1_000_000))]),
        ..Default::default()
    };
    // A connection gets about 4 MiB of the budget.
    for stream in &streams {
        for _ in 0..4 {
            stream.send(large.clone()).await;
        }
    }
    let end = streams[0].ack().await.expect_err("the stream ends");
    assert_eq!(end.code(), Code::ResourceExhausted, "{end}");
    assert!(end.get_details_retry_info().is_some());
    outcome(idle.ack_of(append(1)).await).expect("written");
    assert!(node.values(TOPIC, 0, 500).await.is_empty());
}

#[tokio::test]
async fn an_append_that_has_waited_keeps_others_waiting_until_its_records_are_counted() {
    let node = node().await;
    set(&node.channel, "topic:records-in", 10).await;
    let throttle = Throttle::new(node.node.broker().quotas(), &Default::default(), None);
    let admits = |has_waited| throttle.admit_append(TOPIC, 10_000, has_waited).is_ok();
    assert!((0..100).all(|_| admits(false)), "the quota is not reached");
    let started = Instant::now();
    let admitted = (0..100).filter(|_| admits(true)).count() as u64;
    assert!((1..=2 + started.elapsed().as_secs()).contains(&admitted));
}

#[tokio::test]
async fn invalid_appends_count_as_requests() {
    let node = node().await;
    set(&node.channel, "address:requests", 10).await;
    let mut stream = Appender::open(&node, hello(TOPIC)).await.expect("open");
    let started = Instant::now();
    for _ in 0..22 {
        outcome(stream.ack_of(v1::ProduceAppend::default()).await).expect_err("no payload");
    }
    assert!(started.elapsed() >= Duration::from_secs(1));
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
async fn consume_streams_that_read_nothing_count_as_requests() {
    let node = node().await;
    set(&node.channel, "address:requests", 10).await;
    let started = Instant::now();
    for _ in 0..22 {
        let reader = Reader::open(&node.channel, to_end(TOPIC)).await;
        let end = reader.expect("open").news().await;
        assert!(matches!(end, Ok(Some(Event::End(_)))));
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
