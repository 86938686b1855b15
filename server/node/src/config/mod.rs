//! The configuration of a node: defaults, then a TOML file, then `KELDA_…` of the environment, then flags.
//!
//! It is also the one place that reads each kind of value, for the broker and for every command. Start at `sources` for the
//! sum of the settings, and at `argument` for the kinds of values.

mod advertised;
pub mod argument;
mod certificates;
mod check;
mod directories;
mod environment;
mod file;
mod flags;
mod former;
mod gossip;
mod kafka;
mod memory;
mod modules;
mod network;
pub mod path;
pub mod quota;
pub mod secrets;
mod security;
mod sources;
mod tier;

use std::{
    net::IpAddr,
    path::{Path, PathBuf},
    time::Duration,
};

use clap::{
    Arg, ArgAction, Args, ValueEnum,
    builder::{BoolishValueParser, OsStringValueParser, TypedValueParser as _},
};

pub use self::{
    advertised::{Advertised, InvalidAdvertised},
    environment::unknown_variables,
    flags::Flags,
    gossip::read_cluster_keys,
    kafka::KafkaCompression,
    memory::{MEMORY_BYTES_MIN, MemorySettings, container_memory},
    security::{AuthMode, TlsMode},
    sources::Loaded,
    tier::{TierSettings, TierStore},
};
pub use crate::types::parse::{duration, number, size, text};
pub(crate) use certificates::{CertificateFiles, RevocationContent, RevocationFiles};

use crate::{
    telemetry::NamedMax,
    types::{Address, quota::Quota},
};

/// Port of the cluster where nothing is said.
pub const CLUSTER_PORT: &str = "7946";
/// How far the port of calls between nodes is from the cluster's port.
const RAFT_PORT_OFFSET: i16 = 1000;

