//! Bytes on their way out: an answer takes room before its records are read, and keeps it until its client has taken
//! them.
//!
//! HTTP/2 holds what a client has no window for, and tells nobody when it is gone. So the pieces that are handed to it carry
//! the room along, and the end of an answer waits until those before it are gone: until then it can still be cut off (see
//! [`is_unread`]).

use std::{
    cell::Cell,
    collections::VecDeque,
    pin::Pin,
    sync::{
        Arc, Mutex, OnceLock,
        atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed},
    },
    task::{Context, Poll, ready},
    time::Duration,
};

use bytes::Bytes;
use futures::task::AtomicWaker;
use http::{Request, Response};
use http_body::{Body, Frame, SizeHint};
use kelda_telemetry::{Budget, Metrics};
use kelda_types::lock::Locked as _;
use pin_project_lite::pin_project;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tower::Service;
use tower_layer::Layer;

use super::{
    Client, SlowLink,
    pool::{Kind, LOOK_AGAIN, Pool, Taken},
};

/// Largest piece that is handed to HTTP/2 at a time. A client that takes one in a minute reads.
const PIECE_BYTES_MAX: usize = 256 << 10;
/// The same while the link has been slow within [`SLOW_FOR`]. Many streams may share it, and each must show its progress.
const SLOW_PIECE_BYTES_MAX: usize = 32 << 10;
const SLOW_FOR: Duration = Duration::from_secs(10);
/// Answers of up to this many bytes need no room: the limits on calls and streams bound them.
const FREE_BYTES: usize = 8 << 10;
/// Messages of up to this many bytes are handed to HTTP/2 as they are; the end of an answer does not wait for them.
const SMALL_BYTES: usize = 4 << 10;
/// Reads for such answers at a time, while there is no room for more.
const LEAN_READS_MAX: usize = 4;

thread_local! {
    /// Whether the body that was polled last has something for its client that this one does not take.
    static UNREAD: Cell<Option<bool>> = const { Cell::new(None) };
}

/// Polls the future that sends an answer. Says also whether its client lets it wait, or nothing if that is as before.
pub fn is_unread<T>(poll: impl FnOnce() -> T) -> (T, Option<bool>) {
    UNREAD.set(None);
    (poll(), UNREAD.take())
}

/// Room for the answer to one request, which has it among its extensions.
#[derive(Debug)]
pub struct Answer {
    client: Arc<Client>,
    pool: Arc<Pool>,
    /// Of messages that HTTP/2 does not have yet.
    room: Taken,
    /// See [`Answer::chain`].
    chained: Mutex<VecDeque<Bytes>>,
    /// Bytes that HTTP/2 has.
    sending: AtomicUsize,
    /// Pieces that it has had.
    pieces_sent: AtomicUsize,
    sent: AtomicWaker,
    lean: Arc<Semaphore>,
    /// Whether the next message is known to need room.
    is_large: AtomicBool,
    /// See [`AnswerLayer::of_translations`].
    is_translated: bool,
    /// That of its translation, which takes the pieces of this one at once and sends its own at the pace of the link.
    outer: OnceLock<Arc<Answer>>,
    metrics: Arc<Metrics>,
}

/// What a read may take for its message.
#[derive(Debug)]
pub struct Room {
    taken: Taken,
    /// It has no room, but a turn to read for a small message.
    lean: Option<OwnedSemaphorePermit>,
}

impl Room {
    /// Whether there is room for one small message only.
    pub fn is_lean(&self) -> bool {
        self.lean.is_some()
    }

    /// Bytes that are reserved.
    pub fn bytes(&self) -> usize {
        self.taken.amount()
    }

    /// Gives back what is reserved beyond so many bytes.
    pub fn shrink_to(&self, bytes: usize) {
        self.taken.give_back(self.bytes().saturating_sub(bytes));
    }

    /// Whether [`Answer::keep`] would keep a message of so many bytes.
    pub fn fits(&self, bytes: usize) -> bool {
        self.lean.is_none() || bytes <= FREE_BYTES
    }

    /// Bytes that the message may have, of those that are wanted.
    pub fn limit(&self, bytes_max: usize) -> usize {
        if self.lean.is_some() {
            bytes_max.min(FREE_BYTES)
        } else {
            bytes_max
        }
    }
}

impl Answer {
    /// Waits until there is room to read so many bytes. While others leave none, a few may read for small messages: who has
    /// little to read is served however much they have asked for.
    pub async fn reserve(&self, bytes: usize) -> Room {
        loop {
            let taken = self.pool.take(&self.client, bytes);
            let lean = if taken.is_ok() || self.is_large.load(Relaxed) {
                None
            } else {
                Arc::clone(&self.lean).try_acquire_owned().ok()
            };
            if taken.is_ok() || lean.is_some() {
                let taken = taken.unwrap_or_else(|_| Taken::new(&self.pool, &self.client));
                return Room { taken, lean };
            }
            tokio::time::sleep(LOOK_AGAIN).await;
            self.metrics.limits().waited(Budget::Answer, LOOK_AGAIN);
        }
    }

