//! One node in a process of its own.

use std::{
    fs::{self, OpenOptions},
    net::{Ipv4Addr, SocketAddr},
    path::{Path, PathBuf},
    process::{Child, Command, ExitStatus, Stdio},
    time::Duration,
};

use kelda_proto::v1::{
    GetStatusRequest, GetStatusResponse, cluster_service_client::ClusterServiceClient,
};
use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, kill_process, waitid};
use tempfile::TempDir;

use super::{Build, channel, ports::Ports};
use crate::wait::eventually;

/// Lines of a log that a failed test shows.
const LOG_LINES: usize = 40;

/// The flag that every node gets, unless its test says another value.
const FLOOR: &str = "--free-floor-bytes";

/// How long a node may take to answer.
const ANSWER: Duration = Duration::from_secs(2);

/// How a node is started.
#[derive(Clone, Debug)]
pub struct Options {
    pub name: String,
    pub host: Ipv4Addr,
    pub ports: Ports,
    /// The network namespace to run in.
    pub space: Option<String>,
    /// Cluster addresses of other nodes, or of proxies before them.
    pub seeds: Vec<String>,
    /// More flags.
    pub arguments: Vec<String>,
    pub build: Build,
    /// More of its environment.
    pub environment: Vec<(String, String)>,
}

impl Options {
    pub fn new(name: &str, ports: &Ports) -> Self {
        Self {
            name: name.to_owned(),
            host: Ipv4Addr::LOCALHOST,
            ports: ports.clone(),
            space: None,
            seeds: Vec::new(),
            arguments: Vec::new(),
            build: Build::This,
            environment: Vec::new(),
        }
    }

    /// The binary, where the node is.
    pub fn command(&self) -> Command {
        let binary = self.build.path();
        let mut command = match &self.space {
            // It becomes the binary, with the same process id.
            Some(space) => {
                let mut command = Command::new("ip");
                command.args(["netns", "exec", space]).arg(binary);
                command
            }
            None => Command::new(binary),
        };
        // The environment of who runs the tests configures nothing.
        for (name, _) in std::env::vars_os() {
            let text = name.to_string_lossy();
            if [
                "KELDA_",
                "OTEL_",
                "AWS_",
                "AZURE_",
                "GOOGLE_",
                "GCE_",
                "IDENTITY_",
            ]
            .iter()
            .any(|it| text.starts_with(it))
            {
                command.env_remove(name);
            }
        }
        // `make chaos` sets it, so that its faults meet volumes that are sealed, rewritten and deleted.
        let volume_bytes = std::env::var_os("KELDA_TEST_VOLUME_BYTES");
        command.envs(volume_bytes.map(|bytes| ("KELDA_VOLUME_BYTES", bytes)));
        command.envs(self.environment.iter().cloned());
        let libraries = self.environment.iter().filter(|it| it.0 == "LD_PRELOAD");
        let libraries = libraries.map(|it| it.1.clone()).reduce(|a, b| a + ":" + &b);
        command.envs(libraries.map(|all| ("LD_PRELOAD", all)));
        command
    }
}

/// A node, which may run or not.
pub struct Node {
    pub options: Options,
    directory: PathBuf,
    log: PathBuf,
    child: Option<Child>,
}

impl Node {
    pub(super) fn new(parent: &Path, options: Options) -> Self {
        Self {
            directory: parent.join(&options.name),
            log: parent.join(format!("{}.log", options.name)),
            options,
            child: None,
        }
    }

    /// Its data.
    pub fn directory(&self) -> &Path {
        &self.directory
    }

    /// Id of its cluster, once it has one: strangers are not told.
    pub fn cluster_id(&self) -> String {
        let marker = fs::read(self.directory.join("kelda.marker")).expect("it is of a cluster");
        let marker: serde_json::Value = serde_json::from_slice(&marker).expect("JSON");
        marker["cluster_id"].as_str().expect("text").to_owned()
    }

    /// Where clients reach it.
    pub fn address(&self) -> SocketAddr {
        (self.options.host, self.options.ports.client).into()
    }

    /// Where Kafka's clients reach it.
    pub fn kafka_address(&self) -> Option<SocketAddr> {
        let port = self.options.ports.kafka?;
        Some((self.options.host, port).into())
    }

