//! The passes that free refused writes, beside compaction and backups.

use kelda_proto::v1::{CompactionHold, backup_service_client::BackupServiceClient};

use super::*;
use crate::tables::fixtures::{self as tables, keyed};

async fn start(settings: v1::TopicConfig) -> (TestNode, v1::Topic) {
    let node = TestNode::ephemeral().await;
    let topic = tables::create(&node.channel, 1, settings).await;
    for value in ["old", "new"] {
        put(&node, "key", value).await;
    }
    (node, topic)
}

async fn put(node: &TestNode, key: &str, value: &str) {
    let records = [keyed(key, Some(value))];
    tables::produce(&node.channel, records).await.unwrap();
}

/// Aborts enough bytes for a pass.
async fn refuse(node: &TestNode, topic: &v1::Topic, round: u64) {
    for number in 2 * round..2 * round + 2 {
        let record = keyed("refused", Some(&"x".repeat(600 << 10)));
        let share = Share::new(topic, number, record, false);
        share.stage(node).await.unwrap();
        share.discard(node).await;
    }
}

async fn wait_for(
    node: &TestNode,
    holds: impl Fn(&v1::TablePartition) -> bool,
) -> v1::TablePartition {
    eventually("the table is as expected", async || {
        let found = tables::describe(&node.channel).await.ok()?.pop();
        found.filter(&holds)
    })
    .await
}

#[tokio::test]
async fn steady_refusals_keep_no_old_value_beyond_compact_after() {
    let (node, topic) = start(v1::TopicConfig {
        compact_after_ms: Some(4000),
        ..tables::compacted()
    })
    .await;
    for round in 1..30 {
        put(&node, &round.to_string(), "young").await;
        refuse(&node, &topic, round).await;
        let found = wait_for(&node, |it| it.compacted_offset == it.end_offset).await;
        if found.compacted_records < found.end_offset {
            return;
        }
    }
    panic!("the old value has stayed");
}

#[tokio::test]
async fn the_pass_that_frees_refused_writes_waits_for_a_cut() {
    let (node, topic) = start(v1::TopicConfig {
        key_index: Some(true),
        ..Default::default()
    })
    .await;
    node.create_topic("other", 1).await;
    let first = appending([append("other", 0, &["v"])]);
    transact(&node.channel, first).await.unwrap();
    let service = || BackupServiceClient::new(node.channel.clone());
    let take = async || service().take_cut(v1::TakeCutRequest::default()).await.ok();
    let cut_id = eventually("a cut", take).await.into_inner().cut_id;
    put(&node, "key", "later").await;
    refuse(&node, &topic, 1).await;
    let held = wait_for(&node, |it| it.hold() == CompactionHold::ConsumerGroup).await;
    assert_eq!(held.compacted_offset, 0);

    let nothing = v1::HoldCutRequest {
        cut_id,
        ..Default::default()
    };
    service().hold_cut(nothing).await.unwrap();
    wait_for(&node, |it| it.compacted_records == 3).await;
}
