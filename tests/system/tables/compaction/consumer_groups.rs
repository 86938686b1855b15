//! The records that a pass leaves for consumer groups.

use kelda_proto::v1::{
    self, CompactionHold, TopicConfig, group_service_client::GroupServiceClient,
};
use support::{TestNode, queue::settle, wait::eventually};
use tonic::transport::Channel;

use super::{begin_pass, offsets, read, wait_until, write};
use crate::tables::fixtures::{TOPIC, alter, compact, compacted, create, indexed, keyed, produce};

const GROUP: &str = "workers";

async fn lease(channel: &Channel) -> v1::GroupRecords {
    let request = v1::ReceiveRequest {
        group: GROUP.into(),
        topics: Some(v1::GroupTopics {
            names: vec![TOPIC.into()],
            prefix: String::new(),
        }),
        ..Default::default()
    };
    eventually("a record is leased", async || {
        let mut service = GroupServiceClient::new(channel.clone());
        service
            .receive(request.clone())
            .await
            .expect("the node answers")
            .into_inner()
            .leases
            .pop()
    })
    .await
}

async fn commit(channel: &Channel, offset: i64) {
    let request = v1::CommitOffsetsRequest {
        group: GROUP.into(),
        offsets: vec![v1::GroupOffset {
            topic: TOPIC.into(),
            offset,
            ..Default::default()
        }],
    };
    GroupServiceClient::new(channel.clone())
        .commit_offsets(request)
        .await
        .expect("the node answers");
}

#[tokio::test]
async fn a_pass_stops_at_a_leased_and_at_a_scheduled_record() {
    let node = TestNode::ephemeral().await;
    let channel = &node.channel;
    create(channel, 1, compacted()).await;
    write(channel, 0..1, 8).await;
    write(channel, 0..1, 8).await;
    let scheduled = v1::LogRecord {
        deliver_at_ms: Some(
            read(channel).await[0]
                .record
                .as_ref()
                .unwrap()
                .timestamp_ms()
                + 3_600_000,
        ),
        ..keyed("0", Some("later"))
    };
    produce(channel, [scheduled]).await.unwrap();
    write(channel, 0..1, 8).await;
    for unsettled in 0..3 {
        let leased = lease(channel).await;
        assert_eq!(compact(channel).await[0].compacted_offset, unsettled);
        settle(channel, GROUP, &leased, v1::SettleAction::Ack).await;
    }
    assert_eq!(
        compact(channel).await[0].hold(),
        CompactionHold::ConsumerGroup
    );
    assert_eq!(offsets(channel).await, [1, 2, 3]);
}

#[tokio::test]
async fn a_queue_that_begins_during_a_pass_keeps_its_records() {
    let mut config = support::config(None);
    config.compaction_bytes_per_second = 1 << 20;
    let node = TestNode::start(config).await;
    let channel = &node.channel;
    create(channel, 1, indexed()).await;
    // The first consumer group of a cluster takes long to create.
    node.create_topic("orders", 1).await;
    support::queue::commit(channel, "other", &[0])
        .await
        .unwrap();
    write(channel, 0..1, 8).await;
    write(channel, 0..512, 1024).await;
    begin_pass(channel).await;
    lease(channel).await;
    let held = wait_until(channel, "the pass stops", |it| !it.compacting).await;
    assert_eq!(
        (held.hold(), held.compacted_offset),
        (CompactionHold::ConsumerGroup, 0)
    );
}

#[tokio::test]
async fn tombstones_wait_for_a_log_group_but_not_for_ever() {
    let node = TestNode::ephemeral().await;
    let channel = &node.channel;
    create(
        channel,
        1,
        TopicConfig {
            tombstone_retention_ms: Some(0),
            ..compacted()
        },
    )
    .await;
    commit(channel, 0).await;
    write(channel, 0..2, 8).await;
    produce(
        channel,
        [keyed("0", None), keyed("1", None), keyed("2", Some("x"))],
    )
    .await
    .unwrap();
    compact(channel).await;
    assert_eq!(
        compact(channel).await[0].hold(),
        CompactionHold::ConsumerGroup
    );
    assert_eq!(offsets(channel).await, [2, 3, 4]);
    commit(channel, 3).await;
    assert_eq!(compact(channel).await[0].tombstone_horizon, 3);
    alter(
        channel,
        TopicConfig {
            compact_within_ms: Some(1),
            ..compacted()
        },
    )
    .await
    .unwrap();
    wait_until(channel, "the wait ends", |it| it.tombstone_horizon == 4).await;
}

#[tokio::test]
async fn the_preview_of_a_trim_counts_no_holes() {
    let node = TestNode::ephemeral().await;
    let channel = &node.channel;
    create(channel, 1, compacted()).await;
    write(channel, 0..10, 8).await;
    commit(channel, 1).await;
    write(channel, 3..10, 8).await;
    compact(channel).await;
    let request = v1::PreviewTrimRequest {
        topic: TOPIC.into(),
        partitions: vec![v1::PartitionTrimPreview {
            partition: 0,
            records: Some(v1::partition_trim_preview::Records::BeforeOffset(8)),
        }],
        topic_id: None,
    };
    let preview = GroupServiceClient::new(channel.clone())
        .preview_trim(request)
        .await;
    assert_eq!(preview.unwrap().into_inner().losses[0].records, 2);
}
