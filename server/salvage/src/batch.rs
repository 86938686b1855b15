//! A batch of a partition, appended or carried.

use std::ops::Range;

use kelda_machine::{Invalid, compaction::RestoredBase};
use kelda_proto::{
    batch::{self, sparse},
    internal::v1::BatchHeader,
    limits::DECOMPRESSED_BYTES_MAX,
    v1::{LogRecord, RecordBatch, StoredBatch},
};
use kelda_storage::Part;

use crate::Error;

pub(crate) const MALFORMED: Invalid =
    Invalid("a batch passes its checksum, but cannot be unpacked");

/// A batch that passes its checksum, and whose offsets are certain.
pub struct Batch {
    /// The offset of its first record, or of the compacted ones before that.
    pub base_offset: u64,
    pub(crate) append_time_ms: i64,
    pub(crate) has_lost_row: bool,
    pub(crate) header: BatchHeader,
    pub(crate) part: Part,
    pub(crate) sparse: Option<Sparse>,
}

/// What only a batch of a base has. The lists are those of [`StoredBatch`].
#[derive(Clone, Default)]
pub(crate) struct Sparse {
    pub(crate) base: RestoredBase,
    holes: Vec<u64>,
    append_time_deltas_ms: Vec<i64>,
}

impl Batch {
    /// `base` counts only if the batch is sparse.
    pub(crate) fn of(stored: StoredBatch, base: RestoredBase) -> Self {
        let is_sparse = sparse::is_sparse(&stored);
        let packed = stored.batch.unwrap_or_default();
        Self {
            base_offset: stored.base_offset.cast_unsigned(),
            append_time_ms: stored.append_time_ms,
            has_lost_row: false,
            header: BatchHeader {
                compression: packed.compression,
                record_count: packed.record_count.cast_unsigned(),
                ..BatchHeader::default()
            },
            part: Part {
                bytes: packed.records,
                crc32c: packed.crc32c,
            },
            sparse: is_sparse.then_some(Sparse {
                base,
                holes: stored.holes,
                append_time_deltas_ms: stored.append_time_deltas_ms,
            }),
        }
    }

    /// The offset after its last record.
    pub fn end_offset(&self) -> u64 {
        let holes: u64 = self.sparse.iter().flat_map(|it| &it.holes).sum();
        self.base_offset + holes + u64::from(self.header.record_count)
    }

    /// Its stored size.
    pub fn bytes(&self) -> u64 {
        self.part.bytes.len() as u64
    }

    /// Its records as a reader gets them, each after its offset.
    pub fn unpack(&self) -> Result<Vec<(u64, LogRecord)>, batch::Error> {
        let records = batch::unpack(&self.packed(), DECOMPRESSED_BYTES_MAX)?;
        let stored = self.stored();
        let placed = sparse::places(&stored)
            .zip(records)
            .map(|((offset, time_ms), mut record)| {
                record.timestamp_ms.get_or_insert(time_ms);
                (offset.cast_unsigned(), record)
            });
        Ok(placed.collect())
    }

    /// How many records it has from an offset on.
    pub(crate) fn records_from(&self, start: u64) -> u64 {
        match self.sparse {
            Some(_) => sparse::places(&self.stored())
                .filter(|it| it.0.cast_unsigned() >= start)
                .count() as u64,
            None => self
                .end_offset()
                .saturating_sub(start.max(self.base_offset)),
        }
    }

    pub(crate) fn last_append_time_ms(&self) -> i64 {
        let deltas = self.sparse.iter().flat_map(|it| &it.append_time_deltas_ms);
        deltas.copied().fold(self.append_time_ms, i64::wrapping_add)
    }

    /// Its records within `offsets`, as batches of this base. Without a base, it must be dense, and so are they.
    pub(crate) fn cut(
        &self,
        offsets: Range<u64>,
        base: Option<RestoredBase>,
    ) -> Result<Vec<Self>, Error> {
        let offsets = offsets.start.cast_signed()..offsets.end.cast_signed();
        let pieces = match base {
            Some(_) => sparse::repack(&[self.stored()], &offsets),
            None => sparse::cut(&self.stored(), &offsets),
        };
        let pieces = pieces.map_err(|_| MALFORMED)?.into_iter().map(|stored| {
            let mut piece = Self::of(stored, base.unwrap_or_default());
            piece.header.max_timestamp_ms = self.header.max_timestamp_ms;
            piece.has_lost_row = self.has_lost_row;
            piece
        });
        Ok(pieces.collect())
    }

    pub(crate) fn stored(&self) -> StoredBatch {
        let sparse = self.sparse.clone().unwrap_or_default();
        StoredBatch {
            base_offset: self.base_offset.cast_signed(),
            append_time_ms: self.append_time_ms,
            batch: Some(self.packed()),
            holes: sparse.holes,
            append_time_deltas_ms: sparse.append_time_deltas_ms,
        }
    }

    fn packed(&self) -> RecordBatch {
        RecordBatch {
            compression: self.header.compression,
            record_count: self.header.record_count.cast_signed(),
            crc32c: self.part.crc32c,
            records: self.part.bytes.clone(),
        }
    }
}
