//! Changes of the cluster for a client that watches: what is different from what it was told.
//!
//! A stream remembers only what that was made from: the catalog and an overview. Streams that were told the same share them.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex, Weak},
    time::Duration,
};

use kelda_consensus::CatalogView;
use kelda_machine::catalog::{Partition, Topic, TopicRange};
use kelda_proto::v1;
use kelda_types::{NodeId, RaftGroupId, TopicId, lock::Locked as _};
use tokio::{
    sync::watch,
    time::{Instant, sleep, timeout_at},
};

use super::{
    Overview, Placement, is_settled,
    nodes::{CatalogRoles, described_nodes, hide_counts},
    overview::{Known, Leader},
};
use crate::{Liveness, Visibility, contract::describe_topic, proof::HIDDEN_NAME};

/// Elements of a message at most: the largest stay far below the limit of a message.
const ELEMENTS_MAX: usize = 1000;
/// Pause before the catalog's leader is asked again that did not answer.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// The overview that a stream was told last, while one remembers it.
pub(super) type LastSent = Mutex<Weak<Overview>>;

/// The cluster as one client knows it.
pub struct ClusterChanges {
    placement: Arc<Placement>,
    catalog: watch::Receiver<CatalogView>,
    full_disks: watch::Receiver<BTreeSet<NodeId>>,
    gossip: Liveness,
    visible: Visibility,
    sent: Seen,
}

impl Placement {
    /// What a client will be told that knows nothing yet.
    pub fn watch_cluster(
        self: &Arc<Self>,
        visible: Visibility,
        only_unwell: bool,
    ) -> ClusterChanges {
        ClusterChanges {
            placement: Arc::clone(self),
            catalog: self.catalog.watch(),
            full_disks: self.raft_groups.peers().rooms().watch(),
            gossip: self.health.gossip(),
            visible,
            sent: Seen {
                only_unwell,
                ..Seen::default()
            },
        }
    }
}

impl ClusterChanges {
    /// The whole cluster, in as many messages as it takes.
    pub async fn state(&mut self) -> Vec<v1::ClusterUpdate> {
        let overview = self.placement.overviews.overview_soon().await;
        // Without a leader of the catalog nobody tells of the others, but this node knows whom it hears.
        let overview = overview.unwrap_or_else(|| Arc::new(self.placement.heard_overview()));
        self.catalog.mark_unchanged();
        let state = self.update(Some(overview));
        if state.is_empty() {
            vec![v1::ClusterUpdate::default()]
        } else {
            state
        }
    }

    /// What has changed, once something has; nothing if that takes until `deadline`. It may be dropped while it waits.
    pub async fn next(&mut self, deadline: Instant) -> Vec<v1::ClusterUpdate> {
        loop {
            let wait = deadline.saturating_duration_since(Instant::now());
            let known = self.sent.overview.version;
            let placement = Arc::clone(&self.placement);
            let asked = async move {
                let response = placement.overviews.ask_overview(known, wait).await;
                if response.is_none() {
                    sleep(RETRY_INTERVAL).await;
                    // While another leader is elected, what the last one told stays as it was.
                    let has_quorum = placement.catalog.group().has_quorum();
                    return (!has_quorum).then(|| placement.heard_overview());
                }
                response
            };
            let news = async {
                tokio::select! {
                    response = asked => response,
                    // The catalog goes with the node, and the stream with it.
                    _ = self.catalog.changed() => None,
                    _ = self.full_disks.changed() => None,
                    () = gossiped(&mut self.gossip) => None,
                }
            };
            let news = timeout_at(deadline, news).await;
            let is_over = news.is_err();
            let update = self.update(news.ok().flatten().map(Arc::new));
            if !update.is_empty() || is_over || Instant::now() >= deadline {
                return update;
            }
        }
    }

    /// Version of the catalog.
    pub fn catalog_version(&self) -> u64 {
        self.placement.catalog.view().version()
    }

