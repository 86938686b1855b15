//! The verbs: produce, fetch, topics, status. Knows what a call means; knows nothing of gRPC, openraft or redb.
//!
//! This file starts and stops the [`Broker`]. Each verb is a method of it in the file that carries it out: start reading at
//! `produce/mod.rs`, `read/mod.rs` or `topics/mod.rs`. Every verb fails with an [`Error`] that names one fact.

mod blocking;
mod calls;
mod cluster;
mod consumer_groups;
mod error;
mod log;
mod maintenance;
mod partition;
mod produce;
mod quotas;
mod read;
mod route;
mod to_the_end;
#[cfg(feature = "tomorrow")]
mod tomorrow;
mod topics;

use std::{
    collections::BTreeSet,
    net::IpAddr,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use futures::{StreamExt as _, stream};
use tokio::{
    runtime::Handle,
    sync::{Semaphore, watch},
    task::JoinSet,
};

use crate::{
    consensus::{CatalogGroup, Groups},
    middleware::Client,
    storage::Storage,
    telemetry::{Budget, Metrics},
    types::{GroupId, NodeId, quota::Quota},
};

pub use calls::{
    Acks, Bounds, Content, Fetch, Fetched, More, OpenStream, PartitionProduced, Produce, Produced,
    ReadBatch, Session, Start, StreamTerms,
};
pub use cluster::{liveness::Liveness, placement::ClusterChanges};
pub use consumer_groups::{ConsumerGroupCaller, Delivery, Outcome, Submitted, random};
pub use error::{Error, Violation};
pub use produce::PendingProduce;
pub use quotas::{Cost, Throttled};
pub use read::{
    PartitionReader,
    pages::{Page, PageRecord},
};

/// Groups whose leadership is handed over at a time, how long each may take, and how long all of them.
const HAND_OVER_AT_ONCE: usize = 64;
const HAND_OVER_EACH_TIMEOUT: Duration = Duration::from_secs(1);
const HAND_OVER_TIMEOUT: Duration = Duration::from_secs(5);

/// How the broker behaves.
#[derive(Clone, Debug)]
pub struct Config {
    /// Bytes of produced records that may be in flight in this node; further produces wait.
    pub in_flight_bytes_max: usize,
    /// How often old records are looked for.
    pub retention_interval: Duration,
    /// How often the node that leads the catalog looks whether partitions and leaders are evenly spread.
    pub rebalance_interval: Duration,
    /// How often nodes report their load to it.
    pub load_report_interval: Duration,
    /// How often the members of groups are compared with what they are to be although nothing changed.
    pub members_interval: Duration,
    /// Whether clients are told the id of the cluster. Nodes without keys know each other by nothing else.
    pub tells_cluster_id: bool,
    /// Quotas that count where the catalog has none with the same key.
    pub quotas: Vec<Quota>,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            in_flight_bytes_max: 256 << 20,
            retention_interval: Duration::from_secs(30),
            rebalance_interval: Duration::from_secs(30),
            load_report_interval: Duration::from_secs(60),
            members_interval: Duration::from_secs(30),
            tells_cluster_id: true,
            quotas: Vec::new(),
        }
    }
}

/// What a broker is made of.
pub struct Parts {
    /// Its storage.
    pub storage: Storage,
    /// Opens groups on that storage.
    pub raft_groups: Groups,
    /// The catalog.
    pub catalog: CatalogGroup,
    /// Where it counts.
    pub metrics: Arc<Metrics>,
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
    /// Looks after retention, balance and members of groups.
    pub background: Handle,
}

/// The broker of this node. Clones share it.
#[derive(Clone)]
pub struct Broker {
    shared: Arc<Shared>,
    decompression: blocking::Decompression,
    /// Where its client is, for quotas.
    site: Option<IpAddr>,
}

