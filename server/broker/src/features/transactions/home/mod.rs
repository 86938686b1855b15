//! A home: the leader of one partition of `__transactions~state`.
//!
//! While its node leads, it holds a [`Tenure`]. `stage.rs` takes a transaction up to its decision, and `commit.rs` from there to
//! its end. `rows.rs` commits the rows of all of them, `keys.rs` answers repeats, and `gate.rs` pauses them for a cut.

mod commit;
mod ended;
mod gate;
mod keys;
mod metrics;
mod open;
mod results;
mod room;
mod rows;
mod stage;
mod tenure;
mod torn;

use std::sync::{Arc, OnceLock};

use futures::{FutureExt as _, future::BoxFuture};
use kelda_consensus::TableGroup;
use kelda_proto::{
    TRANSACTIONS_TOPIC,
    internal::v1::{home_request::Call, home_response::Answer},
};
use kelda_types::{NodeId, PartitionNumber};
use metrics::HomeMetrics;
use room::Room;
use tokio::sync::watch;

use super::participant::Participants;
use crate::{
    ConsumerGroups, Error, Reader, Resources,
    directory::{Directory, lookup::TopicLookup},
    log::Stopped,
};

pub(super) use open::LISTED_MAX;
pub(crate) use open::Open;
pub(super) use stage::STAGE_TIMEOUT;
pub(crate) use tenure::Tenure;

/// A part of the broker that keeps rows of its own at the homes.
pub(crate) trait Resident: Send + Sync {
    /// A tenure begins. It has resumed the decided transactions, and serves no call before this returns.
    fn start(self: Arc<Self>, tenure: &Arc<Tenure>);

    /// Serves a call, if it is one of this resident. The future may be dropped at any `await`.
    fn serve<'a>(
        &'a self,
        tenure: &'a Arc<Tenure>,
        call: &'a Call,
    ) -> Option<BoxFuture<'a, Result<Option<Answer>, Error>>>;
}

/// The machine of a replica of a home. It is opened before the parts of the broker exist, so the [`Host`] starts it.
pub(crate) struct Replica {
    number: PartitionNumber,
    table: TableGroup,
    stopped: watch::Receiver<Stopped>,
    tenures: OnceLock<watch::Receiver<Option<Arc<Tenure>>>>,
}

/// Runs the homes of this node, and has the parts that they use.
pub(crate) struct Host {
    node: NodeId,
    lookup: Arc<TopicLookup>,
    participants: Arc<Participants>,
    consumer_groups: Arc<ConsumerGroups>,
    reader: Reader,
    residents: Vec<Arc<dyn Resident>>,
    room: Room,
    metrics: HomeMetrics,
    pub(super) gate: Arc<gate::Gate>,
}

impl Replica {
    pub(crate) fn new(
        number: PartitionNumber,
        table: TableGroup,
        stopped: watch::Receiver<Stopped>,
    ) -> Self {
        Self {
            number,
            table,
            stopped,
            tenures: OnceLock::new(),
        }
    }

    fn start(&self, host: Arc<Host>) -> watch::Receiver<Option<Arc<Tenure>>> {
        let (tenures, tenure) = watch::channel(None);
        let (number, replica) = (self.number, (self.table.clone(), host.node));
        let begin = move |leadership| Tenure::load(Arc::clone(&host), number, leadership);
        let keeping = crate::tenure::keep(replica, self.stopped.clone(), tenures, begin);
        self.table.group().runtime().spawn(keeping.boxed());
        tenure
    }
}

impl Host {
    pub(crate) fn new(
        resources: &Resources,
        lookup: Arc<TopicLookup>,
        participants: Arc<Participants>,
        consumer_groups: Arc<ConsumerGroups>,
        reader: Reader,
        residents: Vec<Arc<dyn Resident>>,
    ) -> Self {
        Self {
            node: resources.raft_groups.node(),
            metrics: HomeMetrics::new(&lookup, resources.metrics.instruments()),
            room: Room::new(resources.config.in_flight_bytes_max),
            gate: Arc::default(),
            lookup,
            participants,
            consumer_groups,
            reader,
            residents,
        }
    }

    /// Starts each replica of a home that this node opens.
    pub(crate) async fn run(self: Arc<Self>) {
        let mut directory = self.lookup.watch();
        directory.mark_changed();
        while directory.changed().await.is_ok() {
            for replica in replicas(&self.lookup.directory()) {
                replica
                    .tenures
                    .get_or_init(|| replica.start(Arc::clone(&self)));
            }
        }
    }
}

fn replicas(directory: &Directory) -> impl Iterator<Item = &Replica> {
    let topic = directory.topics.get(TRANSACTIONS_TOPIC);
    let slots = topic.into_iter().flat_map(|it| it.slots());
    slots.filter_map(|slot| slot.as_ref().ok()?.machine())
}

/// The homes that this node leads.
pub(super) fn held_tenures(directory: &Directory) -> impl Iterator<Item = Arc<Tenure>> {
    replicas(directory).filter_map(|it| it.tenures.get()?.borrow().clone())
}