    /// Takes a message of non-empty buffers, and returns the first, which the body must yield at once. The others pass no inner
    /// layer, so a revocation cannot cut the message, and it has one room.
    pub fn chain(&self, buffers: Vec<Bytes>) -> Bytes {
        let mut chained = self.chained.locked();
        *chained = buffers.into();
        chained.pop_front().unwrap_or_default()
    }

    /// Whether more than half of the node's room is free.
    pub fn has_plenty(&self) -> bool {
        self.pool.taken() < self.pool.share()
    }

    /// How many pieces the client has taken: it reads while this grows.
    pub fn pieces_sent(&self) -> usize {
        self.pieces_sent.load(Relaxed) + self.outer.get().map_or(0, |it| it.pieces_sent())
    }

    /// Whether HTTP/2 has pieces that the client has not taken.
    pub fn is_sending(&self) -> bool {
        self.has_pieces() || self.outer.get().is_some_and(|it| it.has_pieces())
    }

    fn has_pieces(&self) -> bool {
        self.sending.load(Relaxed) > 0
    }

    /// The link that it is sent over.
    pub fn link(&self) -> &SlowLink {
        self.client.link()
    }

    /// Room for a message that is about to be sent. Most have taken it before they were made; the rest is counted now.
    fn room_of(&self, bytes: usize) -> Arc<Taken> {
        let room = self.room.split(bytes);
        // The message is there already: if there is no room left, others wait for it no less.
        let missing = bytes - room.amount();
        if room.add(missing).is_err() && self.is_translated && bytes > FREE_BYTES {
            room.overdraw(missing);
        }
        Arc::new(room)
    }

    /// Keeps room for a message of so many bytes until it is sent. If there is none, the message must be dropped and read
    /// again: the next room will do.
    #[must_use]
    pub fn keep(&self, room: &Room, bytes: usize) -> bool {
        let fits = room.fits(bytes);
        self.is_large.store(!fits, Relaxed);
        if fits && bytes > FREE_BYTES {
            self.room.absorb(&room.taken.split(bytes));
        }
        fits
    }

    /// Waits until there is room for a message of so many bytes, and keeps it until it is sent.
    pub async fn hold(&self, bytes: usize) {
        while bytes > FREE_BYTES && !self.keep(&self.reserve(bytes).await, bytes) {}
    }

    /// The room of a finished message that a front end sends itself. The message exists already, so it counts even if it does not fit.
    pub fn take_for(&self, bytes: usize) -> Option<Taken> {
        (bytes > FREE_BYTES).then(|| {
            let room = self.room.split(bytes);
            room.overdraw(bytes - room.amount());
            room
        })
    }

    /// Gives back what is kept beyond so many bytes: to make a message takes more room than to send it.
    pub fn shrink_to(&self, bytes: usize) {
        let kept = self.room.amount();
        self.room.give_back(kept.saturating_sub(bytes));
    }
}

/// A piece of an answer. The pieces of a message may be parts of one buffer, so the room is given back with the last.
struct Piece {
    bytes: Bytes,
    answer: Arc<Answer>,
    _room: Arc<Taken>,
}

impl AsRef<[u8]> for Piece {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Drop for Piece {
    fn drop(&mut self) {
        let length = self.bytes.len();
        self.answer.pieces_sent.fetch_add(1, Relaxed);
        if self.answer.sending.fetch_sub(length, Relaxed) == length {
            self.answer.sent.wake();
        }
    }
}

/// Makes [`LimitAnswers`]; all that it makes share the room of the node.
#[derive(Clone, Debug)]
pub(super) struct AnswerLayer {
    pool: Arc<Pool>,
    lean: Arc<Semaphore>,
    is_translated: bool,
    metrics: Arc<Metrics>,
}

impl AnswerLayer {
    /// Answers take at most so many bytes.
    pub(super) fn new(metrics: Arc<Metrics>, bytes_max: usize) -> Self {
        Self {
            pool: Pool::new(Kind::Answered, bytes_max).observed(Budget::Answer, &metrics),
            lean: Arc::new(Semaphore::new(LEAN_READS_MAX)),
            is_translated: false,
            metrics,
        }
    }

    /// The same for translations of answers. They are larger than the room that the originals give back, and count even if they
    /// do not fit: otherwise the next read would take that room, and so on without end.
    pub(super) fn of_translations(&self) -> Self {
        Self {
            is_translated: true,
            ..self.clone()
        }
    }

    /// The answer to a request of this client.
    pub(super) fn answer(&self, client: Arc<Client>) -> Arc<Answer> {
        Arc::new(Answer {
            room: Taken::new(&self.pool, &client),
            pool: Arc::clone(&self.pool),
            client,
            chained: Mutex::default(),
            sending: AtomicUsize::new(0),
            pieces_sent: AtomicUsize::new(0),
            sent: AtomicWaker::new(),
            lean: Arc::clone(&self.lean),
            is_large: AtomicBool::new(false),
            is_translated: self.is_translated,
            outer: OnceLock::new(),
            metrics: Arc::clone(&self.metrics),
        })
    }
}

/// See the module.
#[derive(Clone, Debug)]
pub struct LimitAnswers<S> {
    inner: S,
    layer: AnswerLayer,
}

impl<S> Layer<S> for AnswerLayer {
    type Service = LimitAnswers<S>;

