//! Where the replicas of partitions are to be.

use std::collections::BTreeSet;
use std::sync::Arc;

use kelda_proto::internal::v1::catalog_command::MoveReplicas;
use kelda_proto::internal::v1::catalog_command::move_replicas::Move;
use kelda_types::{NodeId, PartitionNumber};

use super::{Catalog, Change, REPLICAS_MAX, Rejection, Topic, limited};

impl Catalog {
    pub(super) fn move_replicas(&mut self, command: &MoveReplicas) -> Result<Change, Rejection> {
        let (name, topic) = self.find(&command.topic, command.topic_id)?;
        if command.moves.is_empty() {
            return Err(Rejection::Malformed("no moves"));
        }
        let mut moved = BTreeSet::new();
        for change in &command.moves {
            if !moved.insert(change.partition) {
                return Err(Rejection::Malformed("two moves of one partition"));
            }
            self.check_move(topic, change)?;
        }
        if command.moves.iter().all(|it| it.before == it.after) {
            return Ok(Change::Unchanged);
        }
        let name = Arc::clone(name);
        let mut topic = topic.as_ref().clone();
        let mut given = Vec::new();
        for change in &command.moves {
            if let Some(partition) = topic.partitions.get_mut(number(change).index()) {
                let new = change.after.iter().filter(|id| !change.before.contains(id));
                given.extend(new.copied().map(NodeId));
                partition.replicas = change.after.iter().copied().map(NodeId).collect();
            }
        }
        self.put_topic(name, topic);
        self.give(&given);
        Ok(Change::ReplicasMoved)
    }

    fn check_move(&self, topic: &Topic, change: &Move) -> Result<(), Rejection> {
        let number = number(change);
        let partition = topic.partition(number);
        let partition = partition.ok_or(Rejection::Malformed("no such partition"))?;
        let now = partition.replicas.iter().map(|node| node.0);
        if !now.eq(change.before.iter().copied()) {
            return Err(Rejection::ReplicasChanged { partition: number });
        }
        self.check_replicas(&change.after)
    }

    /// Checks that a partition can be on these nodes.
    pub(super) fn check_replicas(&self, nodes: &[u64]) -> Result<(), Rejection> {
        let distinct: BTreeSet<u64> = nodes.iter().copied().collect();
        if distinct.is_empty() || distinct.len() != nodes.len() {
            return Err(Rejection::Malformed("replicas are none or repeated"));
        }
        limited(nodes.len(), REPLICAS_MAX)?;
        let known = |id: &u64| self.nodes.contains_key(&NodeId(*id));
        if !distinct.iter().all(known) {
            return Err(Rejection::UnknownNode);
        }
        Ok(())
    }
}

/// The partition that a move is of.
fn number(change: &Move) -> PartitionNumber {
    PartitionNumber(change.partition.cast_signed())
}