    fn update(&mut self, news: Option<Arc<Overview>>) -> Vec<v1::ClusterUpdate> {
        let catalog = self.placement.catalog.view();
        let nodes = catalog.nodes().map(|node| node.id);
        let overview = match news {
            Some(overview) => share(&self.placement.last_sent, overview),
            None => Arc::clone(&self.sent.overview),
        };
        let topics = catalog.topics_from(TopicRange::default());
        let visible = topics
            .filter(|it| self.visible.has_topic(&it.name))
            .map(|it| it.id);
        let visible_topics = (!self.visible.has_all_topics()).then(|| visible.collect());
        let holds = overview
            .partitions
            .values()
            .flat_map(|it| &it.retention_hold);
        let hidden = holds.filter(|it| !self.visible.has_group(&it.group));
        let now = Seen {
            hidden_groups: hidden.map(|it| it.group.clone()).collect(),
            visible_topics,
            hides_counts: !self.visible.has_cluster(),
            only_unwell: self.sent.only_unwell,
            unready: nodes
                .filter(|id| !self.placement.health.seems_ready(*id))
                .collect(),
            catalog,
            roles: self.placement.catalog_roles(&overview),
            overview,
            lacking: self.full_disks.borrow_and_update().clone(),
        };
        let update = now.changes_since(&self.sent);
        self.sent = now;
        update
    }
}

/// This overview, or the copy of it that other streams have.
fn share(sent: &LastSent, overview: Arc<Overview>) -> Arc<Overview> {
    let last = sent.locked().upgrade();
    if let Some(last) = last.filter(|last| is_same(last, &overview)) {
        return last;
    }
    *sent.locked() = Arc::downgrade(&overview);
    overview
}

/// Whether clients are told the same of both. The version alone does not say so: a node that restarts counts anew.
fn is_same(one: &Overview, other: &Overview) -> bool {
    let same = |(one, other): ((&RaftGroupId, &Known), (&RaftGroupId, &Known))| {
        one.0 == other.0
            && one.1.leader == other.1.leader
            && one.1.voters == other.1.voters
            && one.1.learners == other.1.learners
            && one.1.lagging == other.1.lagging
            && one.1.retention_hold == other.1.retention_hold
    };
    one.version == other.version
        && one.alive == other.alive
        && one.silent == other.silent
        && one.closed == other.closed
        && one.partitions.len() == other.partitions.len()
        && one.partitions.iter().zip(&other.partitions).all(same)
}

/// What updates for clients are made from.
#[derive(Clone, Default)]
struct Seen {
    catalog: CatalogView,
    overview: Arc<Overview>,
    roles: CatalogRoles,
    /// Nodes that lack free space.
    lacking: BTreeSet<NodeId>,
    /// Nodes that cannot serve.
    unready: BTreeSet<NodeId>,
    /// `None`: all. A new grant shows as a new topic, and a removed one as a removed topic.
    visible_topics: Option<TopicSet>,
    /// Those among the consumer groups that hold a partition's retention.
    hidden_groups: BTreeSet<String>,
    hides_counts: bool,
    /// As in `WatchClusterRequest`.
    only_unwell: bool,
}

/// A bit for each id, in words of 64: every stream has its own set, and may see 50,000 topics.
#[derive(Clone, Default, PartialEq)]
struct TopicSet(BTreeMap<u64, u64>);

impl TopicSet {
    fn contains(&self, TopicId(id): TopicId) -> bool {
        let word = self.0.get(&(id / 64));
        word.is_some_and(|word| *word & (1_u64 << (id % 64)) != 0)
    }
}

impl FromIterator<TopicId> for TopicSet {
    fn from_iter<I: IntoIterator<Item = TopicId>>(ids: I) -> Self {
        let mut set = Self::default();
        for TopicId(id) in ids {
            *set.0.entry(id / 64).or_default() |= 1_u64 << (id % 64);
        }
        set
    }
}

