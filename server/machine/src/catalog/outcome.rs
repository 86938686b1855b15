//! The outcomes of the catalog's commands.

use kelda_types::{NodeId, PartitionNumber, RaftGroupId, TopicId};

/// What a command changed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// The cluster has an id.
    ClusterFounded,
    /// A node is known, or known anew.
    NodeRegistered {
        /// Its id.
        id: NodeId,
    },
    /// There is a new topic.
    TopicCreated {
        /// Its id.
        topic: TopicId,
    },
    /// A new topic takes records.
    TopicOpened,
    /// A topic has another configuration.
    TopicUpdated,
    /// A topic is gone.
    TopicDeleted {
        /// Groups of its partitions: nothing refers to them any more.
        groups: Vec<RaftGroupId>,
    },
    /// A topic has more partitions.
    PartitionsAdded,
    /// A partition has a new, empty Raft group.
    PartitionReset,
    /// Partitions are to be on other nodes.
    ReplicasMoved,
    /// A node is to be drained, or no more.
    NodeDrained,
    /// A node is gone.
    NodeRemoved,
    /// The cluster speaks a later version of the protocol.
    ProtocolRaised,
    /// A quota was set or deleted.
    QuotasChanged,
    /// Tokens or grants have changed.
    AccessChanged,
    /// The facts about the store of tiered topics have changed.
    TierChanged,
    /// Somebody has left a note.
    #[cfg(feature = "tomorrow")]
    Noted,
    /// Nothing: the catalog was already as the command wants it.
    Unchanged,
}

/// Why a command changed nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Rejection {
    /// The name is taken.
    #[error("a topic with this name already exists")]
    TopicExists,
    /// There is no such topic.
    #[error("the topic does not exist")]
    UnknownTopic,
    /// A node id that was never given, or of a node that was removed.
    #[error("the node does not exist")]
    UnknownNode,
    /// Somebody else added partitions.
    #[error("the topic now has {partition_count} partitions")]
    PartitionCountChanged {
        /// Partitions that it has.
        partition_count: u32,
    },
    /// Somebody else moved a partition.
    #[error(
        "the replicas of partition {partition} have changed: read them again, and repeat the change if it is still wanted"
    )]
    ReplicasChanged {
        /// The partition.
        partition: PartitionNumber,
    },
    /// The node holds data.
    #[error("{partitions} partitions have replicas on the node: drain it first")]
    NodeInUse {
        /// How many.
        partitions: usize,
    },
    /// The node received a partition after the caller checked it.
    #[error("the node received partitions in version {version}: read the state again")]
    NodeGivenPartitions {
        /// The version of the catalog that did so last.
        version: u64,
    },
    /// Without it there is no cluster.
    #[error("the node is the last one of the cluster")]
    LastNode,
    /// Some node would not understand it.
    #[error("not all nodes support protocol version {protocol}: start the newest kelda on each")]
    ProtocolTooNew {
        /// The version that it needs.
        protocol: u32,
    },
    /// The node would not understand the others.
    #[error(
        "the cluster uses protocol version {protocol}: start this node with the newest kelda of the cluster"
    )]
    NodeTooOld {
        /// The version that the cluster speaks.
        protocol: u32,
    },
    /// The cluster is full.
    #[error("the cluster's limit of {limit} is reached")]
    LimitReached {
        /// The limit.
        limit: usize,
    },
    /// More partitions would separate the keys of an indexed topic from their records.
    #[error("a topic with a key index cannot get more partitions")]
    PartitionsFixed,
    /// Somebody else changed the configuration that the command builds on.
    #[error("the configuration of the topic has changed")]
    ConfigChanged,
    /// Somebody else changed the topic's schema.
    #[error("the schema has changed: compare with it again")]
    SchemaChanged,
    /// The topic or the cluster has no room for a schema.
    #[error("the limit of {limit} for schemas is reached")]
    SchemaLimitReached {
        /// The limit.
        limit: usize,
    },
    /// The command is not one that a broker proposes.
    #[error("malformed command: {0}")]
    Malformed(&'static str),
}
