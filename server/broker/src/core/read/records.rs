//! Stored records as the broker yields them. Each front end encodes them for its own protocol.
//!
//! Every record names its offset, so that a front end need not assume that offsets are consecutive.

use kelda_proto::{
    batch::{self, Records, Rules},
    internal::v1::ScannedRecord,
    limits::RECORD_BYTES_MAX,
    v1::{Compression, LogRecord},
};
use prost::encoding::encoded_len_varint;

use super::scan;
use crate::{ReadBatch, calls::sparse::Places};

/// Most bytes that a front end may add to the records of one message.
pub const MESSAGE_OVERHEAD_MAX: usize = 128;

/// Most bytes that a front end may add to one encoded record. Scans count with it, also for other nodes.
///
/// The worst case is a match of a filter that begins a batch of its own.
pub const RECORD_OVERHEAD_MAX: usize = {
    const TAG: usize = 1;
    // The record, the set of records, the batch, and the batch with its position. Around one record, none is twice its limit.
    let lengths = 4 * (TAG + encoded_len_varint(2 * RECORD_BYTES_MAX as u64 - 1));
    let offset_and_time = 2 * (TAG + encoded_len_varint(u64::MAX));
    let count = TAG + encoded_len_varint(scan::RECORDS_MAX);
    let (compression, checksum) = (TAG + 1, TAG + size_of::<u32>());
    lengths + offset_and_time + count + compression + checksum
};

/// A record of a page, of a batch that is being unpacked, or of a scan.
#[derive(Clone, Copy, Debug)]
pub struct PageRecord<'a> {
    /// Offset.
    pub offset: i64,
    /// An encoded `LogRecord`, whose structure is checked.
    pub encoded: &'a [u8],
    /// When it was appended.
    pub append_time_ms: i64,
    /// Whether the producer gave it a timestamp.
    pub has_timestamp: bool,
}

/// The records of a stored batch, which is decompressed while they are read.
pub struct BatchRecords<'a> {
    records: Records<'a>,
    places: Places<'a>,
}

impl PageRecord<'_> {
    /// A copy, with the append time if it has no timestamp.
    pub fn decode(self) -> LogRecord {
        let decoded: Result<LogRecord, _> = prost::Message::decode(self.encoded);
        // It passed `Records`, which lets through only what can be decoded.
        let mut record = decoded.unwrap_or_default();
        record.timestamp_ms.get_or_insert(self.append_time_ms);
        record
    }
}

impl<'a> From<&'a ScannedRecord> for PageRecord<'a> {
    fn from(record: &'a ScannedRecord) -> Self {
        Self {
            offset: record.offset,
            encoded: &record.encoded,
            append_time_ms: record.append_time_ms,
            has_timestamp: record.has_timestamp,
        }
    }
}

impl ReadBatch {
    /// Its records from an offset on; all of them if it begins later. `None` if the batch cannot be decoded.
    pub fn records_from(&self, offset: i64) -> Option<BatchRecords<'_>> {
        let compression = Compression::try_from(self.compression).ok()?;
        let mut records = Records::new(compression, &self.records, &Rules::default()).ok()?;
        let mut places = self.places();
        records
            .pass_over(usize::try_from(places.skip_to(offset)).ok()?)
            .ok()?;
        Some(BatchRecords { records, places })
    }
}

impl BatchRecords<'_> {
    /// The next record. It borrows the buffer of the decompression, so this is no iterator.
    ///
    /// # Errors
    /// If the stored bytes are damaged.
    #[inline]
    pub fn next_record(&mut self) -> Result<Option<PageRecord<'_>>, batch::Error> {
        let Some((encoded, timestamp_ms)) = self.records.next_record()? else {
            return Ok(None);
        };
        let (offset, append_time_ms) = self.places.advance();
        Ok(Some(PageRecord {
            offset,
            encoded,
            append_time_ms,
            has_timestamp: timestamp_ms.is_some(),
        }))
    }
}
