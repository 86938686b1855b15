//! Records that the schema of their topic refuses.

use super::*;

async fn start(options: ProducerOptions) -> (Shared, Node, Producer) {
    let shared = Shared::new(1);
    shared.lock().limits.validates_records = true;
    let node = Node::start(&shared);
    let producer = client(&[&node]).await.producer(TOPIC, options).await;
    (shared, node, producer.expect("a stream"))
}

#[tokio::test]
async fn invalid_records_fail_alone_and_the_others_keep_their_order() {
    for (acks, batch_records, fault) in [
        (Acks::Quorum, 1, Fault::Pass),
        (Acks::Quorum, 9, Fault::Pass),
        (Acks::Quorum, 2, Fault::LoseAck),
        (Acks::None, 4, Fault::Pass),
    ] {
        let options = ProducerOptions {
            acks,
            batch_records,
            compression: Compression::Zstd,
            ..single()
        };
        let (shared, _node, producer) = start(options).await;
        shared.lock().faults = [fault].into();
        let mut deliveries = Vec::new();
        for number in (0..30).map(|it| if it % 3 == 0 { it / 3 } else { -it }) {
            deliveries.push((number, producer.send(record(number)).await.expect("room")));
        }
        for (number, delivery) in deliveries {
            let result = delivery.await.map(|it| it.offset);
            let result = result.map_err(|error| error.violation().expect("typed").to_string());
            let expected = u64::try_from(number).map(|it| (acks == Acks::Quorum).then_some(it));
            assert_eq!(result, expected.map_err(|_| format!("f: {number} (r)")));
        }
        let summary = producer.close().await.expect("all errors were seen");
        assert_eq!((summary.acknowledged, summary.failed), (10, 20));
        assert_eq!(shared.numbers(0), range(10));
        assert_eq!(
            shared.lock().hellos.len() == 1,
            matches!(fault, Fault::Pass)
        );
    }
}

#[tokio::test]
async fn an_invalid_record_that_nobody_has_seen_fails_the_close() {
    let (shared, _node, producer) = start(ProducerOptions::default()).await;
    send(&producer, -1..2).await;
    let error = producer.close().await.unwrap_err();
    assert!(matches!(error, Error::Lost { records: 1, .. }), "{error}");
    assert_eq!(error.violation().unwrap().cause, "-1");
    assert_eq!(shared.numbers(0), range(2));
}

#[tokio::test]
async fn a_refusal_that_names_no_record_fails_its_batch() {
    let (shared, _node, producer) = start(single()).await;
    shared.lock().faults = [Fault::Refuse(ErrorReason::InvalidRecord)].into();
    let error = producer.send(record(0)).await.unwrap().await.unwrap_err();
    assert_eq!(error.reason(), Some(ErrorReason::InvalidRecord));
}

#[tokio::test]
async fn an_invalid_record_does_not_hide_the_loss_of_a_valid_one() {
    for flushes in [true, false] {
        let (shared, _node, producer) = start(single()).await;
        let last = send(&producer, -1..1).await.pop().unwrap();
        last.await.expect("valid");
        shared.lock().faults = [Fault::Refuse(ErrorReason::Internal)].into();
        send(&producer, 1..2).await;
        let cause = match flushes {
            true => producer.flush().await.unwrap_err(),
            false => match producer.close().await {
                Err(Error::Lost { records: 2, cause }) => *cause,
                other => panic!("{other:?}"),
            },
        };
        assert_eq!(cause.reason(), Some(ErrorReason::Internal));
    }
}
