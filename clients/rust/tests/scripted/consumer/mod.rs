//! Consumers against a broker with scripted faults.

mod member;

use std::time::Duration;

use crate::support::{Node, Script, Shared, TOPIC, before_any_timeout, client, connect};
use futures::FutureExt as _;
use kelda_client::v1::{ConsumeRequest, ErrorReason, RecordFormat};
use kelda_client::{Client, Consumer, Error, Event, Options, Retry};

async fn consume(client: &Client, heartbeat_interval_ms: i32) -> Consumer {
    let request = ConsumeRequest {
        topic: TOPIC.to_owned(),
        follow: true,
        heartbeat_interval_ms,
        ..ConsumeRequest::default()
    };
    client.consume(request).await.expect("a stream")
}

/// Offsets of all records up to the end.
async fn read(consumer: &mut Consumer) -> Result<Vec<u64>, Error> {
    let mut offsets = Vec::new();
    while let Some(event) = consumer.next().await? {
        if let Event::Records { records, .. } = event {
            for consumed in &records {
                assert_eq!(
                    consumed.record.timestamp_ms,
                    Some(consumed.offset as i64 + 1000)
                );
            }
            offsets.extend(records.iter().map(|consumed| consumed.offset));
        }
    }
    Ok(offsets)
}

#[tokio::test]
async fn a_broken_stream_goes_on_where_it_was() {
    let shared = Shared::new(1);
    shared.lock().scripts = [
        Script::Break(2),
        Script::Break(0),
        Script::Break(1),
        Script::End(1),
    ]
    .into();
    let node = Node::start(&shared);
    let mut consumer = consume(&client(&[&node]).await, 10_000).await;
    let offsets = read(&mut consumer).await.expect("recovers");
    assert_eq!(offsets, (0..8).collect::<Vec<_>>());
    assert_eq!(consumer.positions()[0].next_offset, 8);
    let cluster = shared.lock();
    assert_eq!(cluster.consumes.len(), 4);
    let batches = RecordFormat::Batches as i32;
    assert!(
        cluster
            .consumes
            .iter()
            .all(|request| request.format == batches)
    );
}

