//! Observes each RPC: a span with the caller's trace as its parent, and rate, errors and duration.
//!
//! An RPC ends with its response body, not with the response's headers: its status is in the trailers, and a stream
//! lives in its body. A body that is dropped before its end was given up by the client, which counts as CANCELLED.
//! There is never a span per record.

use std::{
    pin::Pin,
    sync::{Arc, OnceLock},
    task::{Context, Poll, ready},
    time::Instant,
};

use http::{Extensions, HeaderMap, Request, Response, header::HOST, uri::Authority};
use kelda_telemetry::{Metrics, SERVER_FAULTS, Span, SpanKind, Trace, trace_context, trace_state};
use kelda_types::access::Principal;
use pin_project_lite::pin_project;
use tower::Service;
use tower_layer::Layer;

use super::{
    Client, Method, Methods,
    guarded::{Guard, GuardedBody},
};

/// Longest name of a host. The client chooses it, and spans wait in memory.
const HOST_BYTES_MAX: usize = 253;

/// Makes [`Observe`].
#[derive(Clone, Debug)]
pub(super) struct ObserveLayer {
    pub(super) methods: Arc<Methods>,
    pub(super) metrics: Arc<Metrics>,
}

/// See the module.
#[derive(Clone, Debug)]
pub struct Observe<S> {
    inner: S,
    layer: ObserveLayer,
}

/// An RPC that goes on. Counts as cancelled if it is dropped before its status is known.
pub struct Call {
    metrics: Arc<Metrics>,
    method: Method,
    began: Instant,
    code: Option<&'static str>,
    span: Span,
    /// Where the spans of its work go.
    trace: Trace,
    log: tracing::Span,
    principal: Option<SpanPrincipal>,
}

/// Where a later layer names the caller; among the extensions of a request whose span is recorded.
#[derive(Clone, Default)]
pub(super) struct SpanPrincipal(Arc<OnceLock<Principal>>);

impl SpanPrincipal {
    pub(super) fn set(extensions: &Extensions, principal: &Principal) {
        if let Some(Self(slot)) = extensions.get() {
            slot.get_or_init(|| principal.clone());
        }
    }
}

impl Call {
    fn begin<Q>(layer: &ObserveLayer, request: &mut Request<Q>) -> Self {
        let method = layer.methods.get(request.uri().path()).clone();
        let traceparent = trace_context::from_headers(request.headers());
        let root = layer.metrics.trace_root();
        let caller = traceparent
            .filter(|_| root.is_on())
            .and_then(|it| root.adopt(it, Some(&trace_state::from_headers(request.headers()))));
        let (mut span, trace) = begin_span(root, &method, caller.as_ref());
        if trace.is_sampled() {
            span = with_addresses(span, request);
        }
        let log = trace_context::log_span(&method.name, &trace, traceparent);
        let principal = trace.is_sampled().then(SpanPrincipal::default);
        if let Some(principal) = &principal {
            request.extensions_mut().insert(principal.clone());
        }
        layer.metrics.rpc().began();
        if method.streaming {
            layer.metrics.rpc().opened(&method.name);
        }
        Self {
            metrics: Arc::clone(&layer.metrics),
            method,
            began: Instant::now(),
            code: None,
            span,
            trace,
            log,
            principal,
        }
    }

    /// Takes note of the status if these headers or trailers have one.
    fn read_status(&mut self, headers: &HeaderMap) {
        if let Some(status) = headers.get("grpc-status") {
            self.code = Some(code_name(status.as_bytes()));
        }
    }
}

impl Guard for Call {
    fn run<T>(&mut self, make: impl FnOnce() -> T) -> T {
        self.log.in_scope(|| self.trace.scope(make))
    }

    fn trailers(&mut self, trailers: &mut HeaderMap) {
        self.read_status(trailers);
    }

    fn cut(&mut self) {
        // An end without a status is not one of gRPC's.
        self.code = self.code.or(Some("UNKNOWN"));
    }
}

impl Drop for Call {
    fn drop(&mut self) {
        let code = self.code.unwrap_or("CANCELLED");
        if code != "OK" {
            self.run(|| tracing::debug!(code, "call failed"));
        }
        let mut span = std::mem::take(&mut self.span).with("rpc.response.status_code", code);
        if let Some(principal) = self.principal.as_ref().and_then(|it| it.0.get()) {
            span = span.with_text("enduser.id", principal);
        }
        if SERVER_FAULTS.contains(&code) {
            span.with("error.type", code).fail(&code);
        }
        if self.method.streaming {
            self.metrics.rpc().closed(&self.method.name);
        }
        let elapsed = self.began.elapsed();
        self.metrics.rpc().ended(&self.method.name, code, elapsed);
    }
}

