//! A segment: consecutive batches of one partition, in blocks that a reader can fetch and verify one by one.
//!
//! ```text
//! block ... | index entry ... | block count (4) | checksum of index and count (4) | "KELDASG1" or "KELDASG2"
//! ```

use std::ops::Range;

use bytes::{Buf as _, BufMut as _, Bytes};
use kelda_proto::{
    batch::{
        crc32c,
        sparse::{self, is_sparse},
    },
    v1::StoredBatch,
};
use prost::Message as _;
use serde::{Deserialize, Serialize};

use crate::{Damage, ensure};

/// A block ends with the batch that takes it to this size.
const BLOCK_BYTES: usize = 256 << 10;
pub(crate) const ENTRY_BYTES: usize = 24;
pub(crate) const FOOTER_BYTES: usize = 16;

/// Describes a segment of a backup. Its name and size say the same, so a listing can stand in for the manifest of a killed run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Segment {
    pub start_offset: i64,
    pub end_offset: i64,
    /// The [`fingerprint`] of its last batch.
    pub last_batch: u32,
    /// Of the index, which has the checksums of the blocks.
    pub crc32c: u32,
    pub bytes: u64,
    /// Its batches are all sparse, or none is.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sparse: Option<Sparse>,
}

/// Describes a segment of compacted records.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Sparse {
    pub records: i64,
    /// That of the partition when they were read.
    pub tombstone_horizon: i64,
}

impl Segment {
    /// How many records it has within `offsets`. If they cut a sparse segment, it may have fewer.
    pub fn records_in(&self, offsets: &Range<i64>) -> i64 {
        let span = self.end_offset.min(offsets.end) - self.start_offset.max(offsets.start);
        self.sparse.map_or(span, |it| it.records.min(span)).max(0)
    }
}

/// Its last byte is the version.
fn magic(sparse: Option<Sparse>) -> &'static [u8] {
    match sparse {
        None => b"KELDASG1",
        Some(_) => b"KELDASG2",
    }
}

/// The highest append time of its records.
pub fn append_time_ms(stored: &StoredBatch) -> i64 {
    let times = sparse::places(stored)
        .take(stored.holes.len())
        .map(|it| it.1);
    times.max().unwrap_or(stored.append_time_ms)
}

fn sparse_records(batches: &[StoredBatch]) -> i64 {
    batches.iter().map(|it| it.holes.len() as i64).sum()
}

/// The parts of `range` that none of these ascending segments has.
pub fn holes(range: &Range<i64>, segments: &[Segment]) -> Vec<Range<i64>> {
    let starts = [range.start]
        .into_iter()
        .chain(segments.iter().map(|it| it.end_offset));
    let ends = segments.iter().map(|it| it.start_offset).chain([range.end]);
    let between = starts.zip(ends).map(|(start, end)| start..end);
    between.filter(|it| !it.is_empty()).collect()
}

/// The offset after the last record.
pub fn end_offset(stored: &StoredBatch) -> i64 {
    sparse::end_offset(stored).unwrap_or(stored.base_offset)
}

/// Whether it has records, and they are the bytes that its producer sent.
pub fn is_sound(stored: &StoredBatch) -> bool {
    let batch = sparse::end_offset(stored).and(stored.batch.as_ref());
    batch.is_some_and(|it| it.record_count > 0 && crc32c(&it.records) == it.crc32c)
}

/// Tells a batch from another that got the same offsets after a recovery.
pub fn fingerprint(stored: &StoredBatch) -> u32 {
    let mut fields = Vec::new();
    fields.put_i64(stored.base_offset);
    fields.put_i64(end_offset(stored));
    fields.put_i64(stored.append_time_ms);
    fields.put_u32(stored.batch.as_ref().map_or(0, |it| it.crc32c));
    for (offset, time_ms) in sparse::places(stored).take(stored.holes.len()) {
        fields.put_i64(offset);
        fields.put_i64(time_ms);
    }
    crc32c(&fields)
}

