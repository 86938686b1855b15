//! Bytes on their way in: what has come of requests takes room in the node, and is refused where there is none left.
//!
//! Room is taken by what has come, not by what a message announces, or a few announcements that nothing follows would
//! keep everybody else out. No gRPC call waits for room: requests that are half here could wait for each other for ever.
//!
//! A single request keeps its room until its handler responds, or calls [`Received::release`] because something else
//! bounds the bytes. A stream gives back the room of its messages when it is read further, for its handler is done with
//! them then. A client that stops half-way loses the room after a minute. A request takes more room before it is decoded.

use std::{
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    task::{Context, Poll, ready},
    time::Duration,
};

use bytes::Bytes;
use http::Request;
use http_body::{Body, Frame, SizeHint};
use kelda_proto::v1::ErrorReason;
use kelda_telemetry::{Budget, Metrics, Shed};
use pin_project_lite::pin_project;
use tokio::time::{Sleep, sleep, timeout};
use tonic::Status;
use tower::Service;
use tower_layer::Layer;

use super::{
    Client, Methods, Turn,
    auth::Rule,
    foreign_errors::too_large,
    pool::{Full, Kind, LOOK_AGAIN, Pool, Taken},
    reply::Reply,
    shed::overloaded,
};

/// Bytes of each request that need no room: about what a call costs anyway, so the limits on calls and streams bound
/// them. Small requests touch no number that others share, and health and other small calls are answered while large
/// ones have taken all there is.
const FREE_BYTES: usize = 4 << 10;
/// The same for the memory of a decoded request: enough for some dozen records.
const FREE_DECODED_BYTES: usize = 16 << 10;
/// Largest request that needs no credentials. It needs no room either, so strangers cannot take any.
pub const PUBLIC_BYTES_MAX: usize = FREE_BYTES;
/// A message that has begun must end, or so much more of it must come, within this time. Less would let a client keep its
/// room for next to nothing.
const PROGRESS_BYTES: usize = 1 << 20;
const PROGRESS_WAIT: Duration = Duration::from_secs(60);
/// How many of these waits a request gets while a quota or a slow link may hold up its connection.
const PROGRESS_WAITS_MAX: usize = 10;
/// Bytes before each gRPC message: a flag and the length.
const PREFIX_BYTES: usize = 5;

/// The room of one request; given back when the last reference is dropped.
#[derive(Debug)]
pub struct Received {
    /// Only the request's body and its reader change it.
    taken: Taken,
    /// The part of `taken` that is for the decoded request.
    decoded: AtomicUsize,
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

    /// The room of a request of this client, still empty.
    pub(super) fn received(&self, client: &Arc<Client>) -> Received {
        Received {
            taken: Taken::new(&self.room, client),
            decoded: AtomicUsize::new(0),
            metrics: Arc::clone(&self.metrics),
        }
    }
}

impl Received {
    /// The stream is left unread for a quota, at the start of a message. The one frame that it keeps counts as unread until it is
    /// read further.
    pub fn pause(&self) {
        self.release();
        self.taken.client().connection.pauses.fetch_add(1, Relaxed);
    }

    /// Gives back all room.
    pub fn release(&self) {
        self.decoded.store(0, Relaxed);
        self.taken.give_back(self.taken.amount());
    }

    /// Takes or gives back room until there is as much as `held` bytes need.
    pub fn fit(&self, held: usize) -> Result<(), Status> {
        self.resize(held).map_err(|full| self.refusal(full))
    }

    /// As [`Received::fit`], but counts no refusal. A request that is too large for the budget gets all of it.
    pub fn try_fit(&self, held: usize) -> bool {
        self.resize(held.min(self.taken.pool().unreserved()))
            .is_ok()
    }

    /// Repeats [`Received::try_fit`] for at most `patience`, and says whether it has succeeded.
    pub async fn wait_to_fit(&self, held: usize, patience: Duration) -> bool {
        let _waiting = self.metrics.limits().waiting(Budget::Receive);
        let fitting = timeout(patience, async {
            while !self.try_fit(held) {
                sleep(LOOK_AGAIN).await;
            }
        });
        fitting
            .await
            .inspect_err(|_| self.metrics.rpc().shed(Shed::Request))
            .is_ok()
    }

    /// Bytes of the largest request that an idle node has room for.
    pub fn share(&self) -> usize {
        self.taken.pool().share()
    }

    fn resize(&self, held: usize) -> Result<(), Full> {
        let has = self.encoded();
        let needs = held.saturating_sub(FREE_BYTES);
        if needs < has {
            self.taken.give_back(has - needs);
        } else if needs > has {
            self.taken.add(needs - has)?;
        }
        Ok(())
    }

    /// As [`Received::fit`], for the `bytes` that the request takes beside these once it is decoded.
    ///
    /// # Errors
    /// OVERLOADED, or BATCH_TOO_LARGE if it would not even fit into an idle node.
    pub fn fit_decoded(&self, bytes: usize) -> Result<(), Status> {
        let needs = bytes.saturating_sub(FREE_DECODED_BYTES);
        if needs > 0 && needs > self.decoded_max() {
            let (size, limit) = (self.encoded() + needs, self.taken.pool().unreserved());
            return Err(too_large_decoded(size, limit).into_status());
        }
        self.set_decoded(needs)
    }

    /// As [`Received::fit_decoded`], but a request that is too large for the budget gets all of it, and is then the only one.
    pub fn fit_decoded_alone(&self, bytes: usize) -> Result<(), Status> {
        self.fit_decoded(bytes.min(FREE_DECODED_BYTES + self.decoded_max()))
    }

