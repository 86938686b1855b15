//! Reads committed batches of a partition from this node's replica, waiting at its end.

use std::{ops::Range, sync::Arc, time::Duration};

use bytes::Bytes;
use futures::FutureExt as _;
use kelda_admission::Client;
use kelda_consensus::PartitionView;
use kelda_proto::{
    internal::v1::{BatchHeader, PartitionCommand, partition_command},
    v1,
};
use kelda_storage::{BatchRead, Damage};
use kelda_types::{LogIndex, Offset, OffsetRow};
use prost::Message;
use tokio::sync::watch;

use crate::{
    Bounds, Error, More, ReadBatch, Start,
    blocking::Decompression,
    log::{self, Log, Stopped},
};

/// Reads one partition from its replica on this node. Clones are independent readers.
#[derive(Clone)]
pub(crate) struct LocalReader {
    pub(super) log: Arc<Log>,
    view: watch::Receiver<PartitionView>,
    stopped: watch::Receiver<Stopped>,
    pub(super) decompression: Decompression,
    pub(super) client: Arc<Client>,
}

/// What one read of the storage has found at an offset.
pub(super) enum Attempt {
    /// Batches, up to the first that is damaged or lost.
    Read(Vec<ReadBatch>),
    /// A lost batch. Every replica has it so, and none is damaged for that.
    Lost(Range<Offset>),
    /// Damage on the disk of the only replica.
    Failed(Damage),
}

impl LocalReader {
    pub(crate) fn new(log: Arc<Log>, decompression: Decompression, client: Arc<Client>) -> Self {
        Self {
            view: log.raft_group.watch(),
            stopped: log.stopped(),
            log,
            decompression,
            client,
        }
    }

    /// What there is to read, now.
    pub(crate) fn bounds(&self) -> Bounds {
        log::bounds(&self.view.borrow())
    }

    pub(super) fn view(&self) -> PartitionView {
        *self.view.borrow()
    }

    /// The first offset that is read from appended batches, and not from the base or the tier.
    pub(super) fn appended_from(&self) -> Offset {
        self.view.borrow().keep_from.offset
    }

    /// As [`LocalReader::bounds`], with a log start that only a trim moves.
    pub(super) fn replicated_bounds(&self) -> Bounds {
        let view = self.view.borrow();
        Bounds {
            log_start: view.trimmed_before,
            ..log::bounds(&view)
        }
    }

    /// Whether the replica had this log start only for lack of its base.
    pub(super) fn lacks_before(&self, log_start: Offset) -> bool {
        log_start > self.view.borrow().trimmed_before
    }

    /// Whether the leader may serve a read that has failed here.
    pub(super) fn is_for_leader(&self, error: &Error) -> bool {
        match error {
            Error::OffsetOutOfRange { log_start, .. } => self.lacks_before(*log_start),
            other => matches!(other, Error::NotLeader { .. }),
        }
    }

    /// How old at most is what is known of the end.
    pub(crate) fn age(&self) -> Duration {
        self.log.raft_group.group().age()
    }

    /// The offset that a start means.
    pub(crate) async fn resolve(&self, start: Start) -> Result<Offset, Error> {
        let bounds = self.bounds();
        match start {
            Start::Earliest => Ok(bounds.log_start),
            Start::Latest => Ok(bounds.end),
            Start::Offset(offset) => {
                let wanted = u64::try_from(offset).map(Offset);
                match wanted {
                    Ok(wanted) if bounds.log_start <= wanted && wanted <= bounds.end => Ok(wanted),
                    _ => Err(out_of_range(offset, bounds)),
                }
            }
            Start::Timestamp(timestamp_ms) => self.offset_at_time(timestamp_ms).boxed().await,
        }
    }

