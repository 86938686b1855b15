//! Consumer groups.

use futures::{StreamExt as _, stream};
use kelda_proto::v1::{
    GroupMode, RecordFormat, RecordState, SettleAction, backup_service_client::BackupServiceClient,
    group_service_client::GroupServiceClient, restored_batch::Content,
    stats_service_client::StatsServiceClient, subscribe_request::Message, subscribe_response,
};
use support::{
    queue::settle,
    wait::{eventually, soon},
};

use super::*;

fn topics() -> Option<v1::GroupTopics> {
    Some(v1::GroupTopics {
        names: vec![TOPIC.into()],
        prefix: String::new(),
    })
}

fn groups(channel: &Channel) -> GroupServiceClient<Channel> {
    GroupServiceClient::new(channel.clone())
}

async fn describe(channel: &Channel, group: &str) -> (v1::GroupPosition, v1::GroupCounts) {
    let request = v1::DescribeGroupRequest {
        group: group.into(),
    };
    let mut described = groups(channel)
        .describe_group(request)
        .await
        .unwrap()
        .into_inner();
    (
        described.partitions.remove(0).position.unwrap(),
        described.counts.unwrap_or_default(),
    )
}

fn queue(group: &str, mode: GroupMode) -> v1::ReceiveRequest {
    v1::ReceiveRequest {
        group: group.into(),
        topics: topics(),
        mode: mode.into(),
        records_max: 100,
        wait_ms_max: 1000,
        ..Default::default()
    }
}

/// Receives and acks so many records.
async fn drain(channel: &Channel, request: &v1::ReceiveRequest, count: usize) -> Records {
    let mut records = Records::new();
    soon("the queue delivers", async {
        while records.len() < count {
            for lease in groups(channel)
                .receive(request.clone())
                .await
                .unwrap()
                .into_inner()
                .leases
            {
                settle(channel, &request.group, &lease, SettleAction::Ack).await;
                records.extend(unpack(lease.records, Vec::new()));
            }
        }
    })
    .await;
    records.sort_by_key(|it| it.0);
    records
}

/// The records that a new member in the mode LOG gets before an offset.
pub(super) async fn subscribe(
    channel: &Channel,
    group: &str,
    format: RecordFormat,
    end: i64,
) -> Records {
    let hello = v1::SubscribeHello {
        group: group.into(),
        topics: topics(),
        mode: GroupMode::Log.into(),
        format: format.into(),
        ..Default::default()
    };
    let credit = v1::Credit {
        records: 100,
        bytes: 1 << 20,
    };
    let requests = [Message::Hello(hello), Message::Credit(credit)]
        .map(|it| v1::SubscribeRequest { message: Some(it) });
    let requests = stream::iter(requests).chain(stream::pending());
    let mut stream = consume_service(channel)
        .subscribe(requests)
        .await
        .unwrap()
        .into_inner();
    let mut records = Records::new();
    while records.last().is_none_or(|it| it.0 + 1 < end) {
        match soon("an event", stream.message())
            .await
            .unwrap()
            .unwrap()
            .event
            .unwrap()
        {
            subscribe_response::Event::Records(got) => {
                assert!(got.batches.iter().all(|it| it.holes.is_empty()));
                let new = unpack(got.records, got.batches);
                assert_eq!(got.first_offset, new[0].0);
                records.extend(new);
            }
            subscribe_response::Event::Gap(gap) => panic!("{gap:?}"),
            _ => {}
        }
    }
    records
}

async fn commit(channel: &Channel, group: &str, offset: i64) {
    let offsets = vec![v1::GroupOffset {
        topic: TOPIC.into(),
        offset,
        ..Default::default()
    }];
    let request = v1::CommitOffsetsRequest {
        group: group.into(),
        offsets,
    };
    groups(channel).commit_offsets(request).await.unwrap();
}

#[tokio::test]
async fn consumer_groups_of_all_modes_pass_holes_without_a_loss() {
    let (node, kept) = node_with_holes().await;
    let channel = &node.channel;
    for (group, format) in [
        ("plain", RecordFormat::Records),
        ("packed", RecordFormat::Batches),
    ] {
        assert_eq!(subscribe(channel, group, format, 12).await, kept);
    }
    let filtered = v1::ReceiveRequest {
        filter: "true".into(),
        ..queue("filtered", GroupMode::Queue)
    };
    for request in [
        queue("any", GroupMode::Queue),
        queue("keyed", GroupMode::QueueByKey),
        filtered,
    ] {
        assert_eq!(drain(channel, &request, KEPT.len()).await, kept);
        let (position, counts) = describe(channel, &request.group).await;
        assert_eq!(
            (
                position.offset,
                position.lag_records,
                counts.acked,
                counts.skipped
            ),
            (12, 0, 7, 0)
        );
        for (offset, state) in [(4, RecordState::Passed), (6, RecordState::Done)] {
            let request = v1::DescribeRecordRequest {
                group: request.group.clone(),
                topic: TOPIC.into(),
                offset,
                ..Default::default()
            };
            assert_eq!(
                groups(channel)
                    .describe_record(request)
                    .await
                    .unwrap()
                    .into_inner()
                    .state(),
                state
            );
        }
    }
    for group in ["any", "filtered"] {
        assert_eq!(describe(channel, group).await.1.filtered, 0);
    }
}

