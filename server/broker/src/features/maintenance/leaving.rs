//! Deletes replicas that this node is to have no more, once their groups can do without them.
//!
//! That the catalog names other nodes is not enough: until the group has left this node out, its vote counts, and what
//! it acknowledged may be nowhere else. Only the group's leader knows, so it is asked, and asked again when the replica
//! here has stopped: what it acknowledged until then, the leader has counted or never will.

use std::time::Duration;

use kelda_consensus::peers;
use kelda_proto::internal::v1::LeftOutRequest;
use kelda_types::{COUNTER_MAX, LogIndex, NodeId};
use tokio::time::timeout;

use super::reconcile::{Closed, Opener};
use crate::directory::{NotOpen, Slot};

/// How long a node may take to say whether it leads a group, and who is in it.
const ASK_TIMEOUT: Duration = Duration::from_secs(2);
/// The same if it is to leave this one out first: that takes two changes of members.
const LEAVE_OUT_TIMEOUT: Duration = Duration::from_secs(15);

impl Opener {
    /// Deletes the data of a replica whose group has left this node out, and returns what is then in its slot. Otherwise
    /// it stays.
    pub(crate) async fn leave(self, closed: Closed, slot: Slot) -> (Closed, Slot) {
        let running = slot.as_ref().ok();
        let leader = running.and_then(|partition| partition.raft_group.leader());
        if self.ask_left_out(&closed, leader, false).await.is_none() {
            return (closed, slot);
        }
        if let Some(partition) = running {
            partition.move_away().await;
        }
        let Some(left) = self.ask_left_out(&closed, leader, false).await else {
            // It is wanted again, or its leader was lost at this moment.
            return self.open(closed).await;
        };
        let (topic, number, raft_group) = (&closed.topic.name, closed.number, closed.raft_group);
        match self.raft_groups.leave(raft_group, left).await {
            Ok(()) => {
                tracing::info!(topic, partition = number.0, raft_group = %raft_group, "replica was moved to another node and is deleted here");
                (closed, Err(NotOpen::Elsewhere))
            }
            Err(error) => {
                tracing::error!(topic, partition = number.0, raft_group = %raft_group, %error, "data of a replica that was moved to another node cannot be deleted yet");
                (closed, Err(NotOpen::Failed))
            }
        }
    }

    /// Asks the nodes that may lead a group, until one of them says that it has left this one out. If the replica here is
    /// `damaged` it is to do so now.
    pub(crate) async fn ask_left_out(
        &self,
        closed: &Closed,
        leader: Option<NodeId>,
        damaged: bool,
    ) -> Option<LogIndex> {
        let me = self.raft_groups.node();
        let leader = leader.filter(|leader| *leader != me);
        let replicas = closed.topic.partition(closed.number);
        let replicas = replicas.map_or(&[][..], |placed| &placed.replicas);
        let others = replicas.iter().copied();
        let others = others.filter(|node| *node != me && Some(*node) != leader);
        for node in leader.into_iter().chain(others) {
            let Ok(channel) = self.raft_groups.peers().channel(node) else {
                continue;
            };
            let mut client = peers::client(channel);
            let request = LeftOutRequest {
                group: closed.raft_group.0,
                damaged,
            };
            match timeout(
                if damaged {
                    LEAVE_OUT_TIMEOUT
                } else {
                    ASK_TIMEOUT
                },
                client.left_out(request),
            )
            .await
            {
                Ok(Ok(response)) => {
                    let left = response.into_inner().left_index;
                    // No later entry could bring this node back from behind an absurd one.
                    if let Some(left) = left.filter(|left| *left <= COUNTER_MAX) {
                        return Some(LogIndex(left));
                    }
                }
                Ok(Err(status)) => {
                    tracing::debug!(%node, raft_group = %closed.raft_group, %status, "node does not report the members of a Raft group");
                }
                Err(_) => {}
            }
        }
        None
    }
}
