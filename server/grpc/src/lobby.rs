//! Connections that come before the node serves. A node may wait for its cluster for any time, and must not be restarted for
//! that: so `GET /health/live` is answered here. All other connections stay unread until a server takes them: the
//! real one, or that of `server/starting.rs`, which refuses their calls.

use std::{
    collections::VecDeque,
    convert::Infallible,
    future::poll_fn,
    net::SocketAddr,
    sync::{Arc, Mutex},
    task::{Context, Poll},
    time::Duration,
};

use kelda_types::lock::Locked as _;
use tokio::{
    io::ReadBuf,
    net::{TcpListener, TcpStream},
    time::sleep,
};

/// A further connection closes the oldest, whose client has most likely given up.
const WAITING_MAX: usize = 256;
/// Pause after a connection could not be accepted.
pub(super) const ACCEPT_AGAIN: Duration = Duration::from_millis(100);
const PROBE: &[u8] = b"GET /health/live HTTP/1.";
const PROBE_BYTES_MAX: usize = 4096;
const LIVE: &[u8] = b"HTTP/1.1 200 OK\r\ncontent-type: application/json\r\ncontent-length: 17\r\nconnection: close\r\n\r\n\
    {\"status\":\"live\"}";

/// See the module. Clones share their connections.
#[derive(Clone, Debug, Default)]
pub(super) struct Lobby(Arc<Mutex<VecDeque<Waiting>>>);

#[derive(Debug)]
struct Waiting {
    stream: TcpStream,
    address: SocketAddr,
    has_asked: bool,
}

impl Lobby {
    /// Accepts connections and answers probes until it is dropped.
    pub(super) async fn run(self, listener: TcpListener) -> Infallible {
        loop {
            let accepted = poll_fn(|cx| {
                self.0.locked().retain_mut(|it| it.stays(cx));
                listener.poll_accept(cx)
            });
            let Ok((stream, address)) = accepted.await else {
                sleep(ACCEPT_AGAIN).await;
                continue;
            };
            let mut waiting = self.0.locked();
            if waiting.len() == WAITING_MAX {
                waiting.pop_front();
            }
            waiting.push_back(Waiting {
                stream,
                address,
                has_asked: false,
            });
        }
    }

    /// Takes the connection that has waited longest.
    pub(super) fn take(&self) -> Option<(TcpStream, SocketAddr)> {
        let first = self.0.locked().pop_front()?;
        Some((first.stream, first.address))
    }
}

impl Waiting {
    /// Answers a probe, which comes in one piece. Says whether the connection is left for the server.
    fn stays(&mut self, cx: &mut Context<'_>) -> bool {
        if self.has_asked {
            return true;
        }
        let mut request = [0; PROBE_BYTES_MAX];
        match self.stream.poll_peek(cx, &mut ReadBuf::new(&mut request)) {
            Poll::Pending => true,
            Poll::Ready(Ok(0) | Err(_)) => false,
            Poll::Ready(Ok(_)) if request.starts_with(PROBE) => {
                // Unread bytes would reset the connection. If this fails, the next probe tries again.
                let read = self.stream.try_read(&mut request);
                let _ = read.and_then(|_| self.stream.try_write(LIVE));
                false
            }
            Poll::Ready(Ok(_)) => {
                self.has_asked = true;
                true
            }
        }
    }
}
