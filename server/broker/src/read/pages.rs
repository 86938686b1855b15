//! Pages: consecutive records, decompressed and indexed. Members of consumer groups take a few records of a batch at a time;
//! without the node's cache of pages, each would read and decompress the whole batch again.

use std::{
    collections::{BTreeMap, VecDeque},
    ops::Range,
    sync::{Arc, Mutex},
    time::{Duration, Instant},
};

use futures::FutureExt as _;
use kelda_machine::consumer_group::PartitionId;
use kelda_proto::{
    internal::v1::ReadResponse,
    v1::{Compression, RecordBatch, StoredBatch},
};
use kelda_storage::Damage;
use kelda_types::lock::Locked as _;

use super::{
    Reader,
    records::{BatchRecords, PageRecord},
    remote::offset,
};
use crate::Error;

/// Memory of the cache: two of the largest batches.
const CACHE_BYTES: usize = 36 << 20;
/// A new page evicts those of this age, so that a light load does not fill the cache with pages that nobody needs.
const AGE_MAX: Duration = Duration::from_secs(60);
/// A page ends with the batch that takes it beyond this.
pub(super) const PAGE_BYTES: usize = 256 << 10;
/// Memory of a page beside its records, about.
const PAGE_EXTRA_BYTES: usize = 256;
/// How long a page is used on a node that has no replica, and so does not hear when records are deleted.
const UNCHECKED: Duration = Duration::from_secs(1);

/// See the module. Do not keep one while waiting: only the cache is bounded.
pub struct Page {
    base_offset: i64,
    /// Encoded records, one after the other.
    bytes: Vec<u8>,
    rows: Vec<Row>,
    /// The log start when it was read, and that time.
    log_start: (i64, Instant),
}

struct Row {
    bytes: Range<u32>,
    append_time_ms: i64,
    has_timestamp: bool,
}

/// The newest pages of a node.
#[derive(Default)]
pub(crate) struct Pages(Mutex<Cache>);

#[derive(Default)]
struct Cache {
    pages: BTreeMap<(PartitionId, i64), Arc<Page>>,
    /// Oldest first, with those that a newer read has replaced.
    order: VecDeque<(PartitionId, Arc<Page>)>,
    bytes: usize,
}

impl Page {
    /// Its records from an offset on; none if it lacks that one.
    pub fn records_from(&self, offset: i64) -> impl Iterator<Item = PageRecord<'_>> {
        let first = usize::try_from(offset.saturating_sub(self.base_offset)).ok();
        let rows = first
            .and_then(|first| self.rows.get(first..))
            .unwrap_or_default();
        rows.iter().zip(offset..).map(|(row, offset)| PageRecord {
            offset,
            encoded: &self.bytes[row.bytes.start as usize..row.bytes.end as usize],
            append_time_ms: row.append_time_ms,
            has_timestamp: row.has_timestamp,
        })
    }

    pub(super) fn has(&self, offset: i64) -> bool {
        self.records_from(offset).next().is_some()
    }

    fn read_at(&self) -> Instant {
        self.log_start.1
    }

    fn memory(&self) -> usize {
        self.bytes.len() + self.rows.len() * size_of::<Row>() + PAGE_EXTRA_BYTES
    }

    /// `None` if the batches cannot be decoded.
    pub(super) fn unpack(read: &ReadResponse) -> Option<Self> {
        let mut page = Self {
            base_offset: read.batches.first()?.base_offset,
            bytes: Vec::with_capacity(packed(read).map(|it| it.records.len()).sum()),
            rows: Vec::new(),
            log_start: (read.log_start_offset, Instant::now()),
        };
        for batch in &read.batches {
            if page.memory() < PAGE_BYTES {
                page.add(batch)?;
            }
        }
        page.bytes.shrink_to_fit();
        page.rows.shrink_to_fit();
        Some(page)
    }

    fn add(&mut self, stored: &StoredBatch) -> Option<()> {
        let batch = stored.batch.as_ref()?;
        let mut records = BatchRecords::new(
            stored.base_offset,
            stored.append_time_ms,
            batch.compression,
            &batch.records,
        )?;
        while let Some(record) = records.next_record().ok()? {
            let start = self.bytes.len() as u32;
            self.bytes.extend_from_slice(record.encoded);
            self.rows.push(Row {
                bytes: start..self.bytes.len() as u32,
                append_time_ms: record.append_time_ms,
                has_timestamp: record.has_timestamp,
            });
        }
        Some(())
    }
}

