//! Finds the offset of a time, and the time of an offset, in this node's replica.

use futures::FutureExt as _;
use kelda_proto::{batch, internal::v1::CarryRow, limits::DECOMPRESSED_BYTES_MAX};
use kelda_storage::{Bracket, Damage, EntryHead, EntryKind, Search};
use kelda_types::{LogIndex, Offset, OffsetRow};

use super::{
    base::rows_from,
    local::{LocalReader, batch_headers},
};
use crate::{Bounds, Error, ReadBatch, contract::offset};

/// Headers of entries that a search by time reads in one go, and holds in memory.
const SEARCH_HEADS: usize = 64;

impl LocalReader {
    /// Offset of the first record at or behind a time.
    pub(super) async fn offset_at_time(&self, timestamp_ms: i64) -> Result<Offset, Error> {
        loop {
            let (version, local_start) = (self.log.base_version(), self.appended_from());
            if let Some(found) = self.cold_at_time(timestamp_ms, local_start).boxed().await? {
                return Ok(found);
            }
            let found = match self.carried_at_time(timestamp_ms).await? {
                Some(found) => found,
                None => self.appended_at_time(timestamp_ms).await?,
            };
            self.check_lost_before(found, timestamp_ms).await?;
            // Otherwise records may have moved into the base or the tier between the searches.
            let view = self.view();
            if self.log.base_version() == version && !view.is_cold(local_start.max(view.log_start))
            {
                return Ok(found);
            }
        }
    }

    /// Fails with their damage if a time lies between the records around lost carries, as it does for lost batches.
    async fn check_lost_before(&self, found: Offset, timestamp_ms: i64) -> Result<(), Error> {
        let log_start = self.bounds().log_start;
        // The stand-in for a damaged carry has its times, so the search has judged it.
        let is_untimed = |it: &CarryRow| it.record_count == 0 && it.max_timestamp_ms == 0;
        let lost = self.log.raft_group.with_carries(|rows| {
            let rows = rows_from(rows, log_start);
            let before = &rows[..rows.partition_point(|it| it.end_offset <= found.0)];
            let first = before.iter().rev().take_while(|it| is_untimed(it)).last()?;
            Some(Offset(first.start_offset).max(log_start)..Offset(before.last()?.end_offset))
        });
        let Some(lost) = lost else { return Ok(()) };
        // The search has read the found record, so one that cannot be read is another.
        let next = self
            .read(lost.end, Offset(lost.end.0 + 1), 0)
            .await
            .unwrap_or_default();
        let is_next = self.first_in(next.clone(), lost.end, i64::MIN).await? == Some(found);
        if !is_next
            || self
                .first_in(next, found, timestamp_ms.saturating_add(1))
                .await?
                != Some(found)
        {
            return Ok(());
        }
        match self.read(lost.start, lost.end, 0).await {
            Err(Error::OffsetOutOfRange { .. }) => Ok(()),
            read => read.map(drop),
        }
    }

    /// Searches the base.
    async fn carried_at_time(&self, timestamp_ms: i64) -> Result<Option<Offset>, Error> {
        let mut from = Offset(0);
        loop {
            from = from.max(self.bounds().log_start);
            let row = self.log.raft_group.with_carries(|rows| {
                rows_from(rows, from)
                    .iter()
                    .find(|it| it.max_timestamp_ms >= timestamp_ms)
                    .copied()
            });
            let Some(row) = row else { return Ok(None) };
            from = from.max(Offset(row.start_offset));
            let batches = match self.read(from, Offset(from.0 + 1), 0).await {
                Err(Error::OffsetOutOfRange { .. }) => continue,
                read => read?,
            };
            match self.first_in(batches, from, timestamp_ms).await? {
                None => from = Offset(row.end_offset),
                found => return Ok(found),
            }
        }
    }

    /// Searches the batches after the base.
    ///
    /// The rows know the highest timestamp up to them, so the first that is late enough names the batch, unless the
    /// record it owes that to was deleted. From there on the headers of the entries name the next batch to look into.
    async fn appended_at_time(&self, timestamp_ms: i64) -> Result<Offset, Error> {
        let bounds = self.bounds();
        let since = self.log.raft_group.timestamp_since(timestamp_ms);
        let mut from = self.first_possible(since).await?;
        while from < bounds.end {
            // One batch.
            let behind = Offset(from.0.saturating_add(1));
            let read = self.read_loaded(from, behind, 0).await;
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
            from = from.max(self.appended_from());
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
        if let Some((time_ms, _)) = self.estimate_cold(from.max(log_start)) {
            return Ok(Some(time_ms));
        }
        if let Some(time_ms) = self.log.carried_time_ms(from.max(log_start)).boxed().await {
            return Ok(Some(time_ms));
        }
        let search = Search::Contains(from.max(self.appended_from()));
        if let Some(row) = self.find(search).await? {
            return Ok(Some(row.append_time_ms));
        }
        // A consumer group that stands at damage must still show its lag.
        let Bracket { before, after } = self.bracket(search).await?;
        Ok(after.or(before).map(|row| row.append_time_ms))
    }

    /// `None` also if the row is damaged.
    pub(super) async fn find(&self, search: Search) -> Result<Option<OffsetRow>, Error> {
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
            return Ok(row.base_offset.max(self.appended_from()));
        }
        let before = self.bracket(search).await?.before;
        let offset = before.map_or(Offset(0), |row| row.end_offset());
        Ok(offset.max(self.appended_from()))
    }

    /// Offset of the first record that is late enough. The first batch may begin before `from`, with records that
    /// are deleted.
    pub(super) async fn first_in(
        &self,
        batches: Vec<ReadBatch>,
        from: Offset,
        timestamp_ms: i64,
    ) -> Result<Option<Offset>, Error> {
        let search = move || {
            batches
                .iter()
                .find_map(|it| first_late(it, from, timestamp_ms).transpose())
                .transpose()
        };
        let found = self.decompression.run(&self.client, search).await?;
        found.map_err(|damage| self.log.corrupt(damage))
    }
}

/// Offset of the first late record of a batch from `from` on.
fn first_late(read: &ReadBatch, from: Offset, timestamp_ms: i64) -> Result<Option<Offset>, Damage> {
    if read.sparse.is_none() {
        let skipped = from.0.saturating_sub(read.base_offset.0);
        let position = batch::position_at_time(
            &read.packed(),
            u32::try_from(skipped).unwrap_or(u32::MAX),
            read.append_time_ms,
            timestamp_ms,
            DECOMPRESSED_BYTES_MAX,
        );
        let position = position.map_err(|_| Damage::Changed)?;
        return Ok(position.map(|it| Offset(read.base_offset.0 + u64::from(it))));
    }
    let mut records = read.records_from(from.into()).ok_or(Damage::Changed)?;
    while let Some(record) = records.next_record().map_err(|_| Damage::Changed)? {
        if batch::timestamp_of(record.encoded).unwrap_or(record.append_time_ms) >= timestamp_ms {
            return Ok(Some(offset(record.offset)));
        }
    }
    Ok(None)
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
