//! Readers of partitions, wherever they are led: from the replica here, or from the leader.

mod base;
mod damage;
pub(super) mod each;
mod filtered;
mod filters;
pub(super) mod finder;
mod follow;
pub(super) mod lag;
mod loading;
pub(super) mod local;
mod nearby;
pub(super) mod offsets;
pub(super) mod pages;
mod pick;
pub(super) mod records;
pub(super) mod remote;
pub(super) mod rows;
mod scan;
mod tiered;
mod times;

use std::{
    collections::HashSet,
    sync::{Arc, Mutex},
    time::{Duration, Instant},
};

pub use filtered::Matches;
use filters::Filters;
use futures::{FutureExt as _, StreamExt as _, TryStreamExt as _, stream};
use kelda_admission::{Answer, Client};
use kelda_consensus::{CatalogView, Groups};
use kelda_machine::{catalog::Topic, consumer_group::PartitionId, topic_config::Effective};
use kelda_telemetry::{Metrics, Trace};
use kelda_types::{Offset, PartitionNumber, TopicId, lock::Locked as _};
use local::LocalReader;
use pages::Pages;
use remote::{LEADERS_AT_ONCE, RemoteReader};
use tokio::{
    task::coop::consume_budget,
    time::{sleep, timeout},
};

use crate::{
    Bounds, Error, Fetch, Fetched, More, Proof, ReadBatch, Start,
    blocking::Decompression,
    contract,
    directory::{
        Directory,
        lookup::{TopicLookup, undemanded},
    },
    log::Log,
    may,
    readiness::Readiness,
    route::{Place, Router},
};

/// How often new partitions are looked for again that have no leader yet.
const RETRY_INTERVAL: Duration = Duration::from_millis(500);

/// Reads partitions for one client, wherever they are led.
#[derive(Clone)]
pub struct Reader {
    path: Arc<ReadPath>,
    /// Clients take turns at decompression.
    client: Arc<Client>,
}

/// The readers of all clients share this, so that a clone stays cheap.
struct ReadPath {
    lookup: Arc<TopicLookup>,
    router: Arc<Router>,
    raft_groups: Groups,
    readiness: Arc<Readiness>,
    metrics: Arc<Metrics>,
    decompression: Decompression,
    pages: Pages,
    filters: Filters,
    scans: Decompression,
}

/// Reads one partition, for a caller who has proved that it may consume the topic. Clones share where they read from.
#[derive(Clone)]
pub struct PartitionReader {
    reader: Reader,
    topic: Arc<Topic>,
    number: PartitionNumber,
    source: Arc<Mutex<Source>>,
}

#[derive(Clone)]
enum Source {
    Here(LocalReader),
    There(RemoteReader),
}

impl Reader {
    /// A reader for the node's own work.
    pub(super) fn new(
        lookup: Arc<TopicLookup>,
        router: Arc<Router>,
        raft_groups: Groups,
        readiness: Arc<Readiness>,
        metrics: Arc<Metrics>,
        decompression: Decompression,
        budgets: &crate::Budgets,
    ) -> Self {
        let path = ReadPath {
            lookup,
            router,
            raft_groups,
            readiness,
            metrics,
            decompression,
            pages: Pages::new(budgets.page_cache_bytes),
            filters: Filters::default(),
            scans: Decompression::for_scans(budgets),
        };
        Self {
            path: Arc::new(path),
            client: Arc::default(),
        }
    }

    /// A reader for another client.
    #[must_use]
    pub fn for_client(&self, client: Arc<Client>) -> Self {
        Self {
            path: Arc::clone(&self.path),
            client,
        }
    }

    /// The topics and partitions that this node knows.
    pub fn catalog(&self) -> CatalogView {
        self.path.lookup.catalog()
    }

    /// The newest version of a topic's schema; 0 if it has none.
    pub fn schema_version(&self, topic: &str) -> i32 {
        self.catalog()
            .topic(topic)
            .map_or(0, |it| it.schema_version())
    }

    /// Readers of partitions of a topic, which must have the id that is demanded: of those that are named, in that order, and
    /// behind them of all others if they are wanted.
    pub async fn readers(
        &self,
        proof: &Proof<may::Consume>,
        topic_id: Option<TopicId>,
        named: &[PartitionNumber],
        others: bool,
    ) -> Result<Vec<PartitionReader>, Error> {
        self.path.readiness.check()?;
        let handle = self.path.lookup.find_topic(proof.name(), topic_id).await?;
        let mut numbers = named.to_vec();
        if others {
            let named: HashSet<PartitionNumber> = named.iter().copied().collect();
            let all = (0..).map(PartitionNumber).take(handle.slots().len());
            numbers.extend(all.filter(|number| !named.contains(number)));
        }
        self.readers_of(&handle.topic, numbers).await
    }

