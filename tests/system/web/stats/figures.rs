//! `StatsService` on one node.

use kelda_proto::v1::{self, partition_trim::Records};
use support::{TestNode, pages, queue, refusals::assert_invalid_fields};

use super::{cluster_when, group_stats, service, topic_stats};

#[tokio::test]
async fn counters_and_sizes_agree_with_the_other_calls() {
    let node = TestNode::ephemeral().await;
    let id = node.create_topic("orders", 2).await.id;
    node.create_topic("empty", 1).await;
    node.produce_values("orders", &["a", "b", "c"]).await;
    node.produce_at("orders", 1, &[1, 2]).await;
    node.values("orders", 0, 0).await;
    let stats = cluster_when(&node.channel, |_| true).await;
    assert_eq!(
        (stats.topic_count, stats.partition_count, stats.group_count),
        (2, 3, 0)
    );
    assert!(!stats.groups_incomplete && stats.missing_node_ids.is_empty());
    let own = &stats.nodes[0];
    assert_eq!(
        (own.node_id, own.produced_records, own.consumed_records),
        (1, 5, 3)
    );
    assert_eq!(
        own.produce_latency.iter().map(|it| it.count).sum::<i64>(),
        2
    );
    assert!(own.start_time_ms > 0 && own.storage.unwrap().writable);
    for (name, bytes) in [
        ("kelda_produce_bytes_total", own.produced_bytes),
        ("kelda_fetch_bytes_total", own.consumed_bytes),
    ] {
        assert_eq!(
            pages::metric(node.node.address(), name).await,
            Some(bytes as f64)
        );
    }
    cluster_when(&node.channel, |it| it.nodes[0].uptime_ms > own.uptime_ms).await;

    // Within a batch, so that no bytes go.
    let trim = v1::DeleteRecordsRequest {
        topic: "orders".to_owned(),
        partitions: vec![v1::PartitionTrim {
            partition: 0,
            records: Some(Records::BeforeOffset(1)),
        }],
        topic_id: None,
    };
    node.topics().delete_records(trim).await.unwrap();
    let found = topic_stats(&node.channel, &["orders", "gone", "", "empty", "orders"])
        .await
        .topics;
    let expected = v1::TopicStats {
        topic: "orders".to_owned(),
        topic_id: id,
        records: 4,
        size_bytes: own.produced_bytes,
        produced_records: 5,
        produced_bytes: own.produced_bytes,
        ..Default::default()
    };
    assert_eq!(found[0].topic, "empty");
    assert_eq!(found[1..], [expected]);
}

#[tokio::test]
async fn a_request_names_at_most_100_topics_or_1000_consumer_groups() {
    let node = TestNode::ephemeral().await;
    topic_stats(&node.channel, &["a"; 100]).await;
    group_stats(&node.channel, &vec!["a"; 1000]).await;
    let (topics, groups) = (vec![String::new(); 101], vec![String::new(); 1001]);
    let refused = service(&node.channel)
        .get_topic_stats(v1::GetTopicStatsRequest {
            topics,
            with_history: false,
        })
        .await;
    assert_invalid_fields(&refused.unwrap_err(), &["topics"]);
    let refused = service(&node.channel)
        .get_group_stats(v1::GetGroupStatsRequest {
            groups,
            with_history: false,
        })
        .await;
    assert_invalid_fields(&refused.unwrap_err(), &["groups"]);
}

#[tokio::test]
async fn lag_and_dead_letters_are_summed_and_follow_the_log() {
    let node = TestNode::ephemeral().await;
    let channel = &node.channel;
    node.create_topic("orders", 2).await;
    node.produce_values("orders", &["x"; 30]).await;
    for lag in 0..=20 {
        queue::commit(channel, &format!("log{lag}"), &[30 - lag])
            .await
            .unwrap();
    }
    let lease = queue::receive(channel, "mail").await;
    queue::settle(channel, "mail", &lease, v1::SettleAction::Reject).await;
    let totals = |it: &v1::GetClusterStatsResponse| {
        (
            it.group_count,
            it.lag_records,
            it.dead_letters,
            it.groups_incomplete,
        )
    };
    cluster_when(channel, |it| totals(it) == (22, 210 + 29, 1, false)).await;
    node.produce_at("orders", 1, &[1]).await;
    cluster_when(channel, |it| totals(it) == (22, 231 + 30, 1, false)).await;

    let found = group_stats(channel, &["mail", "gone", "log3"]).await.groups;
    let found = found
        .iter()
        .map(|it| (&*it.group, it.lag_records, it.dead_letters, it.paused));
    assert_eq!(
        Vec::from_iter(found),
        [
            ("log3", Some(4), Some(0), false),
            ("mail", Some(30), Some(1), true)
        ]
    );
    let found = topic_stats(channel, &["__groups", "mail.dlq", "orders"])
        .await
        .topics;
    assert_eq!(
        Vec::from_iter(found.iter().map(|it| it.group_count)),
        [0, 22]
    );
    let lags = Vec::from_iter(
        found[1]
            .groups
            .iter()
            .map(|it| (&*it.group, it.lag_records())),
    );
    assert_eq!(lags[..2], [("mail", 30), ("log20", 21)]);
    assert_eq!(lags[19..], [("log2", 3)]);
}
