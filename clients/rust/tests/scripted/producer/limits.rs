//! A producer at its limits, and with a broker or a program that does the unexpected.

use std::sync::Arc;
use std::task::{Context, Wake, Waker};

use kelda_client::v1::{Limits, ProduceUpdate};

use super::*;

#[tokio::test]
async fn each_welcome_sets_the_limits() {
    let shared = Shared::new(1);
    shared.lock().limits.record_bytes_max = 100;
    shared.lock().faults = [Fault::LoseAck].into();
    let node = Node::start(&shared);
    let options = ProducerOptions {
        linger: Duration::from_secs(3600),
        ..ProducerOptions::default()
    };
    let client = client(&[&node]).await;
    let producer = client.producer(TOPIC, options).await.unwrap();
    shared.lock().limits.record_bytes_max = 1000;
    shared.lock().limits.batch_records_max = 1;
    send(&producer, 0..1).await;
    producer.flush().await.unwrap();
    let large = LogRecord {
        value: Some(vec![0; 200].into()),
        ..LogRecord::default()
    };
    let delivery = producer.send(large).await.expect("no longer too large");
    before_any_timeout(delivery).await.expect("a full batch");
}

#[tokio::test]
async fn a_record_with_times_that_no_queue_keeps_fails_alone() {
    let shared = Shared::new(1);
    let node = Node::start(&shared);
    let client = client(&[&node]).await;
    let producer = client.producer(TOPIC, single()).await.unwrap();
    for (deliver_at_ms, ttl_ms, is_taken) in [
        (Some(i64::MAX), None, false),
        (None, Some(0), false),
        (Some(i64::MIN), Some(1), true),
    ] {
        let record = LogRecord {
            deliver_at_ms,
            ttl_ms,
            ..LogRecord::default()
        };
        let refusal = producer.post(&record).await.err().map(|it| it.code());
        assert_eq!(refusal, (!is_taken).then_some(tonic::Code::InvalidArgument));
    }
    assert_eq!(producer.close().await.unwrap().acknowledged, 1);
}

#[tokio::test]
async fn records_fail_at_once_while_the_broker_asks_for_more_time_than_they_have() {
    let shared = Shared::new(1);
    shared.lock().refuse_all = Some(ErrorReason::Overloaded);
    shared.lock().retry_after = Some(Duration::from_secs(3600));
    let node = Node::start(&shared);
    let client = client(&[&node]).await;
    let producer = client.producer(TOPIC, single()).await.unwrap();
    for number in 0..2 {
        let delivery = producer.send(record(number)).await.unwrap();
        let error = before_any_timeout(delivery).await.unwrap_err();
        assert_eq!(error.reason(), Some(ErrorReason::Overloaded));
    }
    before_any_timeout(producer.close()).await.unwrap();
    assert_eq!(shared.lock().hellos.len(), 1, "it has not called again");
}

#[tokio::test]
async fn a_message_of_a_later_version_is_ignored() {
    let shared = Shared::new(1);
    shared.lock().is_newer = true;
    let node = Node::start(&shared);
    let client = client(&[&node]).await;
    let producer = client.producer(TOPIC, single()).await.unwrap();
    assert_eq!(offsets(send(&producer, 0..2).await).await, [0, 1]);
}

#[tokio::test]
async fn the_largest_options_mean_no_limit() {
    let shared = Shared::new(1);
    let node = Node::start(&shared);
    let client = connect(Options {
        servers: vec![node.address.clone()],
        connect_timeout: Duration::MAX,
        request_timeout: Duration::MAX,
        keepalive_timeout: Duration::MAX,
        call_timeout: Duration::MAX,
        ..Options::default()
    })
    .await;
    let options = ProducerOptions {
        batch_bytes: usize::MAX,
        in_flight: usize::MAX,
        delivery_timeout: Duration::MAX,
        ..single()
    };
    client.topics().list("").await.unwrap();
    let producer = client.producer(TOPIC, options).await.unwrap();
    assert_eq!(offsets(send(&producer, 0..1).await).await, [0]);
}

#[tokio::test]
async fn a_panic_of_the_driver_leaves_nobody_waiting() {
    struct Panics;
    impl Wake for Panics {
        fn wake(self: Arc<Self>) {
            panic!("the driver has woken it");
        }
    }
    let shared = Shared::new(1);
    let node = Node::start(&shared);
    let client = client(&[&node]).await;
    let options = ProducerOptions {
        in_flight: 1,
        ..single()
    };
    let producer = client.producer(TOPIC, options).await.unwrap();
    let mut deliveries = send(&producer, 0..2).await;
    let waker = Waker::from(Arc::new(Panics));
    let polled = deliveries[0].poll_unpin(&mut Context::from_waker(&waker));
    assert!(polled.is_pending());
    let flushed = before_any_timeout(producer.flush()).await;
    assert_eq!(flushed, Err(Error::Closed));
    assert_eq!(deliveries.remove(1).await, Err(Error::Closed));
}

#[tokio::test]
async fn an_update_sets_partitions_and_limits() {
    let shared = Shared::new(1);
    shared.lock().update = Some(ProduceUpdate {
        partition_count: 2,
        limits: Some(Limits {
            record_bytes_max: 4,
            ..Limits::default()
        }),
    });
    let node = Node::start(&shared);
    let client = client(&[&node]).await;
    let producer = client.producer(TOPIC, single()).await.unwrap();
    offsets(send(&producer, 0..1).await).await;
    assert!(matches!(
        producer.post(&record(1)).await,
        Err(Error::Batch(_))
    ));
    let delivery = producer.send_to(1, LogRecord::default()).await.unwrap();
    assert_eq!(delivery.await.unwrap().partition, 1);
}

#[tokio::test]
async fn an_idle_producer_whose_stream_broke_learns_of_new_partitions() {
    let shared = Shared::new(1);
    let (one, other) = (Node::start(&shared), Node::start(&shared));
    let frozen = other.freeze();
    let client = client(&[&one, &other]).await;
    let producer = client.producer(TOPIC, single()).await.unwrap();
    shared.lock().partition_count = 2;
    drop((one, frozen));
    before_any_timeout(async {
        while producer.send_to(1, record(0)).await.is_err() {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    })
    .await;
    assert_eq!(producer.close().await.unwrap().acknowledged, 1);
}
