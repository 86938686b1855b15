//! Tiered storage: the older records of a topic are objects in a store that all nodes share (ADR 0062).
//!
//! [`Tier`] holds this node's store, and `probe.rs` finds out whether that is the cluster's. `upload/` writes the objects and
//! `cold/` reads them, both within `rate.rs`. `sweep.rs` deletes those of a partition, and `deleted.rs` those of a deleted topic,
//! unless `history.rs` or `incarnation.rs` has found another cluster in the same folder.
//! `notes.rs` stores what a recovery needs beside the objects, and `recovery.rs` lets a partition continue from them.

mod adopt;
pub(crate) mod cold;
mod deleted;
pub(crate) mod hand_over;
mod history;
mod incarnation;
mod listing;
mod metered;
mod notes;
mod probe;
mod rate;
mod recovery;
mod sweep;
pub(crate) mod upload;

use std::{
    any::Any,
    fmt,
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use bytes::Bytes;
use futures::FutureExt as _;
use kelda_consensus::CatalogGroup;
use kelda_machine::{protocol::FOURTH, recovery::recoveries_before};
use kelda_proto::internal::v1::catalog_command::Command;
use kelda_tier::{Store, StoreError, names};
use kelda_types::{NodeId, PartitionNumber, TopicId};
use metered::Metered;
use rate::Traffic;
use tokio::{
    runtime::Handle,
    sync::{Semaphore, watch},
    task::JoinSet,
    time::{Instant, timeout},
};

use crate::{
    Resources,
    catalog::{RESPONSE_TIMEOUT, commit, wait_for_version},
    directory::Directory,
    log::Log,
};

/// Longest wait of an operator for a probe.
const CHECK_TIMEOUT: Duration = Duration::from_secs(2);
/// A store bills each request, so callers get one probe in this time, and can save up for `CHECKS_SAVED_MAX`.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);
const CHECKS_SAVED_MAX: u32 = 16;
/// The result of a probe that outlasted its caller answers the next callers for so long.
const LATE_RESULT_AGE_MAX: Duration = Duration::from_secs(300);
/// Names in one listing or deletion, which is the most that S3 takes in a request.
const NAMES_AT_ONCE: usize = 1000;
const MARKER_TEXT: &[u8] =
    b"The nodes of a Kelda cluster recognise their store by this object. Keep it.\n";

/// A node's store for tiered topics.
#[derive(Clone)]
pub struct TierConfig {
    /// The store.
    pub store: Arc<dyn Store>,
    /// Its address for people, without secrets.
    pub location: String,
    /// Runs its requests, and encodes and verifies its objects.
    pub runtime: Handle,
    /// Size at which a segment is uploaded.
    pub segment_bytes: usize,
    /// How long an object stays after it has become needless.
    pub delete_delay: Duration,
    /// Memory for reads from the store.
    pub read_bytes: usize,
    /// Memory for uploads.
    pub upload_bytes: usize,
    /// Rate of reads while producers write, beyond the growth of tiered partitions; 0: no limit.
    pub read_bytes_per_second: u64,
    /// The same for uploads.
    pub upload_bytes_per_second: u64,
    /// Descriptions of segments in a page.
    pub page_segments: usize,
}

impl fmt::Debug for TierConfig {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut fields = formatter.debug_struct("TierConfig");
        fields
            .field("location", &self.location)
            .finish_non_exhaustive()
    }
}

/// Where the objects of a partition are. A recovered cluster has new ids, but keeps these.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Place {
    pub(crate) root: String,
    pub(crate) topic: TopicId,
    pub(crate) partition: PartitionNumber,
    /// That of new objects.
    pub(crate) generation: u64,
}

impl Place {
    pub(crate) fn folder(&self) -> String {
        names::partition(&self.root, self.topic.0, self.partition.0.cast_unsigned())
    }
}

/// The result of a probe.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum TierState {
    /// The node has no store.
    #[default]
    Off,
    /// A probe still runs, or the catalog cannot take its result yet.
    Waiting,
    Ok,
    /// A request has failed.
    Failing,
    /// The store lacks the cluster's marker, or another cluster uses its folder.
    OtherStore,
    SharedWithBackups,
    /// The store works, but the cluster may be a copy or has found one, and deletes nothing.
    Copy,
}

