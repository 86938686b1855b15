//! tonic's part of a call, without the types of its messages. The generated servers would compile it once for each method.

use bytes::Bytes;
use futures::{
    future::BoxFuture,
    stream::{BoxStream, Empty, empty},
};
use kelda_proto::codec::Guard;
pub(super) use kelda_proto::codec::untyped::{Outgoing, Untyped};
use tokio::sync::oneshot;
use tonic::{
    Request, Status,
    server::{Grpc, ServerStreamingService, UnaryService},
};

use super::{
    framing::responses,
    measured::Measured,
    methods::{Answered, Answering},
    status::not_decoded,
};

/// Messages with their prefixes.
pub(super) type Responses = BoxStream<'static, Result<Bytes, Status>>;
pub(super) type Handling<R> = BoxFuture<'static, Answered<R>>;
pub(super) type Handler<R> = Box<dyn FnOnce(Request<Bytes>) -> Handling<R> + Send>;

struct Unary(Option<Handler<Outgoing>>);
struct Streaming(Option<(Handler<Responses>, oneshot::Sender<Responses>)>);

/// Serves a call with one request and one response.
pub(super) fn unary(
    mut grpc: Grpc<Untyped>,
    request: http::Request<impl http_body::Body<Error = Status> + Send + 'static>,
    handler: Handler<Outgoing>,
) -> Answering {
    let service = Unary(Some(handler));
    Box::pin(async move { Ok(grpc.unary(service, request).await) })
}

/// Serves a call with one request and a stream of responses. tonic reads the request and makes the headers. The body goes past it,
/// see `framing.rs`.
pub(super) fn streaming(
    mut grpc: Grpc<Untyped>,
    request: http::Request<Measured>,
    handler: Handler<Responses>,
) -> Answering {
    let (sender, mut messages) = oneshot::channel();
    let service = Streaming(Some((handler, sender)));
    Box::pin(async move {
        let response = grpc.server_streaming(service, request).await;
        Ok(response.map(|refusal| messages.try_recv().map_or(refusal, responses)))
    })
}

/// Decodes a request that is within its bounds.
pub(super) fn decode<M: Guard>(request: Request<Bytes>) -> Result<Request<M>, Status> {
    let (metadata, extensions, encoded) = request.into_parts();
    match M::decode_guarded(encoded) {
        Ok(message) => Ok(Request::from_parts(metadata, extensions, message)),
        Err(detail) => Err(not_decoded(detail)),
    }
}

impl UnaryService<Bytes> for Unary {
    type Response = Outgoing;
    type Future = Handling<Outgoing>;

    fn call(&mut self, request: Request<Bytes>) -> Self::Future {
        self.0.take().expect("tonic calls it once")(request)
    }
}

impl ServerStreamingService<Bytes> for Streaming {
    type Response = Outgoing;
    type ResponseStream = Empty<Result<Outgoing, Status>>;
    type Future = Handling<Self::ResponseStream>;

    fn call(&mut self, request: Request<Bytes>) -> Self::Future {
        let (handler, sender) = self.0.take().expect("tonic calls it once");
        Box::pin(async move {
            Ok(handler(request).await?.map(|messages| {
                // The receiver outlives this future.
                let _ = sender.send(messages);
                empty()
            }))
        })
    }
}
