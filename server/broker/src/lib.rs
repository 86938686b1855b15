//! The verbs: produce, fetch, topics, consumer groups, status. Knows what a call means; knows nothing of openraft or redb, and
//! serves no gRPC.
//!
//! `core/` has partitions, routing, produce and read, and uses nothing in `features/`. `ARCHITECTURE.md` draws the order of both.
//!
//! Each verb is a method of one part, and a part holds only the parts that it uses. `wiring.rs` builds them in the order of
//! their dependencies, and [`Broker`] hands them to `rpc`. Start reading at `core/produce/mod.rs` or `core/read/mod.rs`.
//! Every verb fails with an [`Error`] that names one fact.

// The two folders are not modules: a module's path is the target of its log lines, which users filter and match.

#[path = "core/age.rs"]
mod age;
#[path = "core/blocking.rs"]
mod blocking;
#[path = "core/budgets.rs"]
mod budgets;
#[path = "core/calls/mod.rs"]
mod calls;
#[path = "core/catalog.rs"]
mod catalog;
#[path = "core/contract.rs"]
mod contract;
#[path = "core/directory/mod.rs"]
mod directory;
#[path = "core/error/mod.rs"]
mod error;
#[path = "core/log/mod.rs"]
mod log;
#[path = "core/partition.rs"]
mod partition;
#[path = "core/peer.rs"]
mod peer;
#[path = "core/produce/mod.rs"]
mod produce;
#[path = "core/proof/mod.rs"]
mod proof;
#[path = "core/quotas/mod.rs"]
mod quotas;
#[path = "core/random.rs"]
mod random;
#[path = "core/read/mod.rs"]
mod read;
#[path = "core/readiness.rs"]
mod readiness;
#[path = "core/route.rs"]
mod route;
#[path = "core/space.rs"]
mod space;
#[path = "core/tenure/mod.rs"]
mod tenure;
#[path = "core/timing.rs"]
mod timing;
#[path = "core/to_the_end.rs"]
mod to_the_end;
#[path = "core/validation/mod.rs"]
mod validation;

#[path = "features/access/mod.rs"]
mod access;
#[path = "features/audit.rs"]
mod audit;
#[path = "features/cluster/mod.rs"]
mod cluster;
#[path = "features/compaction/mod.rs"]
mod compaction;
#[path = "features/consumer_groups/mod.rs"]
mod consumer_groups;
#[path = "features/jobs/mod.rs"]
mod jobs;
#[path = "features/maintenance/mod.rs"]
mod maintenance;
#[path = "features/retention/mod.rs"]
mod retention;
#[path = "features/schemas/mod.rs"]
mod schemas;
#[path = "features/stats/mod.rs"]
mod stats;
#[path = "features/tables/mod.rs"]
mod tables;
#[path = "features/tier/mod.rs"]
mod tier;
#[cfg(feature = "tomorrow")]
#[path = "features/tomorrow.rs"]
mod tomorrow;
#[path = "features/topics/mod.rs"]
mod topics;
#[path = "features/transactions/mod.rs"]
mod transactions;

#[cfg(any(test, feature = "testing"))]
pub mod testing;
mod wiring;

use std::{sync::Arc, time::Duration};

use directory::lookup::TopicLookup;
use futures::{StreamExt as _, stream};
use kelda_admission::auth::Authenticator;
use kelda_consensus::{CatalogGroup, Groups};
use kelda_storage::Storage;
use kelda_telemetry::Metrics;
use kelda_types::quota::Quota;
use readiness::Readiness;
use tokio::{runtime::Handle, sync::watch};

pub use access::AccessAdmin;
pub use budgets::Budgets;
pub use calls::{
    Acks, Bounds, Content, Fetch, Fetched, More, OpenStream, PartitionProduced, Produce, Produced,
    ReadBatch, Session, Start, StreamTerms,
};
pub use cluster::{
    joining::Registrar,
    liveness::Liveness,
    placement::{ClusterChanges, Overviews, Placement},
    status::NodeStatus,
};
pub use consumer_groups::{
    ConsumerGroupCaller, ConsumerGroups, Delivery, EncodeLeased, LeasedRecord, Outcome, Submitted,
    split_resume_token, without_filter,
};
pub use error::{
    Error, InvalidRecords, ScheduleError, SchemaError, SequenceFault, TableError, TransactionError,
    Violation,
};
pub use jobs::{Jobs, SCHEDULES_PAGE_BYTES_MAX};
pub use produce::{
    PendingProduce, ProduceOptions, Producer,
    foreign::{ConvertError, Converted, ForeignBatch},
    restore::Restorer,
    sequences::RecordSession,
};
pub use proof::{Proof, Visibility, may};
pub use quotas::{Cost, Quotas, Throttle, Throttled};
pub use random::random;
pub use read::{
    Matches, PartitionReader, Reader,
    finder::{OffsetFinder, TimedOffset},
    pages::Page,
    records::{BatchRecords, MESSAGE_OVERHEAD_MAX, PageRecord, RECORD_OVERHEAD_MAX},
};
pub use schemas::{DECODED_BYTES_MAX, SchemaAdmin};
pub use stats::Stats;
pub use tables::{
    KEYS_PAGE_BYTES_MAX, KeyReader, KeyWatch, KeyWrite, Tables, WATCH_HEARTBEAT_INTERVAL,
};
pub use tier::TierConfig;
pub use topics::{Location, TopicAdmin};
pub use transactions::participant::Participants;
pub use transactions::{Cuts, Transactions, writers::Writers};

