//! Real nodes in processes of their own, which tests kill, pause, cut off and start again.
//!
//! - [`Cluster`] starts nodes of the binary `kelda` and cleans up behind them; if its test fails it keeps their
//!   directory and shows the ends of their logs.
//! - [`Node`] is one of them.
//! - [`Network`] puts each node into a network of its own and cuts what they say to each other.
//! - [`Proxy`] stands between nodes, or between a client and a node, and cuts and delays what passes.
#![allow(unused_imports, reason = "each test binary uses some of it")]

mod binary;
mod calls;
mod clock;
mod damage;
mod leases;
mod moving;
mod network;
mod node;
pub mod operator;
mod ports;
mod proxy;

pub use binary::Build;
pub use calls::{attempt, channel, is_transient, reason};
pub use clock::Clock;
pub use damage::Damage;
pub use network::Network;
pub use node::{Node, Options};
pub use ports::Ports;
pub use proxy::{Direction, Proxy};

use std::{
    fs::Permissions,
    net::{Ipv4Addr, SocketAddr},
    ops::{Index, IndexMut, Range},
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
};

use kelda_proto::v1::{
    CreateTopicRequest, GetTopicRequest, ListNodesRequest,
    cluster_service_client::ClusterServiceClient, topic_service_client::TopicServiceClient,
};
use tempfile::TempDir;
use tonic::transport::Channel;

use super::{disk::SmallDisk, power::Power, wait::eventually};

/// Writes keys into a file that nobody else can read, and returns its path.
pub fn key_file(directory: &TempDir, name: &str, keys: &str) -> String {
    let path = directory.path().join(name);
    std::fs::write(&path, keys).expect("written");
    std::fs::set_permissions(&path, Permissions::from_mode(0o600)).expect("closed to others");
    path.to_str().expect("the path is text").to_owned()
}

/// Nodes, all of which end with it.
pub struct Cluster {
    nodes: Vec<Node>,
    /// Has the directories and logs of the nodes.
    directory: Option<TempDir>,
    /// Goes when the nodes have ended.
    network: Option<Network>,
    /// Of each node, if they have clocks of their own.
    clocks: Vec<Clock>,
    power: Option<Power>,
    /// Nodes that have left for good.
    retired: Vec<Node>,
}

impl Cluster {
    /// One node that knows of no cluster.
    pub async fn single() -> Self {
        let mut cluster = Self::empty();
        cluster.add(Options::new("node1", &Ports::client()));
        cluster.nodes[0].start();
        cluster.ready().await;
        cluster
    }

    /// Nodes named node1 and so on, of which the first is the others' seed.
    pub async fn start(count: usize) -> Self {
        Self::start_with(&vec![[]; count]).await
    }

