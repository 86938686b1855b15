//! Writes the fields of one message into a frame.

use bytes::Bytes;

use super::STRING_BYTES_MAX;
use super::primitives::put_varint;
use crate::frame::{FRAME_BYTES_MAX, PREFIX_BYTES};
use crate::{Cause, Error, Frame};

/// Shorter fields are copied, so that many small partitions do not become many small writes.
const SHARED_BYTES_MIN: usize = 4096;

pub(crate) struct Writer {
    buffer: Vec<u8>,
    /// Fields that are not copied, each with its position in `buffer`.
    shared: Vec<(usize, Bytes)>,
    /// The first failure. Keeping it here spares each field a branch.
    error: Option<Error>,
    pub(crate) version: i16,
    pub(crate) flexible: bool,
    /// The field that is being written, for errors.
    pub(crate) field: &'static str,
}

impl Writer {
    pub(crate) fn new(version: i16) -> Self {
        let mut buffer = Vec::with_capacity(256);
        buffer.resize(PREFIX_BYTES, 0);
        Self {
            buffer,
            shared: Vec::new(),
            error: None,
            version,
            flexible: false,
            field: "",
        }
    }

    pub(super) fn put(&mut self, bytes: &[u8]) {
        self.buffer.extend_from_slice(bytes);
    }

    /// Writes the length of bytes or an array. One that overflows also makes the frame too large, which `finish` refuses.
    pub(super) fn length(&mut self, length: Option<usize>) {
        if self.flexible {
            put_varint(&mut self.buffer, length.map_or(0, |it| it as u64 + 1));
        } else {
            self.put(&length.map_or(-1, |it| it as i32).to_be_bytes());
        }
    }

    pub(super) fn string(&mut self, text: Option<&str>) {
        let length = text.map(str::len);
        if length > Some(STRING_BYTES_MAX) {
            let (field, limit) = (self.field, STRING_BYTES_MAX);
            let cause = Cause::TooLong { limit };
            self.error.get_or_insert(Error::Field { field, cause });
            return;
        }
        if self.flexible {
            self.length(length);
        } else {
            self.put(&length.map_or(-1, |it| it as i16).to_be_bytes());
        }
        self.put(text.unwrap_or_default().as_bytes());
    }

    pub(super) fn bytes(&mut self, bytes: Option<&Bytes>) {
        self.length(bytes.map(Bytes::len));
        match bytes {
            Some(bytes) if bytes.len() < SHARED_BYTES_MIN => self.put(bytes),
            Some(bytes) => self.shared.push((self.buffer.len(), bytes.clone())),
            None => {}
        }
    }

    pub(crate) fn no_tags(&mut self) {
        if self.flexible {
            self.buffer.push(0);
        }
    }

    pub(crate) fn finish(mut self) -> Result<Frame, Error> {
        if let Some(error) = self.error {
            return Err(error);
        }
        let shared: usize = self.shared.iter().map(|(_, bytes)| bytes.len()).sum();
        let (size, limit) = (self.buffer.len() - PREFIX_BYTES + shared, FRAME_BYTES_MAX);
        if size > limit {
            return Err(Error::FrameTooLarge { size, limit });
        }
        self.buffer[..PREFIX_BYTES].copy_from_slice(&(size as u32).to_be_bytes());
        let mut rest = Bytes::from(self.buffer);
        let (mut frame, mut start) = (Frame::default(), 0);
        for (position, bytes) in self.shared {
            frame.push(rest.split_to(position - start));
            frame.push(bytes);
            start = position;
        }
        frame.push(rest);
        Ok(frame)
    }
}
