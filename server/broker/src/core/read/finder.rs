//! Finds records by their timestamps, for a caller who may describe a topic but need not be allowed to read it.

use std::time::Duration;

use futures::FutureExt as _;
use kelda_proto::batch::timestamp_of;
use kelda_types::PartitionNumber;

use super::{PartitionReader, Reader};
use crate::{Bounds, Error, Proof, Start, contract::offset, may};

/// The search for the highest timestamp multiplies its step by this until it overshoots.
const STEP_GROWTH: i64 = 16;

/// Searches the records that a partition had when its leader was confirmed.
pub struct OffsetFinder {
    reader: PartitionReader,
    bounds: Bounds,
    skips_damaged: bool,
}

/// A record that an [`OffsetFinder`] has found.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TimedOffset {
    /// Its offset.
    pub offset: i64,
    /// Its timestamp, or its append time if it has none.
    pub timestamp_ms: i64,
}

impl Reader {
    /// Asks a partition's leader for its bounds. With `skips_damaged`, a time among damaged records means the next readable one.
    pub async fn offset_finder(
        &self,
        proof: &Proof<may::Describe>,
        number: PartitionNumber,
        skips_damaged: bool,
    ) -> Result<OffsetFinder, Error> {
        self.path.readiness.check()?;
        let handle = self.path.lookup.find_known_topic(proof.name()).await?;
        let reader = self.open(&handle.topic, number).boxed().await?;
        Ok(OffsetFinder {
            bounds: reader.bounds(),
            reader,
            skips_damaged,
        })
    }
}

impl OffsetFinder {
    /// The bounds that the leader has confirmed.
    pub fn bounds(&self) -> Bounds {
        self.bounds
    }

    /// The first record with this timestamp or a later one.
    pub async fn at_time(&self, timestamp_ms: i64) -> Result<Option<TimedOffset>, Error> {
        let finding = self
            .reader
            .find_start(Start::Timestamp(timestamp_ms), self.skips_damaged);
        self.first_from(finding.boxed().await?.into()).await
    }

    /// The first record with the highest timestamp.
    ///
    /// The log's running maximum may belong to a deleted record, so this searches by time. The last record is the first guess:
    /// if it is right, two searches suffice.
    pub async fn highest(&self) -> Result<Option<TimedOffset>, Error> {
        if self.bounds.log_start >= self.bounds.end {
            return Ok(None);
        }
        // The searches meet any error that matters again.
        let last = self.first_from(i64::from(self.bounds.end) - 1).await;
        let mut low = last.ok().flatten().map_or(0, |it| it.timestamp_ms.max(0));
        let (mut high, mut step) = (i64::MAX, 1_i64);
        while low < high {
            let probe = low + step.min((high - low) / 2 + 1);
            match self.at_time(probe).await? {
                Some(found) if found.timestamp_ms >= probe => low = found.timestamp_ms,
                _ => high = probe - 1,
            }
            step = step.saturating_mul(STEP_GROWTH);
        }
        self.at_time(low).await
    }

    async fn first_from(&self, mut from: i64) -> Result<Option<TimedOffset>, Error> {
        while from < i64::from(self.bounds.end) {
            match self.reader.page(from).boxed().await {
                Ok(page) => {
                    return Ok(page.records_from(from).next().map(|it| TimedOffset {
                        offset: it.offset,
                        timestamp_ms: timestamp_of(it.encoded).unwrap_or(it.append_time_ms),
                    }));
                }
                Err(error) if error.is_loading() => {
                    self.reader.load_within(offset(from), Duration::ZERO).await;
                }
                // Retention has overtaken the search. The caller has named no offset, and may simply ask again.
                Err(Error::OffsetOutOfRange { .. }) => return Err(Error::NotReady),
                Err(error) => {
                    let damaged = error
                        .damaged()
                        .filter(|it| self.skips_damaged && it.end > from);
                    from = damaged.ok_or(error)?.end;
                }
            }
        }
        Ok(None)
    }
}