#[tokio::test]
async fn silence_means_that_the_stream_is_dead_also_if_each_wait_is_cancelled() {
    let shared = Shared::new(1);
    // A busy machine may make any stream seem silent.
    shared.lock().scripts = vec![Script::Silence(1); 200].into();
    let (first, second) = (Node::start(&shared), Node::start(&shared));
    let mut consumer = consume(&client(&[&first, &second]).await, 100).await;
    let mut offsets = Vec::new();
    let reading = async {
        while offsets.len() < 4 {
            if let Some(Ok(Some(Event::Records { records, .. }))) = consumer.next().now_or_never() {
                offsets.extend(records.iter().map(|consumed| consumed.offset));
            }
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
    };
    before_any_timeout(reading).await;
    assert_eq!(offsets, [0, 1, 2, 3]);
}

#[tokio::test]
async fn a_message_that_unpacks_to_much_comes_in_parts() {
    let shared = Shared::new(1);
    shared.lock().scripts = [Script::Dense(10)].into();
    let node = Node::start(&shared);
    let mut consumer = consume(&client(&[&node]).await, 60_000).await;
    let mut parts = Vec::new();
    while let Some(Event::Records { records, .. }) = consumer.next().await.unwrap() {
        let next_offset = consumer.positions()[0].next_offset;
        parts.push((records[0].offset, records.len(), next_offset));
    }
    assert_eq!(parts, [(0, 4, 4), (4, 4, 8), (8, 2, 10)]);
}

#[tokio::test]
async fn consumers_that_pause_do_not_hold_up_their_connection() {
    let shared = Shared::new(1);
    shared.lock().scripts = vec![Script::Flood; 8].into();
    let node = Node::start(&shared);
    let client = connect(Options {
        servers: vec![node.address.clone()],
        request_timeout: Duration::from_secs(3600),
        keepalive_timeout: Duration::from_secs(3600),
        ..Options::default()
    })
    .await;
    let pausing = async {
        let _paused = futures::future::join_all((0..8).map(|_| consume(&client, 60_000))).await;
        // The windows of all their streams.
        while shared.lock().flooded_bytes < 8 * (4 << 20) {
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
        client.topics().list("").await.unwrap();
    };
    before_any_timeout(pausing).await;
}

#[tokio::test]
async fn a_dead_node_is_replaced_by_the_next() {
    let shared = Shared::new(1);
    shared.lock().scripts = [Script::Silence(1), Script::End(1)].into();
    let (first, second) = (Node::start(&shared), Node::start(&shared));
    let mut consumer = consume(&client(&[&first, &second]).await, 60_000).await;
    let event = consumer.next().await.expect("records");
    assert!(matches!(event, Some(Event::Records { next_offset: 2, .. })));
    drop(first);
    assert_eq!(read(&mut consumer).await.expect("recovers"), [2, 3]);
}

#[tokio::test]
async fn a_final_error_ends_the_consumer() {
    let shared = Shared::new(1);
    let fail = Script::Fail(ErrorReason::OffsetOutOfRange);
    shared.lock().scripts = [Script::Break(1), fail.clone(), fail].into();
    let node = Node::start(&shared);
    let client = client(&[&node]).await;
    let mut consumer = consume(&client, 10_000).await;
    let error = read(&mut consumer).await.expect_err("a final error");
    assert_eq!(error.reason(), Some(ErrorReason::OffsetOutOfRange));
    assert_eq!(consumer.next().await, Ok(None));
    let error = client.consume(ConsumeRequest::default()).await.err();
    let reason = error.and_then(|error| error.reason());
    assert_eq!(reason, Some(ErrorReason::OffsetOutOfRange));
}

#[tokio::test]
async fn a_refusal_fails_one_read_of_a_follower_and_the_next_goes_on() {
    let shared = Shared::new(1);
    let denied = Script::Fail(ErrorReason::PermissionDenied);
    shared.lock().scripts = [Script::Break(1), denied.clone(), denied, Script::End(1)].into();
    let node = Node::start(&shared);
    let mut consumer = consume(&client(&[&node]).await, 10_000).await;
    for _ in 0..2 {
        let error = read(&mut consumer).await.expect_err("refused");
        assert_eq!(error.reason(), Some(ErrorReason::PermissionDenied));
    }
    assert_eq!(read(&mut consumer).await, Ok(vec![2, 3]));
}

#[tokio::test]
async fn a_follower_without_a_timeout_waits_for_a_grant_but_not_for_a_fixed_token() {
    let shared = Shared::new(1);
    let refusals = [
        ErrorReason::PermissionDenied,
        ErrorReason::CredentialsRevoked,
    ];
    let [denied, revoked] = refusals.map(Script::Fail);
    shared.lock().scripts = [Script::Break(1), denied, revoked].into();
    let node = Node::start(&shared);
    let options = Options {
        servers: vec![node.address.clone()],
        ..Options::default()
    };
    let mut consumer = consume(&connect(options).await, 10_000).await;
    let error = read(&mut consumer).await.expect_err("refused");
    assert_eq!(error.reason(), Some(ErrorReason::CredentialsRevoked));
}

#[tokio::test]
async fn a_follower_outlasts_more_attempts_than_a_call_makes() {
    let shared = Shared::new(1);
    let retry = Retry {
        backoff: Duration::ZERO,
        ..Retry::default()
    };
    shared.lock().scripts = vec![Script::Break(0); retry.attempts as usize + 1].into();
    shared.lock().scripts.push_back(Script::End(1));
    let node = Node::start(&shared);
    let client = connect(Options {
        servers: vec![node.address.clone()],
        retry,
        ..Options::default()
    })
    .await;
    let mut consumer = consume(&client, 10_000).await;
    assert_eq!(read(&mut consumer).await, Ok(vec![0, 1]));
}

#[tokio::test]
async fn attempts_without_progress_are_counted() {
    let shared = Shared::new(1);
    shared.lock().scripts = [Script::Break(0), Script::Break(0), Script::Break(0)].into();
    let node = Node::start(&shared);
    let client = connect(Options {
        servers: vec![node.address.clone()],
        retry: Retry {
            attempts: 3,
            backoff: Duration::from_millis(1),
            backoff_max: Duration::from_millis(1),
        },
        ..Options::default()
    })
    .await;
    let mut consumer = consume(&client, 10_000).await;
    let error = read(&mut consumer).await.expect_err("no progress");
    assert_eq!(error.reason(), Some(ErrorReason::NoLeader));
    assert_eq!(shared.lock().consumes.len(), 3);
}
