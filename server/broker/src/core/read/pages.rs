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
    internal::v1::read_request::Question,
    v1::{Compression, StartPosition},
};
use kelda_storage::Damage;
use kelda_types::{Offset, lock::Locked as _};

use super::{
    Reader, base::BaseVersion, local::LocalReader, records::PageRecord, remote::read_batches,
};
use crate::{Error, ReadBatch, contract::offset};

/// A new page evicts those of this age, so that a light load does not fill the cache with pages that nobody needs.
const AGE_MAX: Duration = Duration::from_secs(60);
/// A page ends with the batch that takes it beyond this.
pub(super) const PAGE_BYTES: usize = 256 << 10;
/// A carry of up to so many stored bytes is unpacked on the spot for the read of a key: a change of threads would take as long.
pub(crate) const INLINE_CARRY_BYTES: usize = 32 << 10;
/// Memory of a page beside its records, about.
const PAGE_EXTRA_BYTES: usize = 256;
/// How long a page is used on a node that has no replica, and so does not hear when records are deleted.
const UNCHECKED: Duration = Duration::from_secs(1);

/// See the module. Do not keep one while waiting: only the cache is bounded.
pub struct Page {
    /// Offset of the first record, or of the hole before it.
    base_offset: i64,
    /// Encoded records, one after the other.
    bytes: Vec<u8>,
    rows: Vec<Row>,
    /// The log start when it was read, and that time.
    log_start: (i64, Instant),
    version: BaseVersion,
}

/// The batches of a page, with the state of the log from which they were read.
pub(super) struct Packed {
    batches: Vec<ReadBatch>,
    log: Range<Offset>,
    version: BaseVersion,
}

struct Row {
    offset: i64,
    bytes: Range<u32>,
    append_time_ms: i64,
    has_timestamp: bool,
}

/// The newest pages of a node.
pub(crate) struct Pages {
    cache: Mutex<Cache>,
    bytes_max: usize,
}

#[derive(Default)]
struct Cache {
    pages: BTreeMap<(PartitionId, i64), Arc<Page>>,
    /// Oldest first, with those that a newer read has replaced.
    order: VecDeque<(PartitionId, Arc<Page>)>,
    bytes: usize,
}

impl Packed {
    /// With 0 for `bytes_max`, it reads only the batch that holds `at`.
    pub(super) async fn read(
        local: &LocalReader,
        at: Offset,
        bytes_max: usize,
    ) -> Result<Self, Error> {
        let bounds = local.bounds();
        let to = if bytes_max == 0 {
            Offset(at.0 + 1)
        } else {
            bounds.end
        };
        let (batches, version) = local.read_versioned(at, to, bytes_max).await?;
        Ok(Self {
            batches,
            log: bounds.log_start..bounds.end,
            version,
        })
    }
}

