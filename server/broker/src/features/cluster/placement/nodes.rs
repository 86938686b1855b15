//! Lists, drains and removes nodes.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use kelda_consensus::{CatalogView, ChangeError};
use kelda_machine::{
    catalog::{Node, Rejection, TopicRange},
    placement,
};
use kelda_proto::{
    internal::v1::catalog_command::{self as command, DrainNode, RemoveNode},
    v1,
};
use kelda_types::{NamedNode, NodeId, PartitionNumber};
use tokio::time::{Instant, sleep};

use super::{
    Overview, Placement,
    carry_out::Scope,
    overview::{Known, ReportEpoch},
};
use crate::{
    Error, Proof, Visibility,
    catalog::{self, wait_for_version},
    contract::count,
    may,
};

/// How long a node that is to go may take to give its vote on the catalog up.
const VOTE_TIMEOUT: Duration = Duration::from_secs(10);
/// Most attempts to remove a node that is given partitions meanwhile.
const CHECKS_MAX: usize = 3;
/// Pause before another check.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The nodes that vote on the catalog, and the one that leads it.
#[derive(Clone, Default, PartialEq, Eq)]
pub(super) struct CatalogRoles {
    voters: BTreeSet<NodeId>,
    leader: Option<NodeId>,
}

/// For a caller that may not describe the cluster: the counts would tell it of others' topics.
pub(crate) fn hide_counts(node: &mut v1::Node) {
    (node.replica_count, node.leader_count) = (0, 0);
}

impl Placement {
    /// The nodes of the cluster in ascending order of id.
    pub async fn nodes(&self, visible: &Visibility) -> Vec<v1::Node> {
        let overview = self.overviews.overview_soon().await;
        let overview = overview.unwrap_or_else(|| Arc::new(self.heard_overview()));
        let mut nodes = described_nodes(
            &self.catalog.view(),
            &overview,
            &self.catalog_roles(&overview),
        );
        for node in &mut nodes {
            let id = NodeId(node.id);
            // Sooner than the catalog's leader tells.
            node.alive = self.health.seems_alive(id);
            node.ready =
                node.alive && !overview.silent.contains(&id) && self.health.seems_ready(id);
            node.lacks_room = self.raft_groups.peers().rooms().lacks(id);
            if !visible.has_cluster() {
                hide_counts(node);
            }
        }
        nodes
    }

    /// What this node knows while nobody leads the catalog: whom it hears, and who leads the replicas here.
    pub(super) fn heard_overview(&self) -> Overview {
        let (catalog, directory) = (self.catalog.view(), self.lookup.directory());
        let nodes = || catalog.nodes().map(|node| node.id);
        let led = directory.partitions().filter_map(|partition| {
            let raft_group = &partition.raft_group;
            let members = raft_group.members();
            let known = Known {
                leader: raft_group.leader_in_touch()?,
                voters: members.voters,
                learners: members.learners,
                load: placement::Load::default(),
                lagging: Vec::new(),
                retention_hold: None,
                epoch: ReportEpoch {
                    term: raft_group.term(),
                    ..ReportEpoch::default()
                },
            };
            Some((raft_group.id(), known))
        });
        Overview {
            partitions: led.collect(),
            silent: nodes()
                .filter(|node| self.raft_groups.is_lost(*node))
                .collect(),
            ..Overview::of_nodes(nodes().filter(|node| self.health.seems_alive(*node)))
        }
    }

    pub(super) fn catalog_roles(&self, overview: &Overview) -> CatalogRoles {
        let raft_group = self.catalog.group();
        CatalogRoles {
            voters: raft_group.members().voters,
            // Only an overview from a leader has a version.
            leader: raft_group.leader().filter(|_| overview.version != 0),
        }
    }

    /// Empties a node, or takes that back.
    pub async fn drain_node(
        &self,
        proof: &Proof<may::ManageCluster>,
        node: NodeId,
        undo: bool,
    ) -> Result<v1::Node, Error> {
        self.readiness.check()?;
        self.known_node(node)?;
        if !undo {
            self.check_leave(node)?;
        }
        self.set_draining(node, !undo).await?;
        let nodes = self.nodes(&proof.visibility()).await;
        let found = nodes.into_iter().find(|it| it.id == node.0);
        found.ok_or(Error::UnknownNode { node })
    }

