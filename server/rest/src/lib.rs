//! HTTP routes that people can type: `docs/use/http.md` is their manual.
//!
//! Each route becomes a gRPC call on the client stack, with the caller's credentials. So permissions, quotas and budgets hold as
//! for gRPC, and this crate keeps no state and decides nothing about records.
//!
//! Start at `route`, which parses a request without any I/O. `produce`, `read`, `value`, `keys` and `queue` make the calls. For
//! typed topics, `lines` splits a body and `decoder` asks for ProtoJSON. `events` and `handshake` have CloudEvents, and `status`
//! chooses the HTTP status of an error.

mod call;
mod decoder;
mod events;
mod handshake;
mod headers;
mod keys;
mod lines;
mod output;
mod produce;
mod query;
mod queue;
mod read;
pub mod record;
mod route;
mod source;
mod status;
#[cfg(test)]
mod tests;
mod value;

use std::sync::Arc;

use http::{HeaderValue, Method, Request, Response, StatusCode, header};
use http_body::Body as _;
use kelda_connect::Backend;
use tonic::body::Body;

pub use self::handshake::{AllowedSender, SENDER_HEADER};
use self::{call::Caller, route::Operation};

/// Response headers that the scripts of an allowed origin may read.
pub const EXPOSED_HEADERS: &[&str] = &[
    read::POSITION_HEADER,
    value::ERROR_HEADER,
    "etag",
    keys::REVISION_HEADER,
    keys::EXPIRY_HEADER,
];

/// Names the message type of a topic from memory, so that untyped topics cost no further call. It checks no permission, so a
/// response must not reveal its answer.
pub type TypeOf = Arc<dyn Fn(&str) -> Option<String> + Send + Sync>;

/// The routes as a fragment of an OpenAPI document.
pub fn openapi() -> serde_json::Value {
    let [mut routes, keys] = [
        include_str!("openapi.json"),
        include_str!("keys/openapi.json"),
    ]
    .map(|it| serde_json::from_str(it).expect("a test reads it"));
    kelda_connect::openapi::merge(&mut routes, keys);
    routes
}

/// Whether a path belongs to these routes.
pub fn serves(path: &str) -> bool {
    matches!(path.split('/').nth(1), Some("topics" | "groups"))
}

/// Answers a request whose `Origin` and `Host` have been checked. Delays and ages count from `now_ms`.
pub async fn serve(
    backend: Backend,
    type_of: TypeOf,
    request: Request<Body>,
    now_ms: i64,
) -> Response<Body> {
    let (mut head, body) = request.into_parts();
    let is_head = head.method == Method::HEAD;
    let mut response = match Operation::parse(&mut head, now_ms) {
        Ok(operation) => {
            run(
                operation,
                Caller {
                    backend,
                    type_of,
                    head,
                },
                body,
            )
            .await
        }
        Err(refused) => refused.into_response(),
    };
    if is_head {
        if let Some(length @ 1..) = response.body().size_hint().exact() {
            response
                .headers_mut()
                .insert(header::CONTENT_LENGTH, length.into());
        }
        *response.body_mut() = Body::empty();
    }
    response
}

async fn run(operation: Operation, caller: Caller, body: Body) -> Response<Body> {
    let is_webhook = matches!(operation, Operation::Produce(_) | Operation::Handshake(_));
    let is_private = matches!(&operation, Operation::Produce(it) if it.is_private);
    let outcome = match operation {
        Operation::Produce(produce) => produce.run(caller, body).await,
        Operation::Read(read) => Box::pin(read.run(caller)).await,
        Operation::Value(get) => get.run(caller, body).await,
        Operation::GetKey(get) => Box::pin(get.run(caller, body)).await,
        Operation::WriteKey(write) => Box::pin(write.run(caller, body)).await,
        Operation::Entries(entries) => Box::pin(entries.run(caller)).await,
        Operation::Receive(receive) => receive.run(caller, body).await,
        Operation::Settle(request) => queue::settle(caller, request, body).await,
        Operation::Handshake(handshake) => Box::pin(handshake.run(caller)).await,
        Operation::Options { allowed } => Ok(handshake::options(allowed)),
    };
    let mut response = outcome.unwrap_or_else(|status| status::response(&status));
    if is_private {
        let private = HeaderValue::from_static("private");
        response
            .headers_mut()
            .insert(header::CACHE_CONTROL, private);
    }
    // Some senders of webhooks give their password only after this challenge.
    if is_webhook && response.status() == StatusCode::UNAUTHORIZED {
        let basic = HeaderValue::from_static("Basic realm=\"kelda\"");
        response
            .headers_mut()
            .append(header::WWW_AUTHENTICATE, basic);
    }
    response
}