/// The state of the store, for operators.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct TierStatus {
    pub(crate) state: TierState,
    pub(crate) location: String,
    /// Empty if there is none.
    pub(crate) problem: String,
    /// When the last probe ended; 0: none has.
    pub(crate) check_time_ms: i64,
}

/// The findings of the probes so far.
#[derive(Clone, Debug, Default)]
pub(crate) struct Probed {
    status: TierStatus,
    /// The marker that the store had at its last answer; 0: none.
    marker: u64,
    /// As `TierNode::store`.
    store: u64,
    /// [`Tier::requests`] when the last probe began.
    requests: u64,
    /// When the last probe ended, if it was too slow for a caller.
    late_end: Option<Instant>,
}

/// The part that knows this node's store. A node without one has it too.
pub(crate) struct Tier {
    config: Option<TierConfig>,
    catalog: CatalogGroup,
    node: NodeId,
    cold: cold::Cold,
    traffic: Arc<Traffic>,
    /// A number of the data directory that a copy does not have.
    origin: u64,
    probed: watch::Sender<Probed>,
    /// Counts the requests for a probe.
    requests: watch::Sender<u64>,
    /// Callers have used up their probes until then.
    checks_spent: Mutex<Instant>,
    /// Held while a missing segment is in memory to be uploaded again.
    repairing: tokio::sync::Mutex<()>,
    /// The turns of callers that compare a partition with the store.
    comparing: Semaphore,
    /// When this process has written its incarnation to the store. Whoever writes or deletes the conflict holds it too.
    announced: tokio::sync::Mutex<Option<Instant>>,
    searches: recovery::Searches,
}

impl Tier {
    pub(crate) fn new(resources: &Resources) -> Self {
        let mut tier = Self::off(resources.catalog.clone(), resources.raft_groups.node());
        if let Some(mut config) = resources.config.tier.clone() {
            let (store, metrics) = (config.store, Arc::clone(&resources.metrics));
            metrics.tier().set_usable(false);
            config.store = Arc::new(Metered { store, metrics });
            let status = TierStatus {
                state: TierState::Waiting,
                location: config.location.clone(),
                problem: "the first check of the store has not ended yet".to_owned(),
                check_time_ms: 0,
            };
            tier.probed.send_modify(|probed| probed.status = status);
            tier.origin = resources.storage.origin().first().copied().unwrap_or(0);
            tier.traffic = Traffic::new(resources.storage.background().clone(), Instant::now());
            tier.config = Some(config);
        }
        tier
    }

    /// That of a node without a store.
    pub(crate) fn off(catalog: CatalogGroup, node: NodeId) -> Self {
        Self {
            config: None,
            catalog,
            node,
            cold: cold::Cold::default(),
            traffic: Traffic::new(Default::default(), Instant::now()),
            origin: 0,
            probed: watch::Sender::default(),
            requests: watch::Sender::default(),
            checks_spent: Mutex::new(Instant::now()),
            repairing: tokio::sync::Mutex::default(),
            comparing: Semaphore::new(upload::compare::CALLS_AT_ONCE),
            announced: tokio::sync::Mutex::default(),
            searches: recovery::Searches::default(),
        }
    }

    pub(crate) fn config(&self) -> Option<&TierConfig> {
        self.config.as_ref()
    }

    /// Whether this node has seen the cluster's marker in its store. An outage does not change that.
    pub(crate) fn is_verified(&self) -> bool {
        let seen = self.probed.borrow().marker;
        seen != 0 && seen == self.catalog.view().tier().marker
    }

    /// Changes with each probe.
    pub(crate) fn changes(&self) -> watch::Receiver<Probed> {
        self.probed.subscribe()
    }

    /// Returns whether an object may be put now. The first call binds the cluster to its store.
    pub(crate) async fn begin_upload(&self) -> bool {
        if !self.may_write() {
            return false;
        }
        if !self.catalog.view().tier().is_pinned {
            let marker = self.probed.borrow().marker;
            if self.is_folder_taken().await == Ok(false) {
                self.commit(Command::PinTier(marker)).await;
            } else if matches!(self.status().state, TierState::Ok | TierState::Copy) {
                self.request_probe();
            }
        }
        self.catalog.view().tier().is_pinned && self.is_verified()
    }

