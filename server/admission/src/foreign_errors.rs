//! Gives errors that tonic and its ready-made services make the form that the contract promises.
//!
//! tonic answers a request that is too large with OUT_OF_RANGE, and one that is no protobuf with INTERNAL, before
//! any handler sees it and without details. Every status of ours has details, so a status without them is not ours. What
//! has no reason in the contract is at least cut: reflection repeats whatever it was asked for.
//! Requests of streams are decoded in the handlers, which call [`from_decoder`] themselves.

use std::{
    pin::Pin,
    task::{Context, Poll, ready},
};

use http::{HeaderMap, Request, Response};
use kelda_proto::{limits::REQUEST_BYTES_MAX, v1::ErrorReason};
use pin_project_lite::pin_project;
use tonic::{Code, Status};
use tower::Service;
use tower_layer::Layer;

use super::{
    guarded::{Guard, GuardedBody},
    reply::{Reply, cut},
};

/// Lists the encodings that are known, in the refusal of another one.
const ENCODINGS_HEADER: &str = "grpc-accept-encoding";

/// Makes [`ForeignErrors`].
#[derive(Clone, Copy, Debug)]
pub(super) struct ForeignErrorsLayer;

/// See the module.
#[derive(Clone, Debug)]
pub struct ForeignErrors<S> {
    inner: S,
}

/// What the client is told about an error of tonic's decoder, or `None` if the status is not from there.
pub fn from_decoder(status: &Status) -> Option<Reply> {
    if !status.details().is_empty() {
        return None;
    }
    match status.code() {
        Code::OutOfRange => {
            let (size_bytes, limit_bytes) = sizes(status.message());
            Some(too_large(
                size_bytes,
                limit_bytes.unwrap_or(REQUEST_BYTES_MAX),
            ))
        }
        Code::Internal => Some(undecodable(status.message())),
        Code::Unimplemented if status.metadata().contains_key(ENCODINGS_HEADER) => {
            let message = format!("{}: send it without compression", status.message());
            Some(Reply::new(ErrorReason::Unimplemented, message))
        }
        Code::Unimplemented => Some(unknown_method()),
        _ => None,
    }
}

pub(super) fn unknown_method() -> Reply {
    let message = "the broker does not have this method: it may be older than the client";
    Reply::new(ErrorReason::Unimplemented, message)
}

/// For a request above the limit of its service.
pub fn too_large(size_bytes: Option<usize>, limit_bytes: usize) -> Reply {
    let message = format!("request is larger than {limit_bytes} bytes: send fewer records at once");
    let reply = Reply::new(ErrorReason::BatchTooLarge, message);
    let reply = match size_bytes {
        Some(size_bytes) => reply.with("size_bytes", &size_bytes),
        None => reply,
    };
    reply.with("limit_bytes", &limit_bytes)
}

/// For bytes that are not the request of their method.
pub fn undecodable(detail: &str) -> Reply {
    let message = format!("request cannot be decoded: {detail}");
    Reply::new(ErrorReason::MalformedRecords, message).with("detail", &detail)
}

/// An error that came before any message: tonic has refused the request.
fn refusal(status: &Status) -> Status {
    from_decoder(status).map_or_else(|| cut(status), Reply::into_status)
}

/// Replaces the status among headers or trailers, if it is an error that is not ours.
fn correct(headers: &mut HeaderMap, corrected: fn(&Status) -> Status) {
    let failed = headers
        .get(Status::GRPC_STATUS)
        .is_some_and(|code| code != "0");
    if failed
        && !headers.contains_key(Status::GRPC_STATUS_DETAILS)
        && let Some(status) = Status::from_header_map(headers)
    {
        // It cannot fail: what is in it is encoded.
        let _ = corrected(&status).add_header(headers);
    }
}

/// Size of the request and the limit, which differs by service; tonic tells both in its message only. They are left
/// out if that changes.
fn sizes(message: &str) -> (Option<usize>, Option<usize>) {
    let number_behind = |label| {
        let (_, rest) = message.split_once(label)?;
        rest.split_once(' ')?.0.parse().ok()
    };
    (number_behind("found "), number_behind("limit is: "))
}

/// Corrects the error that trailers may have.
pub struct Trailers;

impl Guard for Trailers {
    fn trailers(&mut self, trailers: &mut HeaderMap) {
        // The request was read by then, so it is not at fault.
        correct(trailers, cut);
    }
}

impl<S> Layer<S> for ForeignErrorsLayer {
    type Service = ForeignErrors<S>;

    fn layer(&self, inner: S) -> Self::Service {
        ForeignErrors { inner }
    }
}

impl<S, Q, B> Service<Request<Q>> for ForeignErrors<S>
where
    S: Service<Request<Q>, Response = Response<B>>,
{
    type Response = Response<GuardedBody<B, Trailers>>;
    type Error = S::Error;
    type Future = ForeignErrorsFuture<S::Future>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        self.inner.poll_ready(cx)
    }

    fn call(&mut self, request: Request<Q>) -> Self::Future {
        ForeignErrorsFuture {
            inner: self.inner.call(request),
        }
    }
}

pin_project! {
    /// Response of [`ForeignErrors`].
    pub struct ForeignErrorsFuture<F> {
        #[pin]
        inner: F,
    }
}

impl<F, B, E> Future for ForeignErrorsFuture<F>
where
    F: Future<Output = Result<Response<B>, E>>,
{
    type Output = Result<Response<GuardedBody<B, Trailers>>, E>;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let mut response = ready!(self.project().inner.poll(cx))?;
        correct(response.headers_mut(), refusal);
        Poll::Ready(Ok(
            response.map(|inner| GuardedBody::new(inner, Some(Trailers)))
        ))
    }
}

#[cfg(test)]
mod tests {
    use tonic_types::StatusExt as _;

    use super::*;

    #[test]
    fn a_request_that_is_too_large_is_an_invalid_argument_with_both_sizes() {
        let made_by_tonic = Status::out_of_range(
            "Error, decoded message length too large: found 99 bytes, the limit is: 5 bytes",
        );
        let status = from_decoder(&made_by_tonic).unwrap().into_status();
        assert_eq!(status.code(), Code::InvalidArgument);
        let info = status.get_details_error_info().unwrap();
        assert_eq!(info.reason, "BATCH_TOO_LARGE");
        assert_eq!(info.metadata["size_bytes"], "99");
        assert_eq!(info.metadata["limit_bytes"], "5");
    }

    #[test]
    fn an_error_with_details_is_left_alone() {
        let ours = Reply::new(ErrorReason::OffsetOutOfRange, "no").into_status();
        assert!(from_decoder(&ours).is_none());
        let ours = Reply::new(ErrorReason::Internal, "no").into_status();
        assert!(from_decoder(&ours).is_none());
    }
}
