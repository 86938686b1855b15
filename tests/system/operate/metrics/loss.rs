//! Metrics of work that is lost, at risk, or repeated.

use std::time::{Duration, Instant};

use kelda_proto::v1::{
    self,
    SettleAction::{Ack, Nack, Reject, Release},
    group_service_client::GroupServiceClient,
    reset_offsets_request::Target,
    start_position::Position,
};
use kelda_server::{config::Config, telemetry::clock::now_ms};

use super::{RECORD_BYTES, of_group, produce, shows, within};
use support::{
    TestNode, config,
    queue::{commit, settle, topics},
    record,
    wait::eventually,
};

const HOUR_MS: i32 = 3_600_000;

/// Lets the topic keep so many records of one byte, for so long.
async fn retain(node: &TestNode, records: Option<i64>, ms: Option<i32>) {
    let request = v1::UpdateTopicRequest {
        name: "orders".to_owned(),
        config: Some(v1::TopicConfig {
            retention_bytes: Some(records.map_or(-1, |it| it * RECORD_BYTES as i64)),
            retention_ms: Some(ms.unwrap_or(-1).into()),
            ..Default::default()
        }),
        ..Default::default()
    };
    node.topics().update_topic(request).await.expect("updated");
}

/// Leases one record of the queue `workers`, whose retries come at once.
async fn lease(node: &TestNode) -> v1::GroupRecords {
    let request = v1::ReceiveRequest {
        group: "workers".to_owned(),
        topics: topics(),
        config: Some(v1::QueueConfig {
            lease_ms: Some(HOUR_MS),
            retry_delay_ms: Some(0),
            ..Default::default()
        }),
        ..Default::default()
    };
    eventually("a record is leased", async || {
        let received = groups(node).receive(request.clone()).await;
        received.expect("received").into_inner().leases.pop()
    })
    .await
}

async fn work(node: &TestNode, actions: &[v1::SettleAction]) {
    for action in actions {
        settle(&node.channel, "workers", &lease(node).await, *action).await;
    }
}

/// Puts the first dead letters back into the queue.
async fn retry(node: &TestNode, count: i64) {
    let request = v1::RetryDeadLettersRequest {
        group: "workers".to_owned(),
        end_offset: Some(count),
        ..Default::default()
    };
    let retried = groups(node).retry_dead_letters(request).await;
    assert_eq!(retried.expect("retried").get_ref().retried_count, count);
}

fn groups(node: &TestNode) -> GroupServiceClient<tonic::transport::Channel> {
    GroupServiceClient::new(node.channel.clone())
}

async fn shows_all(node: &TestNode, group: &str, values: &[(&str, f64)]) {
    for (what, value) in values {
        let rounded = value - 1e-9..value + 1e-9;
        within(node.node.address(), &of_group(what, group), rounded).await;
    }
}

#[tokio::test]
async fn a_log_group_without_members_shows_that_retention_nears_and_overtakes_it() {
    let node = TestNode::start(Config {
        retention_interval: Duration::from_millis(50),
        ..config(None)
    })
    .await;
    node.create_topic("orders", 1).await;
    retain(&node, Some(20), None).await;
    for _ in 0..10 {
        node.produce_values("orders", &["x"]).await;
    }
    for (group, offset) in [("slow", 2), ("fast", 10)] {
        commit(&node.channel, group, &[offset])
            .await
            .expect("committed");
    }
    let (used, lost) = ("retention_used_ratio", "skipped_records_total");
    shows_all(&node, "slow", &[(used, 0.4), (lost, 0.0)]).await;

    retain(&node, Some(3), None).await;
    let overtaken = [("lag_records", 3.0), (used, 1.0), (lost, 5.0)];
    shows_all(&node, "slow", &overtaken).await;
    shows_all(&node, "fast", &[(used, 0.0), (lost, 0.0)]).await;

    let position = Some(Position::Offset(9));
    let reset = v1::ResetOffsetsRequest {
        group: "slow".to_owned(),
        target: Some(Target::Position(v1::StartPosition { position })),
        ..Default::default()
    };
    groups(&node).reset_offsets(reset).await.expect("reset");
    let moved = [("dropped_records_total", 2.0), (lost, 5.0)];
    shows_all(&node, "slow", &moved).await;
}

