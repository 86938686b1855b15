//! Reads records that only the store has. The way to an offset leads through a page of descriptions, the index of a segment,
//! and a *run*: consecutive blocks that one request fetches. All three are cached, so that small reads share their requests.

mod cache;
mod fetch;

use std::{
    ops::Range,
    sync::{Arc, Mutex, OnceLock},
    time::Duration,
};

use futures::FutureExt as _;
use kelda_machine::{
    consumer_group::PartitionId,
    partition::tier::{is_page, object_from},
};
use kelda_proto::internal::v1::TierObject;
use kelda_storage::Damage;
use kelda_tier::object::{Block, Index};
use kelda_types::{Offset, lock::Locked as _};
use tokio::time::{Instant, sleep, timeout};

use self::{
    cache::{Cache, Key, Miss, WAIT, Want},
    fetch::{Fetch, Run},
};
use super::{Tier, rate::RateLimit, upload::compare};
use crate::{
    Error, ReadBatch,
    log::{
        Answer, Log,
        cold::{ColdStore, LOADING, Purpose},
    },
    timing::POLL_INTERVAL,
};

/// With its index, a segment of 16 MiB takes five requests.
const RUN_BYTES: usize = 4 << 20;
/// How long a reader may keep a run while others wait for memory.
const RUN_TURN: Duration = Duration::from_secs(8);
/// Memory for pages, and as much for indexes.
const LOOKUP_BYTES: usize = 8 << 20;
const LOOKUP_TURN: Duration = Duration::from_millis(100);
/// How long the node's status shows a damaged object after the last read of it. The alert lasts as long.
const DAMAGE_AGE_MAX: Duration = Duration::from_secs(3600);

/// The caches of a node, from its first cold read on.
#[derive(Default)]
pub(super) struct Cold {
    caches: OnceLock<Caches>,
    /// When a failure of the store was logged last.
    warned: Mutex<Option<Instant>>,
}

/// The last damage that a read has met in an object of a log, and when.
#[derive(Default)]
struct LastDamage(Mutex<Option<(Range<i64>, Instant)>>);

struct Caches {
    pages: Arc<Cache<Arc<[TierObject]>>>,
    indexes: Arc<Cache<Arc<Index>>>,
    runs: Arc<Cache<Arc<Run>>>,
    run_bytes: u64,
}

/// Looks into the caches for one partition, and starts the loads of what they lack.
#[derive(Clone, Copy)]
struct Lookup<'a> {
    log: &'a Log,
    caches: &'a Caches,
    purpose: Purpose,
}

impl ColdStore for Tier {
    fn read<'a>(
        &'a self,
        log: &'a Log,
        offsets: Range<Offset>,
        bytes_max: usize,
    ) -> Answer<'a, Vec<ReadBatch>> {
        Box::pin(async move {
            let read = log.read_cold(offsets.start, offsets.end, bytes_max).await;
            if read.as_ref().is_err_and(Error::is_tier_outage) {
                self.note_failure();
            }
            if let Ok([.., last]) = read.as_deref() {
                // The store has served these offsets, so their object is back.
                let (from, to) = (i64::from(offsets.start), i64::from(last.end_offset()));
                let mut damage = log.state::<LastDamage>().0.locked();
                damage.take_if(|it| it.0.start < to && from < it.0.end);
            }
            read
        })
    }

    fn load<'a>(&self, log: &'a Log, at: Offset, purpose: Purpose) -> Answer<'a, ()> {
        log.load_cold(at, purpose).boxed()
    }

    fn segments_of<'a>(
        &self,
        log: &'a Log,
        object: &'a TierObject,
    ) -> Answer<'a, Arc<[TierObject]>> {
        log.segments_of(object).boxed()
    }
}

/// Tells an operator of a damaged object that a read has met lately, or that a comparison has missed, unless its records are
/// deleted by now. Only a leader would notice a repair.
pub(crate) fn recent_damage(log: &Log) -> Option<Range<i64>> {
    let met = log.state::<LastDamage>().0.locked().clone();
    let met = met
        .filter(|it| it.1.elapsed() < DAMAGE_AGE_MAX)
        .map(|it| it.0);
    let mut found = met.into_iter().chain(compare::missed(log));
    found.find(|it| i64::from(log.bounds().log_start) < it.end && log.may_lead())
}

