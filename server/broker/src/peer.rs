//! Calls to other nodes: the client for a node, and the meaning of the errors that it returns.

use kelda_consensus::{
    Groups,
    peers::{self, CallError, PeerClient},
};
use kelda_proto::{errors, rpc, v1::ErrorReason};
use kelda_types::NodeId;

pub(super) fn peer_client(raft_groups: &Groups, node: NodeId) -> Result<PeerClient, CallError> {
    let channel = raft_groups.peers().channel(node);
    channel.map(peers::client).map_err(|_| CallError::NotSent)
}

/// The leader that a node names which does not lead; `None` if it says something else.
pub(super) fn not_leader(error: &rpc::Status) -> Option<Option<NodeId>> {
    (ErrorReason::of(error) == ErrorReason::NotLeader).then(|| {
        let metadata = errors::metadata(error);
        let leader = metadata.get("leader_id")?;
        leader.parse().ok().map(NodeId)
    })
}

/// Whether a node says that it, or the partition, is not ready yet.
pub(super) fn is_passing(error: &rpc::Status) -> bool {
    matches!(
        ErrorReason::of(error),
        ErrorReason::NoLeader
            | ErrorReason::NotReady
            | ErrorReason::UnknownTopic
            | ErrorReason::UnknownPartition
    )
}