    /// The same with further arguments for each.
    pub async fn start_with<'a>(arguments: &[impl AsRef<[&'a str]>]) -> Self {
        let nodes = (1..).zip(arguments).map(|(number, arguments)| Options {
            arguments: arguments.as_ref().iter().map(ToString::to_string).collect(),
            ..Options::new(&format!("node{number}"), &Ports::cluster())
        });
        let mut cluster = Self::empty();
        cluster.found(nodes.collect()).await;
        cluster
    }

    /// The same as [`Cluster::start`] with another binary.
    pub async fn start_as(build: Build, count: usize) -> Self {
        let nodes = (1..=count).map(|number| Options {
            build,
            ..Options::new(&format!("node{number}"), &Ports::cluster())
        });
        let mut cluster = Self::empty();
        cluster.found(nodes.collect()).await;
        cluster
    }

    /// The same with a network that can be cut; nothing where this user may not make one.
    pub async fn start_apart(count: usize) -> Option<Self> {
        let mut cluster = Self::empty();
        cluster.give_network(count)?;
        let nodes = (0..count).map(|at| cluster.options(at)).collect();
        cluster.found(nodes).await;
        Some(cluster)
    }

    /// The same as [`Cluster::start`] with clocks that can be wrong; nothing without a C compiler.
    pub async fn start_with_clocks(count: usize) -> Option<Self> {
        let mut cluster = Self::empty();
        cluster.give_clocks(count)?;
        let nodes = (0..count).map(|at| cluster.options(at)).collect();
        cluster.found(nodes).await;
        Some(cluster)
    }

    pub(crate) fn give_network(&mut self, count: usize) -> Option<()> {
        Network::create(count).map(|it| self.network = Some(it))
    }

    pub(crate) fn give_clocks(&mut self, count: usize) -> Option<()> {
        Option::from_iter((0..count).map(|_| Clock::make())).map(|it| self.clocks = it)
    }

    pub(crate) fn give_power(&mut self) {
        self.power = Some(Power::on());
    }

    /// The options of a new node, with the network, clock and power that the cluster was given.
    pub(crate) fn options(&self, at: usize) -> Options {
        let name = format!("node{}", at + 1);
        let mut options = match &self.network {
            Some(network) => Options {
                host: network.address(at),
                space: Some(network.space(at)),
                ..Options::new(&name, &Ports::alone())
            },
            None => Options::new(&name, &Ports::cluster()),
        };
        let clock = self.clocks.get(at).into_iter().flat_map(Clock::environment);
        let power = self.power.iter().flat_map(|it| it.environment(&name));
        options.environment = clock.chain(power).collect();
        options
    }

    /// Where nodes that were started apart reach this process.
    pub(crate) fn host(&self) -> Option<Ipv4Addr> {
        self.network.as_ref().map(|it| it.host(1))
    }

    pub(crate) fn power(&self) -> &Power {
        self.power.as_ref().expect("it was given")
    }

    /// Kills nodes, by a power cut if the cluster can have one. Returns how many writes they have lost.
    pub(crate) fn crash(&mut self, places: Range<usize>) -> usize {
        let Some(power) = &self.power else {
            self.nodes[places].iter_mut().for_each(Node::kill);
            return 0;
        };
        power.cut(&mut self.nodes[places])
    }

    /// See [`Power::fail_sync`].
    pub(crate) async fn fail_sync(&mut self, at: usize) -> usize {
        let power = self.power.as_ref().expect("it was given");
        power.fail_sync(&mut self.nodes[at]).await
    }

    /// Ends all cuts and pauses, starts all nodes, and waits until they serve.
    pub(crate) async fn heal(&mut self) {
        self.network.iter_mut().for_each(Network::heal);
        for node in &mut self.nodes {
            match node.runs() {
                true => node.resume(),
                false => node.start(),
            }
        }
        self.ready().await;
    }

    pub(crate) fn retire_last(&mut self) {
        self.retired.extend(self.nodes.pop());
    }

    /// The data of all nodes, also of the retired ones.
    pub(crate) fn directories(&self) -> Vec<PathBuf> {
        let all = self.nodes.iter().chain(&self.retired);
        all.map(|it| it.directory().to_owned()).collect()
    }

    /// The clock of a node.
    pub fn clock(&self, at: usize) -> &Clock {
        &self.clocks[at]
    }

    /// Three nodes, the last of which has a disk of its own of this size, and these arguments; nothing where this user may
    /// not make one.
    pub async fn found_on_small_disk(
        &mut self,
        bytes: u64,
        arguments: &[&str],
    ) -> Option<SmallDisk> {
        let directory = self.directory.as_ref().expect("it is there until the end");
        let disk = SmallDisk::mount_on(&directory.path().join("node3"), bytes)?;
        let nodes = ["node1", "node2", "node3"].map(|name| Options::new(name, &Ports::cluster()));
        let mut nodes = nodes.to_vec();
        nodes[2].arguments = arguments.iter().map(ToString::to_string).collect();
        self.found(nodes).await;
        Some(disk)
    }

    /// Starts these nodes, of which the first is the seed of the others.
    pub async fn found(&mut self, nodes: Vec<Options>) {
        for mut options in nodes {
            let seed = self.nodes.first().and_then(Node::cluster_address);
            options.seeds = seed.iter().map(ToString::to_string).collect();
            self.add(options);
            self.nodes.last_mut().expect("it was added").start();
        }
        self.ready().await;
    }

    /// The network between nodes that were started apart.
    pub fn network(&mut self) -> &mut Network {
        self.network.as_mut().expect("they were started apart")
    }

    /// No nodes yet, for tests that choose their flags.
    pub fn empty() -> Self {
        Self {
            nodes: Vec::new(),
            directory: Some(tempfile::tempdir().expect("a directory")),
            network: None,
            clocks: Vec::new(),
            power: None,
            retired: Vec::new(),
        }
    }

    /// The parent of the nodes' directories.
    pub fn directory(&self) -> &Path {
        let directory = self.directory.as_ref().expect("it is there until the end");
        directory.path()
    }

    /// Adds a node, which is still to be started.
    pub fn add(&mut self, options: Options) {
        self.nodes.push(Node::new(self.directory(), options));
    }

    /// Starts one more node, which the first one is the seed of, and returns its place.
    pub fn join(&mut self, name: &str) -> usize {
        self.join_with(name, &[])
    }

    /// The same with further arguments.
    pub fn join_with(&mut self, name: &str, arguments: &[&str]) -> usize {
        let seed = self[0].cluster_address().expect("it is of a cluster");
        self.add(Options {
            seeds: vec![seed.to_string()],
            arguments: arguments.iter().map(ToString::to_string).collect(),
            ..Options::new(name, &Ports::cluster())
        });
        let at = self.nodes.len() - 1;
        self[at].start();
        at
    }

    pub fn nodes(&mut self) -> &mut [Node] {
        &mut self.nodes
    }

    /// Where clients reach the nodes, whether they run or not.
    pub fn addresses(&self) -> Vec<SocketAddr> {
        self.nodes.iter().map(Node::address).collect()
    }

    pub fn channels(&self) -> Vec<Channel> {
        self.addresses().into_iter().map(channel).collect()
    }

    /// Waits until all nodes that run can serve and agree on how many they are.
    pub async fn ready(&mut self) {
        let running: Vec<bool> = self.nodes.iter_mut().map(Node::runs).collect();
        let count = running.iter().filter(|runs| **runs).count();
        for (node, runs) in self.nodes.iter_mut().zip(running) {
            if runs {
                node.ready(count).await;
            }
        }
    }

    /// Creates a topic through the first node.
    pub async fn create_topic(&self, name: &str, partitions: i32, replicas: i32) {
        let channel = channel(self.nodes[0].address());
        eventually("the topic is created", || {
            let request = CreateTopicRequest {
                name: name.to_owned(),
                partition_count: partitions,
                replication_factor: replicas,
                ..Default::default()
            };
            let mut service = TopicServiceClient::new(channel.clone());
            async move {
                match service.create_topic(request).await {
                    Ok(_) => Some(()),
                    Err(status) if status.code() == tonic::Code::AlreadyExists => Some(()),
                    Err(status) if status.code() == tonic::Code::Unavailable => None,
                    Err(status) => panic!("the topic is refused: {status:?}"),
                }
            }
        })
        .await;
    }
}

