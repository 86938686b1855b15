//! The socket of a connection, which fails once its server is silent.
//!
//! hyper sends the pings, but does not decide about their timeout: it would accept nothing but their answer, which waits behind all
//! other bytes on a slow link. Here, any byte counts.

use std::error::Error;
use std::io::{self, ErrorKind, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::{Buf as _, BytesMut};
use futures::future::BoxFuture;
use http::Uri;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::time::{Instant, Sleep, sleep};
use tower_service::Service;

use super::SILENCE_MAX;
use super::traffic::Traffic;

/// Pause between two looks for the answer to a ping.
const LOOK_AGAIN: Duration = Duration::from_millis(500);
/// Most time that a far server gets for a ping, beyond the keepalive timeout.
const DISTANCE_MAX: Duration = Duration::from_secs(5);
/// Bytes of one read, and of all reads, that the socket makes before hyper asks for them.
const AHEAD_READ_BYTES: usize = 16 << 10;
const AHEAD_BYTES_MAX: usize = 1 << 20;

/// Makes the sockets of one channel.
pub(super) struct Connector {
    tcp: HttpConnector,
    traffic: Arc<Traffic>,
    keepalive_timeout: Duration,
}

impl Connector {
    pub(super) fn new(
        traffic: &Arc<Traffic>,
        connect_timeout: Option<Duration>,
        keepalive_timeout: Duration,
    ) -> Self {
        let mut tcp = HttpConnector::new();
        tcp.enforce_http(false);
        tcp.set_nodelay(true);
        tcp.set_connect_timeout(connect_timeout);
        Connector {
            tcp,
            traffic: Arc::clone(traffic),
            keepalive_timeout,
        }
    }
}

impl Service<Uri> for Connector {
    type Response = TokioIo<Socket>;
    type Error = Box<dyn Error + Send + Sync>;
    type Future = BoxFuture<'static, Result<Self::Response, Self::Error>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        self.tcp.poll_ready(context).map_err(Into::into)
    }

    fn call(&mut self, uri: Uri) -> Self::Future {
        let (traffic, timeout) = (Arc::clone(&self.traffic), self.keepalive_timeout);
        let (began_at, connecting) = (Instant::now(), self.tcp.call(uri));
        Box::pin(async move {
            let stream = connecting.await?.into_inner();
            traffic.connected(Instant::now());
            Ok(TokioIo::new(Socket {
                stream,
                traffic,
                timeout,
                began_at: Some(began_at),
                timer: Box::pin(sleep(SILENCE_MAX)),
                pinged_at: None,
                is_full: false,
                ahead: BytesMut::new(),
            }))
        })
    }
}

/// See the module.
pub(super) struct Socket {
    stream: TcpStream,
    traffic: Arc<Traffic>,
    /// How long the server may stay silent after a ping.
    timeout: Duration,
    /// When it began to connect, until the first byte has come.
    began_at: Option<Instant>,
    /// The next look at the traffic. It stays elapsed while no call is open, so an idle connection costs nothing.
    timer: Pin<Box<Sleep>>,
    /// When the socket noticed that a ping is due. An earlier time would blame the server for a pause of this process.
    pinged_at: Option<Instant>,
    /// Whether the last write had to wait.
    is_full: bool,
    /// Bytes that hyper has yet to ask for.
    ahead: BytesMut,
}

impl Socket {
    fn received(&mut self, bytes: usize) {
        let now = Instant::now();
        self.traffic.read(bytes, now);
        if let Some(began_at) = self.began_at.take() {
            // Enough for a ping that is lost once, and next to nothing on a LAN.
            self.timeout += DISTANCE_MAX.min(2 * (now - began_at));
        }
    }

    /// Ready once the server has been silent for too long.
    fn poll_silence<T>(&mut self, context: &mut Context<'_>) -> Poll<io::Result<T>> {
        loop {
            ready!(self.timer.as_mut().poll(context));
            let signs = self.traffic.signs();
            self.pinged_at
                .take_if(|at| signs.calls == 0 || signs.heard_at >= *at);
            if signs.calls == 0 {
                return Poll::Pending;
            }
            let now = Instant::now();
            let mut next = signs.heard_at + SILENCE_MAX;
            if next <= now {
                let end = *self.pinged_at.get_or_insert(now) + self.timeout;
                if end <= now && !signs.upload.may_be_hidden(now) {
                    signs.upload.timed_out(now);
                    let error = io::Error::new(ErrorKind::TimedOut, "the server answers no ping");
                    return Poll::Ready(Err(error));
                }
                next = now + LOOK_AGAIN;
                if now < end {
                    next = next.min(end);
                }
            }
            self.timer.as_mut().reset(next);
        }
    }

    /// h2 stops reading while it owes the answer to a ping and cannot write, so it would miss all further signs of life.
    fn read_ahead(&mut self, context: &mut Context<'_>) -> io::Result<()> {
        while self.ahead.len() < AHEAD_BYTES_MAX && self.stream.poll_read_ready(context)?.is_ready()
        {
            self.ahead.reserve(AHEAD_READ_BYTES);
            match self.stream.try_read_buf(&mut self.ahead) {
                Ok(0) => break,
                Ok(bytes) => {
                    self.received(bytes);
                    context.waker().wake_by_ref();
                }
                Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    fn written(
        &mut self,
        context: &mut Context<'_>,
        written: Poll<io::Result<usize>>,
    ) -> Poll<io::Result<usize>> {
        let was_full = std::mem::replace(&mut self.is_full, written.is_pending());
        if self.is_full {
            self.read_ahead(context)?;
            return self.poll_silence(context);
        }
        if let Poll::Ready(Ok(bytes)) = written {
            self.traffic.wrote(bytes, was_full, Instant::now());
        }
        written
    }
}

impl AsyncRead for Socket {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let room = buffer.remaining();
        if !self.ahead.is_empty() {
            let bytes = room.min(self.ahead.len());
            buffer.put_slice(&self.ahead[..bytes]);
            self.ahead.advance(bytes);
            return Poll::Ready(Ok(()));
        }
        let read = Pin::new(&mut self.stream).poll_read(context, buffer)?;
        if read.is_pending() {
            return self.poll_silence(context);
        }
        self.received(room - buffer.remaining());
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Socket {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write(context, bytes);
        self.written(context, written)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write_vectored(context, slices);
        self.written(context, written)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
