//! The segments of a tiered partition. A reader fetches the index, and then runs of blocks.

use std::ops::Range;

use bytes::{Buf as _, Bytes};
use kelda_proto::{
    batch::{sparse::is_sparse, unpack},
    internal::v1::TierObject,
    limits::DECOMPRESSED_BYTES_MAX,
    v1::StoredBatch,
};

use crate::{
    Damage, ensure,
    names::Name,
    segment::{self, ENTRY_BYTES, FOOTER_BYTES},
};

/// The verified index of a segment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Index {
    blocks: Vec<Block>,
}

/// The smallest part of a segment that a reader can verify.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Block {
    pub offsets: Range<u64>,
    /// Its place in the object.
    pub bytes: Range<u64>,
    pub append_time_ms_max: i64,
    crc32c: u32,
}

/// Refuses batches that a reader would refuse, since the segment will be their only copy.
///
/// The caller adds the generation and the partition's running totals to the description.
pub fn encode(batches: &[StoredBatch]) -> Result<(TierObject, Bytes), Damage> {
    let (first, last) = batches.first().zip(batches.last()).ok_or(Damage::Size)?;
    ensure(batches.iter().all(segment::is_sound), Damage::Checksum)?;
    ensure(
        first.base_offset >= 0
            && !batches.iter().any(is_sparse)
            && batches.is_sorted_by(|one, next| segment::end_offset(one) == next.base_offset),
        Damage::Malformed,
    )?;
    let (encoded, bytes) = segment::encode(batches, None);
    let block_count = bytes.slice(bytes.len() - FOOTER_BYTES..).get_u32() as usize;
    let object = TierObject {
        start_offset: encoded.start_offset as u64,
        end_offset: encoded.end_offset as u64,
        crc32c: encoded.crc32c,
        bytes: encoded.bytes,
        index_bytes: (block_count * ENTRY_BYTES + FOOTER_BYTES) as u32,
        first_append_time_ms: first.append_time_ms,
        append_time_ms: last.append_time_ms,
        ..TierObject::default()
    };
    Ok((object, bytes))
}

/// The batches of a whole segment, if every byte is as `object` says.
pub fn decode(object: &TierObject, mut bytes: Bytes) -> Result<Vec<StoredBatch>, Damage> {
    ensure(bytes.len() as u64 == object.bytes, Damage::Size)?;
    let index = Index::decode(object, bytes.split_off(index_range(object).start as usize))?;
    let mut batches = Vec::new();
    for block in index.blocks() {
        batches.extend(block.decode(0, &bytes)?);
    }
    Ok(batches)
}

/// Verifies a segment by its name alone, and describes it as if it were the first of its partition.
pub(crate) fn describe(name: &Name, bytes: Bytes) -> Result<TierObject, Damage> {
    let footer_at = bytes.len().checked_sub(FOOTER_BYTES).ok_or(Damage::Size)?;
    let block_count = u64::from(bytes.slice(footer_at..).get_u32());
    let index_bytes = block_count * ENTRY_BYTES as u64 + FOOTER_BYTES as u64;
    let mut object = TierObject {
        start_offset: name.start_offset,
        end_offset: name.end_offset,
        generation: name.generation,
        crc32c: name.crc32c,
        bytes: bytes.len() as u64,
        index_bytes: u32::try_from(index_bytes).map_err(|_| Damage::Malformed)?,
        ..TierObject::default()
    };
    let batches = decode(&object, bytes)?;
    object.first_append_time_ms = batches.first().map_or(0, |it| it.append_time_ms);
    for stored in batches {
        let batch = stored.batch.unwrap_or_default();
        // A batch that cannot be unpacked must not cost the others.
        let records = unpack(&batch, DECOMPRESSED_BYTES_MAX).unwrap_or_default();
        let times = records.iter().map(|it| it.timestamp_ms);
        let times = times.map(|it| it.unwrap_or(stored.append_time_ms));
        object.max_timestamp_ms = times.fold(object.max_timestamp_ms, i64::max);
        object.append_time_ms = stored.append_time_ms;
        object.end_bytes += batch.records.len() as u64;
    }
    object.own_timestamp_ms = Some(object.max_timestamp_ms);
    Ok(object)
}

/// Where the index and the footer are.
pub fn index_range(object: &TierObject) -> Range<u64> {
    object.bytes.saturating_sub(u64::from(object.index_bytes))..object.bytes
}

impl Index {
    /// Verifies the bytes of [`index_range`].
    pub fn decode(object: &TierObject, mut bytes: Bytes) -> Result<Self, Damage> {
        ensure(bytes.len() == object.index_bytes as usize, Damage::Size)?;
        let mut entries = segment::split_index(object.crc32c, None, &mut bytes)?;
        let mut blocks = Vec::<Block>::with_capacity(entries.len() / ENTRY_BYTES);
        let mut position = 0;
        while entries.len() >= ENTRY_BYTES {
            let (start_offset, append_time_ms_max) = (entries.get_u64(), entries.get_i64());
            let end = position + u64::from(entries.get_u32());
            if let Some(previous) = blocks.last_mut() {
                previous.offsets.end = start_offset;
            }
            blocks.push(Block {
                offsets: start_offset..object.end_offset,
                bytes: position..end,
                append_time_ms_max,
                crc32c: entries.get_u32(),
            });
            position = end;
        }
        ensure(
            bytes.is_empty()
                && position == index_range(object).start
                && blocks.first().map(|it| it.offsets.start) == Some(object.start_offset)
                && blocks.iter().all(|it| !it.offsets.is_empty()),
            Damage::Malformed,
        )?;
        Ok(Self { blocks })
    }

    /// There is at least one, and each begins where the one before it ends.
    pub fn blocks(&self) -> &[Block] {
        &self.blocks
    }

    /// The number of the block that has `offset`.
    pub fn block_of(&self, offset: u64) -> Option<usize> {
        let at = self.blocks.partition_point(|it| it.offsets.end <= offset);
        self.blocks.get(at)?.offsets.contains(&offset).then_some(at)
    }
}

impl Block {
    /// Verifies the block within `run`, which has the object's bytes from `run_start` on. The batches share that memory.
    pub fn decode(&self, run_start: u64, run: &Bytes) -> Result<Vec<StoredBatch>, Damage> {
        let start = self
            .bytes
            .start
            .checked_sub(run_start)
            .ok_or(Damage::Size)?;
        let end = self.bytes.end - run_start;
        ensure(end <= run.len() as u64, Damage::Size)?;
        let (block, mut next) = (
            run.slice(start as usize..end as usize),
            self.offsets.start as i64,
        );
        let batches = segment::decode_block(block, self.crc32c, None, &mut next)?;
        ensure(
            u64::try_from(next) == Ok(self.offsets.end),
            Damage::Malformed,
        )?;
        Ok(batches)
    }
}