/// Who leads.
impl Cluster {
    /// Place of the node that leads partition 0 of a topic, as the node at `asked` says, once it is not `not`.
    pub async fn leader(&self, topic: &str, asked: usize, not: Option<usize>) -> usize {
        let channel = channel(self.nodes[asked].address());
        eventually("partition 0 has a leader", || {
            let (channel, topic) = (channel.clone(), topic.to_owned());
            async move {
                let at = self.leader_now(channel, topic).await;
                at.filter(|at| Some(*at) != not)
            }
        })
        .await
    }

    /// Places of the nodes that should have a replica of partition 0.
    pub(crate) async fn holders(&self, topic: &str) -> Vec<usize> {
        let (ids, topic) = (self.ids().await, self.topic(0, topic).await);
        let replicas = topic.partitions[0].replicas.iter();
        Vec::from_iter(replicas.filter_map(|it| ids.iter().position(|id| *id == it.node_id)))
    }

    /// Lets a node lead partition 0. With more than three nodes it may have no replica, and then nothing happens.
    pub async fn lead(&self, topic: &str, at: usize) {
        let id = self.ids().await[at];
        if self.nodes.len() <= 3 || self.holders(topic).await.contains(&at) {
            let transfer = async || operator::transfer(self, at, topic, id).await.ok();
            eventually("the node leads", transfer).await;
        }
    }

    async fn leader_now(&self, channel: Channel, name: String) -> Option<usize> {
        let mut topics = TopicServiceClient::new(channel.clone());
        let topic = topics
            .get_topic(GetTopicRequest {
                name,
                topic_id: None,
            })
            .await
            .ok()?;
        let leader = topic.into_inner().topic?.partitions.first()?.leader_id?;
        let mut service = ClusterServiceClient::new(channel);
        let nodes = service.list_nodes(ListNodesRequest {}).await.ok()?;
        let mut nodes = nodes.into_inner().nodes.into_iter();
        let address = nodes.find(|node| node.id == leader)?.address;
        let mut addresses = self.addresses().into_iter();
        addresses.position(|at| at.to_string() == address)
    }
}

impl Index<usize> for Cluster {
    type Output = Node;

    fn index(&self, at: usize) -> &Node {
        &self.nodes[at]
    }
}

impl IndexMut<usize> for Cluster {
    fn index_mut(&mut self, at: usize) -> &mut Node {
        &mut self.nodes[at]
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        for node in &mut self.nodes {
            node.end();
        }
        if std::thread::panicking() {
            self.keep();
        }
    }
}

impl Cluster {
    /// Keeps the directories and logs, and shows where they are and how the logs end.
    pub fn keep(&mut self) {
        for node in &self.nodes {
            eprintln!("{}", node.log_end());
        }
        if let Some(directory) = self.directory.take() {
            eprintln!(
                "directories and logs are kept in {}",
                directory.keep().display()
            );
        }
    }
}
