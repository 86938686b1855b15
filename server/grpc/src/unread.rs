//! Counts the bytes that HTTP holds for calls that do not read them, because they wait for a quota, a permit or their client.
//!
//! HTTP/2 buffers up to its windows, and hyper neither tells how much that is nor narrows a window. So a connection counts what it
//! reads from its socket, less what the bodies of its requests hand out. That is too much, by headers and by bytes that HTTP/2
//! discards, but it is 0 again whenever all bodies are empty. While the budget is full, the connection reads no further.
//!
//! That also holds up its pings and its other calls. So after a few seconds its waiting streams end, with an error that clients retry.
//! All of them do, because nothing tells which one has the bytes.

use std::{
    io, mem,
    pin::Pin,
    sync::{
        Arc, Mutex,
        atomic::{
            AtomicBool,
            Ordering::{Relaxed, SeqCst},
        },
    },
    task::{Context, Poll, Wake, Waker},
    time::Duration,
};

use bytes::Bytes;
use futures::task::AtomicWaker;
use http_body::{Body, Frame, SizeHint};
use kelda_admission::Taken;
use kelda_types::lock::Locked as _;
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    time::{Instant, Sleep, sleep},
};

/// The most that HTTP/2 holds for one request.
pub(super) const STREAM_WINDOW: u32 = 4 << 20;
/// The same for one connection. No more can be ahead of a ping.
pub(super) const CONNECTION_WINDOW: u32 = 16 << 20;
/// How long a connection may be behind its client for lack of room: well below the timeouts of pings and of members' sessions.
const BEHIND_MAX: Duration = Duration::from_secs(3);
/// Bytes of a connection that need no room, so that its small requests go on while others have taken all.
const FREE_BYTES: usize = 32 << 10;
/// A connection reads so much in a row, and then lets the other connections of its thread go first.
const ROUND_BYTES: usize = 256 << 10;
/// How often a connection without room looks whether others have given some back.
const LOOK_AGAIN: Duration = Duration::from_millis(50);

/// The unread bytes of one connection.
pub(super) struct Unread {
    state: Mutex<State>,
    taken: Taken,
}

#[derive(Default)]
struct State {
    bytes: usize,
    /// Bodies that may have bytes.
    holders: usize,
    /// The connection, while it waits for room.
    reader: Option<Waker>,
}

impl Unread {
    pub(super) fn new(taken: Taken) -> Self {
        let state = Mutex::default();
        Self { state, taken }
    }

    /// Notes that bodies have handed out bytes, or have none left.
    fn reduce(&self, bytes: usize, holders: usize) {
        let mut state = self.state.locked();
        state.holders -= holders;
        let held_max = state.holders * STREAM_WINDOW as usize;
        state.bytes = state.bytes.saturating_sub(bytes).min(held_max);
        let needs = state.bytes.saturating_sub(FREE_BYTES);
        if let excess @ 1.. = self.taken.amount().saturating_sub(needs) {
            self.taken.give_back(excess);
        }
        if let Some(reader) = state.reader.take() {
            reader.wake();
        }
    }

    /// Takes room for what has come. Without it, `reader` is woken when the connection has less.
    fn has_room(&self, reader: &Waker) -> bool {
        let mut state = self.state.locked();
        let lacks = state.bytes.saturating_sub(FREE_BYTES + self.taken.amount());
        let has_room = lacks == 0 || self.taken.add(lacks).is_ok();
        state.reader = (!has_room).then(|| reader.clone());
        has_room
    }
}

/// The decrypted bytes of a connection.
pub(super) struct CountedStream<S> {
    stream: S,
    /// `None` between nodes, whose heartbeats must never wait.
    unread: Option<Arc<Unread>>,
    /// Bytes since it last made HTTP wait. They may belong to requests that have no body yet.
    round: usize,
    waiting: Option<Pin<Box<Sleep>>>,
    /// When it first lacked room, and the bytes that it has read since; `None` once it has caught up with what was sent by then.
    behind: Option<(Instant, usize)>,
}