/// Encodes one batch or more, each of which begins where the one before it ends. Sparse ones come with their horizon.
pub fn encode(batches: &[StoredBatch], tombstone_horizon: Option<i64>) -> (Segment, Bytes) {
    let last = batches.last().expect("a segment has a batch");
    let size: usize = batches.iter().map(|it| it.encoded_len() + 4).sum();
    let mut bytes =
        Vec::with_capacity(size + (size / BLOCK_BYTES + 1) * ENTRY_BYTES + FOOTER_BYTES);
    let mut index = Vec::new();
    let mut rest = batches.iter().peekable();
    while let Some(first) = rest.peek() {
        index.put_i64(first.base_offset);
        let (start, mut append_time_ms_max) = (bytes.len(), i64::MIN);
        while let Some(batch) = rest.next_if(|_| bytes.len() - start < BLOCK_BYTES) {
            append_time_ms_max = append_time_ms_max.max(append_time_ms(batch));
            let encoded = batch.encode_length_delimited(&mut bytes);
            encoded.expect("a vector grows");
        }
        index.put_i64(append_time_ms_max);
        index.put_u32((bytes.len() - start) as u32);
        index.put_u32(crc32c(&bytes[start..]));
    }
    index.put_u32((index.len() / ENTRY_BYTES) as u32);
    let checksum = crc32c(&index);
    bytes.put_slice(&index);
    bytes.put_u32(checksum);
    let sparse = tombstone_horizon.map(|tombstone_horizon| Sparse {
        records: sparse_records(batches),
        tombstone_horizon,
    });
    bytes.put_slice(magic(sparse));
    let segment = Segment {
        start_offset: batches[0].base_offset,
        end_offset: end_offset(last),
        last_batch: fingerprint(last),
        crc32c: checksum,
        bytes: bytes.len() as u64,
        sparse,
    };
    (segment, bytes.into())
}

/// The batches, which share the memory of `bytes`, if every byte is as `segment` says.
pub fn decode(segment: &Segment, mut bytes: Bytes) -> Result<Vec<StoredBatch>, Damage> {
    ensure(bytes.len() as u64 == segment.bytes, Damage::Size)?;
    let mut index = split_index(segment.crc32c, segment.sparse, &mut bytes)?;
    let (mut batches, mut next) = (Vec::new(), segment.start_offset);
    while index.len() >= ENTRY_BYTES {
        let (base_offset, _append_time_ms_max) = (index.get_i64(), index.get_i64());
        let size = index.get_u32() as usize;
        ensure(
            base_offset == next && size <= bytes.len(),
            Damage::Malformed,
        )?;
        let (block, checksum) = (bytes.split_to(size), index.get_u32());
        batches.extend(decode_block(block, checksum, segment.sparse, &mut next)?);
    }
    ensure(
        bytes.is_empty()
            && next == segment.end_offset
            && segment
                .sparse
                .is_none_or(|it| it.records == sparse_records(&batches)),
        Damage::Malformed,
    )?;
    Ok(batches)
}

/// Verifies a block that must begin at the offset `next`, and moves that to its end.
pub(crate) fn decode_block(
    mut block: Bytes,
    checksum: u32,
    sparse: Option<Sparse>,
    next: &mut i64,
) -> Result<Vec<StoredBatch>, Damage> {
    ensure(crc32c(&block) == checksum, Damage::Checksum)?;
    let mut batches = Vec::new();
    while !block.is_empty() {
        let batch = StoredBatch::decode_length_delimited(&mut block);
        let batch = batch.map_err(|_| Damage::Malformed)?;
        let is_alike = is_sparse(&batch) == sparse.is_some();
        ensure(batch.base_offset == *next && is_alike, Damage::Malformed)?;
        ensure(is_sound(&batch), Damage::Checksum)?;
        *next = end_offset(&batch);
        batches.push(batch);
    }
    Ok(batches)
}

/// Leaves only the blocks in `bytes`, and returns the verified index with its count.
pub(crate) fn split_index(
    expected: u32,
    sparse: Option<Sparse>,
    bytes: &mut Bytes,
) -> Result<Bytes, Damage> {
    let footer_at = bytes.len().checked_sub(FOOTER_BYTES).ok_or(Damage::Size)?;
    let mut footer = bytes.slice(footer_at..);
    let index_bytes = (footer.get_u32() as usize).saturating_mul(ENTRY_BYTES);
    let checksum = footer.get_u32();
    ensure(
        footer == magic(sparse) && index_bytes <= footer_at,
        Damage::Malformed,
    )?;
    let index = bytes
        .split_off(footer_at - index_bytes)
        .split_to(index_bytes + 4);
    ensure(
        checksum == expected && checksum == crc32c(&index),
        Damage::Checksum,
    )?;
    Ok(index)
}
