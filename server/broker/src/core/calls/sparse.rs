//! Batches with holes, and the forms that a batch has on the wire and for compaction.

use std::sync::Arc;

use bytes::Bytes;
use kelda_machine::compaction::Source;
use kelda_proto::{
    batch::sparse::{end_offset, is_sparse},
    internal::v1::{CarryRow, SparseBatch},
    v1::StoredBatch,
};
use kelda_types::Offset;
use prost::Message as _;

use crate::{ReadBatch, contract::offset};

/// The fields that only a sparse [`StoredBatch`] has.
#[derive(Debug, PartialEq, Eq)]
pub struct Sparse {
    holes: Vec<u64>,
    append_time_deltas_ms: Vec<i64>,
    end_offset: Offset,
    /// The carry from which this node has read it.
    carry: Option<(CarryRow, Bytes)>,
}

/// The offset and the append time of each record of a batch. It does not end with the batch.
pub(crate) struct Places<'a> {
    next_offset: i64,
    append_time_ms: i64,
    holes: &'a [u64],
    deltas_ms: &'a [i64],
}

impl Places<'_> {
    #[inline]
    pub(crate) fn advance(&mut self) -> (i64, i64) {
        if let ([hole, holes @ ..], [delta_ms, deltas_ms @ ..]) = (self.holes, self.deltas_ms) {
            self.next_offset += hole.cast_signed();
            self.append_time_ms = self.append_time_ms.wrapping_add(*delta_ms);
            (self.holes, self.deltas_ms) = (holes, deltas_ms);
        }
        self.next_offset += 1;
        (self.next_offset - 1, self.append_time_ms)
    }

    /// Passes the records before an offset, and returns their number.
    pub(crate) fn skip_to(&mut self, offset: i64) -> u64 {
        let mut passed = 0;
        while let [hole, ..] = self.holes {
            if self.next_offset + hole.cast_signed() >= offset {
                return passed;
            }
            self.advance();
            passed += 1;
        }
        let dense = offset.max(self.next_offset) - self.next_offset;
        self.next_offset += dense;
        passed + dense.cast_unsigned()
    }
}

impl ReadBatch {
    /// `None` if it lacks its batch, or its holes do not fit that.
    pub(crate) fn from_stored(stored: StoredBatch) -> Option<Self> {
        Self::new(stored, None)
    }

    /// `None` if the part is not a sparse batch with the offsets of the row.
    pub(crate) fn from_carry(row: CarryRow, part: Bytes) -> Option<Self> {
        let mut sparse = SparseBatch::decode(part.clone()).ok()?;
        let stored = StoredBatch {
            base_offset: row.start_offset.cast_signed(),
            append_time_ms: std::mem::take(sparse.append_time_deltas_ms.first_mut()?),
            batch: sparse.batch,
            holes: sparse.holes,
            append_time_deltas_ms: sparse.append_time_deltas_ms,
        };
        Self::new(stored, Some((row, part))).filter(|it| it.end_offset().0 == row.end_offset)
    }

    fn new(stored: StoredBatch, carry: Option<(CarryRow, Bytes)>) -> Option<Self> {
        let end_offset = offset(end_offset(&stored).filter(|_| stored.base_offset >= 0)?);
        let sparse = is_sparse(&stored).then_some(Sparse {
            holes: stored.holes,
            append_time_deltas_ms: stored.append_time_deltas_ms,
            end_offset,
            carry,
        });
        let batch = stored.batch?;
        Some(Self {
            base_offset: offset(stored.base_offset),
            append_time_ms: stored.append_time_ms,
            compression: batch.compression,
            record_count: batch.record_count.unsigned_abs(),
            crc32c: batch.crc32c,
            records: batch.records,
            buffer_bytes: None,
            sparse: sparse.map(Arc::new),
        })
    }

    /// Offset behind the last record.
    pub fn end_offset(&self) -> Offset {
        let dense = Offset(self.base_offset.0 + u64::from(self.record_count));
        self.sparse.as_ref().map_or(dense, |it| it.end_offset)
    }

    /// The batch as the contract has it.
    pub fn stored(&self) -> StoredBatch {
        let places = self.places();
        StoredBatch {
            base_offset: self.base_offset.into(),
            append_time_ms: self.append_time_ms,
            batch: Some(self.packed()),
            holes: places.holes.to_vec(),
            append_time_deltas_ms: places.deltas_ms.to_vec(),
        }
    }

    /// Only for a batch of this node's replica.
    pub(crate) fn source(&self) -> Source {
        match self.sparse.as_ref().and_then(|it| it.carry.clone()) {
            Some((row, part)) => Source::Carry(row, part),
            None => Source::Batch {
                base_offset: self.base_offset,
                append_time_ms: self.append_time_ms,
                batch: self.packed(),
            },
        }
    }

    pub(crate) fn places(&self) -> Places<'_> {
        let sparse = self.sparse.as_deref();
        Places {
            next_offset: self.base_offset.into(),
            append_time_ms: self.append_time_ms,
            holes: sparse.map_or(&[], |it| &it.holes),
            deltas_ms: sparse.map_or(&[], |it| &it.append_time_deltas_ms),
        }
    }
}

#[cfg(test)]
mod tests {
    use kelda_proto::v1::RecordBatch;

    use super::*;

    fn two_records(holes: &[u64], deltas_ms: &[i64]) -> Option<ReadBatch> {
        ReadBatch::from_stored(StoredBatch {
            base_offset: 10,
            append_time_ms: 100,
            batch: Some(RecordBatch {
                record_count: 2,
                ..RecordBatch::default()
            }),
            holes: holes.to_vec(),
            append_time_deltas_ms: deltas_ms.to_vec(),
        })
    }

    #[test]
    fn an_offset_in_a_hole_leads_to_the_next_record() {
        let batch = two_records(&[2, 3], &[0, -7]).unwrap();
        assert_eq!(batch.end_offset(), Offset(17));
        let (first, second) = ((0, (12, 100)), (1, (16, 93)));
        for (from, expected) in [(0, first), (12, first), (13, second), (16, second)] {
            let mut places = batch.places();
            assert_eq!((places.skip_to(from), places.advance()), expected);
        }
    }

    #[test]
    fn holes_that_do_not_fit_their_batch_are_refused() {
        assert_eq!(two_records(&[1], &[0]), None);
        assert_eq!(two_records(&[1, 1], &[]), None);
        assert_eq!(two_records(&[0, u64::MAX], &[0, 0]), None);
        assert_eq!(two_records(&[0, i64::MAX as u64], &[0, 0]), None);
    }
}
