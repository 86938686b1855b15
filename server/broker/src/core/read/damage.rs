//! Finds how far damage reaches, and lets readers skip it.

use std::{ops::Range, time::Duration};

use kelda_proto::v1::ConsumeGap;
use kelda_storage::{Bracket, Damage, Search};
use kelda_types::Offset;
use tokio::time::Instant;

use super::{
    PartitionReader,
    local::{Attempt, LocalReader},
};
use crate::{Error, ReadBatch, Start, contract::offset};

/// Reads after which a range ends, even if more damage follows. One covers a batch, or any number of lost offset rows.
const PROBES_MAX: usize = 256;
/// The same in time: a failing disk may take seconds for each read.
const PROBING_MAX: Duration = Duration::from_secs(1);

impl LocalReader {
    /// Reads a batch again that has just failed, since a read error may pass. Otherwise names the damaged offsets.
    pub(super) async fn read_at_damage(&self, from: Offset) -> Result<Vec<ReadBatch>, Error> {
        let deadline = Instant::now() + PROBING_MAX;
        let (mut range, damage) = match self.probe(from).await? {
            Attempt::Read(batches) => return Ok(batches),
            Attempt::Lost(range) => (range, Damage::Missing),
            Attempt::Failed(damage) => (self.damage_around(from).await?, damage),
        };
        for _ in (0..PROBES_MAX).take_while(|_| Instant::now() < deadline) {
            range.end = match self.probe(range.end).await {
                Ok(Attempt::Lost(next)) => next.end,
                Ok(Attempt::Failed(_)) => self.damage_around(range.end).await?.end,
                Ok(Attempt::Read(_)) | Err(_) => break,
            };
        }
        let view = self.view();
        // The base may have the first records of a damaged batch.
        let floor = Some(view.keep_from.offset).filter(|it| *it <= from);
        let start = range.start.max(floor.unwrap_or(view.log_start));
        self.check_retained(from)?;
        Err(self.log.damaged(start.into()..range.end.into(), damage))
    }

    async fn probe(&self, at: Offset) -> Result<Attempt, Error> {
        self.attempt(at, Offset(at.0 + 1), 0).await
    }

    /// The carry or batch that has an offset; if its row is lost, all offsets between the nearest readable rows.
    async fn damage_around(&self, at: Offset) -> Result<Range<Offset>, Error> {
        if let Some(row) = self.log.carry_at(at) {
            return Ok(Offset(row.start_offset)..Offset(row.end_offset));
        }
        // First, so that records which come meanwhile do not count as lost.
        let end = self.bounds().end;
        let Bracket { before, after } = self.bracket(Search::Contains(at)).await?;
        let start = before.map_or(Offset(0), |row| row.end_offset());
        Ok(match after {
            Some(row) if row.base_offset <= at => row.base_offset..row.end_offset(),
            Some(row) => start..row.base_offset,
            None => start..end,
        })
    }
}

impl PartitionReader {
    /// As [`PartitionReader::resolve`]. If a time may lie among damaged records, a reader that skips them starts there, and so
    /// hears of them.
    pub async fn find_start(&self, start: Start, skips_damaged: bool) -> Result<Offset, Error> {
        self.resolve(start).await.or_else(|error| {
            let damaged = error.damaged().filter(|_| skips_damaged);
            Ok(offset(damaged.ok_or(error)?.start))
        })
    }

    /// Counts the damaged records at the start of `wanted` as skipped. Gives any other error of a read back.
    pub fn skip_damaged(&self, wanted: Range<Offset>, error: Error) -> Result<ConsumeGap, Error> {
        let end = error.damaged().map(|it| offset(it.end).min(wanted.end));
        let end = end.filter(|end| *end > wanted.start).ok_or(error)?;
        self.reader
            .path
            .metrics
            .skipped_damaged(end.0 - wanted.start.0);
        Ok(ConsumeGap {
            partition: self.number.0,
            from_offset: wanted.start.into(),
            to_offset: end.into(),
            damaged: true,
            ..ConsumeGap::default()
        })
    }
}
