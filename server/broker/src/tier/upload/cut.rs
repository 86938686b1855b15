//! Reads the batches of the next segment from the log.

use std::ops::Range;

use bytes::Bytes;
use kelda_proto::{
    internal::v1::TierObject,
    v1::{RecordBatch, StoredBatch},
};
use kelda_storage::{BatchRead, Damage};
use kelda_tier::object;
use kelda_types::{Offset, OffsetRow};

use super::objects::Failure;
use crate::{log::Log, read::local::batch_headers};

/// Bytes of one read, so that other reads get their turn.
const READ_BYTES: usize = 1 << 20;
/// A segment ends after so many batches: a tiny one takes many times its size in memory.
const BATCHES_MAX: usize = 1 << 16;

/// Consecutive batches. Either all are lost, or none is.
pub(super) struct Cut {
    pub(super) start: Offset,
    start_bytes: u64,
    pub(super) last: OffsetRow,
    /// Lost ones are left out.
    batches: Vec<StoredBatch>,
    bytes: usize,
    own_timestamp_ms: Option<i64>,
}

impl Cut {
    /// Reads from the batch that has the first of `offsets`, until it has `bytes_min` or all of them.
    pub(super) async fn read(
        log: &Log,
        offsets: Range<Offset>,
        bytes_min: usize,
    ) -> Result<Self, Failure> {
        let (mut cut, mut next) = (None::<Self>, offsets.start);
        'reading: while next < offsets.end {
            let left = bytes_min.saturating_sub(cut.as_ref().map_or(0, |it| it.bytes));
            let reads = match read_batches(log, next..offsets.end, left.min(READ_BYTES)).await {
                // The batches before the damage are whole.
                Err(Failure::Log(_)) if cut.is_some() => break,
                reads => reads?,
            };
            for entry in reads.chunk_by(|a, b| a.row.index == b.row.index) {
                let headers = batch_headers(entry[0].header.clone()).unwrap_or_default();
                for read in entry {
                    let header = headers.get(read.row.part as usize);
                    let header = header.ok_or_else(|| log.corrupt(Damage::Changed))?;
                    let differs =
                        |it: &Self| it.is_lost() != header.lost || read.row.base_offset != next;
                    if cut.as_ref().is_some_and(differs) {
                        break 'reading;
                    }
                    let cut = cut.get_or_insert_with(|| Self::starting_with(read));
                    (cut.last, next) = (read.row, read.row.end_offset());
                    if !header.lost {
                        cut.push(read, header.compression);
                        // The header of a staged batch was written before its append time was known.
                        let implied_ms = header.lacks_timestamps.then_some(read.row.append_time_ms);
                        let own_ms = implied_ms.max(Some(header.max_timestamp_ms));
                        cut.own_timestamp_ms = cut.own_timestamp_ms.max(own_ms);
                    }
                    if cut.bytes >= bytes_min || cut.batches.len() >= BATCHES_MAX {
                        break 'reading;
                    }
                }
            }
        }
        cut.ok_or(Failure::Overtaken)
    }

    fn starting_with(read: &BatchRead) -> Self {
        Self {
            start: read.row.base_offset,
            start_bytes: read
                .row
                .end_bytes
                .saturating_sub(read.part.bytes.len() as u64),
            last: read.row,
            batches: Vec::new(),
            bytes: 0,
            own_timestamp_ms: None,
        }
    }

    fn push(&mut self, BatchRead { row, part, .. }: &BatchRead, compression: i32) {
        self.bytes += part.bytes.len();
        self.batches.push(StoredBatch {
            base_offset: row.base_offset.into(),
            append_time_ms: row.append_time_ms,
            batch: Some(RecordBatch {
                compression,
                record_count: row.record_count.cast_signed(),
                crc32c: part.crc32c,
                records: part.bytes.clone(),
            }),
            ..StoredBatch::default()
        });
    }

    pub(super) fn is_lost(&self) -> bool {
        self.batches.is_empty()
    }

    pub(super) fn encode(self, generation: u64) -> Result<(TierObject, Bytes), kelda_tier::Damage> {
        let (segment, bytes) = object::encode(&self.batches)?;
        let segment = TierObject {
            generation,
            start_bytes: self.start_bytes,
            end_bytes: self.last.end_bytes,
            max_timestamp_ms: self.last.max_timestamp_ms,
            own_timestamp_ms: self.own_timestamp_ms,
            ..segment
        };
        Ok((segment, bytes))
    }
}

/// At least the batch that has the first offset. Damage is never skipped: another replica, or a later read, may have the records.
async fn read_batches(
    log: &Log,
    offsets: Range<Offset>,
    bytes_max: usize,
) -> Result<Vec<BatchRead>, Failure> {
    let from = offsets.start;
    let has_start = |it: &BatchRead| (it.row.base_offset..it.row.end_offset()).contains(&from);
    let damage = match log
        .raft_group
        .read_batches(from, offsets.end, bytes_max)
        .await
    {
        Ok(reads) if reads.first().is_some_and(has_start) => return Ok(reads),
        _ if from < log.raft_group.view().keep_from.offset || log.gone().is_some() => {
            return Err(Failure::Overtaken);
        }
        Ok(_) => Damage::Missing,
        Err(error) => error.damage().ok_or(error)?,
    };
    log.condemn()?;
    let first = i64::from(from);
    Err(log.damaged(first..first + 1, damage).into())
}