/// The span of a call, and where the spans of its work go.
fn begin_span(root: &Trace, method: &Method, caller: Option<&Trace>) -> (Span, Trace) {
    let is_kafka = method.name.starts_with("kafka/");
    let parent = match caller {
        Some(caller) => caller,
        None if is_kafka && !method.probe => root,
        // Probes and other nodes begin no traces, or an idle cluster would.
        None if !method.name.starts_with("kelda.v1.") => return Default::default(),
        // It may last for days, so each of its messages begins one.
        None if method.streaming => return (Span::default(), root.clone()),
        None => root,
    };
    let span = parent
        .span_of(SpanKind::Server, "call")
        .named(&method.name)
        .with("rpc.system.name", if is_kafka { "kafka" } else { "grpc" })
        .with_text("rpc.method", &method.name);
    let trace = span.trace();
    (span, trace)
}

/// Adds where the call came from, and the address that the client has dialled.
fn with_addresses<Q>(mut span: Span, request: &Request<Q>) -> Span {
    if let Some(ip) = Client::of(request.extensions()).ip() {
        span = span.with_text("network.peer.address", &ip);
    }
    // gRPC-Web may come over HTTP/1.1.
    let host = || Authority::try_from(request.headers().get(HOST)?.as_bytes()).ok();
    let server = request.uri().authority().cloned().or_else(host);
    if let Some(server) = server.filter(|it| it.host().len() <= HOST_BYTES_MAX) {
        span = span.with_text("server.address", &server.host().trim_matches(['[', ']']));
        if let Some(port) = server.port_u16() {
            span = span.with_number("server.port", port.into());
        }
    }
    span
}

/// Name of a code that is sent as a number.
fn code_name(number: &[u8]) -> &'static str {
    match number {
        b"0" => "OK",
        b"1" => "CANCELLED",
        b"3" => "INVALID_ARGUMENT",
        b"4" => "DEADLINE_EXCEEDED",
        b"5" => "NOT_FOUND",
        b"6" => "ALREADY_EXISTS",
        b"7" => "PERMISSION_DENIED",
        b"8" => "RESOURCE_EXHAUSTED",
        b"9" => "FAILED_PRECONDITION",
        b"10" => "ABORTED",
        b"11" => "OUT_OF_RANGE",
        b"12" => "UNIMPLEMENTED",
        b"13" => "INTERNAL",
        b"14" => "UNAVAILABLE",
        b"15" => "DATA_LOSS",
        b"16" => "UNAUTHENTICATED",
        _ => "UNKNOWN",
    }
}

impl<S> Layer<S> for ObserveLayer {
    type Service = Observe<S>;

    fn layer(&self, inner: S) -> Self::Service {
        Observe {
            inner,
            layer: self.clone(),
        }
    }
}

impl<S, Q, B> Service<Request<Q>> for Observe<S>
where
    S: Service<Request<Q>, Response = Response<B>>,
{
    type Response = Response<GuardedBody<B, Call>>;
    type Error = S::Error;
    type Future = ObserveFuture<S::Future>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        self.inner.poll_ready(cx)
    }

    fn call(&mut self, mut request: Request<Q>) -> Self::Future {
        let mut call = Call::begin(&self.layer, &mut request);
        let inner = call.run(|| self.inner.call(request));
        ObserveFuture {
            inner,
            call: Some(call),
        }
    }
}

pin_project! {
    /// Response of [`Observe`].
    pub struct ObserveFuture<F> {
        #[pin]
        inner: F,
        call: Option<Call>,
    }
}