/// Configuration of a node. Every field is a flag of `kelda serve` and `kelda dev`, a variable of the environment and a key
/// of the TOML file, under the same name but for case and dashes, and with the same values. The comments are the help, the
/// first paragraph of each a row of the table in docs/reference/configuration.md.
#[derive(Clone, Debug, PartialEq, Eq, Args)]
#[command(mut_args(switch))]
pub struct Config {
    /// Name of the node; its data directory is bound to this name
    #[arg(long, value_name = "NAME", default_value = "node1")]
    pub node_id: String,
    /// Address to listen on; any other than loopback needs --secrets or --insecure
    #[arg(long, value_name = "IP", value_parser = network::ip, default_value = "127.0.0.1")]
    pub address: IpAddr,
    /// Port for gRPC, gRPC-Web and HTTP; 0: any free port
    #[arg(long, value_name = "PORT", default_value = "8080")]
    pub port: u16,
    /// Port for programs that were written for release 0.1; by default there is none
    ///
    /// It serves the gRPC contract of that release, on --address. See docs/run/upgrading.md.
    #[arg(long, value_name = "PORT")]
    pub legacy_port: Option<u16>,
    /// Port for gossip; calls between nodes use this port + 1000; 0, the default of dev: the node runs alone
    #[arg(long, value_name = "PORT", default_value = "0")]
    pub cluster_port: u16,
    /// Address at which clients reach the node, as host:port, host or :port; by default --address and --port
    ///
    /// For NAT and published ports of containers. The host may be a name. See docs/run/cluster.md.
    #[arg(long, value_name = "HOST:PORT")]
    pub advertise_address: Option<Advertised>,
    /// Address at which other nodes reach --cluster-port, in the same forms; by default the host of --advertise-address
    ///
    /// The advertised port + 1000 must lead to --cluster-port + 1000.
    #[arg(long, value_name = "HOST:PORT")]
    pub advertise_cluster_address: Option<Advertised>,
    /// Nodes through which to join a cluster, as host:cluster-port, separated by commas
    ///
    /// Needed only until the node has joined: after that its data directory knows the other nodes.
    #[arg(long, value_name = "HOST:PORT", value_delimiter = ',')]
    pub seeds: Vec<Address>,
    /// Bootstrap a new cluster together with the seeds once all N nodes are up; 0: join the cluster of the seeds
    ///
    /// Give every node the same N, and as --seeds either all N nodes or all but itself. Ignored once the node belongs to a
    /// cluster. A node without --seeds founds a cluster of its own.
    #[arg(long, value_name = "N", default_value = "0")]
    pub bootstrap_expect: usize,
    /// Rack of the node; the replicas of a partition are spread over racks
    #[arg(
        long,
        value_name = "NAME",
        default_value = "",
        hide_default_value = true
    )]
    pub rack: String,
    /// Data directory; repeat the flag, or separate by commas, to use several disks
    ///
    /// The directories and their order cannot change after the first start. The node takes no records while any of the disks
    /// is below --free-floor-bytes.
    #[arg(
        long,
        value_name = "DIRECTORY",
        value_delimiter = ',',
        // A path's own parser would refuse the empty name behind a trailing comma.
        value_parser = OsStringValueParser::new().map(PathBuf::from),
        default_value = "kelda-data"
    )]
    pub data_dir: Vec<PathBuf>,
    /// Keep all data in memory; it is lost when the process ends
    #[arg(long)]
    pub ephemeral: bool,
    /// Start although a storage file is missing, unreadable or from another node, and serve the rest
    ///
    /// Run `kelda storage check` first, and see docs/run/recovery.md. Damaged replicas are replaced from other nodes that have them.
    #[arg(long)]
    pub allow_damaged_storage: bool,
    /// Start on a copied data directory without waiting for all other nodes
    ///
    /// Give it for one start, and only if no node has run on the original since the copy was made. An older copy can lose records.
    #[arg(long)]
    pub allow_copied_storage: bool,
    /// Start only if the data directory belongs to this cluster
    #[arg(long, value_name = "ID")]
    pub cluster_id: Option<String>,
    /// Allow an --address other than loopback although TLS or authentication is not enforced
    #[arg(long)]
    pub insecure: bool,
    /// Reach buckets, issuers and the collector through the proxy in HTTPS_PROXY or HTTP_PROXY, except the hosts in NO_PROXY
    #[arg(long)]
    pub use_env_proxy: bool,
    /// Origins whose web pages may use the node, as scheme://host:port, separated by commas; omit ports 80 and 443
    #[arg(long, value_name = "ORIGIN", value_delimiter = ',')]
    pub allowed_origins: Vec<String>,
    /// Host names by which browsers and monitoring may call the node, separated by commas; .example.com: all subdomains
    ///
    /// IP addresses, localhost, --node-id, --advertise-address, the host name of the machine and the names in the
    /// certificate are always allowed. gRPC clients may use any name.
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    pub allowed_hosts: Vec<String>,
    /// Log level: off, error, warn, info or debug; or a list with levels of single parts, such as info,storage=debug
    ///
    /// Parts are node, config, rpc, kafka, broker, consensus, storage, membership, peers, middleware, telemetry and machine, and
    /// modules of libraries, such as h2.
    #[arg(long, value_name = "FILTER", default_value = "info")]
    pub log: String,
    /// Format of the log; json writes one object per line
    #[arg(long, value_name = "FORMAT", default_value = "text")]
    pub log_format: LogFormat,
    /// Directory from `kelda init`; turns on TLS, authentication and the cluster key
    ///
    /// Changed files take effect within seconds, without a restart. See docs/run/security.md.
    #[arg(long, value_name = "DIR", help_heading = SECURITY)]
    pub secrets: Option<PathBuf>,
    /// TLS on the ports for clients: off, optional or required; by default required if there is a certificate
    ///
    /// Health checks work without TLS in every mode.
    #[arg(long, value_name = "MODE", help_heading = SECURITY)]
    pub tls: Option<TlsMode>,
    /// PEM file with the certificate of the node and its chain; by default tls.crt of --secrets
    #[arg(long, value_name = "FILE", help_heading = SECURITY)]
    pub tls_cert_file: Option<PathBuf>,
    /// PEM file with its private key; by default tls.key of --secrets
    #[arg(long, value_name = "FILE", help_heading = SECURITY)]
    pub tls_key_file: Option<PathBuf>,
    /// PEM file with the CAs of client certificates; by default client-ca.crt of --secrets, if it exists
    #[arg(long, value_name = "FILE", help_heading = SECURITY)]
    pub tls_client_ca_file: Option<PathBuf>,
    /// PEM or DER file with the revocation lists (CRLs) of those CAs; by default client-ca.crl of --secrets, if it exists
    #[arg(long, value_name = "FILE", help_heading = SECURITY)]
    pub tls_client_crl_file: Option<PathBuf>,
    /// Mutual TLS between nodes: off, optional or required; by default as --tls with --secrets, otherwise off
    #[arg(long, value_name = "MODE", help_heading = SECURITY)]
    pub peer_tls: Option<TlsMode>,
    /// Authentication and permissions: off, report or enforce; by default enforce with --secrets or any source of credentials
    #[arg(long, value_name = "MODE", help_heading = SECURITY)]
    pub auth: Option<AuthMode>,
    /// How long a node that is cut off from the catalog trusts its tokens and grants; 0: no limit
    #[arg(long, value_name = "DURATION", value_parser = duration::duration, default_value = "5m", help_heading = SECURITY)]
    pub auth_stale_timeout: Duration,
    /// Maximum rate of calls with invalid credentials from one address; 0: no limit
    #[arg(long, value_name = "N", default_value = "100", help_heading = SECURITY)]
    pub auth_failures_per_minute: u32,
    /// File with the SHA-256 hashes of the tokens of bootstrap:admin; by default admin.sha256 of --secrets, if it exists
    #[arg(long, value_name = "FILE", help_heading = SECURITY)]
    pub admin_hash_file: Option<PathBuf>,
    /// OIDC issuers whose JWTs are accepted, separated by commas
    #[arg(long, value_name = "URL", value_delimiter = ',', help_heading = SECURITY)]
    pub oidc_issuer: Vec<String>,
    /// Audience that those JWTs must have, or several plain names separated by commas; for Cognito, the ids of app clients
    #[arg(long, value_name = "NAME", help_heading = SECURITY)]
    pub oidc_audience: Option<String>,
    /// Claim that lists the groups of a caller; by default groups
    #[arg(long, value_name = "NAME", help_heading = SECURITY)]
    pub oidc_groups_claim: Option<String>,
    /// PEM file with the CAs of the issuers; by default those of the system
    #[arg(long, value_name = "FILE", help_heading = SECURITY)]
    pub oidc_ca_file: Option<PathBuf>,
    /// Accept the service account tokens of the Kubernetes cluster in which the node runs
    #[arg(long, help_heading = SECURITY)]
    pub kubernetes_auth: bool,
    /// Audience that those tokens must have; by default kelda
    #[arg(long, value_name = "NAME", help_heading = SECURITY)]
    pub kubernetes_audience: Option<String>,
    /// Directory with the token and ca.crt of the node's own service account; by default where Kubernetes mounts them
    #[arg(long, value_name = "DIR", help_heading = SECURITY)]
    pub kubernetes_account_dir: Option<PathBuf>,
    /// Port for Kafka's clients, usually 9092; 0: any free port; by default there is none
    ///
    /// It has the same topics, consumer groups, TLS, grants and limits as --port. See docs/use/kafka.md.
    #[arg(long, value_name = "PORT", help_heading = KAFKA)]
    pub kafka_port: Option<u16>,
    /// Address at which Kafka's clients reach the node, as host:port, host or :port; by default the host of --advertise-address
    ///
    /// A client uses its bootstrap address only to learn this one. `kelda doctor` checks that it can be reached.
    #[arg(long, value_name = "HOST:PORT", help_heading = KAFKA)]
    pub advertise_kafka_address: Option<Advertised>,
    /// Let Kafka's clients create a topic by using it; on by default in dev
    #[arg(long, help_heading = KAFKA)]
    pub kafka_auto_create: bool,
    /// Compression of the batches that Kafka's consumers get: none, lz4 or zstd
    ///
    /// KafkaJS and some Python clients need further packages for lz4 and zstd.
    #[arg(long, value_name = "CODEC", default_value = "none", help_heading = KAFKA)]
    pub kafka_compression: KafkaCompression,
    /// Let Kafka's consumers skip records that are damaged on every replica; otherwise they stop there with an error
    #[arg(long, help_heading = KAFKA)]
    pub kafka_skip_lost: bool,
    /// Whether a topic of a Kafka client gets fewer replicas if nodes are lacking. It has no flag: `kelda dev` sets it.
    #[arg(skip)]
    pub kafka_caps_replicas: bool,
    /// Collector that gets traces and metrics over OTLP, such as http://collector:4317
    ///
    /// Overrides OTEL_EXPORTER_OTLP_ENDPOINT. The other OTEL_ variables set the protocol (gRPC by default), headers and sampler.
    /// With OTEL_LOGS_EXPORTER=otlp the collector gets the log too.
    #[arg(long, value_name = "URL", help_heading = TELEMETRY)]
    pub otlp_endpoint: Option<String>,
    /// Maximum number of topics with metrics of their own; further topics are counted together
    #[arg(long, value_name = "N", default_value = "100", help_heading = TELEMETRY)]
    pub metrics_topics_max: usize,
    /// Maximum number of consumer groups with metrics of their own; further ones show no lag, and are counted together
    #[arg(long, value_name = "N", default_value = "100", help_heading = TELEMETRY)]
    pub metrics_groups_max: usize,
    /// Serve CPU profiles and heap statistics under /debug/pprof, to loopback clients only
    #[arg(long, help_heading = TELEMETRY)]
    pub profiling: bool,
    /// Fail /health/ready until the replicas of an earlier node of this name are replaced, as after a lost volume
    #[arg(long, help_heading = TELEMETRY)]
    pub ready_after_replacement: bool,
    /// Default quotas per second, separated by commas, such as address:requests=1000,topic/orders:bytes-in=10MiB
    ///
    /// Give every node the same ones. `kelda quota set` overrides them, and its help explains subjects and kinds.
    #[arg(long, value_name = "SUBJECT:KIND=RATE", value_parser = quota::quota, value_delimiter = ',', help_heading = LIMITS)]
    pub quotas: Vec<Quota>,
    /// Maximum rate of appends, forwarded calls and reads from each other node; more wait, but votes and heartbeats do not
    #[arg(long, value_name = "N", default_value = "200000", help_heading = LIMITS)]
    pub peer_messages_per_second: u64,
    /// Maximum rate of the bytes of those messages
    #[arg(long, value_name = "SIZE", value_parser = size::size, default_value = "4GiB", help_heading = LIMITS)]
    pub peer_bytes_per_second: u64,
    /// Threads that serve connections, and as many that run partitions; 0: one per core
    #[arg(long, value_name = "N", default_value = "0", help_heading = LIMITS)]
    pub workers: usize,
    /// Maximum number of open connections
    #[arg(long, value_name = "N", default_value = "10000", help_heading = LIMITS)]
    pub connections_max: usize,
    /// Maximum number of concurrent unary calls; more are refused
    #[arg(long, value_name = "N", default_value = "4096", help_heading = LIMITS)]
    pub calls_max: usize,
    /// Maximum number of concurrent streams; more are refused
    #[arg(long, value_name = "N", default_value = "1024", help_heading = LIMITS)]
    pub streams_max: usize,
    /// Maximum number of concurrent watches of keys, which do not count as streams; more are refused
    #[arg(long, value_name = "N", default_value = "65536", help_heading = LIMITS)]
    pub watches_max: usize,
    /// How long running calls may take to finish when the node stops
    #[arg(long, value_name = "DURATION", value_parser = duration::duration, default_value = "10s", help_heading = LIMITS)]
    pub stop_timeout: Duration,
    /// Free disk space below which the node takes no records; reads and deletes still work
    ///
    /// Up to half of it may be space that deleted records still take, and that the node then frees. The other
    /// half should be more than --in-flight-bytes. Each storage writer reserves an eighth of it, at most 64 MiB, in a file,
    /// so that it can write what it must when other programs have filled the disk. 0: the disk may fill up, which ends the node.
    #[arg(long, value_name = "SIZE", value_parser = size::size, default_value = "1GiB", help_heading = LIMITS)]
    pub free_floor_bytes: u64,
    /// Size of the files that hold the records
    ///
    /// The node begins a new file after this many bytes of records, or after 1/64 of the disk if that is less. A file takes
    /// more than its records. After a crash the node reads and verifies the file that it wrote last.
    #[arg(long, value_name = "SIZE", value_parser = size::size, default_value = "256MiB", help_heading = LIMITS)]
    pub volume_bytes: u64,
    /// Writers to the disks, each with threads and files of its own; 0: one for each --data-dir
    ///
    /// The number cannot change after the first start; from then on 0 stands for that number. A partition always has the same
    /// writer.
    #[arg(long, value_name = "N", default_value = "0", help_heading = LIMITS)]
    pub storage_writers: usize,
    #[command(flatten)]
    pub memory: MemorySettings,
    /// Memory for recently appended records, which are then read without the disk
    #[arg(long, value_name = "SIZE", value_parser = size::size_in_memory, default_value = "32MiB", help_heading = MEMORY)]
    pub tail_bytes: usize,
    /// Memory for the page caches of the storage files
    #[arg(long, value_name = "SIZE", value_parser = size::size_in_memory, default_value = "32MiB", help_heading = MEMORY)]
    pub cache_bytes: usize,
    /// Memory for produced records that are not committed yet; when it is full, producers wait
    ///
    /// As much again is for records that other nodes forward to this one.
    #[arg(long, value_name = "SIZE", value_parser = size::size_in_memory, default_value = "256MiB", help_heading = MEMORY)]
    pub in_flight_bytes: usize,
    /// Memory for producer sessions, which detect duplicates; when it is full, those idle longest are forgotten
    ///
    /// All nodes of a cluster should have the same value. Idempotency keys may take as much again.
    #[arg(long, value_name = "SIZE", value_parser = size::size, default_value = "128MiB", help_heading = MEMORY)]
    pub session_bytes: u64,
    /// Memory for the key indexes of all replicas, at 48 bytes a key; when it is full, new keys are refused
    ///
    /// All nodes of a cluster should have the same value. A node drops an index that takes it beyond twice this.
    #[arg(long, value_name = "SIZE", value_parser = size::size, default_value = "1GiB", help_heading = MEMORY)]
    pub key_index_bytes: u64,
    /// Memory for the keys of a pass of compaction; with more keys, a pass reads the log several times
    #[arg(long, value_name = "SIZE", value_parser = size::size_in_memory, default_value = "64MiB", help_heading = MEMORY)]
    pub compaction_bytes: usize,
    /// Memory for requests that are being received; when it is full, requests are refused
    ///
    /// Decoded requests count too. Unread appends of streams that wait take up to a quarter more.
    #[arg(long, value_name = "SIZE", value_parser = size::size_in_memory, default_value = "256MiB", help_heading = MEMORY)]
    pub receive_bytes: usize,
    /// Memory for responses that are being sent; when it is full, calls wait
    #[arg(long, value_name = "SIZE", value_parser = size::size_in_memory, default_value = "256MiB", help_heading = MEMORY)]
    pub answer_bytes: usize,
    /// Interval of the retention check, which deletes old records
    #[arg(long, value_name = "DURATION", value_parser = duration::duration, default_value = "30s", help_heading = BACKGROUND)]
    pub retention_interval: Duration,
    /// Interval of the balance check, which spreads replicas and leaders evenly over the nodes
    #[arg(long, value_name = "DURATION", value_parser = duration::duration, default_value = "30s", help_heading = BACKGROUND)]
    pub rebalance_interval: Duration,
    /// Interval at which this node reports its load for the balance check; ten times as long while it is idle
    #[arg(long, value_name = "DURATION", value_parser = duration::duration, default_value = "60s", help_heading = BACKGROUND)]
    pub load_report_interval: Duration,
    /// Interval of the membership check, which gives each partition its intended replicas; a change also starts it at once
    #[arg(long, value_name = "DURATION", value_parser = duration::duration, default_value = "30s", help_heading = BACKGROUND)]
    pub members_interval: Duration,
    /// Rate at which compaction reads and writes, unless it falls behind the producers; 0: 16MiB while producers write, and no limit otherwise
    #[arg(long, value_name = "SIZE", value_parser = size::size, default_value = "0", help_heading = BACKGROUND)]
    pub compaction_bytes_per_second: u64,
    /// Read rate of the scrub, which verifies all stored data in the background; 0: no scrub
    ///
    /// At 1MiB a pass takes 17 minutes for each GiB, and 12 days for each TiB. See docs/run/recovery.md.
    #[arg(long, value_name = "SIZE", value_parser = size::size, default_value = "1MiB", help_heading = BACKGROUND)]
    pub scrub_bytes_per_second: u64,
    /// Pause between two passes of the scrub
    #[arg(long, value_name = "DURATION", value_parser = duration::duration, default_value = "24h", help_heading = BACKGROUND)]
    pub scrub_interval: Duration,
    /// Run the retention, balance and membership checks even while all partitions are idle
    ///
    /// Changes start the checks without it. Use it only to measure what they cost.
    #[arg(long, help_heading = BACKGROUND)]
    pub look_while_asleep: bool,
    /// Gossip interval: how often pending updates are sent
    #[arg(long, value_name = "DURATION", value_parser = duration::duration, default_value = "2s", help_heading = GOSSIP)]
    pub gossip_interval: Duration,
    /// Gossip fan-out: number of nodes that each update round contacts
    #[arg(long, value_name = "N", default_value = "3", help_heading = GOSSIP)]
    pub gossip_nodes: usize,
    /// Interval of the full state exchange (push/pull) with a random node
    #[arg(long, value_name = "DURATION", value_parser = duration::duration, default_value = "30s", help_heading = GOSSIP)]
    pub gossip_push_pull_interval: Duration,
    /// Failure detector: interval between probes
    #[arg(long, value_name = "DURATION", value_parser = duration::duration, default_value = "5s", help_heading = GOSSIP)]
    pub gossip_probe_interval: Duration,
    /// Failure detector: how long to wait for a reply before other nodes are asked to probe too
    #[arg(long, value_name = "DURATION", value_parser = duration::duration, default_value = "1s", help_heading = GOSSIP)]
    pub gossip_probe_timeout: Duration,
    /// Largest UDP packet
    #[arg(long, value_name = "SIZE", value_parser = size::size_in_memory, default_value = "1400", help_heading = GOSSIP)]
    pub gossip_packet_bytes: usize,
    /// Minimum interval between updates of this node's metadata
    #[arg(long, value_name = "DURATION", value_parser = duration::duration, default_value = "5s", help_heading = GOSSIP)]
    pub gossip_metadata_interval: Duration,
    /// Interval at which unchanged metadata is announced again; 0: never
    #[arg(long, value_name = "DURATION", value_parser = duration::duration, default_value = "0", help_heading = GOSSIP)]
    pub gossip_metadata_refresh: Duration,
    /// File with the gossip keys, one per line, 32 bytes as base64 or hex; the first encrypts, all decrypt
    ///
    /// To change the key of a running cluster, restart its nodes in turn three times: with the new key last, with the new
    /// key first, and without the old key.
    #[arg(long, value_name = "FILE", help_heading = GOSSIP)]
    pub gossip_key_file: Option<PathBuf>,
    #[command(flatten)]
    pub tier: TierSettings,
}

