//! Refuses the writes that free nothing, where they would take the disk space that trims and deletions need.

use std::collections::BTreeSet;

use kelda_consensus::{Group, Groups};
use kelda_proto::internal::v1::ReplicaSet;
use kelda_storage::Status;
use kelda_types::NodeId;

use super::Error;

/// Most replicas that one call may add to a full node. One full node must not stop the broker's own topics.
const NEW_REPLICAS_MAX: usize = 16;

pub(super) fn disk_full(status: Status) -> Error {
    Error::DiskFull {
        free_bytes: status.free_bytes,
        reusable_bytes: status.reusable_bytes,
        floor_bytes: status.floor_bytes,
    }
}

/// Fails if this node is full, or the Raft group needs a full one to commit.
pub(super) fn check_write(raft_groups: &Groups, raft_group: &Group) -> Result<(), Error> {
    if let Some(status) = raft_groups.full_disk() {
        return Err(disk_full(status));
    }
    check_majority(raft_groups, raft_group, raft_groups.peers().rooms().full())
}

/// Fails if a Raft group cannot commit without the other nodes among `full`.
pub(super) fn check_majority(
    raft_groups: &Groups,
    raft_group: &Group,
    mut full: BTreeSet<NodeId>,
) -> Result<(), Error> {
    full.remove(&raft_groups.node());
    if full.is_empty() {
        return Ok(());
    }
    let silent = raft_groups.silent().borrow().clone();
    // Without a quorum there is another reason.
    if raft_group.has_quorum_without(&(&full | &silent)) || !raft_group.has_quorum_without(&silent)
    {
        return Ok(());
    }
    let voters = raft_group.members().voters;
    let nodes = full
        .intersection(&voters)
        .map(|node| raft_groups.peers().name(*node))
        .collect();
    Err(Error::ReplicasFull { nodes })
}

/// Fails if there is no space for new partitions: every replica writes its votes, full or not.
pub(super) fn check_partitions(
    raft_groups: &Groups,
    catalog: &Group,
    partitions: &[ReplicaSet],
) -> Result<(), Error> {
    if partitions.is_empty() {
        return Ok(());
    }
    check_write(raft_groups, catalog)?;
    let replicas = |node: &NodeId| {
        partitions
            .iter()
            .filter(|it| it.nodes.contains(&node.0))
            .count()
    };
    let full = raft_groups.peers().rooms().full().into_iter();
    let nodes: Vec<_> = full
        .filter(|node| replicas(node) > NEW_REPLICAS_MAX)
        .map(|node| raft_groups.peers().name(node))
        .collect();
    if nodes.is_empty() {
        Ok(())
    } else {
        Err(Error::ReplicasFull { nodes })
    }
}
