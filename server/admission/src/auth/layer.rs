//! The layer that authenticates the calls of methods.

use std::{
    future::ready,
    sync::Arc,
    task::{Context, Poll},
};

use futures::{
    FutureExt as _, TryFutureExt as _,
    future::{BoxFuture, Either, MapOk},
};
use http::{Request, Response};
use tonic::{Status, body::Body};
use tower::Service;

use super::{
    Authenticator, Authorizer, admission::Admission, audited::Audited, call::Call, rules::Rule,
};
use crate::{Methods, foreign_errors::unknown_method, guarded::GuardedBody};

/// See the module. The service behind it must always be ready.
#[derive(Clone, Debug)]
pub struct Authenticate<S> {
    inner: S,
    methods: Arc<Methods>,
    authenticator: Option<Arc<Authenticator>>,
}

type Answer<B> = Response<GuardedBody<B, Audited>>;
type Unaudited<B> = fn(Response<B>) -> Answer<B>;

impl<S> Authenticate<S> {
    /// Without an authenticator, every call may do everything.
    pub(crate) fn new(
        inner: S,
        methods: Arc<Methods>,
        authenticator: Option<Arc<Authenticator>>,
    ) -> Self {
        Self {
            inner,
            methods,
            authenticator,
        }
    }
}

impl<S, B> Service<Request<Body>> for Authenticate<S>
where
    S: Service<Request<Body>, Response = Response<B>, Future: Send, Error: Send>
        + Clone
        + Send
        + 'static,
    B: Default + Send + 'static,
{
    type Response = Answer<B>;
    type Error = S::Error;
    // Only rare calls are boxed.
    type Future =
        Either<MapOk<S::Future, Unaudited<B>>, BoxFuture<'static, Result<Answer<B>, S::Error>>>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        self.inner.poll_ready(cx)
    }

    fn call(&mut self, mut request: Request<Body>) -> Self::Future {
        let pass = |inner: S::Future| Either::Left(inner.map_ok(unaudited as Unaudited<B>));
        let Some(authenticator) = &self.authenticator else {
            request.extensions_mut().insert(Authorizer::unrestricted());
            return pass(self.inner.call(request));
        };
        let rule = self.methods.get(request.uri().path()).rule;
        if rule == Rule::Public {
            return pass(self.inner.call(request));
        }
        let (head, body) = request.into_parts();
        let admission = Admission::begin(authenticator, rule, &head);
        if matches!(rule, Rule::Write | Rule::Revocable) && !admission.must_wait() {
            let mut request = Request::from_parts(head, body);
            return match admission.finish(&mut request) {
                Ok(_) => pass(self.inner.call(request)),
                Err(denied) => Either::Right(ready(Ok(denied.reply().into_response())).boxed()),
            };
        }
        let mut inner = self.inner.clone();
        Either::Right(Box::pin(async move {
            let admission = admission.wait(&head).await;
            let mut request = Request::from_parts(head, body);
            let call = match admission.finish(&mut request) {
                Ok(_) if rule == Rule::Unknown => return Ok(unknown_method().into_response()),
                Ok(call) => call,
                Err(denied) => return Ok(denied.reply().into_response()),
            };
            let audited = Audited::of(&call);
            if let Some(refusal) = call.held_back() {
                return Ok(with_audit(refusal.into_response(), &call, audited));
            }
            let response = inner.call(request).await?;
            Ok(with_audit(response, &call, audited))
        }))
    }
}

fn unaudited<B>(response: Response<B>) -> Answer<B> {
    response.map(|body| GuardedBody::new(body, None))
}

fn with_audit<B>(response: Response<B>, call: &Call, mut audited: Option<Audited>) -> Answer<B> {
    let is_write = matches!(call.rule(), Rule::AuditedWrite | Rule::AuditedRecordWrite);
    if is_write {
        // A revocation is in force at this node before it is acknowledged.
        call.caller.authenticator.refresh();
    }
    // A write is done now: its client must not be able to hold the event back by not reading.
    let is_done = is_write || response.headers().contains_key(Status::GRPC_STATUS);
    if let Some(mut audited) = audited.take_if(|_| is_done) {
        audited.read_status(response.headers());
    }
    response.map(|body| GuardedBody::new(body, audited))
}
