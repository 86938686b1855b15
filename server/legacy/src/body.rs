//! The body of a call, translated message by message.
//!
//! It reads only when it is read, and holds at most one message. So flow control and cancellation pass through it.

use std::{
    mem,
    pin::Pin,
    task::{Context, Poll, ready},
};

use bytes::{Buf as _, Bytes, BytesMut};
use http::HeaderMap;
use http_body::Frame;
use kelda_proto::limits::REQUEST_BYTES_MAX;
use tonic::{Status, body::Body};

use crate::call::{Call, Translate};

/// Bytes before each message: a flag and the length.
const PREFIX_BYTES: usize = 5;

/// The side of a call that a body belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Side {
    Requests,
    Responses,
}

/// See the module.
pub(crate) struct Translated {
    inner: Body,
    call: Call,
    side: Side,
    translate: Translate,
    /// The part of the last frame that is not in `begun`.
    rest: Bytes,
    /// The next message with its prefix, as far as it has come.
    begun: BytesMut,
}

impl Translated {
    pub(crate) fn new(inner: Body, call: Call, side: Side, translate: Translate) -> Self {
        Self {
            inner,
            call,
            side,
            translate,
            rest: Bytes::new(),
            begun: BytesMut::new(),
        }
    }

    /// The length that the next message announces, after its prefix has come.
    fn length(&self) -> Option<usize> {
        Some(self.begun.get(1..PREFIX_BYTES)?.get_u32() as usize)
    }

    /// Whether the service refuses the next message by its prefix: it is compressed, or too large.
    fn is_refused(&self) -> bool {
        let refuses = |length| self.begun[0] != 0 || length > REQUEST_BYTES_MAX;
        self.side == Side::Requests && self.length().is_some_and(refuses)
    }

    /// Ends the body with the start of a message that will not be translated. The service says what is wrong with it.
    fn give_up(&mut self) -> Option<Frame<Bytes>> {
        let begun = mem::take(&mut self.begun).freeze();
        self.end();
        (!begun.is_empty()).then(|| Frame::data(begun))
    }

    fn end(&mut self) {
        (self.inner, self.rest, self.begun) = Default::default();
    }

    /// Ends the body with an error.
    fn fail(&mut self, status: Status) -> Result<Frame<Bytes>, Status> {
        self.end();
        if self.side == Side::Requests {
            return Err(status);
        }
        let mut trailers = HeaderMap::new();
        status.add_header(&mut trailers)?;
        Ok(Frame::trailers(trailers))
    }

    /// Translates the message in `begun`.
    fn translated(&mut self) -> Result<Option<Frame<Bytes>>, Status> {
        let message = mem::take(&mut self.begun).freeze().split_off(PREFIX_BYTES);
        let translated = (self.translate)(&mut self.call, &message)?;
        drop(message);
        Ok(translated.map(|message| {
            let length = u32::try_from(message.len()).expect("messages have limits");
            Frame::data([&[0][..], &length.to_be_bytes(), &message].concat().into())
        }))
    }
}

impl http_body::Body for Translated {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let this = &mut *self;
        loop {
            if this.is_refused() {
                return Poll::Ready(this.give_up().map(Ok));
            }
            let missing = PREFIX_BYTES + this.length().unwrap_or(0) - this.begun.len();
            if missing == 0 {
                match this.translated() {
                    Ok(Some(frame)) => return Poll::Ready(Some(Ok(frame))),
                    Ok(None) => continue,
                    Err(status) => return Poll::Ready(Some(this.fail(status))),
                }
            }
            if this.rest.is_empty() {
                match ready!(Pin::new(&mut this.inner).poll_frame(cx)?).map(Frame::into_data) {
                    Some(Ok(data)) => this.rest = data,
                    Some(Err(mut frame)) if this.side == Side::Responses => {
                        if let Some(trailers) = frame.trailers_mut() {
                            this.call.status(trailers);
                        }
                        return Poll::Ready(Some(Ok(frame)));
                    }
                    Some(Err(_)) | None => return Poll::Ready(this.give_up().map(Ok)),
                }
            }
            this.begun.reserve(missing);
            let came = this.rest.split_to(missing.min(this.rest.len()));
            this.begun.extend_from_slice(&came);
        }
    }

    fn is_end_stream(&self) -> bool {
        self.rest.is_empty() && self.begun.is_empty() && self.inner.is_end_stream()
    }
}
