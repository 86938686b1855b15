//! Finds the method of a request, and carries the call out.

use std::collections::HashMap;

use futures::future::BoxFuture;
use http::{HeaderValue, Request, Response, StatusCode, Version, header};
use kelda_proto::{
    methods::{self, Kind},
    v1::ErrorReason,
};
use prost_reflect::{DescriptorPool, MethodDescriptor};
use prost_types::method_options::IdempotencyLevel;
use tonic::{Status, body::Body};

use crate::{
    Backend, Messages, Room,
    precheck::Precheck,
    refusal,
    request::{Codec, Form, Unread, form_of, translate_head},
    response::Responder,
};

/// Serves the unary and server-streaming methods of a gRPC service by the Connect protocol.
pub struct Connect {
    backend: Backend,
    methods: HashMap<String, MethodDescriptor>,
}

/// A request that fits its method.
#[derive(Clone, Copy, Debug)]
pub struct Call<'a> {
    path: &'a str,
    method: &'a MethodDescriptor,
    form: Form,
    codec: Codec,
}

/// Why a request is no call. The protocol gives these refusals only an HTTP status.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NoCall {
    /// 404, 405 or 415.
    pub status: StatusCode,
    /// What to send instead.
    pub advice: &'static str,
}

impl Connect {
    /// Serves the methods of all services in `pool`.
    pub fn new(backend: Backend, pool: &DescriptorPool) -> Self {
        let mut methods = HashMap::new();
        for service in pool.services() {
            for method in service.methods() {
                methods.insert(
                    format!("/{}/{}", service.full_name(), method.name()),
                    method,
                );
            }
        }
        Self { backend, methods }
    }

    /// Responds to any request. A server that has its own form of refusals uses [`Connect::check`] and [`Connect::call`].
    pub async fn serve(&self, request: Request<Body>) -> Response<Body> {
        match self.check(&request) {
            Ok(call) => self.call(call, request).await,
            Err(refused) => refused.into_response(),
        }
    }

    /// Finds the method of a request.
    ///
    /// # Errors
    /// If there is none, or if it is not called with this HTTP method or content type.
    pub fn check(&self, request: &Request<Body>) -> Result<Call<'_>, NoCall> {
        let refuse = |status, advice| Err(NoCall { status, advice });
        let Some((path, method)) = self.methods.get_key_value(request.uri().path()) else {
            return refuse(StatusCode::NOT_FOUND, "there is no such method");
        };
        let verb = request.method();
        if !(verb == http::Method::POST || verb == http::Method::GET && allows_get(method)) {
            return refuse(StatusCode::METHOD_NOT_ALLOWED, "call this method with POST");
        }
        let streams = method.is_server_streaming();
        match form_of(request) {
            // A client stream is refused in whichever form its caller understands.
            Some((form, codec))
                if method.is_client_streaming() || streams == (form == Form::Stream) =>
            {
                Ok(Call {
                    path,
                    method,
                    form,
                    codec,
                })
            }
            _ if streams => refuse(
                StatusCode::UNSUPPORTED_MEDIA_TYPE,
                "this method streams: call it with content-type application/connect+json or application/connect+proto",
            ),
            _ => refuse(
                StatusCode::UNSUPPORTED_MEDIA_TYPE,
                "this method is unary: call it with content-type application/json or application/proto",
            ),
        }
    }

    /// Carries out the request that `call` was found for. Dropping the future or the response cancels it.
    pub fn call<'a>(
        &'a self,
        call: Call<'a>,
        request: Request<Body>,
    ) -> BoxFuture<'a, Response<Body>> {
        let room = self.backend.room(request.extensions());
        let responder = Responder::new(
            call.form,
            call.codec,
            call.method.output(),
            request.headers(),
            room.turns(),
        );
        // Without the box, every crate that awaits this compiles it again.
        Box::pin(async move {
            responder
                .respond(self.forward(call, request, room).await)
                .await
        })
    }

    async fn forward(
        &self,
        call: Call<'_>,
        request: Request<Body>,
        room: Room,
    ) -> Result<Messages, Status> {
        let (mut head, body) = request.into_parts();
        translate_head(&mut head)?;
        // `buf curl` asks reflection by Connect. Envelopes of protobuf are gRPC's messages as they are.
        if call.path.starts_with("/grpc.reflection.")
            && (call.form, call.codec, head.version)
                == (Form::Stream, Codec::Proto, Version::HTTP_2)
        {
            return self.backend.send(head, call.path, body).await;
        }
        if call.method.is_client_streaming() {
            let name = call.method.name();
            let message = format!(
                "{name} takes a stream of requests: call it with gRPC, or use a unary method"
            );
            return Err(refusal(ErrorReason::Unimplemented, &message, &[]));
        }
        let input = call.method.input();
        let has_records = matches!(methods::find(call.path), Some((Kind::Records, _)));
        // The service itself finds the topic in protobuf.
        let precheck = (call.codec == Codec::Json && has_records)
            .then(|| Precheck::offer(&mut head.extensions));
        let message = Unread::new(call.form, &head, body)?.read(call.codec, input, room, precheck);
        self.backend.call(head, call.path, Box::pin(message)).await
    }
}

/// Any web page can send a GET, so it must change nothing.
fn allows_get(method: &MethodDescriptor) -> bool {
    let options = method.method_descriptor_proto().options.as_ref();
    options.is_some_and(|it| it.idempotency_level() == IdempotencyLevel::NoSideEffects)
        && !method.is_server_streaming()
        && !method.is_client_streaming()
}

impl NoCall {
    fn into_response(self) -> Response<Body> {
        let mut response = Response::new(Body::new(self.advice.to_owned()));
        *response.status_mut() = self.status;
        let headers = response.headers_mut();
        headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("text/plain"));
        if self.status == StatusCode::METHOD_NOT_ALLOWED {
            headers.insert(header::ALLOW, HeaderValue::from_static("POST"));
        }
        response
    }
}
