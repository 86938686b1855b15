//! The body of a gRPC request, which takes room as its bytes come.

use std::{
    pin::Pin,
    sync::{Arc, atomic::Ordering::Relaxed},
    task::{Context, Poll, ready},
    time::Duration,
};

use bytes::Bytes;
use futures::{FutureExt as _, future::BoxFuture};
use http_body::{Body, Frame, SizeHint};
use kelda_proto::v1::ErrorReason;
use pin_project_lite::pin_project;
use tokio::time::{Sleep, sleep};
use tonic::Status;

use super::{Arriving, FREE_BYTES, PUBLIC_BYTES_MAX, Received};
use crate::{auth::Rule, foreign_errors::too_large, methods::Method, reply::Reply};

/// A message that has begun must end, or so much more of it must come, within this time. Less would let a client keep its
/// room for next to nothing.
const PROGRESS_BYTES: usize = 1 << 20;
pub(super) const PROGRESS_WAIT: Duration = Duration::from_secs(60);
/// How many of these waits a request gets while a quota or a slow link may hold up its connection.
pub(super) const PROGRESS_WAITS_MAX: usize = 10;
/// Bytes before each gRPC message: a flag and the length.
pub(super) const PREFIX_BYTES: usize = 5;

pin_project! {
    /// Body of a request behind [`LimitReceived`].
    pub struct ReceiveBody<Q> {
        #[pin]
        inner: Q,
        received: Arc<Received>,
        // Bytes that have come and that nobody is known to be done with.
        held: usize,
        // Those of them that came since the last progress.
        came: usize,
        // How long the client may go on to make none, while it is waited for; and the pauses of its connection before.
        patience: Option<(Pin<Box<Sleep>>, usize)>,
        // How many times it has waited since the last progress.
        waits: usize,
        messages: Messages,
        place: Place,
        is_stream: bool,
        // Whether its handler keeps the memory of a large message, as reflection does.
        keeps_buffer: bool,
        // Whether strangers may send it.
        is_public: bool,
        // Whether a body inside `inner` takes the room for it.
        is_counted: bool,
    }
}

impl<Q> ReceiveBody<Q> {
    fn new(inner: Q, received: Arc<Received>) -> Self {
        Self {
            inner,
            received,
            held: 0,
            came: 0,
            patience: None,
            waits: 0,
            messages: Messages::default(),
            place: Place::None,
            is_stream: false,
            keeps_buffer: false,
            is_public: false,
            is_counted: false,
        }
    }

    pub(super) fn of_call(
        inner: Q,
        received: Arc<Received>,
        method: &Method,
        is_translated: bool,
    ) -> Self {
        let is_public = method.rule == Rule::Public;
        Self {
            // A translated request has queued before its translation.
            place: if is_translated || is_public {
                Place::Needless
            } else {
                Place::None
            },
            is_stream: method.client_streaming,
            keeps_buffer: method.probe,
            is_public,
            ..Self::new(inner, received)
        }
    }

    /// Its room.
    pub fn received(&self) -> Arc<Received> {
        Arc::clone(&self.received)
    }
}

impl ReceiveBody<tonic::body::Body> {
    /// The body that `change` makes of this one. Bytes take room as they come, before the change.
    pub fn through(self, change: impl FnOnce(Self) -> tonic::body::Body) -> Self {
        let received = self.received();
        Self {
            is_counted: true,
            ..Self::new(change(self), received)
        }
    }
}

