//! Closing, the tower service, readers, lists, bare stubs and tokens, against a broker with scripted faults.

use std::future::poll_fn;
use std::sync::Arc;
use std::time::Duration;

use crate::support::{Fault, Node, Script, Shared, TOPIC, before_any_timeout, client, connect};
use futures::{FutureExt as _, StreamExt as _, TryStreamExt as _};
use kelda_client::v1::{
    ConsumeRequest, CreateTokenResponse, ErrorReason, ListTopicsRequest, LogRecord,
};
use kelda_client::{Code, Error, Options, ProducerOptions, ProducerService, Token};
use tower_service::Service as _;

fn record(number: i64) -> LogRecord {
    LogRecord {
        timestamp_ms: Some(number),
        ..LogRecord::default()
    }
}

/// Room for one record.
fn narrow() -> ProducerOptions {
    ProducerOptions {
        buffer_bytes: Some(1),
        ..ProducerOptions::default()
    }
}

fn request() -> ConsumeRequest {
    ConsumeRequest {
        topic: TOPIC.to_owned(),
        ..ConsumeRequest::default()
    }
}

#[tokio::test]
async fn at_the_deadline_of_a_close_the_rest_fails() {
    let shared = Shared::new(1);
    shared.lock().refuse_all = Some(ErrorReason::NoLeader);
    let node = Node::start(&shared);
    let client = client(&[&node]).await;
    let producer = client.producer(TOPIC, narrow()).await.unwrap();
    let delivery = producer.send(record(0)).await.unwrap();
    let after = Duration::from_millis(50);
    let (waiting, closed) = tokio::join!(producer.send(record(1)), producer.close_within(after));
    assert_eq!(waiting.err(), Some(Error::Closed));
    assert_eq!(closed, Err(Error::Timeout { after }));
    assert_eq!(delivery.await, Err(Error::Closed));
    assert_eq!(producer.summary().failed, 1);
}

#[tokio::test]
async fn a_close_in_time_sends_all_and_a_record_may_choose_its_partition() {
    let shared = Shared::new(3);
    let node = Node::start(&shared);
    let client = client(&[&node]).await;
    let options = ProducerOptions::default();
    let producer = client.producer(TOPIC, options).await.unwrap();
    for partition in 0..3 {
        let record = record(partition.into());
        producer.send_to(partition, record).await.unwrap();
    }
    let beyond = producer.send_to(3, record(3)).await;
    assert!(matches!(beyond, Err(Error::UnknownPartition { .. })));
    let summary = producer.close_within(Duration::MAX).await.unwrap();
    assert_eq!(summary.acknowledged, 3);
    assert_eq!([0, 1, 2].map(|it| shared.numbers(it)), [[0], [1], [2]]);
    assert_eq!(producer.post(&record(4)).await, Err(Error::Closed));
}

#[tokio::test]
async fn a_silent_stream_is_given_up_after_the_ack_timeout() {
    let shared = Shared::new(1);
    shared.lock().faults = [Fault::Silence].into();
    let node = Node::start(&shared);
    let client = connect(Options {
        servers: vec![node.address.clone()],
        request_timeout: Duration::from_secs(3600),
        ..Options::default()
    });
    let options = ProducerOptions {
        ack_timeout: Duration::from_millis(200),
        ..ProducerOptions::default()
    };
    let producer = client.await.producer(TOPIC, options).await.unwrap();
    producer.send(record(0)).await.unwrap().await.unwrap();
    assert_eq!(shared.numbers(0), [0]);
}

#[tokio::test]
async fn the_service_is_not_ready_without_room_and_keeps_the_order_of_its_calls() {
    let shared = Shared::new(1);
    let node = Node::start(&shared);
    let client = client(&[&node]).await;
    let producer = Arc::new(client.producer(TOPIC, narrow()).await.unwrap());
    let mut service = ProducerService::new(Arc::clone(&producer));
    let mut calls = Vec::new();
    for number in 0..5 {
        poll_fn(|it| service.poll_ready(it)).await.unwrap();
        calls.push(service.call(record(number)));
        // The driver shares this thread, so it has not made room yet.
        let ready = poll_fn(|it| service.poll_ready(it)).now_or_never();
        assert_eq!(ready.is_some(), number == 0);
    }
    for (offset, call) in calls.into_iter().enumerate().rev() {
        assert_eq!(call.await.unwrap().offset, Some(offset as u64));
    }
    producer.close().await.unwrap();
    assert_eq!(
        poll_fn(|it| service.poll_ready(it)).await,
        Err(Error::Closed)
    );
}

