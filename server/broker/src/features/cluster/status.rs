//! What the node says of itself and of the cluster.

use std::{sync::Arc, time::Instant};

use futures::FutureExt as _;
use kelda_consensus::{CatalogGroup, CatalogView, Groups};
use kelda_machine::{protocol::FOURTH, recovery};
use kelda_proto::v1;
use kelda_storage::{Status, Storage};
use kelda_types::NodeId;
use tokio::sync::Mutex;

use super::{
    measure::milliseconds,
    placement::{Placement, from_catalog, hide_counts},
};
use crate::{
    Error, Proof, Visibility,
    blocking::run_blocking,
    contract::{count, node_limits, timestamp},
    directory::{TopicHandle, lookup::TopicLookup},
    may,
    readiness::Readiness,
    tier::{Tier, TierState, TierStatus, cold::recent_damage, upload::status::upload_lag},
};

/// The start time and result of the last scan.
type LastScan = Arc<Mutex<Option<(Instant, Scan)>>>;

/// The figures that need a scan of all partitions.
#[derive(Clone)]
struct Scan {
    node: Option<v1::Node>,
    leaderless_partitions: usize,
    tier: Option<v1::TierStatus>,
}

/// Reports on this node, for `GetStatus` and for the gauges.
pub struct NodeStatus {
    pub(super) catalog: CatalogGroup,
    pub(super) raft_groups: Groups,
    pub(super) lookup: Arc<TopicLookup>,
    pub(super) placement: Arc<Placement>,
    pub(super) readiness: Arc<Readiness>,
    pub(super) storage: Storage,
    pub(crate) tier: Arc<Tier>,
    start_time_ms: i64,
    tells_cluster_id: bool,
    last_scan: LastScan,
}

