//! Reads the batches of the next segment from the log.

use std::ops::Range;

use bytes::Bytes;
use futures::FutureExt as _;
use kelda_proto::{
    internal::v1::TierObject,
    v1::{RecordBatch, StoredBatch},
};
use kelda_storage::{self as storage, BatchRead, Damage, Search};
use kelda_tier::object;
use kelda_types::{LogIndex, Offset, OffsetRow};

use super::objects::Failure;
use crate::{Error, log::Log, read::local::batch_headers};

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
                Err(failure @ Failure::Log(Error::DamagedRecords { .. })) => {
                    return Self::give_up(log, next).boxed().await.ok_or(failure);
                }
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
                    let cut = cut.get_or_insert_with(|| {
                        Self::starting_with(read.row, read.part.bytes.len())
                    });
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

    /// Counts a batch of the only replica as lost, as a move does, if its own bytes fail their checksum. It waits until the disk
    /// needs the space. Other damage may pass, or leave records that a salvage can save.
    async fn give_up(log: &Log, at: Offset) -> Option<Self> {
        let (raft_group, is_pressed) = (&log.raft_group, log.uploads().is_pressed);
        if !is_pressed || !raft_group.group().members().learners.is_empty() {
            return None;
        }
        let read = raft_group.read_batches(at, Offset(at.0 + 1), 0).await;
        let Err(storage::Error::Corrupt { index, .. }) = read else {
            return None;
        };
        let store = raft_group.store();
        let heads = store
            .read_heads(index, LogIndex(index.0 + 1), 1)
            .await
            .ok()?;
        let row = store.find(Search::Contains(at)).await.ok()??;
        if heads.is_empty() || row.base_offset > at {
            return None;
        }
        tracing::error!(topic = log.topic, partition = log.number.0, from_offset = %row.base_offset, to_offset = %row.end_offset(), "uploads skip damaged records, since the disk needs space");
        Some(Self::starting_with(row, 0))
    }

    fn starting_with(row: OffsetRow, bytes: usize) -> Self {
        Self {
            start: row.base_offset,
            start_bytes: row.end_bytes.saturating_sub(bytes as u64),
            last: row,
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

/// At least the batch that has the first offset. Only a sole replica reports damaged records; one of several is replaced.
async fn read_batches(
    log: &Log,
    offsets: Range<Offset>,
    bytes_max: usize,
) -> Result<Vec<BatchRead>, Failure> {
    let from = offsets.start;
    let has_start = |it: &BatchRead| (it.row.base_offset..it.row.end_offset()).contains(&from);
    let raft_group = &log.raft_group;
    let mut read = raft_group.read_batches(from, offsets.end, bytes_max).await;
    if read.as_ref().is_err_and(storage::Error::is_corrupt) {
        // The damage may be in a later batch.
        read = raft_group.read_batches(from, Offset(from.0 + 1), 0).await;
    }
    let damage = match read {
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
