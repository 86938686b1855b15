//! A front end that is not gRPC gets permits, quotas, grants and audit from the client stack, without the crate of gRPC.
//!
//! Its protocol is plain text: a request is the name of a topic, and the answer is `ok`.

use std::{convert::Infallible, net::Ipv4Addr, sync::Arc, time::Duration};

use http::{Request, Response, header::AUTHORIZATION};
use http_body_util::BodyExt as _;
use kelda_admission::{
    Answer, Client, Method, Methods, ReceiveBody,
    auth::{AuthConfig, Authenticator, Authorizer, Mode, Rule},
    reply::Reply,
    stacks::{ClientConfig, ClientStack},
};
use kelda_broker::{Broker, Config, Error, Fetch, Proof, Resources, Start, Threads, may};
use kelda_consensus::{Groups, peers::Peers};
use kelda_machine::protocol::PROTOCOL;
use kelda_proto::{
    internal::v1::{
        CatalogCommand,
        catalog_command::{Command, RaiseProtocol, RegisterNode},
    },
    rpc,
    v1::{self, ErrorReason},
};
use kelda_storage::{Hooks, Storage};
use kelda_telemetry::Metrics;
use kelda_types::{PartitionNumber, access::AUDIT_TOPIC};
use prost::Message as _;
use serde_json::Value;
use tokio::{runtime::Handle, task::JoinSet, time::timeout};
use tonic::{Status, body::Body};
use tower::{ServiceExt as _, service_fn};

const CREATE: &str = "text.Topics/Create";
const PATIENCE: Duration = Duration::from_secs(60);

/// A node with that front end, which takes one call at a time, and one connection to it.
struct Node {
    broker: Broker,
    stack: ClientStack,
    client: Arc<Client>,
    /// That of `token:app`, which may create the topic `orders`.
    secret: String,
    _tasks: JoinSet<()>,
}

impl Node {
    async fn start() -> Self {
        let metrics = Metrics::new("test");
        let (broker, tasks) = broker(&metrics).await;
        let mut methods = Methods::from_descriptors(&[]).expect("there is none to decode");
        methods.insert(Method {
            name: CREATE.into(),
            streaming: false,
            client_streaming: false,
            probe: false,
            rule: Rule::AuditedWrite,
        });
        let mut config = ClientConfig::default();
        config.shed.calls_max = 1;
        let limiter = Arc::clone(broker.quotas().limiter());
        let stack = ClientStack::new(methods, metrics, limiter, config);
        let token = v1::CreateTokenRequest {
            principal: "app".to_owned(),
            permissions: vec![v1::Permission {
                operation: v1::Operation::Create.into(),
                resource_kind: v1::ResourceKind::Topic.into(),
                name: "orders".to_owned(),
                prefix: false,
            }],
            ..Default::default()
        };
        let created = broker.access().create_token(&admin().await, &token).await;
        Self {
            stack: stack.with_authenticator(broker.authenticator()),
            client: Arc::new(Client::new(Ipv4Addr::LOCALHOST.into(), Arc::default())),
            secret: created.expect("a token").secret,
            broker,
            _tasks: tasks,
        }
    }

    /// One request of the protocol. It holds its permit until its answer is read or dropped.
    async fn create(&self, topic: &str) -> Result<Body, ErrorReason> {
        let request = Request::post(format!("/{CREATE}"))
            .header(AUTHORIZATION, format!("Bearer {}", self.secret))
            .extension(Arc::clone(&self.client))
            .body(Body::new(topic.to_owned()));
        let broker = self.broker.clone();
        let handler = service_fn(move |request| {
            let broker = broker.clone();
            async move {
                Ok::<_, Infallible>(match create(&broker, request).await {
                    Ok(()) => Response::new(Body::new("ok".to_owned())),
                    Err(error) => error.reply().into_response(),
                })
            }
        });
        let service = self.stack.service(handler);
        let Ok(response) = service.oneshot(request.expect("a request")).await;
        let Some(refusal) = Status::from_header_map(response.headers()) else {
            return Ok(Body::new(response.into_body()));
        };
        let refusal = rpc::Status::decode(refusal.details()).expect("it has details");
        Err(Reply::from_item(&refusal).reason())
    }

    /// Waits for so many events in a partition of the audit topic, and returns their outcomes and reasons.
    async fn audited(&self, partition: i32, count: usize) -> Vec<String> {
        let reading = async {
            loop {
                self.broker.flush_audit().await;
                match self.events(partition).await {
                    Ok(events) if events.len() >= count => return events,
                    _ => tokio::time::sleep(Duration::from_millis(10)).await,
                }
            }
        };
        let events = timeout(PATIENCE, reading).await.expect("they are written");
        let text = |event: &Value| {
            assert_eq!(event["method"], CREATE);
            assert_eq!(event["principal"], "token:app");
            assert_eq!(event["address"], "127.0.0.1");
            let [outcome, reason] =
                ["outcome", "reason"].map(|it| event[it].as_str().unwrap_or_default());
            format!("{outcome} {reason}").trim().to_owned()
        };
        events.iter().map(text).collect()
    }