    /// Removes a node. By force it is drained first: the answer says what is left on it, and it is removed once that is 0.
    pub async fn remove_node(
        self: &Arc<Self>,
        _: &Proof<may::ManageCluster>,
        node: NodeId,
        force: bool,
    ) -> Result<v1::RemoveNodeResponse, Error> {
        self.readiness.check()?;
        let was_draining = self.known_node(node)?.draining;
        let placement = Arc::clone(self);
        let removal = async move {
            let removed = placement.remove(node, force).await;
            let is_draining = placement.known_node(node).is_ok_and(|it| it.draining);
            if removed.is_err() && is_draining && !was_draining && !force {
                // It was only to give its vote up, and stays.
                placement.set_draining(node, false).await?;
            }
            removed
        };
        self.changes.to_the_end(removal).await
    }

    async fn remove(&self, node: NodeId, force: bool) -> Result<v1::RemoveNodeResponse, Error> {
        let catalog = self.catalog.view();
        if catalog.nodes().count() == 1 {
            return Err(Error::LastNode {
                node: self.name(node),
            });
        }
        if force && catalog.replicas_on(node) > 0 {
            self.replace_dead(node).await?;
        }
        for _ in 0..CHECKS_MAX {
            // Before the overview: what the node is given behind this version makes the catalog refuse.
            let catalog = self.catalog.view();
            // The catalog says where replicas go. What is still on its way from the node is seen by the leaders.
            let overview = self.overviews.overview().await?;
            let partitions = in_use(&catalog, &overview, node);
            if force && partitions > 0 {
                return Ok(v1::RemoveNodeResponse {
                    removed: false,
                    replica_count: count(partitions),
                });
            }
            if partitions > 0 {
                return Err(Error::NodeInUse {
                    node: self.name(node),
                    partitions,
                });
            }
            self.take_vote(node).await?;
            if self.remove_empty(node, catalog.version()).await? {
                return Ok(v1::RemoveNodeResponse {
                    removed: true,
                    replica_count: 0,
                });
            }
        }
        // It is given partitions all the time.
        let partitions = self.catalog.view().replicas_on(node).max(1);
        Err(Error::NodeInUse {
            node: self.name(node),
            partitions,
        })
    }

    /// Removes a node that was empty in `checked_version` of the catalog. False if it was given a partition since, which is
    /// known here.
    async fn remove_empty(&self, node: NodeId, checked_version: u64) -> Result<bool, Error> {
        let remove = command::Command::RemoveNode(RemoveNode {
            id: node.0,
            checked_version,
        });
        match catalog::commit(&self.catalog, remove).await {
            Ok(changed) => wait_for_version(&self.catalog, changed.version)
                .await
                .map(|()| true),
            Err(ChangeError::Rejected(Rejection::NodeGivenPartitions { version })) => {
                wait_for_version(&self.catalog, version)
                    .await
                    .map(|()| false)
            }
            Err(error) => Err(failed(self.name(node), error)),
        }
    }

