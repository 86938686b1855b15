//! A broker in memory whose faults are scripted: drops streams, loses acks, refuses appends, falls silent. It keeps
//! the contract's promises about sessions, so that what it has in its log is what a real one would have.

mod consume;
mod produce;
mod topics;

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use kelda_client::v1::consume_service_server::ConsumeServiceServer;
use kelda_client::v1::produce_service_server::ProduceServiceServer;
use kelda_client::v1::topic_service_server::TopicServiceServer;
use kelda_client::v1::*;
use kelda_client::{Client, Options, Retry};
use tokio::net::TcpListener;
use tokio::runtime::Runtime;
use tokio_stream::wrappers::TcpListenerStream;
use tonic::service::InterceptorLayer;
use tonic::{Request, Status};
use tonic_types::{ErrorDetails, StatusExt};

pub(crate) use consume::{Script, Subscription};
pub(crate) use produce::Fault;

pub(crate) const TOPIC: &str = "orders";
/// Far longer than any test needs, and shorter than the timeouts that must play no part.
const PATIENCE: Duration = Duration::from_secs(45);

/// What all nodes of the cluster know.
pub(crate) struct Cluster {
    pub(crate) partition_count: i32,
    pub(crate) window: i32,
    pub(crate) limits: Limits,
    pub(crate) logs: BTreeMap<i32, Vec<LogRecord>>,
    /// What happens to the appends to come, in the order in which they arrive; without one they pass.
    pub(crate) faults: VecDeque<Fault>,
    /// Refuse every append, for now.
    pub(crate) refuse_all: Option<ErrorReason>,
    /// Refuse every produce stream, for now.
    pub(crate) refuse_hellos: Option<ErrorReason>,
    pub(crate) topic_id: u64,
    /// The retention of the topic. None: it cannot be described.
    pub(crate) retention_ms: Option<i64>,
    /// The answers to the unary produces to come.
    pub(crate) answers: VecDeque<Result<ProduceResponse, Status>>,
    /// The delay that the refusal of an append asks for.
    pub(crate) retry_after: Option<Duration>,
    /// How long each append takes.
    pub(crate) append_time: Duration,
    /// Send a message of a later version before each ack.
    pub(crate) is_newer: bool,
    /// Sent before the next ack, if the hello asks for it.
    pub(crate) update: Option<ProduceUpdate>,
    /// The first messages of all produce streams.
    pub(crate) hellos: Vec<ProduceHello>,
    /// What happens to the consume streams to come.
    pub(crate) scripts: VecDeque<Script>,
    /// The requests of all consume streams.
    pub(crate) consumes: Vec<ConsumeRequest>,
    /// How many bytes [`Script::Flood`] has got rid of.
    pub(crate) flooded_bytes: usize,
    /// Subscribe streams, for the test to answer.
    pub(crate) subscriptions: VecDeque<Subscription>,
    /// The `authorization` that calls must have, as at a proxy.
    pub(crate) token: Option<String>,
    sessions: HashMap<(String, i32), produce::SessionState>,
}

/// Shared by all nodes.
#[derive(Clone)]
pub(crate) struct Shared(Arc<Mutex<Cluster>>);