impl Seen {
    fn changes_since(&self, before: &Self) -> Vec<v1::ClusterUpdate> {
        if Arc::ptr_eq(&self.catalog, &before.catalog)
            && Arc::ptr_eq(&self.overview, &before.overview)
            && self.lacking == before.lacking
            && self.unready == before.unready
            && self.roles == before.roles
            && self.visible_topics == before.visible_topics
            && self.hidden_groups == before.hidden_groups
            && self.hides_counts == before.hides_counts
        {
            return Vec::new();
        }
        let mut chunks = Chunks::default();
        let (known, nodes) = (before.nodes(), self.nodes());
        for (id, node) in &nodes {
            if known.get(id) != Some(node) {
                chunks.next().nodes.push(node.clone());
            }
        }
        for id in known.keys().filter(|id| !nodes.contains_key(id)) {
            chunks.next().removed_node_ids.push(*id);
        }
        for topic in self.topics() {
            self.add_topic(topic, before, &mut chunks);
        }
        for topic in before.topics() {
            if self.topic(&topic.name).is_none() {
                chunks.next().removed_topics.push(topic.name.clone());
            }
        }
        chunks.done()
    }

    fn is_visible(&self, topic: &Topic) -> bool {
        self.visible_topics
            .as_ref()
            .is_none_or(|it| it.contains(topic.id))
    }

    fn topics(&self) -> impl Iterator<Item = &Arc<Topic>> {
        let all = self.catalog.topics_from(TopicRange::default());
        all.filter(|it| self.is_visible(it))
    }

    fn topic(&self, name: &str) -> Option<&Topic> {
        self.catalog.topic(name).filter(|it| self.is_visible(it))
    }

    fn add_topic(&self, topic: &Topic, before: &Self, chunks: &mut Chunks) {
        let known = before.topic(&topic.name);
        let is_news = if self.only_unwell {
            known.is_some_and(|known| known.id != topic.id)
        } else {
            known.is_none_or(|known| describe_topic(known) != describe_topic(topic))
        };
        if is_news {
            chunks.next().topics.push(describe_topic(topic));
        }
        let mut known = known
            .into_iter()
            .flat_map(|known| before.assignments(known));
        for assignment in self.assignments(topic) {
            let old = known.next();
            let is_wanted = !self.only_unwell || old.iter().chain([&assignment]).any(is_unwell);
            if is_wanted && old.as_ref() != Some(&assignment) {
                chunks.next().partitions.push(assignment);
            }
        }
    }

    fn nodes(&self) -> BTreeMap<u64, v1::Node> {
        let nodes = described_nodes(&self.catalog, &self.overview, &self.roles).into_iter();
        let nodes = nodes.map(|mut node| {
            let id = NodeId(node.id);
            node.ready = self.overview.hears(id) && !self.unready.contains(&id);
            node.lacks_room = self.lacking.contains(&id);
            if self.hides_counts {
                hide_counts(&mut node);
            }
            (node.id, node)
        });
        nodes.collect()
    }

    fn assignments(&self, topic: &Topic) -> impl Iterator<Item = v1::PartitionAssignment> {
        let assignment = move |(number, placed): (i32, &Partition)| {
            let leader = self.overview.leader_of(placed);
            v1::PartitionAssignment {
                topic: topic.name.clone(),
                partition: number,
                leader_id: match leader {
                    Leader::Node(node) => Some(node.0),
                    Leader::Unknown | Leader::None => None,
                },
                leader_unknown: leader == Leader::Unknown,
                replica_ids: placed.replicas.iter().map(|id| id.0).collect(),
                settled: placed.replicas.len() == topic.replication_factor as usize
                    && is_settled(placed.group, &placed.replicas, &self.overview),
                unwell: self.overview.unhealthy(placed),
                topic_id: topic.id.0,
                retention_hold: self.retention_hold(placed),
            }
        };
        (0..).zip(&topic.partitions).map(assignment)
    }

    fn retention_hold(&self, placed: &Partition) -> Option<v1::RetentionHold> {
        let known = self.overview.partitions.get(&placed.group)?;
        let mut hold = known.retention_hold.clone()?;
        if self.hidden_groups.contains(&hold.group) {
            HIDDEN_NAME.clone_into(&mut hold.group);
        }
        Some(hold)
    }
}

fn is_unwell(partition: &v1::PartitionAssignment) -> bool {
    !partition.settled || partition.leader_id.is_none() || !partition.unwell.is_empty()
}

/// Waits for news by gossip: for ever if there can be none.
async fn gossiped(gossip: &mut Liveness) {
    if let Some(gossip) = gossip
        && gossip.changed().await.is_ok()
    {
        return;
    }
    std::future::pending::<()>().await;
}