    /// Where other nodes reach its gossip.
    pub fn cluster_address(&self) -> Option<SocketAddr> {
        let port = self.options.ports.cluster?;
        Some((self.options.host, port).into())
    }

    /// Where other nodes reach its Raft groups.
    pub fn peer_address(&self) -> Option<SocketAddr> {
        let port = self.options.ports.raft()?;
        Some((self.options.host, port).into())
    }

    /// Starts it on its directory, with what was left there.
    pub fn start(&mut self) {
        assert!(self.child.is_none(), "{} runs", self.options.name);
        let log = OpenOptions::new().create(true).append(true).open(&self.log);
        let log = log.expect("a file");
        let mut command = self.options.command();
        let Options {
            name,
            host,
            ports,
            seeds,
            arguments,
            ..
        } = &self.options;
        command
            .args(["serve", "--node-id", name])
            .args(["--address", &host.to_string()])
            .args(["--port", &ports.client.to_string()])
            .args(["--workers", "2"])
            .arg("--data-dir")
            .arg(&self.directory);
        if !arguments.iter().any(|it| it == FLOOR) {
            command.args([FLOOR, "1MiB"]);
        }
        if !host.is_loopback() {
            command.arg("--insecure");
        }
        // 0: it stays alone.
        let cluster_port = ports.cluster.unwrap_or(0);
        command.args(["--cluster-port", &cluster_port.to_string()]);
        if let Some(port) = ports.kafka {
            command.args(["--kafka-port", &port.to_string()]);
        }
        if !seeds.is_empty() {
            command.args(["--seeds", &seeds.join(",")]);
        }
        command
            .args(arguments)
            .stdin(Stdio::null())
            .stdout(log.try_clone().expect("a file"))
            .stderr(log);
        self.child = Some(command.spawn().expect("the binary starts"));
    }

    /// Memory of its process, by a line of `/proc/PID/status`: `VmRSS:` now, or `VmHWM:` at its peak.
    pub fn memory_mib(&self, line: &str) -> u32 {
        let child = self.child.as_ref().expect("it runs");
        let status = fs::read_to_string(format!("/proc/{}/status", child.id())).expect("it runs");
        let mut words = status.split_whitespace().skip_while(|word| *word != line);
        let kib: u32 = words.nth(1).and_then(|it| it.parse().ok()).expect("listed");
        kib >> 10
    }

    /// Lets the kernel enforce a limit on its process from now on.
    #[cfg(target_os = "linux")]
    pub fn limit(&self, resource: rustix::process::Resource, limit: u64) {
        let pid = self.child.as_ref().map(Pid::from_child).expect("it runs");
        let limit = rustix::process::Rlimit {
            current: Some(limit),
            maximum: Some(limit),
        };
        rustix::process::prlimit(Some(pid), resource, limit).expect("it is ours");
    }

    /// The names of its threads.
    pub fn threads(&self) -> Vec<String> {
        let child = self.child.as_ref().expect("it runs");
        let tasks = fs::read_dir(format!("/proc/{}/task", child.id())).expect("it runs");
        let name = |task: fs::DirEntry| fs::read_to_string(task.path().join("comm")).ok();
        let names = tasks.filter_map(|task| name(task.ok()?));
        names.map(|name| name.trim_end().to_owned()).collect()
    }

    /// How many times its threads of this name have gone to sleep.
    pub fn sleeps(&self, thread: &str) -> u64 {
        let child = self.child.as_ref().expect("it runs");
        let tasks = fs::read_dir(format!("/proc/{}/task", child.id())).expect("it runs");
        let sleeps = |task: fs::DirEntry| {
            let status = fs::read_to_string(task.path().join("status")).ok()?;
            let field = |name| status.lines().find_map(|line| line.strip_prefix(name));
            field("Name:").filter(|name| name.trim() == thread)?;
            field("voluntary_ctxt_switches:")?
                .trim()
                .parse::<u64>()
                .ok()
        };
        tasks.filter_map(|task| sleeps(task.ok()?)).sum()
    }

    pub(super) fn is_started(&self) -> bool {
        self.child.is_some()
    }

    /// Whether it runs; a node that ended by itself fails the test.
    pub fn runs(&mut self) -> bool {
        let Some(child) = &mut self.child else {
            return false;
        };
        if let Some(status) = child.try_wait().expect("it is ours") {
            panic!("{} ended by itself: {status}", self.options.name);
        }
        true
    }

