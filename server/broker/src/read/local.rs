//! Reads committed batches of a partition from this node's replica, waiting at its end.

use std::{ops::Range, sync::Arc, time::Duration};

use bytes::Bytes;
use futures::FutureExt as _;
use kelda_admission::Client;
use kelda_consensus::PartitionView;
use kelda_proto::{
    batch,
    internal::v1::{BatchHeader, PartitionCommand, partition_command},
    limits::DECOMPRESSED_BYTES_MAX,
    v1,
};
use kelda_storage::{BatchRead, Bracket, Damage, EntryHead, EntryKind, Search};
use kelda_types::{LogIndex, Offset, OffsetRow};
use prost::Message;
use tokio::sync::watch;

use crate::{
    Bounds, Error, More, ReadBatch, Start,
    blocking::Decompression,
    log::{self, Log, Stopped},
};

/// Headers of entries that a search by time reads in one go, and holds in memory.
const SEARCH_HEADS: usize = 64;

/// Reads one partition from its replica on this node. Clones are independent readers.
#[derive(Clone)]
pub(crate) struct LocalReader {
    pub(super) log: Arc<Log>,
    view: watch::Receiver<PartitionView>,
    stopped: watch::Receiver<Stopped>,
    decompression: Decompression,
    client: Arc<Client>,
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
                    _ => Err(self.out_of_range(offset)),
                }
            }
            Start::Timestamp(timestamp_ms) => self.offset_at_time(timestamp_ms).await,
        }
    }

    /// Committed batches from the one that holds `from`, while they begin below `to`; about `bytes_max` of them, but
    /// at least one if there is one.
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
        let bounds = self.bounds();
        if from < bounds.log_start {
            return Err(self.out_of_range(from.into()));
        }
        let to = to.min(bounds.end);
        if from >= to {
            return Ok(Attempt::Read(Vec::new()));
        }
        let store = self.log.raft_group.store();
        let damage = match store.read_batches(from, to, bytes_max).await {
            Ok(batches) if continuous(from, &batches) => {
                // Their checksums are right, so all replicas have the same.
                return decode(batches).ok_or_else(|| self.log.corrupt(Damage::Changed));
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
        if self.bounds().log_start > from {
            return Err(self.out_of_range(from.into()));
        }
        self.log.gone().map_or(Ok(()), Err)
    }

    /// Waits until there is more. Safe to cancel.
    pub(crate) async fn wait(&mut self, more: More) -> Result<Bounds, Error> {
        let view = &mut self.view;
        let stopped = &mut self.stopped;
        // All only watch: dropping them loses nothing.
        tokio::select! {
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

    /// Offset of the first record at or behind a time.
    ///
    /// The rows know the highest timestamp up to them, so the first that is late enough names the batch, unless the
    /// record it owes that to was deleted. From there on the headers of the entries name the next batch to look into.
    async fn offset_at_time(&self, timestamp_ms: i64) -> Result<Offset, Error> {
        let bounds = self.bounds();
        let since = self.log.raft_group.timestamp_since(timestamp_ms);
        let mut from = self.first_possible(since).await?;
        while from < bounds.end {
            // One batch.
            let behind = Offset(from.0.saturating_add(1));
            let read = self.read(from, behind, 0).await;
            match read {
                Ok(batches) => {
                    let Some(last) = batches.last() else { break };
                    let next = last.end_offset();
                    if let Some(found) = self.first_in(batches, from, timestamp_ms).await? {
                        return Ok(found);
                    }
                    match self.next_batch_at_time(next, timestamp_ms).await? {
                        Some(base) => from = base,
                        None => break,
                    }
                }
                Err(Error::OffsetOutOfRange { .. }) => {}
                Err(error) => return Err(error),
            }
            // Retention may have overtaken the search, which then goes on with what is still there.
            from = from.max(self.bounds().log_start);
        }
        Ok(bounds.end)
    }

    /// Where the first batch begins, from offset `from` on, whose header says that a record of it is late enough. It
    /// stops before headers and rows that cannot be read, so that the caller meets their damage.
    async fn next_batch_at_time(
        &self,
        from: Offset,
        timestamp_ms: i64,
    ) -> Result<Option<Offset>, Error> {
        let row = self.find(Search::Contains(from)).await?;
        let Some(row) = row.filter(|row| row.base_offset <= from) else {
            return Ok(Some(from));
        };
        let store = self.log.raft_group.store();
        let mut next = (row.index, row.part);
        loop {
            let heads = match store
                .read_heads(next.0, LogIndex(u64::MAX), SEARCH_HEADS)
                .await
            {
                Err(error) if error.is_corrupt() => {
                    let (index, part) = next;
                    let unread = self.first_possible(Search::Part { index, part }).await?;
                    return Ok(Some(unread.max(from)));
                }
                heads => heads.map_err(|error| self.log.storage_error(&error))?,
            };
            if heads.is_empty() {
                // Behind the end of the log, or overtaken by retention: the batch that is first now will do.
                return Ok(self
                    .find(Search::Contains(from))
                    .await?
                    .and_then(|row| (row.base_offset > from).then_some(row.base_offset)));
            }
            for head in heads {
                // A header may describe very many batches.
                tokio::task::yield_now().await;
                let index = head.id.index;
                for part in late_parts(&head, timestamp_ms) {
                    if (index, part) < next {
                        continue;
                    }
                    let search = Search::Part { index, part };
                    let Some(row) = self.find(search).await? else {
                        return Ok(Some(self.first_possible(search).await?.max(from)));
                    };
                    next = (row.index, row.part);
                    if next == (index, part) {
                        return Ok(Some(row.base_offset.max(from)));
                    }
                    // A batch that was refused has no row: the search goes on with the one behind it.
                }
                next = next.max((LogIndex(index.0.saturating_add(1)), 0));
            }
        }
    }

    /// When the first record from an offset on was appended.
    pub(crate) async fn append_time_ms(&self, from: Offset) -> Result<Option<i64>, Error> {
        let Bounds { log_start, end, .. } = self.bounds();
        if from.max(log_start) >= end {
            return Ok(None);
        }
        let search = Search::Contains(from.max(log_start));
        if let Some(row) = self.find(search).await? {
            return Ok(Some(row.append_time_ms));
        }
        // A consumer group that stands at damage must still show its lag.
        let Bracket { before, after } = self.bracket(search).await?;
        Ok(after.or(before).map(|row| row.append_time_ms))
    }

    /// `None` also if the row is damaged.
    async fn find(&self, search: Search) -> Result<Option<OffsetRow>, Error> {
        match self.log.raft_group.store().find(search).await {
            Err(error) if error.is_corrupt() => Ok(None),
            found => found.map_err(|error| self.log.storage_error(&error)),
        }
    }

    pub(super) async fn bracket(&self, search: Search) -> Result<Bracket, Error> {
        let found = self.log.raft_group.store().bracket(search).await;
        found.map_err(|error| self.log.storage_error(&error))
    }

    /// Offset of the first batch that matches, or whose row is lost and may have matched; otherwise the end.
    async fn first_possible(&self, search: Search) -> Result<Offset, Error> {
        // It spares the commit that a bracket waits for.
        if let Some(row) = self.find(search).await? {
            return Ok(row.base_offset.max(self.bounds().log_start));
        }
        let before = self.bracket(search).await?.before;
        let offset = before.map_or(Offset(0), |row| row.end_offset());
        Ok(offset.max(self.bounds().log_start))
    }

    /// Offset of the first record that is late enough. The first batch may begin before `from`, with records that
    /// are deleted.
    async fn first_in(
        &self,
        batches: Vec<ReadBatch>,
        from: Offset,
        timestamp_ms: i64,
    ) -> Result<Option<Offset>, Error> {
        let search = move || {
            for read in batches {
                let packed = read.packed();
                let skipped = from.0.saturating_sub(read.base_offset.0);
                let position = batch::position_at_time(
                    &packed,
                    u32::try_from(skipped).unwrap_or(u32::MAX),
                    read.append_time_ms,
                    timestamp_ms,
                    DECOMPRESSED_BYTES_MAX,
                )?;
                if let Some(position) = position {
                    return Ok(Some(Offset(read.base_offset.0 + u64::from(position))));
                }
            }
            Ok::<_, batch::Error>(None)
        };
        let found = self.decompression.run(&self.client, search).await?;
        found.map_err(|_| self.log.corrupt(Damage::Changed))
    }

    fn out_of_range(&self, offset: i64) -> Error {
        let Bounds { log_start, end, .. } = self.bounds();
        Error::OffsetOutOfRange {
            offset,
            log_start,
            end,
        }
    }
}

impl ReadBatch {
    /// Offset behind the last record.
    pub fn end_offset(&self) -> Offset {
        Offset(self.base_offset.0 + u64::from(self.record_count))
    }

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
        });
        entry = Some((index, headers));
    }
    Some(Attempt::Read(batches))
}

/// The batches of an entry whose headers say that they have a record at or behind a time.
fn late_parts(head: &EntryHead, timestamp_ms: i64) -> Vec<u32> {
    let batches = match head.kind {
        EntryKind::Command => batch_headers(head.header.clone()).unwrap_or_default(),
        EntryKind::Blank | EntryKind::Membership => Vec::new(),
    };
    let late = (0..)
        .zip(batches)
        .filter(|(_, batch)| batch.max_timestamp_ms >= timestamp_ms);
    late.map(|(part, _)| part).collect()
}

fn batch_headers(header: Bytes) -> Option<Vec<BatchHeader>> {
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
