//! Where partitions are, and moving them: what `machine::placement` decides, with what nodes report, carried out.
//!
//! Every node tells the catalog's leader what it leads (`reports.rs`), which keeps it (`overview/`) and maintains the
//! balance (`balancer.rs`). Any node can ask it for what it knows, and so takes any of the calls.

mod balancer;
mod carry_out;
mod left_out;
mod nodes;
mod overview;
mod recovery;
mod replica_health;
mod reports;
mod stalled;
mod survey;
mod transfer;
mod watch;
mod wire;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex},
    time::{Duration, Instant},
};

use kelda_consensus::{CatalogGroup, CatalogView, Groups};
use kelda_machine::{
    catalog::{Node, TopicRange},
    placement::{self, Change, Move, Placer, Reason, Wanted},
};
use kelda_proto::{
    internal::v1::ReplicaSet,
    v1::{self, RetentionHold},
};
use kelda_types::{NodeId, PartitionNumber, RaftGroupId, TopicId, lock::Locked as _};
use tokio::sync::Notify;
use watch::LastSent;

use crate::{
    Error, Proof,
    blocking::run_blocking,
    cluster::liveness::NodeHealth,
    contract::count,
    directory::lookup::TopicLookup,
    log::Log,
    may,
    readiness::Readiness,
    route::Router,
    tier::{Tier, hand_over::nodes_without_store},
    to_the_end::ChangeRunner,
};

pub use overview::Overviews;
pub use watch::ClusterChanges;

pub(crate) use balancer::run as balance;
pub(crate) use nodes::{from_catalog, hide_counts};
pub(crate) use overview::Overview;
pub(crate) use replica_health::closed;
pub(crate) use reports::run as report;

/// Most moves of a plan that is shown.
const PLAN_MOVES_MAX: usize = 1000;

/// Longest wait for joining nodes, which can take replicas only afterwards.
const JOIN_TIMEOUT: Duration = Duration::from_secs(5);

/// The placer of the last topic. It saves the next topics a scan of all partitions.
struct RecentPlacer {
    placer: Placer,
    nodes: Vec<placement::Node>,
    made: Instant,
}

/// Partitions whose groups are on their way to other members.
fn moving(catalog: &CatalogView, overview: &Overview) -> usize {
    let topics = catalog.topics_from(TopicRange::default());
    let partitions = topics.flat_map(|topic| &topic.partitions);
    partitions
        .filter(|placed| overview.is_moving(placed.group, &placed.replicas))
        .count()
}

fn lacks_replica(catalog: &CatalogView, partition: &placement::Partition) -> bool {
    let replicas = partition.replicas.iter();
    replicas.filter_map(|id| catalog.node(*id)).count() < partition.replication_factor
}

/// Asks retention which consumer group holds a log, and since when.
type HoldOf = fn(&Log) -> Option<(RetentionHold, tokio::time::Instant)>;

/// Decides where replicas and leaders belong, and moves them there.
pub struct Placement {
    catalog: CatalogGroup,
    raft_groups: Groups,
    lookup: Arc<TopicLookup>,
    router: Arc<Router>,
    health: NodeHealth,
    readiness: Arc<Readiness>,
    changes: ChangeRunner,
    tier: Arc<Tier>,
    overviews: Overviews,
    placer: Mutex<Option<RecentPlacer>>,
    last_sent: LastSent,
    lagging_replicas: Mutex<BTreeSet<(RaftGroupId, NodeId)>>,
    /// Asks for a report, since a consumer group has begun or ceased to hold the retention of a partition.
    pub(crate) holds_changed: Arc<Notify>,
    pub(super) hold_of: HoldOf,
}

impl Placement {
    #[allow(clippy::too_many_arguments, reason = "one for each part")]
    pub(crate) fn new(
        catalog: CatalogGroup,
        raft_groups: Groups,
        lookup: Arc<TopicLookup>,
        router: Arc<Router>,
        health: NodeHealth,
        readiness: Arc<Readiness>,
        changes: ChangeRunner,
        tier: Arc<Tier>,
        hold_of: HoldOf,
    ) -> Self {
        Self {
            overviews: Overviews::new(catalog.clone(), raft_groups.clone(), Arc::clone(&lookup)),
            placer: Mutex::default(),
            last_sent: LastSent::default(),
            lagging_replicas: Mutex::default(),
            holds_changed: Arc::default(),
            hold_of,
            catalog,
            raft_groups,
            lookup,
            router,
            health,
            readiness,
            changes,
            tier,
        }
    }

    /// The reports of the nodes.
    pub fn overviews(&self) -> &Overviews {
        &self.overviews
    }

    /// The replicas that lacked records at the last check, of partitions that this node leads.
    pub(super) fn lagging_replicas(&self) -> BTreeSet<(RaftGroupId, NodeId)> {
        self.lagging_replicas.locked().clone()
    }

