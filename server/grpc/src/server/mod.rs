//! Serves connections with a number of workers: threads with a runtime each, on which a connection stays.
//!
//! A connection's requests, its HTTP/2 state and its timers then never move between threads. That was measured at
//! about twice the rate of unary calls on one runtime for all threads.

mod starting;

use std::{
    convert::Infallible, io, net::SocketAddr, num::NonZeroUsize, sync::Arc, thread, time::Duration,
};

use ::http::{Request, Response, Version};
use futures::FutureExt as _;
use kelda_admission::{
    Kind, Methods, PeerIdentity, PeerRates, Pool,
    front_end::{Host, MakeFrontEnd},
    stacks::{ClientConfig, ClientStack, PeerStack},
};
use kelda_broker::Broker;
use kelda_telemetry::{Budget, Heap, Metrics, Plane};
use tokio::{
    runtime,
    sync::{mpsc, oneshot},
    task::JoinHandle,
};
use tokio_util::sync::CancellationToken;
use tonic::body::Body;
use tower::{
    Service,
    util::{BoxCloneSyncService, Either},
};

use super::{
    ConsoleFiles, Tls,
    connections::Connections,
    dispatch::{Dispatch, only_grpc},
    hosted::Hosted,
    http::{self, Pages},
    legacy,
    listener::{self, Accepted, Listener},
    peer::PeerApi,
    profiles, reflection,
    routes::Routes,
    serve::serve,
};
use crate::BrowserConfig;

/// Connections that may wait for a worker to look at them.
const ACCEPTED_MAX: usize = 64;
/// Threads a worker may use for what would block it, and how long they stay without work.
const BLOCKING_THREADS_MAX: usize = 4;
const BLOCKING_THREAD_KEEP: Duration = Duration::from_secs(2);

/// Workers for other nodes. Each lane is a connection, and few of them are busy.
const PEER_WORKERS_MAX: usize = 4;
/// Connections of other nodes at a time: some for each node of a large cluster.
const PEER_CONNECTIONS_MAX: usize = 1000;
/// Requests of such a connection at a time. Many may wait for records; behind them nothing else may.
const PEER_STREAMS_MAX: u32 = 1 << 17;
/// Partitions that the streams of a node read at a time, see [`Options`].
const PARTITIONS_READ_MAX: usize = 100_000;
/// How long a client may read nothing of what there is for it.
const UNREAD_MAX: Duration = Duration::from_secs(60);

/// The budget of unread bytes is this part of `--receive-bytes`, and comes on top of it.
const UNREAD_PART: usize = 4;

// One node may lead all that the streams of another read.
const _: () = assert!(PARTITIONS_READ_MAX < PEER_STREAMS_MAX as usize);

/// The service of any port. It is one type, so the HTTP server is compiled once.
type Port = Either<Dispatch<Routes>, Boxed>;
type Boxed = BoxCloneSyncService<Request<Body>, Response<Body>, Infallible>;

/// How a node serves its clients.
#[derive(Clone, Copy, Debug)]
pub struct Options {
    /// Worker threads. Default: one a core. Fewer leave more to storage.
    pub workers: usize,
    /// Connections at a time. Default 10,000; each needs a file descriptor.
    pub connections_max: usize,
    /// Where there are too many, close idle connections, not only those that never made a request. Default true.
    pub closes_idle: bool,
    /// Requests of a connection at a time. Default 256: whoever changes its windows makes the library look at all of them.
    pub connection_streams_max: u32,
    /// Partitions that all streams read at a time, but for the first few of each. Default 100,000.
    pub partitions_read_max: usize,
    /// How long a client may read nothing of its consume stream. Default: a minute; only tests change it.
    pub unread_timeout: Duration,
    /// Serve profiles, with the statistics of this heap. Default: none.
    pub profiling: Option<Heap>,
    /// The files of the console. Default: none.
    pub console: ConsoleFiles,
    /// Layers.
    pub stack: ClientConfig,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            workers: thread::available_parallelism().map_or(1, NonZeroUsize::get),
            connections_max: 10_000,
            closes_idle: true,
            connection_streams_max: 256,
            partitions_read_max: PARTITIONS_READ_MAX,
            unread_timeout: UNREAD_MAX,
            profiling: None,
            console: &[],
            stack: ClientConfig::default(),
        }
    }
}

