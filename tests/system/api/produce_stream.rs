//! Produce streams: order, acks, errors, and the end.

use std::collections::BTreeSet;

use kelda_proto::{
    batch, payload,
    v1::{
        Acks, Compression, ErrorReason, ProduceAppend, ProduceHello, ProduceRequest, TopicConfig,
        UpdateTopicRequest, produce_service_client::ProduceServiceClient,
    },
};
use support::{
    TestNode,
    appender::{Appender, hello, outcome},
    assert_refused, config, record,
    wait::soon,
};
use tonic::{Code, transport::Channel};

fn append(correlation_id: u64, value: &str) -> ProduceAppend {
    ProduceAppend {
        correlation_id,
        partition: Some(0),
        payload: payload::records(vec![record(value)]),
        ..Default::default()
    }
}

#[tokio::test]
async fn appends_take_effect_in_their_order_and_each_is_acknowledged_once() {
    const APPENDS: usize = 1000;
    let node = TestNode::ephemeral().await;
    node.create_topic("orders", 2).await;
    let mut stream = Appender::open(&node, hello("orders"))
        .await
        .expect("opened");
    assert_eq!(stream.welcome.partition_count, 2);
    let limits = stream.welcome.limits.expect("limits are told");
    assert_eq!(limits.record_bytes_max, 1 << 20);
    assert_eq!(limits.batch_bytes_max, 1_114_112, "that of the topic");
    let window = usize::try_from(stream.welcome.window).expect("a window");
    assert!(window > 1, "appends can be pipelined");

    // Correlation ids are the client's: descending ones show that nothing is made of their order.
    let id = |number: usize| u64::MAX - number as u64;
    let number = |id: u64| usize::try_from(u64::MAX - id).expect("one of ours");
    let mut sent = 0;
    let mut acknowledged = BTreeSet::new();
    while acknowledged.len() < APPENDS {
        while sent < APPENDS && sent - acknowledged.len() < window {
            // Sizes differ, and some are packed, so that some appends are joined and others are not.
            let value = format!("{sent} {}", "x".repeat(sent % 7 * 800));
            let mut append = append(id(sent), &value);
            if sent % 5 == 0 {
                let packed = batch::pack(&[record(&value)], Compression::Lz4);
                append.payload = payload::batch(packed.expect("packed"));
            }
            stream.send(append).await;
            sent += 1;
        }
        let ack = stream.ack().await.expect("open").expect("an ack");
        let number = number(ack.correlation_id);
        let response = outcome(ack).expect("appended");
        assert_eq!(response.acks(), Acks::Quorum);
        assert_eq!(response.partitions.len(), 1);
        assert_eq!(response.partitions[0].base_offset, Some(number as i64));
        assert!(
            acknowledged.insert(number),
            "{number} was acknowledged once"
        );
    }
    let values = node.values("orders", 0, 0).await;
    let numbers: Vec<usize> = values
        .iter()
        .filter_map(|value| value.split(' ').next()?.parse().ok())
        .collect();
    assert_eq!(numbers, (0..APPENDS).collect::<Vec<_>>());
}

#[tokio::test]
async fn a_stream_that_the_client_closes_ends_with_ok_behind_the_remaining_acks() {
    let node = TestNode::ephemeral().await;
    node.create_topic("orders", 1).await;
    let mut stream = Appender::open(&node, hello("orders"))
        .await
        .expect("opened");
    for id in 0..100 {
        stream.send(append(id, "x")).await;
    }
    stream.close();
    let mut acknowledged = BTreeSet::new();
    while let Some(ack) = stream.ack().await.expect("it ends with OK") {
        acknowledged.insert(ack.correlation_id);
        outcome(ack).expect("appended");
    }
    assert_eq!(acknowledged, (0..100).collect());
    assert_eq!(node.values("orders", 0, 0).await.len(), 100);
}

#[tokio::test]
async fn an_append_that_fails_is_told_in_its_ack_and_the_stream_goes_on() {
    let node = TestNode::ephemeral().await;
    node.create_topic("orders", 2).await;
    let mut stream = Appender::open(&node, hello("orders"))
        .await
        .expect("opened");
    let mut bad_crc = batch::pack(&[record("x")], Compression::Zstd).expect("packed");
    bad_crc.crc32c ^= 1;
    let bad = [
        (
            ProduceAppend {
                partition: Some(2),
                ..append(0, "x")
            },
            ErrorReason::UnknownPartition,
        ),
        (
            ProduceAppend {
                expected_offset: Some(7),
                ..append(1, "x")
            },
            ErrorReason::ExpectedOffsetMismatch,
        ),
        (
            ProduceAppend {
                payload: payload::records(vec![]),
                ..append(2, "")
            },
            ErrorReason::InvalidField,
        ),
        (
            ProduceAppend {
                payload: payload::batch(bad_crc),
                ..append(3, "")
            },
            ErrorReason::ChecksumMismatch,
        ),
        (
            append(4, &"x".repeat((1 << 20) + 1)),
            ErrorReason::RecordTooLarge,
        ),
    ];
    for (id, (bad, reason)) in (0..).zip(bad) {
        stream.send(bad).await;
        let ack = stream.ack().await.expect("open").expect("an ack");
        assert_eq!(ack.correlation_id, id);
        assert_eq!(outcome(ack), Err(reason));
        stream.send(append(1000 + id, "good")).await;
        let ack = stream.ack().await.expect("open").expect("an ack");
        assert_eq!(ack.correlation_id, 1000 + id);
        let response = outcome(ack).expect("appended");
        assert_eq!(response.partitions[0].base_offset, Some(id.cast_signed()));
    }
}