    /// The nodes as placement sees them.
    fn placement_nodes(&self, catalog: &CatalogView, overview: &Overview) -> Vec<placement::Node> {
        let without_store = nodes_without_store(catalog);
        let nodes = catalog.present_nodes().map(|node| placement::Node {
            id: node.id,
            rack: node.rack.clone(),
            draining: node.draining,
            // Like a silent node, one without the store of tiered topics gets nothing new. It can still be drained.
            alive: overview.alive.contains(&node.id)
                && (node.draining || !without_store.contains(&node.id)),
            far: self.raft_groups.is_far(node.id) || without_store.contains(&node.id),
        });
        nodes.collect()
    }

    /// The cluster as placement sees it, from the catalog and what is known of leaders and load.
    fn cluster(&self, catalog: &CatalogView, overview: &Overview) -> placement::Cluster {
        let mut partitions = Vec::with_capacity(catalog.partition_count());
        let mut is_recovering = false;
        for topic in catalog.topics_from(TopicRange::default()) {
            for (number, placed) in (0..).map(PartitionNumber).zip(&topic.partitions) {
                let known = overview.last_report(placed);
                is_recovering |= placed.recovery.count > 0
                    && placed.replicas.len() < topic.replication_factor as usize;
                partitions.push(placement::Partition {
                    topic: topic.id,
                    number,
                    replicas: placed.replicas.clone(),
                    leader: known.map(|it| it.leader),
                    replication_factor: topic.replication_factor as usize,
                    load: known.map(|it| it.load).unwrap_or_default(),
                    // Without a leader nothing of it can be changed.
                    moving: known.is_none() || overview.is_moving(placed.group, &placed.replicas),
                });
            }
        }
        let mut nodes = self.placement_nodes(catalog, overview);
        if is_recovering {
            // As a rule, moves wait for a node that may only be restarting. Here an operator has said that it is lost.
            for node in &mut nodes {
                node.alive = overview.hears(node.id);
            }
        } else if partitions.iter().any(|it| lacks_replica(catalog, it)) {
            // A replica on a node without the store is better than none.
            for node in &mut nodes {
                node.alive = overview.alive.contains(&node.id);
            }
        }
        placement::Cluster { nodes, partitions }
    }

    /// Chooses the replicas of new partitions; those of a topic that is there, or 0.
    async fn place(self: &Arc<Self>, wanted: Wanted) -> Result<Option<Vec<Vec<NodeId>>>, Error> {
        // A topic can be created while nobody knows who is alive: then all nodes are taken to be.
        let overview = self.overviews.overview_soon().await.unwrap_or_else(|| {
            let nodes = self.catalog.view();
            Arc::new(Overview::of_nodes(nodes.nodes().map(|node| node.id)))
        });
        let placement = Arc::clone(self);
        run_blocking(move || placement.place_now(&overview, wanted)).await
    }

    fn place_now(&self, overview: &Overview, wanted: Wanted) -> Option<Vec<Vec<NodeId>>> {
        let mut last = self.placer.locked();
        let catalog = self.catalog.view();
        let mut nodes = self.placement_nodes(&catalog, overview);
        for node in &mut nodes {
            // One that fell silent counts as alive for longer, since what it has stays. Nothing new would find a leader
            // there.
            node.alive &= !self.raft_groups.is_lost(node.id);
        }
        let is_recent = |last: &RecentPlacer| last.made.elapsed() < self.lookup.directory().pause();
        // It may not know a topic that is there.
        let serves = |last: &RecentPlacer| wanted.topic == TopicId(0) && last.nodes == nodes;
        let recent = last.take().filter(|last| is_recent(last) && serves(last));
        let recent = recent.unwrap_or_else(|| RecentPlacer {
            placer: Placer::new(&placement::Cluster {
                nodes: nodes.clone(),
                ..self.cluster(&catalog, overview)
            }),
            nodes,
            made: Instant::now(),
        });
        last.insert(recent).placer.place(wanted)
    }

    /// Chooses the replicas of new partitions of a topic; 0: one that is new too.
    pub(crate) async fn place_new(
        self: &Arc<Self>,
        topic: TopicId,
        partition_count: i32,
        replication_factor: i32,
    ) -> Result<Vec<ReplicaSet>, Error> {
        let size = |count: i32| usize::try_from(count).unwrap_or_default();
        let wanted = Wanted {
            topic,
            partitions: size(partition_count),
            replication_factor: size(replication_factor),
        };
        let placed = self.place(wanted).await?;
        let placed = placed.ok_or_else(|| Error::NotEnoughNodes {
            replication_factor,
            nodes: self.catalog.view().present_nodes().count(),
        })?;
        let set = |replicas: Vec<NodeId>| ReplicaSet {
            nodes: replicas.iter().map(|id| id.0).collect(),
        };
        Ok(placed.into_iter().map(set).collect())
    }

