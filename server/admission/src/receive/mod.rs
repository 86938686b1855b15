//! Bytes on their way in: what has come of requests takes room in the node, and is refused where there is none left.
//!
//! Room is taken by what has come, not by what a message announces, or a few announcements that nothing follows would
//! keep everybody else out. A gRPC request that is half here never waits for room, since such ones could wait for
//! each other for ever. Large ones [queue] before they begin.
//!
//! A single request keeps its room until its handler responds, or calls [`Received::release`] because something else
//! bounds the bytes. A stream gives back the room of its messages when it is read further, for its handler is done with
//! them then. A client that stops half-way loses the room after a minute. A request takes more room before it is decoded.

mod body;
mod queue;

use std::{
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    task::{Context, Poll, ready},
    time::Duration,
};

use futures::FutureExt as _;
use http::Request;
use kelda_proto::v1::ErrorReason;
use kelda_telemetry::{Budget, Metrics, Shed};
use pin_project_lite::pin_project;
use tokio::time::{sleep, timeout};
use tonic::Status;
use tower::Service;
use tower_layer::Layer;

use self::queue::Queue;
pub use self::{body::ReceiveBody, queue::Arriving};
use super::{
    Client, LateClient, Methods, Turn,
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

/// The room of one request; given back when the last reference is dropped.
#[derive(Debug)]
pub struct Received {
    /// Only the request's body and its reader change it.
    taken: Taken,
    /// The part of `taken` that is for the decoded request.
    decoded: AtomicUsize,
    queue: Arc<Queue>,
    metrics: Arc<Metrics>,
}

/// Makes [`LimitReceived`]; all that it makes share the room of the node.
#[derive(Clone, Debug)]
pub(super) struct ReceiveLayer {
    methods: Arc<Methods>,
    metrics: Arc<Metrics>,
    room: Arc<Pool>,
    queue: Arc<Queue>,
}

/// See the module.
#[derive(Clone, Debug)]
pub struct LimitReceived<S> {
    inner: S,
    layer: ReceiveLayer,
}

impl ReceiveLayer {
    /// At most so many bytes of requests are on their way in.
    pub(super) fn new(methods: Arc<Methods>, metrics: Arc<Metrics>, bytes_max: usize) -> Self {
        let room = Pool::new(Kind::Received, bytes_max).observed(Budget::Receive, &metrics);
        Self {
            methods,
            queue: Arc::new(Queue::new(Arc::clone(&room), Arc::clone(&metrics))),
            room,
            metrics,
        }
    }

    /// The room of a request of this client, still empty.
    pub(super) fn received(&self, client: &Arc<Client>) -> Received {
        Received {
            taken: Taken::new(&self.room, client),
            decoded: AtomicUsize::new(0),
            queue: Arc::clone(&self.queue),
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

    /// Lets a request that announces so many bytes wait behind other large ones, if room is scarce. It takes no room.
    pub async fn queue(&self, announced: usize) -> Option<Arriving> {
        if !self.queue.delays(announced) {
            return None;
        }
        let client = self.taken.client();
        // Its unread bytes may hold up the other requests of its connection.
        client.connection.pauses.fetch_add(1, Relaxed);
        self.queue.wait(client, announced).boxed().await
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
        let is_translated = request.extensions().get::<LateClient>().is_some();
        let request = request
            .map(|it| ReceiveBody::of_call(it, Arc::clone(&received), method, is_translated));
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

#[cfg(test)]
mod tests;