impl Log {
    async fn read_cold(
        &self,
        from: Offset,
        to: Offset,
        bytes_max: usize,
    ) -> Result<Vec<ReadBatch>, Error> {
        if !self.may_lead() {
            return Err(not_leader());
        }
        let read = self.run_at(from, Purpose::Read).and_then(|(key, run)| {
            let batches = run.read(from, to, bytes_max)?;
            let next = batches.last().map_or(from, ReadBatch::end_offset);
            if !self.raft_group.view().is_cold(next) {
                Lookup::new(self, Purpose::Read)?.caches.runs.reach_end(key);
            }
            Ok(batches)
        });
        match read {
            Ok(batches) => Ok(batches),
            Err(miss) => Err(self.cold_error(miss, from).await),
        }
    }

    async fn load_cold(&self, at: Offset, purpose: Purpose) -> Result<(), Error> {
        if !self.raft_group.view().is_cold(at) {
            return Ok(());
        }
        match timeout(WAIT, when_loaded(|| self.run_at(at, purpose))).await {
            Ok(_) => Ok(()),
            Err(_) => Err(Error::Overloaded { limit: LOADING }),
        }
    }

    async fn segments_of(&self, object: &TierObject) -> Result<Arc<[TierObject]>, Error> {
        if !is_page(object) {
            return Ok(Arc::from([*object]));
        }
        match when_loaded(|| Lookup::new(self, Purpose::Urgent)?.page(object)).await {
            Ok(segments) => Ok(segments),
            Err(miss) => {
                let from = Offset(object.start_offset).max(self.bounds().log_start);
                Err(self.cold_error(miss, from).await)
            }
        }
    }

    fn run_at(&self, at: Offset, purpose: Purpose) -> Result<(Key, Arc<Run>), Miss> {
        let lookup = Lookup::new(self, purpose)?;
        let (mut key, run) = lookup.run(&lookup.segment(at)?, at);
        let run = run.map(|run| (key, run));
        let found = run.is_ok().then_some(key);
        let ahead = Lookup {
            purpose: Purpose::ReadAhead,
            ..lookup
        };
        for _ in 0..lookup.caches.runs.pass(key.partition, at.0, found) {
            let next = Offset(key.end);
            if !self.raft_group.view().is_cold(next) {
                break;
            }
            match ahead.segment(next).map(|it| ahead.run(&it, next)) {
                Ok((reached, Ok(_) | Err(Miss::Loading(_)))) => key = reached,
                _ => break,
            }
        }
        run
    }

    async fn cold_error(&self, miss: Miss, from: Offset) -> Error {
        let outage = || Error::TierUnavailable {
            topic: self.topic.clone(),
            partition: self.number,
        };
        let (offsets, damage, is_in_tier) = match miss {
            Miss::Loading(_) | Miss::Busy => return Error::Overloaded { limit: LOADING },
            Miss::Outage => return self.gone().unwrap_or_else(outage),
            Miss::Damaged(offsets, damage) => (offsets, damage, true),
            Miss::Lost(offsets) => (offsets, Damage::Missing, false),
        };
        // Readers may skip damage for good, so it must not be the effect of a trim or a deletion.
        let leads = self.raft_group.group().confirm_lead().await;
        if let Some(error) = self.gone().or_else(|| (!leads).then(not_leader)) {
            return error;
        }
        // The view shows a trim a moment later than the descriptions do.
        let log_start = self.raft_group.with_state(|it| it.log_start());
        let view = self.raft_group.view();
        if log_start > from || log_start.0 >= offsets.end {
            return Error::OffsetOutOfRange {
                offset: from.into(),
                log_start,
                end: view.end,
            };
        }
        let start = Offset(offsets.start).max(log_start);
        // The log may still have the last records of the object.
        let end = match Offset(offsets.end) {
            end if view.keep_from.offset > start => end.min(view.keep_from.offset),
            end => end,
        };
        self.raft_group.group().metrics().tier().damaged();
        let offsets = i64::from(start)..end.into();
        if is_in_tier {
            *self.state::<LastDamage>().0.locked() = Some((offsets.clone(), Instant::now()));
        }
        self.damaged_in(offsets, damage, is_in_tier)
    }
}

impl<'a> Lookup<'a> {
    fn new(log: &'a Log, purpose: Purpose) -> Result<Self, Miss> {
        let config = log.tier().config().ok_or(Miss::Outage)?;
        let rate = || RateLimit::new(&log.tier().traffic, config.read_bytes_per_second);
        let caches = log.tier().cold.caches.get_or_init(|| Caches {
            pages: Cache::new(config.runtime.clone(), LOOKUP_BYTES, LOOKUP_TURN, rate()),
            indexes: Cache::new(config.runtime.clone(), LOOKUP_BYTES, LOOKUP_TURN, rate()),
            runs: Cache::new(config.runtime.clone(), config.read_bytes, RUN_TURN, rate()),
            run_bytes: (config.read_bytes / 2).clamp(1, RUN_BYTES) as u64,
        });
        Ok(Self {
            log,
            caches,
            purpose,
        })
    }

