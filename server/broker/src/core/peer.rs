//! Calls to other nodes: the client for a node, and the meaning of the errors that it returns.

use std::time::Duration;

use kelda_consensus::{
    Groups,
    peers::{self, CallError, PeerClient},
};
use kelda_proto::{
    internal::v1::{MeasureRequest, MeasureResponse},
    v1::ErrorReason,
};
use kelda_types::NodeId;
use tokio::time::timeout;

use super::Error;

/// How long another node may take to give its figures.
pub(crate) const NODE_TIMEOUT: Duration = Duration::from_secs(1);
/// The same if it first tests its store, for which it waits up to 2 s.
const CHECK_TIMEOUT: Duration = Duration::from_secs(3);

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

/// The figures of another node, if it answers in time.
pub(crate) async fn measure(
    raft_groups: &Groups,
    node: NodeId,
    request: &MeasureRequest,
) -> Option<MeasureResponse> {
    if raft_groups.is_lost(node) {
        return None;
    }
    let limit = match request.check_tier {
        true => CHECK_TIMEOUT,
        false => NODE_TIMEOUT,
    };
    let mut client = peer_client(raft_groups, node).ok()?;
    let response = timeout(limit, client.measure(request.clone())).await;
    Some(response.ok()?.ok()?.into_inner())
}
