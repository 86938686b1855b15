//! An operator's calls around the transactions.

use std::{
    sync::Once,
    time::{Duration, Instant},
};

use futures::future::join_all;
use kelda_proto::v1::{
    self, ErrorReason, GroupMode, cluster_service_client::ClusterServiceClient,
    group_service_client::GroupServiceClient, topic_service_client::TopicServiceClient,
};
use tonic::transport::Channel;

use super::{
    checker::Pipe,
    clients::{Clients, attempt, below, open_transactions, pause, record_count},
};
use crate::{
    cluster::{Cluster, operator, reason},
    pages,
    wait::eventually,
};

/// Twice the timeout of a transaction.
const SETTLED_WITHIN: Duration = Duration::from_secs(20);
/// Shorter than most faults, so that leases end while their records are pinned.
const LEASE_MS: i32 = 1000;

/// Waits until all nodes know the topic.
pub(super) async fn create_topic(
    clients: &Clients,
    name: &'static str,
    partition_count: i32,
    replication_factor: i32,
    has_keys: bool,
) {
    let request = v1::CreateTopicRequest {
        name: name.to_owned(),
        partition_count,
        replication_factor,
        config: Some(v1::TopicConfig {
            key_index: Some(has_keys),
            ..Default::default()
        }),
        if_not_exists: true,
        ..Default::default()
    };
    eventually("a topic is created", || async {
        let mut service = TopicServiceClient::new(clients.any().clone());
        service.create_topic(request.clone()).await.ok()
    })
    .await;
    for node in &clients.nodes {
        eventually("a node knows the topic", || record_count(node, name)).await;
    }
    let logs = (0..partition_count).map(|partition| ((name, partition), Vec::new()));
    clients.history().logs.extend(logs);
}

pub(super) async fn lead(node: &Channel, log: (&str, i32), node_id: u64) {
    let moved = async || lead_if_replica(node, log, node_id).await.then_some(());
    eventually("the node has a replica", moved).await;
}

/// Returns false if that node has no replica.
async fn lead_if_replica(node: &Channel, (topic, partition): (&str, i32), node_id: u64) -> bool {
    let request = v1::TransferLeadershipRequest {
        topic: topic.to_owned(),
        partition,
        node_id,
        topic_id: None,
    };
    let (started, told) = (Instant::now(), Once::new());
    eventually("a leader is moved", || async {
        let mut service = ClusterServiceClient::new(node.clone());
        let moved = attempt(service.transfer_leadership(request.clone())).await;
        if moved.is_err() && started.elapsed() > SETTLED_WITHIN {
            told.call_once(|| eprintln!("{request:?} keeps failing: {moved:?}"));
        }
        match moved {
            Ok(_) => Some(true),
            Err(status) => (reason(&status) == Some(ErrorReason::NotAReplica)).then_some(false),
        }
    })
    .await
}

/// Gives each of its partitions a random leader, also those of the homes and the coordinators.
pub(super) async fn spread_leaders(cluster: &Cluster, clients: &Clients) {
    let places = eventually("partitions are listed", || operator::places(cluster, 0)).await;
    let logs = clients.history().logs.clone();
    let is_ours = |name: &str| name.starts_with("__") || logs.keys().any(|it| it.0 == name);
    join_all(places.iter().filter(|it| is_ours(&it.topic)).map(|it| {
        let id = it.replica_ids[below(it.replica_ids.len())];
        // The balancer may have moved the replica away since it was listed.
        lead_if_replica(clients.any(), (&it.topic, it.partition), id)
    }))
    .await;
}

/// The open stages of a node's replicas and consumer groups.
pub(super) async fn stage_count(cluster: &Cluster, at: usize) -> u64 {
    let page = pages::get(cluster[at].address(), "/metrics").await;
    let gauges = ["kelda_partition_stages", "kelda_coordinator_stages"];
    gauges
        .iter()
        .map(|name| page.metric(name).expect("each node has the gauge") as u64)
        .sum()
}

/// Waits until all transactions and stages have ended, and records those that do not.
pub(super) async fn settle(cluster: &Cluster, clients: &Clients) {
    let began = Instant::now();
    while clients.history().left_over == 0 {
        let open = eventually("all homes answer", || open_transactions(clients.any())).await;
        let stages = join_all((0..clients.nodes.len()).map(|at| stage_count(cluster, at))).await;
        match open.len() as u64 + stages.iter().sum::<u64>() {
            0 => return,
            count if began.elapsed() > SETTLED_WITHIN => clients.history().left_over = count,
            _ => pause().await,
        }
    }
}

pub(super) async fn create_pipe(clients: &Clients, pipe: Pipe, mode: GroupMode) {
    let config = v1::QueueConfig {
        lease_ms: Some(LEASE_MS),
        attempts_max: Some(1_000_000),
        retry_delay_ms: Some(0),
        ..Default::default()
    };
    let request = v1::CreateGroupRequest {
        group: pipe.group.to_owned(),
        topics: Some(v1::GroupTopics {
            names: vec![pipe.input.to_owned()],
            prefix: String::new(),
        }),
        mode: mode.into(),
        config: (mode != GroupMode::Log).then_some(config),
        if_not_exists: true,
        ..Default::default()
    };
    eventually("a consumer group is created", || async {
        let mut service = GroupServiceClient::new(clients.any().clone());
        service.create_group(request.clone()).await.ok()
    })
    .await;
    clients.history().pipes.push(pipe);
}