impl<S> CountedStream<S> {
    pub(super) fn new(stream: S, unread: Option<Arc<Unread>>) -> Self {
        Self {
            stream,
            unread,
            round: 0,
            waiting: None,
            behind: None,
        }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for CountedStream<S> {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        let Some(unread) = &this.unread else {
            return Pin::new(&mut this.stream).poll_read(cx, buffer);
        };
        let round = mem::take(&mut this.round);
        if round == 0 {
            // The connection runs, so nobody needs to wake it.
            unread.state.locked().reader = None;
            unread.reduce(0, 0);
        }
        let has_room = unread.has_room(cx.waker());
        if !has_room {
            let (since, _) = this.behind.get_or_insert_with(|| (Instant::now(), 0));
            if since.elapsed() >= BEHIND_MAX {
                unread.taken.crowd_out();
            }
        }
        if !has_room || round >= ROUND_BYTES {
            let waiting = || Box::pin(sleep(LOOK_AGAIN));
            if round > 0 || this.waiting.insert(waiting()).as_mut().poll(cx).is_ready() {
                cx.waker().wake_by_ref();
            }
            return Poll::Pending;
        }
        this.waiting = None;
        let filled = buffer.filled().len();
        let read = Pin::new(&mut this.stream).poll_read(cx, buffer);
        let came = buffer.filled().len() - filled;
        if came > 0 {
            this.round = round + came;
            unread.state.locked().bytes += came;
        }
        let behind = this.behind.map(|(since, bytes)| (since, bytes + came));
        this.behind = behind.filter(|(_, bytes)| came > 0 && *bytes < CONNECTION_WINDOW as usize);
        read
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for CountedStream<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(cx, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

/// The body of a request, which tells its connection what it hands out.
pub(super) struct CountedBody<B> {
    body: B,
    /// `None` after its end.
    unread: Option<Arc<Unread>>,
    /// Bytes of the last frame. A stream that waits keeps it, so it is unread until the next one is asked for.
    last: usize,
    /// Made when it is empty for the first time; most unary requests never are.
    refill: Option<(Arc<Refill>, Waker)>,
}

/// Notices when an empty body gets bytes, also if its reader has turned to something else.
struct Refill {
    unread: Arc<Unread>,
    is_empty: AtomicBool,
    is_woken: AtomicBool,
    reader: AtomicWaker,
}

impl Refill {
    fn may_have_bytes(&self) {
        if self.is_empty.swap(false, Relaxed) {
            self.unread.state.locked().holders += 1;
        }
    }
}

impl Wake for Refill {
    fn wake(self: Arc<Self>) {
        self.may_have_bytes();
        self.is_woken.store(true, SeqCst);
        self.reader.wake();
    }
}

impl<B: Body> CountedBody<B> {
    pub(super) fn new(body: B, unread: Option<&Arc<Unread>>) -> Self {
        let unread = unread.filter(|_| !body.is_end_stream()).cloned();
        if let Some(unread) = &unread {
            unread.state.locked().holders += 1;
        }
        Self {
            body,
            unread,
            last: 0,
            refill: None,
        }
    }
}

impl<B> CountedBody<B> {
    fn end(&mut self) {
        if let Some(unread) = self.unread.take() {
            let refill = self.refill.take();
            let was_empty = refill.is_some_and(|(it, _)| it.is_empty.swap(false, Relaxed));
            unread.reduce(self.last, usize::from(!was_empty));
        }
    }
}

impl<B> Drop for CountedBody<B> {
    fn drop(&mut self) {
        self.end();
    }
}

impl<B: Body<Data = Bytes> + Unpin> Body for CountedBody<B> {
    type Data = Bytes;
    type Error = B::Error;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, B::Error>>> {
        let this = self.get_mut();
        let mut body = Pin::new(&mut this.body);
        let Some(unread) = &this.unread else {
            return body.poll_frame(cx);
        };
        let mut polled = match this.refill {
            None => body.as_mut().poll_frame(cx),
            Some(_) => Poll::Pending,
        };
        if polled.is_pending() {
            let (refill, waker) = this.refill.get_or_insert_with(|| {
                let refill = Arc::new(Refill {
                    unread: Arc::clone(unread),
                    is_empty: AtomicBool::new(false),
                    is_woken: AtomicBool::new(false),
                    reader: AtomicWaker::new(),
                });
                (Arc::clone(&refill), refill.into())
            });
            refill.reader.register(cx.waker());
            // Its reader mostly wakes up for something else.
            if !refill.is_woken.swap(false, SeqCst) && refill.is_empty.load(Relaxed) {
                return Poll::Pending;
            }
            refill.may_have_bytes();
            polled = body.poll_frame(&mut Context::from_waker(waker));
            // The connection runs on this thread, so no bytes can come in between.
            refill.is_empty.store(polled.is_pending(), Relaxed);
        }
        match &polled {
            Poll::Pending => unread.reduce(mem::take(&mut this.last), 1),
            Poll::Ready(Some(Ok(frame))) => {
                let bytes = frame.data_ref().map_or(0, Bytes::len);
                if let before @ 1.. = mem::replace(&mut this.last, bytes) {
                    unread.reduce(before, 0);
                }
            }
            Poll::Ready(_) => this.end(),
        }
        polled
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;

    use futures::{FutureExt as _, channel::mpsc};
    use http_body_util::{BodyExt as _, StreamBody};
    use kelda_admission::{Client, Kind, Pool};
    use tokio::{
        io::{AsyncReadExt as _, Repeat, repeat},
        time::timeout,
    };

    use super::*;

    const PIECE: usize = 16 << 10;
    const POOL_BYTES: usize = 1 << 20;

    type Piece = Result<Frame<Bytes>, Infallible>;

    /// A connection with one request, whose client sends without end.
    struct Fixture {
        client: Arc<Client>,
        unread: Arc<Unread>,
        stream: CountedStream<Repeat>,
        sender: mpsc::Sender<Piece>,
        body: CountedBody<StreamBody<mpsc::Receiver<Piece>>>,
    }

    impl Fixture {
        fn new(pool: &Arc<Pool>) -> Self {
            let client = Arc::default();
            let unread = Arc::new(Unread::new(Taken::new(pool, &client)));
            let (sender, frames) = mpsc::channel(1000);
            Self {
                stream: CountedStream::new(repeat(0), Some(Arc::clone(&unread))),
                body: CountedBody::new(StreamBody::new(frames), Some(&unread)),
                client,
                sender,
                unread,
            }
        }

        /// Plays HTTP until the connection stops or has read `pieces_max`. Returns the pieces that it has read.
        async fn receive(&mut self, pieces_max: usize) -> usize {
            for count in 0..pieces_max {
                let mut piece = vec![0; PIECE];
                let reading = timeout(10 * LOOK_AGAIN, self.stream.read_exact(&mut piece));
                if reading.await.is_err() {
                    return count;
                }
                self.sender.try_send(Ok(Frame::data(piece.into()))).unwrap();
            }
            pieces_max
        }

        fn read_all(&mut self) {
            while self.body.frame().now_or_never().is_some() {}
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_connection_stops_at_its_share_until_its_call_reads() {
        let mut fixture = Fixture::new(&Pool::new(Kind::Unread, POOL_BYTES));
        // The second time, the body has been empty before.
        for _ in 0..2 {
            let bytes = fixture.receive(500).await * PIECE;
            assert!((POOL_BYTES / 2..POOL_BYTES).contains(&bytes), "{bytes}");
            fixture.read_all();
            assert_eq!(fixture.unread.taken.amount(), 0);
        }
        fixture.receive(500).await;
        drop(fixture.body);
        assert_eq!(fixture.unread.taken.amount(), 0);
    }

    #[tokio::test(start_paused = true)]
    async fn a_call_that_reads_goes_on_while_others_have_all_room() {
        let pool = Pool::new(Kind::Unread, POOL_BYTES);
        let others = pool.take(&Arc::default(), POOL_BYTES).unwrap();
        let mut fixture = Fixture::new(&pool);
        for _ in 0..10 {
            assert_eq!(fixture.receive(500).await, FREE_BYTES / PIECE + 1);
            fixture.read_all();
        }
        fixture.receive(500).await;
        drop(others);
        assert_eq!(fixture.receive(10).await, 10);
    }

    #[tokio::test(start_paused = true)]
    async fn waiting_streams_are_asked_to_end_only_if_their_connection_stays_behind() {
        let mut fixture = Fixture::new(&Pool::new(Kind::Unread, POOL_BYTES));
        let client = Arc::clone(&fixture.client);
        let asked = tokio::spawn(async move { client.crowded_out().await });
        // Each round is out of room for half a second.
        for _ in 0..8 {
            fixture.receive(500).await;
            for _ in 0..CONNECTION_WINDOW as usize / PIECE {
                fixture.read_all();
                fixture.receive(1).await;
            }
        }
        assert!(!asked.is_finished());
        // A trickle is not enough.
        for _ in 0..8 {
            fixture.receive(500).await;
            fixture.read_all();
        }
        assert!(asked.is_finished());
    }
}