    /// Whether the store has the marker now. Otherwise a missing object may be elsewhere, and is no damage.
    pub(crate) async fn confirm_store(&self) -> bool {
        let found = self.find_marker().await;
        if found == Ok(0) && self.is_verified() {
            self.request_probe();
        }
        found.is_ok_and(|marker| marker != 0)
    }

    /// Whether the cluster has used another store too, which may have an object that this one lacks.
    fn may_be_moving(&self) -> bool {
        let (catalog, store) = (self.catalog.view(), self.probed.borrow().store);
        let is_reported = catalog
            .tier_node(self.node)
            .is_some_and(|it| it.store == store);
        catalog.tier().is_moving || catalog.protocol() >= FOURTH && !is_reported
    }

    /// `None` if this node's catalog knows of no objects of the log.
    pub(crate) fn place(&self, log: &Log) -> Option<Place> {
        let catalog = self.catalog.view();
        let (tier, topic) = (catalog.tier(), catalog.topic(&log.topic)?);
        (topic.id == log.topic_id && topic.was_tiered() && tier.marker != 0).then(|| {
            // The catalog's count would give a fenced replica the generation of its successor.
            let recoveries = recoveries_before(log.raft_group.group().term());
            Place {
                root: tier.root.clone(),
                topic: TopicId(topic.tier_id),
                partition: log.number,
                generation: (u64::from(tier.inherited_count) << 32) | u64::from(recoveries),
            }
        })
    }

    /// The result of the last probe, which is old on a node that nobody has asked.
    pub(crate) fn status(&self) -> TierStatus {
        self.probed.borrow().status.clone()
    }

    /// The result of a probe that begins after this call, or of the last one if callers ask too often.
    pub(crate) async fn check(&self) -> TierStatus {
        if self.config.is_none() {
            return self.status();
        }
        if self.spend_check() {
            self.request_probe();
        }
        let (request, mut probed) = (*self.requests.borrow(), self.changes());
        let answered = async { probed.wait_for(|it| it.requests >= request).await.is_ok() };
        let is_late = timeout(CHECK_TIMEOUT, answered).await.is_err();
        let (mut status, late_end) = (self.status(), self.probed.borrow().late_end);
        let is_slow = late_end.is_some_and(|it| it.elapsed() < LATE_RESULT_AGE_MAX);
        // An earlier problem says more than the silence.
        if is_late && !is_slow && status.state == TierState::Ok {
            status.state = TierState::Waiting;
            status.problem = format!(
                "the check of the store has not ended within {CHECK_TIMEOUT:?}: ask again in a minute for its result"
            );
        }
        status
    }

    fn spend_check(&self) -> bool {
        let mut spent = self
            .checks_spent
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        let now = Instant::now();
        let next = now.max(*spent) + CHECK_INTERVAL;
        let is_allowed = next <= now + CHECK_INTERVAL * CHECKS_SAVED_MAX;
        if is_allowed {
            *spent = next;
        }
        is_allowed
    }

    fn request_probe(&self) {
        self.requests.send_modify(|count| *count += 1);
    }

    /// Whether the cluster's folder has objects before the cluster's first upload.
    ///
    /// A copy from before the marker has the id of its original and does not know it. Each would delete the other's objects.
    async fn is_folder_taken(&self) -> Result<bool, StoreError> {
        let is_pinned = || self.catalog.view().tier().is_pinned;
        if is_pinned() {
            return Ok(false);
        }
        let root = self.catalog.view().tier().root.clone();
        let listing =
            self.with_store(|store| async move { store.list(&root, None, NAMES_AT_ONCE).await });
        let listed = listing.await?;
        Ok(listed.iter().any(|it| names::parse(&it.name).is_some()) && !is_pinned())
    }

    fn may_write(&self) -> bool {
        self.is_verified() && self.probed.borrow().status.state != TierState::SharedWithBackups
    }

    fn may_delete(&self) -> bool {
        let catalog = self.catalog.view();
        // The catalog recognises a copy only by its report.
        let has_reported = catalog
            .tier_node(self.node)
            .is_some_and(|it| it.origin == self.origin);
        has_reported && catalog.tier().is_pinned && !self.may_be_shared() && self.may_write()
    }