    /// Waits until a node that is to go votes on the catalog no more, see `broker/features/maintenance/members.rs`.
    async fn take_vote(&self, node: NodeId) -> Result<(), Error> {
        let raft_group = self.catalog.group();
        let deadline = Instant::now() + VOTE_TIMEOUT;
        while raft_group.members().voters.contains(&node) {
            if Instant::now() >= deadline {
                return Err(Error::NotReady);
            }
            self.set_draining(node, true).await?;
            sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    async fn replace_dead(&self, node: NodeId) -> Result<(), Error> {
        let overview = self.overviews.overview().await?;
        if overview.alive.contains(&node) {
            return Err(Error::NodeAlive {
                node: self.name(node),
            });
        }
        self.check_leave(node)?;
        let catalog = self.catalog.view();
        for topic in catalog.topics_from(TopicRange::default()) {
            for (number, placed) in (0..).map(PartitionNumber).zip(&topic.partitions) {
                let alive = placed
                    .replicas
                    .iter()
                    .filter(|id| overview.alive.contains(id));
                let has_quorum = alive.count() * 2 > placed.replicas.len();
                if placed.replicas.contains(&node) && !has_quorum {
                    return Err(Error::QuorumLost {
                        topic: topic.name.clone(),
                        partition: number,
                    });
                }
            }
        }
        self.set_draining(node, true).await?;
        // The catalog's leader goes on with it.
        self.begin_moves(&overview, Scope::Urgent).await;
        Ok(())
    }

    /// Checks that the other nodes are enough.
    fn check_leave(&self, node: NodeId) -> Result<(), Error> {
        let catalog = self.catalog.view();
        let others = catalog.present_nodes();
        let others = others.filter(|it| it.id != node && !it.draining);
        let nodes = others.count();
        let overview = Overview::of_nodes(catalog.nodes().map(|node| node.id));
        match placement::cannot_leave(&self.cluster(&catalog, &overview), node) {
            None => Ok(()),
            Some(replication_factor) => Err(Error::TooFewNodesLeft {
                node: self.name(node),
                replication_factor,
                nodes,
            }),
        }
    }

    async fn set_draining(&self, node: NodeId, draining: bool) -> Result<(), Error> {
        let drain = DrainNode {
            id: node.0,
            draining,
        };
        self.change_nodes(node, command::Command::DrainNode(drain))
            .await
    }

    async fn change_nodes(&self, node: NodeId, command: command::Command) -> Result<(), Error> {
        let changed = catalog::commit(&self.catalog, command).await;
        let changed = changed.map_err(|error| failed(self.name(node), error))?;
        // Whoever asks this node next is to see it.
        wait_for_version(&self.catalog, changed.version).await
    }

    pub(super) fn name(&self, node: NodeId) -> NamedNode {
        self.raft_groups.peers().name(node)
    }

    pub(super) fn known_node(&self, node: NodeId) -> Result<Node, Error> {
        let known = self.catalog.view().node(node).cloned();
        known.ok_or(Error::UnknownNode { node })
    }
}

fn failed(node: NamedNode, error: ChangeError) -> Error {
    match error {
        ChangeError::Rejected(Rejection::UnknownNode) => Error::UnknownNode { node: node.id },
        ChangeError::Rejected(Rejection::NodeInUse { partitions }) => {
            Error::NodeInUse { node, partitions }
        }
        ChangeError::Rejected(Rejection::LastNode) => Error::LastNode { node },
        other => other.into(),
    }
}

/// Partitions that a node may have the records of.
pub(super) fn in_use(catalog: &CatalogView, overview: &Overview, node: NodeId) -> usize {
    let topics = catalog.topics_from(TopicRange::default());
    let partitions = topics.flat_map(|topic| &topic.partitions);
    partitions
        .filter(|placed| match overview.partitions.get(&placed.group) {
            Some(known) => placed.replicas.contains(&node) || known.has(node),
            // It may be the only one that has them, so a node that lives is kept until somebody can say.
            None => placed.replicas.contains(&node) || overview.alive.contains(&node),
        })
        .count()
}

/// All nodes with what they hold.
pub(super) fn described_nodes(
    catalog: &CatalogView,
    overview: &Overview,
    roles: &CatalogRoles,
) -> Vec<v1::Node> {
    let mut replicas = BTreeMap::<NodeId, usize>::new();
    for topic in catalog.topics_from(TopicRange::default()) {
        for placed in &topic.partitions {
            let known = overview.partitions.get(&placed.group);
            let members = known.into_iter().flat_map(Known::members);
            let all: BTreeSet<NodeId> = placed.replicas.iter().copied().chain(members).collect();
            for id in all {
                *replicas.entry(id).or_default() += 1;
            }
        }
    }
    let leaders = overview.leaders();
    let of = |counts: &BTreeMap<NodeId, usize>, node: &Node| {
        count(counts.get(&node.id).copied().unwrap_or_default())
    };
    let describe = |node: &Node| v1::Node {
        alive: overview.alive.contains(&node.id),
        replica_count: of(&replicas, node),
        leader_count: of(&leaders, node),
        catalog_voter: roles.voters.contains(&node.id),
        leads_catalog: roles.leader == Some(node.id),
        ..from_catalog(node)
    };
    catalog.nodes().map(describe).collect()
}

/// What the catalog knows of a node.
pub(crate) fn from_catalog(node: &Node) -> v1::Node {
    // The catalog stores an empty text for what there is not.
    let given = |text: &str| (!text.is_empty()).then(|| text.to_owned());
    v1::Node {
        id: node.id.0,
        name: node.name.clone(),
        address: node.address.clone(),
        version: node.version.clone(),
        rack: given(&node.rack),
        peer_address: given(&node.peer_address),
        kafka_address: given(&node.kafka_address),
        draining: node.draining,
        ..v1::Node::default()
    }
}
