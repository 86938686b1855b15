//! Counts the bytes and connections of sockets.

use std::{
    io,
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    task::{Context, Poll},
};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::Instruments;

/// Whom a socket talks to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Plane {
    /// Clients.
    Client,
    /// Other nodes, by gRPC.
    Peer,
    /// Other nodes, by gossip.
    Gossip,
}

/// Labels in the order of [`Plane`].
const PLANES: [&str; 3] = ["client", "peer", "gossip"];

/// The counters of one plane. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct Traffic(Arc<Counts>);

#[derive(Debug, Default)]
struct Counts {
    received: AtomicUsize,
    sent: AtomicUsize,
    open: AtomicUsize,
}

/// A connection that is counted, with its bytes.
#[derive(Debug)]
pub struct Counted<S> {
    inner: S,
    traffic: Traffic,
}

/// The counters of all planes, in the order of [`Plane`].
pub(super) fn register(instruments: &Instruments) -> [Traffic; 3] {
    let planes: [Traffic; 3] = Default::default();
    let read = planes.clone();
    let help = "Bytes received and sent, without the headers of IP, TCP and UDP.";
    instruments.observe_counters("kelda.network.bytes", help, move |series| {
        for (plane, Traffic(counts)) in PLANES.into_iter().zip(&read) {
            for (direction, bytes) in [("in", &counts.received), ("out", &counts.sent)] {
                let labels = [("plane", plane), ("direction", direction)];
                series.show(bytes.load(Relaxed) as f64, &labels);
            }
        }
    });
    let read = planes.clone();
    let help = "Number of open connections.";
    instruments.observe_gauges("kelda.open_connections", help, move |series| {
        // Gossip keeps none open.
        for plane in [Plane::Client as usize, Plane::Peer as usize] {
            let open = read[plane].0.open.load(Relaxed);
            series.show(open as f64, &[("plane", PLANES[plane])]);
        }
    });
    planes
}

impl Traffic {
    /// Counts a connection until it is dropped.
    pub fn count<S>(&self, inner: S) -> Counted<S> {
        self.0.open.fetch_add(1, Relaxed);
        let traffic = self.clone();
        Counted { inner, traffic }
    }

    /// So many bytes came in.
    pub fn received(&self, bytes: usize) {
        self.0.received.fetch_add(bytes, Relaxed);
    }

    /// So many bytes went out.
    pub fn sent(&self, bytes: usize) {
        self.0.sent.fetch_add(bytes, Relaxed);
    }

    fn written(&self, written: Poll<io::Result<usize>>) -> Poll<io::Result<usize>> {
        if let Poll::Ready(Ok(bytes)) = written {
            self.sent(bytes);
        }
        written
    }
}

impl<S> Counted<S> {
    /// The connection itself.
    pub fn get_ref(&self) -> &S {
        &self.inner
    }
}

impl<S> Drop for Counted<S> {
    fn drop(&mut self) {
        self.traffic.0.open.fetch_sub(1, Relaxed);
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Counted<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        let read = Pin::new(&mut self.inner).poll_read(cx, buffer);
        read.map_ok(|()| self.traffic.received(buffer.filled().len() - before))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Counted<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.inner).poll_write(cx, bytes);
        self.traffic.written(written)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.inner).poll_write_vectored(cx, slices);
        self.traffic.written(written)
    }

    fn is_write_vectored(&self) -> bool {
        self.inner.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_shutdown(cx)
    }
}