    fn want(self, object: &TierObject, end: u64, bytes: usize, cost_bytes: u64) -> Want {
        let partition = PartitionId {
            topic: self.log.topic_id,
            number: self.log.number,
        };
        Want {
            key: Key {
                partition,
                end,
                checksum: object.crc32c,
            },
            bytes,
            cost_bytes: if self.purpose == Purpose::Urgent {
                0
            } else {
                cost_bytes
            },
            is_ahead: self.purpose == Purpose::ReadAhead,
        }
    }

    fn page(self, page: &TierObject) -> Result<Arc<[TierObject]>, Miss> {
        let bytes = page.segment_count as usize * size_of::<TierObject>();
        let load = || Fetch::new(self.log, page).page().boxed();
        self.caches
            .pages
            .get(self.want(page, page.end_offset, bytes, page.bytes), load)
    }

    fn segment(self, at: Offset) -> Result<TierObject, Miss> {
        // The offsets between two objects were lost before their upload.
        let holding = |found: Option<TierObject>, end: u64| match found {
            Some(object) if object.start_offset <= at.0 => Ok(object),
            _ => Err(Miss::Lost(at.0..found.map_or(end, |it| it.start_offset))),
        };
        let uploaded_end = self.log.raft_group.view().tier.uploaded_end;
        let object = holding(self.log.raft_group.tier_object_from(at), uploaded_end.0)?;
        if !is_page(&object) {
            return Ok(object);
        }
        let segments = self.page(&object)?;
        holding(object_from(&segments, at), object.end_offset)
    }

    /// The run that holds an offset of a segment, with its key; or the key of the segment, while its index is not at hand.
    fn run(self, segment: &TierObject, at: Offset) -> (Key, Result<Arc<Run>, Miss>) {
        let fetch = || Fetch::new(self.log, segment);
        let size = run_size(segment.bytes, self.caches.run_bytes);
        // An index costs as much as a run: it is of no use any sooner, and a store may read megabytes to serve it.
        let want = self.want(
            segment,
            segment.end_offset,
            2 * segment.index_bytes as usize,
            size,
        );
        let index = match self.caches.indexes.get(want, || fetch().index().boxed()) {
            Ok(index) => index,
            Err(miss) => return (want.key, Err(miss)),
        };
        let mut runs = index
            .blocks()
            .chunk_by(|a, b| a.bytes.start / size == b.bytes.start / size);
        let end_of = |blocks: &[Block]| blocks.last().map_or(0, |it| it.offsets.end);
        let Some(blocks) = runs.find(|it| end_of(it) > at.0) else {
            return (
                want.key,
                Err(Miss::Damaged(at.0..segment.end_offset, Damage::Changed)),
            );
        };
        let bytes: u64 = blocks.iter().map(|it| it.bytes.end - it.bytes.start).sum();
        let want = self.want(segment, end_of(blocks), bytes as usize, bytes);
        let load = || fetch().run(blocks.to_vec()).boxed();
        (want.key, self.caches.runs.get(want, load))
    }
}

/// Divides a segment evenly, since a short last run would cost a request too.
fn run_size(segment_bytes: u64, about: u64) -> u64 {
    let count = (segment_bytes + about / 2) / about;
    segment_bytes.div_ceil(count.max(1)).max(1)
}

async fn when_loaded<V>(get: impl Fn() -> Result<V, Miss>) -> Result<V, Miss> {
    loop {
        match get() {
            Err(Miss::Loading(done)) => _ = timeout(WAIT, done.cancelled()).await,
            Err(Miss::Busy) => sleep(POLL_INTERVAL).await,
            outcome => return outcome,
        }
    }
}

fn not_leader() -> Error {
    Error::NotLeader {
        leader: None,
        address: None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn segments_of_about_the_default_size_take_at_most_400_requests_for_a_gib() {
        for bytes in (15_u64 << 20..20 << 20).step_by(100_000) {
            let requests = 1 + bytes.div_ceil(run_size(bytes, RUN_BYTES as u64));
            assert!((requests << 30) / bytes <= 400, "{bytes}");
        }
    }

    #[test]
    fn a_load_is_recognised_in_the_error_of_another_node() {
        let remote = |limit| Error::Remote(Box::new(Error::Overloaded { limit }.reply()));
        assert!(remote(LOADING).is_loading());
        assert!(!remote("streams").is_loading());
    }
}
