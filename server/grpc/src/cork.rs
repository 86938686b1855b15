//! Lets the frames of a large response share packets.
//!
//! Most clients take HTTP/2 frames of only 16 KiB, and h2 writes and flushes each alone. With `TCP_CORK`, the kernel joins them
//! until the connection has nothing more to write. A buffer of our own would take memory that no budget counts.

use std::{
    future::poll_fn,
    ops::Range,
    pin::Pin,
    sync::{Arc, Mutex},
};

use kelda_types::lock::Locked as _;
use tokio::net::TcpStream;

/// Writes that begin to cork. A smaller one is no full frame, so it is likely the last; a larger one fills packets by itself.
const CORKED_BYTES: Range<usize> = (16 << 10)..(64 << 10);

/// A TCP stream, shared between its reader and writer, and the task that polls them.
#[derive(Clone)]
pub(super) struct Corkable(Arc<Mutex<Shared>>);

struct Shared {
    stream: TcpStream,
    cork: Cork,
}

#[derive(PartialEq)]
enum Cork {
    /// Nobody would remove it.
    Forbidden,
    Allowed,
    Set,
}

impl Corkable {
    pub(super) fn new(stream: TcpStream) -> Self {
        let cork = Cork::Forbidden;
        Self(Arc::new(Mutex::new(Shared { stream, cork })))
    }

    /// Runs the future that writes to the stream. Whenever it waits or ends, nothing that it wrote is held back.
    pub(super) async fn during<F: Future>(&self, mut serving: Pin<&mut F>) -> F::Output {
        let poll = poll_fn(|cx| {
            self.0.locked().cork = Cork::Allowed;
            let served = serving.as_mut().poll(cx);
            let mut shared = self.0.locked();
            if shared.cork == Cork::Set {
                set_cork(&shared.stream, false);
            }
            shared.cork = Cork::Forbidden;
            served
        });
        poll.await
    }

    /// Lends the stream.
    pub(super) fn with<T>(&self, work: impl FnOnce(Pin<&mut TcpStream>) -> T) -> T {
        work(Pin::new(&mut self.0.locked().stream))
    }

    /// Makes writes wait while the kernel has so many bytes that it has not sent. Only Linux does.
    pub(super) fn limit_unsent(&self, bytes: u32) {
        set_unsent_max(&self.0.locked().stream, bytes);
    }

    /// Announces a write of so many bytes.
    pub(super) fn will_write(&self, bytes: usize) {
        if !CORKED_BYTES.contains(&bytes) {
            return;
        }
        let mut shared = self.0.locked();
        if shared.cork == Cork::Allowed {
            set_cork(&shared.stream, true);
            shared.cork = Cork::Set;
        }
    }
}

#[cfg(target_os = "linux")]
fn set_cork(stream: &TcpStream, is_set: bool) {
    // A broken connection shows in its next read or write.
    let _ = socket2::SockRef::from(stream).set_tcp_cork(is_set);
}

#[cfg(target_os = "linux")]
fn set_unsent_max(stream: &TcpStream, bytes: u32) {
    let _ = socket2::SockRef::from(stream).set_tcp_notsent_lowat(bytes);
}

#[cfg(not(target_os = "linux"))]
fn set_unsent_max(_stream: &TcpStream, _bytes: u32) {}

#[cfg(not(target_os = "linux"))]
fn set_cork(_stream: &TcpStream, _is_set: bool) {}
