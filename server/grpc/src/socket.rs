//! The socket of a connection, which is given up if its client stops to take bytes. It tells the timeouts of the connection when
//! bytes move slowly.

use std::{
    future::poll_fn,
    io,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
    time::Duration,
};

use kelda_admission::Client;
use socket2::SockRef;
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    time::{Instant, Sleep, sleep},
};
use tokio_util::sync::CancellationToken;

use super::cork::Corkable;

/// How long a client may take no bytes that are there for it.
pub(super) const WRITE_WAIT: Duration = Duration::from_secs(60);
/// How long a node that stops waits for a client to close its side.
const LINGER: Duration = Duration::from_secs(1);
/// An upload is slow if it goes on for this long while the node sends nothing.
const UPLOAD_TIME: Duration = Duration::from_millis(400);
/// Fewer bytes are no upload, but heartbeats or the answers to pings.
const UPLOAD_BYTES: usize = 2 << 10;
/// The bytes that may wait in the kernel. Pings and small responses cannot overtake them, so the limit follows the link: it starts
/// low, doubles after each write that has waited less than [`QUICK`], and starts again after one that has waited for [`SLOW`].
const UNSENT_BYTES_MIN: u32 = 16 << 10;
const UNSENT_BYTES_MAX: u32 = 16 << 20;
const QUICK: Duration = Duration::from_millis(100);
const SLOW: Duration = Duration::from_millis(500);

/// See the module.
pub(super) struct Socket {
    stream: Corkable,
    client: Arc<Client>,
    stopping: CancellationToken,
    /// Set once this side is closed.
    lingering: Option<Pin<Box<Sleep>>>,
    /// How long the client may go on to take nothing, if it does not.
    writing: Option<Pin<Box<Sleep>>>,
    unsent_bytes_max: u32,
    /// Bytes that have come since the last write or the last look at the clock.
    upload_bytes: usize,
    upload_began: Option<Instant>,
}

impl Socket {
    pub(super) fn new(stream: Corkable, client: Arc<Client>, stopping: CancellationToken) -> Self {
        stream.limit_unsent(UNSENT_BYTES_MIN);
        Self {
            stream,
            client,
            stopping,
            lingering: None,
            writing: None,
            unsent_bytes_max: UNSENT_BYTES_MIN,
            upload_bytes: 0,
            upload_began: None,
        }
    }

    /// Waits for the first byte, and leaves it to be read.
    pub(super) async fn first_byte(&self) -> io::Result<u8> {
        let mut first = [0];
        let peeking = poll_fn(|cx| {
            self.stream
                .with(|it| it.poll_peek(cx, &mut ReadBuf::new(&mut first)))
        });
        let count = peeking.await?;
        match count {
            0 => Err(io::ErrorKind::UnexpectedEof.into()),
            _ => Ok(first[0]),
        }
    }

    /// Discards what the client still sends. Bytes that reach a closed socket reset the connection, and the client would
    /// lose the last acks, which it has not read yet (RFC 9112, section 9.6).
    fn linger(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        let patience = self
            .lingering
            .get_or_insert_with(|| Box::pin(sleep(LINGER)));
        let mut discarded = [0; 16 << 10];
        while patience.as_mut().poll(cx).is_pending() {
            let mut buffer = ReadBuf::new(&mut discarded);
            let read = ready!(self.stream.with(|it| it.poll_read(cx, &mut buffer)));
            if read.is_err() || buffer.filled().is_empty() {
                break;
            }
        }
        Poll::Ready(())
    }

    fn note_read(&mut self, bytes: usize) {
        self.upload_bytes += bytes;
        if self.upload_bytes < UPLOAD_BYTES {
            return;
        }
        self.upload_bytes = 0;
        let now = Instant::now();
        if now - *self.upload_began.get_or_insert(now) >= UPLOAD_TIME {
            self.upload_began = Some(now);
            self.client.link().note_upload();
        }
    }

    /// A write goes on that had to wait for so long.
    fn note_wait(&mut self, waited: Duration) {
        let mut bytes_max = self.unsent_bytes_max;
        if waited < QUICK {
            bytes_max = UNSENT_BYTES_MAX.min(2 * bytes_max);
        } else {
            self.client.link().note_download();
        }
        if waited >= SLOW {
            bytes_max = UNSENT_BYTES_MIN;
        }
        if std::mem::replace(&mut self.unsent_bytes_max, bytes_max) != bytes_max {
            self.stream.limit_unsent(bytes_max);
        }
    }

    /// Passes on what a write came to, unless it has been waiting for too long.
    fn written(
        &mut self,
        cx: &mut Context<'_>,
        written: Poll<io::Result<usize>>,
    ) -> Poll<io::Result<usize>> {
        if written.is_ready() {
            (self.upload_bytes, self.upload_began) = (0, None);
            if let (Some(patience), Poll::Ready(Ok(_))) = (self.writing.take(), &written) {
                self.note_wait(Instant::now() + WRITE_WAIT - patience.deadline());
            }
            return written;
        }
        let patience = self
            .writing
            .get_or_insert_with(|| Box::pin(sleep(WRITE_WAIT)));
        ready!(patience.as_mut().poll(cx));
        Poll::Ready(Err(timed_out("client reads no data")))
    }
}

