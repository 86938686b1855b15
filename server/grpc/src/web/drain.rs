//! Discards the rest of a request that was refused unread. Otherwise its connection would be closed or its stream reset,
//! and a client that is still sending would report that instead of the refusal.

use std::{
    mem,
    pin::Pin,
    task::{Context, Poll, ready},
    time::Duration,
};

use bytes::Bytes;
use http::{Request, Version, header};
use http_body::{Body as _, Frame, SizeHint};
use http_body_util::BodyExt as _;
use kelda_connect::malformed;
use tokio::{runtime::Handle, time::timeout};
use tonic::{Status, body::Body};

/// Beyond either, that happens after all.
const DISCARDED_BYTES_MAX: usize = 64 << 20;
const DISCARD_TIMEOUT: Duration = Duration::from_secs(10);

struct Drained {
    body: Body,
    /// Whether more of it may be on its way.
    is_coming: bool,
    is_http2: bool,
}

/// The request, with a body that is read to its end also if it is dropped, and that fails if it is cut short.
pub(crate) fn drained(request: Request<Body>) -> Request<Body> {
    // Such a client sends nothing until the body is asked for.
    let is_coming = !request.headers().contains_key(header::EXPECT);
    let is_http2 = request.version() == Version::HTTP_2;
    request.map(|body| {
        Body::new(Drained {
            body,
            is_coming,
            is_http2,
        })
    })
}

impl http_body::Body for Drained {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        self.is_coming = true;
        let frame = ready!(Pin::new(&mut self.body).poll_frame(cx));
        self.is_coming = matches!(frame, Some(Ok(_)));
        // hyper shows a reset with NO_ERROR as the end of the body, and half a record would be stored.
        if frame.is_none() && self.is_http2 && !self.body.is_end_stream() {
            return Poll::Ready(Some(Err(malformed("the request was reset"))));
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

impl Drop for Drained {
    fn drop(&mut self) {
        if self.is_coming
            && !self.body.is_end_stream()
            && let Ok(runtime) = Handle::try_current()
        {
            // The request stays open meanwhile, so the limits of connections and their streams bound these tasks.
            runtime.spawn(timeout(DISCARD_TIMEOUT, discard(mem::take(&mut self.body))));
        }
    }
}

async fn discard(mut body: Body) {
    let mut discarded = 0;
    while discarded < DISCARDED_BYTES_MAX
        && let Some(Ok(frame)) = body.frame().await
    {
        discarded += frame.data_ref().map_or(0, Bytes::len);
    }
}
