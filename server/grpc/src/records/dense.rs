//! Packs the matches of a filter, or the records between holes, into batches of consecutive offsets.

use kelda_broker::{PageRecord, RECORD_OVERHEAD_MAX};
use kelda_proto::{
    batch::{crc32c, framed_len},
    v1::{Compression, RecordBatch, StoredBatch},
};
use prost::encoding::{WireType, encode_key, encode_varint};

/// The field `RecordSet.records`.
const RECORDS_FIELD: u32 = 1;
/// A batch takes no further record at these sizes, so that no reader finds it too large.
const RUN_RECORDS_MAX: i32 = 8192;
const RUN_BYTES_MAX: usize = 1 << 20;

/// One uncompressed batch for each run of consecutive records that were appended at the same time.
#[derive(Default)]
pub(super) struct Runs {
    closed: Vec<StoredBatch>,
    bytes_max: usize,
    /// Of the open run.
    base_offset: i64,
    append_time_ms: i64,
    record_count: i32,
    records: Vec<u8>,
}

impl Runs {
    /// Most bytes that the batches take in a message.
    pub(super) fn bytes_max(&self) -> usize {
        self.bytes_max
    }

    /// Most bytes that a record would add.
    pub(super) fn len_max(&self, record: PageRecord<'_>) -> usize {
        match self.continues_with(record) {
            true => framed_len(record.encoded.len()),
            false => record.encoded.len() + RECORD_OVERHEAD_MAX,
        }
    }

    pub(super) fn push(&mut self, record: PageRecord<'_>) {
        self.bytes_max += self.len_max(record);
        if !self.continues_with(record) {
            self.close();
            (self.base_offset, self.append_time_ms) = (record.offset, record.append_time_ms);
        }
        encode_key(RECORDS_FIELD, WireType::LengthDelimited, &mut self.records);
        encode_varint(record.encoded.len() as u64, &mut self.records);
        self.records.extend_from_slice(record.encoded);
        self.record_count += 1;
    }

    /// Returns the batches, and begins anew.
    pub(super) fn take(&mut self) -> Vec<StoredBatch> {
        self.close();
        std::mem::take(self).closed
    }

    fn continues_with(&self, record: PageRecord<'_>) -> bool {
        (1..RUN_RECORDS_MAX).contains(&self.record_count)
            && record.offset == self.base_offset + i64::from(self.record_count)
            && record.append_time_ms == self.append_time_ms
            && self.records.len() + framed_len(record.encoded.len()) <= RUN_BYTES_MAX
    }

    fn close(&mut self) {
        if self.record_count == 0 {
            return;
        }
        self.closed.push(StoredBatch {
            base_offset: self.base_offset,
            append_time_ms: self.append_time_ms,
            batch: Some(RecordBatch {
                compression: Compression::None.into(),
                record_count: std::mem::take(&mut self.record_count),
                crc32c: crc32c(&self.records),
                // A copy has no spare capacity, and the next run reuses the buffer.
                records: self.records.clone().into(),
            }),
            ..StoredBatch::default()
        });
        self.records.clear();
    }
}
