//! The layer that authenticates requests for pages. It refuses with HTTP statuses.

use std::{
    future::poll_fn,
    sync::Arc,
    task::{Context, Poll},
};

use bytes::Bytes;
use futures::future::BoxFuture;
use http::{Request, Response, Uri};
use tonic::body::Body;
use tower::{BoxError, Service};

use super::{
    Authenticator, Authorizer, Denied, admission::Admission, audited::Audited, rules::Rule,
};

/// Replaces a path without a rule, so that the router answers as for any page that it lacks.
const NO_PAGE: &str = "/not-found";

/// See the module. The service behind it must always be ready.
#[derive(Clone, Debug)]
pub struct AuthenticatePages<S> {
    inner: S,
    authenticator: Option<Arc<Authenticator>>,
}

impl<S> AuthenticatePages<S> {
    /// Without an authenticator, everybody may see every page.
    pub(crate) fn new(inner: S, authenticator: Option<Arc<Authenticator>>) -> Self {
        Self {
            inner,
            authenticator,
        }
    }
}

impl<S, B> Service<Request<Body>> for AuthenticatePages<S>
where
    S: Service<Request<Body>, Response = Response<B>, Future: Send, Error: Send>
        + Clone
        + Send
        + 'static,
    B: http_body::Body<Data = Bytes, Error: Into<BoxError>> + Send + 'static,
{
    type Response = Response<Body>;
    type Error = S::Error;
    type Future = BoxFuture<'static, Result<Response<Body>, S::Error>>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        self.inner.poll_ready(cx)
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let Self {
            mut inner,
            authenticator,
        } = self.clone();
        let (mut head, body) = request.into_parts();
        let rule = Rule::of_page(head.uri.path());
        let admission = authenticator.map(|it| Admission::begin(&it, rule, &head));
        Box::pin(async move {
            let admission = match admission {
                Some(admission) if rule != Rule::Public => admission.wait(&head).await,
                open => {
                    let authorizer =
                        open.map_or_else(Authorizer::unrestricted, |it| it.into_filter(&head));
                    head.extensions.insert(authorizer);
                    let response = inner.call(Request::from_parts(head, body)).await?;
                    return Ok(response.map(Body::new));
                }
            };
            if rule == Rule::Unknown {
                head.uri = Uri::from_static(NO_PAGE);
            }
            let mut request = Request::from_parts(head, body);
            let call = match admission.finish(&mut request) {
                Ok(call) => call,
                Err(denied) => return Ok(refused(&denied)),
            };
            let audited = Audited::of(&call);
            // Pages only read, so they are safe to cancel.
            let response = tokio::select! {
                biased;
                denied = poll_fn(|cx| call.poll_ended(cx)) => refused(&denied),
                response = inner.call(request) => response?.map(Body::new),
            };
            if let Some(mut audited) = audited {
                audited.read_page_status(response.status());
            }
            Ok(response)
        })
    }
}

fn refused(denied: &Denied) -> Response<Body> {
    denied.page::<String>().map(Body::new)
}
