//! Bytes on their way in: what has come of requests takes room in the node, and is refused where there is none left.
//!
//! Room is taken by what has come, not by what a message announces, or a few announcements that nothing follows would
//! keep everybody else out. Nothing waits for room: requests that are half here could wait for each other for ever.
//!
//! A single request keeps its room until its [`Received`] is dropped, which is among its extensions: a handler may hold
//! on to it until something else bounds the bytes. A stream gives back the room of its messages when it is read
//! further, for its handler is done with them then. A client that stops half-way loses the room after a minute.

use std::{
    pin::Pin,
    sync::{Arc, atomic::Ordering::Relaxed},
    task::{Context, Poll, ready},
    time::Duration,
};

use bytes::Bytes;
use http::{Extensions, Request};
use http_body::{Body, Frame, SizeHint};
use kelda_proto::v1::ErrorReason;
use kelda_telemetry::{Budget, Metrics, Shed};
use pin_project_lite::pin_project;
use tokio::time::{Sleep, sleep};
use tonic::Status;
use tower::Service;
use tower_layer::Layer;

use super::{
    Methods,
    pool::{Client, Kind, Pool, Taken},
    reply::Reply,
    shed::overloaded,
};

/// Bytes of each request that need no room: about what a call costs anyway, so the limits on calls and streams bound
/// them. Small requests touch no number that others share, and health and other small calls are answered while large
/// ones have taken all there is.
const FREE_BYTES: usize = 4 << 10;
/// A message that has begun must end, or so much more of it must come, within this time. Less would let a client keep its
/// room for next to nothing.
const PROGRESS_BYTES: usize = 1 << 20;
const PROGRESS_WAIT: Duration = Duration::from_secs(60);
/// Bytes before each gRPC message: a flag and the length.
const PREFIX_BYTES: usize = 5;

/// The room of one request; given back when the last reference is dropped.
#[derive(Debug)]
pub struct Received {
    /// Only the request's body and its reader change it.
    taken: Taken,
    metrics: Arc<Metrics>,
}

/// Makes [`LimitReceived`]; all that it makes share the room of the node.
#[derive(Clone, Debug)]
pub(super) struct ReceiveLayer {
    methods: Arc<Methods>,
    metrics: Arc<Metrics>,
    room: Arc<Pool>,
}

/// See the module.
#[derive(Clone, Debug)]
pub struct LimitReceived<S> {
    inner: S,
    layer: ReceiveLayer,
}

/// Finds where messages end in what comes of a stream.
#[derive(Debug, Default)]
struct Messages {
    prefix: [u8; PREFIX_BYTES],
    /// Bytes of the message that has begun, its prefix included.
    begun: usize,
    /// Bytes that its prefix has announced and that have not come.
    missing: usize,
}

impl ReceiveLayer {
    /// At most so many bytes of requests are on their way in.
    pub(super) fn new(methods: Arc<Methods>, metrics: Arc<Metrics>, bytes_max: usize) -> Self {
        Self {
            methods,
            room: Pool::new(Kind::Received, bytes_max).observed(Budget::Receive, &metrics),
            metrics,
        }
    }

    /// The room of a request with these extensions, still empty.
    pub(super) fn received(&self, request: &Extensions) -> Received {
        Received {
            taken: Taken::new(&self.room, &Client::of(request)),
            metrics: Arc::clone(&self.metrics),
        }
    }
}

impl Received {
    /// The stream is left unread for a quota, at the start of a message. The one frame that it keeps takes no room until it is
    /// read further.
    pub fn pause(&self) {
        self.taken.give_back(self.taken.amount());
        self.taken.client().pauses.fetch_add(1, Relaxed);
    }

    /// Takes or gives back room until there is as much as `held` bytes need.
    pub fn fit(&self, held: usize) -> Result<(), Status> {
        let has = self.taken.amount();
        let needs = held.saturating_sub(FREE_BYTES);
        if needs < has {
            self.taken.give_back(has - needs);
        } else if needs > has {
            self.taken.add(needs - has).map_err(|full| {
                self.metrics.rpc().shed(Shed::Request);
                overloaded(full, "bytes of requests").into_status()
            })?;
        }
        Ok(())
    }
}

/// What a client is told that has stopped in the middle of a request.
fn stopped() -> Reply {
    let message = "less than 1 MiB of the request came within a minute: send smaller requests, or fewer at once";
    Reply::new(ErrorReason::DeadlineExceeded, message)
}

