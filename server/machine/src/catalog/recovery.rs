//! Records that a partition was forced to go on without its majority.

use kelda_proto::internal::v1::catalog_command::RecoverPartition;
use kelda_types::{NodeId, RaftGroupId};

use super::{Catalog, Change, Partition, Rejection, limited};
use crate::recovery::{RECOVERIES_MAX, empty_start};

impl Catalog {
    /// The partition that a Raft group belongs to.
    pub fn placement_of_group(&self, group: RaftGroupId) -> Option<&Partition> {
        let (topic, number) = self.partition_of_group(group)?;
        self.topic(topic)?.partition(number)
    }

    pub(super) fn recover_partition(
        &mut self,
        recover: &RecoverPartition,
        time_ms: i64,
    ) -> Result<Change, Rejection> {
        let found = self.groups.get(&RaftGroupId(recover.group));
        let (name, number) = found.cloned().ok_or(Rejection::UnknownTopic)?;
        let mut topic = self.topic(&name).ok_or(Rejection::UnknownTopic)?.clone();
        let partition = &mut topic.partitions[number.index()];
        let recovery = &mut partition.recovery;
        if recovery.count != recover.count_before {
            return Ok(Change::Unchanged);
        }
        self.check_replicas(&[recover.node])?;
        recovery.count += 1;
        limited(recovery.count as usize, RECOVERIES_MAX as usize)?;
        if recover.empty {
            recovery.emptied_count = recovery.count;
            recovery.start_offset = empty_start(recovery.start_offset, time_ms);
        }
        partition.replicas = vec![NodeId(recover.node)];
        partition.founders.clone_from(&partition.replicas);
        self.give(&partition.replicas);
        self.put_topic(name, topic);
        Ok(Change::ReplicasMoved)
    }
}