impl Page {
    /// Its records from an offset on, which may be in a hole; none if the page does not cover that offset.
    pub fn records_from(&self, offset: i64) -> impl Iterator<Item = PageRecord<'_>> {
        let first = match usize::try_from(offset.saturating_sub(self.base_offset)) {
            Ok(dense) if self.rows.get(dense).is_some_and(|it| it.offset == offset) => dense,
            Ok(_) => self.rows.partition_point(|it| it.offset < offset),
            Err(_) => self.rows.len(),
        };
        self.rows[first..].iter().map(|row| PageRecord {
            offset: row.offset,
            encoded: &self.bytes[row.bytes.start as usize..row.bytes.end as usize],
            append_time_ms: row.append_time_ms,
            has_timestamp: row.has_timestamp,
        })
    }

    /// The record that has exactly this offset.
    pub fn record_at(&self, offset: i64) -> Option<PageRecord<'_>> {
        self.records_from(offset)
            .next()
            .filter(|it| it.offset == offset)
    }

    /// Whether no pass has removed any of its records from an offset on.
    fn is_current(&self, at: i64, now: BaseVersion) -> bool {
        offset(at) >= now.end || self.version == now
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
    pub(super) fn unpack(read: &Packed) -> Option<Self> {
        let first = read.batches.first()?;
        let base_offset = match first.sparse {
            Some(_) => first.base_offset,
            // The base may have replaced the first records of the batch.
            None => first.base_offset.max(read.version.end),
        };
        let mut page = Self {
            base_offset: base_offset.into(),
            version: read.version,
            bytes: Vec::with_capacity(read.batches.iter().map(|it| it.records.len()).sum()),
            rows: Vec::new(),
            log_start: (read.log.start.into(), Instant::now()),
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

    fn add(&mut self, batch: &ReadBatch) -> Option<()> {
        let mut records = batch.records_from(self.base_offset)?;
        while let Some(record) = records.next_record().ok()? {
            let start = self.bytes.len() as u32;
            self.bytes.extend_from_slice(record.encoded);
            self.rows.push(Row {
                offset: record.offset,
                bytes: start..self.bytes.len() as u32,
                append_time_ms: record.append_time_ms,
                has_timestamp: record.has_timestamp,
            });
        }
        Some(())
    }
}

impl Pages {
    pub(super) fn new(bytes_max: usize) -> Self {
        let cache = Mutex::default();
        Self { cache, bytes_max }
    }

    fn get(&self, id: PartitionId, offset: i64) -> Option<Arc<Page>> {
        let cache = self.cache.locked();
        let (_, page) = cache
            .pages
            .range((id, i64::MIN)..=(id, offset))
            .next_back()?;
        page.has(offset).then(|| Arc::clone(page))
    }

    pub(super) fn add(&self, id: PartitionId, page: &Arc<Page>) {
        let mut cache = self.cache.locked();
        cache.bytes += page.memory();
        // The pages of an earlier base begin elsewhere, and would hide parts of this one.
        if offset(page.base_offset) < page.version.end
            && let Some(last) = page.rows.last()
        {
            let within = cache
                .pages
                .range((id, page.base_offset)..=(id, last.offset));
            let outdated = within.filter(|(_, it)| it.version != page.version);
            for key in outdated.map(|(key, _)| *key).collect::<Vec<_>>() {
                cache.pages.remove(&key);
            }
        }
        cache.pages.insert((id, page.base_offset), Arc::clone(page));
        cache.order.push_back((id, Arc::clone(page)));
        // The new page stays even if it is too large, or each small read would decompress it again.
        while cache.order.len() > 1
            && let Some((_, oldest)) = cache.order.front()
            && (cache.bytes > self.bytes_max || oldest.read_at() + AGE_MAX <= page.read_at())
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
        *self.path.pages.cache.locked() = Cache::default();
    }

    /// A page that has the record or the hole at an offset, wherever the partition is led.
    ///
    /// # Errors
    /// [`Error::OffsetOutOfRange`] if the log has no such record, and those of any read.
    pub(crate) async fn page(
        &self,
        topic: &str,
        id: PartitionId,
        at: i64,
    ) -> Result<Arc<Page>, Error> {
        let read = || self.page_at_hand(topic, id, at);
        self.when_loaded((topic, id), at, read).await
    }

    /// As [`Reader::page`], but it fails with [`Error::is_loading`] instead of waiting for the store.
    pub(crate) async fn page_at_hand(
        &self,
        topic: &str,
        id: PartitionId,
        at: i64,
    ) -> Result<Arc<Page>, Error> {
        if let Some(page) = self.cached(topic, id, at).await? {
            return Ok(page);
        }
        let read = self.fetch_nearby(topic, id, at, PAGE_BYTES).boxed().await?;
        let read = Packed {
            log: offset(read.log_start_offset)..offset(read.end_offset),
            version: BaseVersion::from(&read),
            batches: read_batches(read)?,
        };
        self.unpack((topic, id), at, read, 0).await
    }

    /// As [`Reader::page`], for one record of the replica here.
    pub(crate) async fn page_here(
        &self,
        local: &LocalReader,
        id: PartitionId,
        at: i64,
    ) -> Result<Arc<Page>, Error> {
        if let Some(page) = self.cached_here(local, id, at)? {
            return Ok(page);
        }
        let read = Packed::read(local, offset(at), 0).boxed().await?;
        self.unpack((&local.log.topic, id), at, read, INLINE_CARRY_BYTES)
            .await
    }

    /// Adds the page to the cache.
    async fn unpack(
        &self,
        (topic, id): (&str, PartitionId),
        at: i64,
        read: Packed,
        inline_carry_bytes: usize,
    ) -> Result<Arc<Page>, Error> {
        if read.batches.is_empty() {
            return Err(Error::OffsetOutOfRange {
                offset: at,
                log_start: read.log.start,
                end: read.log.end,
            });
        }
        let is_quick = read.batches.iter().all(|it| match it.sparse {
            Some(_) => it.records.len() <= inline_carry_bytes,
            None => {
                it.compression == i32::from(Compression::None) && it.records.len() <= PAGE_BYTES
            }
        });
        let path = Arc::clone(&self.path);
        // It is kept also if the caller gives up meanwhile, or one with little time would never get it.
        let unpack = move || {
            let page = Arc::new(Page::unpack(&read).filter(|page| page.has(at))?);
            path.pages.add(id, &page);
            Some(page)
        };
        let page = if is_quick {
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

    pub(super) fn cached_here(
        &self,
        local: &LocalReader,
        id: PartitionId,
        at: i64,
    ) -> Result<Option<Arc<Page>>, Error> {
        local.check_retained(offset(at))?;
        let page = self.path.pages.get(id, at);
        Ok(page.filter(|it| it.is_current(at, local.log.base_version())))
    }

    /// The cached page of an offset, unless a trim or a pass has outdated it.
    async fn cached(
        &self,
        topic: &str,
        id: PartitionId,
        at: i64,
    ) -> Result<Option<Arc<Page>>, Error> {
        let find = || {
            self.path
                .pages
                .get(id, at)
                .filter(|it| at >= it.log_start.0)
        };
        let directory = self.path.lookup.directory();
        let Ok(handle) = directory.topic_of(topic, Some(id.topic)) else {
            return Ok(None);
        };
        let (log_start, version) = if handle.config.compact && find().is_some() {
            // Only the leader knows for sure that the tombstones of these values are still there.
            let question = Question::Start(StartPosition::default());
            let log = self.ask_log(topic, id, question).boxed().await?;
            (log.log_start_offset, BaseVersion::from(&log))
        } else if let Ok(log) = handle.partition(id.number).and_then(|it| it.log()) {
            let view = log.raft_group.view();
            (view.log_start.into(), BaseVersion::from(&view))
        } else {
            return Ok(find().filter(|it| it.read_at().elapsed() < UNCHECKED));
        };
        Ok(find().filter(|it| at >= log_start && it.is_current(at, version)))
    }
}

#[cfg(test)]
mod tests {
    use kelda_proto::{
        batch::pack,
        v1::{LogRecord, StoredBatch},
    };

    use super::*;

    const CACHE_BYTES: usize = 1 << 20;

    fn page(offsets: Range<i64>, bytes: usize) -> Arc<Page> {
        let row = |offset| Row {
            offset,
            bytes: 0..0,
            append_time_ms: 0,
            has_timestamp: false,
        };
        Arc::new(Page {
            base_offset: offsets.start,
            bytes: vec![0; bytes],
            rows: offsets.map(row).collect(),
            log_start: (0, Instant::now()),
            version: BaseVersion::default(),
        })
    }

    #[test]
    fn a_page_is_found_only_by_its_partition_and_its_offsets() {
        let (pages, id) = (Pages::new(CACHE_BYTES), PartitionId::new(1, 1));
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
        let (pages, id) = (Pages::new(CACHE_BYTES), PartitionId::new(1, 0));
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
        let (pages, id, start) = (
            Pages::new(CACHE_BYTES),
            PartitionId::new(1, 0),
            Instant::now(),
        );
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
            ..Default::default()
        };
        let read = Packed {
            batches: [4, 6, 8]
                .map(|it| ReadBatch::from_stored(stored(it)).unwrap())
                .into(),
            log: Offset(0)..Offset(10),
            version: BaseVersion::default(),
        };
        let page = Page::unpack(&read).unwrap();
        let times = page
            .records_from(5)
            .map(|it| (it.offset, it.decode().timestamp_ms()));
        assert_eq!(Vec::from_iter(times), [(5, 400), (6, 600), (7, 600)]);
    }
}