    /// Whether another cluster may need the objects.
    fn may_be_shared(&self) -> bool {
        self.catalog.view().may_be_copy() || self.probed.borrow().status.state == TierState::Copy
    }

    /// The cluster's marker if the store has it, and otherwise 0.
    async fn find_marker(&self) -> Result<u64, StoreError> {
        let catalog = self.catalog.view();
        let marker = catalog.tier().marker;
        let is_there = marker != 0 && self.has(marker_name(&catalog.tier().root, marker)).await?;
        Ok(if is_there { marker } else { 0 })
    }

    async fn has(&self, name: String) -> Result<bool, StoreError> {
        match self
            .with_store(|store| async move { store.size(&name).await })
            .await
        {
            Ok(_) | Err(StoreError::Archived) => Ok(true),
            Err(StoreError::NotFound) => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Writes an object whose content is only for people.
    async fn put_note(&self, name: String, text: &'static [u8]) -> Result<(), StoreError> {
        let bytes = Bytes::from_static(text);
        self.with_store(|store| async move { store.put(&name, bytes).await })
            .await
    }

    async fn put_marker(&self, root: &str, marker: u64) -> Result<(), StoreError> {
        self.put_note(marker_name(root, marker), MARKER_TEXT).await
    }

    /// Runs `work` on the store's thread, until it ends or this call is dropped.
    async fn with_store<T, F>(
        &self,
        work: impl FnOnce(Arc<dyn Store>) -> F,
    ) -> Result<T, StoreError>
    where
        T: Send + 'static,
        F: Future<Output = Result<T, StoreError>> + Send + 'static,
    {
        let closed = || StoreError::Failed("the store is closed".to_owned());
        let config = self.config.as_ref().ok_or_else(closed)?;
        let task = kelda_task::spawn_on(work(Arc::clone(&config.store)), &config.runtime);
        task.abort_on_drop().await.map_err(|_| closed())?
    }

    /// Returns whether this node has applied the command. Otherwise it may still take effect.
    async fn commit(&self, command: Command) -> bool {
        let applied = Box::pin(async {
            let changed = commit(&self.catalog, command).await.ok()?;
            wait_for_version(&self.catalog, changed.version).await.ok()
        });
        matches!(timeout(RESPONSE_TIMEOUT, applied).await, Ok(Some(())))
    }
}

/// Checks the store of tiered topics, and uploads and deletes their objects.
pub(crate) fn spawn_tasks(
    tasks: &mut JoinSet<()>,
    resources: &Resources,
    tier: &Arc<Tier>,
    directory: &watch::Receiver<Arc<Directory>>,
) {
    let (tier, raft_groups) = (|| Arc::clone(tier), || resources.raft_groups.clone());
    let (config, background) = (&resources.config, &resources.threads.background);
    let (storage, interval) = (resources.storage.clone(), config.retention_interval);
    let uploading = upload::run(tier(), directory.clone(), raft_groups(), storage, interval);
    tasks.spawn_on(uploading.boxed(), background);
    let handing_over = hand_over::run(tier(), directory.clone(), raft_groups());
    tasks.spawn_on(handing_over.boxed(), background);
    let Some(delay) = config.tier.as_ref().map(|it| it.delete_delay) else {
        return;
    };
    let probing = probe::run(tier(), directory.clone(), Arc::clone(&resources.metrics));
    tasks.spawn_on(probing.boxed(), background);
    // Without a delay, a clone would delete before any check.
    if !delay.is_zero() {
        tasks.spawn_on(incarnation::run(tier(), delay).boxed(), background);
    }
    let noting = notes::run(tier(), directory.clone(), raft_groups());
    tasks.spawn_on(noting.boxed(), background);
    let sweeping = sweep::run(tier(), directory.clone(), raft_groups(), (interval, delay));
    tasks.spawn_on(sweeping.boxed(), background);
    tasks.spawn_on(
        deleted::run(tier(), raft_groups(), delay).boxed(),
        background,
    );
}

impl Log {
    fn tier(&self) -> &Tier {
        let tier = (&*self.cold as &dyn Any).downcast_ref();
        tier.expect("each log is opened with the tier")
    }
}

fn marker_name(root: &str, marker: u64) -> String {
    names::marker(root, &format!("{marker:016x}"))
}
