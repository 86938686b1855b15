//! The client port for those without a gRPC library: Connect, the routes of `kelda_rest`, and files (ADR 0045).
//!
//! Calls become gRPC in front of the client stack, so its permissions, quotas and budgets hold for them too.

mod descriptors;
mod drain;
mod files;

use std::{
    convert::Infallible,
    sync::{Arc, OnceLock},
};

use futures::future::BoxFuture;
use http::{
    HeaderName, HeaderValue, Method, Request, Response,
    header::{ACCESS_CONTROL_REQUEST_METHOD, ORIGIN},
};
use kelda_admission::{FromRoute, LateClient, stacks::ClientStack};
use kelda_connect::{Backend, Connect, Grpc, Room};
use kelda_rest::TypeOf;
use kelda_telemetry::clock;
use tonic::body::Body;
use tower::{ServiceExt as _, service_fn, util::BoxCloneSyncService};
use tower_http::cors::CorsLayer;

pub(super) use self::drain::drained;
pub use self::files::ConsoleFiles;
use self::files::Files;
use super::{http::refused, reused::Reused};

/// A browser must neither keep records, nor run them as the script of another origin's page.
const PRIVATE: [(&str, &str); 3] = [
    ("cache-control", "no-store"),
    ("x-content-type-options", "nosniff"),
    ("cross-origin-resource-policy", "same-origin"),
];

pub(super) type Responding = BoxFuture<'static, Result<Response<Body>, Infallible>>;

/// See the module.
pub(super) struct Site {
    calls: Reused<BoxCloneSyncService<Request<Body>, Response<Body>, Infallible>>,
    without_cors: Reused<BoxCloneSyncService<Request<Body>, Response<Body>, Infallible>>,
    pub(super) files: Files,
}

struct Translators {
    backend: Backend,
    type_of: TypeOf,
    /// Made by the first call: most nodes never need the descriptors in this form.
    connect: OnceLock<Connect>,
}

impl Site {
    /// `grpc` must be in `stack`.
    pub(super) fn new(
        stack: &ClientStack,
        grpc: Grpc,
        cors: &CorsLayer,
        console: ConsoleFiles,
        type_of: TypeOf,
    ) -> Self {
        let budget = Arc::new(stack.clone());
        let backend = Backend::new(grpc).with_budget(move |it| room(&budget, LateClient::of(it)));
        let translators = Arc::new(Translators {
            connect: OnceLock::new(),
            backend,
            type_of,
        });
        let calls =
            service_fn(move |request: Request<Body>| Arc::clone(&translators).translate(request));
        let exposed = ["retry-after", "connect-content-encoding"]
            .iter()
            .chain(kelda_rest::EXPOSED_HEADERS);
        let exposed: Vec<_> = exposed.copied().map(HeaderName::from_static).collect();
        let without_cors = stack.translated_without_cors(calls.clone());
        let calls = stack.translated(calls, &cors.clone().expose_headers(exposed));
        Self {
            calls: Reused::new(BoxCloneSyncService::new(
                calls.map_response(|it| it.map(Body::new)),
            )),
            without_cors: Reused::new(BoxCloneSyncService::new(
                without_cors.map_response(|it| it.map(Body::new)),
            )),
            files: Files::new(console),
        }
    }

    /// Serves a Connect call or a route.
    pub(super) fn call(&self, request: Request<Body>) -> Responding {
        let needs_cors = match *request.method() {
            // Otherwise no browser has sent it and no cache keeps its response, and the CORS headers are larger than an ack.
            Method::POST => request.headers().contains_key(ORIGIN),
            // The CORS layer would take any of them for a preflight.
            Method::OPTIONS => request
                .headers()
                .contains_key(ACCESS_CONTROL_REQUEST_METHOD),
            _ => true,
        };
        if needs_cors {
            return self.calls.call(request);
        }
        self.without_cors.call(request)
    }
}

/// The room and the turns of a request. They are first used after its authentication, so they are those of its principal.
pub(super) fn room(stack: &Arc<ClientStack>, late: LateClient) -> Room {
    let (of_queue, of_turns) = ((Arc::clone(stack), late.clone()), late.clone());
    let queue = move |bytes| -> BoxFuture<'static, Box<dyn Send>> {
        let received = of_queue.0.received(of_queue.1.get());
        Box::pin(async move { Box::new(received.queue(bytes).await) as Box<dyn Send> })
    };
    let (stack, received) = (Arc::clone(stack), OnceLock::new());
    let resize = move |bytes| {
        received
            .get_or_init(|| stack.received(late.get()))
            .fit(bytes)
    };
    Room::new(resize).with_queue(queue).with_turns(move || {
        let client = Arc::clone(of_turns.get());
        Box::pin(async move { Box::new(client.turn().await) as Box<dyn Send> })
    })
}

impl Translators {
    async fn translate(
        self: Arc<Self>,
        mut request: Request<Body>,
    ) -> Result<Response<Body>, Infallible> {
        let is_get = matches!(*request.method(), Method::GET | Method::HEAD);
        LateClient::offer(request.extensions_mut());
        let mut response = if kelda_rest::serves(request.uri().path()) {
            request.extensions_mut().insert(FromRoute);
            Box::pin(kelda_rest::serve(
                self.backend.clone(),
                Arc::clone(&self.type_of),
                request,
                clock::now_ms(),
            ))
            .await
        } else {
            let make = || Connect::new(self.backend.clone(), &descriptors::served());
            let connect = self.connect.get_or_init(make);
            match connect.check(&request) {
                Ok(call) => connect.call(call, request).await,
                Err(no_call) => refused((no_call.status, no_call.advice)).map(Body::new),
            }
        };
        if is_get {
            for (name, value) in PRIVATE {
                response
                    .headers_mut()
                    .entry(name)
                    .or_insert(HeaderValue::from_static(value));
            }
        }
        Ok(response)
    }
}
