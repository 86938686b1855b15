//! A refusal never denies an append that is stored, and uses up neither a sequence nor a key.

use kelda_proto::partitioner::partition_for_key;
use support::appender::{Appender, hello, outcome};

use super::*;

/// Orders for all partitions.
fn keyed(idempotency_key: &str, total: i64) -> v1::ProduceRequest {
    let record = |key: u8| v1::LogRecord {
        key: Some(vec![key].into()),
        ..order("a", total)
    };
    v1::ProduceRequest {
        partition: None,
        idempotency_key: idempotency_key.to_owned(),
        ..request(TOPIC, (0..20).map(record).collect())
    }
}

#[tokio::test]
async fn a_session_gets_its_duplicate_ack_under_a_stricter_rule_and_keeps_a_refused_sequence() {
    let node = typed_node(1).await;
    let session = v1::ProduceHello {
        session_id: "till".to_owned(),
        ..hello(TOPIC)
    };
    let mut stream = Appender::open(&node, session).await.unwrap();
    let two = |sequence, total| append(sequence, vec![order("a", total); 2]);
    outcome(stream.ack_of(two(0, 5)).await).unwrap();
    update_schema(&node.channel, TOPIC, stricter())
        .await
        .unwrap();
    let repeat = outcome(stream.ack_of(two(0, 5)).await)
        .unwrap()
        .partitions
        .remove(0);
    assert_eq!(
        (repeat.duplicate, repeat.base_offset, repeat.record_count),
        (true, Some(0), 2)
    );

    for (sequence, total) in [(1, 5), (2, 100), (3, 5)] {
        stream.send(two(sequence, total)).await;
    }
    let gap = ErrorReason::SequenceOutOfOrder;
    for reason in [ErrorReason::InvalidRecord, gap, gap] {
        assert_eq!(outcome(stream.ack().await.unwrap().unwrap()), Err(reason));
    }
    let next = outcome(stream.ack_of(two(1, 100)).await)
        .unwrap()
        .partitions
        .remove(0);
    assert_eq!((next.duplicate, next.base_offset), (false, Some(2)));
    assert_eq!(node.values(TOPIC, 0, 0).await.len(), 4);
}

#[tokio::test]
async fn json_is_compared_as_it_was_sent_so_a_new_schema_does_not_hide_a_repeat() {
    let node = TestNode::ephemeral().await;
    node.create_topic(TOPIC, 1).await;
    let json = v1::ProduceRequest {
        json_values: true,
        idempotency_key: "key".to_owned(),
        ..request(TOPIC, vec![raw(r#"{"id":"a"}"#)])
    };
    produce(&node.channel, json.clone()).await.unwrap();
    update_schema(&node.channel, TOPIC, order_schema())
        .await
        .unwrap();
    assert!(produce(&node.channel, json).await.unwrap().partitions[0].duplicate);
}

#[tokio::test]
async fn an_idempotency_key_gets_its_first_offsets_under_a_stricter_rule_and_more_partitions() {
    let node = typed_node(2).await;
    let channel = &node.channel;
    let mut first = produce(channel, keyed("first", 5)).await.unwrap();
    // Its repeat goes only to the new partition, which has not heard of it.
    let moving = (0..=u8::MAX)
        .find(|it| partition_for_key(&[*it], 3) == 2)
        .unwrap();
    let record = v1::LogRecord {
        key: Some(vec![moving].into()),
        ..order("a", 5)
    };
    let moved = v1::ProduceRequest {
        payload: payload::records(vec![record]),
        ..keyed("moved", 5)
    };
    produce(channel, moved.clone()).await.unwrap();
    update_schema(channel, TOPIC, stricter()).await.unwrap();
    let grow = v1::AddPartitionsRequest {
        name: TOPIC.to_owned(),
        partition_count: 3,
        topic_id: None,
    };
    node.topics().add_partitions(grow).await.unwrap();

    first
        .partitions
        .iter_mut()
        .for_each(|it| it.duplicate = true);
    assert_eq!(produce(channel, keyed("first", 5)).await.unwrap(), first);
    assert!(produce(channel, moved).await.unwrap().partitions[0].duplicate);
    refused(
        produce(channel, keyed("second", 5)).await,
        ErrorReason::InvalidRecord,
    );
    let corrected = produce(channel, keyed("second", 100)).await.unwrap();
    assert!(corrected.partitions.iter().all(|it| !it.duplicate));
    assert_eq!(corrected.partitions[2].base_offset, Some(0));
}