    /// Waits until it can serve and knows of this many nodes, and returns its status.
    pub async fn ready(&mut self, nodes: usize) -> GetStatusResponse {
        let service = ClusterServiceClient::new(channel(self.address()));
        let name = format!("{} is ready", self.options.name);
        let status = async |runs: bool| {
            assert!(runs, "only what runs gets ready");
            let mut service = service.clone();
            let answer = service.get_status(GetStatusRequest {});
            // One that has its port but no cluster yet does not answer.
            let answer = tokio::time::timeout(ANSWER, answer).await.ok()?;
            let status = answer.ok()?.into_inner();
            let known = usize::try_from(status.node_count).ok()?;
            (status.ready && known == nodes).then_some(status)
        };
        eventually(&name, || status(self.runs())).await
    }

    /// Kills it as kill -9 does.
    pub fn kill(&mut self) {
        assert!(self.runs(), "{} does not run", self.options.name);
        self.end();
    }

    /// Stops it in order, and returns how it ended.
    pub async fn terminate(&mut self) -> ExitStatus {
        self.signal(Signal::TERM);
        self.ended().await
    }

    /// The same, and asserts that it ends well.
    pub async fn stop(&mut self) {
        let ended = self.terminate().await;
        assert!(ended.success(), "it does not stop in order: {ended}");
    }

    /// Waits until it ends by itself, and returns how.
    pub async fn ended(&mut self) -> ExitStatus {
        let name = format!("{} stops", self.options.name);
        // Kept until it has ended, or a test that fails here would leave it running.
        let child = self.child.as_mut().expect("it was started");
        let look = || std::future::ready(child.try_wait().expect("it is ours"));
        let status = eventually(&name, look).await;
        self.child = None;
        status
    }

    /// Stops it between any two instructions, until it is resumed. Returns when the last of its threads has stopped.
    pub fn pause(&mut self) {
        self.signal(Signal::STOP);
        let child = WaitId::Pid(Pid::from_child(self.child.as_ref().expect("it runs")));
        let options = WaitIdOptions::STOPPED | WaitIdOptions::EXITED | WaitIdOptions::NOWAIT;
        waitid(child, options).expect("it is ours");
    }

    /// Lets it go on.
    pub fn resume(&mut self) {
        self.signal(Signal::CONT);
    }

    /// Deletes its data.
    pub fn wipe(&mut self) {
        assert!(self.child.is_none(), "{} runs", self.options.name);
        fs::remove_dir_all(&self.directory).expect("deleted");
    }

    /// A copy of its data, made while it does not run or is paused.
    pub fn copy(&self) -> TempDir {
        let copy = tempfile::tempdir().expect("a directory");
        copy_files(&self.directory, copy.path());
        copy
    }

    /// Puts its data back to a copy.
    pub fn put_back(&mut self, copy: &TempDir) {
        if self.directory.exists() {
            self.wipe();
        }
        copy_files(copy.path(), &self.directory);
    }

    pub fn signal(&mut self, signal: Signal) {
        assert!(self.runs(), "{} does not run", self.options.name);
        let child = self.child.as_ref().expect("it runs");
        // Its id is not another's, as nobody has waited for its end.
        kill_process(Pid::from_child(child), signal).expect("it is ours");
    }

    /// Makes sure that it does not run.
    pub(super) fn end(&mut self) {
        if let Some(mut child) = self.child.take() {
            // Both fail only if it has ended, which is what is wanted.
            let _ = child.kill();
            let _ = child.wait();
        }
    }

    /// All that it has logged, over all its starts.
    pub fn log(&self) -> String {
        let bytes = fs::read(&self.log).unwrap_or_default();
        String::from_utf8_lossy(&bytes).into_owned()
    }

    pub(super) fn log_end(&self) -> String {
        let log = self.log();
        let skipped = log.lines().count().saturating_sub(LOG_LINES);
        let lines: Vec<_> = log.lines().skip(skipped).collect();
        format!("--- {} ---\n{}", self.options.name, lines.join("\n"))
    }
}

fn copy_files(from: &Path, to: &Path) {
    fs::create_dir_all(to).expect("created");
    for file in fs::read_dir(from).expect("listed") {
        let file = file.expect("listed");
        fs::copy(file.path(), to.join(file.file_name())).expect("copied");
    }
}