/// An update in messages of bounded size.
#[derive(Default)]
struct Chunks {
    done: Vec<v1::ClusterUpdate>,
    elements: usize,
}

impl Chunks {
    /// The message that the next element goes into.
    fn next(&mut self) -> &mut v1::ClusterUpdate {
        if self.elements.is_multiple_of(ELEMENTS_MAX) {
            if let Some(last) = self.done.last_mut() {
                last.more = true;
            }
            self.done.push(v1::ClusterUpdate::default());
        }
        self.elements += 1;
        self.done
            .last_mut()
            .expect("one was pushed with the first element")
    }

    fn done(self) -> Vec<v1::ClusterUpdate> {
        self.done
    }
}

#[cfg(test)]
mod tests {
    use kelda_machine::catalog::Catalog;
    use kelda_proto::internal::v1::{
        CatalogCommand, PartitionReport, ReplicaSet,
        catalog_command::{Command, CreateTopic, DeleteTopic, RegisterNode},
    };

    use super::*;

    fn after(seen: &Seen, command: Command) -> Seen {
        let mut catalog = Catalog::clone(&seen.catalog);
        let command = CatalogCommand {
            time_ms: 0,
            command: Some(command),
        };
        catalog.apply(&command).unwrap();
        Seen {
            catalog: Arc::new(catalog),
            ..seen.clone()
        }
    }

    /// Number of topics, partitions, and removed topics that are told.
    fn sent(now: &Seen, before: &Seen) -> (usize, Vec<i32>, usize) {
        let mut update = now.changes_since(before);
        assert_eq!(update.len(), 1);
        let update = update.remove(0);
        let partitions = update.partitions.iter().map(|it| it.partition);
        let partitions = partitions.collect();
        (update.topics.len(), partitions, update.removed_topics.len())
    }

    #[test]
    fn only_what_is_different_is_told() {
        let node = RegisterNode {
            name: "node".to_owned(),
            address: "host:1".to_owned(),
            ..RegisterNode::default()
        };
        let empty = after(&Seen::default(), Command::RegisterNode(node));
        let create = CreateTopic {
            name: "orders".to_owned(),
            partitions: vec![ReplicaSet { nodes: vec![1] }; 2],
            ..CreateTopic::default()
        };
        let created = after(&empty, Command::CreateTopic(create));
        assert_eq!(sent(&created, &empty), (1, vec![0, 1], 0));
        let report = PartitionReport {
            leader: 1,
            voters: vec![1],
            ..PartitionReport::default()
        };
        let overview = Overview {
            partitions: [(RaftGroupId(2), Known::from(&report))].into(),
            ..Overview::default()
        };
        let led = Seen {
            overview: Arc::new(overview),
            ..created.clone()
        };
        assert_eq!(sent(&led, &created), (0, vec![1], 0));
        assert!(led.changes_since(&led).is_empty());
        let delete = DeleteTopic {
            name: "orders".to_owned(),
            topic_id: 1,
            only_unopened: false,
            deleter: 0,
        };
        let deleted = after(&led, Command::DeleteTopic(delete));
        assert_eq!(sent(&deleted, &led), (0, vec![], 1));
    }

    #[test]
    fn a_stream_remembers_its_topics_in_a_bit_each() {
        let set: TopicSet = (0..6400).step_by(3).map(TopicId).collect();
        assert_eq!(set.0.len(), 100);
        let found = (0..7000).filter(|id| set.contains(TopicId(*id)));
        assert!(found.eq((0..6400_u64).step_by(3)));
    }

    #[test]
    fn streams_that_were_told_the_same_share_what_they_remember() {
        let last = LastSent::default();
        let sent = |version, node| {
            let overview = Overview {
                version,
                ..Overview::of_nodes([NodeId(node)].into_iter())
            };
            share(&last, Arc::new(overview))
        };
        let first = sent(1, 1);
        assert!(Arc::ptr_eq(&first, &sent(1, 1)));
        assert!(!Arc::ptr_eq(&first, &sent(1, 2)), "of another start");
        let second = sent(2, 1);
        assert!(Arc::ptr_eq(&second, &sent(2, 1)));
    }
}
