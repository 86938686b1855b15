//! Metrics of consumer groups.

use std::{net::SocketAddr, time::Instant};

use futures::{StreamExt as _, stream};
use kelda_proto::{
    GROUPS_TOPIC,
    partitioner::partition_for_key,
    v1::{
        self,
        SettleAction::{Ack, Nack, Reject},
        group_service_client::GroupServiceClient,
        subscribe_request::Message,
    },
};
use kelda_server::config::Config;

use super::{SOME_SECONDS, of_group, produce, shows, within};
use support::{
    TestNode,
    cluster::{Cluster, operator::transfer},
    config, connect,
    pages::metric,
    queue::{commit, receive, settle, topics},
    record,
    wait::eventually,
};

async fn lacks(node: SocketAddr, series: &str) {
    let look = async || metric(node, series).await.is_none().then_some(());
    eventually(&format!("{series} is gone"), look).await;
}

#[tokio::test]
async fn a_queue_shows_what_became_of_each_record_and_that_its_breaker_has_tripped() {
    let node = TestNode::ephemeral().await;
    let (at, channel) = (node.node.address(), &node.channel);
    node.create_topic("orders", 1).await;
    let expiring = v1::LogRecord {
        ttl_ms: Some(1),
        ..record("x")
    };
    produce(channel, vec![expiring; 4]).await.expect("produced");
    // They have expired when another consumer group has seen them wait.
    commit(channel, "readers", &[0]).await.expect("committed");
    within(at, &of_group("lag_seconds", "readers"), 0.002..).await;
    node.produce_values("orders", &["x"; 4]).await;
    for action in [Ack, Ack, Ack, Nack, Nack, Reject] {
        settle(
            channel,
            "workers",
            &receive(channel, "workers").await,
            action,
        )
        .await;
    }
    shows(at, &of_group("dead_letters_total", "workers"), 1.0).await;
    node.produce_values("orders", &["x"; 11]).await;
    let trim = v1::DeleteRecordsRequest {
        topic: "orders".to_owned(),
        partitions: vec![v1::PartitionTrim::before(0, 13)],
        topic_id: None,
    };
    node.topics().delete_records(trim).await.expect("trimmed");
    node.produce_values("orders", &["x"]).await;
    for (what, value) in [
        ("lag_records", 7.0),
        ("skipped_records_total", 5.0),
        ("expired_records_total", 4.0),
        ("acked_records_total", 3.0),
        ("redeliveries_total", 2.0),
        ("members", 0.0),
    ] {
        shows(at, &of_group(what, "workers"), value).await;
    }
    shows(
        at,
        r#"kelda_group_paused{group="workers",reason="breaker"}"#,
        1.0,
    )
    .await;
    shows(
        at,
        r#"kelda_group_paused{group="workers",reason="operator"}"#,
        0.0,
    )
    .await;
    shows(at, "kelda_settle_duration_seconds_count", 6.0).await;
    shows(at, "kelda_offset_commit_duration_seconds_count", 1.0).await;
    within(at, "kelda_settle_duration_seconds_sum", SOME_SECONDS).await;
}

#[tokio::test]
async fn consumer_groups_beyond_the_bound_share_counters_until_a_named_one_is_deleted() {
    let node = TestNode::start(Config {
        metrics_groups_max: 1,
        ..config(None)
    })
    .await;
    let at = node.node.address();
    node.create_topic("orders", 1).await;
    commit(&node.channel, "first", &[0])
        .await
        .expect("committed");
    let hello = v1::SubscribeHello {
        group: "second".to_owned(),
        topics: topics(),
        session_timeout_ms: 600_000,
        ..Default::default()
    };
    let hello = v1::SubscribeRequest {
        message: Some(Message::Hello(hello)),
    };
    let _member = node
        .consume()
        .subscribe(stream::iter([hello]).chain(stream::pending()))
        .await
        .expect("subscribed");
    shows(at, &of_group("rebalances_total", "(other)"), 1.0).await;
    shows(at, &of_group("members", "first"), 0.0).await;
    lacks(at, &of_group("members", "second")).await;

    let request = v1::DeleteGroupRequest {
        group: "first".to_owned(),
    };
    GroupServiceClient::new(node.channel.clone())
        .delete_group(request)
        .await
        .expect("deleted");
    shows(at, &of_group("members", "second"), 1.0).await;
    lacks(at, &of_group("members", "first")).await;
    lacks(at, &of_group("rebalances_total", "first")).await;
}

#[tokio::test]
async fn after_a_restart_the_lag_of_a_consumer_group_that_nobody_calls_is_shown_without_a_write() {
    let directory = tempfile::tempdir().expect("a directory");
    let node = TestNode::start(config(Some(directory.path()))).await;
    node.create_topic("orders", 2).await;
    let before = Instant::now();
    node.produce_at("orders", 0, &[1; 3]).await;
    node.produce_at("orders", 1, &[1; 7]).await;
    commit(&node.channel, "readers", &[1, 2])
        .await
        .expect("committed");
    let node = node.restart(config(Some(directory.path()))).await;
    let (at, seconds) = (node.node.address(), of_group("lag_seconds", "readers"));
    shows(at, &of_group("lag_records", "readers"), 7.0).await;
    // Each coordinator writes once when it takes office.
    for partition in 0..16 {
        let bytes = if partition == partition_for_key(b"readers", 16) {
            50.0..1000.0
        } else {
            0.0..1.0
        };
        within(
            at,
            &format!(r#"kelda_coordinator_used_bytes{{partition="{partition}"}}"#),
            bytes,
        )
        .await;
    }
    shows(at, "kelda_coordinator_limit_bytes", f64::from(28 << 20)).await;
    let entries = node.metric("kelda_storage_commit_entries_total").await;
    let waited = within(at, &seconds, SOME_SECONDS).await;
    let waited = within(at, &seconds, waited + 1.0..).await;
    assert!(waited <= before.elapsed().as_secs_f64() + 0.1, "{waited}");
    assert_eq!(
        node.metric("kelda_storage_commit_entries_total").await,
        entries
    );
}

#[tokio::test]
async fn the_series_of_a_consumer_group_move_with_its_coordinator() {
    let cluster = Cluster::start(3).await;
    let (at, ids) = (cluster.addresses(), cluster.ids().await);
    cluster.create_topic("orders", 1, 3).await;
    let channel = connect(at[0]).await;
    eventually("produced", async || {
        produce(&channel, vec![record("x")]).await.ok()
    })
    .await;
    let mut names = (0..1000).map(|it| format!("readers-{it}"));
    let name = names
        .find(|it| partition_for_key(it.as_bytes(), 16) == 0)
        .expect("a name");
    eventually("committed", async || {
        commit(&channel, &name, &[0]).await.ok()
    })
    .await;
    let series = of_group("lag_records", &name);
    for coordinator in [0, 1] {
        eventually("only the coordinator shows the lag", async || {
            // Each time, since the balancer may move it back.
            transfer(&cluster, 0, GROUPS_TOPIC, ids[coordinator])
                .await
                .ok()?;
            let mut showing = Vec::new();
            for node in &at {
                showing.extend(metric(*node, &series).await.map(|lag| (*node, lag >= 1.0)));
            }
            (showing == [(at[coordinator], true)]).then_some(())
        })
        .await;
    }
}
