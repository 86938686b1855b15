//! Filtered reads for clients: one step of a stream, and a long poll.

use std::{
    ops::Range,
    time::{Duration, Instant},
};

use futures::FutureExt as _;
use kelda_admission::Answer;
use kelda_proto::{
    batch::framed_len,
    internal::v1::{Scan, Scanned, ScannedRecord, read_request::Question},
};
use kelda_types::{Amount, Offset};
use tokio::time::timeout;

use super::{
    PartitionReader, Reader, Source, loading::THROTTLE_MAX, records::MESSAGE_OVERHEAD_MAX,
    scan::sent_bytes,
};
use crate::{
    Error, Fetch, Fetched, More, Proof, Throttle, contract::offset, directory::lookup::undemanded,
    may,
};

/// A fetch scans at least so long for its first match, even if it is not to wait.
const SEARCH_TIME_MIN: Duration = Duration::from_millis(250);

/// The records that a filtered read has found.
#[derive(Debug)]
pub struct Matches {
    /// In ascending order.
    pub records: Vec<ScannedRecord>,
    /// Offset after the last scanned record.
    pub next_offset: Offset,
    /// Bytes of all scanned records.
    pub scanned_bytes: u64,
}

impl Matches {
    fn none_before(next_offset: Offset) -> Self {
        Self {
            records: Vec::new(),
            next_offset,
            scanned_bytes: 0,
        }
    }

    /// Its records, and their bytes without offsets and times.
    pub fn amount(&self) -> Amount {
        let sizes = self
            .records
            .iter()
            .map(|it| framed_len(it.encoded.len()) as u64);
        Amount {
            records: self.records.len() as u64,
            bytes: sizes.sum(),
        }
    }

    fn message_bytes_max(&self) -> usize {
        self.records
            .iter()
            .map(|it| sent_bytes(&it.encoded) as usize)
            .sum()
    }
}

impl Reader {
    /// As [`Reader::fetch`], but the records are the matches. They are counted for the quotas, and fit the permit.
    pub async fn fetch_filtered(
        &self,
        proof: &Proof<may::Consume>,
        call: &Fetch,
        filter: &str,
        throttle: &Throttle,
        budget: &Answer,
    ) -> Result<(Fetched, Matches), Error> {
        proof.check_covers(&call.topic)?;
        let started = Instant::now();
        let handle = self
            .path
            .lookup
            .find_topic(&call.topic, call.topic_id)
            .await?;
        self.check_filter(filter, &call.topic).await?;
        let fetching = async {
            let reader = self.open(&handle.topic, call.partition).await?;
            reader.search(call, filter, throttle, budget).await
        };
        let fetched = fetching
            .boxed()
            .await
            .map_err(|error| match call.topic_id {
                Some(_) => error,
                None => undemanded(error),
            })?;
        self.path.metrics.fetch_answered(started.elapsed());
        Ok(fetched)
    }
}

impl PartitionReader {
    /// Checks a filter against the schema of its topic. An empty one is none.
    pub async fn check_filter(&self, filter: &str) -> Result<(), Error> {
        self.reader
            .check_filter(filter, &self.topic.name)
            .boxed()
            .await
    }

    /// Scans some of these offsets, for matches that fit into a message of the size `wanted`, and for no more than a portion of
    /// the quotas. It stops before a record on which the filter fails.
    ///
    /// # Errors
    /// [`Error::FilterFailed`] if that is the first record, and those of any read.
    pub async fn read_filtered(
        &self,
        filter: &str,
        offsets: Range<Offset>,
        wanted: Amount,
        throttle: &Throttle,
    ) -> Result<Matches, Error> {
        let portion = throttle.portion(&self.topic.name);
        let scan = Scan {
            filter: filter.to_owned(),
            catalog_version: self.reader.catalog().version(),
            start_offset: offsets.start.into(),
            end_offset: i64::try_from(offsets.end.0).unwrap_or(i64::MAX),
            records_max: wanted.records.min(portion.records),
            bytes_max: wanted.bytes.saturating_sub(MESSAGE_OVERHEAD_MAX as u64),
            scanned_bytes_max: portion.bytes,
            passes_failures: false,
        };
        let mut scanned = self.scan(scan).boxed().await?;
        if let Some(failed) = scanned.records.pop_if(|it| !it.failure.is_empty()) {
            if offset(failed.offset) == offsets.start {
                return Err(Error::FilterFailed {
                    topic: self.topic.name.clone(),
                    partition: self.number,
                    offset: failed.offset,
                    cause: failed.failure,
                });
            }
            scanned.next_offset = failed.offset;
        }
        Ok(Matches {
            records: scanned.records,
            next_offset: offset(scanned.next_offset),
            scanned_bytes: scanned.scanned_bytes,
        })
    }

