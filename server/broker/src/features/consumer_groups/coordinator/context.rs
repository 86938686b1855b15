//! The parts of the broker that coordinators use.

use std::{collections::BTreeMap, sync::Arc};

use futures::FutureExt as _;
use kelda_admission::auth::Mode;
use kelda_consensus::{CatalogGroup, CatalogView, Groups};
use kelda_machine::{consumer_group::ClockDoubt, table::Table};
use kelda_telemetry::Metrics;
use kelda_types::{NodeId, PartitionNumber};
use tokio::{sync::Notify, time::timeout};

use super::{misfits::Misfits, shares::NodeShares};
use crate::{
    Error, Quotas, Reader, age::AgeClock, consumer_groups::dead_letters::write::DeadLetterWriter,
    log::holds::Holds, route::Router, timing::CATCH_UP_TIMEOUT,
};

/// For each cut, the tables that this node has coordinated, by their partition.
pub(crate) type Snapshots = Holds<Arc<BTreeMap<i32, Table>>>;

/// All coordinators of a node share one.
pub(crate) struct CoordinatorContext {
    pub(super) catalog: CatalogGroup,
    pub(super) raft_groups: Groups,
    pub(super) router: Arc<Router>,
    pub(super) reader: Reader,
    pub(super) dead_letters: Arc<DeadLetterWriter>,
    pub(super) metrics: Arc<Metrics>,
    pub(super) quotas: Arc<Quotas>,
    pub(super) auth: Mode,
    pub(super) partitions: NodeShares,
    pub(super) misfits: Misfits,
    pub(super) age: AgeClock,
    /// Notified when a table has a stage after a write.
    pub(super) staged: Notify,
    pub(super) snapshots: Snapshots,
}

impl CoordinatorContext {
    #[allow(
        clippy::too_many_arguments,
        reason = "it names each part that it depends on"
    )]
    pub(crate) fn new(
        catalog: CatalogGroup,
        raft_groups: Groups,
        router: Arc<Router>,
        reader: Reader,
        dead_letters: Arc<DeadLetterWriter>,
        metrics: Arc<Metrics>,
        quotas: Arc<Quotas>,
        auth: Mode,
    ) -> Self {
        Self {
            partitions: NodeShares::default(),
            misfits: Misfits::default(),
            age: AgeClock::new(raft_groups.peers().clocks().clone()),
            staged: Notify::new(),
            snapshots: Snapshots::default(),
            catalog,
            raft_groups,
            router,
            reader,
            dead_letters,
            metrics,
            quotas,
            auth,
        }
    }

    /// The time that most nodes agree on, in milliseconds since the Unix epoch.
    pub(super) fn wall_ms(&self) -> i64 {
        self.raft_groups.peers().clocks().now_ms()
    }

    pub(super) fn clock_doubt(&self, wall_ms: i64) -> ClockDoubt {
        ClockDoubt {
            believed_ms: self.age.believed(wall_ms),
            lead_ms: self.raft_groups.peers().clocks().lead_ms(wall_ms),
        }
    }

    pub(super) async fn wait_for_catalog(&self, version: u64) -> Result<(), Error> {
        if self.catalog.view().version() >= version {
            return Ok(());
        }
        let waiting = crate::catalog::wait_for_version(&self.catalog, version);
        let applied = timeout(CATCH_UP_TIMEOUT, waiting).boxed().await;
        applied.unwrap_or(Err(Error::NotReady))
    }

    /// The rack of a partition's leader, as far as this node knows; empty if it has none.
    pub(super) fn rack_of(&self, topic: &str, number: PartitionNumber) -> String {
        let leader = self.router.known_leader(topic, number);
        leader
            .map(|node| rack_of_node(&self.catalog.view(), node))
            .unwrap_or_default()
    }
}

/// Empty if the node has no rack, or is unknown.
pub(in crate::consumer_groups) fn rack_of_node(catalog: &CatalogView, node: NodeId) -> String {
    catalog
        .node(node)
        .map(|it| it.rack.clone())
        .unwrap_or_default()
}
