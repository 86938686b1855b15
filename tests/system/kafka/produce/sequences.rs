//! Idempotent producers on one node.

use super::*;

#[tokio::test]
async fn each_producer_gets_its_own_id_and_an_empty_transactional_id_is_refused() {
    let (_node, mut kafka) = node().await;
    let mut request = InitProducerIdRequest::default();
    let (one, other) = (
        kafka.call(request.clone()).await,
        kafka.call(request.clone()).await,
    );
    assert_eq!((one.error_code, one.producer_epoch), (ErrorCode::NONE, 0));
    assert!(one.producer_id >= 0 && one.producer_id != other.producer_id);
    request.transactional_id = Some(String::new());
    request.transaction_timeout_ms = 60_000;
    let code = kafka.call(request).await.error_code;
    assert_eq!(code, ErrorCode::INVALID_REQUEST);
}

#[tokio::test]
async fn repeats_get_their_first_offset_and_gaps_and_old_epochs_are_refused() {
    let (node, mut kafka) = start().await;
    let batches = Vec::from_iter((0..33).map(|it| sequenced(0, 2 * it, &["a", "b"])));
    let mut outcomes = pipeline(&mut kafka, &batches).await;
    outcomes[0] = Err(ErrorCode::DUPLICATE_SEQUENCE_NUMBER);
    assert_eq!(
        pipeline(&mut Kafka::to(&node).await, &batches).await,
        outcomes
    );
    for (epoch, sequence, expected) in [
        (0, 67, OUT_OF_ORDER),
        (0, 67, OUT_OF_ORDER),
        (0, 64, OUT_OF_ORDER),
        (1, 66, OUT_OF_ORDER),
        (1, 0, Ok(66)),
        (0, 66, Err(ErrorCode::INVALID_PRODUCER_EPOCH)),
    ] {
        assert_eq!(
            send(&mut kafka, sequenced(epoch, sequence, &["c"])).await,
            expected
        );
    }
}

#[tokio::test]
async fn a_forgotten_producer_goes_on_after_one_retry_and_wraps_inside_a_batch() {
    let (node, mut kafka) = start().await;
    let batches = [i32::MAX - 2, i32::MAX, 1].map(|it| sequenced(0, it, &["a", "b"]));
    for _ in 0..2 {
        assert_eq!(pipeline(&mut kafka, &batches).await, [RETRY; 3]);
        for _ in 0..2 {
            assert_eq!(pipeline(&mut kafka, &batches).await, [0, 2, 4].map(Ok));
        }
        let request = v1::DeleteTopicRequest {
            name: TOPIC.to_owned(),
            ..Default::default()
        };
        node.topics().delete_topic(request).await.unwrap();
        node.create_topic(TOPIC, 1).await;
    }
}

#[tokio::test]
async fn nothing_overtakes_a_first_batch_that_is_split_or_still_on_another_connection() {
    let (node, mut kafka) = start_with(batches_up_to(1000)).await;
    let half = "a".repeat(600);
    let mut batches = Vec::from_iter((2..6).map(|it| sequenced(0, it, &["b"])));
    assert_eq!(
        pipeline(&mut Kafka::to(&node).await, &batches).await,
        [RETRY; 4]
    );
    batches.insert(0, sequenced(0, 0, &[&half, &half]));
    for _ in 0..2 {
        assert_eq!(
            pipeline(&mut kafka, &batches).await,
            [TOO_LARGE, RETRY, RETRY, RETRY, RETRY]
        );
    }
    batches.splice(..1, [0, 1].map(|it| sequenced(0, it, &[&half])));
    assert_eq!(
        pipeline(&mut kafka, &batches).await,
        [0, 1, 2, 3, 4, 5].map(Ok)
    );
}

#[tokio::test]
async fn a_producer_may_give_up_its_first_batch() {
    let (_node, mut kafka) = start_with(batches_up_to(1000)).await;
    for (sequence, size, expected) in [(0, 1000, TOO_LARGE), (1, 1, RETRY), (1, 1, Ok(0))] {
        let batch = sequenced(0, sequence, &[&"a".repeat(size)]);
        assert_eq!(send(&mut kafka, batch).await, expected);
    }
}

#[tokio::test]
async fn a_stored_batch_is_not_too_large_for_a_limit_that_was_lowered_since() {
    let (node, mut kafka) = start().await;
    let batches = [0, 200].map(|it| sequenced(0, it, &["a"; 200]));
    assert_eq!(pipeline(&mut kafka, &batches[..1]).await, [Ok(0)]);
    let mut request = v1::UpdateTopicRequest {
        name: TOPIC.to_owned(),
        config: Some(batches_up_to(1000)),
        ..Default::default()
    };
    request.update_mask.get_or_insert_default().paths = vec!["batch_bytes_max".to_owned()];
    node.topics().update_topic(request).await.unwrap();
    assert_eq!(pipeline(&mut kafka, &batches).await, [Ok(0), TOO_LARGE]);
}
