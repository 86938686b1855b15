//! Tells clients that route their own requests which topics exist, and which node to call for each partition.
//!
//! It asks no leader of a partition. A wrong guess costs only a hop, because every node forwards.

use std::{collections::BTreeSet, sync::Arc};

use kelda_machine::catalog::{Partition, Topic};
use kelda_proto::v1::ReplicaState;
use kelda_types::{NodeId, PartitionNumber};
use tokio::task::coop::consume_budget;

use super::TopicAdmin;
use crate::{Error, Visibility, cluster::placement::Overview, route::Place};

/// Where a partition is, as far as this node knows.
#[derive(Debug, Default)]
pub struct Location {
    /// The leader, or a live replica during an election. `None`: most replicas are offline.
    pub leader: Option<NodeId>,
    /// The replicas that are not known to be offline or behind.
    pub in_sync: Vec<NodeId>,
    /// The replicas that are silent, closed or damaged.
    pub offline: Vec<NodeId>,
}

/// The state of the nodes, read once for all partitions.
struct Health {
    overview: Arc<Overview>,
    /// Heard within the last second.
    live: BTreeSet<NodeId>,
    /// Silent for several seconds.
    lost: BTreeSet<NodeId>,
    /// Without contact to the catalog's leader, this node cannot tell whether the silent nodes are down.
    may_be_cut_off: bool,
}

impl TopicAdmin {
    /// Waits until this node serves all changes of topics that any node has acknowledged.
    ///
    /// # Errors
    /// [`Error::NoCatalogLeader`] after two seconds, or at once if this node has lost touch.
    pub async fn catch_up(&self) -> Result<(), Error> {
        let has_lost_touch = self.lookup.directory().is_whole && !self.readiness.is_ready();
        if has_lost_touch || self.lookup.catch_up_soon().await.is_err() {
            return Err(Error::NoCatalogLeader);
        }
        Ok(())
    }

    /// The open topics of records that this node serves now, in ascending order of name.
    pub fn all_served(&self, visible: &Visibility) -> Vec<Arc<Topic>> {
        let directory = self.lookup.directory();
        let topics = directory.topics().map(|it| &it.topic);
        let mut topics: Vec<_> = topics
            .filter(|it| it.takes_records() && it.is_open() && visible.has_topic(&it.name))
            .cloned()
            .collect();
        topics.sort_unstable_by(|a, b| a.name.cmp(&b.name));
        topics
    }

    /// Those of these topics that the caller may see, each with its partitions in order.
    pub async fn locate(
        &self,
        visible: &Visibility,
        mut topics: Vec<Arc<Topic>>,
    ) -> Vec<(Arc<Topic>, Vec<Location>)> {
        topics.retain(|it| visible.has_topic(&it.name));
        if topics.is_empty() {
            return Vec::new();
        }
        let health = self.health().await;
        let directory = self.lookup.directory();
        let mut located = Vec::with_capacity(topics.len());
        for topic in topics {
            let handle = directory.same_topic(&topic);
            let mut partitions = Vec::with_capacity(topic.partitions.len());
            for (number, placed) in (0..).map(PartitionNumber).zip(&topic.partitions) {
                consume_budget().await;
                let replica = handle.and_then(|it| it.slot(number).ok()?.as_ref().ok());
                let known = replica.and_then(|it| it.raft_group.leader_in_touch());
                let last_called = match handle.map(|it| self.router.place_elsewhere(it, number)) {
                    Some(Place::There(node)) => Some(node),
                    _ => None,
                };
                partitions.push(health.locate(placed, known, last_called));
            }
            located.push((topic, partitions));
        }
        located
    }

    async fn health(&self) -> Health {
        // The request would wait for a silent leader, just when clients need news most.
        let overview = match self.catalog.group().leader_in_touch() {
            Some(_) => self.placement.overviews().overview_soon().await,
            None => None,
        };
        let (catalog, raft_groups) = (self.catalog.view(), &self.raft_groups);
        let nodes = || catalog.nodes().map(|it| it.id);
        let lives = |node: &NodeId| *node == raft_groups.node() || raft_groups.lives(*node);
        Health {
            overview: overview.unwrap_or_default(),
            live: nodes().filter(lives).collect(),
            lost: nodes().filter(|it| raft_groups.is_lost(*it)).collect(),
            may_be_cut_off: !self.readiness.is_ready(),
        }
    }
}

impl Health {
    /// `known` is the leader that a replica on this node follows.
    fn locate(
        &self,
        placed: &Partition,
        known: Option<NodeId>,
        last_called: Option<NodeId>,
    ) -> Location {
        let mut location = Location::default();
        for replica in self.overview.replicas_of(placed) {
            let node = NodeId(replica.node_id);
            match replica.state() {
                _ if self.lost.contains(&node) => location.offline.push(node),
                ReplicaState::Closed | ReplicaState::Damaged => location.offline.push(node),
                ReplicaState::Behind => {}
                _ => location.in_sync.push(node),
            }
        }
        let mut replicas = placed.replicas.iter().copied();
        location.leader = known.or_else(|| {
            if location.offline.len() * 2 >= placed.replicas.len() {
                // The client may reach the nodes that this one cannot.
                return replicas.find(|it| self.may_be_cut_off && self.lost.contains(it));
            }
            let reported = self
                .overview
                .report_of(placed.group)
                .map(|(leader, _)| leader);
            let guesses = reported.into_iter().chain(last_called).chain(replicas);
            guesses.min_by_key(|it| (location.offline.contains(it), !self.live.contains(it)))
        });
        location
    }
}
