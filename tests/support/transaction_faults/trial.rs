//! The cluster of a run, and what an operator or a fault does to it.

use std::time::{Duration, Instant};

use futures::future::join_all;
use kelda_proto::v1::{
    self, GroupMode, cluster_service_client::ClusterServiceClient,
    group_service_client::GroupServiceClient, topic_service_client::TopicServiceClient,
};

use super::{
    Kind,
    checker::{Log, Pipe},
    clients::{Clients, attempt, below, open_transactions, pause, record_count},
};
use crate::{
    cluster::{Cluster, Options, Ports, operator},
    pages,
    power::Power,
    wait::eventually,
};

pub(super) const NODES: usize = 3;
/// Only faults move leaders and replicas, and a wrong purge comes soon.
const ARGUMENTS: [&str; 2] = ["--rebalance-interval=1h", "--retention-interval=500ms"];
/// Twice the timeout of a transaction.
const SETTLED_WITHIN: Duration = Duration::from_secs(20);
/// Shorter than most faults, so that leases end while their records are pinned.
const LEASE_MS: i32 = 1000;

pub(super) struct Trial {
    pub(super) cluster: Cluster,
    /// Of the nodes, in their order.
    pub(super) ids: Vec<u64>,
    pub(super) logs: Vec<Log>,
    power: Option<Power>,
    is_apart: bool,
}

impl Trial {
    pub(super) async fn start(kinds: &[Kind]) -> Option<Self> {
        let power = kinds.contains(&Kind::CutPower).then(Power::on);
        let options = |options: Options| Options {
            arguments: ARGUMENTS.map(String::from).to_vec(),
            environment: power
                .iter()
                .flat_map(|it| it.environment(&options.name))
                .collect(),
            ..options
        };
        let is_apart = kinds.contains(&Kind::IsolateNode) || kinds.contains(&Kind::ReplaceHome);
        let cluster = if is_apart {
            Cluster::start_apart_with(NODES, options).await?
        } else {
            let nodes =
                (1..=NODES).map(|number| Options::new(&format!("node{number}"), &Ports::cluster()));
            let mut cluster = Cluster::empty();
            cluster.found(nodes.map(options).collect()).await;
            cluster
        };
        Some(Self {
            ids: cluster.ids().await,
            cluster,
            logs: Vec::new(),
            power,
            is_apart,
        })
    }

    /// Waits until all nodes know the topic.
    pub(super) async fn create_topic(
        &mut self,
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
        self.logs
            .extend((0..partition_count).map(|partition| (name, partition)));
    }

    pub(super) async fn lead(&self, clients: &Clients, (topic, partition): (&str, i32), at: usize) {
        let request = v1::TransferLeadershipRequest {
            topic: topic.to_owned(),
            partition,
            node_id: self.ids[at],
            topic_id: None,
        };
        eventually("a leader is moved", || async {
            let mut service = ClusterServiceClient::new(clients.nodes[at].clone());
            attempt(service.transfer_leadership(request.clone()))
                .await
                .ok()
        })
        .await;
    }

    /// Gives each partition a random leader, also those of the homes and the coordinators.
    pub(super) async fn spread_leaders(&self, clients: &Clients) {
        let places = eventually("partitions are listed", || {
            operator::places(&self.cluster, 0)
        })
        .await;
        join_all(
            places
                .iter()
                .map(|it| self.lead(clients, (&it.topic, it.partition), below(NODES))),
        )
        .await;
    }

    pub(super) fn cut_power(&mut self) {
        let power = self.power.as_ref().expect("it was started for this fault");
        power.cut(self.cluster.nodes());
    }

    /// Clients still reach it.
    pub(super) fn isolate(&mut self, at: usize) {
        for other in (0..NODES).filter(|it| *it != at) {
            self.cluster.network().cut(at, other);
            self.cluster.network().cut(other, at);
        }
    }

    /// Ends all faults.
    pub(super) async fn heal(&mut self) {
        if self.is_apart {
            self.cluster.network().heal();
        }
        for node in self.cluster.nodes() {
            if node.runs() {
                node.resume();
            } else {
                node.start();
            }
        }
        self.cluster.ready().await;
    }

    /// The open stages of a node's replicas and consumer groups.
    pub(super) async fn stage_count(&self, at: usize) -> u64 {
        let page = pages::get(self.cluster[at].address(), "/metrics").await;
        let gauges = ["kelda_partition_stages", "kelda_coordinator_stages"];
        gauges
            .iter()
            .map(|name| page.metric(name).expect("each node has the gauge") as u64)
            .sum()
    }

    /// Waits until all transactions and stages have ended, and records those that do not.
    pub(super) async fn settle(&self, clients: &Clients) {
        let began = Instant::now();
        while clients.history().left_over == 0 {
            let open = eventually("all homes answer", || open_transactions(clients.any())).await;
            let stages = join_all((0..NODES).map(|at| self.stage_count(at))).await;
            match open.len() as u64 + stages.iter().sum::<u64>() {
                0 => return,
                count if began.elapsed() > SETTLED_WITHIN => clients.history().left_over = count,
                _ => pause().await,
            }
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
