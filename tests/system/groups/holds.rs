//! A queue cannot keep a topic beyond its `retention_bytes`, and operators see that it tries.

use kelda_proto::v1::{
    self, GroupMode::Queue, SettleAction::Ack, cluster_service_client::ClusterServiceClient,
    watch_cluster_response::Event,
};
use support::{
    TestNode,
    wait::{eventually, soon},
};

use super::{
    calls::*,
    dead_letters::DEAD,
    retention::{configure, impatient, in_an_hour, starts_at, try_produce},
};

/// Waits until the cluster tells this of the partition of `TOPIC`, as `kelda cluster health` would hear it.
async fn is_held(node: &TestNode, waiting: Option<bool>) {
    let hold = waiting.map(|waiting| v1::RetentionHold {
        group: GROUP.to_owned(),
        waiting,
    });
    let mut service = ClusterServiceClient::new(node.channel.clone());
    let watch = service.watch_cluster(v1::WatchClusterRequest::default());
    let mut stream = watch.await.expect("it opens").into_inner();
    soon("the hold is told", async {
        loop {
            let event = stream
                .message()
                .await
                .expect("it lasts")
                .expect("a message")
                .event;
            if let Some(Event::State(update) | Event::Change(update)) = event
                && (update.partitions.iter())
                    .any(|it| it.topic == TOPIC && it.retention_hold == hold)
            {
                return;
            }
        }
    })
    .await;
}

/// Lets all records so far exceed the limit, and waits until they have gone after a hold.
async fn overflow(node: &TestNode, end_offset: i64) {
    try_produce(node).await.expect("produced");
    configure(&node.channel, |it| it.retention_bytes = Some(100)).await;
    is_held(node, Some(false)).await;
    let labels = [
        r#"topic="orders""#,
        r#"group="workers""#,
        r#"reason="blocked""#,
    ];
    let is_series = |line: &str| {
        line.starts_with("kelda_retention_hold_seconds{")
            && labels.iter().all(|it| line.contains(it))
    };
    eventually("a metric names the hold", async || {
        let page = node.get("/metrics").await.text();
        page.lines().any(is_series).then_some(())
    })
    .await;
    starts_at(node, TOPIC, end_offset).await;
    is_held(node, None).await;
}

#[tokio::test]
async fn records_whose_dead_letters_are_refused_go_and_count_as_lost() {
    let (node, group) = impatient().await;
    let request = v1::CreateTopicRequest {
        name: DEAD.to_owned(),
        config: Some(v1::TopicConfig {
            record_bytes_max: Some(1),
            ..Default::default()
        }),
        ..Default::default()
    };
    node.topics().create_topic(request).await.unwrap();
    group.create(Queue, patient()).await;
    let records = [vec![in_an_hour()], numbered(2), vec![in_an_hour()]].concat();
    produce(&node.channel, TOPIC, 0, records).await;
    overflow(&node, 4).await;
    let counts = counts(&group.describe().await);
    assert_eq!((counts.skipped, counts.dead_letters), (4, 0));
}

#[tokio::test]
async fn a_leased_record_goes_and_can_still_be_acked() {
    let (node, group) = impatient().await;
    group.create(Queue, patient()).await;
    produce(&node.channel, TOPIC, 0, numbered(3)).await;
    let leased = group.take(1).await;
    overflow(&node, 3).await;
    group.settle(&leased, Ack).await;
    let counts = counts(&group.describe().await);
    assert_eq!((counts.skipped, counts.acked), (2, 1));
}

#[tokio::test]
async fn a_scheduled_record_is_named_as_a_hold_that_waits() {
    let (node, group) = impatient().await;
    group.create(Queue, patient()).await;
    produce(&node.channel, TOPIC, 0, vec![in_an_hour()]).await;
    configure(&node.channel, |it| it.retention_ms = Some(1)).await;
    is_held(&node, Some(true)).await;
    group.cancel(0).await.unwrap();
    is_held(&node, None).await;
}
