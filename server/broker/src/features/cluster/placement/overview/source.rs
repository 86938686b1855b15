//! Gets the overview from the catalog's leader, and serves it while this node leads the catalog.

use std::{sync::Arc, time::Duration};

use futures::FutureExt as _;
use kelda_consensus::{CatalogGroup, Groups};
use kelda_proto::internal::v1::{
    GetOverviewRequest, GetOverviewResponse, ReportRequest, ReportResponse,
};
use kelda_types::NodeId;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::{Overview, Reports};
use crate::{
    Error,
    catalog::{self, RESPONSE_TIMEOUT},
    directory::lookup::TopicLookup,
    peer::peer_client,
    timing::POLL_INTERVAL,
};

/// How long a call may wait for what it can do without.
const SOON: Duration = Duration::from_secs(1);
/// How long an answer is good for others who ask, at least.
const SHARED_FOR: Duration = Duration::from_millis(100);
/// Interval of the liveness check while a caller waits for a change.
const ALIVE_INTERVAL: Duration = Duration::from_secs(1);
/// Longest wait for a change that a node may ask for.
const WAIT_MAX: Duration = Duration::from_secs(60);

/// What the catalog's leader said last.
struct CachedOverview {
    overview: Arc<Overview>,
    asked: Instant,
    /// The nodes of the cluster at that time. One that has joined since would seem dead, and get no replica of a new topic.
    nodes: Vec<NodeId>,
}

/// The source of overviews on this node.
pub struct Overviews {
    catalog: CatalogGroup,
    raft_groups: Groups,
    lookup: Arc<TopicLookup>,
    reports: Reports,
    cached: tokio::sync::Mutex<Option<CachedOverview>>,
}

impl Overviews {
    pub(crate) fn new(
        catalog: CatalogGroup,
        raft_groups: Groups,
        lookup: Arc<TopicLookup>,
    ) -> Self {
        Self {
            reports: Reports::new(raft_groups.node()),
            cached: tokio::sync::Mutex::default(),
            catalog,
            raft_groups,
            lookup,
        }
    }

    pub(in crate::cluster::placement) fn reports(&self) -> &Reports {
        &self.reports
    }

    /// What this node knows as the catalog's leader; nothing if it does not lead, which takes a quorum to say: others may
    /// have elected a leader while it slept, and moved everything.
    pub(in crate::cluster::placement) async fn overview_here(&self) -> Option<Overview> {
        let leads = self.catalog.group().confirm_lead().await;
        leads.then(|| self.noted_overview()).flatten()
    }

    /// Version of what was reported to this node, while it has not noticed that another one leads the catalog.
    fn noted_version(&self) -> Option<u64> {
        let raft_group = self.catalog.group();
        if !raft_group.may_lead() {
            return None;
        }
        let catalog = self.catalog.view();
        let mut alive = raft_group.present();
        let is_silent = |node: &NodeId| self.raft_groups.is_lost(*node);
        // A silent node may only be restarting, unless a new one has come in its place.
        alive.retain(|id| {
            catalog.node(*id).is_some() && !(is_silent(id) && catalog.is_replaced(*id))
        });
        let silent = alive.iter().copied().filter(is_silent).collect();
        self.reports.note_alive(raft_group.term(), alive, silent);
        Some(*self.reports.version.borrow())
    }

    /// What was reported to this node, while it has not noticed that another one leads the catalog.
    pub(in crate::cluster::placement) fn noted_overview(&self) -> Option<Overview> {
        self.noted_version()?;
        let catalog = self.catalog.view();
        let term = self.catalog.group().term();
        let exists = |raft_group| catalog.partition_of_group(raft_group).is_some();
        self.reports.forget(term, exists);
        let mut overview = self.reports.overview(term);
        overview.catalog_version = catalog.version();
        overview.stalled = self.reports.stalled(term, &catalog, &overview);
        Some(overview)
    }

