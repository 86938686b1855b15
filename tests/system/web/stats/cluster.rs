//! Figures and health through any node of a cluster.

use std::collections::BTreeSet;

use kelda_proto::{
    payload,
    v1::{self, produce_service_client::ProduceServiceClient, watch_cluster_response::Event},
};
use support::{
    cluster::{Cluster, operator},
    connect, pages, queue, record,
    wait::{eventually, soon},
};
use tonic::{Streaming, transport::Channel};

use super::{cluster_when, group_stats, topic_stats};

/// `orders` has one partition on each node, with two records that went through the first node. `billing` lags by four.
async fn start() -> (Cluster, Channel) {
    let cluster = Cluster::start(3).await;
    cluster.create_topic("orders", 3, 1).await;
    cluster.create_topic("replicated", 1, 3).await;
    let channel = connect(cluster[0].address()).await;
    for partition in 0..3 {
        let request = v1::ProduceRequest {
            topic: "orders".to_owned(),
            partition: Some(partition),
            payload: payload::records(vec![record("x"); 2]),
            ..Default::default()
        };
        ProduceServiceClient::new(channel.clone())
            .produce(request)
            .await
            .expect("produced");
    }
    eventually("the offsets are stored", async || {
        queue::commit(&channel, "billing", &[1, 1, 0]).await.ok()
    })
    .await;
    (cluster, channel)
}

async fn next_update(watch: &mut Streaming<v1::WatchClusterResponse>) -> v1::ClusterUpdate {
    let message = soon("a change", watch.message()).await.expect("no error");
    match message.and_then(|it| it.event) {
        Some(Event::State(update) | Event::Change(update)) => update,
        other => panic!("{other:?}"),
    }
}

/// Follows the partitions of `orders` that have no leader, until there are so many.
async fn until_leaderless(
    watch: &mut Streaming<v1::WatchClusterResponse>,
    known: &mut BTreeSet<i32>,
    count: usize,
) {
    while known.len() != count {
        for partition in next_update(watch).await.partitions {
            match partition.leader_id {
                _ if partition.topic != "orders" => {}
                Some(_) => _ = known.remove(&partition.partition),
                None => _ = known.insert(partition.partition),
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn any_node_has_all_figures_wakes_nothing_and_says_what_is_missing() {
    let (mut cluster, channel) = start().await;
    let ids = cluster.ids().await;
    for address in cluster.addresses() {
        let channel = connect(address).await;
        // A node that has not heard of `__groups` yet takes any figures for complete.
        let stats = cluster_when(&channel, |it| {
            !it.groups_incomplete && (it.nodes.len(), it.group_count, it.lag_records) == (3, 1, 4)
        })
        .await;
        assert_eq!(
            stats
                .nodes
                .iter()
                .map(|it| it.produced_records)
                .sum::<i64>(),
            6
        );
    }
    eventually("the partitions quiesce while they are polled", async || {
        tokio::time::sleep(std::time::Duration::from_millis(200)).await;
        let records = topic_stats(&channel, &["orders", "replicated"])
            .await
            .topics[0]
            .records;
        let quiet = pages::metric(cluster[0].address(), "kelda_quiesced_partitions").await?;
        (records == 6 && quiet == 18.0).then_some(())
    })
    .await;
    let mut watch = eventually("a healthy cluster is only its nodes", async || {
        let request = v1::WatchClusterRequest {
            heartbeat_interval_ms: 60_000,
            only_unwell: true,
        };
        let watch = operator::service(&cluster, 0)
            .await
            .watch_cluster(request)
            .await;
        let mut watch = watch.ok()?.into_inner();
        let state = next_update(&mut watch).await;
        assert_eq!((state.nodes.len(), state.topics.len()), (3, 0));
        state.partitions.is_empty().then_some(watch)
    })
    .await;

    // A frozen node refuses nothing, so only the timeout ends the wait for it.
    cluster[2].pause();
    cluster_when(&channel, |it| {
        it.missing_node_ids == [ids[2]] && it.groups_incomplete
    })
    .await;
    eventually("the figures say what they lack", async || {
        let topic = topic_stats(&channel, &["orders"]).await.topics.pop()?;
        let group = group_stats(&channel, &["billing"]).await.groups.pop()?;
        ((
            topic.missing_partition_count,
            topic.records,
            group.lag_records,
        ) == (1, 4, None))
            .then_some(())
    })
    .await;
    let mut leaderless = BTreeSet::new();
    until_leaderless(&mut watch, &mut leaderless, 1).await;
    cluster[2].resume();
    until_leaderless(&mut watch, &mut leaderless, 0).await;
    cluster_when(&channel, |it| !it.groups_incomplete && it.lag_records == 4).await;
}
