//! A segment: consecutive batches of one partition, in blocks that a reader can fetch and verify one by one.
//!
//! ```text
//! block ... | index entry ... | block count (4) | checksum of index and count (4) | "KELDASG1"
//! ```

use std::ops::Range;

use bytes::{Buf as _, BufMut as _, Bytes};
use kelda_proto::{batch::crc32c, v1::StoredBatch};
use prost::Message as _;
use serde::{Deserialize, Serialize};

use crate::Damage;

/// Its last byte is the version.
const MAGIC: &[u8; 8] = b"KELDASG1";
/// A block ends with the batch that takes it to this size.
const BLOCK_BYTES: usize = 256 << 10;
const ENTRY_BYTES: usize = 24;
const FOOTER_BYTES: usize = 16;

/// Describes a segment. Its name and size say the same, so a listing can stand in for the manifest of a killed run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Segment {
    pub(crate) start_offset: i64,
    pub(crate) end_offset: i64,
    /// The [`fingerprint`] of its last batch.
    pub(crate) last_batch: u32,
    /// Of the index, which has the checksums of the blocks.
    pub(crate) crc32c: u32,
    pub(crate) bytes: u64,
}

/// The parts of `range` that none of these ascending segments has.
pub(crate) fn holes(range: &Range<i64>, segments: &[Segment]) -> Vec<Range<i64>> {
    let starts = [range.start]
        .into_iter()
        .chain(segments.iter().map(|it| it.end_offset));
    let ends = segments.iter().map(|it| it.start_offset).chain([range.end]);
    let between = starts.zip(ends).map(|(start, end)| start..end);
    between.filter(|it| !it.is_empty()).collect()
}

/// The offset after the last record.
pub(crate) fn end_offset(stored: &StoredBatch) -> i64 {
    let count = stored.batch.as_ref().map_or(0, |it| it.record_count);
    stored.base_offset.saturating_add(count.into())
}

/// Whether it has records, and they are the bytes that its producer sent.
pub(crate) fn is_sound(stored: &StoredBatch) -> bool {
    let batch = stored.batch.as_ref();
    batch.is_some_and(|it| it.record_count > 0 && crc32c(&it.records) == it.crc32c)
}

/// Tells a batch from another that got the same offsets after a recovery.
pub(crate) fn fingerprint(stored: &StoredBatch) -> u32 {
    let mut fields = Vec::new();
    fields.put_i64(stored.base_offset);
    fields.put_i64(end_offset(stored));
    fields.put_i64(stored.append_time_ms);
    fields.put_u32(stored.batch.as_ref().map_or(0, |it| it.crc32c));
    crc32c(&fields)
}

/// Encodes one batch or more, each of which begins where the one before it ends.
pub(crate) fn encode(batches: &[StoredBatch]) -> (Segment, Bytes) {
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
            append_time_ms_max = append_time_ms_max.max(batch.append_time_ms);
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
    bytes.put_slice(MAGIC);
    let segment = Segment {
        start_offset: batches[0].base_offset,
        end_offset: end_offset(last),
        last_batch: fingerprint(last),
        crc32c: checksum,
        bytes: bytes.len() as u64,
    };
    (segment, bytes.into())
}

/// The batches, which share the memory of `bytes`, if every byte is as `segment` says.
pub(crate) fn decode(segment: &Segment, mut bytes: Bytes) -> Result<Vec<StoredBatch>, Damage> {
    ensure(bytes.len() as u64 == segment.bytes, Damage::Size)?;
    let mut index = split_index(segment, &mut bytes)?;
    let (mut batches, mut next) = (Vec::new(), segment.start_offset);
    while index.len() >= ENTRY_BYTES {
        let (base_offset, _append_time_ms_max) = (index.get_i64(), index.get_i64());
        let size = index.get_u32() as usize;
        ensure(
            base_offset == next && size <= bytes.len(),
            Damage::Malformed,
        )?;
        let mut block = bytes.split_to(size);
        ensure(crc32c(&block) == index.get_u32(), Damage::Checksum)?;
        while !block.is_empty() {
            let batch = StoredBatch::decode_length_delimited(&mut block);
            let batch = batch.map_err(|_| Damage::Malformed)?;
            ensure(batch.base_offset == next, Damage::Malformed)?;
            ensure(is_sound(&batch), Damage::Checksum)?;
            next = end_offset(&batch);
            batches.push(batch);
        }
    }
    ensure(
        bytes.is_empty() && next == segment.end_offset,
        Damage::Malformed,
    )?;
    Ok(batches)
}

/// Leaves only the blocks in `bytes`, and returns the verified index with its count.
fn split_index(segment: &Segment, bytes: &mut Bytes) -> Result<Bytes, Damage> {
    let footer_at = bytes.len().checked_sub(FOOTER_BYTES).ok_or(Damage::Size)?;
    let mut footer = bytes.slice(footer_at..);
    let index_bytes = (footer.get_u32() as usize).saturating_mul(ENTRY_BYTES);
    let checksum = footer.get_u32();
    ensure(
        footer == MAGIC[..] && index_bytes <= footer_at,
        Damage::Malformed,
    )?;
    let index = bytes
        .split_off(footer_at - index_bytes)
        .split_to(index_bytes + 4);
    ensure(
        checksum == segment.crc32c && checksum == crc32c(&index),
        Damage::Checksum,
    )?;
    Ok(index)
}

fn ensure(holds: bool, otherwise: Damage) -> Result<(), Damage> {
    if holds { Ok(()) } else { Err(otherwise) }
}
