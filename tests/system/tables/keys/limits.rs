//! Bad input, the budget of the index, and changes of the topic.

use kelda_proto::{batch::pack, partitioner::partition_for_key, payload};
use support::{TestNode, config, record, wait::eventually};

use super::*;
use crate::tables::fixtures::{alter, create, describe, indexed, keyed, produce};

fn misplaced() -> v1::ProduceRequest {
    let batch = pack(&[keyed("a", Some("v"))], v1::Compression::Lz4).unwrap();
    v1::ProduceRequest {
        topic: TOPIC.into(),
        partition: Some(1 - partition_for_key(b"a", 2) as i32),
        payload: payload::batch(batch),
        ..Default::default()
    }
}

#[tokio::test]
async fn records_and_changes_that_would_break_a_table_are_refused_whole() {
    let node = TestNode::ephemeral().await;
    let channel = &node.channel;
    create(channel, 2, indexed()).await;
    let keyless = produce(channel, [keyed("a", Some("v")), record("v")]).await;
    assert_eq!(
        refused(keyless, ErrorReason::KeyRequired)["record_index"],
        "1"
    );
    refused(
        node.produce().produce(misplaced()).await,
        ErrorReason::WrongPartition,
    );
    let more = v1::AddPartitionsRequest {
        name: TOPIC.into(),
        partition_count: 3,
        topic_id: None,
    };
    refused(
        node.topics().add_partitions(more).await,
        ErrorReason::PartitionsFixed,
    );
    let settled = v1::TopicConfig {
        keep_until_settled: Some(true),
        ..Default::default()
    };
    refused(alter(channel, settled).await, ErrorReason::InvalidField);
    let letters = v1::CreateTopicRequest {
        name: "mail.dlq".into(),
        config: Some(indexed()),
        ..Default::default()
    };
    refused(
        node.topics().create_topic(letters).await,
        ErrorReason::InvalidField,
    );
    let valid = || request("a", "v", None);
    for write in [
        v1::PutKeyRequest {
            key: None,
            ..valid()
        },
        v1::PutKeyRequest {
            ttl_ms: Some(0),
            ..valid()
        },
        request("a", "v", Some(Condition::IfRevision(-1))),
    ] {
        refused(send(channel, write).await, ErrorReason::InvalidField);
    }
    let ends = describe(channel)
        .await
        .unwrap()
        .into_iter()
        .map(|it| it.end_offset);
    assert_eq!(Vec::from_iter(ends), [0, 0]);
}

#[tokio::test]
async fn a_full_index_refuses_only_new_keys_until_one_is_deleted() {
    let mut settings = config(None);
    settings.key_index_bytes = 100 * 48;
    let node = TestNode::start(settings).await;
    let channel = &node.channel;
    create(channel, 1, indexed()).await;
    let keys = |count| (0..count).map(|it: u32| keyed(&it.to_string(), Some("v")));
    refused(get(channel, "0").await, ErrorReason::KeyNotFound);
    refused(produce(channel, keys(101)).await, ErrorReason::KeyIndexFull);
    produce(channel, keys(100)).await.unwrap();
    assert_eq!(describe(channel).await.unwrap()[0].key_count, Some(100));
    refused(put(channel, "new", "v").await, ErrorReason::KeyIndexFull);
    produce(channel, keys(100)).await.unwrap();
    let timed = v1::PutKeyRequest {
        ttl_ms: Some(1),
        ..request("0", "v", None)
    };
    refused(send(channel, timed).await, ErrorReason::KeyIndexFull);
    delete(channel, "0").await;
    put(channel, "new", "v").await.unwrap();
}

#[tokio::test]
async fn an_index_follows_its_setting_and_the_start_of_the_log() {
    let node = TestNode::ephemeral().await;
    let channel = &node.channel;
    create(channel, 2, v1::TopicConfig::default()).await;
    produce(channel, [keyed("b", Some("v")), record("v")])
        .await
        .unwrap();
    node.produce().produce(misplaced()).await.unwrap();
    let totals = async || {
        let all = describe(channel).await.unwrap().into_iter();
        all.fold((0, 0), |sum, it| {
            (sum.0 + it.key_count(), sum.1 + it.misplaced_records)
        })
    };
    for _ in 0..2 {
        alter(
            channel,
            v1::TopicConfig {
                key_index: Some(false),
                ..streams()
            },
        )
        .await
        .unwrap();
        refused(put(channel, "b", "w").await, ErrorReason::KeyIndexDisabled);
        alter(channel, streams()).await.unwrap();
        assert_eq!(get(channel, "b").await.unwrap().value(), b"v");
        assert_eq!(totals().await, (1, 1));
    }
    let all = |partition| v1::PartitionTrim {
        partition,
        records: Some(v1::partition_trim::Records::All(true)),
    };
    let trim = v1::DeleteRecordsRequest {
        topic: TOPIC.into(),
        partitions: vec![all(0), all(1)],
        topic_id: None,
    };
    node.topics().delete_records(trim).await.unwrap();
    refused(get(channel, "b").await, ErrorReason::KeyNotFound);
    eventually("the key is freed", async || {
        (totals().await.0 == 0).then_some(())
    })
    .await;
}
