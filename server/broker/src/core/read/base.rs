//! Reads the base of a compacted partition (ADR 0056). The next base may replace it during any read.

use futures::FutureExt as _;
use kelda_consensus::PartitionView;
use kelda_machine::compaction::Source;
use kelda_proto::internal::v1::{CarryRow, ReadResponse};
use kelda_storage::Damage;
use kelda_types::{LogIndex, Offset};
use tokio::time::timeout;

use super::{
    PartitionReader,
    local::{Attempt, LocalReader},
};
use crate::{Error, ReadBatch, TableError, contract::offset, log::Log, timing::CATCH_UP_TIMEOUT};

/// Memory for the decoded hole and time of a record. Small records take less themselves.
const PLACE_BYTES: u64 = (size_of::<u64>() + size_of::<i64>()) as u64;

/// Tells bases apart: a pass that removes a record raises one of its numbers, except the first one over a restored base,
/// whose replaced records may be served a little longer. A partition without a base has the default.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct BaseVersion {
    pub(crate) end: Offset,
    pub(super) tombstone_horizon: Offset,
}

impl From<&PartitionView> for BaseVersion {
    fn from(view: &PartitionView) -> Self {
        let end = Some(view.keep_from.offset)
            .filter(|end| *end > view.log_start && !view.is_cold(view.log_start));
        Self {
            end: end.unwrap_or_default(),
            tombstone_horizon: view.tombstone_horizon,
        }
    }
}

impl From<&ReadResponse> for BaseVersion {
    fn from(response: &ReadResponse) -> Self {
        Self {
            end: offset(response.compacted_offset),
            tombstone_horizon: offset(response.tombstone_horizon),
        }
    }
}

/// The rows from the one that holds an offset; none if no row does.
pub(super) fn rows_from(rows: &[CarryRow], Offset(from): Offset) -> &[CarryRow] {
    match &rows[rows.partition_point(|it| it.end_offset <= from)..] {
        [first, ..] if first.start_offset > from => &[],
        rest => rest,
    }
}

impl Log {
    pub(crate) fn base_version(&self) -> BaseVersion {
        BaseVersion::from(&self.raft_group.view())
    }

    pub(super) fn carry_at(&self, at: Offset) -> Option<CarryRow> {
        self.raft_group
            .with_carries(|rows| rows_from(rows, at).first().copied())
    }

    /// Offsets from this one on that compaction has emptied. Lost carries count too, unless the offset is in one.
    pub(crate) async fn hole_count(&self, from: Offset) -> u64 {
        let ends = self
            .raft_group
            .with_carries(|rows| Some((*rows_from(rows, from).first()?, *rows.last()?)));
        let Some((first, last)) = ends else { return 0 };
        let records_up_to = |row: CarryRow| row.records_before + u64::from(row.record_count);
        let in_first = if from.0 == first.start_offset && first.record_count > 0 {
            first.record_count.into()
        } else if let Some(batch) = self.read_carries(&[first], 0).await.pop() {
            u64::from(batch.record_count) - batch.places().skip_to(from.into())
        } else {
            first.end_offset - from.0
        };
        let later = records_up_to(last).saturating_sub(records_up_to(first));
        (last.end_offset - from.0).saturating_sub(in_first + later)
    }

    /// When the first record from an offset on was appended. `None` if the base does not hold the offset.
    pub(super) async fn carried_time_ms(&self, from: Offset) -> Option<i64> {
        let row = self.raft_group.with_carries(|rows| {
            rows_from(rows, from)
                .iter()
                .find(|it| it.record_count > 0)
                .copied()
        })?;
        let Some(batch) = self.read_carries(&[row], 0).await.pop() else {
            return Some(row.append_time_ms);
        };
        let mut places = batch.places();
        places.skip_to(from.into());
        Some(places.advance().1)
    }

    /// About `bytes_max` of these carries, with one read for each run of neighbouring entries. They end before the first that is
    /// lost, damaged or purged.
    async fn read_carries(&self, rows: &[CarryRow], mut bytes_max: usize) -> Vec<ReadBatch> {
        let mut batches = Vec::with_capacity(rows.len());
        for run in rows.chunk_by(|a, b| a.index + 1 == b.index) {
            let (from, to) = (run[0].index, run[0].index + run.len() as u64);
            let reading = self
                .raft_group
                .store()
                .read(LogIndex(from), LogIndex(to), bytes_max);
            let mut entries = reading.await.unwrap_or_default().into_iter();
            for row in run {
                let part = entries.next().and_then(|mut it| it.parts.pop());
                let places = (u64::from(row.record_count) * PLACE_BYTES) as usize;
                let part =
                    part.filter(|it| batches.is_empty() || it.bytes.len() + places <= bytes_max);
                let Some(part) = part else { return batches };
                bytes_max = bytes_max.saturating_sub(part.bytes.len() + places);
                match ReadBatch::from_carry(*row, part.bytes) {
                    Some(batch) => batches.push(batch),
                    None => return batches,
                }
            }
        }
        batches
    }
}

