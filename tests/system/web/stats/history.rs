//! The last minutes, as a caller gets them that has not asked before.

use std::time::Duration;

use kelda_proto::{
    payload,
    v1::{
        self, FailureReason, SettleAction, group_service_client::GroupServiceClient,
        produce_service_client::ProduceServiceClient,
    },
};
use support::{
    TestNode, cluster::Cluster, connect, queue, record, refusals::assert_invalid_fields,
    wait::eventually,
};
use tokio::time::sleep;
use tonic::transport::Channel;

use super::{cluster_when, group_stats, owned, service, topic_stats};

/// A sample takes seconds, and faster polls would only cost processor time.
const PAUSE: Duration = Duration::from_millis(100);

/// Waits for figures of a consumer group with its history that meet a condition.
async fn group_when(
    channel: &Channel,
    name: &str,
    holds: impl Fn(&v1::GroupStats) -> bool,
) -> v1::GroupStats {
    eventually("the consumer group has these figures", async || {
        sleep(PAUSE).await;
        let request = v1::GetGroupStatsRequest {
            groups: owned(&[name]),
            with_history: true,
        };
        let stats = service(channel).get_group_stats(request).await.ok()?;
        stats.into_inner().groups.pop().filter(&holds)
    })
    .await
}

fn sum<T>(samples: &[T], count: impl Fn(&T) -> i64) -> i64 {
    samples.iter().map(count).sum()
}

/// Leases a record of the queue `mail`, and settles it.
async fn work(channel: &Channel, action: SettleAction, detail: &str) {
    let lease = queue::receive(channel, "mail").await;
    let settlement = v1::Settlement {
        topic: lease.topic,
        lease_id: lease.lease_id,
        action: action.into(),
        detail: detail.to_owned(),
        ..Default::default()
    };
    let request = v1::SettleRequest {
        group: "mail".to_owned(),
        settlements: vec![settlement],
    };
    let mut groups = GroupServiceClient::new(channel.clone());
    groups.settle(request).await.expect("settled");
}

#[tokio::test]
async fn a_failing_queue_shows_its_rates_and_causes_and_a_new_one_of_its_name_does_not() {
    let node = TestNode::ephemeral().await;
    let channel = &node.channel;
    node.create_topic("orders", 1).await;
    node.produce_values("orders", &["x"; 10]).await;
    for order in 0..3 {
        let detail = format!("order {order}: timeout");
        work(channel, SettleAction::Nack, &detail).await;
        work(channel, SettleAction::Ack, "").await;
    }
    work(channel, SettleAction::Reject, "no such customer").await;

    let stats = group_when(channel, "mail", |it| {
        sum(&it.history, |it| it.dead_letters) == 1 && it.lag_records == Some(6)
    })
    .await;
    let history = &stats.history;
    assert_eq!(sum(history, |it| it.acked), 3);
    assert_eq!(sum(history, |it| it.failed), 4);
    assert_eq!(sum(history, |it| it.redeliveries), 3);
    assert_eq!(history.last().unwrap().lag_records, Some(6));
    let causes = stats.causes.iter();
    assert_eq!(
        Vec::from_iter(causes.map(|it| (it.reason(), &*it.detail, it.count))),
        [
            (FailureReason::Nacked, "order …: timeout", 3),
            (FailureReason::Rejected, "no such customer", 1)
        ]
    );
    let plain = group_stats(channel, &["mail"]).await.groups.remove(0);
    assert!(plain.failing && plain.history.is_empty() && plain.causes.is_empty());
    let cluster = cluster_when(channel, |it| it.failing_groups.len() == 1).await;
    assert_eq!(cluster.failing_groups[0].group, "mail");
    assert_eq!(cluster.history, []);

    let delete = v1::DeleteGroupRequest {
        group: "mail".to_owned(),
    };
    let mut groups = GroupServiceClient::new(channel.clone());
    groups.delete_group(delete).await.unwrap();
    queue::commit(channel, "mail", &[1]).await.unwrap();
    let stats = group_when(channel, "mail", |it| it.lag_records == Some(9)).await;
    assert!(!stats.failing && stats.causes.is_empty());
    assert_eq!(sum(&stats.history, |it| it.acked), 0);
    assert_eq!(sum(&stats.history, |it| it.commits), 1);

    let request = v1::GetGroupStatsRequest {
        groups: owned(&["a"; 101]),
        with_history: true,
    };
    let refused = service(channel).get_group_stats(request).await;
    assert_invalid_fields(&refused.unwrap_err(), &["groups"]);
}

#[tokio::test]
async fn the_lag_of_an_idle_consumer_group_has_a_past_that_nobody_has_measured() {
    let node = TestNode::ephemeral().await;
    let channel = &node.channel;
    node.create_topic("orders", 1).await;
    node.produce_values("orders", &["x"; 10]).await;
    queue::commit(channel, "billing", &[4]).await.unwrap();
    group_when(channel, "billing", |it| it.history.len() > 1).await;
    node.produce_values("orders", &["x"; 20]).await;

    let stats = group_when(channel, "billing", |it| it.lag_records == Some(26)).await;
    let mut lags = Vec::from_iter(stats.history.iter().map(|it| it.lag_records));
    lags.dedup();
    assert_eq!(lags, [Some(6), Some(26)]);

    let request = v1::GetClusterStatsRequest {
        with_history: true,
        check_tier: false,
    };
    let cluster = service(channel).get_cluster_stats(request).await.unwrap();
    let history = cluster.into_inner().history;
    assert_eq!(sum(&history, |it| it.produced_records), 30);
    assert_eq!(
        sum(&history, |it| it.produce_latency_counts.iter().sum()),
        2
    );
    assert!(history.iter().any(|it| it.lag_records == Some(6)));
    assert_eq!(history.last().unwrap().lag_records, Some(26));
    let plain = topic_stats(channel, &["orders"]).await.topics.remove(0);
    assert_eq!(plain.history, []);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn any_node_has_the_history_of_all_and_a_restart_leaves_a_gap() {
    let mut cluster = Cluster::start(3).await;
    cluster.create_topic("orders", 3, 1).await;
    let channel = connect(cluster[0].address()).await;
    for partition in 0..3 {
        let request = v1::ProduceRequest {
            topic: "orders".to_owned(),
            partition: Some(partition),
            payload: payload::records(vec![record("x"); 2]),
            ..Default::default()
        };
        let mut producer = ProduceServiceClient::new(channel.clone());
        producer.produce(request).await.expect("produced");
    }
    let history = async || {
        sleep(PAUSE).await;
        let request = v1::GetTopicStatsRequest {
            topics: owned(&["orders"]),
            with_history: true,
        };
        let stats = service(&channel).get_topic_stats(request).await.ok()?;
        Some(stats.into_inner().topics.pop()?.history)
    };
    let before = eventually("all six records are in a finished sample", async || {
        let mut samples = history().await?;
        samples.pop();
        (sum(&samples, |it| it.produced_records) == 6).then_some(samples)
    })
    .await;

    cluster[2].kill();
    cluster[2].start();
    cluster.ready().await;
    let after = eventually("the history goes on", async || {
        history().await.filter(|it| !it.is_empty())
    })
    .await;
    assert!(after[0].time_ms > before[before.len() - 1].time_ms);
    assert_eq!(sum(&after, |it| it.produced_records), 0);
}