    /// Committed batches from the one that holds `from`, while they begin below `to`; about `bytes_max` of them, but
    /// at least one if there is one. All are sparse, or none is.
    pub(crate) async fn read(
        &self,
        from: Offset,
        to: Offset,
        bytes_max: usize,
    ) -> Result<Vec<ReadBatch>, Error> {
        match self.attempt(from, to, bytes_max).await? {
            Attempt::Read(batches) => Ok(batches),
            // Boxed, so that it does not make every read larger.
            Attempt::Lost(_) | Attempt::Failed(_) => self.read_at_damage(from).boxed().await,
        }
    }

    pub(super) async fn attempt(
        &self,
        from: Offset,
        to: Offset,
        bytes_max: usize,
    ) -> Result<Attempt, Error> {
        let view = self.view();
        if from < view.log_start {
            return Err(out_of_range(from.into(), log::bounds(&view)));
        }
        let to = to.min(view.end);
        if from >= to {
            return Ok(Attempt::Read(Vec::new()));
        }
        if from < view.keep_from.offset {
            return self.attempt_base(from, to, bytes_max).boxed().await;
        }
        let damage = match self.log.raft_group.read_batches(from, to, bytes_max).await {
            Ok(batches) if continuous(from, &batches) => {
                // Their checksums are right, so all replicas have the same.
                return decode(batches).ok_or_else(|| self.log.corrupt(Damage::Changed));
            }
            // A new base, a trim or local retention has overtaken the read.
            _ if self.log.carry_at(from).is_some() || from < self.appended_from() => {
                return self.attempt_base(from, to, bytes_max).boxed().await;
            }
            Ok(_) => Damage::Missing,
            Err(error) => error
                .damage()
                .ok_or_else(|| self.log.storage_error(&error))?,
        };
        self.check_retained(from)?;
        self.log.condemn()?;
        Ok(Attempt::Failed(damage))
    }

    /// Fails if retention has overtaken a read, or the replica is being deleted: then missing records are no damage.
    pub(super) fn check_retained(&self, from: Offset) -> Result<(), Error> {
        let bounds = self.bounds();
        if bounds.log_start > from {
            return Err(out_of_range(from.into(), bounds));
        }
        self.log.gone().map_or(Ok(()), Err)
    }

    /// Waits until there is more. Safe to cancel.
    pub(crate) async fn wait(&mut self, more: More) -> Result<Bounds, Error> {
        let view = &mut self.view;
        let stopped = &mut self.stopped;
        // All only watch: dropping them loses nothing.
        tokio::select! {
            biased;
            changed = view.wait_for(|view| more.is_there(log::bounds(view))) => {
                changed.map(|view| log::bounds(&view)).map_err(|_| Error::NotReady)
            }
            _ = stopped.wait_for(|stopped| *stopped != Stopped::No) => {
                Err(self.log.gone().unwrap_or(Error::NotReady))
            }
            // What is committed elsewhere does not come here: whoever waits had better wait at another node.
            () = self.log.raft_group.group().lose_leader() => Err(Error::NoLeader {
                topic: self.log.topic.clone(),
                partition: self.log.number,
            }),
        }
    }
}

fn out_of_range(offset: i64, Bounds { log_start, end, .. }: Bounds) -> Error {
    Error::OffsetOutOfRange {
        offset,
        log_start,
        end,
    }
}

impl ReadBatch {
    /// Whether consecutive batches keep at most a sixteenth more memory alive than they have bytes.
    pub fn fill_buffers(batches: &[Self]) -> bool {
        let mut runs = batches.chunk_by(|a, b| a.records.as_ptr_range().end == b.records.as_ptr());
        runs.all(|run| {
            let bytes: usize = run.iter().map(|it| it.records.len()).sum();
            run.iter()
                .all(|it| it.buffer_bytes.is_some_and(|all| all <= bytes + bytes / 16))
        })
    }

    /// The batch as the producer packed it.
    pub fn packed(&self) -> v1::RecordBatch {
        v1::RecordBatch {
            compression: self.compression,
            record_count: i32::try_from(self.record_count).unwrap_or(i32::MAX),
            crc32c: self.crc32c,
            records: self.records.clone(),
        }
    }
}

