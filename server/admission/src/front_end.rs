//! Lets a protocol other than HTTP share the connections, workers, TLS and client stack of a server.
//!
//! Such a protocol cannot tell its clients when to try again. So its requests wait for quotas and permits, where a gRPC call is
//! refused. A front end must let only one request of a connection wait, so that the limit of connections bounds them.

use std::{
    convert::Infallible,
    fmt,
    sync::{Arc, Mutex},
    time::Duration,
};

use futures::{FutureExt as _, future::BoxFuture};
use http::{HeaderMap, HeaderValue, Request, Response};
use kelda_proto::{rpc, v1::ErrorReason};
use kelda_tls::ClientCertificate;
use kelda_types::lock::Locked as _;
use prost::Message as _;
use tokio::{
    io::{AsyncRead, AsyncWrite},
    time::timeout,
};
use tokio_util::sync::CancellationToken;
use tonic::{Status, body::Body};
use tower::{Service as _, service_fn};

use crate::{
    Answer, Client, Method, Pool, auth::Authorizer, deadline, reply::Reply, stacks::ClientStack,
};

/// A connection with or without TLS.
pub trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> Stream for S {}

/// The parts of a server that its front ends share, beside the stack.
pub struct Host {
    /// Cancelled when the server stops.
    pub stopping: CancellationToken,
    /// Bounds the partitions that all readers keep open.
    pub partitions: Arc<Pool>,
}

/// Makes a front end for a server.
pub type MakeFrontEnd = Box<dyn FnOnce(&Host) -> Arc<dyn FrontEnd> + Send>;

/// Serves the connections of one port.
pub trait FrontEnd: Send + Sync {
    /// Its kinds of requests.
    fn methods(&self) -> Vec<Method>;

    /// Serves a connection until it ends. A write fails if the client reads nothing for a minute. A stream that is dropped without a
    /// shutdown is reset.
    fn serve(self: Arc<Self>, stream: Box<dyn Stream>, link: Link) -> BoxFuture<'static, ()>;
}

impl fmt::Debug for dyn FrontEnd {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("FrontEnd")
    }
}

/// Ties a connection of a front end to its server.
pub struct Link {
    /// The stack that all ports of the server share.
    pub stack: Arc<ClientStack>,
    /// The connection's client, before authentication.
    pub client: Arc<Client>,
    /// The certificate that it has presented.
    pub certificate: Option<Arc<ClientCertificate>>,
    /// Whether it came in plaintext although the port requires TLS. It must be refused then.
    pub lacks_tls: bool,
    /// Once this is cancelled, the connection must answer its open requests and close.
    pub leaving: CancellationToken,
    /// Must be called for each request, so that the server can tell idle connections.
    pub note_request: Box<dyn Fn() + Send + Sync>,
}

/// Which limits apply to a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Class {
    /// It counts for the quotas, and takes a permit of `--calls-max`.
    Call,
    /// It counts for the quotas, and may wait so long beyond the usual deadline. It takes no permit of `--calls-max`, or idle
    /// readers would keep writers out.
    LongPoll(Duration),
    /// It keeps a connection or a session alive, and waits for no limit.
    Control,
}

/// The context of a request that has passed the stack.
pub struct Admitted {
    /// Checks its permissions.
    pub authorizer: Authorizer,
    /// The client of its principal.
    pub client: Arc<Client>,
    /// The room for its response.
    pub answer: Arc<Answer>,
    /// How long it has waited for quotas.
    pub throttled: Duration,
}

/// Carries a request out. Its result is the outcome that metrics, traces and the audit log show.
pub type Handler = Box<dyn FnOnce(Admitted) -> BoxFuture<'static, Result<(), ErrorReason>> + Send>;

impl Link {
    /// Runs `handler` inside the stack, and returns the refusal or failure if there is one. `request` has the path of a method,
    /// and the credentials.
    pub fn run(
        self: &Arc<Self>,
        mut request: Request<()>,
        class: Class,
        handler: Handler,
    ) -> BoxFuture<'static, Option<Reply>> {
        request.extensions_mut().insert(Arc::clone(&self.client));
        // A layer may clone its service, but calls it once.
        let once = Arc::new(Mutex::new(Some((Arc::clone(self), handler))));
        let service = service_fn(move |request| {
            let (link, handler) = once.locked().take().expect("it is called once");
            link.respond(request, class, handler)
                .map(Ok::<_, Infallible>)
                .boxed()
        });
        let responding = self
            .stack
            .of_front_end(service)
            .call(request.map(|()| Body::empty()));
        Box::pin(responding.map(|Ok(response)| failure(response.headers())))
    }

    async fn respond(
        self: Arc<Self>,
        request: Request<Body>,
        class: Class,
        handler: Handler,
    ) -> Response<Body> {
        let (client, authorizer) = (
            Client::of(request.extensions()),
            Authorizer::of(request.extensions()),
        );
        let handling = async {
            let admitting = self.stack.wait_to_admit(client, authorizer, class);
            let (admitted, _permit) = self.unless_leaving(admitting).await?;
            let outcome = match class {
                Class::LongPoll(_) => self.unless_leaving(handler(admitted)).await?,
                Class::Call | Class::Control => handler(admitted).await,
            };
            outcome.map_err(|reason| Box::new(Reply::new(reason, "")))
        };
        match timeout(self.stack.timeout(class), handling).await {
            Ok(Ok(())) => {
                let mut response = Response::default();
                response
                    .headers_mut()
                    .insert(Status::GRPC_STATUS, HeaderValue::from_static("0"));
                response
            }
            Ok(Err(reply)) => reply.into_response(),
            Err(_) => deadline::exceeded().into_response(),
        }
    }

    async fn unless_leaving<T>(&self, waiting: impl Future<Output = T>) -> Result<T, Box<Reply>> {
        const CLOSING: &str = "the node is closing this connection: connect again";
        tokio::select! {
            biased;
            done = waiting => Ok(done),
            () = self.leaving.cancelled() => Err(Box::new(Reply::new(ErrorReason::NotReady, CLOSING))),
        }
    }
}

fn failure(headers: &HeaderMap) -> Option<Reply> {
    headers
        .get(Status::GRPC_STATUS)
        .filter(|code| *code != "0")?;
    let status = Status::from_header_map(headers)?;
    Some(Reply::from_item(
        &rpc::Status::decode(status.details()).unwrap_or_default(),
    ))
}
