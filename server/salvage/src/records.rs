//! A partition as batches and holes, which cover its offsets from the log start on.

use std::collections::VecDeque;

use kelda_proto::{
    batch,
    internal::v1::BatchHeader,
    limits::DECOMPRESSED_BYTES_MAX,
    v1::{LogRecord, RecordBatch},
};
use kelda_storage::{Part, salvage::Log};

use crate::{Cause, Error, OffsetRange, offsets::Walk};

/// Offsets that are left out after a log whose end is lost: a volume of the default size would need seven records in each byte.
pub(crate) const GAP_RECORDS: u32 = 2_000_000_000;

/// Reads one partition. It holds one entry at a time.
pub struct Records<'a> {
    log: Log<'a>,
    walk: Walk,
    log_start: u64,
    /// The offset after the last piece.
    end: u64,
    pieces: VecDeque<Piece>,
    is_done: bool,
    /// The unplaced records so far.
    unplaced_records: u64,
    /// Whether it gives those, numbered from 0, instead of the others.
    gives_unplaced: bool,
}

/// Consecutive offsets of a partition.
#[expect(clippy::large_enum_variant, reason = "nearly all are batches")]
pub enum Piece {
    /// Sound records. The first batch may begin before the log start.
    Batch(Batch),
    /// Offsets without records.
    Hole(OffsetRange),
}

/// A batch that passes its checksum, and whose offsets are certain.
pub struct Batch {
    /// The offset of its first record.
    pub base_offset: u64,
    pub(crate) append_time_ms: i64,
    pub(crate) has_lost_row: bool,
    pub(crate) header: BatchHeader,
    pub(crate) part: Part,
}

impl<'a> Records<'a> {
    pub(crate) fn new(log: Log<'a>) -> Result<Self, Error> {
        // A trim comes after the records that it deletes, and may not be applied yet.
        let mut ahead = Walk::new(&log);
        ahead.skip_applied(&log);
        while ahead.step(&log)?.is_some() {}
        Ok(Self {
            walk: Walk::new(&log),
            log,
            log_start: ahead.log_start,
            end: ahead.log_start,
            pieces: VecDeque::new(),
            is_done: false,
            unplaced_records: 0,
            gives_unplaced: false,
        })
    }

    /// After the last piece: the number of sound records that were left out, since nothing proves their offsets.
    pub fn unplaced_records(&self) -> u64 {
        self.unplaced_records
    }

    /// Reads those records instead, in their order and numbered from 0. Some may be repeats that the node has refused.
    #[must_use]
    pub fn into_unplaced(self) -> Self {
        Self {
            walk: Walk::new(&self.log),
            end: 0,
            pieces: VecDeque::new(),
            is_done: false,
            unplaced_records: 0,
            gives_unplaced: true,
            ..self
        }
    }

    /// The oldest offset that readers may see.
    pub fn log_start(&self) -> u64 {
        if self.gives_unplaced {
            0
        } else {
            self.log_start
        }
    }

    /// The next piece; `None` at the end.
    pub fn read(&mut self) -> Result<Option<Piece>, Error> {
        while self.pieces.is_empty() && !self.is_done {
            let batches = self.walk.step(&self.log)?;
            self.take_unplaced();
            match batches {
                _ if self.gives_unplaced => self.is_done = batches.is_none(),
                Some(batches) => batches.into_iter().for_each(|it| self.push(it)),
                None => self.finish(),
            }
        }
        Ok(self.pieces.pop_front())
    }

    pub(crate) fn has_met_damage(&self) -> bool {
        self.walk.has_met_damage || !self.log.has_metadata
    }

    fn take_unplaced(&mut self) {
        for (limit, mut batch) in std::mem::take(&mut self.walk.unplaced) {
            // It was trimmed.
            if limit <= self.log_start {
                continue;
            }
            batch.base_offset = self.unplaced_records;
            self.unplaced_records = batch.end_offset();
            if self.gives_unplaced {
                self.push(batch);
            }
        }
    }

    fn push(&mut self, batch: Batch) {
        self.push_hole(batch.base_offset, Cause::Lost);
        if batch.header.lost {
            self.push_hole(batch.end_offset(), Cause::LostBefore);
        } else if batch.end_offset() > self.end {
            self.end = batch.end_offset();
            self.pieces.push_back(Piece::Batch(batch));
        }
    }

    fn finish(&mut self) {
        self.push_hole(self.walk.end, Cause::Lost);
        if !self.walk.knows_end(&self.log) {
            self.push_hole(self.end + u64::from(GAP_RECORDS), Cause::UnknownEnd);
        }
        self.is_done = true;
    }

    fn push_hole(&mut self, end: u64, cause: Cause) {
        if end > self.end {
            self.pieces.push_back(Piece::Hole(cause.of(self.end..end)));
            self.end = end;
        }
    }
}

impl Batch {
    /// The offset after its last record.
    pub fn end_offset(&self) -> u64 {
        self.base_offset + u64::from(self.header.record_count)
    }

    /// Its stored size.
    pub fn bytes(&self) -> u64 {
        self.part.bytes.len() as u64
    }

    /// Its records as a reader gets them.
    pub fn unpack(&self) -> Result<Vec<LogRecord>, batch::Error> {
        let packed = RecordBatch {
            compression: self.header.compression,
            record_count: self.header.record_count.cast_signed(),
            crc32c: self.part.crc32c,
            records: self.part.bytes.clone(),
        };
        let mut records = batch::unpack(&packed, DECOMPRESSED_BYTES_MAX)?;
        for record in &mut records {
            record.timestamp_ms.get_or_insert(self.append_time_ms);
        }
        Ok(records)
    }
}
