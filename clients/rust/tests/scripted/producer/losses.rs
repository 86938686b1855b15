//! No record is lost in silence.

use super::*;

/// A producer whose broker refuses every record for good.
async fn refused() -> (Node, kelda_client::Client, Producer) {
    let shared = Shared::new(1);
    shared.lock().refuse_all = Some(ErrorReason::InvalidField);
    let node = Node::start(&shared);
    let client = client(&[&node]).await;
    let options = ProducerOptions {
        batch_records: 2,
        in_flight: 1,
        ..single()
    };
    let producer = client.producer(TOPIC, options).await.expect("a stream");
    (node, client, producer)
}

#[tokio::test]
async fn a_close_raises_the_losses_that_nobody_has_seen_once() {
    let (_node, client, producer) = refused().await;
    for number in 0..30 {
        producer.post(&record(number)).await.unwrap();
    }
    let seen = send(&producer, 30..32).await.remove(0);
    seen.clone().await.unwrap_err();
    seen.await.unwrap_err();
    let error = producer.close().await.unwrap_err();
    assert!(matches!(error, Error::Lost { records: 31, .. }), "{error}");
    assert_eq!(error.reason(), Some(ErrorReason::InvalidField));
    drop(producer);
    assert_eq!(client.close().await, Ok(()));
}

#[tokio::test]
async fn a_client_raises_the_losses_since_the_last_flush_also_of_a_dropped_producer() {
    for is_dropped in [false, true] {
        let (_node, client, producer) = refused().await;
        send(&producer, 0..1).await;
        producer.flush().await.unwrap_err();
        send(&producer, 1..3).await;
        let _kept = (!is_dropped).then_some(producer);
        let error = client.close().await.unwrap_err();
        assert!(matches!(error, Error::Lost { records: 2, .. }), "{error}");
    }
}

#[tokio::test]
async fn closing_a_client_stores_its_records_also_after_a_full_backlog() {
    let shared = Shared::new(1);
    shared.lock().faults = [Fault::Refuse(ErrorReason::BacklogFull)].into();
    let node = Node::start(&shared);
    let client = client(&[&node]).await;
    let options = ProducerOptions {
        linger: Duration::from_secs(3600),
        ..ProducerOptions::default()
    };
    let producer = client.producer(TOPIC, options).await.unwrap();
    send(&producer, 0..3).await;
    assert_eq!(before_any_timeout(client.close()).await, Ok(()));
    assert_eq!(shared.numbers(0), range(3));
    assert_eq!(producer.post(&record(3)).await, Err(Error::Closed));
    let later = client.producer(TOPIC, single()).await;
    assert_eq!(later.err(), Some(Error::ClientClosed));
}