    /// What the catalog's leader knows, once all nodes that answer have reported to it.
    pub(in crate::cluster::placement) async fn overview(&self) -> Result<Overview, Error> {
        let deadline = Instant::now() + RESPONSE_TIMEOUT;
        loop {
            let asked = self.ask_overview(0, Duration::ZERO);
            let overview = timeout_at(deadline, asked).await.ok().flatten();
            let has_leader = overview.is_some();
            if let Some(overview) = overview.filter(|it| it.complete) {
                return Ok(overview);
            }
            if Instant::now() + POLL_INTERVAL >= deadline {
                return Err(if has_leader {
                    Error::NotReady
                } else {
                    Error::NoCatalogLeader
                });
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// The same for callers that can do without it. Concurrent callers share one response, since each lists all partitions.
    pub(crate) async fn overview_soon(&self) -> Option<Arc<Overview>> {
        let came = Instant::now();
        let asked = async {
            let mut cached = self.cached.lock().await;
            let shared_for = SHARED_FOR.max(self.lookup.directory().pause());
            let nodes = Vec::from_iter(self.catalog.view().present_nodes().map(|it| it.id));
            if let Some(cached) = &*cached
                && came.saturating_duration_since(cached.asked) < shared_for
                && cached.nodes == nodes
            {
                return Some(Arc::clone(&cached.overview));
            }
            let asked = Instant::now();
            let overview = Arc::new(self.ask_overview(0, Duration::ZERO).await?);
            *cached = Some(CachedOverview {
                overview: Arc::clone(&overview),
                asked,
                nodes,
            });
            Some(overview)
        };
        timeout(SOON, asked.boxed()).await.ok()?
    }

    /// Asks the catalog's leader for a version other than `known`, for a while.
    pub(in crate::cluster::placement) async fn ask_overview(
        &self,
        known: u64,
        wait: Duration,
    ) -> Option<Overview> {
        let raft_group = self.catalog.group();
        let leader = raft_group.leader()?;
        if leader == self.raft_groups.node() {
            return self.overview_other_than(known, wait).await;
        }
        let mut client = peer_client(&self.raft_groups, leader).ok()?;
        let request = GetOverviewRequest {
            known_version: known,
            wait_ms_max: i32::try_from(wait.as_millis()).unwrap_or(i32::MAX),
            only_catalog_version: false,
        };
        let response = tokio::select! {
            response = timeout(wait + RESPONSE_TIMEOUT, client.get_overview(request)) => response,
            // A frozen leader never answers, and the next one can be asked.
            () = raft_group.leader_changed(Some(leader)) => return None,
        };
        let response = response.ok()?.ok()?.into_inner();
        (!response.not_leader).then(|| response.into())
    }

    /// For another node: a version other than the one that it has, once there is one or its wait is over.
    pub async fn overview_for(&self, request: &GetOverviewRequest) -> GetOverviewResponse {
        if request.only_catalog_version {
            let version = catalog::version_if_leader(&self.catalog).await;
            return GetOverviewResponse {
                not_leader: version.is_none(),
                catalog_version: version.unwrap_or_default(),
                ..GetOverviewResponse::default()
            };
        }
        let wait = Duration::from_millis(u64::from(request.wait_ms_max.unsigned_abs()));
        match self
            .overview_other_than(request.known_version, wait.min(WAIT_MAX))
            .await
        {
            None => GetOverviewResponse {
                not_leader: true,
                ..GetOverviewResponse::default()
            },
            Some(overview) => overview.into(),
        }
    }

    async fn overview_other_than(&self, known: u64, wait: Duration) -> Option<Overview> {
        let deadline = Instant::now() + wait;
        let mut versions = self.reports.versions();
        loop {
            versions.mark_unchanged();
            // Only to see whether there is something to tell: asking the others each time would keep the catalog awake.
            let version = self.noted_version()?;
            if version != known || Instant::now() >= deadline {
                return self.overview_here().await;
            }
            let pause = deadline.min(Instant::now() + ALIVE_INTERVAL);
            // Whatever ends the pause, everything is checked again.
            let _ = timeout_at(pause, versions.changed()).await;
        }
    }

    /// Takes note of what another node leads, if this one leads the catalog.
    pub fn take_report(&self, from: NodeId, report: &ReportRequest) -> ReportResponse {
        let raft_group = self.catalog.group();
        let leads = raft_group.leader() == Some(self.raft_groups.node());
        if leads {
            self.reports.note(raft_group.term(), from, report);
        }
        ReportResponse { not_leader: !leads }
    }
}
