//! A cluster under test: three or more processes of the real binary on one machine and disk.

use std::{
    fs::{self, File},
    net::{SocketAddr, TcpListener, UdpSocket},
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    thread,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, bail};

use crate::{client::Client, page, process, workspace::Workspace};

/// Nodes that found a cluster. Most cases have no others.
pub(crate) const NODES: usize = 3;
/// How far the port of calls between nodes is from the cluster's port.
const RAFT_PORT_OFFSET: u16 = 1000;
/// How long the nodes may take to serve.
const START_MAX: Duration = Duration::from_secs(60);
/// A new cluster is looked over by its balancer this long after its start, and moves some leaders.
const FIRST_BALANCE: Duration = Duration::from_secs(35);
/// Between two looks at a page.
const LOOK_AGAIN: Duration = Duration::from_millis(500);

/// A running cluster. Its processes are killed when it is dropped.
#[derive(Debug)]
pub(crate) struct Cluster {
    nodes: Vec<Node>,
    started: Instant,
}

/// A node of it.
#[derive(Debug)]
pub(crate) struct Node {
    child: Child,
    address: SocketAddr,
    log: PathBuf,
}

impl Cluster {
    /// Starts a cluster on `directory`, each node with these options too, and waits until all serve.
    pub(crate) fn start(workspace: &Workspace, directory: &Path, options: &[&str]) -> Result<Self> {
        Self::start_behind(workspace, directory, options, |_| Ok(()))
    }

    /// The same, but first calls `prepare` with the port on which each node will be called by the others.
    pub(crate) fn start_behind(
        workspace: &Workspace,
        directory: &Path,
        options: &[&str],
        prepare: impl Fn(u16) -> Result<()>,
    ) -> Result<Self> {
        let ports = cluster_ports(NODES)?;
        for (_, port) in &ports {
            prepare(port + RAFT_PORT_OFFSET)?;
        }
        Self::start_on(workspace, directory, options, &ports)
    }

    /// Starts so many nodes at once. Those beyond [`NODES`] join the others.
    pub(crate) fn start_many(workspace: &Workspace, directory: &Path, size: usize) -> Result<Self> {
        Self::start_on(workspace, directory, &[], &cluster_ports(size)?)
    }

    fn start_on(
        workspace: &Workspace,
        directory: &Path,
        options: &[&str],
        ports: &[(SocketAddr, u16)],
    ) -> Result<Self> {
        let started = Instant::now();
        let founders = NODES.to_string();
        let founding = [&["--bootstrap-expect", founders.as_str()], options].concat();
        let seeds: Vec<String> = ports[..NODES]
            .iter()
            .map(|(_, port)| format!("127.0.0.1:{port}"))
            .collect();
        let nodes = (1..).zip(ports).map(|(number, (address, port))| {
            Node::spawn(
                workspace,
                &directory.join(format!("node{number}")),
                *address,
                &[
                    "--node-id",
                    &format!("node{number}"),
                    "--cluster-port",
                    &port.to_string(),
                    "--seeds",
                    &seeds.join(","),
                ],
                if number <= NODES { &founding } else { options },
            )
        });
        let mut cluster = Self {
            nodes: nodes.collect::<Result<Vec<_>>>()?,
            started,
        };
        cluster.wait_until_ready()?;
        Ok(cluster)
    }

    /// Looks at all nodes each time: the first never gets ready if another has ended.
    fn wait_until_ready(&mut self) -> Result<()> {
        let since = Instant::now();
        loop {
            for (number, node) in (1..).zip(&mut self.nodes) {
                if let Some(status) = node.child.try_wait()? {
                    bail!("node{number} ended with {status}: {}", node.last_words());
                }
            }
            let is_ready = |node: &Node| matches!(node.metric("kelda_ready"), Ok(Some(1.0)));
            let Some(late) = self.nodes.iter().find(|node| !is_ready(node)) else {
                return Ok(());
            };
            if since.elapsed() > START_MAX {
                bail!(
                    "a node is not ready after {START_MAX:?}: {}",
                    late.last_words()
                );
            }
            thread::sleep(LOOK_AGAIN);
        }
    }

    /// The nodes.
    pub(crate) fn nodes(&self) -> &[Node] {
        &self.nodes
    }

