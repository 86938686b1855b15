//! Whether the leader of a partition can be reached from here. A node that is cut off says so at once instead of looking for
//! long: whoever asks finds a leader by way of another node.

use std::time::Duration;

use crate::{
    broker::{Broker, route::Place, topics::directory::TopicHandle},
    machine::catalog::Topic,
    types::{NodeId, PartitionNumber},
};

/// A node that is silent for so long is not just restarting.
const GONE_AFTER: Duration = Duration::from_secs(300);

impl Broker {
    /// Whether most replicas of a partition have been silent for so long that nobody can lead it who is heard of here.
    pub(in crate::broker) fn is_out_of_reach(
        &self,
        topic: &TopicHandle,
        number: PartitionNumber,
    ) -> bool {
        lacks_quorum(topic, number, |node| self.shared.raft_groups.is_lost(node))
    }

    /// Whether most replicas of a partition have been silent for longer than a restart takes.
    pub(in crate::broker) fn has_lost_quorum(
        &self,
        topic: &TopicHandle,
        number: PartitionNumber,
    ) -> bool {
        let raft_groups = &self.shared.raft_groups;
        lacks_quorum(topic, number, |node| {
            raft_groups.is_lost(node) && raft_groups.silence(node) >= GONE_AFTER
        })
    }

    /// How long ago the leader of a partition was heard of, as far as this node knows who that is.
    pub(in crate::broker) fn silence_of_leader(
        &self,
        topic: &Topic,
        number: PartitionNumber,
    ) -> Duration {
        let directory = self.directory();
        let Ok(handle) = directory.topic_of(&topic.name, Some(topic.id)) else {
            return Duration::MAX;
        };
        match (handle.slot(number), self.place_elsewhere(handle, number)) {
            (Ok(Ok(partition)), _) => partition.raft_group.age(),
            (_, Place::There(node)) => self.shared.raft_groups.silence(node),
            _ => Duration::MAX,
        }
    }
}

fn lacks_quorum(
    topic: &TopicHandle,
    number: PartitionNumber,
    is_lost: impl Fn(NodeId) -> bool,
) -> bool {
    topic.topic.partition(number).is_some_and(|placed| {
        let heard = placed.replicas.iter().filter(|node| !is_lost(**node));
        heard.count() * 2 <= placed.replicas.len()
    })
}
