//! A response body with a guard: what a layer keeps until the last frame has passed.
//!
//! It passes every frame on at once. So three layers have bodies of their own: `answer` cuts data into pieces and holds the
//! end back, `deadline` ends a stream early, and `receive` refuses the rest of a request that finds no room.

use std::{
    pin::Pin,
    task::{Context, Poll, ready},
};

use http::HeaderMap;
use http_body::{Body, Frame, SizeHint};
use pin_project_lite::pin_project;

/// See the module. It is dropped when the body ends, also if the body itself is kept for longer.
pub trait Guard {
    /// Runs what makes the next frame.
    fn run<T>(&mut self, make: impl FnOnce() -> T) -> T {
        make()
    }

    /// Sees the trailers, and may change them.
    fn trailers(&mut self, _trailers: &mut HeaderMap) {}

    /// The body failed, or ended without trailers.
    fn cut(&mut self) {}
}

pin_project! {
    /// See the module.
    pub struct GuardedBody<B, G> {
        #[pin]
        inner: B,
        guard: Option<G>,
    }
}

impl<B, G> GuardedBody<B, G> {
    pub(super) fn new(inner: B, guard: Option<G>) -> Self {
        Self { inner, guard }
    }
}

impl<B: Default, G> Default for GuardedBody<B, G> {
    fn default() -> Self {
        Self::new(B::default(), None)
    }
}

impl<B: Body, G: Guard> Body for GuardedBody<B, G> {
    type Data = B::Data;
    type Error = B::Error;

    fn poll_frame(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<B::Data>, B::Error>>> {
        let this = self.project();
        let Some(guard) = this.guard.as_mut() else {
            return this.inner.poll_frame(cx);
        };
        let mut frame = ready!(guard.run(|| this.inner.poll_frame(cx)));
        let is_data = matches!(&frame, Some(Ok(frame)) if frame.is_data());
        match &mut frame {
            Some(Ok(frame)) => frame
                .trailers_mut()
                .into_iter()
                .for_each(|it| guard.trailers(it)),
            Some(Err(_)) | None => guard.cut(),
        }
        if !is_data {
            *this.guard = None;
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.inner.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.inner.size_hint()
    }
}
