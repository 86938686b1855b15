//! Serves connections, HTTP/1.1 and HTTP/2, each with a task of its own.

use std::{
    convert::Infallible,
    pin::{Pin, pin},
    sync::Arc,
    task::{Context, Poll, Waker},
    time::Duration,
};

use ::http::{Request, Response};
use hyper::{body::Incoming, rt::Executor, service::service_fn};
use hyper_util::{
    rt::{TokioIo, TokioTimer},
    server::conn::auto,
};
use kelda_admission::is_unread;
use kelda_task::when_woken;
use pin_project_lite::pin_project;
use tokio::{
    net::TcpStream,
    sync::{Notify, mpsc},
    time::{Instant, Sleep, timeout},
};
use tokio_util::{sync::CancellationToken, task::TaskTracker};
use tonic::body::Body;
use tower::Service;

use super::{
    cork::Corkable,
    greeting::Greeting,
    keepalive::Keepalive,
    listener::Accepted,
    relay::Relay,
    socket::Socket,
    tls::{Stream, Transport, Turns},
    unread::{CONNECTION_WINDOW, CountedBody, CountedStream, STREAM_WINDOW},
};

/// How long a client may let an answer wait that it does not read. The streams of Kelda end earlier, and say why; this is
/// for those who do not even read that.
const UNREAD_MAX: Duration = Duration::from_secs(120);
/// How long a connection that is to go may take to say so. A new one waits for its permit, and all others behind that.
pub(super) const LEAVE_MAX: Duration = Duration::from_millis(250);
/// How long HTTP/1.1 waits for the headers of the next request: longer than the minute for which proxies keep connections.
const HEADERS_WAIT: Duration = Duration::from_secs(75);

/// Serves what is accepted, with the service of its port, until `stopping` is cancelled, and then until all connections have
/// ended.
pub(super) async fn serve<S>(
    services: Vec<S>,
    mut accepted: mpsc::Receiver<Accepted>,
    streams_max: u32,
    stopping: CancellationToken,
) where
    S: Service<Request<Body>, Response = Response<Body>, Error = Infallible, Future: Send>
        + Clone
        + Send
        + Sync
        + 'static,
{
    let protocol = Arc::new(protocol(streams_max));
    let turns = Arc::new(Turns::default());
    let connections = TaskTracker::new();
    loop {
        // What is accepted and not taken is closed with the channel.
        let next = tokio::select! {
            biased;
            () = stopping.cancelled() => break,
            next = accepted.recv() => next,
        };
        let Some(next) = next else { break };
        let serving = serve_one(
            services[next.port].clone(),
            next,
            Arc::clone(&protocol),
            Arc::clone(&turns),
            stopping.clone(),
        );
        connections.spawn(serving);
    }
    drop(accepted);
    connections.close();
    connections.wait().await;
}

async fn serve_one<S>(
    service: S,
    accepted: Accepted,
    protocol: Arc<auto::Builder<Answering>>,
    turns: Arc<Turns>,
    stopping: CancellationToken,
) where
    S: Service<Request<Body>, Response = Response<Body>, Error = Infallible, Future: Send>
        + Clone
        + Send
        + Sync
        + 'static,
{
    let Accepted {
        stream,
        connection,
        traffic,
        tls,
        hosted,
        ..
    } = accepted;
    let tcp = match TcpStream::from_std(stream) {
        Ok(stream) => Corkable::new(stream),
        Err(error) => {
            tracing::warn!(%error, "cannot serve a connection");
            return;
        }
    };
    let client = Arc::clone(&connection.client);
    let socket = traffic.count(Socket::new(tcp.clone(), client, stopping.clone()));
    let opened = match tls {
        None => Some((Box::new(socket) as Box<dyn Stream>, Transport::Unmarked)),
        // No request has been read yet, so none is lost.
        Some(tls) => tokio::select! {
            opened = tls.open(socket, &connection, &turns) => opened,
            () = stopping.cancelled() => None,
            () = connection.leave.notified() => None,
        },
    };
    let Some((stream, transport)) = opened else {
        return;
    };
    if let Some(hosted) = hosted {
        return Box::pin(hosted.serve(stream, transport, connection, &stopping)).await;
    }
    let answer = service_fn(|request: Request<Incoming>| {
        connection.used();
        let counted = |body| Body::new(CountedBody::new(body, connection.unread.as_ref()));
        let mut request = request.map(counted);
        request
            .extensions_mut()
            .insert(Arc::clone(&connection.client));
        transport.mark(&mut request, &connection);
        service.clone().call(request)
    });
    let stream = Greeting::new(stream, connection.client.ip());
    let stream = Keepalive::new(stream, Arc::clone(&connection.client));
    let stream = CountedStream::new(stream, connection.unread.clone());
    let mut serving = pin!(protocol.serve_connection(TokioIo::new(stream), answer));
    let mut revoked = pin!(transport.revoked(&connection));
    // None loses anything: the connection is served on below, or has ended.
    let leave_max = tokio::select! {
        biased;
        leave_max = when_woken(time_to_leave(&stopping, &connection.leave, &mut revoked)) => leave_max,
        served = tcp.during(serving.as_mut()) => {
            if let Err(error) = served {
                tracing::debug!(%error, "a connection failed");
            }
            None
        }
    };
    let Some(leave_max) = leave_max else { return };
    serving.as_mut().graceful_shutdown();
    // A call may have come at the same moment.
    let leaving = async {
        while timeout(leave_max, serving.as_mut()).await.is_err() && connection.client.is_busy() {}
    };
    tokio::select! {
        () = leaving => {}
        () = revoked => {}
    }
}

