//! Repairs damaged replicas. A member is left out, so that it can come back with nothing: see `leaving.rs`. A machine
//! that is all in memory can replace its log instead.

use std::{collections::BTreeSet, io};

use kelda_types::{LogIndex, NodeId};
use openraft::{ChangeMembers, async_runtime::WatchReceiver as _};

use crate::Group;

impl Group {
    /// Replaces the applied entries of the catalog or of a table by a snapshot. It reads none of them.
    ///
    /// # Errors
    /// Says why they are still there.
    pub async fn replace_log(&self) -> Result<(), io::Error> {
        let applied = self.raft.data_metrics().borrow_watched().last_applied;
        match applied {
            Some(applied) => self.purge(applied).await,
            None => Ok(()),
        }
    }

    /// Leaves a member out whose replica is damaged, if this node leads the group and the others can do without it. Returns
    /// the entry that did: what the member stored up to then is needed no more, and when it is added again it is as if it
    /// had never been there.
    pub async fn leave_out(&self, node: NodeId) -> Option<LogIndex> {
        // It would get its log from here.
        if self.store.damage().is_some() || !self.confirm_lead().await {
            return None;
        }
        let members = self.members();
        let is_voter = members.voters.contains(&node);
        let mut others = members.voters.clone();
        others.remove(&node);
        let sound = others.iter().copied().filter(|node| self.is_heard(*node));
        let sound: BTreeSet<NodeId> = sound.collect();
        // Most of those who vote now, and of those who then do.
        let is_enough = sound.len() * 2 > members.voters.len() && sound.len() * 2 > others.len();
        if is_voter && !(is_enough && self.keep_pace(&sound).await) {
            tracing::warn!(raft_group = %self.id(), %node, node_name = %self.peers.name(node), "a damaged replica is not replaced yet: too few others have all records");
            return None;
        }
        let left_out = async {
            if is_voter {
                self.change_members(ChangeMembers::ReplaceAllVoters(others))
                    .await?;
            }
            self.change_members(ChangeMembers::RemoveNodes(BTreeSet::from([node])))
                .await
        };
        match left_out.await {
            Ok(left) => {
                self.missing.send_modify(|missing| *missing += 1);
                Some(left)
            }
            Err(error) => {
                tracing::debug!(raft_group = %self.id(), %error, "cannot remove a damaged replica yet");
                None
            }
        }
    }
}