struct Shared {
    raft_groups: Groups,
    catalog: CatalogGroup,
    directory: watch::Receiver<Arc<topics::directory::Directory>>,
    storage: Storage,
    metrics: Arc<Metrics>,
    liveness: Liveness,
    quotas: quotas::Quotas,
    in_flight: Arc<Semaphore>,
    forwarded_in_flight: Arc<Semaphore>,
    changes: Arc<Semaphore>,
    leaders: Arc<route::Leaders>,
    forwarding: produce::forward::Forwarding,
    pacer: produce::wide::Pacer,
    pages: read::pages::Pages,
    consumer_groups: consumer_groups::ConsumerGroups,
    reports: cluster::placement::Reports,
    overview: cluster::placement::CachedOverview,
    placer: Mutex<Option<cluster::placement::RecentPlacer>>,
    last_sent: cluster::placement::LastSent,
    last_scan: cluster::status::LastScan,
    /// Replicas of partitions led here that lack records, as of the last look.
    lagging_replicas: Mutex<BTreeSet<(GroupId, NodeId)>>,
    /// Carries what outlives the call that began it.
    runtime: Handle,
    ready: watch::Sender<bool>,
    /// Whether the catalog here is one that a leader of now has vouched for; before, it may lack the newest topics.
    has_catalog: AtomicBool,
    started: tokio::time::Instant,
    /// Whether it has stopped taking calls.
    is_stopping: AtomicBool,
    start_time_ms: i64,
    tells_cluster_id: bool,
}

/// A permit for each byte of a budget for produced records.
fn in_flight(budget: Budget, config: &Config, metrics: &Metrics) -> Arc<Semaphore> {
    let size = config.in_flight_bytes_max;
    let permits = Arc::new(Semaphore::new(size));
    let read = Arc::clone(&permits);
    budget.observe(metrics.instruments(), size, move || {
        size - read.available_permits()
    });
    permits
}

/// Keeps the groups of this node as they are to be.
fn keep_raft_groups(
    tasks: &mut JoinSet<()>,
    raft_groups: &Groups,
    catalog: &CatalogGroup,
    directory: &watch::Receiver<Arc<topics::directory::Directory>>,
    threads: &Threads,
    check_interval: Duration,
) {
    let Threads {
        metadata,
        background,
    } = threads;
    let (catalog, raft_groups) = (|| catalog.clone(), || raft_groups.clone());
    let keeping = maintenance::members::keep_catalog(catalog(), raft_groups(), check_interval);
    tasks.spawn_on(keeping, background);
    let keeping =
        maintenance::members::keep_partitions(directory.clone(), raft_groups(), check_interval);
    tasks.spawn_on(keeping, background);
    let noticing = maintenance::members::notice_removal(catalog(), raft_groups().node());
    tasks.spawn_on(noticing, metadata);
}

impl Broker {
    /// Starts a broker on the current runtime, which from then on carries its coordinators, and waits until every partition
    /// of the catalog is open or known to be broken. Its background tasks come with it.
    pub async fn start(parts: Parts) -> (Self, JoinSet<()>) {
        let Parts {
            storage,
            raft_groups,
            catalog,
            metrics,
            liveness,
            start_time_ms,
            threads,
            config,
        } = parts;
        let opener = maintenance::reconcile::Opener::new(raft_groups.clone());
        let mut tasks = JoinSet::new();
        let reconciler = (&mut tasks, &threads.metadata);
        let directory =
            maintenance::reconcile::follow(opener, catalog.watch(), &storage, reconciler);
        let directory = directory.await;
        let interval = config.members_interval;
        keep_raft_groups(
            &mut tasks,
            &raft_groups,
            &catalog,
            &directory,
            &threads,
            interval,
        );
        let leaders = Arc::new(route::Leaders::default());
        let retention = maintenance::retention::run(
            directory.clone(),
            (raft_groups.clone(), catalog.clone()),
            Arc::clone(&leaders),
            config.retention_interval,
        );
        let disk = maintenance::disk::watch(storage.clone(), raft_groups.clone());
        let leads = catalog.group().leads();
        let reports = cluster::placement::Reports::new(raft_groups.node());
        let broker = Self {
            shared: Arc::new(Shared {
                quotas: quotas::Quotas::new(config.quotas.clone(), &catalog.view()),
                in_flight: in_flight(Budget::InFlight, &config, &metrics),
                forwarded_in_flight: in_flight(Budget::Forwarded, &config, &metrics),
                raft_groups,
                catalog,
                directory,
                storage,
                metrics,
                liveness,
                changes: Arc::new(Semaphore::new(to_the_end::CHANGES_MAX)),
                leaders,
                forwarding: produce::forward::Forwarding::default(),
                pacer: produce::wide::Pacer::default(),
                pages: Default::default(),
                consumer_groups: Default::default(),
                reports,
                overview: cluster::placement::CachedOverview::default(),
                placer: Mutex::default(),
                last_sent: cluster::placement::LastSent::default(),
                last_scan: cluster::status::LastScan::default(),
                lagging_replicas: Mutex::default(),
                runtime: Handle::current(),
                ready: watch::channel(leads).0,
                has_catalog: AtomicBool::new(leads),
                started: tokio::time::Instant::now(),
                is_stopping: AtomicBool::new(false),
                start_time_ms,
                tells_cluster_id: config.tells_cluster_id,
            }),
            decompression: blocking::Decompression::default(),
            site: None,
        };
        cluster::gauges::register(&broker);
        tasks.spawn_on(retention, &threads.background);
        tasks.spawn_on(disk, &threads.background);
        broker.spawn_tasks(&mut tasks, &threads, &config);
        (broker, tasks)
    }

