//! The socket of a connection, which is given up if its client stops to take bytes.

use std::{
    future::poll_fn,
    io,
    pin::Pin,
    task::{Context, Poll, ready},
    time::Duration,
};

use socket2::SockRef;
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    time::{Sleep, sleep},
};
use tokio_util::sync::CancellationToken;

use super::cork::Corkable;

/// How long a client may take no bytes that are there for it.
const WRITE_WAIT: Duration = Duration::from_secs(60);
/// How long a node that stops waits for a client to close its side.
const LINGER: Duration = Duration::from_secs(1);

/// See the module.
pub(super) struct Socket {
    stream: Corkable,
    stopping: CancellationToken,
    /// Set once this side is closed.
    lingering: Option<Pin<Box<Sleep>>>,
    /// How long the client may go on to take nothing, if it does not.
    writing: Option<Pin<Box<Sleep>>>,
}

impl Socket {
    pub(super) fn new(stream: Corkable, stopping: CancellationToken) -> Self {
        Self {
            stream,
            stopping,
            lingering: None,
            writing: None,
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

    /// Passes on what a write came to, unless it has been waiting for too long.
    fn written(
        &mut self,
        cx: &mut Context<'_>,
        written: Poll<io::Result<usize>>,
    ) -> Poll<io::Result<usize>> {
        if written.is_ready() {
            self.writing = None;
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
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.stream.with(|it| it.poll_read(cx, buffer))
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
        let socket = Socket::new(Corkable::new(accepted.unwrap().0), CancellationToken::new());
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
            let began = tokio::time::Instant::now();
            socket.shutdown().await.unwrap();
            assert_eq!(began.elapsed().as_secs(), expected.as_secs());
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_client_that_takes_nothing_is_given_up() {
        let (_client, mut socket) = pair().await;
        let began = tokio::time::Instant::now();
        let error = socket.write_all(&vec![0; 64 << 20]).await.unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::TimedOut);
        assert!(began.elapsed() >= WRITE_WAIT);
    }
}