    async fn scan(&self, scan: Scan) -> Result<Scanned, Error> {
        let remote = match self.source() {
            Source::Here(local) => match self.reader.scan_here(&local, self.id(), &scan).await {
                Err(error) if local.is_for_leader(&error) => self.go_on_there().await?,
                scanned => return scanned,
            },
            Source::There(remote) => remote,
        };
        remote
            .ask(Question::Scan(scan))
            .await?
            .scanned
            .ok_or(Error::NotReady)
    }

    /// Scans and waits until there is a match, or the time is over.
    async fn search(
        &self,
        call: &Fetch,
        filter: &str,
        throttle: &Throttle,
        budget: &Answer,
    ) -> Result<(Fetched, Matches), Error> {
        let started = Instant::now();
        let from = self.find_start(call.start, call.skip_damaged).await?;
        let (mut next, mut gap, first_end) = (from, None, self.bounds().end);
        let tombstone_horizon = self.bounds().tombstone_horizon;
        let (matches, permit) = loop {
            let permit = budget.reserve(self.memory_for(call.bytes_max)).await;
            let wanted = Amount {
                records: u64::MAX,
                bytes: permit.limit(call.bytes_max) as u64,
            };
            let rest = next..Offset(u64::MAX);
            let read = self
                .read_filtered(filter, rest.clone(), wanted, throttle)
                .await;
            if !matches!(read, Err(Error::OffsetOutOfRange { .. })) {
                self.check_deletions(next, call.tombstone_horizon)?;
            }
            let matches = match read {
                // With a position to tell, a search that has had its time does not wait for the store.
                Err(error) if error.is_loading() => {
                    if next > from && started.elapsed() >= call.wait_max.max(SEARCH_TIME_MIN) {
                        break (Matches::none_before(next), permit);
                    }
                    drop(permit);
                    let left = THROTTLE_MAX.saturating_sub(started.elapsed());
                    let _ = timeout(SEARCH_TIME_MIN, self.load_within(next, left)).await;
                    continue;
                }
                Err(error) if call.skip_damaged => {
                    let skipped = gap.insert(self.skip_damaged(rest, error)?);
                    break (Matches::none_before(offset(skipped.to_offset)), permit);
                }
                read => read?,
            };
            let bytes = matches.message_bytes_max();
            // The refusal makes the next permit a full one.
            if !permit.fits(bytes) && !budget.keep(&permit, bytes) {
                continue;
            }
            match throttle.deliver_scanned(&call.topic, matches.amount(), matches.scanned_bytes) {
                Ok(()) => next = matches.next_offset,
                // The client has paid for getting so far.
                Err(_) if next > from => break (Matches::none_before(next), permit),
                Err(exceeded) => return Err(throttle.refusal(exceeded)),
            }
            let left = call.wait_max.saturating_sub(started.elapsed());
            let has_searched = next >= first_end || started.elapsed() >= SEARCH_TIME_MIN;
            if !matches.records.is_empty() || (left.is_zero() && has_searched) {
                break (matches, permit);
            }
            drop(permit);
            if let Ok(waited) = timeout(left, self.wait(More::behind(next))).await {
                waited?;
            }
        };
        let mut bounds = self.bounds();
        bounds.tombstone_horizon = tombstone_horizon;
        let fetched = Fetched {
            from,
            gap,
            batches: Vec::new(),
            permit,
            bounds,
            topic_id: self.topic.id,
        };
        Ok((fetched, matches))
    }
}
