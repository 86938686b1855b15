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