    async fn events(&self, partition: i32) -> Result<Vec<Value>, Error> {
        let proof = Proof::for_name(&Authorizer::unrestricted(), AUDIT_TOPIC).await?;
        let call = Fetch {
            topic: AUDIT_TOPIC.to_owned(),
            partition: PartitionNumber(partition),
            start: Start::Earliest,
            wait_max: Duration::ZERO,
            bytes_min: 1,
            bytes_max: 1 << 20,
            room_min: 0,
            skip_damaged: false,
            tombstone_horizon: None,
            topic_id: None,
        };
        let fetched = self
            .broker
            .reader()
            .fetch(&proof, &call, &Answer::alone())
            .await?;
        let mut events = Vec::new();
        for batch in &fetched.batches {
            let mut records = batch.records_from(0).expect("it is intact");
            while let Some(record) = records.next_record().expect("it is intact") {
                let value = record.decode().value.unwrap_or_default();
                events.push(serde_json::from_slice(&value).expect("an event is JSON"));
            }
        }
        Ok(events)
    }
}

/// The handler.
async fn create(broker: &Broker, request: Request<ReceiveBody<Body>>) -> Result<(), Error> {
    let authorizer = Authorizer::of(request.extensions());
    let text = request
        .into_body()
        .collect()
        .await
        .expect("it is short")
        .to_bytes();
    let proof =
        Proof::<may::Create>::for_name(&authorizer, &String::from_utf8_lossy(&text)).await?;
    let creating = broker
        .topics()
        .create_topic(&proof, 1, 1, v1::TopicConfig::default(), false);
    creating.await.map(drop)
}

async fn admin<P: may::OnCluster>() -> Proof<P> {
    let proof = Proof::for_cluster(&Authorizer::unrestricted()).await;
    proof.expect("everything is allowed")
}

/// A broker that is a cluster by itself, in memory, and enforces grants.
async fn broker(metrics: &Arc<Metrics>) -> (Broker, JoinSet<()>) {
    let storage = Storage::open(kelda_storage::Config::in_memory(), Hooks::default());
    let storage = storage.expect("a new store opens");
    let raft_groups = Groups::new(storage.clone(), Peers::alone());
    let catalog = raft_groups.open_catalog(false).await;
    let catalog = catalog.expect("a new catalog opens");
    let register = |id| {
        Command::RegisterNode(RegisterNode {
            id,
            name: "node".to_owned(),
            address: "host:1".to_owned(),
            protocol: PROTOCOL,
            ..RegisterNode::default()
        })
    };
    let raise = Command::RaiseProtocol(RaiseProtocol { protocol: PROTOCOL });
    // The node is given an id, and then comes with it.
    for command in [register(0), register(1), raise] {
        let command = CatalogCommand {
            time_ms: 0,
            command: Some(command),
        };
        catalog.change(&command).await.expect("this node leads");
    }
    let auth = AuthConfig {
        mode: Mode::Enforce,
        stale_timeout: Duration::ZERO,
        failures_per_minute: 0,
    };
    let resources = Resources {
        authenticator: Some(Authenticator::new(auth, None, metrics)),
        storage,
        raft_groups,
        catalog,
        metrics: Arc::clone(metrics),
        liveness: None,
        start_time_ms: 0,
        threads: Threads {
            metadata: Handle::current(),
            background: Handle::current(),
        },
        config: Config::default(),
    };
    Broker::start(resources).await
}

#[tokio::test]
async fn a_call_of_a_second_protocol_is_refused_while_no_permit_is_free() {
    let node = Node::start().await;
    let unread = node.create("orders").await.unwrap();
    assert_eq!(
        node.create("orders").await.err(),
        Some(ErrorReason::Overloaded)
    );
    assert_eq!(unread.collect().await.unwrap().to_bytes(), "ok");
    assert_eq!(
        node.create("orders").await.err(),
        Some(ErrorReason::TopicExists)
    );
}

#[tokio::test]
async fn a_call_of_a_second_protocol_is_refused_by_the_quota_of_its_principal() {
    let node = Node::start().await;
    let quota = v1::Quota {
        key: Some(v1::QuotaKey {
            scope: v1::QuotaScope::Principal.into(),
            name: Some("token:app".to_owned()),
            kind: v1::QuotaKind::Requests.into(),
        }),
        per_second: 1,
    };
    node.broker
        .quotas()
        .set(&admin().await, &quota)
        .await
        .unwrap();
    let refused = async {
        while node.create("orders").await.err() != Some(ErrorReason::QuotaExceeded) {
            tokio::task::yield_now().await;
        }
    };
    timeout(PATIENCE, refused)
        .await
        .expect("it calls more than once a second");
}

#[tokio::test]
async fn a_call_of_a_second_protocol_needs_a_grant_and_is_audited() {
    let node = Node::start().await;
    assert_eq!(
        node.create("payments").await.err(),
        Some(ErrorReason::PermissionDenied)
    );
    assert_eq!(node.create("orders").await.err(), None);
    assert_eq!(
        node.create("orders").await.err(),
        Some(ErrorReason::TopicExists)
    );
    assert_eq!(
        node.audited(0, 2).await,
        ["succeeded", "failed TOPIC_EXISTS"]
    );
    assert_eq!(node.audited(1, 1).await, ["refused PERMISSION_DENIED"]);
}
