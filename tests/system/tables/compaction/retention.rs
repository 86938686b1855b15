//! Sizes, trims and retention with a base.

use std::time::Duration;

use kelda_proto::v1::{self, TopicConfig};
use kelda_server::config::Config;
use support::{TestNode, config, wait::eventually};

use super::{offsets, read, size, wait_until, write};
use crate::tables::fixtures::{TOPIC, alter, compact, compacted, create, describe, indexed};

async fn start(topic: TopicConfig) -> TestNode {
    let retention_interval = Duration::from_millis(10);
    let node = TestNode::start(Config {
        retention_interval,
        ..config(None)
    })
    .await;
    create(&node.channel, 1, topic).await;
    node
}

#[tokio::test]
async fn a_topic_that_has_grown_shrinks_by_itself_and_a_pass_frees_a_trim() {
    let node = start(compacted()).await;
    let channel = &node.channel;
    for _ in 0..4 {
        write(channel, 0..256, 1024).await;
    }
    let base = wait_until(channel, "a pass runs", |it| it.compacted_offset == 1024).await;
    eventually("the space is back", async || {
        (size(channel).await == base.compacted_bytes).then_some(())
    })
    .await;
    let request = v1::DeleteRecordsRequest {
        topic: TOPIC.into(),
        partitions: vec![v1::PartitionTrim {
            partition: 0,
            records: Some(v1::partition_trim::Records::BeforeOffset(1022)),
        }],
        topic_id: None,
    };
    node.topics().delete_records(request).await.unwrap();
    assert_eq!(offsets(channel).await, [1022, 1023]);
    let trimmed = &describe(channel).await.unwrap()[0];
    assert_eq!(trimmed.compacted_records, 2);
    assert!(trimmed.compacted_bytes < base.compacted_bytes);
    compact(channel).await;
    assert!(size(channel).await < 3000);
}

#[tokio::test]
async fn the_size_limit_counts_only_survivors_also_after_compaction_is_off() {
    let node = start(indexed()).await;
    let channel = &node.channel;
    for _ in 0..3 {
        write(channel, 0..160, 1024).await;
    }
    compact(channel).await;
    write(channel, 160..200, 1024).await;
    let limited = TopicConfig {
        compact: Some(false),
        retention_ms: Some(3_600_000),
        retention_bytes: Some(100 << 10),
        ..Default::default()
    };
    alter(channel, limited).await.unwrap();
    wait_until(channel, "retention trims", |it| it.log_start_offset > 0).await;
    // A carry has 16 records.
    assert_eq!(read(channel).await.len(), 4 * 16 + 40);
}

#[tokio::test]
async fn the_records_of_one_carry_expire_each_at_its_own_time() {
    let node = start(TopicConfig {
        retention_ms: Some(1500),
        ..compacted()
    })
    .await;
    let channel = &node.channel;
    write(channel, 0..2, 8).await;
    // The two batches must differ in age.
    tokio::time::sleep(Duration::from_millis(750)).await;
    write(channel, 1..3, 8).await;
    compact(channel).await;
    wait_until(channel, "the old key expires", |it| it.log_start_offset > 0).await;
    assert_eq!(offsets(channel).await, [2, 3]);
    eventually("the base is freed", async || {
        (size(channel).await == 0).then_some(())
    })
    .await;
}
