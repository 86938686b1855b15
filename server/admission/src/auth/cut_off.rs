//! The layer that ends a stream or a long poll when its call has lost its right. Handlers need no code for that: they are dropped,
//! as if the client had cancelled.

use std::{
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
};

use bytes::Bytes;
use http::{HeaderMap, Request, Response};
use http_body::Frame;
use kelda_types::lock::Locked as _;
use pin_project_lite::pin_project;
use tonic::{Status, body::Body};
use tower::Service;

use super::{Authorizer, call::Call};

/// See the module.
#[derive(Clone, Debug)]
pub struct CutOff<S>(pub(crate) S);

pin_project! {
    /// Response of [`CutOff`].
    pub struct CutOffFuture<F> {
        #[pin]
        inner: F,
        // Only if it is revocable.
        call: Option<Arc<Call>>,
    }
}

/// The responses that a [`Call`] keeps.
struct Responses {
    call: Arc<Call>,
    is_done: bool,
}

impl<S, Q> Service<Request<Q>> for CutOff<S>
where
    S: Service<Request<Q>, Response = Response<Body>>,
{
    type Response = Response<Body>;
    type Error = S::Error;
    type Future = CutOffFuture<S::Future>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        self.0.poll_ready(cx)
    }

    fn call(&mut self, request: Request<Q>) -> Self::Future {
        let call = request.extensions().get().and_then(Authorizer::call);
        CutOffFuture {
            call: call.filter(|it| it.rule().is_revocable()).cloned(),
            inner: self.0.call(request),
        }
    }
}

impl<F: Future<Output = Result<Response<Body>, E>>, E> Future for CutOffFuture<F> {
    type Output = F::Output;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let this = self.project();
        let Some(call) = this.call.as_ref() else {
            return this.inner.poll(cx);
        };
        if let Poll::Ready(denied) = call.poll_ended(cx) {
            return Poll::Ready(Ok(denied.reply().into_response()));
        }
        let response = ready!(this.inner.poll(cx))?;
        if response.headers().contains_key(Status::GRPC_STATUS) {
            return Poll::Ready(Ok(response));
        }
        Poll::Ready(Ok(response.map(|body| {
            *call.responses.locked() = Some(body);
            Body::new(Responses {
                call: Arc::clone(call),
                is_done: false,
            })
        })))
    }
}

impl http_body::Body for Responses {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        if self.is_done {
            return Poll::Ready(None);
        }
        let frame = if let Poll::Ready(denied) = self.call.poll_ended(cx) {
            let mut trailers = HeaderMap::new();
            denied.status().add_header(&mut trailers)?;
            Some(Ok(Frame::trailers(trailers)))
        } else if let Some(responses) = &mut *self.call.responses.locked() {
            ready!(Pin::new(responses).poll_frame(cx))
        } else {
            // The call has just ended, which wakes this task.
            return Poll::Pending;
        };
        self.is_done = !matches!(&frame, Some(Ok(frame)) if frame.is_data());
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.is_done
    }
}

impl Drop for Responses {
    fn drop(&mut self) {
        // They may hold an `Authorizer`, and with it the call that holds them.
        self.call.drop_responses();
    }
}