#[tokio::test]
async fn a_queue_counts_only_records_as_filtered() {
    let (node, _) = node_with_holes().await;
    let request = v1::ReceiveRequest {
        filter: "offset == 3 || offset == 11".into(),
        ..queue("queue", GroupMode::Queue)
    };
    assert_eq!(offsets(&drain(&node.channel, &request, 2).await), [3, 11]);
    assert_eq!(describe(&node.channel, "queue").await.1.filtered, 5);
}

#[tokio::test]
async fn a_trim_of_nothing_but_a_hole_is_no_loss() {
    let (node, kept) = node_with_holes().await;
    let channel = &node.channel;
    let request = v1::CreateGroupRequest {
        group: "queue".into(),
        topics: topics(),
        mode: GroupMode::Queue.into(),
        ..Default::default()
    };
    groups(channel).create_group(request).await.unwrap();
    commit(channel, "log", 0).await;
    for (before, lost) in [(1, 0), (2, 0), (3, 1)] {
        trim(&node, before).await;
        for group in ["queue", "log"] {
            assert_eq!(describe(channel, group).await.1.skipped, lost, "{group}");
        }
    }
    assert_eq!(
        drain(channel, &queue("queue", GroupMode::Queue), 6).await,
        kept[1..]
    );
}

#[tokio::test]
async fn no_hole_counts_as_lost_after_a_trim_or_retention_even_if_compaction_is_off() {
    let mut settings = support::config(None);
    settings.retention_interval = std::time::Duration::from_millis(100);
    let node = TestNode::start(settings).await;
    let channel = &node.channel;
    with_holes(channel).await;
    for (group, mode) in [("queue", GroupMode::Queue), ("unread", GroupMode::Log)] {
        let request = v1::CreateGroupRequest {
            group: group.into(),
            topics: topics(),
            mode: mode.into(),
            ..Default::default()
        };
        groups(channel).create_group(request).await.unwrap();
    }
    commit(channel, "log", 0).await;
    let mut config = v1::TopicConfig {
        compact: Some(false),
        ..Default::default()
    };
    crate::tables::fixtures::alter(channel, config)
        .await
        .unwrap();
    trim(&node, 6).await;
    for group in ["queue", "log", "unread"] {
        assert_eq!(describe(channel, group).await.1.skipped, 2, "{group}");
        let request = v1::DescribeGroupRequest {
            group: group.into(),
        };
        let described = groups(channel).describe_group(request).await.unwrap();
        assert_eq!(described.get_ref().partitions[0].lost_records, 2, "{group}");
    }
    config.retention_ms = Some(1000);
    crate::tables::fixtures::alter(channel, config)
        .await
        .unwrap();
    let lost = async || Some(describe(channel, "log").await.1.skipped).filter(|it| *it >= 7);
    assert_eq!(eventually("retention deletes all", lost).await, 7);
}

#[tokio::test]
async fn the_used_retention_goes_by_bytes_and_not_by_offsets() {
    let node = TestNode::ephemeral().await;
    let config = v1::TopicConfig {
        retention_bytes: Some(100_000),
        ..compacted()
    };
    create(&node.channel, 1, config).await;
    write(&node.channel, &"x".repeat(1000)).await;
    compact(&node.channel).await;
    let large = keyed("y", Some(&"v".repeat(50_000)));
    produce(&node.channel, [large]).await.unwrap();
    trim(&node, 10).await;
    commit(&node.channel, "log", 999).await;
    let series = r#"kelda_group_retention_used_ratio{group="log"}"#;
    let used = eventually("it is measured", || node.metric(series)).await;
    assert!((0.5..0.51).contains(&used), "{used}");
}

