//! Topics by name with their running partitions: the catalog, carried out on this node.
//!
//! One task follows the catalog, see `broker/features/maintenance/reconcile/`. It opens the groups of new partitions and only then publishes a
//! new directory, so whoever finds a partition can use it.

pub(super) mod lookup;
pub(super) mod unkeyed;

#[cfg(any(test, feature = "testing"))]
use std::sync::atomic::{AtomicUsize, Ordering};
use std::{
    ops::Deref,
    sync::{Arc, Mutex},
    time::Duration,
};

use kelda_machine::{
    catalog::Topic,
    topic_config::{self, Effective},
};
use kelda_proto::v1::ValidationStats;
use kelda_storage::Damage;
use kelda_types::{NodeId, PartitionNumber, RaftGroupId, TopicId};
use rpds::HashTrieMapSync;
use tokio::{sync::watch, time::sleep};
use unkeyed::Unkeyed;

use crate::{
    Error,
    log::{Log, Stopped},
    partition::Partition,
};

/// Pause between two scans of all partitions, per partition: about twenty times the cost of a scan.
const PAUSE_PER_PARTITION: Duration = Duration::from_micros(50);

/// Topics and their partitions as of one version of the catalog. A clone shares them with the original.
#[derive(Clone, Default)]
pub(crate) struct Directory {
    pub(crate) version: u64,
    pub(crate) topics: HashTrieMapSync<String, Arc<TopicHandle>>,
    /// Of all topics, here or not.
    pub(crate) partition_count: usize,
}

/// A topic on this node.
pub(crate) struct TopicHandle {
    /// Shared with the catalog.
    pub(crate) topic: Arc<Topic>,
    pub(crate) config: Effective,
    /// By number.
    partitions: Vec<Slot>,
    pub(crate) unkeyed: Arc<Unkeyed>,
    /// The records that this node has checked against the newest version of the schema.
    pub(crate) validation: Arc<Mutex<ValidationStats>>,
    /// Number of reads of a slot: the work of calls about many of them.
    #[cfg(any(test, feature = "testing"))]
    pub(super) slot_reads: AtomicUsize,
}

/// A partition that runs, or why it does not.
pub(crate) type Slot = Result<Arc<Partition>, NotOpen>;

/// Why a partition could not be opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NotOpen {
    /// What is stored of it is damaged.
    Corrupt(Damage),
    /// Something that may pass.
    Failed,
    /// Its replicas are on other nodes.
    Elsewhere,
    /// The replica here is from before a forced recovery.
    Fenced,
}

/// Waits for another directory and then for its [`Directory::pause`], for a task that scans all of it. Returns whether there may be
/// more. If this is dropped, the caller has to scan anyway.
pub(crate) async fn changed(directory: &mut watch::Receiver<Arc<Directory>>) -> bool {
    let goes_on = directory.changed().await.is_ok();
    let pause = directory.borrow().pause();
    sleep(pause).await;
    goes_on
}

impl Directory {
    /// A scan of all partitions is valid for this long. With one for each change, the time to create topics would grow with
    /// the square of their number.
    pub(crate) fn pause(&self) -> Duration {
        PAUSE_PER_PARTITION * u32::try_from(self.partition_count).unwrap_or(u32::MAX)
    }

    pub(crate) fn topic(&self, name: &str) -> Result<&Arc<TopicHandle>, Error> {
        self.topics
            .get(name)
            .ok_or_else(|| Error::unknown_topic(name))
    }

    /// What there is of this very topic, and not of one that had its name before.
    pub(crate) fn same_topic(&self, topic: &Topic) -> Option<&Arc<TopicHandle>> {
        let handle = self.topics.get(&topic.name)?;
        (handle.topic.id == topic.id).then_some(handle)
    }

    pub(crate) fn topics(&self) -> impl Iterator<Item = &Arc<TopicHandle>> {
        self.topics.values()
    }

    pub(crate) fn partitions(&self) -> impl Iterator<Item = &Arc<Partition>> {
        self.topics
            .values()
            .flat_map(|topic| topic.slots().iter().flatten())
    }
}

/// The directory as a call finds it.
pub(crate) struct Known {
    pub(crate) directory: Arc<Directory>,
    /// Whether it has all topics. A node that was just started may have the catalog of before.
    pub(crate) is_whole: bool,
}

impl Known {
    /// A topic; that it is not there is said only if that is known.
    pub(crate) fn topic(&self, name: &str) -> Result<&Arc<TopicHandle>, Error> {
        self.directory.topic(name).map_err(|unknown| {
            if name.is_empty() {
                Error::invalid("topic", "must be given")
            } else if name != kelda_proto::TRANSACTIONS_TOPIC
                && let Err(invalid) = check_name(name)
            {
                invalid
            } else if self.is_whole {
                unknown
            } else {
                Error::NotReady
            }
        })
    }

