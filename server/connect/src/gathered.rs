//! Collects the bytes of a request in about as much memory as has come.
//!
//! A budget counts what has come. But a buffer of the announced size is resident as a whole if the allocator has used it before,
//! and a buffer that doubles leaves blocks of all sizes behind. So a large request begins in small pieces of one size.

use std::mem;

use bytes::{Bytes, BytesMut};

const PIECE_BYTES: usize = 64 << 10;
/// A request of at most this size gets one buffer at once, which spares ordinary batches a copy.
const WHOLE_BYTES_MAX: usize = 2 << 20;

/// See the module.
#[derive(Debug, Default)]
pub struct Gathered {
    /// The full pieces before `last`.
    pieces: Vec<BytesMut>,
    last: BytesMut,
    len: usize,
}

impl Gathered {
    /// Bytes that have come.
    pub fn len(&self) -> usize {
        self.len
    }

    /// Whether none have.
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Its memory.
    pub fn capacity(&self) -> usize {
        self.pieces.iter().map(BytesMut::capacity).sum::<usize>() + self.last.capacity()
    }

    /// The first bytes: all of them, or at least 64 KiB.
    pub fn front(&self) -> &[u8] {
        self.pieces.first().unwrap_or(&self.last)
    }

    /// Appends bytes to a request that will have `announced` in all; 0 if that is not known.
    pub fn extend(&mut self, mut data: &[u8], announced: usize) {
        self.len += data.len();
        if (self.len..=WHOLE_BYTES_MAX.max(2 * self.len)).contains(&announced) {
            self.join(announced);
            self.last.extend_from_slice(data);
            return;
        }
        while !data.is_empty() {
            if self.last.len() >= PIECE_BYTES {
                let next = BytesMut::with_capacity(PIECE_BYTES);
                self.pieces.push(mem::replace(&mut self.last, next));
            }
            let (fitting, rest) = data.split_at(data.len().min(PIECE_BYTES - self.last.len()));
            self.last.extend_from_slice(fitting);
            data = rest;
        }
    }

    /// Takes all bytes out, and keeps no memory.
    pub fn take(&mut self) -> Bytes {
        self.join(self.len);
        mem::take(self).last.freeze()
    }

    fn join(&mut self, capacity: usize) {
        if self.pieces.is_empty() {
            self.last.reserve(capacity - self.last.len());
            return;
        }
        let last = mem::replace(&mut self.last, BytesMut::with_capacity(capacity));
        for piece in self.pieces.drain(..).chain([last]) {
            self.last.extend_from_slice(&piece);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn memory_grows_with_what_has_come_and_not_with_what_is_announced() {
        let bytes = Vec::from_iter(0..=250).repeat(20_000);
        for announced in [0, bytes.len(), usize::MAX] {
            let mut gathered = Gathered::default();
            for data in bytes.chunks(50_001) {
                gathered.extend(data, announced);
                assert!(gathered.capacity() <= 2 * gathered.len() + PIECE_BYTES);
                assert!(bytes.starts_with(gathered.front()));
            }
            assert!(gathered.take() == bytes);
            assert_eq!(gathered.capacity(), 0);
        }
    }
}
