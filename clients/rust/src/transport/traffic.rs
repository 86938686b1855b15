//! The signs of life of a connection. Its socket and the bodies of its responses report them.

use std::pin::Pin;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use http_body::{Frame, SizeHint};
use tokio::time::Instant;
use tonic::Status;
use tonic::body::Body;

use super::upload::Upload;

/// The answers to our pings are further apart than this, since a ping follows a second of silence.
const PONG_GAP_MIN: Duration = Duration::from_millis(900);
/// They are also smaller than this, even with TLS.
const PONG_BYTES_MAX: usize = 128;
/// A message that is still arriving after this time shows a slow link.
const MESSAGE_TIME_MAX: Duration = Duration::from_secs(1);
/// A gRPC message begins with a flag, and with its length in four bytes.
const PREFIX_BYTES: u8 = 5;

/// Shared by all sockets and calls of a channel.
pub(super) struct Traffic {
    signs: Mutex<Signs>,
    /// Held during a probe of the link, so that many late calls send only one.
    pub(super) probing: tokio::sync::Mutex<()>,
}

pub(super) struct Signs {
    /// Calls and streams that wait for the server.
    pub(super) calls: usize,
    /// The last sign of any kind.
    pub(super) heard_at: Instant,
    /// Counts the reads and writes that pings do not explain.
    pub(super) moves: u64,
    pub(super) moved_at: Option<Instant>,
    /// When a message or a probe last showed that the link is slow.
    pub(super) slow_at: Option<Instant>,
    pub(super) upload: Upload,
    read_at: Instant,
}

impl Traffic {
    /// All channels to one server share `has_timed_out`.
    pub(super) fn new(has_timed_out: Arc<AtomicBool>) -> Arc<Traffic> {
        let now = Instant::now();
        Arc::new(Traffic {
            signs: Mutex::new(Signs {
                calls: 0,
                heard_at: now,
                moves: 0,
                moved_at: None,
                slow_at: None,
                upload: Upload::new(has_timed_out),
                read_at: now,
            }),
            probing: tokio::sync::Mutex::new(()),
        })
    }

    pub(super) fn signs(&self) -> MutexGuard<'_, Signs> {
        self.signs.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// A socket has connected.
    pub(super) fn connected(&self, now: Instant) {
        let mut signs = self.signs();
        signs.heard_at = now;
        signs.upload.connected();
    }

    /// A socket has received bytes. During an upload, these are the pings of the broker, which come twice a second.
    pub(super) fn read(&self, bytes: usize, now: Instant) {
        let mut signs = self.signs();
        if bytes > PONG_BYTES_MAX || now < signs.read_at + PONG_GAP_MIN {
            signs.moved(now);
        }
        (signs.heard_at, signs.read_at) = (now, now);
        signs.upload.is_greeted = true;
    }

    /// A socket has taken bytes. If it was full, the server has taken earlier ones.
    pub(super) fn wrote(&self, bytes: usize, was_full: bool, now: Instant) {
        let mut signs = self.signs();
        signs.upload.wrote(bytes, now);
        if was_full {
            signs.moved(now);
            signs.heard_at = now;
        }
    }

    pub(super) fn begin_call(self: &Arc<Self>) -> Call {
        self.signs().calls += 1;
        Call(Arc::clone(self))
    }
}

impl Signs {
    fn moved(&mut self, now: Instant) {
        self.moves += 1;
        self.moved_at = Some(now);
    }
}

/// Counts as an open call until it is dropped.
pub(super) struct Call(Arc<Traffic>);

impl Call {
    /// The call stays open until its response has ended.
    pub(super) fn until_end_of(self, body: Body) -> Body {
        Body::new(Incoming {
            body,
            call: Some(self),
            framing: Framing::default(),
            began_at: None,
        })
    }
}

impl Drop for Call {
    fn drop(&mut self) {
        self.0.signs().calls -= 1;
    }
}

struct Incoming {
    body: Body,
    call: Option<Call>,
    framing: Framing,
    /// When the first part of an unfinished message came.
    began_at: Option<Instant>,
}

impl http_body::Body for Incoming {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let this = self.get_mut();
        let frame = ready!(Pin::new(&mut this.body).poll_frame(context));
        let data = frame.as_ref().and_then(|it| it.as_ref().ok()?.data_ref());
        let (Some(data), Some(Call(traffic))) = (data, &this.call) else {
            this.call = None;
            return Poll::Ready(frame);
        };
        let now = Instant::now();
        let mut signs = traffic.signs();
        // hyper puts its ping off whenever a frame is taken, however long ago that frame has arrived.
        signs.heard_at = now;
        signs.upload.answered(now);
        if this.began_at.is_some_and(|at| now > at + MESSAGE_TIME_MAX) {
            signs.slow_at = Some(now);
        }
        if this.framing.ends_message(data) {
            this.began_at = None;
        } else {
            this.began_at.get_or_insert(now);
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

/// Finds the ends of the messages in a body.
#[derive(Default)]
struct Framing {
    /// How much of the present message's prefix has come.
    prefix_bytes: u8,
    /// The bytes that the message still lacks, once its prefix is whole.
    missing: u32,
}

impl Framing {
    /// Takes the next part of the body. Returns whether a message ends within it.
    fn ends_message(&mut self, mut data: &[u8]) -> bool {
        let mut has_ended = false;
        while let [first, rest @ ..] = data {
            if self.prefix_bytes < PREFIX_BYTES {
                // The length shifts the flag out.
                self.missing = (self.missing << 8) | u32::from(*first);
                self.prefix_bytes += 1;
                data = rest;
            } else {
                let taken = data.len().min(self.missing as usize);
                self.missing -= taken as u32;
                data = &data[taken..];
            }
            if self.prefix_bytes == PREFIX_BYTES && self.missing == 0 {
                (self.prefix_bytes, has_ended) = (0, true);
            }
        }
        has_ended
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_answers_to_pings_are_no_moving_bytes() {
        let moves = |bytes, gap_ms| {
            let (traffic, mut now) = (Traffic::new(Arc::default()), Instant::now());
            for _ in 0..10 {
                now += Duration::from_millis(gap_ms);
                traffic.read(bytes, now);
            }
            assert_eq!(traffic.signs().heard_at, now);
            traffic.signs().moves
        };
        assert_eq!(moves(46, 1000), 0);
        assert_eq!(moves(17, 500), 10);
        assert_eq!(moves(1400, 1000), 10);
    }

    #[test]
    fn messages_end_at_the_same_bytes_however_the_body_is_cut() {
        let body = [
            &[1, 0, 0, 1, 0][..],
            &[7; 256],
            &[0; 5],
            &[0, 0, 0, 0, 2, 7],
        ]
        .concat();
        for size in 1..body.len() {
            let mut framing = Framing::default();
            for (index, part) in body.chunks(size).enumerate() {
                let has_end = [260, 265].iter().any(|last| last / size == index);
                assert_eq!(framing.ends_message(part), has_end, "{size}, {index}");
            }
        }
    }
}
