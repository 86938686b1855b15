//! Applies a filter on the node that has the log, so that only matches cross the network.
//!
//! A scan is made of *slices*. Each takes a turn on a thread for scans, for one page or a bounded amount of fuel. Records are judged
//! in their encoded form, and only those that are returned are copied.

use std::{
    ops::Range,
    sync::{Arc, Weak},
    time::{Duration, Instant},
};

use bytes::Bytes;
use futures::FutureExt as _;
use kelda_cel::{Filter, Record};
use kelda_machine::consumer_group::PartitionId;
use kelda_proto::{
    batch::framed_len,
    internal::v1::{Scan, Scanned, ScannedRecord, read_request::Question},
};
use kelda_storage::Damage;
use tokio::time::timeout;

use super::{
    Reader,
    local::LocalReader,
    pages::{PAGE_BYTES, Packed, Page},
    records::{PageRecord, RECORD_OVERHEAD_MAX},
};
use crate::{Error, Start, contract::offset, timing::CATCH_UP_TIMEOUT};

/// A slice ends with the record that takes it beyond this: about a millisecond.
const SLICE_FUEL: u64 = 50_000;
/// After so long a scan begins no further slice, so that its matches are delivered and other partitions get their turn.
const SCAN_TIME: Duration = Duration::from_millis(20);
/// Records that one scan returns, since each takes memory beside its bytes.
pub(super) const RECORDS_MAX: u64 = 8192;

/// A scan that is under way.
struct Scanning {
    filter: Filter,
    id: PartitionId,
    scan: Scan,
    found: Scanned,
    /// The sum of [`sent_bytes`], and of the causes of failures.
    bytes: u64,
    is_over: bool,
}

/// Where a slice gets its page.
enum Input {
    /// A slice that waits for its turn must not keep a page that the cache has dropped.
    Cached(Weak<Page>),
    Read(Packed),
}

/// Most bytes that an encoded record takes in a message.
pub(super) fn sent_bytes(encoded: &[u8]) -> u64 {
    (encoded.len() + RECORD_OVERHEAD_MAX) as u64
}

impl Reader {
    /// Scans for a coordinator, at the partition's leader, and goes on after failures. It judges at least the first record.
    pub(crate) async fn scan_log(
        &self,
        topic: &str,
        id: PartitionId,
        filter: &str,
        offsets: Range<i64>,
        records_max: u64,
    ) -> Result<Scanned, Error> {
        let scan = Scan {
            filter: filter.to_owned(),
            catalog_version: self.catalog().version(),
            start_offset: offsets.start,
            end_offset: offsets.end,
            records_max,
            bytes_max: PAGE_BYTES as u64,
            scanned_bytes_max: u64::MAX,
            passes_failures: true,
        };
        let read = self
            .ask_log(topic, id, Question::Scan(scan))
            .boxed()
            .await?;
        read.scanned
            .filter(|it| it.next_offset > offsets.start)
            .ok_or(Error::NotReady)
    }

    /// Scans the replica here. It judges at least one record, if there is one.
    pub(super) async fn scan_here(
        &self,
        local: &LocalReader,
        id: PartitionId,
        scan: &Scan,
    ) -> Result<Scanned, Error> {
        self.wait_for_schemas(scan.catalog_version).await?;
        local.resolve(Start::Offset(scan.start_offset)).await?;
        let end_offset = scan.end_offset.min(local.bounds().end.into());
        let mut scanning = Scanning {
            filter: self.filter(&scan.filter, &local.log.topic).await?,
            id,
            scan: Scan {
                filter: String::new(),
                end_offset,
                ..*scan
            },
            found: Scanned {
                next_offset: scan.start_offset,
                ..Scanned::default()
            },
            bytes: 0,
            is_over: scan.start_offset >= end_offset,
        };
        let started = Instant::now();
        while !scanning.is_over {
            let next = scanning.found.next_offset;
            let has_moved = next > scan.start_offset;
            if has_moved && started.elapsed() >= SCAN_TIME {
                break;
            }
            let input = match self.input(local, id, next).await {
                // The next scan starts there, and gets the error.
                Err(_) if has_moved => break,
                input => input?,
            };
            let reader = self.clone();
            let slice = move || reader.slice(scanning, input);
            let sliced = self.path.scans.run(&self.client, slice).await?;
            scanning = sliced.ok_or_else(|| local.log.corrupt(Damage::Changed))?;
        }
        Ok(scanning.found)
    }