/// Groups whose leadership is handed over at a time, how long each may take, and how long all of them.
const HAND_OVER_AT_ONCE: usize = 64;
const HAND_OVER_EACH_TIMEOUT: Duration = Duration::from_secs(1);
const HAND_OVER_TIMEOUT: Duration = Duration::from_secs(5);

/// How the broker behaves.
#[derive(Clone, Debug)]
pub struct Config {
    /// Bytes of produced records that may be in flight in this node; further produces wait.
    pub in_flight_bytes_max: usize,
    /// Interval of the retention check.
    pub retention_interval: Duration,
    /// How often the node that leads the catalog checks whether partitions and leaders are evenly spread.
    pub rebalance_interval: Duration,
    /// How often nodes report their load to it.
    pub load_report_interval: Duration,
    /// How often the members of groups are compared with what they are to be although nothing changed.
    pub members_interval: Duration,
    /// Memory for the hashes of keys in a pass of compaction.
    pub compaction_bytes: usize,
    /// Bytes that passes read and write in a second, unless they fall behind. 0: the background budget alone limits them.
    pub compaction_rate: u64,
    /// Memory for the key indexes of all replicas.
    pub key_index_bytes: u64,
    /// The same before the node's memory lowered it, or 0. Indexes that fit into it stay loaded.
    pub unlimited_key_index_bytes: u64,
    /// The other budgets.
    pub budgets: Budgets,
    /// How fast the scrub reads; 0: there is none.
    pub scrub_bytes_per_second: u64,
    /// Pause between two passes of the scrub.
    pub scrub_interval: Duration,
    /// Whether clients are told the id of the cluster. Nodes without keys know each other by nothing else.
    pub tells_cluster_id: bool,
    /// Whether the replicas of an earlier node of this name count as not caught up.
    pub ready_after_replacement: bool,
    /// Quotas that count where the catalog has none with the same key.
    pub quotas: Vec<Quota>,
    /// The OIDC issuers that the node trusts. If there is only one, a grant need not name it.
    pub oidc_issuers: Vec<String>,
    /// Where Kafka's clients reach this node, as host:port.
    pub kafka_address: Option<String>,
    /// The store of tiered topics.
    pub tier: Option<TierConfig>,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            in_flight_bytes_max: 256 << 20,
            retention_interval: Duration::from_secs(30),
            rebalance_interval: Duration::from_secs(30),
            load_report_interval: Duration::from_secs(60),
            members_interval: Duration::from_secs(30),
            compaction_bytes: 64 << 20,
            compaction_rate: 0,
            key_index_bytes: 1 << 30,
            unlimited_key_index_bytes: 0,
            budgets: Budgets::default(),
            scrub_bytes_per_second: 1 << 20,
            scrub_interval: Duration::from_secs(24 * 3600),
            tells_cluster_id: true,
            ready_after_replacement: false,
            quotas: Vec::new(),
            oidc_issuers: Vec::new(),
            kafka_address: None,
            tier: None,
        }
    }
}

/// The node gives these to its broker.
pub struct Resources {
    /// Its storage.
    pub storage: Storage,
    /// Opens groups on that storage.
    pub raft_groups: Groups,
    /// The catalog.
    pub catalog: CatalogGroup,
    /// Where it counts.
    pub metrics: Arc<Metrics>,
    /// Checks credentials, unless authentication is off.
    pub authenticator: Option<Arc<Authenticator>>,
    /// Who lives.
    pub liveness: Liveness,
    /// When the process started, for people.
    pub start_time_ms: i64,
    /// Where its background tasks run.
    pub threads: Threads,
    /// How it behaves.
    pub config: Config,
}

/// Runtimes for what goes on in the background, by what it is for: so that a look at the threads tells what it costs.
#[derive(Clone, Debug)]
pub struct Threads {
    /// Carries news of topics, nodes and leaders.
    pub metadata: Handle,
    /// Maintains retention, balance and the members of Raft groups.
    pub background: Handle,
}

/// The parts of this node's broker. Clones share them.
///
/// It has no verbs of its own, and no part refers to it: `rpc` takes the parts that each service needs. The peer service
/// is the exception and holds all of it: it serves Raft before any part exists, and then gets the parts in one step.
#[derive(Clone)]
pub struct Broker {
    catalog: CatalogGroup,
    authenticator: Option<Arc<Authenticator>>,
    audit: Option<Arc<audit::AuditWriter>>,
    lookup: Arc<TopicLookup>,
    readiness: Arc<Readiness>,
    access: Arc<AccessAdmin>,
    quotas: Arc<Quotas>,
    reader: Reader,
    producer: Arc<Producer>,
    restorer: Arc<Restorer>,
    placement: Arc<Placement>,
    topics: Arc<TopicAdmin>,
    consumer_groups: Arc<ConsumerGroups>,
    registrar: Arc<Registrar>,
    status: Arc<NodeStatus>,
    stats: Arc<Stats>,
    schemas: Arc<SchemaAdmin>,
    tables: Arc<Tables>,
    transactions: Arc<Transactions>,
    participants: Arc<Participants>,
    jobs: Arc<Jobs>,
    writers: Arc<Writers>,
    host: Arc<transactions::home::Host>,
    cuts: Arc<Cuts>,
}

