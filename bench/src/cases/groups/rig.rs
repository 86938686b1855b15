//! One node or three, with coordinators that have started and leaders that stay where they are put.

use std::{
    net::SocketAddr,
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result};
use futures::future::try_join_all;
use kelda_proto::{GROUPS_TOPIC, v1};
use tempfile::TempDir;
use tokio::time::sleep;

use super::member::Member;
pub(crate) use crate::grpc::record;
use crate::{
    Plan,
    broker::Broker,
    cluster::{Cluster, NODES, Node},
    grpc::{self, Connection},
    page,
};

/// Sizes of the rigs of a part that runs on both.
pub(crate) const SIZES: [usize; 2] = [1, NODES];
/// Partitions of the topic that stores consumer groups.
pub(crate) const COORDINATORS: u32 = 16;
/// One client address gets only a part of a node's streams, and all members have the same.
const STREAMS_MAX: &str = "4096";
/// How long a call is retried.
const RETRY_MAX: Duration = Duration::from_secs(30);
/// Pause before a retry: short beside the times that are measured.
const RETRY_PAUSE: Duration = Duration::from_millis(10);

/// Running nodes, numbered from 0.
pub(crate) struct Rig {
    nodes: Nodes,
    pub(crate) addresses: Vec<SocketAddr>,
    // After the nodes, which must end first.
    _directory: TempDir,
}

enum Nodes {
    One(Broker),
    Three(Cluster),
}

impl Rig {
    pub(crate) async fn start(plan: &Plan, size: usize) -> Result<Self> {
        let directory = plan.workspace.directory()?;
        let (addresses, nodes) = if size == 1 {
            let variables = [("KELDA_STREAMS_MAX", STREAMS_MAX.to_owned())];
            let broker = Broker::start_with(&plan.workspace, directory.path(), &variables)?;
            (vec![broker.address()], Nodes::One(broker))
        } else {
            let options = ["--streams-max", STREAMS_MAX, "--rebalance-interval", "1h"];
            let cluster = Cluster::start(&plan.workspace, directory.path(), &options)?;
            let addresses = cluster.nodes().iter().map(Node::address).collect();
            (addresses, Nodes::Three(cluster))
        };
        let rig = Self {
            nodes,
            addresses,
            _directory: directory,
        };
        // The first consumer group creates the coordinators.
        let connection = rig.connect(0).await?;
        let join = || Member::join(&connection, "first", "none", v1::GroupMode::Log);
        retry(join).await?.leave().await?;
        Ok(rig)
    }

    /// For the names of figures.
    pub(crate) fn name(&self) -> &'static str {
        match self.nodes {
            Nodes::One(_) => "1 node",
            Nodes::Three(_) => "3 nodes",
        }
    }

    /// A new connection. Higher numbers go round the nodes.
    pub(crate) async fn connect(&self, node: usize) -> Result<Connection> {
        Connection::open(self.addresses[node % self.addresses.len()]).await
    }

    pub(crate) async fn status(&self, node: usize) -> Result<v1::GetStatusResponse> {
        self.connect(node)
            .await?
            .unary("ClusterService/GetStatus", &())
            .await
    }

    pub(crate) async fn create(&self, topic: &str, partitions: u32, replicas: usize) -> Result<()> {
        let request = v1::CreateTopicRequest {
            name: topic.to_owned(),
            partition_count: partitions.try_into()?,
            replication_factor: replicas.try_into()?,
            ..Default::default()
        };
        self.connect(0)
            .await?
            .unary("TopicService/CreateTopic", &request)
            .await
    }

    /// Hands all partitions of a topic over to one node.
    pub(crate) async fn lead(&self, topic: &str, partitions: u32, node: usize) -> Result<()> {
        let node_id = self
            .status(node)
            .await?
            .node
            .context("the status has no node")?
            .id;
        let connection = self.connect(node).await?;
        let hand_over = async |partition: u32| {
            let request = v1::TransferLeadershipRequest {
                topic: topic.to_owned(),
                partition: partition.cast_signed(),
                node_id,
                topic_id: None,
            };
            retry(|| connection.unary::<()>("ClusterService/TransferLeadership", &request)).await
        };
        try_join_all((0..partitions).map(&hand_over))
            .await
            .map(drop)
    }

    /// Makes one node the coordinator of all consumer groups.
    pub(crate) async fn coordinate(&self, node: usize) -> Result<()> {
        self.lead(GROUPS_TOPIC, COORDINATORS, node).await
    }

    pub(crate) fn kill_last(&mut self) -> Result<()> {
        let Nodes::Three(cluster) = &mut self.nodes else {
            anyhow::bail!("no node would be left");
        };
        self.addresses.pop();
        cluster.kill_last()
    }

    pub(crate) fn pid(&self, node: usize) -> u32 {
        match &self.nodes {
            Nodes::One(broker) => broker.pid(),
            Nodes::Three(cluster) => cluster.nodes()[node].pid(),
        }
    }

    /// CPU time and resident bytes of each node.
    pub(crate) fn usage(&self) -> Result<Vec<(Duration, u64)>> {
        let of_node = |node: &Node| Ok((node.cpu()?, node.memory()?.resident));
        match &self.nodes {
            Nodes::One(broker) => Ok(vec![(broker.cpu()?, broker.memory()?.resident)]),
            Nodes::Three(cluster) => cluster.nodes().iter().map(of_node).collect(),
        }
    }

    /// Storage commits of all nodes.
    pub(crate) fn storage_commits(&self) -> Result<f64> {
        metric(
            &self.addresses,
            "kelda_storage_commit_duration_seconds_count",
        )
    }
}

/// Sum of a metric over these nodes.
pub(crate) fn metric(nodes: &[SocketAddr], name: &str) -> Result<f64> {
    let of_node = |node: &SocketAddr| {
        page::sum(&page::metrics(*node)?, name).with_context(|| format!("a node has no {name}"))
    };
    nodes.iter().map(of_node).sum()
}

/// Repeats a call until it succeeds.
pub(crate) async fn retry<T, F: Future<Output = Result<T>>>(call: impl Fn() -> F) -> Result<T> {
    let started = Instant::now();
    loop {
        match call().await {
            Err(_) if started.elapsed() < RETRY_MAX => sleep(RETRY_PAUSE).await,
            result => return result,
        }
    }
}

/// Produces records, and waits for their ack.
pub(crate) async fn produce(
    connection: &Connection,
    topic: &str,
    records: Vec<v1::LogRecord>,
) -> Result<()> {
    let request = grpc::append(topic, records);
    connection.unary(grpc::PRODUCE, &request).await
}
