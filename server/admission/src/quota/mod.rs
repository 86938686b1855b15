//! Quotas: rate limits by client address, by principal, by topic, and for the node as a whole.
//!
//! The layer refuses a unary call whose address, principal or node makes too many, before its request is read. A layer sees no
//! message, so the broker asks the same [`Limiter`] about topics, records and bytes, and for streams.

mod accounts;
mod limiter;

use std::{
    future::{Ready, ready},
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use futures::future::Either;
use http::{Request, Response};
use kelda_telemetry::Metrics;
use kelda_types::quota::Kind;
pub use limiter::{Exceeded, Limiter, Usage};
use tower::Service;
use tower_layer::Layer;

use super::{Client, Methods, auth::Authorizer};

/// Exempt, beside health and reflection: an operator must be able to look at the cluster, lift a quota and revoke a token.
const EXEMPT: [&str; 2] = ["/kelda.v1.ClusterService/", "/kelda.v1.AuthService/"];
const DECODE_VALUES: &str = "/kelda.v1.SchemaService/DecodeValues";
/// Longest pause of a waiting request, after which it notices a quota that was raised.
const PAUSE_MAX: Duration = Duration::from_millis(500);

/// Marks the calls of a plain HTTP route. It decodes only records that the quotas and budgets have admitted already.
#[derive(Clone, Copy, Debug)]
pub struct FromRoute;

/// Makes [`LimitRate`].
#[derive(Clone, Debug)]
pub(super) struct QuotaLayer(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    methods: Arc<Methods>,
    metrics: Arc<Metrics>,
    limiter: Arc<Limiter>,
}

/// See the module.
#[derive(Clone, Debug)]
pub struct LimitRate<S> {
    inner: S,
    layer: QuotaLayer,
}

impl QuotaLayer {
    pub(super) fn new(methods: Arc<Methods>, metrics: Arc<Metrics>, limiter: Arc<Limiter>) -> Self {
        Self(Arc::new(Shared {
            methods,
            metrics,
            limiter,
        }))
    }

    /// Waits until the quotas allow a request, and counts it. Returns the time that it has waited.
    pub(super) async fn wait(&self, client: &Client, authorizer: &Authorizer) -> Duration {
        let mut waited = Duration::ZERO;
        while self.0.limiter.limits_calls()
            && let Err(Exceeded { key, retry_after }) = self.0.count(Some(client), authorizer)
        {
            let pause = retry_after.min(PAUSE_MAX);
            tokio::time::sleep(pause).await;
            self.0
                .metrics
                .limits()
                .throttled(key.subject.scope(), key.kind.name(), pause);
            waited += pause;
        }
        waited
    }
}

impl Shared {
    fn admit<Q>(&self, request: &Request<Q>) -> Result<(), Exceeded> {
        if !self.limiter.limits_calls() {
            return Ok(());
        }
        let path = request.uri().path();
        let method = self.methods.get(path);
        if method.probe || method.streaming || EXEMPT.iter().any(|it| path.starts_with(it)) {
            return Ok(());
        }
        // Otherwise new receives would use up the quota, and starve those that hold leases.
        if path == DECODE_VALUES && request.extensions().get::<FromRoute>().is_some() {
            return Ok(());
        }
        let client = request.extensions().get::<Arc<Client>>();
        let authorizer = Authorizer::of(request.extensions());
        let admitted = self.count(client.map(Arc::as_ref), &authorizer);
        admitted.inspect_err(|exceeded| exceeded.count_refusal(&self.metrics))
    }

    fn count(&self, client: Option<&Client>, authorizer: &Authorizer) -> Result<(), Exceeded> {
        self.limiter.admit(&Usage {
            site: client.and_then(|it| it.site()),
            principal: authorizer.principal(),
            topic: None,
            amounts: &[(Kind::Requests, 1)],
            has_passed_layer: false,
        })
    }
}

impl<S> Layer<S> for QuotaLayer {
    type Service = LimitRate<S>;

    fn layer(&self, inner: S) -> Self::Service {
        LimitRate {
            inner,
            layer: self.clone(),
        }
    }
}

impl<S, Q, B> Service<Request<Q>> for LimitRate<S>
where
    S: Service<Request<Q>, Response = Response<B>>,
    B: Default,
{
    type Response = S::Response;
    type Error = S::Error;
    type Future = Either<S::Future, Ready<Result<S::Response, S::Error>>>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        self.inner.poll_ready(cx)
    }

    fn call(&mut self, request: Request<Q>) -> Self::Future {
        match self.layer.0.admit(&request) {
            Ok(()) => Either::Left(self.inner.call(request)),
            Err(exceeded) => Either::Right(ready(Ok(exceeded.reply().into_response()))),
        }
    }
}