    /// The topic of this id, or whichever has the name now. A node that knows only an earlier one is not ready.
    pub(crate) fn topic_of(
        &self,
        name: &str,
        id: Option<TopicId>,
    ) -> Result<&Arc<TopicHandle>, Error> {
        let found = self.topic(name)?;
        match id {
            Some(id) if id > found.topic.id => Err(Error::NotReady),
            Some(id) if id < found.topic.id => Err(found.replaces(id)),
            _ => Ok(found),
        }
    }
}

impl Deref for Known {
    type Target = Directory;

    fn deref(&self) -> &Directory {
        &self.directory
    }
}

impl TopicHandle {
    /// A handle of `topic` that goes on where `old`, an earlier one of the same topic, is.
    pub(crate) fn new(topic: Arc<Topic>, partitions: Vec<Slot>, old: Option<&Self>) -> Self {
        let same_schema = old.filter(|old| old.topic.schema_version() == topic.schema_version());
        Self {
            validation: same_schema.map_or_else(Arc::default, |old| Arc::clone(&old.validation)),
            config: Effective::of(&topic.config),
            topic,
            partitions,
            unkeyed: old.map_or_else(Arc::default, |old| Arc::clone(&old.unkeyed)),
            #[cfg(any(test, feature = "testing"))]
            slot_reads: Default::default(),
        }
    }

    /// What those hear who mean another topic of the same name.
    pub(crate) fn replaces(&self, expected_topic_id: TopicId) -> Error {
        Error::TopicReplaced {
            topic: self.topic.name.clone(),
            expected_topic_id,
            topic_id: self.topic.id,
        }
    }

    /// The slots with the groups that belong in them, in order of number.
    pub(crate) fn raft_groups(&self) -> impl Iterator<Item = (RaftGroupId, &Slot)> {
        let raft_groups = self.topic.partitions.iter().map(|placed| placed.group);
        raft_groups.zip(self.slots())
    }

    pub(crate) fn partition_count(&self) -> u32 {
        u32::try_from(self.partitions.len()).unwrap_or(u32::MAX)
    }

    /// The slot of a number that a client sent.
    pub(crate) fn slot(&self, number: PartitionNumber) -> Result<&Slot, Error> {
        #[cfg(any(test, feature = "testing"))]
        self.slot_reads.fetch_add(1, Ordering::Relaxed);
        let slot = self.partitions.get(number.index());
        slot.ok_or_else(|| Error::UnknownPartition {
            topic: self.topic.name.clone(),
            partition: number,
            partition_count: self.partition_count(),
        })
    }

    /// The partition of a number that a client sent, if this node has a replica.
    pub(crate) fn partition(&self, number: PartitionNumber) -> Result<&Arc<Partition>, Error> {
        let topic = &self.topic.name;
        self.slot(number)?.as_ref().map_err(|reason| match reason {
            NotOpen::Corrupt(_) if topic == kelda_proto::TRANSACTIONS_TOPIC => {
                crate::TransactionError::HomeDamaged { partition: number }.into()
            }
            NotOpen::Corrupt(_) if !self.topic.has_records() => {
                Error::GroupsDamaged { partition: number }
            }
            NotOpen::Corrupt(damage) => Error::CorruptData {
                topic: topic.clone(),
                partition: number,
                damage: *damage,
            },
            NotOpen::Failed | NotOpen::Elsewhere | NotOpen::Fenced => Error::NoLeader {
                topic: topic.clone(),
                partition: number,
            },
        })
    }

    /// The slot of a partition, if it belongs to this Raft group. A reset gives the partition another one.
    pub(crate) fn slot_of(
        &self,
        number: PartitionNumber,
        raft_group: RaftGroupId,
    ) -> Option<&Slot> {
        let placed = self.topic.partition(number)?;
        let slot = self.slot(number).ok();
        slot.filter(|_| placed.group == raft_group)
    }

    /// Whether a partition is, or is to be, on a node.
    pub(crate) fn is_replica(&self, number: PartitionNumber, node: NodeId) -> bool {
        let placed = self.topic.partition(number);
        placed.is_some_and(|placed| placed.replicas.contains(&node))
    }

    /// Number of replicas of a partition.
    pub(crate) fn replica_count(&self, number: PartitionNumber) -> usize {
        let placed = self.topic.partition(number);
        placed.map_or(0, |placed| placed.replicas.len())
    }

    /// The slots in order of number.
    pub(crate) fn slots(&self) -> &[Slot] {
        #[cfg(any(test, feature = "testing"))]
        self.slot_reads
            .fetch_add(self.partitions.len(), Ordering::Relaxed);
        &self.partitions
    }
}

pub(super) fn check_name(name: &str) -> Result<(), Error> {
    topic_config::validate_name(name).map_err(|_| Error::InvalidTopicName {
        topic: name.to_owned(),
    })
}

/// The logs of a topic that run on this node.
pub(crate) fn logs(topic: &TopicHandle) -> Vec<&Arc<Log>> {
    let logs = topic
        .slots()
        .iter()
        .flatten()
        .filter_map(|partition| partition.log().ok());
    logs.filter(|log| *log.stopped().borrow() == Stopped::No)
        .collect()
}
