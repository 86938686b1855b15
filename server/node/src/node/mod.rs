//! The composition root: the one file that knows every module. Starts a node, and stops it in order.

mod addresses;
mod bootstrap;
mod cluster_keys;
mod error;
mod following;
mod gossip;
mod identity;
mod kafka;
mod opening;
mod reach;
mod security;
mod standing;
mod stopping;
mod threads;
mod waiting;

use std::{net::SocketAddr, sync::Arc, time::Duration};

use futures::{FutureExt as _, future::BoxFuture};
use gossip::Gossip;
use identity::Identity;
use kafka::KafkaPort;
use kelda_proto::internal::v1::catalog_command::RegisterNode;
use reach::Reach;
use security::{Secrets, Security};
use standing::Standing;
use threads::Threads;
use tokio::{sync::watch, task::JoinSet};
use waiting::Waiting;

use crate::{
    broker::{self, Broker},
    config::Config,
    consensus::{CatalogGroup, Groups},
    machine::protocol::PROTOCOL,
    middleware::PeerIdentity,
    peers::{AddressBook, Peers, Roll},
    rpc,
    storage::{Marker, Storage},
    telemetry::{Heap, Metrics, clock},
};

pub use error::StartError;
pub use identity::claim;
pub use standing::Disowned;

/// Version of this software.
pub const VERSION: &str = env!("CARGO_PKG_VERSION");

/// A running node.
pub struct Node {
    broker: Broker,
    tasks: JoinSet<()>,
    following: JoinSet<()>,
    gossip: Gossip,
    server: rpc::Server,
    kafka_address: Option<SocketAddr>,
    peer_server: Option<rpc::Server>,
    storage: Storage,
    stop_timeout: Duration,
    cluster_id: String,
    disowned: watch::Receiver<Option<Disowned>>,
    _security: Security,
    /// Last, for the tasks on them.
    threads: Threads,
}

impl Node {
    /// Starts a node on the current runtime, which from then on carries its catalog and its calls to others, and answers once it serves.
    pub async fn start(config: Config) -> Result<Self, StartError> {
        Self::start_with(config, Heap::default()).await
    }