#[tokio::test]
async fn lag_counts_records_and_not_holes() {
    let (node, _) = node_with_holes().await;
    let (channel, mut expected) = (&node.channel, Vec::new());
    for (offset, lag) in [(0, 7), (3, 6), (5, 5), (7, 4), (11, 1)] {
        let group = format!("at-{offset}");
        commit(channel, &group, offset).await;
        expected.push((group, lag));
    }
    // It has holes both among the records that it has read, and after them.
    let config = Some(v1::QueueConfig {
        window_records: Some(2),
        ..Default::default()
    });
    let request = v1::ReceiveRequest {
        config,
        ..queue("queue", GroupMode::Queue)
    };
    eventually("a lease", async || {
        groups(channel)
            .receive(request.clone())
            .await
            .unwrap()
            .into_inner()
            .leases
            .pop()
    })
    .await;
    expected.push((request.group, 7));
    let stats = eventually("all are measured", async || {
        let request = v1::GetTopicStatsRequest {
            topics: vec![TOPIC.into()],
            with_history: false,
        };
        let stats = StatsServiceClient::new(channel.clone())
            .get_topic_stats(request)
            .await;
        stats
            .unwrap()
            .into_inner()
            .topics
            .pop()
            .filter(|it| it.groups.len() == expected.len())
    })
    .await;
    assert_eq!(stats.records, 7);
    for (group, lag) in expected {
        let (position, _) = describe(channel, &group).await;
        assert!(
            position.lag_ms.is_some_and(|it| it < 600_000),
            "{position:?}"
        );
        let measured = stats.groups.iter().find(|it| it.group == group).unwrap();
        assert_eq!(
            (position.lag_records, measured.lag_records()),
            (lag, lag),
            "{group}"
        );
    }
}

/// A restore brings this about at will. Otherwise a queue must begin to read in the last moment of a pass.
#[tokio::test]
async fn a_queue_drops_unsettled_records_that_are_compacted_and_delivers_the_others() {
    let (node, kept) = node_with_holes().await;
    let request = FetchRequest {
        format: RecordFormat::Batches.into(),
        sparse_batches: true,
        ..fetch_at(0)
    };
    let base = node.consume().fetch(request).await.unwrap().into_inner();
    let record = |offset| v1::ExportedRecord {
        offset,
        state: RecordState::Ready.into(),
        size_bytes: 6,
        ..Default::default()
    };
    let mut records = Vec::from_iter((0..10).map(record));
    (records[4].attempts, records[7].attempts) = (1, 1);
    records[7].set_state(RecordState::DeadLetter);
    records[7].set_reason(v1::DeadLetterReason::Rejected);
    let partition = v1::ExportedPartition {
        topic: TOPIC.into(),
        topic_id: base.topic_id,
        offset: Some(10),
        records,
        ..Default::default()
    };
    let page = v1::GroupExport {
        group: "queue".into(),
        mode: GroupMode::Queue.into(),
        topics: topics(),
        partitions: vec![partition],
        ..Default::default()
    };
    let node = restored(&node, base, page).await;
    assert_eq!(
        drain(&node.channel, &queue("queue", GroupMode::Queue), 5).await,
        kept[..5]
    );
    eventually("only the two that were tried count as lost", async || {
        let (position, counts) = describe(&node.channel, "queue").await;
        ((position.lag_records, counts.skipped) == (0, 2)).then_some(())
    })
    .await;
}

async fn restored(original: &TestNode, base: v1::FetchResponse, page: v1::GroupExport) -> TestNode {
    let request = v1::GetTopicRequest {
        name: TOPIC.into(),
        topic_id: None,
    };
    let source = original
        .topics()
        .get_topic(request)
        .await
        .unwrap()
        .into_inner()
        .topic;
    let (node, restore_id) = (TestNode::ephemeral().await, 1);
    let mut service = BackupServiceClient::new(node.channel.clone());
    let request = v1::BeginRestoreRequest {
        name: TOPIC.into(),
        restore_id,
        source,
        ..Default::default()
    };
    let topic_id = service
        .begin_restore(request)
        .await
        .unwrap()
        .into_inner()
        .topic
        .unwrap()
        .id;
    let batches = base
        .batches
        .into_iter()
        .map(|it| v1::RestoredBatch {
            content: Some(Content::Stored(it)),
        })
        .collect();
    let request = v1::RestoreRecordsRequest {
        topic: TOPIC.into(),
        topic_id,
        batches,
        ..Default::default()
    };
    service.restore_records(request).await.unwrap();
    let request = v1::ImportGroupRequest {
        page: Some(page),
        restore_id,
        ..Default::default()
    };
    service.import_group(request).await.unwrap();
    let request = v1::FinishRestoreRequest {
        topic: TOPIC.into(),
        topic_id,
        end_offsets: vec![base.next_offset],
    };
    service.finish_restore(request).await.unwrap();
    node
}