    async fn wait_for_schemas(&self, catalog_version: u64) -> Result<(), Error> {
        let is_known = || self.catalog().version() >= catalog_version;
        if !is_known() {
            let mut directory = self.path.lookup.watch();
            // The catalog is checked below, since it may be ahead of the directory.
            let _ = timeout(CATCH_UP_TIMEOUT, directory.wait_for(|_| is_known())).await;
        }
        is_known().then_some(()).ok_or(Error::NotReady)
    }

    async fn input(&self, local: &LocalReader, id: PartitionId, at: i64) -> Result<Input, Error> {
        Ok(match self.cached_here(local, id, at)? {
            Some(page) => Input::Cached(Arc::downgrade(&page)),
            None => Input::Read(Packed::read(local, offset(at), PAGE_BYTES).await?),
        })
    }

    /// `None` if the batches cannot be decoded.
    fn slice(&self, mut scanning: Scanning, input: Input) -> Option<Scanning> {
        match input {
            Input::Cached(page) => {
                if let Some(page) = page.upgrade() {
                    scanning.judge(&page);
                }
            }
            Input::Read(read) => {
                let page = Page::unpack(&read).filter(|it| it.has(scanning.found.next_offset))?;
                scanning.judge(&page);
                // A page that is scanned to its end would only push others out of the cache.
                if page.has(scanning.found.next_offset) {
                    self.path.pages.add(scanning.id, &Arc::new(page));
                }
            }
        }
        Some(scanning)
    }
}

impl Scanning {
    fn judge(&mut self, page: &Page) {
        let mut fuel = 0;
        for record in page.records_from(self.found.next_offset) {
            let before = self.found.records.len();
            // The scan ends in a hole.
            if record.offset >= self.scan.end_offset {
                self.count_hole(before, self.scan.end_offset);
                (self.found.next_offset, self.is_over) = (self.scan.end_offset, true);
                return;
            }
            let view = Record {
                encoded: record.encoded,
                partition: self.id.number.0.into(),
                offset: record.offset,
                append_time_ms: record.append_time_ms,
            };
            let fits = match self.filter.matches(&view, &mut fuel) {
                Ok(false) => true,
                Ok(true) => self.add(record, String::new()),
                Err(error) => self.add(record, error.to_string()),
            };
            if fits {
                self.count_hole(before, record.offset);
                self.found.next_offset = record.offset + 1;
                self.found.scanned_bytes += framed_len(record.encoded.len()) as u64;
            }
            self.is_over |= !fits
                || self.found.next_offset >= self.scan.end_offset
                || self.found.scanned_bytes >= self.scan.scanned_bytes_max;
            if self.is_over || fuel >= SLICE_FUEL {
                return;
            }
        }
    }

    /// Notes that the unscanned offsets up to `end` are empty. So many found records lie `before` them.
    fn count_hole(&mut self, before: usize, end: i64) {
        if end > self.found.next_offset {
            self.found.holes.resize(before + 1, 0);
            self.found.holes[before] += end - self.found.next_offset;
        }
    }

    /// Returns whether the record fits.
    fn add(&mut self, record: PageRecord<'_>, failure: String) -> bool {
        let count = self.found.records.len() as u64;
        self.bytes += sent_bytes(record.encoded) + failure.len() as u64;
        // Only the next match ends a full scan, so that a member without credit has no unmatched records as lag.
        if count > 0
            && (self.bytes > self.scan.bytes_max || count >= self.scan.records_max.min(RECORDS_MAX))
        {
            return false;
        }
        self.is_over = !failure.is_empty() && !self.scan.passes_failures;
        self.found.records.push(ScannedRecord {
            offset: record.offset,
            encoded: Bytes::copy_from_slice(record.encoded),
            append_time_ms: record.append_time_ms,
            has_timestamp: record.has_timestamp,
            failure,
        });
        true
    }
}

#[cfg(test)]
mod tests {
    use kelda_types::{PartitionNumber, TopicId};

    use super::*;

    #[test]
    fn the_causes_of_failures_count_in_the_size_of_a_scan() {
        let mut scanning = Scanning {
            filter: Filter::compile("true", None).unwrap(),
            id: PartitionId {
                topic: TopicId(1),
                number: PartitionNumber(0),
            },
            scan: Scan {
                records_max: RECORDS_MAX,
                bytes_max: 2 * (RECORD_OVERHEAD_MAX as u64 + 200),
                passes_failures: true,
                ..Scan::default()
            },
            found: Scanned::default(),
            bytes: 0,
            is_over: false,
        };
        let empty = ScannedRecord::default();
        let fits = [200, 200, 1].map(|it| scanning.add((&empty).into(), "x".repeat(it)));
        assert_eq!(fits, [true, true, false]);
    }
}
