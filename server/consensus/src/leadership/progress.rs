//! How far this node's replica is behind its leader. Every append and heartbeat says what is committed, so the replica can
//! tell by itself, also with a leader of an older version.

use kelda_types::{LogIndex, NodeId};
use openraft::{Instant as _, async_runtime::WatchReceiver as _, raft::AppendEntriesRequest};
use tokio::time::Instant;

use crate::{Group, TypeConfig};

/// The last append or heartbeat of a leader.
#[derive(Clone, Copy)]
pub(crate) struct Contact {
    pub(crate) leader: NodeId,
    pub(crate) at: Instant,
    committed: Option<LogIndex>,
}

impl Contact {
    pub(crate) fn of(append: &AppendEntriesRequest<TypeConfig>) -> Self {
        let leader = append.vote.leader_id();
        // A new leader knows what is committed only once an entry of its own is.
        let committed = append
            .leader_commit
            .filter(|id| id.leader_id.term == leader.term);
        Self {
            leader: leader.node_id,
            at: Instant::now(),
            committed: committed.map(|id| LogIndex(id.index)),
        }
    }
}

/// A replica compared with its leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Progress {
    /// It is the leader, and so has every committed entry.
    Leads,
    /// It follows a leader.
    Follows {
        /// The last entry that it has applied.
        applied: Option<LogIndex>,
        /// The last committed entry; none while the leader waits for a majority to get its log.
        committed: Option<LogIndex>,
    },
}

impl Group {
    /// The progress of this replica, if a leader is in touch. What was heard before `since` does not count.
    pub fn progress(&self, since: Option<Instant>) -> Option<Progress> {
        let leader = self.leader_in_touch()?;
        let (applied, acked) = {
            let data = self.raft.data_metrics();
            let data = data.borrow_watched();
            (data.last_applied, data.last_quorum_acked)
        };
        if leader == self.seat.node() {
            // A leader that was cut off may have been replaced.
            let age = acked.map(|at| at.elapsed());
            let is_fresh = |since: Instant| age.is_some_and(|age| age <= since.elapsed());
            return since.is_none_or(is_fresh).then_some(Progress::Leads);
        }
        let contact = self.seat.contact()?;
        (contact.leader == leader && Some(contact.at) >= since).then_some(Progress::Follows {
            applied: applied.map(|id| LogIndex(id.index)),
            committed: contact.committed,
        })
    }

    /// Causes a heartbeat, which a quiet group does not send by itself.
    pub async fn refresh_progress(&self) {
        match self.leader_in_touch() {
            Some(leader) if leader == self.seat.node() => self.seat.tell_members().await,
            Some(_) => self.seat.doubt(),
            None => {}
        }
    }
}
