//! Record batches of format 2, which clients have written since Kafka 0.11.

mod compression;
mod error;
mod header;
mod lz4;
mod records;
#[cfg(test)]
mod tests;
mod writer;

pub use compression::Compression;
pub use error::Error;
#[cfg(any(test, feature = "testing"))]
pub use header::reseal;
pub use header::{BatchHeader, HEADER_BYTES, NO_TIMESTAMP, Producer};
pub use records::{Header, Headers, Record, Records};
pub use writer::BatchWriter;

/// Bounds the work and the memory of reading one batch.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// Most records.
    pub records: usize,
    /// Most bytes of all records, after decompression.
    pub bytes: usize,
    /// Most headers of one record.
    pub headers: usize,
}

/// A batch with a valid checksum, whose records have not been read yet.
#[derive(Clone, Copy, Debug)]
pub struct Batch<'a> {
    pub header: BatchHeader,
    /// The bytes after the header.
    pub payload: &'a [u8],
}

impl<'a> Batch<'a> {
    /// Reads the first batch of `input`, and advances `input` to the next.
    ///
    /// # Errors
    /// If the format, the checksum or the header is wrong. [`Error::Truncated`] is normal at the end of a fetch from
    /// Kafka, which cuts the last batch at the limit of bytes.
    pub fn read(input: &mut &'a [u8]) -> Result<Self, Error> {
        let (batch, rest) = header::split_batch(input)?;
        let header = BatchHeader::read(batch)?;
        *input = rest;
        Ok(Self {
            header,
            payload: &batch[HEADER_BYTES..],
        })
    }

    /// Reads the bytes that a produce request has for one partition.
    ///
    /// # Errors
    /// Those of [`Batch::read`], and [`Error::NotProducible`].
    pub fn read_produced(mut input: &'a [u8]) -> Result<Self, Error> {
        if input.is_empty() {
            return Err(Error::NotProducible("a partition without a batch"));
        }
        let batch = Self::read(&mut input)?;
        let header = &batch.header;
        let refused = if !input.is_empty() {
            "more than one batch for a partition"
        } else if header.is_control {
            "a control batch"
        } else if header.record_count == 0 {
            "an empty batch"
        } else if i64::from(header.last_offset_delta) + 1 != header.record_count as i64 {
            "a batch whose offsets do not match its record count"
        } else if header.producer.id >= 0 && header.producer.base_sequence < 0 {
            "a producer id with a negative sequence"
        } else {
            return Ok(batch);
        };
        Err(Error::NotProducible(refused))
    }

    /// Opens the records. They borrow from the input, or from `scratch` if they were compressed; reuse it for many batches.
    ///
    /// # Errors
    /// [`Error::TooManyRecords`], [`Error::TooLarge`], [`Error::Decompression`].
    pub fn records(&self, limits: Limits, scratch: &'a mut Vec<u8>) -> Result<Records<'a>, Error> {
        let (count, limit) = (self.header.record_count, limits.records);
        if count > limit {
            return Err(Error::TooManyRecords { count, limit });
        }
        // A batch that compaction has emptied may still name its codec.
        let compression = if self.payload.is_empty() {
            Compression::None
        } else {
            self.header.compression
        };
        let content = compression.decompress(self.payload, limits.bytes, scratch)?;
        Ok(Records::new(self.header, content, limits.headers))
    }
}