    /// As [`Node::start`], for a program whose allocator has statistics.
    pub fn start_with(config: Config, heap: Heap) -> BoxFuture<'static, Result<Self, StartError>> {
        Self::start_with_console(config, heap, &[])
    }

    /// As [`Node::start_with`], and serves these files as its console.
    pub fn start_with_console(
        config: Config,
        heap: Heap,
        console: rpc::ConsoleFiles,
    ) -> BoxFuture<'static, Result<Self, StartError>> {
        // Without the box, every crate that awaits this compiles it again, with all the tasks that it starts.
        Box::pin(Self::assemble(config, Program { heap, console }))
    }

    async fn assemble(config: Config, program: Program) -> Result<Self, StartError> {
        config.validate()?;
        config.tier.check_opened()?;
        let secrets = Secrets::load(&config)?;
        // The port first: a second broker by mistake must not touch any data.
        let bind = |port, flag| rpc::Listener::bind(SocketAddr::new(config.address, port), flag);
        let for_clients = |port, flag| bind(port, flag).map(|it| it.with_tls(secrets.tls.clone()));
        let listener = for_clients(config.port, "--port")?;
        let peer_listener = config
            .raft_port()
            .map(|it| bind(it, "--cluster-port"))
            .transpose()?;
        let legacy_listener = config
            .legacy_port
            .map(|it| for_clients(it, "--legacy-port"));
        let (listeners, waiting) = ((listener, legacy_listener.transpose()?), Waiting::default());
        let (browsers, reason) = (config.browsers(secrets.acceptor()), waiting.reason());
        let kafka = config.kafka_port.map(|it| for_clients(it, "--kafka-port"));
        let kafka = kafka.transpose()?;
        let start = |listeners| {
            kafka::while_starting(kafka, |kafka| {
                let further = (peer_listener, kafka);
                Self::start_on(listeners, further, config, secrets, program, waiting)
            })
        };
        rpc::Server::while_starting(listeners, browsers, reason, start).await?
    }

    async fn start_on(
        listeners: (rpc::Listener, Option<rpc::Listener>),
        (peer_listener, kafka): (Option<rpc::Listener>, Option<rpc::Listener>),
        config: Config,
        secrets: Secrets,
        program: Program,
        waiting: Waiting,
    ) -> Result<Self, StartError> {
        let start_time_ms = clock::now_ms();
        let reach = Reach::find(&config, listeners.0.address().port()).await?;
        let kafka = KafkaPort::new(kafka, &config).await;
        let marker = claim(&config)?;
        let threads = Threads::start(&config)?;
        config.log_memory();
        let metrics = Metrics::with(VERSION, config.named_max(), threads.export.as_ref());
        program.heap.register(metrics.instruments());
        crate::telemetry::register_cpu_budget(metrics.instruments(), config.workers);
        let security = secrets.start(&config, &metrics, threads.background.handle())?;
        let roll = Roll::new(gossip::start_number()?);
        let storage =
            opening::open_storage(&config, marker.as_ref(), &metrics, &roll, &threads.owner)
                .await?;
        standing::begin(&config, &storage, &roll).await;
        let this = describe(&config, &reach);
        let others = watch::Sender::default();
        let gossip = Gossip::start(
            &config,
            reach.gossip,
            &this,
            marker.as_ref(),
            &metrics,
            (&others, threads.metadata.handle()),
        )
        .await;
        let started = match gossip {
            Ok(gossip) => {
                let start = Start {
                    config,
                    security,
                    listeners,
                    waiting,
                    kafka,
                    peer_listener,
                    marker,
                    this,
                    gossip: gossip.clone(),
                    metrics,
                    program,
                    storage: storage.clone(),
                    roll,
                    others,
                    disowned: watch::Sender::default(),
                    start_time_ms,
                    threads,
                };
                let started = Box::pin(start.run()).await;
                if started.is_err() {
                    gossip.leave().await;
                }
                started
            }
            Err(error) => Err(error),
        };
        if started.is_err() {
            // A program that embeds the node may try again, so the directory must not stay locked.
            if let Err(error) = storage.close().await {
                tracing::warn!(%error, "storage did not close cleanly");
            }
        }
        started
    }

    /// Where the node listens for clients.
    pub fn address(&self) -> SocketAddr {
        self.server.address()
    }

    /// Where it listens for Kafka's clients, if it does.
    pub fn kafka_address(&self) -> Option<SocketAddr> {
        self.kafka_address
    }

    /// Id of its cluster.
    pub fn cluster_id(&self) -> &str {
        &self.cluster_id
    }

    /// The broker, for a program that embeds the node.
    pub fn broker(&self) -> &Broker {
        &self.broker
    }

    /// What clients reach.
    pub fn server(&self) -> &rpc::Server {
        &self.server
    }

    /// What other nodes reach, unless this one stays alone.
    pub fn peer_server(&self) -> Option<&rpc::Server> {
        self.peer_server.as_ref()
    }

    /// Frees the node's caches of stored data, and the free pages that mimalloc keeps for its threads. It is meant for an idle
    /// node, since it delays commits and reads.
    pub async fn release_memory(&self) {
        self.broker.reader().drop_caches();
        self.broker.tables().drop_caches();
        // A storage that fails ends the node by itself.
        let _ = self.storage.drop_caches().await;
        let servers = self.peer_server.iter().chain([&self.server]);
        let runtimes = Vec::from_iter(servers.flat_map(rpc::Server::runtimes));
        self.threads.release_free_pages(&runtimes).await;
    }

    /// Waits until the others disown the node. It must be ended then: what it says is not heard, and what it acknowledges
    /// may be lost.
    pub fn disowned(&self) -> impl Future<Output = Disowned> + Send + use<> {
        let mut disowned = self.disowned.clone();
        async move {
            let found = disowned.wait_for(Option::is_some).await;
            match found.ok().and_then(|found| found.clone()) {
                Some(found) => found,
                // The node has ended.
                None => std::future::pending().await,
            }
        }
    }
}