fn packed(read: &ReadResponse) -> impl Iterator<Item = &RecordBatch> {
    read.batches
        .iter()
        .filter_map(|stored| stored.batch.as_ref())
}

impl Pages {
    pub(super) fn get(&self, id: PartitionId, offset: i64) -> Option<Arc<Page>> {
        let cache = self.0.locked();
        let (_, page) = cache
            .pages
            .range((id, i64::MIN)..=(id, offset))
            .next_back()?;
        page.has(offset).then(|| Arc::clone(page))
    }

    pub(super) fn add(&self, id: PartitionId, page: &Arc<Page>) {
        let mut cache = self.0.locked();
        cache.bytes += page.memory();
        cache.pages.insert((id, page.base_offset), Arc::clone(page));
        cache.order.push_back((id, Arc::clone(page)));
        while let Some((_, oldest)) = cache.order.front()
            && (cache.bytes > CACHE_BYTES || oldest.read_at() + AGE_MAX <= page.read_at())
            && let Some((id, old)) = cache.order.pop_front()
        {
            cache.bytes -= old.memory();
            let key = (id, old.base_offset);
            if cache
                .pages
                .get(&key)
                .is_some_and(|it| Arc::ptr_eq(it, &old))
            {
                cache.pages.remove(&key);
            }
        }
    }
}

impl Reader {
    /// Empties the cache of pages.
    pub fn drop_caches(&self) {
        *self.path.pages.0.locked() = Cache::default();
    }

    /// A page that has the record at an offset, wherever the partition is led.
    ///
    /// # Errors
    /// [`Error::OffsetOutOfRange`] if the log has no such record, and those of any read.
    pub(crate) async fn page(
        &self,
        topic: &str,
        id: PartitionId,
        at: i64,
    ) -> Result<Arc<Page>, Error> {
        let cached = self.path.pages.get(id, at);
        if let Some(page) = cached.filter(|page| self.is_still_there(topic, id, page, at)) {
            return Ok(page);
        }
        let read = self.fetch_nearby(topic, id, at, PAGE_BYTES).boxed().await?;
        if read.batches.is_empty() {
            return Err(out_of_range(at, &read));
        }
        let is_plain = packed(&read)
            .all(|it| it.compression() == Compression::None && it.records.len() <= PAGE_BYTES);
        let path = Arc::clone(&self.path);
        // It is kept also if the caller gives up meanwhile, or one with little time would never get it.
        let unpack = move || {
            let page = Arc::new(Page::unpack(&read).filter(|page| page.has(at))?);
            path.pages.add(id, &page);
            Some(page)
        };
        let page = if is_plain {
            unpack()
        } else {
            self.decompress(unpack).await?
        };
        page.ok_or_else(|| Error::CorruptData {
            topic: topic.to_owned(),
            partition: id.number,
            damage: Damage::Changed,
        })
    }