impl NodeStatus {
    #[allow(
        clippy::too_many_arguments,
        reason = "it names each part that it depends on"
    )]
    pub(crate) fn new(
        catalog: CatalogGroup,
        raft_groups: Groups,
        lookup: Arc<TopicLookup>,
        placement: Arc<Placement>,
        readiness: Arc<Readiness>,
        storage: Storage,
        tier: Arc<Tier>,
        start_time_ms: i64,
        tells_cluster_id: bool,
    ) -> Self {
        Self {
            last_scan: LastScan::default(),
            catalog,
            raft_groups,
            lookup,
            placement,
            readiness,
            storage,
            tier,
            start_time_ms,
            tells_cluster_id,
        }
    }

    /// Whether this node can serve.
    pub fn is_ready(&self) -> bool {
        self.readiness.is_ready()
    }

    /// Whether another node has been silent for a few seconds.
    pub fn is_lost(&self, node: NodeId) -> bool {
        self.raft_groups.is_lost(node)
    }

    /// The leader of the catalog, if this node hears from it.
    pub fn catalog_leader(&self) -> Option<NodeId> {
        self.catalog.group().leader_in_touch()
    }

    /// Id of this node.
    pub fn node_id(&self) -> NodeId {
        self.raft_groups.node()
    }

    /// Id of the cluster, also if it is secret. Empty until this node has the catalog.
    pub fn cluster_id(&self) -> String {
        self.catalog.view().cluster_id().to_owned()
    }

    /// Status of this node, and of the cluster as it sees it, without the digest of its id.
    pub async fn get(
        self: &Arc<Self>,
        visible: Visibility,
    ) -> Result<v1::GetStatusResponse, Error> {
        let whole = self.whole().await?;
        if visible.has_cluster() {
            return Ok(whole);
        }
        let status = Arc::clone(self);
        run_blocking(move || status.narrow(whole, &visible)).await
    }

    /// Leaves what every client needs, and counts only the caller's topics.
    fn narrow(
        &self,
        mut whole: v1::GetStatusResponse,
        visible: &Visibility,
    ) -> v1::GetStatusResponse {
        let directory = self.lookup.directory();
        let topics: Vec<_> = directory
            .topics()
            .filter(|it| visible.has_topic(&it.topic.name))
            .collect();
        let partitions: usize = topics.iter().map(|it| it.topic.partitions.len()).sum();
        whole.node.iter_mut().for_each(hide_counts);
        v1::GetStatusResponse {
            topic_count: count(topics.len()),
            partition_count: count(partitions),
            leaderless_partition_count: count(self.leaderless_among(topics.into_iter())),
            storage: whole.storage.map(|it| v1::StorageStatus {
                writable: it.writable,
                ..v1::StorageStatus::default()
            }),
            tier: None,
            ..whole
        }
    }

    async fn whole(self: &Arc<Self>) -> Result<v1::GetStatusResponse, Error> {
        // Before the scan, so that its result is not older.
        let ready = self.readiness.is_ready();
        let found = self.scan_partitions().await?;
        let catalog = self.catalog.view();
        let tells_cluster_id = self.tells_cluster_id;
        let cluster_id = tells_cluster_id.then(|| catalog.cluster_id().to_owned());
        Ok(v1::GetStatusResponse {
            cluster_id,
            cluster_digest: None,
            node: found.node,
            tier: found.tier,
            ready,
            catalog_leader_id: self.catalog_leader().map(|leader| leader.0),
            node_count: count(catalog.nodes().count()),
            topic_count: count(catalog.topic_count()),
            partition_count: count(catalog.partition_count()),
            leaderless_partition_count: count(found.leaderless_partitions),
            storage: Some(self.storage_status()?),
            limits: Some(node_limits(&self.raft_groups)),
            start_time: Some(timestamp(self.start_time_ms)),
        })
    }

    /// Scans all partitions. Callers that come meanwhile share the next scan: each takes long if there are thousands, and
    /// other calls would wait for it.
    async fn scan_partitions(self: &Arc<Self>) -> Result<Scan, Error> {
        let came = Instant::now();
        let mut last = Arc::clone(&self.last_scan).lock_owned().await;
        if let Some((begun, found)) = &*last
            && *begun >= came
        {
            return Ok(found.clone());
        }
        let status = Arc::clone(self);
        let scan = move || {
            let begun = Instant::now();
            let found = Scan {
                node: status.this_node(&status.catalog.view()),
                leaderless_partitions: status.leaderless_partitions(),
                tier: status.tier_status(None),
            };
            // Even if the caller has gone: the next scan begins when this one has ended.
            *last = Some((begun, found.clone()));
            found
        };
        run_blocking(scan).await
    }

    /// Partitions that have no leader, as far as this node can tell: those with a replica here know, and of the others
    /// most replicas must be heard of.
    pub(super) fn leaderless_partitions(&self) -> usize {
        self.leaderless_among(self.lookup.directory().topics())
    }

    fn leaderless_among<'a>(&self, topics: impl Iterator<Item = &'a Arc<TopicHandle>>) -> usize {
        let places = topics.flat_map(|handle| handle.topic.partitions.iter().zip(handle.slots()));
        let leaderless = places.filter(|(placed, slot)| match slot {
            Ok(partition) => partition.raft_group.leader_in_touch().is_none(),
            Err(_) => !self.most_others_are_heard(&placed.replicas),
        });
        leaderless.count()
    }

    /// Whether most of these replicas are on other nodes that give signs of life.
    fn most_others_are_heard(&self, replicas: &[NodeId]) -> bool {
        let (me, raft_groups) = (self.raft_groups.node(), &self.raft_groups);
        let heard = replicas
            .iter()
            .filter(|node| **node != me && raft_groups.lives(**node));
        heard.count() * 2 > replicas.len()
    }

    /// This node, as far as it knows itself.
    pub(super) fn this_node(&self, catalog: &CatalogView) -> Option<v1::Node> {
        let me = self.raft_groups.node();
        let directory = self.lookup.directory();
        let led = directory
            .partitions()
            .filter(|partition| partition.raft_group.may_lead());
        Some(v1::Node {
            alive: true,
            ready: self.readiness.is_ready(),
            replica_count: count(catalog.replicas_on(me)),
            leader_count: count(led.count()),
            catalog_voter: self.catalog.group().members().voters.contains(&me),
            leads_catalog: self.catalog.group().may_lead(),
            ..from_catalog(catalog.node(me)?)
        })
    }

    pub(crate) fn storage_status(&self) -> Result<v1::StorageStatus, Error> {
        let disk = self.disk_status()?;
        Ok(v1::StorageStatus {
            used_bytes: disk.used_bytes.cast_signed(),
            free_bytes: disk.free_on_disk(),
            floor_bytes: disk.floor_bytes.cast_signed(),
            writable: self.storage.takes_records(),
            reusable_bytes: disk.reusable_bytes.cast_signed(),
        })
    }

    /// Makes this node's store the cluster's own, and checks it.
    pub async fn adopt_tier(
        &self,
        _proof: &Proof<may::ManageCluster>,
        allows_different_paths: bool,
    ) -> Result<Option<v1::TierStatus>, Error> {
        self.readiness.check()?;
        self.lookup.require_protocol(FOURTH).await?;
        Ok(self.tier_status(Some(self.tier.adopt(allows_different_paths).boxed().await)))
    }

    /// It names the store, so only a caller that may describe the cluster gets it.
    pub(crate) fn tier_status(&self, checked: Option<TierStatus>) -> Option<v1::TierStatus> {
        let mut found = checked.unwrap_or_else(|| self.tier.status());
        let directory = self.lookup.directory();
        let tiered = || directory.topics().filter(|it| it.topic.was_tiered());
        let damage = tiered()
            .flat_map(|it| it.slots())
            .find_map(|slot| recent_damage(slot.as_ref().ok()?.log().ok()?));
        let state = match found.state {
            TierState::Off => {
                tiered().next()?;
                "the node has no --tier, which tiered topics need: start it with that of the cluster".clone_into(&mut found.problem);
                v1::TierState::Missing
            }
            TierState::Waiting => v1::TierState::Waiting,
            TierState::Ok => v1::TierState::Ok,
            TierState::Failing => v1::TierState::Failing,
            TierState::OtherStore => v1::TierState::OtherStore,
            TierState::SharedWithBackups => v1::TierState::SharedWithBackups,
            TierState::Copy => v1::TierState::Copy,
        };
        let (mut upload_lag_ms, mut upload_error) = (0, None);
        let slots = tiered().flat_map(|it| it.slots());
        for log in slots.filter_map(|slot| slot.as_ref().ok()?.log().ok()) {
            let lag = upload_lag(log);
            if log.may_lead() {
                upload_lag_ms = milliseconds(lag.overdue).max(upload_lag_ms);
            }
            upload_error = upload_error.or(lag.error);
        }
        Some(v1::TierStatus {
            state: state.into(),
            location: found.location,
            problem: found.problem,
            check_time_ms: found.check_time_ms,
            upload_lag_ms,
            upload_error: upload_error.unwrap_or_default(),
            damage: damage.map(|it| v1::TierDamage {
                start_offset: it.start,
                end_offset: it.end,
            }),
        })
    }

    pub(super) fn disk_status(&self) -> Result<Status, Error> {
        self.storage.free_space().map_err(|error| Error::Internal {
            detail: error.to_string(),
        })
    }

    /// Partitions of this node that are quiesced.
    pub(super) fn quiesced_partitions(&self) -> usize {
        let directory = self.lookup.directory();
        let partitions = directory.partitions();
        partitions
            .filter(|partition| partition.raft_group.is_quiet())
            .count()
    }

    /// Sum of the terms of the partitions that have a replica here, without the jumps of forced recoveries.
    pub(super) fn partition_terms(&self) -> u64 {
        let directory = self.lookup.directory();
        let slots = directory.topics().flat_map(|topic| topic.slots());
        let open = slots.filter_map(|slot| slot.as_ref().ok());
        open.map(|partition| partition.raft_group.term() % recovery::TERMS)
            .sum()
    }
}