impl<Q: Body<Data = Bytes, Error = Status>> Body for ReceiveBody<Q> {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let this = self.project();
        if *this.is_counted {
            return this.inner.poll_frame(cx);
        }
        if *this.is_stream
            && *this.held != this.messages.begun
            && !(*this.keeps_buffer && *this.held > FREE_BYTES)
        {
            *this.held = this.messages.begun;
            this.received.fit(*this.held)?;
        }
        if this.messages.missing > 0 {
            ready!(this.place.poll(this.received, this.messages.missing, cx));
        }
        let Poll::Ready(frame) = this.inner.poll_frame(cx)? else {
            // Who holds no room may be silent.
            if *this.held <= FREE_BYTES {
                return Poll::Pending;
            }
            let client = this.received.taken.client();
            let pauses = client.connection.pauses.load(Relaxed);
            loop {
                let begin = || (Box::pin(sleep(PROGRESS_WAIT)), pauses);
                let (wait, pauses_before) = this.patience.get_or_insert_with(begin);
                ready!(wait.as_mut().poll(cx));
                *this.waits += 1;
                // Streams that wait for a quota may have filled the connection's window, or others may share a slow link.
                let is_held_up =
                    pauses != *pauses_before || client.link().moved_within(PROGRESS_WAIT);
                if !is_held_up || *this.waits >= PROGRESS_WAITS_MAX {
                    return Poll::Ready(Some(Err(stopped().into_status())));
                }
                *this.patience = None;
            }
        };
        if let Some(data) = frame.as_ref().and_then(Frame::data_ref) {
            *this.held += data.len();
            *this.came += data.len();
            if *this.is_public {
                // tonic limits each message, but reads any number of them.
                if *this.held > PREFIX_BYTES + PUBLIC_BYTES_MAX {
                    let refusal = too_large(Some(*this.held), PUBLIC_BYTES_MAX);
                    return Poll::Ready(Some(Err(refusal.into_status())));
                }
                return Poll::Ready(frame.map(Ok));
            }
            this.messages.see(data);
            let has_ended = this.messages.begun < *this.held;
            if has_ended && matches!(this.place, Place::Passed(_)) {
                *this.place = Place::None;
            }
            if (has_ended && *this.is_stream) || *this.came >= PROGRESS_BYTES {
                (*this.came, *this.waits) = (0, 0);
                *this.patience = None;
            }
            this.received.fit(*this.held)?;
        }
        Poll::Ready(frame.map(Ok))
    }

    fn is_end_stream(&self) -> bool {
        self.inner.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.inner.size_hint()
    }
}

/// Finds where messages end in what comes of a stream.
#[derive(Debug, Default)]
pub(super) struct Messages {
    prefix: [u8; PREFIX_BYTES],
    /// Bytes of the message that has begun, its prefix included.
    pub(super) begun: usize,
    /// Bytes that its prefix has announced and that have not come.
    missing: usize,
}

/// Where the message that has begun is in the queue.
enum Place {
    /// Its length is not known yet.
    None,
    Waiting(BoxFuture<'static, Option<Arriving>>),
    Passed(#[expect(dead_code, reason = "it is only dropped")] Option<Arriving>),
    /// No message of this body queues.
    Needless,
}

impl Place {
    fn poll(&mut self, received: &Arc<Received>, bytes: usize, cx: &mut Context<'_>) -> Poll<()> {
        if matches!(self, Self::None) {
            *self = if received.queue.delays(bytes) {
                let received = Arc::clone(received);
                Self::Waiting(async move { received.queue(bytes).await }.boxed())
            } else {
                Self::Passed(None)
            };
        }
        if let Self::Waiting(waiting) = self {
            *self = Self::Passed(ready!(waiting.poll_unpin(cx)));
        }
        Poll::Ready(())
    }
}

/// What a client is told that has stopped in the middle of a request.
fn stopped() -> Reply {
    let message = "less than 1 MiB of the request came within a minute: send smaller requests, or fewer at once";
    Reply::new(ErrorReason::DeadlineExceeded, message)
}

impl Messages {
    /// Sees what comes next.
    pub(super) fn see(&mut self, mut data: &[u8]) {
        while !data.is_empty() {
            let in_prefix = self.begun < PREFIX_BYTES;
            let wanted = if in_prefix {
                PREFIX_BYTES - self.begun
            } else {
                self.missing
            };
            let (seen, rest) = data.split_at(wanted.min(data.len()));
            data = rest;
            if in_prefix {
                self.prefix[self.begun..][..seen.len()].copy_from_slice(seen);
                let [_flag, length @ ..] = self.prefix;
                self.missing = u32::from_be_bytes(length) as usize;
            } else {
                self.missing -= seen.len();
            }
            self.begun += seen.len();
            if self.begun >= PREFIX_BYTES && self.missing == 0 {
                self.begun = 0;
            }
        }
    }
}
