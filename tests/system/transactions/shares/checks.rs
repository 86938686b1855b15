//! The checks of a produce come before the decision, and none comes after it.

use kelda_server::config::Config;
use support::record;

use super::*;

#[tokio::test]
async fn an_append_that_a_schema_or_a_table_refuses_is_named_and_stops_the_others() {
    let (node, directory) = (TestNode::ephemeral().await, tempfile::tempdir().unwrap());
    let schema = r#"syntax = "proto3"; message Order { string id = 1; }"#;
    std::fs::write(directory.path().join("order.proto"), schema).unwrap();
    kelda(
        &node,
        directory.path(),
        "topic create orders --partitions 1 --proto order.proto --message Order",
    )
    .await;
    create_table(&node.channel, 2).await;
    let json = |value| v1::TransactAppend {
        json_values: true,
        ..append("orders", 0, &[value])
    };
    let good = || json(r#"{"id": "a"}"#);
    let elsewhere = 1 - kelda_proto::partitioner::partition_for_key(b"a", 2).cast_signed();
    let mut expired = write("a", "v");
    expired.records[0].ttl_ms = Some(0);
    for (bad, reason) in [
        (json(r#"{"id": []}"#), ErrorReason::InvalidRecord),
        (append(TABLE, 0, &["no key"]), ErrorReason::KeyRequired),
        (
            v1::TransactAppend {
                partition: Some(elsewhere),
                ..write("a", "v")
            },
            ErrorReason::WrongPartition,
        ),
        (expired, ErrorReason::InvalidField),
    ] {
        let result = transact(&node.channel, appending([good(), bad])).await;
        assert_eq!(refused(result, reason)["item"], "appends[1]");
    }
    transact(&node.channel, appending([good()])).await.unwrap();
    assert_eq!(node.values("orders", 0, 0).await, ["\n\u{1}a"]);
}

#[tokio::test]
async fn a_full_disk_refuses_a_stage_but_takes_a_publish_and_a_drop() {
    let directory = tempfile::tempdir().unwrap();
    let node = TestNode::start(config(Some(directory.path()))).await;
    let log = node.create_topic("log", 1).await;
    let request = |value| appending([append("log", 0, &[value])]);
    transact(&node.channel, request("first")).await.unwrap();
    let (decided, aborted) = (
        Share::new(&log, 1, record("decided"), false),
        Share::new(&log, 2, record("aborted"), true),
    );
    let stage = decided.stage(&node).await.unwrap();
    aborted.stage(&node).await.unwrap();

    let node = node
        .restart(Config {
            free_floor_bytes: 1 << 60,
            ..config(Some(directory.path()))
        })
        .await;
    let result = transact(&node.channel, request("refused")).await;
    assert_eq!(refused(result, ErrorReason::DiskFull)["item"], "appends[0]");
    aborted.discard(&node).await;
    assert_eq!(decided.publish(&node, stage).await, Some(1));
    assert_eq!(node.values("log", 0, 0).await, ["first", "decided"]);
}

#[tokio::test]
async fn the_share_of_a_deleted_topic_ends_and_does_not_reach_the_next_of_its_name() {
    let (node, directory) = (TestNode::ephemeral().await, tempfile::tempdir().unwrap());
    node.create_topic("stays", 1).await;
    let lock = Share::new(&node.create_topic("log", 1).await, 1, record("lock"), true);
    lock.stage(&node).await.unwrap();
    let committing = transact(
        &node.channel,
        appending(["stays", "log"].map(|it| append(it, 0, &["v"]))),
    );
    let replacing = async {
        until_metric(&node, "kelda_transactions_committed_total", 1.0).await;
        kelda(&node, directory.path(), "topic delete log").await;
        node.create_topic("log", 1).await;
    };
    let appends = tokio::join!(committing, replacing).0.unwrap().appends;
    assert_eq!(
        [0, 1].map(|it| appends[it].partitions[0].base_offset),
        [Some(0), None]
    );
    until_metric(&node, "kelda_transactions_torn_total", 1.0).await;
    assert_eq!(node.produce_values("log", &["plain"]).await, 0);
}

#[tokio::test]
async fn open_stages_fill_a_backlog_and_aborted_ones_are_freed_without_any_record() {
    let node = TestNode::start(Config {
        retention_interval: std::time::Duration::from_millis(100),
        ..config(None)
    })
    .await;
    let stage_in = async |name: &str, keeps| {
        let request = v1::CreateTopicRequest {
            name: name.to_owned(),
            partition_count: 1,
            config: Some(v1::TopicConfig {
                retention_bytes: Some(1 << 20),
                keep_until_settled: Some(keeps),
                ..Default::default()
            }),
            ..Default::default()
        };
        let created = node.topics().create_topic(request).await.unwrap();
        let topic = created.into_inner().topic.unwrap();
        let key = v1::LogRecord {
            key: Some("same".into()),
            ..record("old")
        };
        let old = v1::TransactAppend {
            records: vec![key; 2],
            ..append(name, 0, &[])
        };
        transact(&node.channel, appending([old])).await.unwrap();
        let largest = record(&"x".repeat((1 << 20) - 4));
        let share = Share::new(&topic, 1, largest, false);
        share.stage(&node).await.unwrap();
        share
    };
    stage_in("queue", true).await;
    let result = transact(&node.channel, appending([append("queue", 0, &["v"])])).await;
    let message = result.as_ref().unwrap_err().message();
    assert!(message.contains("of open transactions"), "{message}");
    refused(result, ErrorReason::BacklogFull);

    stage_in("log", false).await.discard(&node).await;
    eventually("a pass frees the aborted bytes", async || {
        let request = v1::GetTopicRequest {
            name: "log".to_owned(),
            ..Default::default()
        };
        let topic = node
            .topics()
            .get_topic(request)
            .await
            .ok()?
            .into_inner()
            .topic?;
        topic.partitions[0].size_bytes.filter(|it| *it < 1000)
    })
    .await;
    assert_eq!(node.values("log", 0, 0).await, ["old"; 2]);

    // Records still displace records.
    let large = "y".repeat(600 << 10);
    for _ in 0..2 {
        node.produce_values("log", &[&large]).await;
    }
    eventually("retention deletes the old records", async || {
        let request = v1::ListOffsetsRequest {
            topic: "log".to_owned(),
            ..Default::default()
        };
        let found = node.topics().list_offsets(request).await.ok()?;
        (found.get_ref().offsets[0].log_start_offset == 2).then_some(())
    })
    .await;
}