    /// A reader of one partition of the topic of this name, for a consumer group.
    pub(super) async fn reader_of(
        &self,
        topic: &str,
        id: PartitionId,
    ) -> Result<PartitionReader, Error> {
        let handle = self.path.lookup.find_topic(topic, Some(id.topic)).await?;
        let reader = self.open(&handle.topic, id.number).await?;
        if let Source::There(remote) = &mut *reader.source.locked() {
            remote.is_long_poll = true;
        }
        Ok(reader)
    }

    async fn added_readers(
        self,
        topic: Arc<Topic>,
        known: usize,
    ) -> Result<Vec<PartitionReader>, Error> {
        let mut directory = self.path.lookup.watch();
        let grown = |it: &Arc<Directory>| {
            let handle = it.same_topic(&topic)?;
            (handle.slots().len() > known).then(|| Arc::clone(&handle.topic))
        };
        let directory = directory.wait_for(|it| grown(it).is_some()).await;
        let topic = directory.ok().and_then(|it| grown(&it));
        let topic = topic.ok_or(Error::NotReady)?;
        let numbers = (0..).take(topic.partitions.len()).skip(known);
        let numbers: Vec<_> = numbers.map(PartitionNumber).collect();
        loop {
            match self.readers_of(&topic, numbers.clone()).await {
                // New partitions may be long without a leader; those that are read already must not end for that.
                Err(Error::NoLeader { .. }) => sleep(RETRY_INTERVAL).await,
                opened => return opened,
            }
        }
    }

    async fn readers_of(
        &self,
        topic: &Arc<Topic>,
        numbers: Vec<PartitionNumber>,
    ) -> Result<Vec<PartitionReader>, Error> {
        let opening = numbers.into_iter().map(|number| self.open(topic, number));
        let readers = stream::iter(opening).buffered(LEADERS_AT_ONCE);
        readers.try_collect().await
    }

    async fn open(
        &self,
        topic: &Arc<Topic>,
        number: PartitionNumber,
    ) -> Result<PartitionReader, Error> {
        let place = self
            .path
            .router
            .place_of(&topic.name, Some(topic.id), number);
        let local = match place.await? {
            Place::Here(partition) => Some(self.local_reader(partition.log()?)),
            Place::There(..) | Place::Nowhere => None,
        };
        let source = match local.filter(|it| !it.lacks_before(it.bounds().log_start)) {
            Some(local) => Source::Here(local),
            None => Source::There(RemoteReader::open(self.clone(), topic, number).await?),
        };
        Ok(PartitionReader {
            reader: self.clone(),
            topic: Arc::clone(topic),
            number,
            source: Arc::new(Mutex::new(source)),
        })
    }

    /// A reader of the replica here.
    pub(super) fn local_reader(&self, log: &Arc<Log>) -> LocalReader {
        LocalReader::new(
            Arc::clone(log),
            self.path.decompression.clone(),
            Arc::clone(&self.client),
        )
    }

    /// Decompresses batches, of which only so many are at a time. `work` gives back nothing of what comes out of them
    /// but copies.
    pub async fn decompress<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, Error> {
        self.path.decompression.run(&self.client, work).await
    }

    /// Reads from one partition, waiting for records if there are none. It reserves memory for the response when it reads,
    /// not while it waits.
    pub async fn fetch(
        &self,
        proof: &Proof<may::Consume>,
        call: &Fetch,
        budget: &Answer,
    ) -> Result<Fetched, Error> {
        proof.check_covers(&call.topic)?;
        let started = Instant::now();
        let topic = &self
            .path
            .lookup
            .find_topic(&call.topic, call.topic_id)
            .await?
            .topic;
        let fetched = self.fetch_of(topic, call, budget, started).await;
        let fetched = fetched.map_err(|error| match call.topic_id {
            Some(_) => error,
            None => undemanded(error),
        })?;
        self.path.metrics.fetch_answered(started.elapsed());
        Ok(fetched)
    }

