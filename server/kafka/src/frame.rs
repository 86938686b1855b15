//! Frames: four bytes of size, and a message.

use std::collections::VecDeque;
use std::io::IoSlice;

use bytes::{Buf, Bytes, BytesMut};

use crate::Error;

pub(crate) const PREFIX_BYTES: usize = 4;
pub(crate) const FRAME_BYTES_MAX: usize = i32::MAX as usize;

/// How many bytes follow the prefix of a frame.
///
/// # Errors
/// If they are more than `limit`. The error names another protocol if the prefix looks like its greeting.
pub fn frame_size(prefix: [u8; PREFIX_BYTES], limit: usize) -> Result<usize, Error> {
    let size = u32::from_be_bytes(prefix) as usize;
    let limit = limit.min(FRAME_BYTES_MAX);
    match &prefix {
        _ if size <= limit => Ok(size),
        // An alert or a handshake, and the major version.
        [0x15 | 0x16, 3, ..] => Err(Error::UnexpectedTls),
        b"PRI " | b"GET " | b"PUT " | b"POST" | b"HEAD" | b"HTTP" => Err(Error::UnexpectedHttp),
        _ => Err(Error::FrameTooLarge { size, limit }),
    }
}

/// Removes the first frame from `received` if it is complete, and returns it without its prefix. Reserves no memory.
///
/// # Errors
/// Those of [`frame_size`], as soon as the prefix has arrived.
pub fn take_frame(received: &mut BytesMut, limit: usize) -> Result<Option<Bytes>, Error> {
    let Some((prefix, rest)) = received.split_first_chunk() else {
        return Ok(None);
    };
    let size = frame_size(*prefix, limit)?;
    if rest.len() < size {
        return Ok(None);
    }
    received.advance(PREFIX_BYTES);
    Ok(Some(received.split_to(size).freeze()))
}

/// An encoded frame with its prefix, for a vectored write. Large fields stay in their own buffers.
#[derive(Clone, Debug, Default)]
pub struct Frame {
    /// None is empty.
    chunks: VecDeque<Bytes>,
    remaining: usize,
}

impl Frame {
    /// A frame without a header, as SASL uses after version 0 of its handshake. The token must be below 2 GiB.
    pub fn bare(token: Bytes) -> Self {
        let mut frame = Self::default();
        frame.push(Bytes::copy_from_slice(&(token.len() as u32).to_be_bytes()));
        frame.push(token);
        frame
    }

    pub(crate) fn push(&mut self, chunk: Bytes) {
        if !chunk.is_empty() {
            self.remaining += chunk.len();
            self.chunks.push_back(chunk);
        }
    }

    /// Copies the frame into one buffer.
    pub fn into_bytes(mut self) -> Bytes {
        self.copy_to_bytes(self.remaining)
    }
}

impl Buf for Frame {
    fn remaining(&self) -> usize {
        self.remaining
    }

    fn chunk(&self) -> &[u8] {
        self.chunks.front().map_or(&[], |chunk| chunk)
    }

    fn chunks_vectored<'a>(&'a self, slices: &mut [IoSlice<'a>]) -> usize {
        for (slice, chunk) in slices.iter_mut().zip(&self.chunks) {
            *slice = IoSlice::new(chunk);
        }
        slices.len().min(self.chunks.len())
    }

    fn advance(&mut self, mut count: usize) {
        assert!(count <= self.remaining, "advanced beyond the frame");
        self.remaining -= count;
        while let Some(chunk) = self.chunks.front_mut() {
            if count < chunk.len() {
                chunk.advance(count);
                return;
            }
            count -= chunk.len();
            self.chunks.pop_front();
        }
    }
}
