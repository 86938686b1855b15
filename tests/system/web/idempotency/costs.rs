//! What keys cost, who gets their room, and how long they last.

use std::{cell::Cell, time::Instant};

use futures::{StreamExt as _, stream};
use kelda_proto::CLAIMS_TOPIC;
use support::{
    TestNode,
    cluster::{Clock, Cluster, Options, Ports, channel},
    pages::metric,
    refusals::assert_invalid_fields,
    secure::SecureNode,
};

use super::*;

fn for_partition(partition: i32, key: &str) -> ProduceRequest {
    ProduceRequest {
        partition: Some(partition),
        ..plain(key)
    }
}

fn window(window_ms: i32) -> v1::UpdateTopicRequest {
    v1::UpdateTopicRequest {
        name: TOPIC.to_owned(),
        config: Some(v1::TopicConfig {
            idempotency_window_ms: Some(window_ms),
            ..Default::default()
        }),
        ..Default::default()
    }
}

#[tokio::test]
async fn claims_leave_a_partition_with_an_old_record_and_still_hold_across_a_growth_and_a_failover()
{
    let mut cluster = Cluster::start(3).await;
    cluster.create_topic(TOPIC, 2, 3).await;
    let mut nodes: Vec<_> = cluster.addresses().into_iter().map(channel).collect();
    produce(&nodes[0], &for_partition(1, "")).await.unwrap();
    let sent = Cell::new(0);
    eventually("partition 1 diverts its claims", async || {
        let before = sent.replace(sent.get() + 50);
        let flood = (before..sent.get()).map(|it| for_partition(0, &format!("flood {it}")));
        produce_all(&nodes[0], &Vec::from_iter(flood)).await;
        let mut logs = (0..3).map(|at| cluster[at].log());
        logs.any(|it| it.contains(CLAIMS_TOPIC) && it.contains("from now on"))
            .then_some(())
    })
    .await;

    let mut all = requests("diverted");
    let by_key = |it| request(&format!("customer {it}"), vec![of_customer(it)]);
    all.extend((0..30).map(by_key));
    let first = repeated(produce_all(&nodes[1], &all).await);
    grow(&nodes[0], 5).await;
    let leader = cluster.leader(TOPIC, 1, None).await;
    nodes.remove(leader);
    cluster[leader].kill();
    for node in &nodes {
        assert_eq!(produce_all(node, &all).await, first);
    }
    for (number, partition) in (0..30).zip((0..5).cycle()) {
        let other = for_partition(partition, &format!("customer {number}"));
        assert_reused(&produce(&nodes[0], &other).await.unwrap_err());
    }
    assert_eq!(stored(&nodes[0]).await, 1 + sent.get() + RECORDS + 30);
    let oldest = v1::ListOffsetsRequest {
        topic: TOPIC.to_owned(),
        position: Some(v1::StartPosition::earliest()),
        ..Default::default()
    };
    let mut topics = TopicServiceClient::new(nodes[0].clone());
    let starts = topics.list_offsets(oldest).await.unwrap().into_inner();
    assert!(starts.offsets.iter().all(|it| it.offset == 0));
}

#[tokio::test]
async fn a_principal_that_has_filled_its_share_leaves_room_for_another() {
    let node = SecureNode::start_with(|config| config.session_bytes = 1 << 20).await;
    node.create_topic(TOPIC, 32).await;
    let permission = v1::Permission {
        operation: v1::Operation::Produce.into(),
        resource_kind: v1::ResourceKind::Topic.into(),
        name: TOPIC.to_owned(),
        prefix: false,
    };
    let token = node.token("flood", vec![permission]).await;
    let flood = ProduceServiceClient::new(node.bearer(&token));
    let wide = |number: usize| request(&number.to_string(), (0..200).map(of_customer).collect());
    let send = async |number| flood.clone().produce(wide(number)).await;
    // The memory holds 256 keys in each partition.
    let sent: Vec<_> = stream::iter(0..330).map(send).buffered(16).collect().await;
    let status = sent.last().unwrap().as_ref().unwrap_err();
    let reason = ErrorReason::TooManyIdempotencyKeys;
    assert_refused(status, Code::ResourceExhausted, reason);

    let mut other = ProduceServiceClient::new(node.admin());
    for number in 0..5 {
        other.produce(wide(number)).await.unwrap();
    }
    assert!(send(0).await.unwrap().get_ref().partitions[0].duplicate);
    assert_refused(
        &send(330).await.unwrap_err(),
        Code::ResourceExhausted,
        reason,
    );
}

#[tokio::test]
async fn a_window_lies_between_two_minutes_and_a_week() {
    let node = TestNode::ephemeral().await;
    node.create_topic(TOPIC, 1).await;
    for window_ms in [-1, 0, 119_999, 604_800_001] {
        let status = node.topics().update_topic(window(window_ms)).await;
        assert_invalid_fields(&status.unwrap_err(), &["config.idempotency_window_ms"]);
    }
}

#[tokio::test]
async fn a_key_outlasts_the_default_window_if_its_topic_has_a_longer_one() {
    let Some(clock) = Clock::make() else { return };
    let mut cluster = Cluster::empty();
    cluster.add(Options {
        environment: clock.environment(),
        arguments: vec!["--retention-interval".to_owned(), "100ms".to_owned()],
        ..Options::new("node1", &Ports::client())
    });
    cluster[0].start();
    cluster.ready().await;
    cluster.create_topic(TOPIC, 1, 1).await;
    let at = cluster.addresses()[0];
    produce(&channel(at), &plain("short")).await.unwrap();
    eventually("the window is a day", async || {
        let mut topics = TopicServiceClient::new(channel(at));
        topics.update_topic(window(86_400_000)).await.ok()
    })
    .await;
    let first = repeated(produce_all(&channel(at), &[plain("long")]).await);

    let began = Instant::now();
    eventually("only one key is left", async || {
        clock.jump(i64::try_from(began.elapsed().as_millis() / 10).unwrap());
        let bytes = metric(at, "kelda_idempotency_bytes").await;
        bytes.filter(|it| *it < 200.0)
    })
    .await;
    cluster[0].kill();
    cluster[0].start();
    cluster.ready().await;
    let node = channel(cluster.addresses()[0]);
    assert_eq!(produce_all(&node, &[plain("long")]).await, first);
    let again = produce(&node, &plain("short")).await.unwrap();
    assert_eq!(again.partitions[0].base_offset, Some(2));
}
