//! Overload: what cannot be started at once is refused at once, before it costs anything.
//!
//! Unary calls, streams, watches of keys, health checks, and the rest of what watches the node (health watches, reflection and pages) take
//! permits of a [`Pool`] each, so that none can starve another. A permit lives as long as the response body, for that is
//! where a stream lives.
//!
//! The first health watch of a connection is never refused: a gRPC library with health checks makes no call without it.

use std::{
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
    time::Duration,
};

use http::{Extensions, Request, Response, StatusCode, header::RETRY_AFTER};
use kelda_proto::v1::ErrorReason;
use kelda_telemetry::{Metrics, Shed};
use pin_project_lite::pin_project;
use tower::Service;
use tower_layer::Layer;

use super::{
    Client, Methods,
    front_end::Class,
    guarded::{Guard, GuardedBody},
    pool::{Full, Kind, LOOK_AGAIN, Pool, Taken},
    reply::Reply,
};

/// How long a client that was refused should wait: about the time that a full queue takes to empty.
const RETRY_DELAY: Duration = Duration::from_millis(100);
/// Requests of what watches the node, at a time.
const PROBES_MAX: usize = 1024;
const WATCH: &str = "/grpc.health.v1.Health/Watch";
const WATCH_KEYS: &str = "/kelda.v1.TableService/WatchKeys";
const MULTIPLEX_WATCHES: &str = "/kelda.v1.TableService/MultiplexWatches";

/// How much may go on at a time, in the node as a whole.
#[derive(Clone, Copy, Debug)]
pub struct ShedConfig {
    /// Unary calls. Default 4096.
    pub calls_max: usize,
    /// Streams. Default 1024.
    pub streams_max: usize,
    /// Watches of keys, which do not count as streams. Default 65,536.
    pub watches_max: usize,
}

impl Default for ShedConfig {
    fn default() -> Self {
        Self {
            calls_max: 4096,
            streams_max: 1024,
            watches_max: 65_536,
        }
    }
}

/// Makes [`ShedLoad`]; all that it makes share their permits.
#[derive(Clone, Debug)]
pub(super) struct ShedLayer {
    methods: Arc<Methods>,
    metrics: Arc<Metrics>,
    calls: Arc<Pool>,
    streams: Arc<Pool>,
    key_watches: Arc<Pool>,
    polls: Arc<Pool>,
    checks: Arc<Pool>,
    watches: Arc<Pool>,
    probes: Arc<Pool>,
    pages: bool,
}

/// The permits for the watches of a multiplexed stream, which has this among its extensions.
#[derive(Clone, Debug)]
pub struct WatchPermits(Arc<Pool>, Arc<Metrics>);

impl WatchPermits {
    /// Those of the stream with these extensions.
    pub fn of(stream: &Extensions) -> Self {
        let permits = stream.get().cloned();
        permits.expect("the layer has admitted the stream")
    }

    /// Takes the permit of one watch.
    pub fn take(&self, client: &Arc<Client>) -> Result<Taken, Box<Reply>> {
        let Self(pool, metrics) = self;
        pool.take(client, 1).map_err(|full| {
            metrics.rpc().shed(Shed::Watch);
            Box::new(overloaded(full, "watches"))
        })
    }
}

/// See the module.
#[derive(Clone, Debug)]
pub struct ShedLoad<S> {
    inner: S,
    layer: ShedLayer,
}

impl ShedLayer {
    pub(super) fn new(methods: Arc<Methods>, metrics: Arc<Metrics>, config: ShedConfig) -> Self {
        Self {
            methods,
            metrics,
            calls: Pool::new(Kind::Calls, config.calls_max),
            streams: Pool::new(Kind::Streams, config.streams_max),
            key_watches: Pool::new(Kind::KeyWatches, config.watches_max),
            checks: Pool::new(Kind::Checks, PROBES_MAX),
            // The limit of connections bounds them.
            watches: Pool::new(Kind::Watches, usize::MAX),
            polls: Pool::new(Kind::Polls, usize::MAX),
            probes: Pool::new(Kind::Probes, PROBES_MAX),
            pages: false,
        }
    }

    /// The same for pages of plain HTTP.
    pub(super) fn of_pages(&self) -> Self {
        Self {
            pages: true,
            ..self.clone()
        }
    }

    /// Waits for the permit of a front end's request.
    pub(super) async fn wait(&self, client: &Arc<Client>, class: Class) -> Taken {
        let pool = match class {
            Class::Call => &self.calls,
            Class::LongPoll(_) | Class::Control => &self.polls,
        };
        let mut taken = pool
            .take(client, 1)
            .inspect_err(|_| self.metrics.rpc().shed(Shed::Call));
        loop {
            if let Ok(permit) = taken {
                return permit;
            }
            tokio::time::sleep(LOOK_AGAIN).await;
            taken = pool.take(client, 1);
        }
    }