    fn layer(&self, inner: S) -> Self::Service {
        LimitAnswers {
            inner,
            layer: self.clone(),
        }
    }
}

impl<S, Q, B> Service<Request<Q>> for LimitAnswers<S>
where
    S: Service<Request<Q>, Response = Response<B>>,
{
    type Response = Response<AnswerBody<B>>;
    type Error = S::Error;
    type Future = AnswerFuture<S::Future>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        self.inner.poll_ready(cx)
    }

    fn call(&mut self, mut request: Request<Q>) -> Self::Future {
        let client = Client::of(request.extensions());
        let answer = self.layer.answer(client);
        if let Some(outer) = request.extensions_mut().insert(Arc::clone(&answer)) {
            answer.outer.get_or_init(|| outer);
        }
        AnswerFuture {
            inner: self.inner.call(request),
            answer: Some(answer),
        }
    }
}

pin_project! {
    /// Response of [`LimitAnswers`].
    pub struct AnswerFuture<F> {
        #[pin]
        inner: F,
        answer: Option<Arc<Answer>>,
    }
}

impl<F, B, E> Future for AnswerFuture<F>
where
    F: Future<Output = Result<Response<B>, E>>,
{
    type Output = Result<Response<AnswerBody<B>>, E>;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let this = self.project();
        let response = ready!(this.inner.poll(cx))?;
        let answer = this.answer.take();
        Poll::Ready(Ok(response.map(|inner| AnswerBody {
            inner,
            answer,
            rest: Bytes::new(),
            room: None,
            end: None,
        })))
    }
}

pin_project! {
    /// Body of a response of [`LimitAnswers`].
    #[derive(Default)]
    pub struct AnswerBody<B> {
        #[pin]
        inner: B,
        // None where the answer is an error, without a body.
        answer: Option<Arc<Answer>>,
        // What did not fit into the last piece.
        rest: Bytes,
        // That of the message which `rest` is of; small ones have none.
        room: Option<Arc<Taken>>,
        // How it ends, until all before that is sent: with trailers, or, as pages do, without.
        end: Option<Option<Frame<Bytes>>>,
    }
}

impl<B: Body<Data = Bytes>> Body for AnswerBody<B> {
    type Data = Bytes;
    type Error = B::Error;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, B::Error>>> {
        let this = self.project();
        let Some(answer) = this.answer else {
            return this.inner.poll_frame(cx);
        };
        if this.rest.is_empty() && this.end.is_none() {
            *this.room = None;
            UNREAD.set(Some(false));
            match ready!(this.inner.poll_frame(cx)?) {
                None => *this.end = Some(None),
                Some(frame) => match frame.into_data() {
                    Ok(data) => *this.rest = data,
                    Err(trailers) => *this.end = Some(Some(trailers)),
                },
            }
            // Not when it is only asked again for the end: the client has taken nothing since.
            UNREAD.set(Some(true));
            let chained: usize = answer.chained.locked().iter().map(Bytes::len).sum();
            if this.rest.len() > SMALL_BYTES || chained > 0 {
                *this.room = Some(answer.room_of(this.rest.len() + chained));
            } else {
                // It may be one of many for which room was kept together.
                answer.room.give_back(this.rest.len());
            }
        }
        if this.end.is_some() {
            answer.sent.register(cx.waker());
            if answer.has_pieces() {
                return Poll::Pending;
            }
            return Poll::Ready(this.end.take().flatten().map(Ok));
        }
        UNREAD.set(Some(true));
        let length = match this.rest.len() {
            SLOW_PIECE_BYTES_MAX.. if answer.link().moved_within(SLOW_FOR) => SLOW_PIECE_BYTES_MAX,
            length => length.min(PIECE_BYTES_MAX),
        };
        let bytes = this.rest.split_to(length);
        let Some(room) = this.room else {
            return Poll::Ready(Some(Ok(Frame::data(bytes))));
        };
        if this.rest.is_empty() {
            *this.rest = answer.chained.locked().pop_front().unwrap_or_default();
        }
        answer.sending.fetch_add(bytes.len(), Relaxed);
        let piece = Bytes::from_owner(Piece {
            bytes,
            answer: Arc::clone(answer),
            _room: Arc::clone(room),
        });
        Poll::Ready(Some(Ok(Frame::data(piece))))
    }

    fn is_end_stream(&self) -> bool {
        self.rest.is_empty()
            && self.end.is_none()
            && self.answer.as_ref().is_none_or(|it| !it.has_pieces())
            && self.inner.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        if self.rest.is_empty() {
            self.inner.size_hint()
        } else {
            let mut hint = SizeHint::new();
            hint.set_lower(self.rest.len() as u64);
            hint
        }
    }
}

#[cfg(feature = "testing")]
impl Answer {
    /// An answer on a node that gives no other.
    pub fn alone() -> Arc<Self> {
        AnswerLayer::new(Metrics::new("1"), 1 << 20).answer(Arc::default())
    }
}

#[cfg(test)]
mod tests;