    /// The same broker for one client, which waits for its turn at what others wait for, too.
    #[must_use]
    pub fn for_client(&self, client: Arc<Client>) -> Self {
        Self {
            shared: Arc::clone(&self.shared),
            site: client.site(),
            decompression: self.decompression.for_client(client),
        }
    }

    fn spawn_tasks(&self, tasks: &mut JoinSet<()>, threads: &Threads, config: &Config) {
        let report = cluster::placement::report(self.clone(), config.load_report_interval);
        let balance = cluster::placement::balance(self.clone(), config.rebalance_interval);
        tasks.spawn_on(self.clone().keep_ready(), &threads.metadata);
        tasks.spawn_on(self.clone().follow_catalog(), &threads.metadata);
        tasks.spawn_on(report, &threads.metadata);
        tasks.spawn_on(balance, &threads.background);
        let survey = consumer_groups::coordinator::survey::run(self.clone());
        tasks.spawn_on(survey, &threads.background);
        tasks.spawn_on(topics::creating::finish(self.clone()), &threads.background);
        tasks.spawn_on(
            consumer_groups::topic::replicate(self.clone()),
            &threads.background,
        );
        #[cfg(feature = "tomorrow")]
        tasks.spawn(tomorrow::leave_notes(self.clone()));
    }

    /// Hands the groups that this node leads to others, so that nobody has to wait for an election.
    pub async fn hand_over(&self) {
        let directory = self.shared.directory.borrow().clone();
        let raft_groups = directory
            .partitions()
            .map(|partition| &partition.raft_group);
        let raft_groups = raft_groups.chain([self.shared.catalog.group()]);
        let handing_over = stream::iter(raft_groups)
            .for_each_concurrent(HAND_OVER_AT_ONCE, |raft_group| {
                raft_group.hand_over(HAND_OVER_EACH_TIMEOUT)
            });
        // What is not handed over in time is taken over by election.
        let _ = tokio::time::timeout(HAND_OVER_TIMEOUT, handing_over).await;
    }

    /// From now on the broker is not ready and takes no calls.
    pub fn stop_taking_calls(&self) {
        self.shared.is_stopping.store(true, Ordering::Relaxed);
        self.shared.ready.send_replace(false);
        self.shared.pacer.end();
    }

    /// Stops all groups.
    pub async fn stop(&self) {
        let directory = self.shared.directory.borrow().clone();
        futures::future::join_all(directory.partitions().map(|partition| partition.stop())).await;
        self.shared.catalog.group().stop().await;
    }

    fn directory(&self) -> topics::directory::Known {
        topics::directory::Known {
            is_whole: self.shared.has_catalog.load(Ordering::Relaxed),
            directory: self.shared.directory.borrow().clone(),
        }
    }

    fn check_ready(&self) -> Result<(), Error> {
        if self.shared.is_stopping.load(Ordering::Relaxed) {
            Err(Error::NotReady)
        } else {
            Ok(())
        }
    }
}

#[cfg(test)]
pub(crate) mod tests;