impl Shared {
    pub(crate) fn new(partition_count: i32) -> Shared {
        Shared(Arc::new(Mutex::new(Cluster {
            partition_count,
            window: 32,
            limits: Limits::default(),
            logs: BTreeMap::new(),
            faults: VecDeque::new(),
            refuse_all: None,
            refuse_hellos: None,
            topic_id: 1,
            retention_ms: None,
            answers: VecDeque::new(),
            retry_after: None,
            append_time: Duration::ZERO,
            is_newer: false,
            update: None,
            hellos: Vec::new(),
            scripts: VecDeque::new(),
            consumes: Vec::new(),
            flooded_bytes: 0,
            subscriptions: VecDeque::new(),
            token: None,
            sessions: HashMap::new(),
        })))
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, Cluster> {
        self.0
            .lock()
            .expect("no test panics while it holds the lock")
    }

    fn admit(&self, request: Request<()>) -> Result<Request<()>, Status> {
        let given = request.metadata().get("authorization");
        if given.and_then(|it| it.to_str().ok()) != self.lock().token.as_deref() {
            return Err(Status::unauthenticated("not this token"));
        }
        Ok(request)
    }

    /// Timestamps of a partition's records, which the tests use as numbers.
    pub(crate) fn numbers(&self, partition: i32) -> Vec<i64> {
        let cluster = self.lock();
        let log = cluster.logs.get(&partition);
        log.map(|log| {
            log.iter()
                .filter_map(|record| record.timestamp_ms)
                .collect()
        })
        .unwrap_or_default()
    }
}

/// One node. It has a runtime of its own, so that all of its connections break when it is dropped.
pub(crate) struct Node {
    pub(crate) address: String,
    runtime: Option<Runtime>,
}

impl Node {
    pub(crate) fn start(shared: &Shared) -> Node {
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .enable_all()
            .build()
            .expect("a runtime");
        let listener = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
        listener.set_nonblocking(true).expect("an option");
        let address = listener.local_addr().expect("an address").to_string();
        let shared = shared.clone();
        runtime.spawn(async move {
            let listener = TcpListener::from_std(listener).expect("a listener");
            let guard = shared.clone();
            tonic::transport::Server::builder()
                .max_concurrent_streams(256)
                .layer(InterceptorLayer::new(move |request| guard.admit(request)))
                .add_service(ProduceServiceServer::new(shared.clone()))
                .add_service(TopicServiceServer::new(shared.clone()))
                .add_service(ConsumeServiceServer::new(shared))
                .serve_with_incoming(TcpListenerStream::new(listener))
                .await
        });
        Node {
            address,
            runtime: Some(runtime),
        }
    }
}

impl Node {
    /// Stops it as a SIGSTOP would, until the answer is dropped: its connections stay, and it says nothing.
    pub(crate) fn freeze(&self) -> std::sync::mpsc::SyncSender<()> {
        let (thaw, thawed) = std::sync::mpsc::sync_channel(1);
        let runtime = self.runtime.as_ref().expect("it runs until it is dropped");
        let (frozen, is_frozen) = std::sync::mpsc::sync_channel(1);
        // It has no other thread.
        runtime.spawn(async move {
            let _ = frozen.send(());
            let _ = thawed.recv();
        });
        is_frozen.recv().expect("it has run until now");
        thaw
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}

/// A client that is quick to try again.
pub(crate) async fn client(nodes: &[&Node]) -> Client {
    let options = Options {
        servers: nodes.iter().map(|node| node.address.clone()).collect(),
        connect_timeout: Duration::from_secs(5),
        request_timeout: Duration::from_secs(5),
        call_timeout: Duration::from_secs(30),
        spread: false,
        retry: Retry {
            attempts: 20,
            backoff: Duration::from_millis(1),
            backoff_max: Duration::from_millis(20),
        },
        ..Options::default()
    };
    connect(options).await
}

pub(crate) async fn connect(options: Options) -> Client {
    Client::connect(options).await.expect("a node that listens")
}

/// What comes of something that must not take as long as a timeout of a minute.
pub(crate) async fn before_any_timeout<T>(what: impl Future<Output = T>) -> T {
    tokio::time::timeout(PATIENCE, what).await.expect("in time")
}

/// A status as brokers make it.
pub(crate) fn status(reason: ErrorReason) -> Status {
    status_with(reason, None)
}

fn status_with(reason: ErrorReason, retry_after: Option<Duration>) -> Status {
    let mut details = ErrorDetails::new();
    if retry_after.is_some() {
        details.set_retry_info(retry_after);
    }
    let name = reason.as_str_name().trim_start_matches("ERROR_REASON_");
    details.set_error_info(name, "kelda", HashMap::new());
    Status::with_error_details(reason.meaning().code, name, details)
}
