//! Stored batches whose offsets may have holes: where their records are, and how to cut and join them.

use std::{iter::repeat, mem, ops::Range};

use bytes::BytesMut;
use prost::encoding::{WireType, encode_key, encode_varint};

use super::{Error, check_stored, pack_encoded, reading_rules, wire};
use crate::{
    limits::{BATCH_RECORDS_MAX, DECOMPRESSED_BYTES_MAX},
    v1::{Compression, StoredBatch},
};

/// A new batch ends with the record that takes it to this size. A read by key unpacks a whole one.
const PACKED_BYTES: usize = 64 << 10;

/// Whether it has a hole, which may be empty, before each record.
pub fn is_sparse(stored: &StoredBatch) -> bool {
    !stored.holes.is_empty()
}

/// The offset after the last record of any batch. `None` if its lists do not fit its records, or the offset overflows.
pub fn end_offset(stored: &StoredBatch) -> Option<i64> {
    let count = usize::try_from(stored.batch.as_ref()?.record_count).ok()?;
    let lengths = [stored.holes.len(), stored.append_time_deltas_ms.len()];
    let mut steps = stored.holes.iter().copied().chain([count as u64]);
    let end = steps.try_fold(stored.base_offset, i64::checked_add_unsigned);
    end.filter(|_| lengths == [0; 2] || lengths == [count; 2])
}

/// The offset and the append time of each record of a batch that has an [`end_offset`].
pub fn places(stored: &StoredBatch) -> impl Iterator<Item = (i64, i64)> {
    let count = stored.batch.as_ref().map_or(0, |it| it.record_count);
    let steps = stored.holes.iter().zip(&stored.append_time_deltas_ms);
    let steps = steps.chain(repeat((&0, &0))).zip(0..count);
    let (mut next, mut time_ms) = (stored.base_offset, stored.append_time_ms);
    steps.map(move |((hole, delta_ms), _)| {
        let offset = next.wrapping_add_unsigned(*hole);
        (next, time_ms) = (offset.wrapping_add(1), time_ms.wrapping_add(*delta_ms));
        (offset, time_ms)
    })
}

/// Packs the records that consecutive batches have within `offsets` as sparse batches. Each keeps its offset, time and bytes.
///
/// # Errors
/// If a batch is damaged.
pub fn repack(batches: &[StoredBatch], offsets: &Range<i64>) -> Result<Vec<StoredBatch>, Error> {
    let first = batches.first().map_or(0, |it| it.base_offset);
    let mut packer = Packer {
        next: first.max(offsets.start),
        ..Packer::default()
    };
    for stored in batches {
        let batch = end_offset(stored).and(stored.batch.as_ref());
        let batch = batch.ok_or(wire::malformed("not one hole and one time for each record"))?;
        let mut places = places(stored);
        check_stored(batch, &reading_rules(DECOMPRESSED_BYTES_MAX), |record| {
            if let Some(place) = places.next().filter(|it| offsets.contains(&it.0)) {
                packer.push(place, record);
            }
        })?;
    }
    packer.flush();
    Ok(packer.packed)
}

/// As [`repack`] for one batch, but the pieces of a dense batch are dense.
pub fn cut(stored: &StoredBatch, offsets: &Range<i64>) -> Result<Vec<StoredBatch>, Error> {
    let mut pieces = repack(std::slice::from_ref(stored), offsets)?;
    if !is_sparse(stored) {
        for piece in &mut pieces {
            (piece.holes, piece.append_time_deltas_ms) = Default::default();
        }
    }
    Ok(pieces)
}

#[derive(Default)]
struct Packer {
    open: StoredBatch,
    records: BytesMut,
    next: i64,
    time_ms: i64,
    packed: Vec<StoredBatch>,
}

impl Packer {
    fn push(&mut self, (offset, time_ms): (i64, i64), record: &[u8]) {
        let open = &mut self.open;
        if open.holes.is_empty() {
            (open.base_offset, open.append_time_ms, self.time_ms) = (self.next, time_ms, time_ms);
        }
        open.holes.push(offset.abs_diff(self.next));
        open.append_time_deltas_ms
            .push(time_ms.wrapping_sub(self.time_ms));
        (self.next, self.time_ms) = (offset + 1, time_ms);
        encode_key(
            wire::RECORD_TAG,
            WireType::LengthDelimited,
            &mut self.records,
        );
        encode_varint(record.len() as u64, &mut self.records);
        self.records.extend_from_slice(record);
        if self.records.len() >= PACKED_BYTES {
            self.flush();
        }
    }

    fn flush(&mut self) {
        const { assert!(PACKED_BYTES <= BATCH_RECORDS_MAX) };
        if let count @ 1.. = self.open.holes.len() {
            let batch = pack_encoded(&self.records.split().freeze(), count, Compression::Lz4);
            self.open.batch = Some(batch.expect("it has fewer records than PACKED_BYTES"));
            self.packed.push(mem::take(&mut self.open));
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, prelude::*};

    use super::*;
    use crate::{
        batch::{pack, unpack},
        v1::LogRecord,
    };

    fn read(stored: &StoredBatch) -> Vec<((i64, i64), LogRecord)> {
        let records = unpack(stored.batch.as_ref().unwrap(), DECOMPRESSED_BYTES_MAX);
        places(stored).zip(records.unwrap()).collect()
    }

    proptest! {
        #[test]
        fn the_pieces_of_a_batch_follow_each_other_and_keep_its_records(
            steps in vec((0..4_u64, -9..9_i64, 0..40_000_usize), 1..8),
            (start, end) in (0..20_i64, 0..40_i64),
        ) {
            let record = |size| LogRecord { value: Some(vec![7; size].into()), ..Default::default() };
            let records = Vec::from_iter(steps.iter().map(|it| record(it.2)));
            let stored = StoredBatch {
                base_offset: 5,
                append_time_ms: 1000,
                batch: pack(&records, Compression::None).ok(),
                holes: steps.iter().map(|it| it.0).collect(),
                append_time_deltas_ms: steps.iter().map(|it| it.1).collect(),
            };
            let (pieces, mut next) = (cut(&stored, &(start..end)).unwrap(), start.max(5));
            for piece in &pieces {
                prop_assert_eq!(piece.base_offset, next);
                next = end_offset(piece).unwrap();
            }
            let wanted = read(&stored).into_iter().filter(|it| (start..end).contains(&it.0.0));
            prop_assert!(pieces.iter().flat_map(read).eq(wanted));
        }
    }
}
