//! A connection to another node that ends with the key that opened it.

use std::{
    io,
    pin::Pin,
    task::{Context, Poll},
};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio_util::sync::WaitForCancellationFutureOwned;

use super::{LoadedKey, PlainGuard};

trait Stream: AsyncRead + AsyncWrite + Send {}

impl<S: AsyncRead + AsyncWrite + Send> Stream for S {}

/// See the module. HTTP/2 always waits to read, so a read that fails closes the connection.
pub struct KeyedStream {
    stream: Pin<Box<dyn Stream>>,
    retired: Option<Pin<Box<WaitForCancellationFutureOwned>>>,
    _plain: Option<PlainGuard>,
}

impl KeyedStream {
    /// `plain` lives as long as the connection.
    pub fn new(
        stream: impl AsyncRead + AsyncWrite + Send + 'static,
        key: Option<LoadedKey>,
        plain: Option<PlainGuard>,
    ) -> Self {
        Self {
            stream: Box::pin(stream),
            retired: key.map(|key| Box::pin(key.retired.cancelled_owned())),
            _plain: plain,
        }
    }
}

impl AsyncRead for KeyedStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if let Some(retired) = &mut self.retired
            && retired.as_mut().poll(cx).is_ready()
        {
            return Poll::Ready(Err(io::Error::other("the cluster key was retired")));
        }
        self.stream.as_mut().poll_read(cx, buffer)
    }
}

impl AsyncWrite for KeyedStream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.stream.as_mut().poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.stream.as_mut().poll_write_vectored(cx, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.stream.as_mut().poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.stream.as_mut().poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;
    use kelda_tls::{Mode, peer::Key};
    use tokio::io::{AsyncReadExt as _, duplex};

    use super::*;
    use crate::Keys;

    #[test]
    fn a_connection_lasts_as_long_as_its_key_is_accepted() {
        let (old, new) = (Key([1; 32]), Key([2; 32]));
        let keys = Keys::new(&[old], Mode::Required);
        let (here, _there) = duplex(1);
        let mut stream = KeyedStream::new(here, keys.primary(), None);
        keys.replace(&[new, old]);
        assert!(stream.read_u8().now_or_never().is_none());
        keys.replace(&[new]);
        assert!(matches!(stream.read_u8().now_or_never(), Some(Err(_))));
    }
}