#[tokio::test]
async fn a_stream_without_acks_tells_no_offsets() {
    let node = TestNode::ephemeral().await;
    node.create_topic("orders", 1).await;
    let unacknowledged = ProduceHello {
        acks: Acks::None.into(),
        ..hello("orders")
    };
    let mut stream = Appender::open(&node, unacknowledged).await.expect("opened");
    stream.send(append(9, "x")).await;
    stream.close();
    let ack = stream.ack().await.expect("open").expect("an ack");
    assert_eq!(ack.correlation_id, 9);
    let response = outcome(ack).expect("taken");
    assert_eq!(response.acks(), Acks::None);
    assert_eq!(response.partitions[0].base_offset, None);
    assert!(stream.ack().await.expect("it ends with OK").is_none());
}

#[tokio::test]
async fn a_stream_to_an_unknown_topic_is_refused() {
    let node = TestNode::ephemeral().await;
    let refused = Appender::open(&node, hello("orders")).await;
    let status = refused.err().expect("there is no such topic");
    assert_refused(&status, Code::NotFound, ErrorReason::UnknownTopic);
}

/// Produces one record after the other until that fails, and returns how many were acknowledged.
async fn produce_until_refused(mut service: ProduceServiceClient<Channel>, value: String) -> i64 {
    for acknowledged in 0.. {
        let request = ProduceRequest {
            topic: "orders".to_owned(),
            partition: Some(0),
            payload: payload::records(vec![record(&value)]),
            ..Default::default()
        };
        let answer = service.produce(request);
        if soon("an answer", answer).await.is_err() {
            return acknowledged;
        }
    }
    unreachable!("the node stops")
}

#[tokio::test]
async fn a_node_that_stops_gives_every_ack_that_it_owes_and_then_ends_its_streams() {
    const APPENDS: usize = 100;
    let directory = tempfile::tempdir().expect("a directory");
    let node = TestNode::start(config(Some(directory.path()))).await;
    node.create_topic("orders", 1).await;
    let mut stream = Appender::open(&node, hello("orders"))
        .await
        .expect("opened");
    // So much that it takes the disk a while.
    let value = "x".repeat(64 << 10);
    let calls = (0..8).map(|_| tokio::spawn(produce_until_refused(node.produce(), value.clone())));
    let calls: Vec<_> = calls.collect();
    for id in 0..APPENDS.min(stream.welcome.window.unsigned_abs() as usize) {
        stream.send(append(id as u64, &value)).await;
    }
    // The others are behind the first.
    let ack = stream.ack().await.expect("open").expect("an ack");
    outcome(ack).expect("appended");
    let mut acknowledged = 1;
    let stopping = tokio::spawn(node.node.shutdown());
    let status = loop {
        match stream.ack().await {
            Ok(ack) => acknowledged += i64::from(outcome(ack.expect("an ack")).is_ok()),
            Err(status) => break status,
        }
    };
    assert_refused(&status, Code::Unavailable, ErrorReason::NotReady);
    for call in calls {
        acknowledged += call.await.expect("it does not panic");
    }
    soon("the node stops", stopping)
        .await
        .expect("it does not panic");
    let node = TestNode::start(config(Some(directory.path()))).await;
    let written = node.produce_values("orders", &["last"]).await;
    assert_eq!(written, acknowledged, "what was written was acknowledged");
}

#[tokio::test]
async fn a_stream_hears_of_new_partitions_and_limits_only_if_it_asks() {
    let node = TestNode::ephemeral().await;
    node.create_topic("orders", 1).await;
    let asking = ProduceHello {
        with_updates: true,
        ..hello("orders")
    };
    let mut asking = Appender::open(&node, asking).await.expect("opened");
    let mut old = Appender::open(&node, hello("orders"))
        .await
        .expect("opened");
    node.create_topic("others", 5).await;
    let config = TopicConfig {
        record_bytes_max: Some(500),
        ..Default::default()
    };
    let change = UpdateTopicRequest {
        name: "orders".to_owned(),
        config: Some(config),
        partition_count: 3,
        ..Default::default()
    };
    node.topics().update_topic(change).await.expect("updated");
    let update = asking.update().await;
    assert_eq!(
        (
            update.partition_count,
            update.limits.map(|it| it.record_bytes_max)
        ),
        (3, Some(500))
    );
    for stream in [&mut asking, &mut old] {
        assert_eq!(stream.ack_of(append(7, "x")).await.correlation_id, 7);
    }
}

#[tokio::test]
async fn a_full_backlog_acknowledges_a_repeat_before_it_refuses_the_next_append() {
    let node = TestNode::ephemeral().await;
    node.create_topic("orders", 1).await;
    let config = TopicConfig {
        keep_until_settled: Some(true),
        retention_bytes: Some(1),
        ..Default::default()
    };
    let change = UpdateTopicRequest {
        name: "orders".to_owned(),
        config: Some(config),
        ..Default::default()
    };
    node.topics().update_topic(change).await.expect("updated");
    let with_session = ProduceHello {
        session_id: "s".to_owned(),
        ..hello("orders")
    };
    let mut stream = Appender::open(&node, with_session).await.expect("opened");
    outcome(stream.ack_of(append(0, "x")).await).expect("stored");
    for _ in 0..5 {
        stream.send(append(0, "x")).await;
        stream
            .send(ProduceAppend {
                sequence: 1,
                ..append(1, "y")
            })
            .await;
        for expected in [Ok(true), Err(ErrorReason::BacklogFull)] {
            let ack = stream.ack().await.expect("open").expect("an ack");
            assert_eq!(outcome(ack).map(|it| it.partitions[0].duplicate), expected);
        }
    }
}
