//! The catalog machine: which nodes, topics and partitions there are. Ids are counted up and never given twice.

mod deletions;
mod description;
mod growth;
mod nodes;
mod outcome;
mod quotas;
mod raising;
mod recent;
mod recovery;
mod replicas;
mod restore;
mod schemas;
mod stored;
mod tier;
mod topics;

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

use deletions::Deletions;
pub use deletions::{DELETIONS_BYTES_MAX, Heard};
pub use growth::home;
use kelda_proto::CLAIMS_TOPIC;
use kelda_proto::internal::v1::{
    CatalogCommand, CatalogSchema, CatalogTier, MachineKind, PartitionRecovery, TopicGrowth,
    catalog_command::Command,
};
use kelda_proto::v1::{TopicConfig, TopicRestore};
use kelda_types::{NodeId, PartitionNumber, RaftGroupId, TopicId, quota};
use recent::Recent;
use rpds::RedBlackTreeMapSync;
use schemas::DescriptorSets;

use super::{access::Access, protocol::FIRST};

pub use description::{
    ADDRESS_BYTES_MAX, NODE_NAME_BYTES_MAX, validate_node, validate_node_name, validate_rack,
};
pub use outcome::{Change, Rejection};
pub use restore::SOURCE_ID_MAX;
pub use schemas::{CLUSTER_SCHEMA_BYTES_MAX, DESCRIPTOR_SET_ROW, TOPIC_SCHEMA_BYTES_MAX};
pub use tier::{DELETED_TIERED_TOPICS_MAX, inherit_tier};

// A catalog that is full to all limits still fits into one message between nodes, which a node that is far behind needs.

/// Most topics of a cluster.
pub const TOPICS_MAX: usize = 50_000;
/// Most partitions of all topics together.
pub const CLUSTER_PARTITIONS_MAX: usize = 100_000;
/// Most nodes of a cluster.
pub const NODES_MAX: usize = 1_000;
/// Most quotas of a cluster.
pub const QUOTAS_MAX: usize = 2_000;
/// Most replicas of a partition.
pub const REPLICAS_MAX: usize = 5;

/// Everything that the whole cluster knows. A clone shares its topics with the original, and costs nothing for them.
#[derive(Clone, Debug, PartialEq)]
pub struct Catalog {
    cluster_id: String,
    nodes: BTreeMap<NodeId, Node>,
    topics: RedBlackTreeMapSync<Arc<str>, Arc<Topic>>,
    /// Topic and number of each partition.
    groups: RedBlackTreeMapSync<RaftGroupId, (Arc<str>, PartitionNumber)>,
    recent: Recent,
    deletions: Deletions,
    tier: Arc<CatalogTier>,
    /// Rates per second.
    quotas: Arc<BTreeMap<quota::Key, i64>>,
    access: Access,
    descriptor_sets: DescriptorSets,
    next_node_id: u64,
    next_topic_id: u64,
    next_group_id: u64,
    version: u64,
    /// Version of the protocol that the cluster speaks.
    protocol: u32,
}

/// A node of the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Node {
    /// Id.
    pub id: NodeId,
    /// Name.
    pub name: String,
    /// Address for clients, host:port.
    pub address: String,
    /// Software version.
    pub version: String,
    /// Address for other nodes, host:port.
    pub peer_address: String,
    /// Address for Kafka's clients, host:port; empty: it has none.
    pub kafka_address: String,
    /// Where it stands; empty: not said.
    pub rack: String,
    /// Whether it is to be drained.
    pub draining: bool,
    /// What it was known by when it joined; empty: it had none.
    pub token: String,
    /// Version of the catalog that gave it a partition last; 0: none did.
    pub given_version: u64,
    /// Whether it has come since it joined: nobody else has shown that it exists.
    pub present: bool,
    /// Latest version of the protocol that it knows; 0: the first.
    pub protocol: u32,
}

/// A topic.
#[derive(Clone, Debug, PartialEq)]
pub struct Topic {
    /// Id: a topic that was deleted and created again has another one.
    pub id: TopicId,
    /// Name.
    pub name: String,
    /// Configuration: only what was set.
    pub config: TopicConfig,
    /// When it was created, by the proposer's clock.
    pub create_time_ms: i64,
    /// Partitions; the position is the number.
    pub partitions: Vec<Partition>,
    /// Replicas that each of them is to have.
    pub replication_factor: u32,
    /// Whether it was created and not opened yet: its partitions may lack leaders, and it takes no records.
    pub unopened: bool,
    /// State machine of its partitions: a `MachineKind`, or a number that only a later version knows.
    pub machine: i32,
    /// Only if it comes from a backup.
    pub restore: Option<TopicRestore>,
    /// The last times that it got more partitions, oldest first.
    pub growths: Vec<TopicGrowth>,
    /// Until this time, it may have idempotency keys with a longer window than its present one.
    pub longer_keys_end_ms: i64,
    /// The topic id in the names of its objects, which a recovery keeps; 0: it was never tiered.
    pub tier_id: u64,
    /// Whether an earlier configuration had `compact`.
    pub was_compacted: bool,
    /// Only if it has ever had a schema; see [`Topic::current_schema`].
    pub schema: Option<Arc<CatalogSchema>>,
}