/// What the program around a node hands in.
struct Program {
    heap: Heap,
    console: rpc::ConsoleFiles,
}

/// A start that has its ports and its storage.
struct Start {
    config: Config,
    security: Security,
    /// For today's clients, and for those of the first release.
    listeners: (rpc::Listener, Option<rpc::Listener>),
    peer_listener: Option<rpc::Listener>,
    kafka: Option<KafkaPort>,
    waiting: Waiting,
    marker: Option<Marker>,
    this: RegisterNode,
    gossip: Gossip,
    metrics: Arc<Metrics>,
    program: Program,
    storage: Storage,
    roll: Roll,
    others: watch::Sender<Option<String>>,
    disowned: watch::Sender<Option<Disowned>>,
    start_time_ms: i64,
    threads: Threads,
}

/// What was started and must be stopped in this order if a later step fails.
struct Running {
    peer_server: Option<rpc::Server>,
    catalog: CatalogGroup,
}

impl Running {
    async fn stop(self) {
        if let Some(server) = self.peer_server {
            server.shutdown(Duration::ZERO).await;
        }
        self.catalog.group().stop().await;
    }
}

impl Start {
    /// Goes on until the node serves. After a failure nothing runs on the storage any more.
    async fn run(mut self) -> Result<Node, StartError> {
        if self.marker.is_none() {
            identity::check_unclaimed(&self.config, &self.storage).await?;
        }
        let marker = self.marker.clone();
        let is_founder = identity::founds_alone(&self.config, marker.as_ref());
        let others = is_founder.then(|| self.others.subscribe());
        let finding = identity::find(
            &self.config,
            marker,
            &self.this,
            &self.gossip,
            &self.waiting,
        );
        let identity = Box::pin(finding).await?;
        self.gossip.joined(&identity)?;
        self.threads.joined(&self.config, &identity.cluster_id);
        let (book, addresses) = watch::channel(AddressBook::default());
        let peers = Peers::new(
            (identity.cluster_id.clone(), self.gossip.keys()),
            identity.node,
            addresses,
            Arc::clone(&self.metrics),
        )
        .with_roll(self.roll.clone());
        let runtimes = self.threads.raft.iter().map(|it| it.handle().clone());
        let groups = Groups::new(self.storage.clone(), peers.clone())
            .with_runtimes(runtimes.collect())
            .with_session_bytes(self.config.session_bytes)
            .look_while_asleep(self.config.look_while_asleep);
        let api = rpc::PeerApi::new(groups.clone());
        // Before the catalog: a node that has joined gets it from the others.
        let peer_server = match self.peer_listener.take() {
            Some(listener) => Some(self.serve_peers(listener, &identity, &groups, api.clone())?),
            None => None,
        };
        let catalog = groups.open_catalog(identity.has_joined()).await?;
        let running = Running {
            peer_server,
            catalog: catalog.clone(),
        };
        let following = (&groups, &catalog);
        let following = following::begin(&identity, following, &self.gossip, &self.threads, book);
        let mut following = following.await;
        let mut standing = Standing::new(peers, self.storage.clone(), &self.config, others);
        let entered = async {
            // Before the catalog hears where this node is: it may not be the one that is meant.
            standing.first(&self.waiting).await?;
            let entering = identity::enter(&identity, &catalog, self.this.clone(), &self.config);
            match identity.has_joined() {
                true => self.waiting.during(waiting::CATALOG, entering).await,
                false => Box::pin(entering).await,
            }
        };
        if let Err(error) = entered.await {
            drop(following);
            running.stop().await;
            return Err(error);
        }
        let watching = standing.watch(self.disowned.clone());
        following.spawn_on(watching.boxed(), self.threads.metadata.handle());
        self.serve_clients(identity.cluster_id, groups, api, running, following)
            .await
    }