#[tokio::test]
async fn the_position_of_a_reader_is_after_the_last_record_that_was_taken() {
    let shared = Shared::new(1);
    shared.lock().scripts = [Script::Break(1), Script::End(1)].into();
    let node = Node::start(&shared);
    let mut reader = client(&[&node]).await.reader(request()).await.unwrap();
    for offset in 0..4 {
        assert_eq!(reader.position().to_string(), format!("1:0={offset}"));
        assert_eq!(reader.try_next().await.unwrap().unwrap().offset, offset);
    }
    assert_eq!((reader.next().await, reader.next().await), (None, None));
}

#[tokio::test]
async fn a_refused_token_is_final_unless_its_file_has_another() {
    let shared = Shared::new(1);
    shared.lock().scripts = [Script::End(1)].into();
    let node = Node::start(&shared);
    let file = tempfile::NamedTempFile::new().unwrap();
    let rotate = |token: &str| {
        shared.lock().token = Some(format!("Bearer {token}"));
        std::fs::write(&file, format!("{token}\n")).unwrap();
    };
    rotate("first");
    let client = connect(Options {
        servers: vec![node.address.clone()],
        token: Some(Token::File(file.path().into())),
        ..Options::default()
    })
    .await;
    rotate("second");
    client.producer(TOPIC, narrow()).await.unwrap();
    rotate("third");
    client.reader(request()).await.unwrap();
    rotate("fourth");
    let error = client.topics().get(TOPIC).await.unwrap_err();
    assert_eq!(error.code(), Code::Unimplemented, "it was let in");

    shared.lock().token = Some("another".to_owned());
    let error = client.reader(request()).await.err().unwrap();
    assert_eq!(
        (error.code(), error.retryable()),
        (Code::Unauthenticated, false)
    );
}

#[tokio::test]
async fn a_list_has_all_pages() {
    let node = Node::start(&Shared::new(1));
    let topics = client(&[&node]).await.topics().list("my-").await.unwrap();
    let names: Vec<_> = topics.iter().map(|topic| &topic.name).collect();
    assert_eq!(names, ["my-first", "my-second"]);
}

#[tokio::test]
async fn bare_stubs_leave_a_dead_node() {
    // Its refusals tell it from the other.
    let refusing = Shared::new(1);
    refusing.lock().token = Some("another".to_owned());
    let (first, second) = (Node::start(&refusing), Node::start(&Shared::new(1)));
    let client = connect(Options {
        servers: vec![first.address.clone(), second.address.clone()],
        ..Options::default()
    })
    .await;
    let is_answered = async || {
        let request = ListTopicsRequest::default();
        client.topic_service().list_topics(request).await.is_ok()
    };
    before_any_timeout(async { while is_answered().await == is_answered().await {} }).await;
    drop(first);
    before_any_timeout(async { while !(is_answered().await && is_answered().await) {} }).await;
}

#[tokio::test]
async fn debug_output_has_no_token() {
    let node = Node::start(&Shared::new(1));
    let client = connect(Options {
        servers: vec![node.address.clone()],
        token: Some(Token::Text("hush".to_owned())),
        ..Options::default()
    })
    .await;
    let created = CreateTokenResponse {
        token: None,
        secret: "hush".to_owned(),
    };
    let error = client.auth().who_am_i().await.unwrap_err();
    let shown = format!(
        "{:?}",
        (client.options(), client.auth_service(), created, error)
    );
    assert!(!shown.contains("hush"), "{shown}");
}

#[tokio::test]
async fn the_bytes_of_other_calls_do_not_keep_a_silent_stream_on_a_quick_link() {
    let shared = Shared::new(1);
    shared.lock().faults = [Fault::Silence].into();
    let node = Node::start(&shared);
    let client = client(&[&node]).await;
    let options = ProducerOptions {
        ack_timeout: Duration::from_millis(200),
        ..ProducerOptions::default()
    };
    let producer = client.producer(TOPIC, options).await.unwrap();
    let delivery = producer.send(record(0)).await.unwrap();
    let chatter = async {
        loop {
            client.topics().list("").await.unwrap();
        }
    };
    tokio::select! {
        delivered = before_any_timeout(delivery) => assert!(delivered.is_ok()),
        () = chatter => {}
    }
}