/// A partition of a topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Partition {
    /// Its Raft group.
    pub group: RaftGroupId,
    /// Where it is, or is to be. Its Raft group knows who its members are now.
    pub replicas: Vec<NodeId>,
    /// Where it was created: these nodes found its group, with these members.
    pub founders: Vec<NodeId>,
    /// Its forced recoveries. Each makes the node that goes on the only founder.
    pub recovery: PartitionRecovery,
}

/// Which topics to go through, in ascending order of name.
#[derive(Clone, Copy, Debug, Default)]
pub struct TopicRange<'a> {
    /// Only names that start with this.
    pub prefix: &'a str,
    /// Only names behind this one; empty: all.
    pub after: &'a str,
}

impl Topic {
    /// Whether its partitions are logs of records.
    pub fn has_records(&self) -> bool {
        matches!(
            MachineKind::try_from(self.machine),
            Ok(MachineKind::Log | MachineKind::Unspecified)
        )
    }

    /// Whether clients and consumer groups may use it. The topic of claims is a log, but none for records.
    pub fn takes_records(&self) -> bool {
        self.has_records() && self.name != CLAIMS_TOPIC
    }

    /// Returns a partition.
    pub fn partition(&self, number: PartitionNumber) -> Option<&Partition> {
        self.partitions.get(number.index())
    }
}

impl Default for Catalog {
    fn default() -> Self {
        Self {
            cluster_id: String::new(),
            nodes: BTreeMap::new(),
            topics: RedBlackTreeMapSync::default(),
            groups: RedBlackTreeMapSync::default(),
            recent: Recent::default(),
            deletions: Deletions::default(),
            tier: Arc::default(),
            quotas: Arc::default(),
            access: Access::default(),
            descriptor_sets: DescriptorSets::default(),
            next_node_id: 1,
            next_topic_id: 1,
            // 0 is the catalog's own group.
            next_group_id: 1,
            version: 0,
            protocol: FIRST,
        }
    }
}

impl Catalog {
    /// Makes an empty catalog.
    pub fn new() -> Self {
        Self::default()
    }

    /// Counts the changes so far.
    pub fn version(&self) -> u64 {
        self.version
    }

    /// Id of the cluster; empty before it is founded.
    pub fn cluster_id(&self) -> &str {
        &self.cluster_id
    }

    /// The tokens and grants.
    pub fn access(&self) -> &Access {
        &self.access
    }

    /// Returns a topic.
    pub fn topic(&self, name: &str) -> Option<&Topic> {
        self.shared_topic(name).map(Arc::as_ref)
    }

    /// Returns a topic that can be kept.
    pub fn shared_topic(&self, name: &str) -> Option<&Arc<Topic>> {
        self.topics.get(name)
    }

