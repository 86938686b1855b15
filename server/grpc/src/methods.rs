//! Makes a trait for each service of `proto/methods/table.rs`, and the steps before each handler: measure the request, bound
//! and decode it, describe it for the audit log, and check its permission.
//!
//! The traits have native `async fn`. Under the bounds that `#[async_trait]` adds, rustc caches no proof of `Send`
//! (rust-lang/rust#87012), and would walk all types of the broker again for every handler.

use std::{collections::HashMap, convert::Infallible, sync::Arc};

use bytes::Bytes;
use futures::{StreamExt as _, TryStreamExt as _, future::BoxFuture};
use kelda_admission::{ReceiveBody, auth::Authorizer};
use kelda_broker::{Error, Proof, may};
pub(super) use kelda_proto::methods::{Rpc, rpc::*};
use kelda_proto::{limits, shape::Shape};
use tonic::{Request, Response, Status, body::Body, server::Grpc};

use super::{
    audited::{self, Audited, Shown as _},
    framing::framed,
    measured::{Measured, measured},
    status::status,
    untyped::{Handler, Handling, Outgoing, Untyped, decode, streaming, unary},
};

/// What the handler of a method takes: the proof of the permission that the table names, and the request.
pub(super) type Call<M> = (<M as Permitted>::Proof, Request<<M as Rpc>::Request>);
/// What it gives.
pub(super) type Reply<M> = Answered<<M as Rpc>::Response>;
pub(super) type Answered<T> = Result<Response<T>, Status>;

/// What a raw handler takes.
pub(super) type Incoming = http::Request<ReceiveBody<Body>>;
/// What it gives.
pub(super) type Answering = BoxFuture<'static, Result<http::Response<Body>, Infallible>>;
pub(super) type Route = Box<dyn Fn(Incoming) -> Answering + Send + Sync>;

pub(super) trait Permitted {
    type Proof;
}

pub(super) fn respond<T>(answer: Result<T, Error>) -> Answered<T> {
    answer.map(Response::new).map_err(|error| status(&error))
}

/// The route of a method with a single request. It is compiled for each service, and only `handle` for each method.
fn single<S: Send + Sync + 'static, R: 'static>(
    service: Arc<S>,
    (shape, bytes_max): (Shape, usize),
    serve: fn(Grpc<Untyped>, http::Request<Measured>, Handler<R>) -> Answering,
    handle: fn(Arc<S>, Request<Bytes>) -> Handling<R>,
) -> Route {
    Box::new(move |request| {
        let grpc = Grpc::new(Untyped).max_decoding_message_size(bytes_max);
        let (service, request) = (Arc::clone(&service), measured(request, shape, bytes_max));
        serve(grpc, request, Box::new(move |it| handle(service, it)))
    })
}

macro_rules! services {
    ($($service:ident($limit:ident) {$(
        $method:ident: $kind:ident $handler:ident, $rule:ident, $permission:tt $(bounds $bounds:tt)? $(audit $fields:tt)?;
    )+})+) => {
        pub(super) const SERVICE_NAMES: &[&str] = &[$(concat!("kelda.v1.", stringify!($service))),+];

        $(pub(super) trait $service: Sized + Send + Sync + 'static {
            $(signature!($kind, $handler $method);)+

            /// Adds its methods by their paths.
            fn add_to(self, routes: &mut HashMap<&'static str, Route>) {
                let service = Arc::new(self);
                $(routes.insert($method::PATH, route!($kind, service.$handler $method $limit $permission $($fields)?));)+
            }
        }

        $(impl Permitted for $method {
            type Proof = proof!($permission);
        }

        $(audit!($method $fields);)?)+)+
    };
}

macro_rules! signature {
    ($(Unary)? $(Stream)?, $handler:ident $method:ident) => {
        fn $handler(&self, call: Call<$method>) -> impl Future<Output = Reply<$method>> + Send;
    };
    ($(Raw)? $(Records)?, $handler:ident $method:ident) => {
        fn $handler(self: &Arc<Self>, request: Incoming) -> Answering;
    };
}

macro_rules! route {
    (Unary, $($row:tt)+) => { route!(@unary, Outgoing::new, $($row)+) };
    (Stream, $($row:tt)+) => { route!(@streaming, |it| it.map_ok(|message| framed(&message)).boxed(), $($row)+) };
    (@$serve:ident, $encode:expr, $service:ident.$handler:ident $method:ident $limit:ident $permission:tt $($fields:tt)?) => {
        single(Arc::clone(&$service), ($method::SHAPE, limits::$limit), $serve, |service, request| Box::pin(async move {
            let request = decode::<<$method as Rpc>::Request>(request)?;
            $(audit!($method request $fields);)?
            let call = (proof!($permission request), request);
            Ok(service.$handler(call).await?.map($encode))
        }))
    };
    // Nothing is decoded for a raw handler, so a row with a permission or with fields to audit must not compile.
    ($(Raw)? $(Records)?, $service:ident.$handler:ident $method:ident $limit:ident [in handler]) => {{
        let service = Arc::clone(&$service);
        Box::new(move |request| service.$handler(request))
    }};
}

/// The type of a proof, or with a request the proof itself.
macro_rules! proof {
    ([in handler] $($request:ident)?) => { () };
    ([$may:ident $(on $field:ident)?]) => { Proof<may::$may> };
    ([$may:ident] $request:ident) => {
        Proof::for_cluster(&Authorizer::of($request.extensions())).await.map_err(|error| status(&error))?
    };
    ([$may:ident on $field:ident] $request:ident) => {
        Proof::for_name(&Authorizer::of($request.extensions()), &$request.get_ref().$field).await.map_err(|error| status(&error))?
    };
}

/// Describes a request for the audit log, or without a request says how.
macro_rules! audit {
    ($method:ident $request:ident $fields:tt) => { audited::audit::<$method>(&$request) };
    ($method:ident ($($field:ident $(.$inner:ident)? $(as $name:ident)? $(by $format:ident)?),*)) => {
        impl Audited for $method {
            fn fields(_request: &Self::Request) -> Vec<(&'static str, serde_json::Value)> {
                vec![$({
                    let [.., name] = [stringify!($field) $(, stringify!($inner))? $(, stringify!($name))?];
                    let value = Some(&_request.$field) $(.and_then(Option::as_ref).map(|it| &it.$inner))?;
                    (name, value $(.map(|it| audited::$format(it)))?.shown())
                }),*]
            }
        }
    };
}

kelda_proto::client_methods!(services);