    /// Reads twice at most, however many appends there are meanwhile: the running total of bytes tells when there is
    /// enough.
    async fn fetch_of(
        &self,
        topic: &Arc<Topic>,
        call: &Fetch,
        budget: &Answer,
        started: Instant,
    ) -> Result<Fetched, Error> {
        let trace = Trace::current();
        let finding = trace.span("find start");
        let reader = self.open(topic, call.partition).await?;
        let from = match (reader.source(), call.start) {
            // Its leader checks it when it is asked for records.
            (Source::There(_), Start::Offset(offset @ 0..)) => Offset(offset.cast_unsigned()),
            _ => reader.find_start(call.start, call.skip_damaged).await?,
        };
        drop(finding);
        let deadline = started + call.wait_max;
        let mut waited = false;
        loop {
            let room = reader.memory_for(call.bytes_max).max(call.room_min);
            let permit = budget.reserve(room).await;
            let known = reader.bounds();
            let bytes_max = permit.limit(call.bytes_max);
            let reading = reader.read(from, known.end, bytes_max);
            let (batches, gap) = match trace.span("read").around(reading).await {
                Err(error) if error.is_loading() => {
                    drop(permit);
                    reader.load_within(from, loading::THROTTLE_MAX).await;
                    continue;
                }
                Err(error) if call.skip_damaged => {
                    let gap = reader.skip_damaged(from..Offset(u64::MAX), error)?;
                    (Vec::new(), Some(gap))
                }
                read => (read?, None),
            };
            let bounds = reader.bounds();
            reader.check_deletions(from, call.tombstone_horizon)?;
            // The records may be older than this horizon, which would hide their deletion.
            if bounds.tombstone_horizon > known.tombstone_horizon {
                continue;
            }
            let bytes: usize = batches.iter().map(|batch| batch.records.len()).sum();
            // A read that stopped before the end was full, even if the last batch did not fit.
            let is_all = batches.last().map_or(from, ReadBatch::end_offset) >= known.end;
            let wanted = call.bytes_min.clamp(1, call.bytes_max.max(1));
            let left = deadline.saturating_duration_since(Instant::now());
            if waited || gap.is_some() || !is_all || bytes >= wanted || left.is_zero() {
                return Ok(Fetched {
                    from: gap.map_or(from, |gap| contract::offset(gap.to_offset)),
                    gap,
                    batches,
                    permit,
                    bounds,
                    topic_id: topic.id,
                });
            }
            // Many may wait at a time: none of them holds what it will read again.
            drop((batches, permit));
            let more = More {
                end_bytes: known.end_bytes.saturating_add((wanted - bytes) as u64),
                ..More::behind(from)
            };
            if let Ok(found) = timeout(left, trace.span("wait").around(reader.wait(more))).await {
                found?;
            }
            waited = true;
        }
    }
}

impl PartitionReader {
    /// Number of the partition.
    pub fn partition(&self) -> PartitionNumber {
        self.number
    }

    /// The topic, as it was when the reader was made.
    pub fn topic(&self) -> &Arc<Topic> {
        &self.topic
    }

    /// Readers of the partitions that are added to its topic of `known` ones; waits until there are some. Safe to cancel.
    pub async fn added_readers(self, known: usize) -> Result<Vec<Self>, Error> {
        self.reader.added_readers(self.topic, known).await
    }

    /// What there is to read, as far as the reader has seen.
    pub fn bounds(&self) -> Bounds {
        match self.source() {
            Source::Here(reader) => reader.replicated_bounds(),
            Source::There(reader) => reader.bounds(),
        }
    }

    /// How old at most is what [`PartitionReader::bounds`] says of the end.
    pub fn age(&self) -> Duration {
        match self.source() {
            Source::Here(reader) => reader.age(),
            Source::There(reader) => reader.age(),
        }
    }

    /// The offset that a start means.
    pub async fn resolve(&self, start: Start) -> Result<Offset, Error> {
        // Who reads thousands of partitions starts in each.
        consume_budget().await;
        match self.source() {
            Source::Here(reader) => match reader.resolve(start).await {
                Err(error) if reader.is_for_leader(&error) => {
                    self.go_on_there().await?.resolve(start).await
                }
                resolved => resolved,
            },
            Source::There(reader) => reader.resolve(start).await,
        }
    }

    /// Memory that a read of about so many bytes may take: one batch is read however large it is.
    pub fn memory_for(&self, bytes_max: usize) -> usize {
        let batch = Effective::of(&self.topic.config).batch_bytes_max;
        bytes_max.max(batch)
    }

    /// Committed batches from the one that holds `from`, while they begin below `to`; about `bytes_max` of them, but
    /// at least one if there is one. It does not wait for the store: see [`PartitionReader::load`].
    pub async fn read(
        &self,
        from: Offset,
        to: Offset,
        bytes_max: usize,
    ) -> Result<Vec<ReadBatch>, Error> {
        match self.source() {
            Source::Here(reader) => match reader.read(from, to, bytes_max).await {
                Err(error) if reader.is_for_leader(&error) => {
                    let reader = self.go_on_there().await?;
                    reader.read(from, to, bytes_max).await
                }
                read => read,
            },
            Source::There(reader) => reader.read(from, to, bytes_max).await,
        }
    }

    /// Waits until there is more. Safe to cancel.
    pub async fn wait(&self, more: More) -> Result<Bounds, Error> {
        // Very many may wait at a time, most of them here: boxed, what asks another node does not make them all larger.
        let moved = async || self.go_on_there().await?.wait(more).await;
        match self.source() {
            Source::Here(mut reader) => match reader.wait(more).await {
                Err(Error::NotLeader { .. }) => moved().boxed().await,
                Ok(bounds) if reader.lacks_before(bounds.log_start) => moved().boxed().await,
                waited => waited,
            },
            Source::There(reader) => async move { reader.wait(more).await }.boxed().await,
        }
    }

    fn source(&self) -> Source {
        let source = self.source.locked();
        source.clone()
    }

    /// Reads from the leader from now on: the replica here was moved away, lacks its base, or is a follower at cold records.
    async fn go_on_there(&self) -> Result<RemoteReader, Error> {
        let reader = RemoteReader::open(self.reader.clone(), &self.topic, self.number).await?;
        let mut source = self.source.locked();
        *source = Source::There(reader.clone());
        Ok(reader)
    }
}