    /// What `take` makes of the records at these ascending offsets. Fails as [`Reader::page`].
    pub(crate) async fn pick<T>(
        &self,
        topic: &str,
        id: PartitionId,
        offsets: &[i64],
        take: fn(PageRecord<'_>) -> T,
    ) -> Result<Vec<T>, Error> {
        let mut picked = Vec::with_capacity(offsets.len());
        self.pick_each(topic, id, offsets, |record| picked.push(take(record)))
            .await?;
        Ok(picked)
    }

    /// As [`Reader::pick`], for a caller that keeps the first records if the others fail or take too long.
    pub(crate) async fn pick_each(
        &self,
        topic: &str,
        id: PartitionId,
        mut offsets: &[i64],
        mut take: impl FnMut(PageRecord<'_>),
    ) -> Result<(), Error> {
        while let [first, ..] = offsets {
            let page = self.page(topic, id, *first).await?;
            while let [next, rest @ ..] = offsets
                && let Some(record) = page.records_from(*next).next()
            {
                take(record);
                offsets = rest;
            }
        }
        Ok(())
    }

    fn is_still_there(&self, topic: &str, id: PartitionId, page: &Page, at: i64) -> bool {
        let directory = self.path.lookup.directory();
        let Ok(handle) = directory.topic_of(topic, Some(id.topic)) else {
            return false;
        };
        let (log_start, read) = page.log_start;
        at >= log_start
            && match handle.partition(id.number).and_then(|it| it.log()) {
                Ok(log) => at >= log.bounds().log_start.into(),
                Err(_) => read.elapsed() < UNCHECKED,
            }
    }
}

fn out_of_range(at: i64, read: &ReadResponse) -> Error {
    Error::OffsetOutOfRange {
        offset: at,
        log_start: offset(read.log_start_offset),
        end: offset(read.end_offset),
    }
}

#[cfg(test)]
mod tests {
    use kelda_proto::{batch::pack, v1::LogRecord};

    use super::*;

    fn page(offsets: Range<i64>, bytes: usize) -> Arc<Page> {
        let row = |_| Row {
            bytes: 0..0,
            append_time_ms: 0,
            has_timestamp: false,
        };
        Arc::new(Page {
            base_offset: offsets.start,
            bytes: vec![0; bytes],
            rows: offsets.map(row).collect(),
            log_start: (0, Instant::now()),
        })
    }

    #[test]
    fn a_page_is_found_only_by_its_partition_and_its_offsets() {
        let (pages, id) = (Pages::default(), PartitionId::new(1, 1));
        pages.add(id, &page(1..3, 0));
        pages.add(id, &page(4..5, 0));
        let found = [i64::MIN, 0, 1, 2, 3, 4, 5, i64::MAX]
            .map(|at| pages.get(id, at).map(|it| it.base_offset));
        assert_eq!(
            found,
            [None, None, Some(1), Some(1), None, Some(4), None, None]
        );
        for other in [PartitionId::new(1, 2), PartitionId::new(2, 1)] {
            assert!(pages.get(other, 4).is_none());
        }
    }

    #[test]
    fn a_full_cache_frees_its_oldest_page_but_not_the_one_that_replaced_it() {
        let (pages, id) = (Pages::default(), PartitionId::new(1, 0));
        // Three fit.
        let added = [0, 1, 0, 2, 3].map(|at| page(at..at + 1, CACHE_BYTES / 4));
        added.iter().for_each(|page| pages.add(id, page));
        assert_eq!(
            [0, 1, 2, 3].map(|at| pages.get(id, at).is_some()),
            [true, false, true, true]
        );
        assert_eq!(
            added.map(|page| Arc::strong_count(&page) > 1),
            [false, false, true, true, true]
        );
    }

    #[test]
    fn a_new_page_evicts_old_ones_from_a_cache_with_room() {
        let (pages, id, start) = (Pages::default(), PartitionId::new(1, 0), Instant::now());
        for (at, later) in [(0, Duration::ZERO), (1, AGE_MAX / 2), (2, AGE_MAX)] {
            let mut page = page(at..at + 1, 0);
            Arc::get_mut(&mut page).unwrap().log_start.1 = start + later;
            pages.add(id, &page);
        }
        let kept = [0, 1, 2].map(|at| pages.get(id, at).is_some());
        assert_eq!(kept, [false, true, true]);
    }

    #[test]
    fn a_page_ends_with_the_batch_that_fills_it() {
        let record = LogRecord {
            value: Some(vec![7; PAGE_BYTES / 3].into()),
            ..Default::default()
        };
        let batch = pack(&[record.clone(), record], Compression::Lz4).unwrap();
        let stored = |base_offset| StoredBatch {
            base_offset,
            append_time_ms: 100 * base_offset,
            batch: Some(batch.clone()),
        };
        let read = ReadResponse {
            batches: [4, 6, 8].map(stored).into(),
            ..Default::default()
        };
        let page = Page::unpack(&read).unwrap();
        let times = page
            .records_from(5)
            .map(|it| (it.offset, it.decode().timestamp_ms()));
        assert_eq!(Vec::from_iter(times), [(5, 400), (6, 600), (7, 600)]);
    }
}