/// Waits until a connection is to go, and says how long that may take. One whose certificate is revoked gets no time.
async fn time_to_leave(
    stopping: &CancellationToken,
    leave: &Notify,
    revoked: impl Future<Output = ()>,
) -> Option<Duration> {
    tokio::select! {
        // Whoever stops the server decides how long it waits.
        () = stopping.cancelled() => Some(Duration::MAX),
        () = leave.notified() => Some(LEAVE_MAX),
        () = revoked => None,
    }
}

/// HTTP/1.1 and HTTP/2 as measured: large windows and frames together make packed batches two to three times as
/// fast, windows alone make them slower.
fn protocol(streams_max: u32) -> auto::Builder<Answering> {
    let mut protocol = auto::Builder::new(Answering(Relay::start()));
    protocol
        .http1()
        .timer(TokioTimer::new())
        // As large as a frame of HTTP/2: each connection keeps it, and hyper's default is three times that.
        .max_buf_size(128 << 10)
        .header_read_timeout(HEADERS_WAIT);
    protocol
        .http2()
        .initial_stream_window_size(STREAM_WINDOW)
        .initial_connection_window_size(CONNECTION_WINDOW)
        .max_frame_size(128 << 10)
        .max_concurrent_streams(streams_max)
        // Twice the largest JWT, so that a larger one still gets an error that says so.
        .max_header_list_size(64 << 10);
    protocol
}

/// Runs the answers of HTTP/2, each with a task of its own, and resets those that their clients do not read.
#[derive(Clone)]
struct Answering(Arc<Relay>);

impl<F: Future<Output: Send> + Send + 'static> Executor<F> for Answering {
    fn execute(&self, answer: F) {
        tokio::spawn(UntilUnread {
            answer,
            relay: Arc::clone(&self.0),
            waker: None,
            patience: None,
        });
    }
}

pin_project! {
    struct UntilUnread<F> {
        #[pin]
        answer: F,
        relay: Arc<Relay>,
        // Made once: this is a whole task, whose own waker never changes.
        waker: Option<Waker>,
        // How long the client may go on to read nothing, if it does not.
        patience: Option<Pin<Box<Sleep>>>,
    }
}

impl<F: Future> Future for UntilUnread<F> {
    type Output = ();

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        let this = self.project();
        let waker = this
            .waker
            .get_or_insert_with(|| this.relay.waker(cx.waker()));
        let (answered, unread) = is_unread(|| this.answer.poll(&mut Context::from_waker(waker)));
        if answered.is_ready() {
            return Poll::Ready(());
        }
        match (unread, &mut *this.patience) {
            (Some(false), patience) => *patience = None,
            (Some(true), Some(patience)) => patience.as_mut().reset(Instant::now() + UNREAD_MAX),
            (Some(true), patience) => {
                *patience = Some(Box::pin(tokio::time::sleep(UNREAD_MAX)));
            }
            (None, _) => {}
        }
        match this.patience {
            // Dropped, the stream is reset, and with it goes what HTTP/2 holds for it.
            Some(patience) => patience.as_mut().poll(cx),
            None => Poll::Pending,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io;

    use kelda_admission::{
        Methods,
        stacks::{ClientConfig, ClientStack},
    };
    use kelda_telemetry::Metrics;
    use tokio::{
        io::{DuplexStream, duplex},
        sync::watch,
    };
    use tonic::transport::Endpoint;
    use tonic_health::pb::{HealthCheckRequest, health_client::HealthClient};

    use super::*;
    use crate::{BrowserConfig, dispatch::Dispatch, health::HealthService, reflection};

    /// Serves health on a connection within the process, where nothing takes time.
    async fn serve_health(connection: DuplexStream) {
        let methods = Methods::from_descriptors(&reflection::DESCRIPTORS).unwrap();
        let stack = ClientStack::new(
            methods,
            Metrics::new("1"),
            Arc::default(),
            ClientConfig::default(),
        );
        let (_ready, readiness) = watch::channel(true);
        let health = HealthService::server(vec![], readiness, CancellationToken::new());
        let pages = axum::Router::new();
        let service = Dispatch::new(stack, BrowserConfig::default(), health, pages);
        let answer = service_fn(|request: Request<Incoming>| {
            let mut service = service.clone();
            service.call(request.map(Body::new))
        });
        let protocol = protocol(1);
        let serving = protocol.serve_connection(TokioIo::new(connection), answer);
        // How it ends is for the client to see.
        let _ = serving.await;
    }

    #[tokio::test(start_paused = true)]
    async fn an_answer_that_its_client_does_not_read_is_reset_in_the_end() {
        let (here, there) = duplex(64 << 10);
        tokio::spawn(serve_health(there));
        let mut here = Some(here);
        let connector = tower::service_fn(move |_: ::http::Uri| {
            let connection = here.take().map(TokioIo::new);
            async move { connection.ok_or_else(|| io::Error::other("there is only one")) }
        });
        let endpoint = Endpoint::from_static("http://localhost").initial_stream_window_size(0);
        let channel = endpoint.connect_with_connector(connector).await.unwrap();
        let mut health = HealthClient::new(channel);
        let watched = health.watch(HealthCheckRequest::default()).await;
        let mut states = watched.unwrap().into_inner();
        let begun = Instant::now();
        let ended = states.message().await;
        assert!(!matches!(ended, Ok(Some(_))), "{ended:?}");
        assert_eq!(begun.elapsed().as_secs(), UNREAD_MAX.as_secs());
    }
}