    /// Goes through topics in ascending order of name.
    pub fn topics_from<'a>(
        &'a self,
        range: TopicRange<'a>,
    ) -> impl Iterator<Item = &'a Arc<Topic>> + use<'a> {
        let start = if range.after >= range.prefix && !range.after.is_empty() {
            Bound::Excluded(range.after)
        } else {
            Bound::Included(range.prefix)
        };
        self.topics
            .range::<str, _>((start, Bound::Unbounded))
            .map(|(_, topic)| topic)
            .take_while(move |topic| topic.name.starts_with(range.prefix))
    }

    /// Goes through the nodes in ascending order of id.
    pub fn nodes(&self) -> impl Iterator<Item = &Node> {
        self.nodes.values()
    }

    /// Goes through the nodes that have come: the others cannot be given anything.
    pub fn present_nodes(&self) -> impl Iterator<Item = &Node> {
        self.nodes().filter(|node| node.present)
    }

    /// Whether a later node has the name and the address of this one, as after the loss of its disk.
    pub fn is_replaced(&self, id: NodeId) -> bool {
        self.node(id).is_some_and(|old| {
            let mut later = self.present_nodes().filter(|it| it.id > id);
            later.any(|new| new.name == old.name && new.peer_address == old.peer_address)
        })
    }

    /// Returns a node.
    pub fn node(&self, id: NodeId) -> Option<&Node> {
        self.nodes.get(&id)
    }

    /// Number of topics.
    pub fn topic_count(&self) -> usize {
        self.topics.size()
    }

    /// Number of partitions of all topics.
    pub fn partition_count(&self) -> usize {
        self.groups.size()
    }

    /// Topic and number of the partition that a group belongs to.
    pub fn partition_of_group(&self, group: RaftGroupId) -> Option<(&str, PartitionNumber)> {
        self.groups
            .get(&group)
            .map(|(topic, partition)| (topic.as_ref(), *partition))
    }

    /// Replicas of the partition that a group belongs to.
    pub fn replicas_of_group(&self, group: RaftGroupId) -> Option<&[NodeId]> {
        Some(&self.placement_of_group(group)?.replicas)
    }

    /// The id that the next node gets; all below it were given out.
    pub fn next_node(&self) -> NodeId {
        NodeId(self.next_node_id)
    }

    /// The group that the next partition gets; all below it were given out.
    pub fn next_group(&self) -> RaftGroupId {
        RaftGroupId(self.next_group_id)
    }

    /// Applies a command.
    ///
    /// # Errors
    /// Says why the command changed nothing.
    pub fn apply(&mut self, command: &CatalogCommand) -> Result<Change, Rejection> {
        self.check_protocol(command)?;
        let change = match &command.command {
            None => Err(Rejection::Malformed("no command")),
            Some(Command::FoundCluster(found)) => self.found(&found.cluster_id),
            Some(Command::RegisterNode(register)) => self.register(register),
            Some(Command::CreateTopic(create)) => self.create(create, command.time_ms),
            Some(Command::Format2RegisterNode(register)) => self.put_node(register, true),
            Some(Command::Format2CreateTopic(create)) => {
                self.add_topic(create, command.time_ms, false)
            }
            Some(Command::BeginRestore(begin)) => self.begin_restore(begin, command.time_ms),
            Some(Command::AdvanceRestore(advance)) => self.advance_restore(advance),
            Some(Command::OpenTopic(open)) => self.open(open),
            Some(Command::UpdateTopic(update)) => self.update(update, command.time_ms),
            Some(Command::SetSchema(set)) => self.set_schema(set),
            Some(Command::DeleteTopic(delete)) => self.delete(delete, command.time_ms),
            Some(Command::AddPartitions(add)) => self.add_partitions(add, command.time_ms),
            Some(Command::ResetPartition(reset)) => self.reset_partition(RaftGroupId(reset.group)),
            Some(Command::RecoverPartition(it)) => self.recover_partition(it, command.time_ms),
            Some(Command::MoveReplicas(moves)) => self.move_replicas(moves),
            Some(Command::SetKafkaAddress(set)) => self.set_kafka_address(set),
            Some(Command::ReportTier(report)) => self.report_tier(report),
            Some(Command::PinTier(marker)) => Ok(self.pin_tier(*marker)),
            Some(Command::OwnTier(marker)) => Ok(self.own_tier(*marker)),
            Some(Command::AdoptTier(it)) => Ok(self.adopt_tier(it, command.time_ms)),
            Some(Command::ForgetTieredTopic(id)) => Ok(self.forget_tiered_topic(*id)),
            Some(Command::DrainNode(drain)) => self.drain(drain),
            Some(Command::RemoveNode(remove)) => self.remove(remove),
            Some(Command::RaiseProtocol(raise)) => self.raise(raise),
            Some(Command::SetQuota(quota)) => self.set_quota(quota),
            Some(Command::DeleteQuota(key)) => self.delete_quota(key),
            Some(Command::AddAccess(added)) => self.access.add(added, command.time_ms),
            Some(Command::RevokeTokens(it)) => Ok(self.access.revoke(&it.ids, command.time_ms)),
            Some(Command::RemoveGrants(remove)) => self.access.remove(&remove.grants),
            #[cfg(feature = "tomorrow")]
            Some(Command::Note(_)) => Ok(Change::Noted),
        }?;
        if change != Change::Unchanged {
            self.version += 1;
        }
        Ok(change)
    }

    fn found(&mut self, cluster_id: &str) -> Result<Change, Rejection> {
        if cluster_id.is_empty() {
            return Err(Rejection::Malformed("empty cluster id"));
        }
        if !self.cluster_id.is_empty() {
            return Ok(Change::Unchanged);
        }
        cluster_id.clone_into(&mut self.cluster_id);
        Ok(Change::ClusterFounded)
    }
}

pub(crate) fn limited(count: usize, limit: usize) -> Result<(), Rejection> {
    if count > limit {
        Err(Rejection::LimitReached { limit })
    } else {
        Ok(())
    }
}

#[cfg(test)]
mod tests;