    fn permit<Q>(&self, request: &mut Request<Q>) -> Result<Taken, Box<Reply>> {
        let path = request.uri().path();
        let method = self.methods.get(path);
        let is_check = match self.pages {
            true => path.starts_with("/health"),
            false => method.probe && !method.streaming,
        };
        let client = Client::of(request.extensions());
        let (pool, kind, what) = if is_check {
            (&self.checks, Shed::Probe, "health checks")
        } else if path == WATCH && !client.holds(Kind::Watches) {
            (&self.watches, Shed::Probe, "health watches")
        } else if self.pages || method.probe {
            (&self.probes, Shed::Probe, "probes")
        } else if method.streaming && path == WATCH_KEYS {
            (&self.key_watches, Shed::Watch, "watches")
        } else if method.streaming && path == MULTIPLEX_WATCHES {
            let permits = WatchPermits(Arc::clone(&self.key_watches), Arc::clone(&self.metrics));
            request.extensions_mut().insert(permits);
            (&self.key_watches, Shed::Watch, "watches")
        } else if method.streaming {
            (&self.streams, Shed::Stream, "streams")
        } else {
            (&self.calls, Shed::Call, "calls")
        };
        pool.take(&client, 1).map_err(|full| {
            self.metrics.rpc().shed(kind);
            Box::new(overloaded(full, what))
        })
    }
}

/// What a client is told for which there is no permit.
pub(super) fn overloaded(full: Full, what: &'static str) -> Reply {
    let Full { whose, limit } = full;
    let has = match whose {
        "node" => "has",
        _ => "has its share of",
    };
    let remedy = match what {
        "calls" | "streams" | "watches" => format!(", or raise --{what}-max"),
        _ => String::new(),
    };
    let message = format!("the {whose} {has} {limit} {what} in flight: wait and try again{remedy}");
    Reply::new(ErrorReason::Overloaded, message)
        .with("limit", &limit)
        .with_quota(what)
        .with_retry_after(RETRY_DELAY)
}

/// The same for a page.
fn unavailable<B: Default>() -> Response<B> {
    let mut response = Response::default();
    *response.status_mut() = StatusCode::SERVICE_UNAVAILABLE;
    response.headers_mut().insert(RETRY_AFTER, 1.into());
    response
}

/// A permit, which lasts as long as the response.
impl Guard for Taken {}

impl<S> Layer<S> for ShedLayer {
    type Service = ShedLoad<S>;

    fn layer(&self, inner: S) -> Self::Service {
        ShedLoad {
            inner,
            layer: self.clone(),
        }
    }
}

impl<S, Q, B> Service<Request<Q>> for ShedLoad<S>
where
    S: Service<Request<Q>, Response = Response<B>>,
    B: Default,
{
    type Response = Response<GuardedBody<B, Taken>>;
    type Error = S::Error;
    type Future = ShedFuture<S::Future>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        self.inner.poll_ready(cx)
    }

    fn call(&mut self, mut request: Request<Q>) -> Self::Future {
        match self.layer.permit(&mut request) {
            Ok(permit) => ShedFuture::Running {
                inner: self.inner.call(request),
                permit: Some(permit),
            },
            Err(reply) => ShedFuture::Refused {
                reply: (!self.layer.pages).then_some(reply),
            },
        }
    }
}

pin_project! {
    /// Response of [`ShedLoad`].
    #[project = ShedFutureProj]
    pub enum ShedFuture<F> {
        /// There was no permit.
        Refused {
            // Boxed, so that the calls that are not refused carry a pointer only. None for a page.
            reply: Option<Box<Reply>>,
        },
        /// The handler is at work.
        Running {
            #[pin]
            inner: F,
            permit: Option<Taken>,
        },
    }
}