    /// Adds room for copies that may have up to so many bytes. That is only a bound, so it is cut to the size of the budget.
    pub fn add_copies(&self, bytes: usize) -> Result<(), Status> {
        let has = self.decoded.load(Relaxed);
        let needs = has + bytes.saturating_sub(FREE_DECODED_BYTES);
        self.set_decoded(needs.min(self.decoded_max()))
    }

    /// Gives back the room of the decoded request.
    pub fn release_decoded(&self) {
        if self.decoded.load(Relaxed) > 0 {
            self.taken.give_back(self.decoded.swap(0, Relaxed));
        }
    }

    /// Waits for a turn of the request's client.
    pub async fn turn(&self) -> Turn {
        self.taken.client().turn().await
    }

    fn set_decoded(&self, needs: usize) -> Result<(), Status> {
        let has = self.decoded.load(Relaxed);
        if needs < has {
            self.taken.give_back(has - needs);
        } else if needs > has {
            let added = self.taken.add_at_once(needs - has);
            added.map_err(|full| self.refusal(full))?;
        }
        self.decoded.store(needs, Relaxed);
        Ok(())
    }

    fn encoded(&self) -> usize {
        let decoded = self.decoded.load(Relaxed);
        self.taken.amount().saturating_sub(decoded)
    }

    fn decoded_max(&self) -> usize {
        let unreserved = self.taken.pool().unreserved();
        unreserved.saturating_sub(self.encoded())
    }

    fn refusal(&self, full: Full) -> Status {
        self.metrics.rpc().shed(Shed::Request);
        overloaded(full, "bytes of requests").into_status()
    }
}

fn too_large_decoded(size_bytes: usize, limit_bytes: usize) -> Reply {
    let message = format!(
        "the decoded request would take {size_bytes} bytes, but --receive-bytes allows {limit_bytes}: send fewer records at once, or pack them"
    );
    Reply::new(ErrorReason::BatchTooLarge, message)
        .with("size_bytes", &size_bytes)
        .with("limit_bytes", &limit_bytes)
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
    type Future = ReceiveFuture<S::Future>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        self.inner.poll_ready(cx)
    }

    fn call(&mut self, mut request: Request<Q>) -> Self::Future {
        let method = self.layer.methods.get(request.uri().path());
        let received = Arc::new(self.layer.received(&Client::of(request.extensions())));
        request.extensions_mut().insert(Arc::clone(&received));
        let request = request.map(|inner| ReceiveBody {
            messages: method.client_streaming.then(Messages::default),
            keeps_buffer: method.probe,
            is_public: method.rule == Rule::Public,
            ..ReceiveBody::new(inner, Arc::clone(&received))
        });
        ReceiveFuture {
            inner: self.inner.call(request),
            received: Some(received),
        }
    }
}

pin_project! {
    /// Response of [`LimitReceived`]. It keeps the room, because a handler that waits keeps its request without the extensions.
    pub struct ReceiveFuture<F> {
        #[pin]
        inner: F,
        received: Option<Arc<Received>>,
    }
}

impl<F: Future> Future for ReceiveFuture<F> {
    type Output = F::Output;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<F::Output> {
        let this = self.project();
        let response = ready!(this.inner.poll(cx));
        *this.received = None;
        Poll::Ready(response)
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
        // How many times it has waited since the last progress.
        waits: usize,
        // Of streams only.
        messages: Option<Messages>,
        // Whether its handler keeps the memory of a large message, as reflection does.
        keeps_buffer: bool,
        // Whether strangers may send it.
        is_public: bool,
        // Whether a body inside `inner` takes the room for it.
        is_counted: bool,
    }
}

impl<Q> ReceiveBody<Q> {
    fn new(inner: Q, received: Arc<Received>) -> Self {
        Self {
            inner,
            received,
            held: 0,
            came: 0,
            patience: None,
            waits: 0,
            messages: None,
            keeps_buffer: false,
            is_public: false,
            is_counted: false,
        }
    }

    /// Its room.
    pub fn received(&self) -> Arc<Received> {
        Arc::clone(&self.received)
    }
}

impl ReceiveBody<tonic::body::Body> {
    /// The body that `change` makes of this one. Bytes take room as they come, before the change.
    pub fn through(self, change: impl FnOnce(Self) -> tonic::body::Body) -> Self {
        let received = self.received();
        Self {
            is_counted: true,
            ..Self::new(change(self), received)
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
            let client = this.received.taken.client();
            let pauses = client.connection.pauses.load(Relaxed);
            loop {
                let begin = || (Box::pin(sleep(PROGRESS_WAIT)), pauses);
                let (wait, pauses_before) = this.patience.get_or_insert_with(begin);
                ready!(wait.as_mut().poll(cx));
                *this.waits += 1;
                // Streams that wait for a quota may have filled the connection's window, or others may share a slow link.
                let is_held_up =
                    pauses != *pauses_before || client.link().moved_within(PROGRESS_WAIT);
                if !is_held_up || *this.waits >= PROGRESS_WAITS_MAX {
                    return Poll::Ready(Some(Err(stopped().into_status())));
                }
                *this.patience = None;
            }
        };
        if let Some(data) = frame.as_ref().and_then(Frame::data_ref) {
            *this.held += data.len();
            *this.came += data.len();
            if *this.is_public {
                // tonic limits each message, but reads any number of them.
                if *this.held > PREFIX_BYTES + PUBLIC_BYTES_MAX {
                    let refusal = too_large(Some(*this.held), PUBLIC_BYTES_MAX);
                    return Poll::Ready(Some(Err(refusal.into_status())));
                }
                return Poll::Ready(frame.map(Ok));
            }
            let mut has_ended = false;
            if let Some(messages) = this.messages {
                messages.see(data);
                has_ended = messages.begun < *this.held;
            }
            if has_ended || *this.came >= PROGRESS_BYTES {
                (*this.came, *this.waits) = (0, 0);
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
