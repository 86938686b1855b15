//! When passes run on one node, and what they leave.

use std::time::{Duration, Instant};

use kelda_proto::v1::{CompactionHold, TopicConfig};
use kelda_server::config::Config;
use support::{TestNode, config, record, wait::eventually};

use super::{begin_pass, offsets, read, size, wait_until, write};
use crate::tables::fixtures::{
    alter, compact, compacted, create, describe, indexed, keyed, produce,
};

/// <https://github.com/apache/kafka/pull/1725>
#[tokio::test]
async fn kafka_1725_ten_times_more_keys_than_the_budget_take_one_pass() {
    const BUDGET: usize = 32 << 10;
    const KEYS: i64 = 10 * BUDGET as i64 / 16;
    let node = TestNode::start(Config {
        compaction_bytes: BUDGET,
        ..config(None)
    })
    .await;
    let channel = &node.channel;
    create(channel, 1, TopicConfig::default()).await;
    write(channel, 0..KEYS, 8).await;
    write(channel, 0..KEYS, 8).await;
    let (before, bytes) = (read(channel).await, size(channel).await);
    alter(channel, compacted()).await.unwrap();
    assert_eq!(compact(channel).await[0].compacted_records, KEYS);
    assert!(read(channel).await == before[KEYS as usize..]);
    assert_eq!(
        node.metric("kelda_compaction_passes_total").await,
        Some(1.0)
    );
    let read_bytes = node.metric("kelda_compaction_read_bytes_total").await;
    assert!(
        read_bytes > Some(10.0 * bytes as f64),
        "it took many rounds"
    );
}

#[tokio::test]
async fn old_records_without_a_key_stay_and_young_ones_wait() {
    let node = TestNode::ephemeral().await;
    let channel = &node.channel;
    create(channel, 1, TopicConfig::default()).await;
    let records = [
        record("a"),
        keyed("", Some("1")),
        Default::default(),
        keyed("", Some("2")),
    ];
    produce(channel, records).await.unwrap();
    for (after_ms, hold, left) in [
        (3_600_000, CompactionHold::Age, &[0, 1, 2, 3][..]),
        (0, CompactionHold::Unspecified, &[0, 2, 3]),
    ] {
        let config = TopicConfig {
            compact_after_ms: Some(after_ms),
            ..compacted()
        };
        alter(channel, config).await.unwrap();
        assert_eq!(compact(channel).await[0].hold(), hold);
        assert_eq!(offsets(channel).await, left);
    }
}

#[tokio::test]
async fn an_idle_topic_drops_its_tombstones_and_falls_quiet_with_the_last_one() {
    let node = TestNode::ephemeral().await;
    let channel = &node.channel;
    let config = TopicConfig {
        tombstone_retention_ms: Some(1),
        compact_within_ms: Some(1),
        ..compacted()
    };
    create(channel, 1, config).await;
    let records = [keyed("a", Some("1")), keyed("a", None), keyed("b", None)];
    produce(channel, records).await.unwrap();
    // That takes five rounds in which nothing touches its Raft group.
    eventually("the partition is quiet", async || {
        node.metric("kelda_quiesced_partitions")
            .await
            .filter(|it| *it == 1.0)
    })
    .await;
    assert_eq!(
        node.metric("kelda_compaction_passes_total").await,
        Some(2.0)
    );
    assert_eq!(offsets(channel).await, [2]);
}

#[tokio::test]
async fn a_pass_keeps_its_rate_and_rests_while_compaction_is_off() {
    let node = TestNode::start(Config {
        compaction_bytes_per_second: 1 << 20,
        ..config(None)
    })
    .await;
    let channel = &node.channel;
    create(channel, 1, indexed()).await;
    for batch in 0..16 {
        write(channel, batch * 32..(batch + 1) * 32, 1024).await;
    }
    let started = Instant::now();
    begin_pass(channel).await;
    assert!(started.elapsed() > Duration::from_millis(700));
    let off = TopicConfig {
        compact: Some(false),
        ..Default::default()
    };
    alter(channel, off).await.unwrap();
    let stopped = wait_until(channel, "the pass stops", |it| !it.compacting).await;
    assert_eq!(stopped.compacted_offset, 0);
    alter(channel, compacted()).await.unwrap();
    wait_until(channel, "the pass ends", |it| it.compacted_records == 512).await;
}

#[tokio::test]
async fn a_pass_that_falls_behind_a_producer_exceeds_its_rate() {
    let node = TestNode::start(Config {
        compaction_bytes_per_second: 1024,
        ..config(None)
    })
    .await;
    let channel = &node.channel;
    create(channel, 1, compacted()).await;
    let value = "v".repeat(512 << 10);
    // At its rate, the pass would take half an hour.
    eventually("a pass ends", async || {
        produce(channel, [keyed("a", Some(&value))]).await.unwrap();
        (describe(channel).await.unwrap()[0].compacted_offset > 0).then_some(())
    })
    .await;
}

#[tokio::test]
async fn a_disk_below_half_of_its_floor_holds_the_pass() {
    let directory = tempfile::tempdir().unwrap();
    let config = config(Some(directory.path()));
    let node = TestNode::start(config.clone()).await;
    create(&node.channel, 1, compacted()).await;
    write(&node.channel, 0..2, 8).await;
    let node = node
        .restart(Config {
            free_floor_bytes: 1 << 60,
            ..config
        })
        .await;
    assert_eq!(offsets(&node.channel).await, [0, 1]);
    assert_eq!(compact(&node.channel).await[0].hold(), CompactionHold::Disk);
}