/// The system did not give what a server needs: threads, or a place in its list of events.
#[derive(Debug, thiserror::Error)]
#[error(
    "cannot start the server: {0}: raise the resource limits of this process, or lower --workers"
)]
pub struct StartError(#[from] io::Error);

/// A server that runs. Dropped without [`Server::shutdown`], it closes its connections at once.
#[derive(Debug)]
pub struct Server {
    /// Of its ports for HTTP, at least one.
    addresses: Vec<SocketAddr>,
    acceptor: JoinHandle<()>,
    workers: Vec<Worker>,
    stopping: CancellationToken,
    killed: CancellationToken,
    /// What the workers serve, for calls that come by no connection.
    service: Boxed,
}

#[derive(Debug)]
struct Worker {
    runtime: runtime::Handle,
    ended: oneshot::Receiver<()>,
}

impl Server {
    /// Serves a broker to clients, and to the pages of `browsers`. Must be called on the runtime that is to accept connections.
    pub fn start(
        listener: Listener,
        broker: &Broker,
        metrics: Arc<Metrics>,
        browsers: BrowserConfig,
        options: Options,
    ) -> Result<Self, StartError> {
        Self::start_hosting((listener, None), None, broker, metrics, browsers, options)
    }

    /// As [`Server::start`], perhaps with a second port for the contract of the first release, and one whose front end speaks
    /// another protocol. They share the workers and all limits.
    pub fn start_hosting(
        (listener, legacy_listener): (Listener, Option<Listener>),
        hosted: Option<(Listener, MakeFrontEnd)>,
        broker: &Broker,
        metrics: Arc<Metrics>,
        browsers: BrowserConfig,
        options: Options,
    ) -> Result<Self, StartError> {
        let host = Host {
            stopping: CancellationToken::new(),
            partitions: Pool::new(Kind::Partitions, options.partitions_read_max),
        };
        let hosted = hosted.map(|(listener, make)| (listener, make(&host)));
        let mut methods = Methods::from_descriptors(&reflection::DESCRIPTORS)
            .expect("the descriptors were compiled by our own build");
        for method in hosted.iter().flat_map(|(_, it)| it.methods()) {
            methods.insert(method);
        }
        let limiter = Arc::clone(broker.quotas().limiter());
        let stack = ClientStack::new(methods, Arc::clone(&metrics), limiter, options.stack)
            .with_authenticator(broker.authenticator());
        let stopping = host.stopping;
        let profiles = profiles::router(options.profiling, stopping.clone());
        let pages = http::router(Pages::new(broker, Arc::clone(&metrics)), profiles);
        let routes = Routes::new(broker, &stopping, host.partitions, &options);
        let schemas = Arc::clone(broker.schemas());
        let service = Dispatch::with_site(
            stack.clone(),
            browsers.clone(),
            routes.clone(),
            pages.clone(),
            options.console,
            Arc::new(move |topic| schemas.message_name(topic)),
        );
        let mut ports = vec![(listener, Port::Left(service.clone()))];
        if let Some((mut listener, front_end)) = hosted {
            let stack = Arc::new(stack.clone());
            listener.hosted = Some(Hosted { front_end, stack });
            ports.push((listener, Port::Left(service)));
        }
        if let Some(listener) = legacy_listener {
            let address = listener.address();
            tracing::info!(%address, "the legacy port serves the contract of release 0.1");
            let service = legacy::service(address.port(), broker, stack, browsers, routes, pages);
            ports.push((listener, Port::Right(service)));
        }
        Self::serve(ports, Plane::Client, metrics, options, stopping)
    }

    /// Serves the other nodes of the cluster, with at most `workers` threads. Must be called on the runtime that is to accept connections.
    pub fn start_peers(
        listener: Listener,
        api: PeerApi,
        identity: PeerIdentity,
        (bulk, workers): (PeerRates, usize),
        metrics: Arc<Metrics>,
    ) -> Result<Self, StartError> {
        let methods = Methods::from_descriptors(&reflection::DESCRIPTORS)
            .expect("the descriptors were compiled by our own build");
        let listener = listener.with_tls(Tls::for_peers(&identity.keys));
        let stack = PeerStack::new(methods, Arc::clone(&metrics), identity, bulk);
        let options = Options {
            workers: workers.min(PEER_WORKERS_MAX),
            connections_max: PEER_CONNECTIONS_MAX,
            // They make one request in their life, and to lose one is an election.
            closes_idle: false,
            connection_streams_max: PEER_STREAMS_MAX,
            ..Options::default()
        };
        let stopping = api.stopping();
        let api = Arc::new(api);
        let calls = tower::service_fn(move |request| Arc::clone(&api).serve(request));
        let service = Port::Right(Boxed::new(only_grpc(stack.service(calls))));
        Self::serve(
            vec![(listener, service)],
            Plane::Peer,
            metrics,
            options,
            stopping,
        )
    }

    /// Serves anything, on at least one port. Whoever is behind a service should end its streams when `stopping` is cancelled, which
    /// [`Server::shutdown`] does.
    fn serve<S>(
        ports: Vec<(Listener, S)>,
        plane: Plane,
        metrics: Arc<Metrics>,
        options: Options,
        stopping: CancellationToken,
    ) -> Result<Self, StartError>
    where
        S: Service<Request<Body>, Response = Response<Body>, Error = Infallible, Future: Send>
            + Clone
            + Send
            + Sync
            + 'static,
    {
        let (listeners, services): (Vec<_>, Vec<_>) = ports.into_iter().unzip();
        // The ports of a server share one.
        if let Some(tls) = &listeners[0].tls {
            tls.observe(metrics.instruments());
        }
        let of_http = listeners.iter().filter(|it| it.hosted.is_none());
        let addresses = of_http.map(Listener::address).collect();
        let listeners = listeners.into_iter().map(Listener::start);
        let listeners = listeners.collect::<Result<_, _>>()?;
        let killed = CancellationToken::new();
        // If a later worker cannot be started, those before it must not stay.
        let kill_on_failure = killed.clone().drop_guard();
        let name = if plane == Plane::Peer { "peer" } else { "rpc" };
        let mut senders = Vec::new();
        let mut workers = Vec::new();
        for number in 0..options.workers.max(1) {
            let (sender, accepted) = mpsc::channel(ACCEPTED_MAX);
            let worker = Worker::start(
                format!("kelda-{name}-{number}"),
                services.clone(),
                accepted,
                options.connection_streams_max,
                stopping.clone(),
                killed.clone(),
            );
            workers.push(worker?);
            senders.push(sender);
        }
        let mut connections = Connections::new(options.connections_max, options.closes_idle);
        if plane == Plane::Client {
            let pool = Pool::new(Kind::Unread, options.stack.receive_bytes_max / UNREAD_PART);
            connections.count_unread(pool.observed(Budget::Unread, &metrics));
        }
        let accept = listener::accept(listeners, senders, connections, metrics, plane);
        let killed = kill_on_failure.disarm();
        Ok(Self {
            addresses,
            acceptor: tokio::spawn(accept.boxed()),
            workers,
            stopping,
            killed,
            service: BoxCloneSyncService::new(services[0].clone()),
        })
    }

    /// The runtimes of its connections.
    pub fn runtimes(&self) -> impl Iterator<Item = &runtime::Handle> {
        self.workers.iter().map(|it| &it.runtime)
    }

    /// Where it listens.
    pub fn address(&self) -> SocketAddr {
        self.addresses[0]
    }

    /// Where it serves the contract of the first release, if it does.
    pub fn legacy_address(&self) -> Option<SocketAddr> {
        self.addresses.get(1).copied()
    }

    /// Carries a call out on the current runtime, as if it had come by a connection. Dropped, it is cancelled.
    pub fn call(
        &self,
        mut request: Request<Body>,
    ) -> impl Future<Output = Response<Body>> + Send + use<> {
        let mut service = self.service.clone();
        *request.version_mut() = Version::HTTP_2;
        async move {
            let Ok(response) = service.call(request).await;
            response
        }
    }

    /// Stops: takes no more connections, ends streams, lets calls finish for at most `stop_timeout`, then closes what is
    /// left. Returns whether everything had ended by itself.
    pub async fn shutdown(mut self, stop_timeout: Duration) -> bool {
        self.acceptor.abort();
        // It answers with its cancellation; after that the port is free.
        let _ = (&mut self.acceptor).await;
        self.stopping.cancel();
        let ended = futures::future::join_all(self.workers.iter_mut().map(|w| &mut w.ended));
        let finished = tokio::time::timeout(stop_timeout, ended).await.is_ok();
        self.killed.cancel();
        for worker in &mut self.workers {
            if !finished && !worker.ended.is_terminated() {
                let _ = (&mut worker.ended).await;
            }
        }
        finished
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.acceptor.abort();
        self.killed.cancel();
    }
}

impl Worker {
    fn start<S>(
        name: String,
        services: Vec<S>,
        accepted: mpsc::Receiver<Accepted>,
        streams_max: u32,
        stopping: CancellationToken,
        killed: CancellationToken,
    ) -> io::Result<Self>
    where
        S: Service<Request<Body>, Response = Response<Body>, Error = Infallible, Future: Send>
            + Clone
            + Send
            + Sync
            + 'static,
    {
        let runtime = runtime::Builder::new_current_thread()
            .enable_all()
            .thread_name(name.as_str())
            .max_blocking_threads(BLOCKING_THREADS_MAX)
            .thread_keep_alive(BLOCKING_THREAD_KEEP)
            .build()?;
        let ((end, ended), handle) = (oneshot::channel(), runtime.handle().clone());
        thread::Builder::new().name(name).spawn(move || {
            runtime.block_on(async {
                // Both branches may be dropped at any time: connections are tasks of their own, and the runtime
                // ends them below.
                tokio::select! {
                    () = serve(services, accepted, streams_max, stopping) => {}
                    () = killed.cancelled() => {}
                }
            });
            runtime.shutdown_background();
            // Nobody listens if the server was dropped.
            let _ = end.send(());
        })?;
        Ok(Self {
            runtime: handle,
            ended,
        })
    }
}

#[cfg(test)]
mod tests;