pub(super) fn timed_out(why: &'static str) -> io::Error {
    io::Error::new(io::ErrorKind::TimedOut, why)
}

impl AsyncRead for Socket {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let filled = buffer.filled().len();
        ready!(self.stream.with(|it| it.poll_read(cx, buffer)))?;
        self.note_read(buffer.filled().len() - filled);
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Socket {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let written = self.stream.with(|it| it.poll_write(cx, bytes));
        self.written(cx, written)
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.stream.with(|it| it.poll_flush(cx))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.lingering.is_none() {
            // The listener may have asked for a reset, which would discard the unsent bytes.
            let _ = self.stream.with(|it| SockRef::from(&*it).set_linger(None));
            ready!(self.stream.with(|it| it.poll_shutdown(cx)))?;
            if !self.stopping.is_cancelled() {
                return Poll::Ready(Ok(()));
            }
        }
        self.linger(cx).map(Ok)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.stream
            .will_write(slices.iter().map(|it| it.len()).sum());
        let written = self.stream.with(|it| it.poll_write_vectored(cx, slices));
        self.written(cx, written)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.with(|it| it.is_write_vectored())
    }
}

#[cfg(test)]
mod tests {
    use tokio::{
        io::AsyncWriteExt as _,
        net::{TcpListener, TcpStream},
    };

    use super::*;

    async fn pair() -> (TcpStream, Socket) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let client = TcpStream::connect(listener.local_addr().unwrap());
        let (client, accepted) = tokio::join!(client, listener.accept());
        let stream = Corkable::new(accepted.unwrap().0);
        let socket = Socket::new(stream, Arc::default(), CancellationToken::new());
        (client.unwrap(), socket)
    }

    #[cfg(target_os = "linux")]
    #[tokio::test]
    async fn full_frames_are_held_back_only_until_their_writer_waits_or_ends() {
        let (_client, mut socket) = pair().await;
        let tcp = socket.stream.clone();
        let is_corked = || tcp.with(|it| SockRef::from(&*it).tcp_cork().unwrap());
        let mut corks = |bytes: usize| {
            let mut cx = Context::from_waker(std::task::Waker::noop());
            let _ = Pin::new(&mut socket)
                .poll_write_vectored(&mut cx, &[io::IoSlice::new(&vec![0; bytes])]);
            is_corked()
        };
        let serving = async {
            assert_eq!(
                [100, 64 << 10, 16 << 10, 100].map(&mut corks),
                [false, false, true, true]
            );
            tokio::task::yield_now().await;
            assert_eq!([100, 16 << 10].map(&mut corks), [false, true]);
        };
        tcp.during(std::pin::pin!(serving)).await;
        assert!(!corks(16 << 10));
    }

    #[tokio::test]
    async fn a_node_that_stops_does_not_reset_a_client_that_still_sends() {
        let (mut client, mut socket) = pair().await;
        socket.stopping.cancel();
        // So that a slow machine does not end the wait.
        poll_fn(|cx| socket.stream.with(|it| it.poll_shutdown(cx)))
            .await
            .unwrap();
        socket.lingering = Some(Box::pin(sleep(WRITE_WAIT)));
        let closing = tokio::spawn(async move { socket.shutdown().await });
        tokio::task::yield_now().await;
        client.write_all(&vec![0; 16 << 20]).await.unwrap();
        drop(client);
        closing.await.unwrap().unwrap();
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_node_that_stops_waits_for_a_client_to_close_and_not_for_long() {
        for (stops, expected) in [(false, Duration::ZERO), (true, LINGER)] {
            let (_client, mut socket) = pair().await;
            if stops {
                socket.stopping.cancel();
            }
            let began = Instant::now();
            socket.shutdown().await.unwrap();
            assert_eq!(began.elapsed().as_secs(), expected.as_secs());
        }
    }

    #[tokio::test(start_paused = true)]
    async fn only_many_bytes_without_a_response_are_a_slow_upload() {
        for (bytes, responds, is_slow) in
            [(20, false, false), (9000, true, false), (9000, false, true)]
        {
            let (_client, mut socket) = pair().await;
            for _ in 0..10 {
                socket.note_read(bytes);
                if responds {
                    socket.write_all(b"ack").await.unwrap();
                }
                sleep(UPLOAD_TIME).await;
            }
            assert_eq!(socket.client.link().take_ping(), is_slow);
        }
    }

    #[cfg(target_os = "linux")]
    #[tokio::test]
    async fn the_kernel_holds_much_only_while_the_client_is_quick() {
        let (_client, mut socket) = pair().await;
        let mut limit_after = |waited| {
            socket.note_wait(waited);
            let limit = socket
                .stream
                .with(|it| SockRef::from(&*it).tcp_notsent_lowat());
            (limit.unwrap() >> 10, socket.client.link().moved().is_some())
        };
        assert_eq!(
            [QUICK / 2, QUICK / 2, QUICK, SLOW].map(&mut limit_after),
            [(32, false), (64, false), (64, true), (16, true)]
        );
    }

    #[tokio::test(start_paused = true)]
    async fn a_client_that_takes_nothing_is_given_up() {
        let (_client, mut socket) = pair().await;
        let began = Instant::now();
        let error = socket.write_all(&vec![0; 64 << 20]).await.unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::TimedOut);
        assert!(began.elapsed() >= WRITE_WAIT);
    }
}