impl Broker {
    /// Appends records.
    pub fn producer(&self) -> &Arc<Producer> {
        &self.producer
    }

    /// Appends the records of a backup.
    pub fn restorer(&self) -> &Arc<Restorer> {
        &self.restorer
    }

    /// Reads records. Use [`Reader::for_client`] on behalf of a client.
    pub fn reader(&self) -> &Reader {
        &self.reader
    }

    /// Serves consumer groups.
    pub fn consumer_groups(&self) -> &Arc<ConsumerGroups> {
        &self.consumer_groups
    }

    /// Reads and writes by key.
    pub fn tables(&self) -> &Arc<Tables> {
        &self.tables
    }

    /// Adds unique jobs, and manages schedules.
    pub fn jobs(&self) -> &Arc<Jobs> {
        &self.jobs
    }

    /// Runs transactions.
    pub fn transactions(&self) -> &Arc<Transactions> {
        &self.transactions
    }

    /// Takes and holds cuts.
    pub fn cuts(&self) -> &Arc<Cuts> {
        &self.cuts
    }

    /// Serves Kafka's transactions.
    pub fn writers(&self) -> &Writers {
        &self.writers
    }

    /// Carries out the steps of transactions in partitions.
    pub fn participants(&self) -> &Arc<Participants> {
        &self.participants
    }

    /// Manages topics.
    pub fn topics(&self) -> &Arc<TopicAdmin> {
        &self.topics
    }

    /// Manages the schemas of topics.
    pub fn schemas(&self) -> &Arc<SchemaAdmin> {
        &self.schemas
    }

    /// Places and moves replicas, and drains and removes nodes.
    pub fn placement(&self) -> &Arc<Placement> {
        &self.placement
    }

    /// Manages tokens and grants.
    pub fn access(&self) -> &Arc<AccessAdmin> {
        &self.access
    }

    /// Manages quotas. A [`Throttle`] applies them to a client.
    pub fn quotas(&self) -> &Arc<Quotas> {
        &self.quotas
    }

    /// Checks credentials against the catalog, unless authentication is off.
    pub fn authenticator(&self) -> Option<&Arc<Authenticator>> {
        self.authenticator.as_ref()
    }

    /// Registers joining nodes.
    pub fn registrar(&self) -> &Registrar {
        &self.registrar
    }

    /// Reports on this node.
    pub fn status(&self) -> &Arc<NodeStatus> {
        &self.status
    }

    /// Adds up the figures of all nodes.
    pub fn stats(&self) -> &Arc<Stats> {
        &self.stats
    }

    /// Nodes, topics and partitions, as far as this node knows.
    pub fn catalog(&self) -> &CatalogGroup {
        &self.catalog
    }

    /// Whether this node can serve: it belongs to the cluster, has heard from a leader of the catalog within the last two seconds,
    /// has the current catalog, and is not stopping.
    pub fn readiness(&self) -> watch::Receiver<bool> {
        self.readiness.watch()
    }

    /// Number of replicas that have not caught up since this node began to serve; none until it has counted them.
    pub fn catching_up(&self) -> watch::Receiver<Option<usize>> {
        self.readiness.catching_up()
    }

    /// Hands the groups that this node leads to others, so that nobody has to wait for an election.
    pub async fn hand_over(&self) {
        let directory = self.lookup.directory();
        let raft_groups = directory
            .partitions()
            .map(|partition| &partition.raft_group);
        let raft_groups = raft_groups.chain([self.catalog.group()]);
        let handing_over = stream::iter(raft_groups)
            .for_each_concurrent(HAND_OVER_AT_ONCE, |raft_group| {
                raft_group.hand_over(HAND_OVER_EACH_TIMEOUT)
            });
        // What is not handed over in time is taken over by election.
        let _ = tokio::time::timeout(HAND_OVER_TIMEOUT, handing_over).await;
    }

    /// Writes the waiting audit events, while the broker still takes records.
    pub async fn flush_audit(&self) {
        if let Some(audit) = &self.audit {
            audit.flush().await;
        }
    }

    /// From now on the broker is not ready and takes no calls.
    pub fn stop_taking_calls(&self) {
        self.readiness.stop();
        self.producer.stop_pacing();
    }

    /// Stops all groups.
    pub async fn stop(&self) {
        if let Some(audit) = &self.audit {
            audit.abandon().await;
        }
        let directory = self.lookup.directory();
        futures::future::join_all(directory.partitions().map(|partition| partition.stop())).await;
        self.catalog.group().stop().await;
    }
}

#[cfg(test)]
mod tests;
