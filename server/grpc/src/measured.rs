//! Measures a single request before it is decoded. Decoded, it can take sixty times its bytes, and a long time.

use std::{
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
};

use bytes::Bytes;
use futures::{FutureExt as _, future::BoxFuture};
use http::Request;
use http_body::Frame;
use kelda_admission::{ReceiveBody, Received, undecodable};
use kelda_connect::Gathered;
use kelda_proto::shape::{Shape, Stopped};
use tonic::{Status, body::Body};

use super::{
    framing::{PREFIX_BYTES, Single, length},
    methods::Incoming,
};

/// So many fields are read on a thread that serves connections.
pub(super) const INLINE_FIELDS_MAX: usize = 32 << 10;
/// A request is decoded on such a thread. The largest valid request, which restores a topic with all partitions, has fewer.
const FIELDS_MAX: usize = 1 << 20;
/// A smaller request cannot need room.
const UNMEASURED_BYTES_MAX: usize = 160;

/// The body of a call with a single request, which comes only after it has the room for its decoded form.
pub(super) struct Measured {
    body: Single<ReceiveBody<Body>>,
    room: Arc<Received>,
    /// `None` once the rest of the body passes as it comes.
    shape: Option<Shape>,
    bytes_max: usize,
    /// The request with its prefix, as far as it has come.
    begun: Gathered,
    measuring: Option<BoxFuture<'static, Result<Bytes, Status>>>,
}

/// The request with such a body, for a service that takes at most `bytes_max`.
pub(super) fn measured(request: Incoming, shape: Shape, bytes_max: usize) -> Request<Measured> {
    request.map(|body| Measured::new(body, shape, bytes_max))
}

/// Runs work on a large request on the blocking pool, once its client has a turn.
pub(super) async fn offload<T: Send + 'static>(
    room: Arc<Received>,
    work: impl FnOnce() -> Result<T, Status> + Send + 'static,
) -> Result<T, Status> {
    let turn = room.turn().await;
    kelda_connect::offload(usize::MAX, move || {
        // They count until the work is done, also if nobody waits for that any more.
        let _taken = (turn, room);
        work()
    })
    .await
}

/// The refusal of a request that cannot be measured.
pub(super) fn refusal(stopped: Stopped) -> Status {
    undecodable(&stopped.to_string()).into_status()
}

impl Measured {
    pub(super) fn new(body: ReceiveBody<Body>, shape: Shape, bytes_max: usize) -> Self {
        Self {
            room: body.received(),
            body: Single::new(body),
            shape: Some(shape),
            bytes_max,
            begun: Gathered::default(),
            measuring: None,
        }
    }

    /// Ends the collection of the request, and returns what has come.
    fn finish(&mut self) -> Bytes {
        self.shape = None;
        self.begun.take()
    }

    /// Takes the next bytes, and returns those that pass unmeasured.
    fn collect(&mut self, shape: Shape, data: Bytes) -> Option<Bytes> {
        if self.begun.is_empty() && length(&data).is_some_and(|it| it <= UNMEASURED_BYTES_MAX) {
            self.shape = None;
            return Some(data);
        }
        let announced = length(self.begun.front()).map_or(0, |it| PREFIX_BYTES + it);
        self.begun.extend(&data, announced);
        let length = length(self.begun.front())?;
        // tonic refuses these by their prefix.
        if length > self.bytes_max || self.begun.front()[0] != 0 {
            return Some(self.finish());
        }
        if self.begun.len() >= PREFIX_BYTES + length {
            let measuring = measure(Arc::clone(&self.room), shape, self.finish());
            self.measuring = Some(measuring.boxed());
        }
        None
    }
}

async fn measure(room: Arc<Received>, shape: Shape, framed: Bytes) -> Result<Bytes, Status> {
    let encoded = framed.slice(PREFIX_BYTES..);
    let size = match shape.measure(&encoded, INLINE_FIELDS_MAX) {
        Err(Stopped::TooManyFields) => {
            let whole = move || shape.measure(&encoded, FIELDS_MAX).map_err(refusal);
            offload(Arc::clone(&room), whole).await?
        }
        measured => measured.map_err(refusal)?,
    };
    room.fit_decoded(size.bytes)?;
    Ok(framed)
}

impl http_body::Body for Measured {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        loop {
            if let Some(measuring) = &mut self.measuring {
                let measured = ready!(measuring.poll_unpin(cx));
                self.measuring = None;
                return Poll::Ready(Some(measured.map(Frame::data)));
            }
            let frame = ready!(Pin::new(&mut self.body).poll_frame(cx)?);
            let Some(shape) = self.shape else {
                return Poll::Ready(frame.map(Ok));
            };
            let Some(data) = frame.and_then(|it| it.into_data().ok()) else {
                // tonic says that the request is cut off.
                let begun = Some(self.finish()).filter(|it| !it.is_empty());
                return Poll::Ready(begun.map(|it| Ok(Frame::data(it))));
            };
            if let Some(data) = self.collect(shape, data) {
                return Poll::Ready(Some(Ok(Frame::data(data))));
            }
        }
    }
}
