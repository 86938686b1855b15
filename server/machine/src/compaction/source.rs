//! Reads appended and carried records in one way.

use std::{iter::repeat, ops::Range};

use bytes::Bytes;
use kelda_proto::{
    batch::{self, Error, Rules},
    internal::v1::{CarryRow, SparseBatch},
    limits::BATCH_BYTES_MAX,
    v1::RecordBatch,
};
use kelda_types::Offset;
use prost::Message as _;

const NOT_SPARSE: Error = Error::Malformed {
    detail: "not a sparse batch with the offsets of its carry",
};

/// The stored form of consecutive offsets.
#[derive(Clone, Debug)]
pub enum Source {
    /// A batch as it was appended.
    Batch {
        /// The offset of its first record.
        base_offset: Offset,
        /// When it was appended.
        append_time_ms: i64,
        /// Its records.
        batch: RecordBatch,
    },
    /// A carry of the base, with the part of its entry.
    Carry(CarryRow, Bytes),
    /// These records are lost for good. A read error that may pass is no such loss.
    Lost(Range<Offset>),
}

/// A record of a [`Source`].
#[derive(Clone, Copy, Debug)]
pub struct Record<'a> {
    /// Its offset.
    pub offset: Offset,
    /// When it was first appended.
    pub append_time_ms: i64,
    /// A `LogRecord`.
    pub encoded: &'a [u8],
    /// Rises with the offset, but leaves out the holes within the base.
    pub(super) ordinal: u64,
}

impl Source {
    /// Its offsets, with the holes.
    pub fn offsets(&self) -> Range<Offset> {
        match self {
            Self::Batch {
                base_offset, batch, ..
            } => *base_offset..Offset(base_offset.0 + u64::from(batch.record_count.unsigned_abs())),
            Self::Carry(row, _) => Offset(row.start_offset)..Offset(row.end_offset),
            Self::Lost(offsets) => offsets.clone(),
        }
    }

    /// Its size as it is stored.
    pub fn bytes(&self) -> usize {
        match self {
            Self::Batch { batch, .. } => batch.records.len(),
            Self::Carry(_, part) => part.len(),
            Self::Lost(_) => 0,
        }
    }

    /// Shows its records to `visit`, in order.
    ///
    /// # Errors
    /// If it is damaged. Some records may have been shown by then.
    pub fn for_each(&self, visit: impl FnMut(Record<'_>)) -> Result<(), Error> {
        match self {
            Self::Batch {
                base_offset,
                append_time_ms,
                batch,
            } => {
                let places = (base_offset.0..).zip(repeat(*append_time_ms));
                each_record(batch, base_offset.0, places, visit)
            }
            Self::Carry(row, part) => {
                let sparse = SparseBatch::decode(part.clone()).map_err(|_| NOT_SPARSE)?;
                let batch = checked(&sparse, row).ok_or(NOT_SPARSE)?;
                let (mut next, mut time_ms) = (row.start_offset, 0_i64);
                let deltas = sparse.holes.iter().zip(&sparse.append_time_deltas_ms);
                let places = deltas.map(|(hole, delta_ms)| {
                    (next, time_ms) = (next + hole + 1, time_ms.wrapping_add(*delta_ms));
                    (next - 1, time_ms)
                });
                each_record(batch, row.records_before, places, visit)
            }
            Self::Lost(_) => Ok(()),
        }
    }
}

/// The records of a sparse batch, if each has an offset and a time, and the last one ends the carry.
fn checked<'a>(sparse: &'a SparseBatch, row: &CarryRow) -> Option<&'a RecordBatch> {
    let batch = sparse.batch.as_ref()?;
    let count = usize::try_from(batch.record_count).ok()?;
    let after = |next: u64, hole: &u64| next.checked_add(*hole)?.checked_add(1);
    let end = sparse.holes.iter().try_fold(row.start_offset, after)?;
    let lengths = [sparse.holes.len(), sparse.append_time_deltas_ms.len()];
    (end == row.end_offset && lengths == [count; 2]).then_some(batch)
}

/// `places` has the offset and the append time of each record.
fn each_record(
    batch: &RecordBatch,
    first_ordinal: u64,
    places: impl Iterator<Item = (u64, i64)>,
    mut visit: impl FnMut(Record<'_>),
) -> Result<(), Error> {
    let rules = Rules {
        batch_bytes_max: BATCH_BYTES_MAX,
        ..Rules::default()
    };
    let mut places = places.zip(first_ordinal..);
    let checking = batch::check_stored(batch, &rules, |encoded| {
        if let Some(((offset, append_time_ms), ordinal)) = places.next() {
            visit(Record {
                offset: Offset(offset),
                append_time_ms,
                encoded,
                ordinal,
            });
        }
    });
    checking.map(drop)
}
