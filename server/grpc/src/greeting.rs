//! Gives a connection up whose client says nothing to begin with. It counts decrypted bytes: a handshake is no request.

use std::{
    io,
    net::IpAddr,
    pin::Pin,
    sync::Mutex,
    task::{Context, Poll},
    time::Duration,
};

use kelda_types::lock::Locked as _;
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    time::{Instant, Sleep, sleep},
};

use super::{socket::timed_out, tls::Stream};

/// The first bytes of HTTP/2.
pub(super) const PREFACE: &[u8; GREETING_BYTES] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
/// Bytes by which a client has shown that it speaks HTTP.
const GREETING_BYTES: usize = 24;
/// How long it may take to send them. The timeouts of HTTP begin only behind them.
const GREETING_WAIT: Duration = Duration::from_secs(10);
/// Time between two warnings of Kafka's clients, which connect again at once.
const WARNING_PAUSE: Duration = Duration::from_secs(60);

/// See the module.
pub(super) struct Greeting {
    stream: Box<dyn Stream>,
    bytes_read: usize,
    /// Whether they are those of [`PREFACE`].
    is_preface: bool,
    from: Option<IpAddr>,
    /// Until the client has greeted.
    patience: Option<Pin<Box<Sleep>>>,
}

impl Greeting {
    /// Must be called on the runtime that will serve it.
    pub(super) fn new(stream: Box<dyn Stream>, from: Option<IpAddr>) -> Self {
        Self {
            stream,
            bytes_read: 0,
            is_preface: true,
            from,
            patience: Some(Box::pin(sleep(GREETING_WAIT))),
        }
    }

    /// Whether the client has greeted, and in HTTP/2.
    pub(super) fn is_http2(&self) -> bool {
        self.is_preface && self.patience.is_none()
    }
}

fn warn_of_kafka(from: Option<IpAddr>) {
    static LAST: Mutex<Option<Instant>> = Mutex::new(None);
    let mut last = LAST.locked();
    if last.is_none_or(|it| it.elapsed() >= WARNING_PAUSE) {
        *last = Some(Instant::now());
        let from = from.map(tracing::field::display);
        tracing::warn!(
            from,
            "a Kafka client came to a port for gRPC: start the node with --kafka-port, and connect the client to that port"
        );
    }
}

impl AsyncRead for Greeting {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        let filled = buffer.filled().len();
        let read = Pin::new(&mut this.stream).poll_read(cx, buffer);
        if let Some(patience) = &mut this.patience {
            let came = &buffer.filled()[filled..];
            // A small size, and the key of Metadata, SaslHandshake or ApiVersions.
            if this.bytes_read == 0 && matches!(came, [0, 0, _, _, 0, 3 | 17 | 18, ..]) {
                warn_of_kafka(this.from);
            }
            let expected = &PREFACE[this.bytes_read..];
            this.is_preface &= came.starts_with(expected) || expected.starts_with(came);
            this.bytes_read += came.len();
            if this.bytes_read >= GREETING_BYTES {
                this.patience = None;
            } else if read.is_pending() && patience.as_mut().poll(cx).is_ready() {
                return Poll::Ready(Err(timed_out("client sent no request in time")));
            }
        }
        read
    }
}

impl AsyncWrite for Greeting {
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

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream, duplex};

    use super::*;

    fn pair() -> (DuplexStream, Greeting) {
        let (client, server) = duplex(1024);
        (client, Greeting::new(Box::new(server), None))
    }

    #[tokio::test(start_paused = true)]
    async fn a_client_that_stops_in_its_greeting_is_given_up() {
        let (mut client, mut socket) = pair();
        client.write_all(b"PRI").await.unwrap();
        let mut bytes = Vec::new();
        let error = socket.read_to_end(&mut bytes).await.unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::TimedOut);
    }

    #[tokio::test(start_paused = true)]
    async fn a_client_that_has_greeted_may_be_silent() {
        let (mut client, mut socket) = pair();
        client.write_all(&[b'x'; GREETING_BYTES]).await.unwrap();
        let mut bytes = [0; GREETING_BYTES];
        socket.read_exact(&mut bytes).await.unwrap();
        let more = socket.read_u8();
        let waited = tokio::time::timeout(GREETING_WAIT * 100, more).await;
        assert!(waited.is_err(), "it is still open");
    }
}
