//! rustls reads 4 KiB at a time, which makes 17 system calls of a batch of 64 KiB. This makes it two.

use std::{
    io,
    pin::{Pin, pin},
    task::{Context, Poll, ready},
};

use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, ReadBuf};

const BUFFER_BYTES: usize = 64 << 10;

/// A buffered reader that has its buffer only while bytes are waiting, so that idle connections take no memory.
#[derive(Debug)]
pub struct ReadAhead<S> {
    inner: S,
    buffer: Vec<u8>,
    position: usize,
    /// The last read got all that it asked for.
    expects_more: bool,
}

impl<S> ReadAhead<S> {
    /// Wraps a socket.
    pub fn new(inner: S) -> Self {
        Self {
            inner,
            buffer: Vec::new(),
            position: 0,
            expects_more: false,
        }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for ReadAhead<S> {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        out: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        if this.buffer.is_empty() {
            if !this.expects_more {
                ready!(Pin::new(&mut this.inner).poll_read(cx, out))?;
                this.expects_more = out.remaining() == 0;
                return Poll::Ready(Ok(()));
            }
            let mut buffer = Vec::with_capacity(BUFFER_BYTES);
            let read = ready!(pin!(this.inner.read_buf(&mut buffer)).poll(cx))?;
            this.expects_more = read == BUFFER_BYTES;
            (this.buffer, this.position) = (buffer, 0);
        }
        let end = this.buffer.len().min(this.position + out.remaining());
        out.put_slice(&this.buffer[this.position..end]);
        this.position = end;
        if end == this.buffer.len() {
            this.buffer = Vec::new();
        }
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for ReadAhead<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.inner).poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.inner).poll_write_vectored(cx, slices)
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

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn bytes_come_in_order_and_leave_no_buffer_behind() {
        for length in [0, 1, 4096, 4097, 4096 + BUFFER_BYTES, 5 * BUFFER_BYTES] {
            let sent: Vec<u8> = (0..251).cycle().take(length).collect();
            let mut reader = ReadAhead::new(&sent[..]);
            let (mut received, mut piece) = (Vec::new(), [0; 4096]);
            while let read @ 1.. = reader.read(&mut piece).await.unwrap() {
                received.extend_from_slice(&piece[..read]);
            }
            assert_eq!(received, sent);
            assert_eq!(reader.buffer.capacity(), 0);
        }
    }
}
