//! The pings of an HTTP/2 connection. They find a client that is gone, and show one with a slow upload that the node is there.
//!
//! hyper's own keepalive does neither on a slow link: it pings only when nothing arrives, and then accepts nothing but the answer,
//! which may wait behind megabytes. hyper offers no other way to ping, so this layer puts the frame between those of hyper.

use std::{
    io,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
    time::Duration,
};

use kelda_admission::Client;
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    time::{Instant, Sleep, sleep},
};

use super::{
    greeting::Greeting,
    socket::{WRITE_WAIT, timed_out},
};

/// The silence after which a client gets a ping.
const INTERVAL: Duration = Duration::from_secs(30);
/// How long it may then stay silent, unless its link is slow.
const TIMEOUT: Duration = Duration::from_secs(10);
/// RFC 9113, section 6.7. h2 ignores the answer, whose payload it does not know.
const PING: &[u8] = b"\0\0\x08\x06\0\0\0\0\0kelda\0\0\0";

/// The decrypted bytes of a connection. Those of HTTP/1.1 only pass.
pub(super) struct Keepalive {
    stream: Greeting,
    client: Arc<Client>,
    heard: Instant,
    /// The next look at `heard`.
    timer: Pin<Box<Sleep>>,
    /// Whether a ping was due since `heard`.
    has_asked: bool,
    is_due: bool,
    /// The rest of a ping, which must go before any other byte.
    unsent: &'static [u8],
}

impl Keepalive {
    /// Must be called on the runtime that will serve it.
    pub(super) fn new(stream: Greeting, client: Arc<Client>) -> Self {
        Self {
            stream,
            client,
            heard: Instant::now(),
            timer: Box::pin(sleep(INTERVAL)),
            has_asked: false,
            is_due: false,
            unsent: &[],
        }
    }

    /// Ready once the client has been silent for too long.
    fn poll_silence(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        loop {
            ready!(self.timer.as_mut().poll(cx));
            let now = Instant::now();
            let next = if now < self.heard + INTERVAL {
                self.heard + INTERVAL
            } else if !self.has_asked {
                (self.has_asked, self.is_due) = (true, true);
                now + TIMEOUT
            } else if self.client.link().moved_within(WRITE_WAIT) {
                // The ping may still be on its way.
                now + TIMEOUT
            } else {
                return Poll::Ready(());
            };
            self.timer.as_mut().reset(next);
        }
    }

    fn poll_unsent(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        while !self.unsent.is_empty() {
            match ready!(Pin::new(&mut self.stream).poll_write(cx, self.unsent))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                written => self.unsent = &self.unsent[written..],
            }
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncRead for Keepalive {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        let read = Pin::new(&mut this.stream).poll_read(cx, buffer);
        if read.is_ready() {
            (this.heard, this.has_asked) = (Instant::now(), false);
        } else if this.stream.is_http2() && this.poll_silence(cx).is_ready() {
            return Poll::Ready(Err(timed_out("client answers no ping")));
        }
        read
    }
}

impl AsyncWrite for Keepalive {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        ready!(self.poll_unsent(cx))?;
        Pin::new(&mut self.stream).poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        ready!(self.poll_unsent(cx))?;
        Pin::new(&mut self.stream).poll_write_vectored(cx, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    /// h2 flushes whenever it has read all that there is, and never within a frame or a block of headers, or before its settings.
    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let is_due = std::mem::take(&mut self.is_due) | self.client.link().take_ping();
        if is_due && self.unsent.is_empty() && self.stream.is_http2() {
            self.unsent = PING;
        }
        ready!(self.poll_unsent(cx))?;
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream, duplex};

    use super::*;
    use crate::greeting::PREFACE;

    /// The client's end, which takes so many bytes, and a connection that has read the greeting.
    async fn greeted(greeting: &[u8; 24], room: usize) -> (DuplexStream, Keepalive) {
        let (mut client, server) = duplex(room);
        let mut server = Keepalive::new(Greeting::new(Box::new(server), None), Arc::default());
        let mut read = [0; 24];
        tokio::try_join!(client.write_all(greeting), server.read_exact(&mut read)).unwrap();
        (client, server)
    }

    /// Reads and flushes as h2 does. Returns the seconds until the connection fails.
    async fn serve(mut server: Keepalive) -> u64 {
        let began = Instant::now();
        let failed = std::future::poll_fn(|cx| {
            let mut server = Pin::new(&mut server);
            loop {
                let read = server.as_mut().poll_read(cx, &mut ReadBuf::new(&mut [0]));
                _ = server.as_mut().poll_flush(cx);
                if let Err(error) = ready!(read) {
                    return Poll::Ready(error);
                }
            }
        });
        assert_eq!(failed.await.kind(), io::ErrorKind::TimedOut);
        began.elapsed().as_secs()
    }

    #[tokio::test(start_paused = true)]
    async fn a_client_is_pinged_when_it_is_silent_and_given_up_when_it_stays_so() {
        let (mut client, server) = greeted(PREFACE, 100).await;
        let serving = tokio::spawn(serve(server));
        let mut ping = [0; PING.len()];
        client.read_exact(&mut ping).await.unwrap();
        assert_eq!(ping, PING);
        client.write_all(b"anything").await.unwrap();
        assert_eq!(serving.await.unwrap(), (2 * INTERVAL + TIMEOUT).as_secs());
    }

    #[tokio::test(start_paused = true)]
    async fn a_silent_client_stays_while_its_download_moves() {
        let (_client, server) = greeted(PREFACE, 100).await;
        let client = Arc::clone(&server.client);
        let serving = tokio::spawn(serve(server));
        for _ in 0..100 {
            sleep(Duration::from_secs(3)).await;
            client.link().note_download();
        }
        assert_eq!(serving.await.unwrap(), 300 + WRITE_WAIT.as_secs());
    }

    #[tokio::test(start_paused = true)]
    async fn no_frame_gets_into_the_middle_of_a_ping() {
        let (mut client, mut server) = greeted(PREFACE, 5).await;
        server.client.link().note_upload();
        assert!(futures::poll!(std::pin::pin!(server.flush())).is_pending());
        let mut read = [0; PING.len() + 5];
        tokio::try_join!(server.write_all(b"frame"), client.read_exact(&mut read)).unwrap();
        assert_eq!(read[..], [PING, b"frame"].concat());
    }

    #[tokio::test(start_paused = true)]
    async fn http1_gets_no_ping_and_may_be_silent() {
        let (mut client, server) = greeted(b"POST /topics/a HTTP/1.1\r", 100).await;
        server.client.link().note_upload();
        tokio::spawn(serve(server));
        let waited = tokio::time::timeout(100 * INTERVAL, client.read_u8()).await;
        assert!(waited.is_err(), "{waited:?}");
    }
}