    /// Whoever sees a node in the list may ask for a replica on it at once.
    pub(crate) async fn wait_for_joining_nodes(&self) {
        let mut catalog = self.catalog.watch();
        let joins = |node: &Node| !node.present && self.health.seems_alive(node.id);
        let joined = catalog.wait_for(|catalog| !catalog.nodes().any(joins));
        // Otherwise the others will do, or the caller hears that they are too few.
        let _ = tokio::time::timeout(JOIN_TIMEOUT, joined).await;
    }

    /// About how many moves a plan may have now.
    pub fn plan_moves_max(&self) -> usize {
        let partitions = self.catalog.view().partition_count();
        partitions.min(PLAN_MOVES_MAX)
    }

    /// What would be moved, and how many partitions are moving.
    pub async fn assignment_plan(
        self: &Arc<Self>,
        proof: &Proof<may::DescribeCluster>,
        moves_max: usize,
    ) -> Result<v1::GetAssignmentPlanResponse, Error> {
        self.readiness.check()?;
        let overview = self.overviews.overview().await?;
        let limit = match moves_max {
            0 => PLAN_MOVES_MAX,
            asked => asked.min(PLAN_MOVES_MAX),
        };
        let visible = proof.visibility();
        let placement = Arc::clone(self);
        run_blocking(move || {
            let catalog = placement.catalog.view();
            let mut moves = placement::plan(&placement.cluster(&catalog, &overview), limit);
            moves.truncate(limit);
            let mut moves = described(&catalog, &overview, &moves);
            moves.retain(|it| visible.has_topic(&it.topic));
            v1::GetAssignmentPlanResponse {
                moves,
                moving_partition_count: count(moving(&catalog, &overview)),
            }
        })
        .await
    }
}

/// Moves in the words of the contract. Each supposes that those before it were made.
fn described(
    catalog: &CatalogView,
    overview: &Overview,
    moves: &[Move],
) -> Vec<v1::AssignmentMove> {
    let ids = |nodes: &[NodeId]| nodes.iter().map(|id| id.0).collect::<Vec<_>>();
    let topics: BTreeMap<TopicId, _> = catalog
        .topics_from(TopicRange::default())
        .map(|topic| (topic.id, topic))
        .collect();
    // Replicas and leader behind the moves so far.
    let mut now: BTreeMap<(TopicId, PartitionNumber), (Vec<NodeId>, Option<NodeId>)> =
        BTreeMap::new();
    let describe = |made: &Move| {
        let topic = topics.get(&made.topic)?;
        let placed = topic.partition(made.partition)?;
        let (replicas, leader) = now.entry((made.topic, made.partition)).or_insert_with(|| {
            let known = overview.partitions.get(&placed.group);
            let leader = known.map(|it| it.leader);
            (placed.replicas.clone(), leader)
        });
        let (before, leader_before) = (replicas.clone(), *leader);
        match &made.change {
            Change::Replicas {
                after,
                leader: next,
                ..
            } => {
                replicas.clone_from(after);
                if leader_before.is_none_or(|leader| !after.contains(&leader)) {
                    *leader = *next;
                }
            }
            Change::Leader { to, .. } => *leader = Some(*to),
        }
        Some(v1::AssignmentMove {
            topic: topic.name.clone(),
            partition: made.partition.0,
            old_replica_ids: ids(&before),
            new_replica_ids: ids(replicas),
            old_leader_id: leader_before.map(|id| id.0),
            new_leader_id: leader.map(|id| id.0),
            reason: reason(made.reason).into(),
            topic_id: topic.id.0,
        })
    };
    moves.iter().filter_map(describe).collect()
}

fn reason(reason: Reason) -> v1::AssignmentReason {
    match reason {
        Reason::NodeRemoved => v1::AssignmentReason::NodeRemoved,
        Reason::NodeDraining => v1::AssignmentReason::NodeDraining,
        Reason::ReplicationFactor => v1::AssignmentReason::ReplicationFactor,
        Reason::RackRepeated => v1::AssignmentReason::RackRepeated,
        Reason::ReplicasUnbalanced => v1::AssignmentReason::ReplicasUnbalanced,
        Reason::LoadUnbalanced => v1::AssignmentReason::LoadUnbalanced,
        Reason::LeadersUnbalanced => v1::AssignmentReason::LeadersUnbalanced,
    }
}

/// Whether a group has exactly these members.
fn is_settled(raft_group: RaftGroupId, replicas: &[NodeId], overview: &Overview) -> bool {
    overview.partitions.get(&raft_group).is_some_and(|known| {
        let wanted: BTreeSet<NodeId> = replicas.iter().copied().collect();
        known.learners.is_empty() && known.voters == wanted
    })
}