const SECURITY: &str = "Security";
const KAFKA: &str = "Kafka's clients";
const TELEMETRY: &str = "Telemetry";
const LIMITS: &str = "Limits";
const MEMORY: &str = "Memory";
const BACKGROUND: &str = "Background work";
const GOSSIP: &str = "Gossip";

/// Lets a switch have a value too, `--ephemeral=false`: the environment and the file write one.
fn switch(flag: Arg) -> Arg {
    if !matches!(flag.get_action(), ArgAction::SetTrue) {
        return flag;
    }
    flag.action(ArgAction::Set)
        .value_name("true|false")
        .value_parser(BoolishValueParser::new())
        .num_args(0..=1)
        .require_equals(true)
        .default_missing_value("true")
        .default_value("false")
        .hide_default_value(true)
        .hide_possible_values(true)
}

/// How log lines look.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum LogFormat {
    /// For people
    Text,
    /// One JSON object per line
    Json,
}

/// Why there is no configuration: all mistakes at once, each with the flag, variable or key to change.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("configuration: {}", .0.join("; "))]
pub struct Error(Vec<String>);

impl Config {
    /// How many topics and consumer groups have metrics of their own.
    pub(crate) fn named_max(&self) -> NamedMax {
        NamedMax {
            topics: self.metrics_topics_max,
            groups: self.metrics_groups_max,
        }
    }