impl<F, B, E> Future for ShedFuture<F>
where
    F: Future<Output = Result<Response<B>, E>>,
    B: Default,
{
    type Output = Result<Response<GuardedBody<B, Taken>>, E>;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        match self.project() {
            ShedFutureProj::Refused { reply } => {
                let reply = reply.take().map(|reply| reply.into_response());
                Poll::Ready(Ok(reply.unwrap_or_else(unavailable)))
            }
            ShedFutureProj::Running { inner, permit } => {
                let response = ready!(inner.poll(cx))?;
                Poll::Ready(Ok(
                    response.map(|body| GuardedBody::new(body, permit.take()))
                ))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use http_body_util::Empty;
    use tonic::{Code, Status};
    use tonic_types::StatusExt as _;
    use tower_test::mock;

    use super::{super::methods::tests::methods, *};

    const PRODUCE: &str = "/kelda.v1.ProduceService/Produce";
    const CONSUME: &str = "/kelda.v1.ConsumeService/Consume";
    const CHECK: &str = "/grpc.health.v1.Health/Check";

    type Answer = Response<Empty<Bytes>>;
    type Service = mock::Spawn<ShedLoad<mock::Mock<Request<()>, Answer>>>;

    /// One call and one stream at a time.
    fn service(metrics: &Arc<Metrics>) -> (Service, mock::Handle<Request<()>, Answer>) {
        let config = ShedConfig {
            calls_max: 1,
            streams_max: 1,
            ..ShedConfig::default()
        };
        spawn(ShedLayer::new(methods(), Arc::clone(metrics), config))
    }

    fn spawn(layer: ShedLayer) -> (Service, mock::Handle<Request<()>, Answer>) {
        mock::spawn_with(move |inner| layer.layer(inner))
    }

    /// All come by one connection.
    fn request(path: &str) -> Request<()> {
        thread_local!(static CLIENT: Arc<Client> = Arc::default());
        let client = CLIENT.with(Arc::clone);
        let request = Request::builder().uri(path).extension(client);
        request.body(()).unwrap()
    }

    /// Calls, and lets the handler answer at once.
    async fn answered(
        service: &mut Service,
        handle: &mut mock::Handle<Request<()>, Answer>,
        path: &str,
    ) -> Response<GuardedBody<Empty<Bytes>, Taken>> {
        assert!(service.poll_ready().is_ready());
        let answer = service.call(request(path));
        let send = handle.next_request().await.unwrap().1;
        send.send_response(Answer::default());
        answer.await.unwrap()
    }

    /// Calls, and expects to be refused without the handler.
    async fn refused(service: &mut Service, path: &str) -> Status {
        assert!(service.poll_ready().is_ready());
        let answer = service.call(request(path)).await.unwrap();
        Status::from_header_map(answer.headers()).unwrap()
    }

    #[tokio::test]
    async fn a_call_too_many_is_refused_with_advice_until_a_body_ends() {
        let metrics = Metrics::new("1");
        let (mut service, mut handle) = service(&metrics);
        let first = answered(&mut service, &mut handle, PRODUCE).await;
        let status = refused(&mut service, PRODUCE).await;
        assert_eq!(status.code(), Code::ResourceExhausted);
        let details = status.get_error_details();
        assert_eq!(details.error_info().unwrap().reason, "OVERLOADED");
        assert_eq!(details.error_info().unwrap().metadata["limit"], "1");
        assert!(details.retry_info().unwrap().retry_delay.is_some());
        let text = metrics.render();
        assert!(text.contains("kelda_shed_total{kind=\"call\"} 1"), "{text}");
        drop(first);
        answered(&mut service, &mut handle, PRODUCE).await;
    }

    #[tokio::test]
    async fn streams_and_calls_do_not_take_each_others_permits() {
        let metrics = Metrics::new("1");
        let (mut service, mut handle) = service(&metrics);
        let _stream = answered(&mut service, &mut handle, CONSUME).await;
        let _call = answered(&mut service, &mut handle, PRODUCE).await;
        let status = refused(&mut service, CONSUME).await;
        assert_eq!(status.code(), Code::ResourceExhausted);
        let text = metrics.render();
        assert!(
            text.contains("kelda_shed_total{kind=\"stream\"} 1"),
            "{text}"
        );
    }

    #[tokio::test]
    async fn what_watches_the_node_has_permits_of_its_own_and_not_without_end() {
        let (mut service, mut handle) = service(&Metrics::new("1"));
        let _call = answered(&mut service, &mut handle, PRODUCE).await;
        let _stream = answered(&mut service, &mut handle, CONSUME).await;
        let mut watching = vec![answered(&mut service, &mut handle, WATCH).await];
        // A connection leaves as many to others.
        for _ in 0..=PROBES_MAX / 2 {
            watching.push(answered(&mut service, &mut handle, WATCH).await);
        }
        let status = refused(&mut service, WATCH).await;
        assert_eq!(status.code(), Code::ResourceExhausted);
        let _check = answered(&mut service, &mut handle, CHECK).await;
    }

    #[tokio::test]
    async fn a_page_too_many_is_unavailable_and_health_has_permits_of_its_own() {
        let layer = ShedLayer::new(methods(), Metrics::new("1"), ShedConfig::default());
        let (mut service, mut handle) = spawn(layer.of_pages());
        let mut unread = Vec::new();
        // A connection leaves as many to others.
        for _ in 0..=PROBES_MAX / 2 {
            unread.push(answered(&mut service, &mut handle, "/metrics").await);
        }
        assert!(service.poll_ready().is_ready());
        let refused = service.call(request("/metrics")).await.unwrap();
        assert_eq!(refused.status(), StatusCode::SERVICE_UNAVAILABLE);
        assert_eq!(refused.headers()[RETRY_AFTER], "1");
        answered(&mut service, &mut handle, "/health").await;
        drop(unread);
        let page = answered(&mut service, &mut handle, "/metrics").await;
        assert_eq!(page.status(), StatusCode::OK);
    }

    #[tokio::test]
    async fn a_call_given_up_gives_its_permit_back() {
        let (mut service, mut handle) = service(&Metrics::new("1"));
        assert!(service.poll_ready().is_ready());
        let answer = service.call(request(PRODUCE));
        handle.next_request().await.unwrap();
        drop(answer);
        answered(&mut service, &mut handle, PRODUCE).await;
    }
}
