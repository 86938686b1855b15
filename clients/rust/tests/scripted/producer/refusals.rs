//! A producer lives until it is closed.

use kelda_client::RecordValue as _;

use super::*;

async fn start(shared: &Shared, options: ProducerOptions) -> (Node, Producer) {
    let node = Node::start(shared);
    let producer = client(&[&node]).await.producer(TOPIC, options).await;
    (node, producer.expect("a stream"))
}

/// Sends a record, and returns its partition or the reason of its failure.
async fn deliver(producer: &Producer, number: i64) -> Result<u32, Option<ErrorReason>> {
    let result = before_any_timeout(async { producer.send(record(number)).await?.await }).await;
    result.map(|it| it.partition).map_err(|it| it.reason())
}

#[tokio::test]
async fn each_send_after_a_refusal_tries_again_and_reuses_no_sequence() {
    let shared = Shared::new(1);
    let (_node, producer) = start(&shared, single()).await;
    // The first record is written, though it fails.
    shared.lock().faults = [Fault::LoseAck].into();
    let reasons = [ErrorReason::PermissionDenied, ErrorReason::UnknownTopic];
    for (number, reason) in (0..).zip(reasons) {
        shared.lock().refuse_hellos = Some(reason);
        assert_eq!(deliver(&producer, number).await, Err(Some(reason)));
    }
    shared.lock().refuse_hellos = None;
    assert_eq!(deliver(&producer, 2).await, Ok(0));
    assert_eq!(shared.numbers(0), [0, 2]);
    assert_eq!(producer.close().await.unwrap().failed, 1);
}

#[tokio::test]
async fn only_later_records_go_to_a_new_topic_and_only_without_a_demanded_id() {
    for topic_id in [None, Some(1)] {
        let shared = Shared::new(64);
        let options = ProducerOptions {
            topic_id,
            ..ProducerOptions::default()
        };
        let (_node, producer) = start(&shared, options).await;
        shared.lock().faults = [Fault::LoseAppend].into();
        shared.lock().topic_id = 2;
        shared.lock().partition_count = 1;
        let replaced = Err(Some(ErrorReason::TopicReplaced));
        assert_eq!(deliver(&producer, 0).await, replaced);
        let expected = topic_id.map_or(Ok(0), |_| replaced);
        assert_eq!(deliver(&producer, 1).await, expected);
        assert_eq!(producer.close().await.is_ok(), topic_id.is_none());
    }
}

#[tokio::test]
async fn a_producer_that_has_heard_of_a_new_topic_while_idle_loses_no_record_to_that() {
    let shared = Shared::new(1);
    let (_node, producer) = start(&shared, single()).await;
    // It makes the producer open another stream.
    let reason = ErrorReason::RecordTooLarge;
    shared.lock().faults = [Fault::Refuse(reason)].into();
    shared.lock().topic_id = 2;
    assert_eq!(deliver(&producer, 0).await, Err(Some(reason)));
    // No call shows that the refusal of its hello has arrived. That takes a few turns of this runtime.
    let mut turns = 0;
    before_any_timeout(async {
        while turns < 50 {
            tokio::time::sleep(Duration::from_millis(2)).await;
            turns += usize::from(shared.lock().hellos.len() > 1);
        }
    })
    .await;
    assert_eq!(deliver(&producer, 1).await, Ok(0));
}

#[tokio::test]
async fn a_session_of_another_principal_is_replaced_and_a_refused_producer_closes() {
    let shared = Shared::new(1);
    let (_node, producer) = start(&shared, single()).await;
    let reasons = [ErrorReason::SessionNotOwned, ErrorReason::UnknownTopic];
    shared.lock().faults = reasons.map(Fault::Refuse).into();
    for reason in reasons {
        assert_eq!(deliver(&producer, 0).await, Err(Some(reason)));
    }
    let hellos = shared.lock().hellos.clone();
    assert_ne!(hellos[0].session_id, hellos.last().unwrap().session_id);
    before_any_timeout(producer.close()).await.unwrap();
}

#[tokio::test]
async fn a_delay_beyond_the_retention_fails_alone_and_sends_keep_their_order() {
    let shared = Shared::new(1);
    shared.lock().retention_ms = Some(3_600_000);
    let (_node, producer) = start(&shared, ProducerOptions::default()).await;
    let delayed =
        |number, minutes: u64| record(number).with_delay(Duration::from_secs(minutes * 60));
    let (near, far, plain) = futures::join!(
        producer.send(delayed(0, 30)),
        producer.send(delayed(-1, 90)),
        producer.send(record(1)),
    );
    assert_eq!(far.unwrap_err().code(), tonic::Code::InvalidArgument);
    assert_eq!(offsets(vec![near.unwrap(), plain.unwrap()]).await, [0, 1]);
}