impl<F, B, E> Future for ObserveFuture<F>
where
    F: Future<Output = Result<Response<B>, E>>,
{
    type Output = Result<Response<GuardedBody<B, Call>>, E>;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let this = self.project();
        let call = this.call.as_mut().expect("it is not polled after its end");
        let response = ready!(call.run(|| this.inner.poll(cx)))?;
        let mut call = this.call.take();
        if let Some(call) = &mut call {
            call.read_status(response.headers());
        }
        Poll::Ready(Ok(response.map(|inner| GuardedBody::new(inner, call))))
    }
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;

    use bytes::Bytes;
    use http_body_util::{BodyExt as _, Full};
    use tower_test::mock;

    use super::{super::methods::tests::methods, *};

    const PRODUCE: &str = "/kelda.v1.ProduceService/Produce";
    const CONSUME: &str = "/kelda.v1.ConsumeService/Consume";

    type Reply = Response<http_body_util::combinators::UnsyncBoxBody<Bytes, Infallible>>;
    type Service = mock::Spawn<Observe<mock::Mock<Request<()>, Reply>>>;

    fn service(metrics: &Arc<Metrics>) -> (Service, mock::Handle<Request<()>, Reply>) {
        let layer = ObserveLayer {
            methods: methods(),
            metrics: Arc::clone(metrics),
        };
        mock::spawn_with(move |inner| layer.layer(inner))
    }

    fn request(path: &str) -> Request<()> {
        Request::builder().uri(path).body(()).unwrap()
    }

    /// A response of one message, then a status.
    fn response(code: &'static str) -> Reply {
        let trailers = HeaderMap::from_iter([(
            http::HeaderName::from_static("grpc-status"),
            http::HeaderValue::from_static(code),
        )]);
        Response::new(
            Full::new(Bytes::from_static(b"message"))
                .with_trailers(async move { Some(Ok(trailers)) })
                .boxed_unsync(),
        )
    }

    fn assert_shows(metrics: &Metrics, line: &str) {
        let text = metrics.render();
        assert!(text.lines().any(|l| l == line), "{line} is not in\n{text}");
    }

    fn ended(method: &str, code: &str, count: u64) -> String {
        format!(
            "kelda_rpc_duration_seconds_count{{rpc_method=\"{method}\",\
             rpc_response_status_code=\"{code}\"}} {count}"
        )
    }

    #[tokio::test]
    async fn the_status_is_read_from_the_trailers_at_the_end_of_the_body() {
        let metrics = Metrics::new("1");
        let (mut service, mut handle) = service(&metrics);
        assert!(service.poll_ready().is_ready());
        let answer = service.call(request(PRODUCE));
        assert_shows(&metrics, "kelda_rpc_in_flight 1");
        handle
            .next_request()
            .await
            .unwrap()
            .1
            .send_response(response("5"));
        let body = answer.await.unwrap().into_body();
        assert_shows(&metrics, "kelda_rpc_in_flight 1");
        body.collect().await.unwrap();
        assert_shows(&metrics, "kelda_rpc_in_flight 0");
        assert_shows(
            &metrics,
            &ended("kelda.v1.ProduceService/Produce", "NOT_FOUND", 1),
        );
    }

    #[tokio::test]
    async fn the_status_of_an_error_without_a_body_is_read_from_the_headers() {
        let metrics = Metrics::new("1");
        let (mut service, mut handle) = service(&metrics);
        assert!(service.poll_ready().is_ready());
        let answer = service.call(request(PRODUCE));
        let mut refusal: Reply = Response::new(Full::new(Bytes::new()).boxed_unsync());
        let status = http::HeaderValue::from_static("8");
        refusal.headers_mut().insert("grpc-status", status);
        handle
            .next_request()
            .await
            .unwrap()
            .1
            .send_response(refusal);
        drop(answer.await.unwrap());
        assert_shows(
            &metrics,
            &ended("kelda.v1.ProduceService/Produce", "RESOURCE_EXHAUSTED", 1),
        );
    }

    #[tokio::test]
    async fn a_stream_is_open_until_its_body_is_dropped() {
        let metrics = Metrics::new("1");
        let (mut service, mut handle) = service(&metrics);
        assert!(service.poll_ready().is_ready());
        let answer = service.call(request(CONSUME));
        handle
            .next_request()
            .await
            .unwrap()
            .1
            .send_response(response("0"));
        let mut body = answer.await.unwrap().into_body();
        body.frame().await.unwrap().unwrap();
        let open = "kelda_open_streams{rpc_method=\"kelda.v1.ConsumeService/Consume\"}";
        assert_shows(&metrics, &format!("{open} 1"));
        drop(body);
        assert_shows(&metrics, &format!("{open} 0"));
        assert_shows(
            &metrics,
            &ended("kelda.v1.ConsumeService/Consume", "CANCELLED", 1),
        );
    }

    #[tokio::test]
    async fn a_call_given_up_before_its_response_is_cancelled() {
        let metrics = Metrics::new("1");
        let (mut service, _handle) = service(&metrics);
        assert!(service.poll_ready().is_ready());
        drop(service.call(request("/a.B/C")));
        assert_shows(&metrics, &ended("_OTHER", "CANCELLED", 1));
        assert_shows(&metrics, "kelda_rpc_in_flight 0");
    }
}