/// Whether there are batches from the one that holds `from`, each where the one before it ends. There are always, but
/// in a damaged database, whose rows may have gone missing.
fn continuous(from: Offset, batches: &[BatchRead]) -> bool {
    let mut next = from;
    let follows = |batch: &BatchRead| {
        let OffsetRow {
            base_offset,
            record_count,
            ..
        } = batch.row;
        let fits = base_offset == next || (base_offset < next && next == from);
        next = Offset(base_offset.0.saturating_add(record_count.into()));
        fits && next > from
    };
    !batches.is_empty() && batches.iter().all(follows)
}

/// Joins each batch with its description in the header of its entry, which batches of one entry share.
fn decode(reads: Vec<BatchRead>) -> Option<Attempt> {
    let mut entry: Option<(LogIndex, Vec<BatchHeader>)> = None;
    let mut batches = Vec::with_capacity(reads.len());
    for BatchRead {
        row,
        header,
        part,
        buffer_bytes,
    } in reads
    {
        let OffsetRow {
            base_offset,
            record_count,
            append_time_ms,
            index,
            part: position,
            ..
        } = row;
        let headers = match entry.take() {
            // Not by comparing headers: each may describe thousands of batches.
            Some((same, headers)) if same == index => headers,
            _ => batch_headers(header)?,
        };
        let described = headers.get(position as usize)?;
        if described.lost && batches.is_empty() {
            return Some(Attempt::Lost(base_offset..row.end_offset()));
        }
        if described.lost {
            break;
        }
        batches.push(ReadBatch {
            base_offset,
            append_time_ms,
            compression: described.compression,
            record_count,
            crc32c: part.crc32c,
            records: part.bytes,
            buffer_bytes,
            sparse: None,
        });
        entry = Some((index, headers));
    }
    Some(Attempt::Read(batches))
}

pub(crate) fn batch_headers(header: Bytes) -> Option<Vec<BatchHeader>> {
    match PartitionCommand::decode(header).ok()?.command? {
        partition_command::Command::Append(append) => Some(append.batches),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use kelda_storage::Part;

    use super::*;

    fn batches(bounds: &[(u64, u32)]) -> Vec<BatchRead> {
        let read = |(base_offset, record_count): &(u64, u32)| BatchRead {
            row: OffsetRow {
                base_offset: Offset(*base_offset),
                index: LogIndex(0),
                part: 0,
                record_count: *record_count,
                append_time_ms: 0,
                max_timestamp_ms: 0,
                end_bytes: 0,
            },
            header: Bytes::new(),
            buffer_bytes: None,
            part: Part {
                bytes: Bytes::new(),
                crc32c: 0,
            },
        };
        bounds.iter().map(read).collect()
    }

    #[test]
    fn a_part_of_an_entry_does_not_fill_its_buffer() {
        let entry = Bytes::from(vec![0; 2040]);
        let mut batches = [40..1040, 1040..2040].map(|range| ReadBatch {
            base_offset: Offset(0),
            append_time_ms: 0,
            compression: 0,
            record_count: 1,
            crc32c: 0,
            records: entry.slice(range),
            buffer_bytes: Some(entry.len()),
            sparse: None,
        });
        assert!(ReadBatch::fill_buffers(&batches));
        assert!(!ReadBatch::fill_buffers(&batches[1..]));
        batches[1].buffer_bytes = None;
        assert!(!ReadBatch::fill_buffers(&batches));
    }

    #[test]
    fn batches_with_a_gap_or_beside_the_wanted_offset_are_noticed() {
        let check = |from, bounds: &[(u64, u32)]| continuous(Offset(from), &batches(bounds));
        assert!(check(5, &[(5, 1)]));
        assert!(check(7, &[(5, 3), (8, 1), (9, 100)]));
        for wrong in [
            &[][..],
            &[(8, 1)],
            &[(5, 2)],
            &[(5, 3), (9, 1)],
            &[(5, 3), (7, 3)],
            &[(5, 3), (5, 3)],
        ] {
            assert!(!check(7, wrong), "{wrong:?}");
        }
    }
}