    fn serve_peers(
        &self,
        listener: rpc::Listener,
        identity: &Identity,
        groups: &Groups,
        api: rpc::PeerApi,
    ) -> Result<rpc::Server, StartError> {
        let groups = groups.clone();
        let identity = PeerIdentity {
            cluster_id: identity.cluster_id.clone(),
            node: identity.node,
            known: Arc::new(move |node| groups.knows(node)),
            keys: self.gossip.keys(),
            others: self.others.clone(),
        };
        let metrics = Arc::clone(&self.metrics);
        Ok(rpc::Server::start_peers(
            listener,
            api,
            identity,
            (self.config.peer_rates(), self.config.worker_count()),
            metrics,
        )?)
    }

    fn resources(&self, groups: &Groups, catalog: &CatalogGroup) -> broker::Resources {
        let tier = self.threads.tier.as_ref();
        broker::Resources {
            storage: self.storage.clone(),
            raft_groups: groups.clone(),
            catalog: catalog.clone(),
            metrics: Arc::clone(&self.metrics),
            liveness: self.gossip.liveness(),
            start_time_ms: self.start_time_ms,
            threads: broker::Threads {
                metadata: self.threads.metadata.handle().clone(),
                background: self.threads.background.handle().clone(),
            },
            config: broker::Config {
                kafka_address: self.kafka.as_ref().map(|it| it.advertised.clone()),
                tier: tier.and_then(|it| self.config.broker_tier(it.handle())),
                ..self.config.broker()
            },
            authenticator: self.security.authenticator.clone(),
        }
    }

    async fn serve_clients(
        self,
        cluster_id: String,
        groups: Groups,
        api: rpc::PeerApi,
        running: Running,
        following: JoinSet<()>,
    ) -> Result<Node, StartError> {
        let resources = self.resources(&groups, &running.catalog);
        let config = self.config;
        let (broker, mut tasks) = Broker::start(resources).await;
        api.set_broker(broker.clone());
        let telling = self.gossip.clone().tell_readiness(broker.readiness());
        tasks.spawn_on(telling.boxed(), self.threads.metadata.handle());
        let warning =
            waiting::warn_of_minority(broker.readiness(), running.catalog.clone(), groups);
        tasks.spawn_on(warning.boxed(), self.threads.background.handle());
        // A founder that was restarted before the others joined leads at once.
        if self.marker.is_none() || running.catalog.group().leads() {
            let joining = bootstrap::wait_for_nodes(&running.catalog, &config);
            self.waiting.during(waiting::FOUNDERS, joining).await;
        }
        let options = rpc::Options {
            workers: config.worker_count(),
            connections_max: config.connections_max,
            profiling: config.profiling.then_some(self.program.heap),
            console: self.program.console,
            stack: config.client_stack(),
            ..rpc::Options::default()
        };
        let browsers = config.browsers(self.security.acceptor.clone());
        let (listeners, metrics) = (self.listeners, self.metrics);
        let kafka = self
            .kafka
            .map(|it| it.into_front_end(&broker, &config, &metrics));
        let kafka_address = kafka.as_ref().map(|(listener, _)| listener.address());
        match rpc::Server::start_hosting(listeners, kafka, &broker, metrics, browsers, options) {
            Ok(server) => Ok(Node {
                broker,
                tasks,
                following,
                gossip: self.gossip,
                server,
                kafka_address,
                peer_server: running.peer_server,
                storage: self.storage,
                stop_timeout: config.stop_timeout,
                cluster_id,
                disowned: self.disowned.subscribe(),
                _security: self.security,
                threads: self.threads,
            }),
            Err(error) => {
                drop(following);
                tasks.shutdown().await;
                broker.stop().await;
                running.stop().await;
                Err(error.into())
            }
        }
    }
}

/// What the catalog is to know of this node.
fn describe(config: &Config, reach: &Reach) -> RegisterNode {
    RegisterNode {
        id: 0,
        name: config.node_id.clone(),
        address: reach.client.clone(),
        version: VERSION.to_owned(),
        peer_address: reach.peer.clone(),
        rack: config.rack.clone(),
        token: String::new(),
        protocol: PROTOCOL,
    }
}

#[cfg(test)]
mod tests;