impl Messages {
    /// Sees what comes next.
    fn see(&mut self, mut data: &[u8]) {
        while !data.is_empty() {
            let in_prefix = self.begun < PREFIX_BYTES;
            let wanted = if in_prefix {
                PREFIX_BYTES - self.begun
            } else {
                self.missing
            };
            let (seen, rest) = data.split_at(wanted.min(data.len()));
            data = rest;
            if in_prefix {
                self.prefix[self.begun..][..seen.len()].copy_from_slice(seen);
                let [_flag, length @ ..] = self.prefix;
                self.missing = u32::from_be_bytes(length) as usize;
            } else {
                self.missing -= seen.len();
            }
            self.begun += seen.len();
            if self.begun >= PREFIX_BYTES && self.missing == 0 {
                self.begun = 0;
            }
        }
    }
}

impl<S> Layer<S> for ReceiveLayer {
    type Service = LimitReceived<S>;

    fn layer(&self, inner: S) -> Self::Service {
        LimitReceived {
            inner,
            layer: self.clone(),
        }
    }
}

impl<S, Q> Service<Request<Q>> for LimitReceived<S>
where
    S: Service<Request<ReceiveBody<Q>>>,
{
    type Response = S::Response;
    type Error = S::Error;
    type Future = S::Future;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        self.inner.poll_ready(cx)
    }

    fn call(&mut self, mut request: Request<Q>) -> Self::Future {
        let method = self.layer.methods.get(request.uri().path());
        let received = Arc::new(self.layer.received(request.extensions()));
        request.extensions_mut().insert(Arc::clone(&received));
        self.inner.call(request.map(|inner| ReceiveBody {
            inner,
            received,
            held: 0,
            came: 0,
            patience: None,
            messages: method.client_streaming.then(Messages::default),
            keeps_buffer: method.probe,
            is_counted: false,
        }))
    }
}

pin_project! {
    /// Body of a request behind [`LimitReceived`].
    pub struct ReceiveBody<Q> {
        #[pin]
        inner: Q,
        received: Arc<Received>,
        // Bytes that have come and that nobody is known to be done with.
        held: usize,
        // Those of them that came since the last progress.
        came: usize,
        // How long the client may go on to make none, while it is waited for; and the pauses of its connection before.
        patience: Option<(Pin<Box<Sleep>>, usize)>,
        // Of streams only.
        messages: Option<Messages>,
        // Whether its handler keeps the memory of a large message, as reflection does.
        keeps_buffer: bool,
        // Whether a body inside `inner` takes the room for it.
        is_counted: bool,
    }
}

impl<Q> ReceiveBody<Q> {
    /// Its room.
    pub fn received(&self) -> Arc<Received> {
        Arc::clone(&self.received)
    }
}

impl ReceiveBody<tonic::body::Body> {
    /// The body that `change` makes of this one. Bytes take room as they come, before the change. They keep it during a
    /// [`Received::pause`], because `change` may hold a whole message then.
    pub fn through(self, change: impl FnOnce(tonic::body::Body) -> tonic::body::Body) -> Self {
        let received = Arc::new(Received {
            taken: self.received.taken.split(0),
            metrics: Arc::clone(&self.received.metrics),
        });
        Self {
            inner: change(tonic::body::Body::new(self)),
            received,
            held: 0,
            came: 0,
            patience: None,
            messages: None,
            keeps_buffer: false,
            is_counted: true,
        }
    }
}

impl<Q: Body<Data = Bytes, Error = Status>> Body for ReceiveBody<Q> {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let this = self.project();
        if *this.is_counted {
            return this.inner.poll_frame(cx);
        }
        if let Some(messages) = this.messages
            && *this.held != messages.begun
            && !(*this.keeps_buffer && *this.held > FREE_BYTES)
        {
            *this.held = messages.begun;
            this.received.fit(*this.held)?;
        }
        let Poll::Ready(frame) = this.inner.poll_frame(cx)? else {
            // Who holds no room may be silent.
            if *this.held <= FREE_BYTES {
                return Poll::Pending;
            }
            let pauses = this.received.taken.client().pauses.load(Relaxed);
            loop {
                let begin = || (Box::pin(sleep(PROGRESS_WAIT)), pauses);
                let (wait, pauses_before) = this.patience.get_or_insert_with(begin);
                ready!(wait.as_mut().poll(cx));
                if pauses == *pauses_before {
                    return Poll::Ready(Some(Err(stopped().into_status())));
                }
                // Streams that wait for a quota may have filled the connection's window: then the client could not send.
                *this.patience = None;
            }
        };
        if let Some(data) = frame.as_ref().and_then(Frame::data_ref) {
            *this.held += data.len();
            *this.came += data.len();
            let mut has_ended = false;
            if let Some(messages) = this.messages {
                messages.see(data);
                has_ended = messages.begun < *this.held;
            }
            if has_ended || *this.came >= PROGRESS_BYTES {
                *this.came = 0;
                *this.patience = None;
            }
            this.received.fit(*this.held)?;
        }
        Poll::Ready(frame.map(Ok))
    }

    fn is_end_stream(&self) -> bool {
        self.inner.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.inner.size_hint()
    }
}

#[cfg(test)]
mod tests;
