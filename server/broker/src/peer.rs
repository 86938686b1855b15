//! Calls to other nodes: the client for a node, and the meaning of the errors that it returns.

use kelda_consensus::{
    Groups,
    peers::{self, CallError, PeerClient},
};
use kelda_proto::v1::ErrorReason;
use kelda_types::NodeId;

use super::Error;

pub(super) fn peer_client(raft_groups: &Groups, node: NodeId) -> Result<PeerClient, CallError> {
    let channel = raft_groups.peers().channel(node);
    channel.map(peers::client).map_err(|_| CallError::NotSent)
}

/// The leader that a node names which does not lead; `None` if it says something else.
pub(super) fn not_leader(error: &Error) -> Option<Option<NodeId>> {
    (error.reason() == ErrorReason::NotLeader).then(|| error.reply().get("leader_id").map(NodeId))
}

/// Whether a node says that it, or the partition, is not ready yet.
pub(super) fn is_passing(error: &Error) -> bool {
    matches!(
        error.reason(),
        ErrorReason::NoLeader
            | ErrorReason::NotReady
            | ErrorReason::UnknownTopic
            | ErrorReason::UnknownPartition
    )
}