#[tokio::test]
async fn the_used_retention_grows_with_the_age_of_the_oldest_record() {
    let node = TestNode::ephemeral().await;
    node.create_topic("orders", 1).await;
    retain(&node, None, Some(HOUR_MS)).await;
    let before = Instant::now();
    node.produce_values("orders", &["x"]).await;
    commit(&node.channel, "slow", &[0])
        .await
        .expect("committed");
    let series = of_group("retention_used_ratio", "slow");
    let used = within(node.node.address(), &series, 1.0 / 3600.0..).await;
    assert!(
        used * 3600.0 <= before.elapsed().as_secs_f64() + 0.1,
        "{used}"
    );
}

#[tokio::test]
async fn after_a_restart_an_idle_queue_shows_its_lag_its_dead_letters_and_its_losses() {
    let directory = tempfile::tempdir().expect("a directory");
    let node = TestNode::start(config(Some(directory.path()))).await;
    node.create_topic("orders", 1).await;
    let mut records = vec![record("x"); 9];
    records[8].deliver_at_ms = Some(now_ms() + i64::from(HOUR_MS));
    produce(&node.channel, records).await.expect("produced");
    work(&node, &[Reject, Reject, Reject, Ack]).await;
    shows_all(&node, "workers", &[("dead_letters_total", 3.0)]).await;
    retry(&node, 1).await;

    let node = node.restart(config(Some(directory.path()))).await;
    // The retried record counts as lag, and the scheduled one does not.
    let idle = [("lag_records", 5.0), ("waiting_dead_letters", 2.0)];
    shows_all(&node, "workers", &idle).await;

    let trim = v1::DeleteRecordsRequest {
        topic: "orders".to_owned(),
        partitions: vec![v1::PartitionTrim::before(0, 7)],
        topic_id: None,
    };
    node.topics().delete_records(trim).await.expect("trimmed");
    let purge = v1::PurgeDeadLettersRequest {
        group: "workers".to_owned(),
        ..Default::default()
    };
    groups(&node)
        .purge_dead_letters(purge)
        .await
        .expect("purged");
    // Neither takes the retried record away.
    let left = [
        ("waiting_dead_letters", 0.0),
        ("lag_records", 2.0),
        ("skipped_records_total", 3.0),
    ];
    shows_all(&node, "workers", &left).await;
}

#[tokio::test]
async fn redeliveries_are_counted_by_cause() {
    let node = TestNode::ephemeral().await;
    node.create_topic("orders", 1).await;
    node.produce_values("orders", &["x"]).await;
    let shorten = v1::SettleRequest {
        group: "workers".to_owned(),
        settlements: vec![v1::Settlement {
            topic: "orders".to_owned(),
            lease_id: lease(&node).await.lease_id,
            action: v1::SettleAction::Extend.into(),
            duration_ms: Some(100),
            ..Default::default()
        }],
    };
    groups(&node).settle(shorten).await.expect("shortened");
    work(&node, &[Nack, Nack, Release, Release, Release, Ack]).await;
    node.produce_values("orders", &["x"; 4]).await;
    work(&node, &[Reject; 4]).await;
    shows_all(&node, "workers", &[("dead_letters_total", 4.0)]).await;
    retry(&node, 4).await;
    work(&node, &[Ack; 4]).await;
    for (cause, count) in [
        ("redriven", 4.0),
        ("released", 3.0),
        ("nacked", 2.0),
        ("lease_expired", 1.0),
        ("member_lost", 0.0),
    ] {
        let labels = format!(r#"{{cause="{cause}",group="workers"}}"#);
        let series = format!("kelda_group_redeliveries_by_cause_total{labels}");
        shows(node.node.address(), &series, count).await;
    }
}