    /// What a node of a cluster has where nothing is said.
    pub fn of_cluster() -> Self {
        Self {
            cluster_port: CLUSTER_PORT.parse().expect("it is a port"),
            ..Self::default()
        }
    }

    /// The first data directory, which says to whom all of them belong.
    pub fn first_dir(&self) -> &Path {
        self.data_dir
            .first()
            .map_or(Path::new(""), PathBuf::as_path)
    }

    /// Port of calls between nodes, if the node is not to stay alone.
    pub fn raft_port(&self) -> Option<u16> {
        (self.cluster_port != 0).then(|| self.cluster_port.saturating_add_signed(RAFT_PORT_OFFSET))
    }

    /// Threads that serve connections, and as many that run partitions.
    pub fn worker_count(&self) -> usize {
        match self.workers {
            0 => std::thread::available_parallelism().map_or(1, usize::from),
            asked => asked,
        }
    }
}

/// The address for calls between nodes of a node whose address for gossip is `seed`.
pub fn peer_address(seed: &Address) -> Option<Address> {
    seed.neighbour(RAFT_PORT_OFFSET)
}

/// The address for gossip of a node whose address for calls between nodes is `peer_address`.
pub fn cluster_address(peer_address: &Address) -> Option<Address> {
    peer_address.neighbour(-RAFT_PORT_OFFSET)
}

#[cfg(test)]
mod tests;
