//! A collector that speaks OTLP over real gRPC and keeps all that it gets, and nodes that send to it.

use std::{
    collections::BTreeMap,
    future::{pending, ready},
    sync::{Arc, Mutex, MutexGuard},
};

use kelda_proto::{
    payload,
    v1::{self, produce_service_client::ProduceServiceClient},
};
use opentelemetry_proto::tonic::{
    collector::{
        logs::v1::{
            ExportLogsServiceRequest, ExportLogsServiceResponse,
            logs_service_server::{LogsService, LogsServiceServer},
        },
        metrics::v1::{
            ExportMetricsServiceRequest, ExportMetricsServiceResponse,
            metrics_service_server::{MetricsService, MetricsServiceServer},
        },
        trace::v1::{
            ExportTraceServiceRequest, ExportTraceServiceResponse,
            trace_service_server::{TraceService, TraceServiceServer},
        },
    },
    common::v1::{KeyValue, any_value::Value},
    logs::v1::LogRecord,
    metrics::v1::Metric,
    trace::v1::{self as otlp, span::SpanKind, status::StatusCode},
};
use tokio::net::TcpListener;
use tokio_stream::wrappers::TcpListenerStream;
use tonic::{Request, Response, Status, metadata::MetadataMap, transport::Server};

use support::{
    cluster::{Cluster, Node, Options, Ports},
    connect, record,
    wait::{eventually, soon},
};

/// The topic of [`Collector::nodes`].
pub(super) const TOPIC: &str = "orders";
/// Id of the span of every caller.
pub(super) const CALLER: u128 = 0xca11;
/// The `tracestate` of every caller.
pub(super) const TRACESTATE: &str = "ot=th:8,vendor=x";

/// See the module. It ends with the runtime of its test.
#[derive(Clone)]
pub(super) struct Collector {
    ports: Ports,
    state: Arc<Mutex<State>>,
}

#[derive(Default)]
pub(super) struct State {
    pub(super) spans: Vec<Span>,
    pub(super) logs: Vec<LogRecord>,
    /// Of the last push.
    pub(super) metrics: Vec<Metric>,
    /// Of the last call with spans.
    pub(super) headers: MetadataMap,
    /// Whether calls with spans are never answered.
    pub(super) hangs: bool,
    /// Calls with spans so far.
    pub(super) calls: usize,
    /// The response to each of them.
    pub(super) response: ExportTraceServiceResponse,
}

#[derive(Clone, Debug)]
pub(super) struct Span {
    pub(super) name: String,
    pub(super) kind: SpanKind,
    pub(super) trace: u128,
    pub(super) id: u128,
    pub(super) parent: u128,
    pub(super) tracestate: String,
    /// The traces that it links to.
    pub(super) links: Vec<u128>,
    /// With those of its resource.
    pub(super) attributes: BTreeMap<String, String>,
    pub(super) failed: bool,
}

impl Collector {
    pub(super) async fn start() -> Self {
        let collector = Self::down();
        collector.listen().await;
        collector
    }

    /// One whose port is closed.
    pub(super) fn down() -> Self {
        Self {
            ports: Ports::client(),
            state: Arc::default(),
        }
    }

    pub(super) async fn listen(&self) {
        let listener = TcpListener::bind(("127.0.0.1", self.ports.client)).await;
        let serving = Server::builder()
            .add_service(TraceServiceServer::new(self.clone()))
            .add_service(MetricsServiceServer::new(self.clone()))
            .add_service(LogsServiceServer::new(self.clone()))
            .serve_with_incoming(TcpListenerStream::new(listener.expect("the port is ours")));
        tokio::spawn(serving);
    }

    pub(super) fn url(&self) -> String {
        format!("http://127.0.0.1:{}", self.ports.client)
    }

    /// Nodes that send here, with more variables as `NAME=value`, and [`TOPIC`] with one partition on all of them.
    pub(super) async fn nodes(&self, count: i32, variables: &[&str]) -> Cluster {
        let endpoint = format!("OTEL_EXPORTER_OTLP_ENDPOINT={}", self.url());
        let common = [endpoint.as_str(), "OTEL_BSP_SCHEDULE_DELAY=20"];
        let ports = if count == 1 {
            Ports::client
        } else {
            Ports::cluster
        };
        let nodes = (1..=count).map(|number| Options {
            environment: pairs(&[&common[..], variables].concat()),
            ..Options::new(&format!("node{number}"), &ports())
        });
        let mut cluster = Cluster::empty();
        cluster.found(nodes.collect()).await;
        cluster.create_topic(TOPIC, 1, count).await;
        cluster
    }

    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("no test has failed")
    }

    /// The spans of a trace so far.
    pub(super) fn trace(&self, trace: u128) -> Vec<Span> {
        let state = self.state();
        let spans = state.spans.iter().filter(|it| it.trace == trace);
        spans.cloned().collect()
    }

    /// Waits for a span.
    pub(super) async fn span(&self, name: &str, is_meant: impl Fn(&Span) -> bool) -> Span {
        let is_it = |it: &&Span| it.name == name && is_meant(it);
        let look = || ready(self.state().spans.iter().find(is_it).cloned());
        eventually(&format!("the span {name:?}"), look).await
    }

    /// Waits for a child of [`CALLER`].
    pub(super) async fn top(&self, trace: u128, name: &str) -> Span {
        self.span(name, |it| (it.trace, it.parent) == (trace, CALLER))
            .await
    }

    /// Waits for a child of a span.
    pub(super) async fn child(&self, parent: &Span, name: &str) -> Span {
        self.span(name, |it| {
            (it.trace, it.parent) == (parent.trace, parent.id)
        })
        .await
    }
}