impl LocalReader {
    /// As [`LocalReader::read`], for compaction and the key index. Records that the log marks as lost are no error.
    pub(crate) async fn sources(
        &self,
        from: Offset,
        bytes_max: usize,
    ) -> Result<Vec<Source>, Error> {
        let batches = match self.attempt(from, Offset(u64::MAX), bytes_max).await? {
            Attempt::Read(batches) => batches,
            Attempt::Lost(offsets) => return Ok(vec![Source::Lost(offsets)]),
            Attempt::Failed(_) => self.read_at_damage(from).boxed().await?,
        };
        Ok(batches.iter().map(ReadBatch::source).collect())
    }

    /// As [`LocalReader::read`], with the base that was in force throughout.
    pub(super) async fn read_versioned(
        &self,
        from: Offset,
        to: Offset,
        bytes_max: usize,
    ) -> Result<(Vec<ReadBatch>, BaseVersion), Error> {
        loop {
            let version = self.log.base_version();
            let batches = self.read(from, to, bytes_max).await?;
            if self.log.base_version() == version {
                return Ok((batches, version));
            }
        }
    }

    /// As [`LocalReader::attempt`], for an offset that the appended batches no longer serve: it is in the base or in the tier.
    pub(super) async fn attempt_base(
        &self,
        from: Offset,
        to: Offset,
        bytes_max: usize,
    ) -> Result<Attempt, Error> {
        if self.view().is_cold(from) {
            let read = self.log.cold.read(&self.log, from..to, bytes_max).await;
            return read.map(Attempt::Read);
        }
        let rows = self.log.raft_group.with_carries(|rows| {
            let rows = rows_from(rows, from);
            let before = |it: &CarryRow| it.bytes_before + it.records_before * PLACE_BYTES;
            let count = rows.partition_point(|it| {
                it.start_offset < to.0
                    && before(it).saturating_sub(before(&rows[0])) <= bytes_max as u64
            });
            rows[..count].to_vec()
        });
        let batches = self.log.read_carries(&rows, bytes_max).await;
        let attempt = match batches.is_empty() {
            true => self.attempt_carry(from).await?,
            false => Attempt::Read(batches),
        };
        // A base is served a moment before the view shows it. A reader must not pass a dropped tombstone meanwhile.
        let base = self.log.raft_group.compaction().base.unwrap_or_default();
        let horizon = offset(base.tombstone_horizon);
        self.wait_for_view(|it| it.tombstone_horizon.max(it.log_start) >= horizon)
            .await?;
        Ok(attempt)
    }

    /// Finds out why a carry could not be read.
    async fn attempt_carry(&self, from: Offset) -> Result<Attempt, Error> {
        loop {
            let view = self.view();
            let read = self.log.raft_group.read_base(from).await;
            self.check_retained(from)?;
            match read {
                Ok(Some(Source::Carry(row, part))) => {
                    // Its checksum is right, so all replicas have the same.
                    let batch = ReadBatch::from_carry(row, part)
                        .ok_or_else(|| self.log.corrupt(Damage::Changed))?;
                    return Ok(Attempt::Read(vec![batch]));
                }
                Ok(Some(lost)) => return Ok(Attempt::Lost(lost.offsets())),
                // A trim is applied that the view does not show yet.
                Ok(None) => self.wait_for_view(|it| *it != view).await?,
                Err(error) => {
                    let damage = error
                        .damage()
                        .ok_or_else(|| self.log.storage_error(&error))?;
                    self.log.condemn()?;
                    return Ok(Attempt::Failed(damage));
                }
            }
        }
    }

    async fn wait_for_view(&self, holds: impl Fn(&PartitionView) -> bool) -> Result<(), Error> {
        let mut views = self.log.raft_group.watch();
        match timeout(CATCH_UP_TIMEOUT, views.wait_for(holds)).await {
            Ok(Ok(_)) => Ok(()),
            _ => Err(self.log.gone().unwrap_or(Error::NotReady)),
        }
    }
}

impl PartitionReader {
    /// Fails if compaction has dropped a tombstone that a reader with this horizon has not reached. Call it after each read, with
    /// the offset at which that began, and discard its records on a failure.
    pub fn check_deletions(&self, offset: Offset, known: Option<Offset>) -> Result<(), Error> {
        let Some(known) = known else { return Ok(()) };
        let horizon = self.bounds().tombstone_horizon;
        if horizon <= known.max(offset) {
            return Ok(());
        }
        Err(Error::Table(TableError::DeletionsMissed {
            topic: self.topic.name.clone(),
            partition: self.number,
            offset,
            horizon,
        }))
    }
}