    /// A client that knows all nodes.
    pub(crate) fn client<'a>(&self, workspace: &'a Workspace) -> Client<'a> {
        Client::of_all(
            workspace,
            self.nodes.iter().map(|node| node.address).collect(),
        )
    }

    /// Waits until all partitions, this many, have nothing to do on each node, and were balanced.
    pub(crate) fn wait_until_quiet(&self, partitions: u32, patience: Duration) -> Result<()> {
        self.wait_until_quiesced(partitions, patience)?;
        thread::sleep(FIRST_BALANCE);
        self.wait_until_quiesced(partitions, patience)
    }

    /// The same, but sooner, for partitions that were created right after the start.
    pub(crate) fn wait_until_balanced(&self, partitions: u32, patience: Duration) -> Result<()> {
        thread::sleep(FIRST_BALANCE.saturating_sub(self.age()));
        self.wait_until_quiesced(partitions, patience)
    }

    /// Each partition has three replicas.
    fn wait_until_quiesced(&self, partitions: u32, patience: Duration) -> Result<()> {
        let (since, replicas) = (Instant::now(), f64::from(partitions * 3));
        let of_node = |node: &Node| Ok(node.metric("kelda_quiesced_partitions")?.unwrap_or(0.0));
        loop {
            match self.nodes.iter().map(of_node).sum::<Result<f64>>() {
                Ok(quiet) if quiet >= replicas => return Ok(()),
                quiet if since.elapsed() > patience => {
                    bail!(
                        "{} of {replicas} replicas are quiet after {patience:?}",
                        quiet?
                    );
                }
                _ => thread::sleep(LOOK_AGAIN),
            }
        }
    }

    /// Time since the first process was started.
    pub(crate) fn age(&self) -> Duration {
        self.started.elapsed()
    }

    /// Lets all nodes share one core, and says which.
    pub(crate) fn pin_to_one_core(&self) -> Result<usize> {
        let core = process::first_core()?;
        let mut nodes = self.nodes.iter();
        nodes.try_for_each(|node| process::pin(node.child.id(), core))?;
        Ok(core)
    }

    /// CPU time of all nodes.
    pub(crate) fn cpu(&self) -> Result<Duration> {
        self.nodes.iter().map(Node::cpu).sum()
    }

    /// Bytes that all nodes had written to disks.
    pub(crate) fn written(&self) -> Result<u64> {
        let nodes = self.nodes.iter();
        nodes.map(|node| process::written(node.child.id())).sum()
    }

    /// Ends the last node as kill -9 does.
    pub(crate) fn kill_last(&mut self) -> Result<()> {
        let mut node = self.nodes.pop().context("no node is left")?;
        node.child.kill()?;
        node.child.wait()?;
        Ok(())
    }
}

impl Node {
    fn spawn(
        workspace: &Workspace,
        directory: &Path,
        address: SocketAddr,
        place: &[&str],
        options: &[&str],
    ) -> Result<Self> {
        fs::create_dir_all(directory)?;
        let log = directory.join("node.log");
        let output = File::create(&log).context("cannot write the node's log")?;
        let child = Command::new(workspace.kelda())
            .args(["serve", "--port", &address.port().to_string()])
            .arg("--data-dir")
            .arg(directory.join("data"))
            .args(place)
            .args(options)
            .stdin(Stdio::null())
            .stdout(output.try_clone()?)
            .stderr(output)
            .spawn()
            .context("cannot start a node")?;
        Ok(Self {
            child,
            address,
            log,
        })
    }

    /// Where it listens for clients.
    pub(crate) fn address(&self) -> SocketAddr {
        self.address
    }

    /// Its process.
    pub(crate) fn pid(&self) -> u32 {
        self.child.id()
    }

    /// CPU time of the process.
    pub(crate) fn cpu(&self) -> Result<Duration> {
        process::cpu(self.child.id()).with_context(|| self.last_words())
    }

    /// CPU time of the threads of this name.
    pub(crate) fn cpu_of_threads(&self, name: &str) -> Result<Duration> {
        process::cpu_of_threads(self.child.id(), name).with_context(|| self.last_words())
    }

    /// Memory of the process.
    pub(crate) fn memory(&self) -> Result<process::Memory> {
        process::memory(self.child.id()).with_context(|| self.last_words())
    }

    /// Sum of the series of a metric, or nothing if it has none.
    pub(crate) fn metric(&self, name: &str) -> Result<Option<f64>> {
        let page = page::metrics(self.address).with_context(|| self.last_words())?;
        Ok(page::sum(&page, name))
    }

    fn last_words(&self) -> String {
        let log = fs::read_to_string(&self.log).unwrap_or_default();
        log.lines().last().unwrap_or("it wrote nothing").to_owned()
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        // Both fail only if the process has ended already, which is what is wanted.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// For each node the address for clients and the cluster port. Nobody used them a moment ago, nor the ports that go with
/// them. All are held until the last is found, so that no two are the same.
fn cluster_ports(size: usize) -> Result<Vec<(SocketAddr, u16)>> {
    let mut ports = Vec::new();
    let mut held = Vec::new();
    for _ in 0..1000 {
        let listener = TcpListener::bind("127.0.0.1:0").context("no free port")?;
        let port = listener.local_addr()?.port();
        let raft = port.checked_add(RAFT_PORT_OFFSET);
        if let Some(raft) = raft
            && let Ok(raft) = TcpListener::bind(("127.0.0.1", raft))
            && let Ok(gossip) = UdpSocket::bind(("127.0.0.1", port))
        {
            let client = TcpListener::bind("127.0.0.1:0").context("no free port")?;
            ports.push((client.local_addr()?, port));
            held.push((listener, raft, gossip, client));
        }
        if ports.len() == size {
            return Ok(ports);
        }
    }
    bail!("no {size} free ports with free ports {RAFT_PORT_OFFSET} above them")
}