impl Span {
    fn new(span: otlp::Span, resource: &[KeyValue]) -> Self {
        Self {
            kind: span.kind(),
            trace: id(&span.trace_id),
            id: id(&span.span_id),
            parent: id(&span.parent_span_id),
            links: span.links.iter().map(|it| id(&it.trace_id)).collect(),
            attributes: resource.iter().chain(&span.attributes).map(pair).collect(),
            failed: span.status.is_some_and(|it| it.code() == StatusCode::Error),
            name: span.name,
            tracestate: span.trace_state,
        }
    }

    pub(super) fn node(&self) -> &str {
        &self.attributes["service.instance.id"]
    }

    /// Asserts attributes, given as `key=value`.
    pub(super) fn has(&self, attributes: &[&str]) {
        for (key, value) in pairs(attributes) {
            assert_eq!(self.attributes.get(&key), Some(&value), "{key} of {self:?}");
        }
    }
}

#[tonic::async_trait]
impl TraceService for Collector {
    async fn export(
        &self,
        request: Request<ExportTraceServiceRequest>,
    ) -> Result<Response<ExportTraceServiceResponse>, Status> {
        self.state().calls += 1;
        if self.state().hangs {
            pending::<()>().await;
        }
        let mut state = self.state();
        state.headers = request.metadata().clone();
        for sent in request.into_inner().resource_spans {
            let resource = sent.resource.unwrap_or_default().attributes;
            let spans = sent.scope_spans.into_iter().flat_map(|it| it.spans);
            state.spans.extend(spans.map(|it| Span::new(it, &resource)));
        }
        Ok(Response::new(state.response.clone()))
    }
}

#[tonic::async_trait]
impl MetricsService for Collector {
    async fn export(
        &self,
        request: Request<ExportMetricsServiceRequest>,
    ) -> Result<Response<ExportMetricsServiceResponse>, Status> {
        let sent = request.into_inner().resource_metrics.into_iter();
        let scopes = sent.flat_map(|it| it.scope_metrics);
        self.state().metrics = scopes.flat_map(|it| it.metrics).collect();
        Ok(Response::new(Default::default()))
    }
}

#[tonic::async_trait]
impl LogsService for Collector {
    async fn export(
        &self,
        request: Request<ExportLogsServiceRequest>,
    ) -> Result<Response<ExportLogsServiceResponse>, Status> {
        let sent = request.into_inner().resource_logs.into_iter();
        let scopes = sent.flat_map(|it| it.scope_logs);
        self.state()
            .logs
            .extend(scopes.flat_map(|it| it.log_records));
        Ok(Response::new(Default::default()))
    }
}

/// Splits each `name=value`.
pub(super) fn pairs(pairs: &[&str]) -> Vec<(String, String)> {
    let pairs = pairs.iter().map(|it| it.split_once('=').expect("a pair"));
    pairs
        .map(|(name, value)| (name.into(), value.into()))
        .collect()
}

pub(super) fn id(bytes: &[u8]) -> u128 {
    bytes.iter().fold(0, |id, byte| id << 8 | u128::from(*byte))
}

pub(super) fn pair(attribute: &KeyValue) -> (String, String) {
    let value = match attribute.value.clone().and_then(|it| it.value) {
        Some(Value::StringValue(text)) => text,
        Some(Value::IntValue(number)) => number.to_string(),
        other => format!("{other:?}"),
    };
    (attribute.key.clone(), value)
}

/// The `traceparent` of [`CALLER`] in a trace that is sampled.
pub(super) fn sampled(trace: u128) -> String {
    format!("00-{trace:032x}-{CALLER:016x}-01")
}

pub(super) fn with_parent<T>(traceparent: &str, message: T) -> Request<T> {
    let mut request = Request::new(message);
    let value = traceparent.parse().expect("it is text");
    request.metadata_mut().insert("traceparent", value);
    let value = TRACESTATE.parse().expect("it is text");
    request.metadata_mut().insert("tracestate", value);
    request
}

/// One record for [`TOPIC`].
pub(super) fn one_record() -> v1::ProduceRequest {
    v1::ProduceRequest {
        topic: TOPIC.to_owned(),
        payload: payload::records(vec![record("x")]),
        ..Default::default()
    }
}

/// Whether the node acknowledges it.
pub(super) async fn produces(
    node: &Node,
    request: impl tonic::IntoRequest<v1::ProduceRequest>,
) -> bool {
    let mut service = ProduceServiceClient::new(connect(node.address()).await);
    soon("an answer", service.produce(request)).await.is_ok()
}
