//! Packs surviving records into carries.

use bytes::{Bytes, BytesMut};
use kelda_proto::{
    batch,
    internal::v1::{SparseBatch, partition_command::Carry},
    limits::{BATCH_BYTES_MAX, BATCH_RECORDS_MAX},
    v1::Compression,
};
use kelda_types::Offset;
use prost::{
    Message as _,
    encoding::{WireType, encode_key, encode_varint},
};

use super::Record;

/// The number of `RecordSet.records`.
const RECORDS_FIELD: u32 = 1;

#[derive(Debug, Default)]
pub(super) struct Packer {
    bytes_max: usize,
    /// The carry that is being filled.
    carry: Carry,
    sparse: SparseBatch,
    records: BytesMut,
    last_time_ms: i64,
    /// Finished carries, each with its part.
    pub(super) packed: Vec<(Carry, Bytes)>,
}

impl Packer {
    pub(super) fn new(start: Offset, bytes_max: usize) -> Self {
        let mut packer = Self {
            // The last record may exceed it.
            bytes_max: bytes_max.min(BATCH_BYTES_MAX / 2),
            ..Self::default()
        };
        packer.begin_at(start.into());
        packer
    }

    /// Discards the carry that is being filled.
    pub(super) fn begin_at(&mut self, offset: i64) {
        self.carry = Carry {
            start_offset: offset,
            end_offset: offset,
            ..Carry::default()
        };
        (self.sparse, self.last_time_ms) = (SparseBatch::default(), 0);
        self.records.clear();
    }

    pub(super) fn push(&mut self, record: Record<'_>, is_new_tombstone: bool) {
        let offset = i64::from(record.offset);
        let hole = offset.abs_diff(self.carry.end_offset);
        let delta_ms = record.append_time_ms.wrapping_sub(self.last_time_ms);
        self.sparse.holes.push(hole);
        self.sparse.append_time_deltas_ms.push(delta_ms);
        (self.carry.end_offset, self.last_time_ms) = (offset + 1, record.append_time_ms);
        self.carry.record_count += 1;
        let timestamp_ms = batch::timestamp_of(record.encoded).unwrap_or(record.append_time_ms);
        self.carry.max_timestamp_ms = self.carry.max_timestamp_ms.max(timestamp_ms);
        self.carry.append_time_ms = self.carry.append_time_ms.max(record.append_time_ms);
        self.carry.has_new_tombstones |= is_new_tombstone;
        // Decoding and encoding it would lose the fields that this version does not know.
        encode_key(RECORDS_FIELD, WireType::LengthDelimited, &mut self.records);
        encode_varint(record.encoded.len() as u64, &mut self.records);
        self.records.extend_from_slice(record.encoded);
        if self.records.len() >= self.bytes_max || self.sparse.holes.len() == BATCH_RECORDS_MAX {
            self.flush();
        }
    }

    pub(super) fn drop_tombstone(&mut self, offset: Offset) {
        self.carry.tombstone_horizon = i64::from(offset) + 1;
    }

    /// Carries the offsets from the last survivor up to `end` as lost.
    pub(super) fn push_lost(&mut self, end: Offset) {
        self.flush();
        (self.carry.end_offset, self.carry.lost) = (end.into(), true);
        self.finish(Bytes::new());
    }

    pub(super) fn flush(&mut self) {
        if let count @ 1.. = self.sparse.holes.len() {
            let records = self.records.split().freeze();
            let batch = batch::pack_encoded(&records, count, Compression::Lz4);
            self.sparse.batch = Some(batch.expect("`push` limits the number of records"));
            self.finish(self.sparse.encode_to_vec().into());
        }
    }

    fn finish(&mut self, part: Bytes) {
        self.packed.push((self.carry, part));
        self.begin_at(self.carry.end_offset);
    }
}
