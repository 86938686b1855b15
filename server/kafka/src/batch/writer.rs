//! Writes a batch. Without compression, each key and value is copied once.

use super::{
    BatchHeader, Compression, Error, HEADER_BYTES, Header, NO_TIMESTAMP, Producer, Record,
};
use crate::wire::primitives::{put_signed, signed_size};

/// Half of the format's limit, so that the length still fits if compression enlarges the records.
const BATCH_BYTES_MAX: usize = 1 << 30;

/// Appends one batch to a buffer, which may already hold others.
#[derive(Debug)]
pub struct BatchWriter {
    output: Vec<u8>,
    start: usize,
    header: BatchHeader,
}

impl BatchWriter {
    /// Begins a batch that covers the offsets from `base_offset` on.
    pub fn new(mut output: Vec<u8>, base_offset: i64, producer: Producer) -> Self {
        let start = output.len();
        output.resize(start + HEADER_BYTES, 0);
        let header = BatchHeader {
            base_offset,
            partition_leader_epoch: -1,
            compression: Compression::None,
            is_log_append_time: false,
            is_transactional: false,
            is_control: false,
            last_offset_delta: -1,
            base_timestamp: NO_TIMESTAMP,
            max_timestamp: NO_TIMESTAMP,
            producer,
            record_count: 0,
        };
        Self {
            output,
            start,
            header,
        }
    }

    /// Bytes of this batch so far, before compression.
    #[inline]
    pub fn size(&self) -> usize {
        self.output.len() - self.start
    }

    /// Adds a record. Offsets must rise, and may leave holes.
    ///
    /// # Errors
    /// [`Error::Offset`], or [`Error::TooLarge`] beyond 1 GiB. Both leave the batch as it was.
    pub fn push<'h>(
        &mut self,
        record: &Record<'_, impl Iterator<Item = Header<'h>> + Clone>,
    ) -> Result<(), Error> {
        self.push_within(record, BATCH_BYTES_MAX)
    }

    /// Like [`BatchWriter::push`], but fails with [`Error::TooLarge`] if [`BatchWriter::size`] would exceed `limit`.
    pub fn push_within<'h>(
        &mut self,
        record: &Record<'_, impl Iterator<Item = Header<'h>> + Clone>,
        limit: usize,
    ) -> Result<(), Error> {
        let offset_delta = self.delta(record.offset)?;
        if offset_delta == self.header.last_offset_delta {
            return Err(Error::Offset(record.offset));
        }
        let base_timestamp = match self.header.record_count {
            0 => record.timestamp,
            _ => self.header.base_timestamp,
        };
        let timestamp_delta = record.timestamp.wrapping_sub(base_timestamp);

        // The record begins with its size as a varint, for which no room can be left.
        let mut size = 1 + signed_size(timestamp_delta) + signed_size(offset_delta.into());
        let mut header_count = 0;
        for header in record.headers.clone() {
            size += bytes_size(Some(header.key.as_bytes())) + bytes_size(header.value);
            header_count += 1;
        }
        size += bytes_size(record.key) + bytes_size(record.value) + signed_size(header_count);
        let (total, limit) = (signed_size(size as i64) + size, limit.min(BATCH_BYTES_MAX));
        if self.size() + total > limit {
            return Err(Error::TooLarge { limit });
        }

        let output = &mut self.output;
        output.reserve(total);
        put_signed(output, size as i64);
        // The format defines no attributes of a record.
        output.push(0);
        put_signed(output, timestamp_delta);
        put_signed(output, offset_delta.into());
        put_bytes(output, record.key);
        put_bytes(output, record.value);
        put_signed(output, header_count);
        for header in record.headers.clone() {
            put_bytes(output, Some(header.key.as_bytes()));
            put_bytes(output, header.value);
        }
        self.header.base_timestamp = base_timestamp;
        self.header.max_timestamp = self.header.max_timestamp.max(record.timestamp);
        self.header.last_offset_delta = offset_delta;
        self.header.record_count += 1;
        Ok(())
    }

    /// Lets the batch cover a hole up to and including `last_offset`, so that a reader continues after it.
    ///
    /// # Errors
    /// [`Error::Offset`].
    pub fn extend_to(&mut self, last_offset: i64) -> Result<(), Error> {
        self.header.last_offset_delta = self.delta(last_offset)?;
        Ok(())
    }

    /// Completes the batch, and returns the buffer. A batch that covers no offset is left out.
    pub fn finish(mut self, compression: Compression) -> Vec<u8> {
        if self.header.last_offset_delta < 0 {
            self.output.truncate(self.start);
            return self.output;
        }
        let payload = self.start + HEADER_BYTES;
        if self.header.record_count > 0
            && let Some(compressed) = compression.compress(&self.output[payload..])
        {
            self.output.truncate(payload);
            self.output.extend_from_slice(&compressed);
            self.header.compression = compression;
        }
        self.header.write(&mut self.output[self.start..]);
        self.output
    }

    #[inline]
    fn delta(&self, offset: i64) -> Result<i32, Error> {
        offset
            .checked_sub(self.header.base_offset)
            .and_then(|delta| i32::try_from(delta).ok())
            .filter(|delta| *delta >= self.header.last_offset_delta)
            .ok_or(Error::Offset(offset))
    }
}

#[inline]
fn bytes_size(bytes: Option<&[u8]>) -> usize {
    bytes.map_or(1, |bytes| signed_size(bytes.len() as i64) + bytes.len())
}

#[inline]
fn put_bytes(output: &mut Vec<u8>, bytes: Option<&[u8]>) {
    put_signed(output, bytes.map_or(-1, |bytes| bytes.len() as i64));
    output.extend_from_slice(bytes.unwrap_or_default());
}
