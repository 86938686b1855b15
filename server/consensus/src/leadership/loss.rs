//! Leaders that lack what is committed.
//!
//! Raft never elects one, unless members have forgotten what they promised: a disk that lost what it had synced, or a data
//! directory that was put back to an older state while nobody could tell. openraft takes for granted that it does not
//! happen, and would delete committed entries, or take other ones for the same. So a member that has applied an entry
//! which its leader does not have gives up nothing, says so, and waits for somebody to decide.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
    time::Duration,
};

use kelda_types::{NamedNode, NodeId, RaftGroupId, lock::Locked as _};
use openraft::{async_runtime::WatchReceiver, raft::AppendEntriesRequest};
use tokio::time::Instant;

use crate::{Groups, LogId, TypeConfig, Vote, quiet::seat::Seat};

/// How often it is said again.
const TELL_AGAIN: Duration = Duration::from_secs(60);

/// A leader has another entry where this node has applied one.
#[derive(Debug, thiserror::Error)]
#[error("leader {leader} lacks committed entry {applied}, and has {sent} in its place")]
pub(crate) struct Loss {
    leader: NodeId,
    applied: LogId,
    sent: LogId,
}

/// Finds such leaders. Clones share what was said.
#[derive(Clone, Default)]
pub(crate) struct Losses {
    told: Arc<Mutex<BTreeMap<RaftGroupId, Instant>>>,
}

impl Losses {
    /// As [`Losses::check`], for entries with the one in front of them.
    pub(crate) async fn check_append(
        &self,
        groups: &Groups,
        seat: &Seat,
        append: &AppendEntriesRequest<TypeConfig>,
    ) -> Result<(), Loss> {
        let entries = append.entries.iter().map(|entry| entry.log_id);
        let sent = append.prev_log_id.into_iter().chain(entries);
        self.check(groups, seat, &append.vote, sent).await
    }

    /// Checks that the entries which a leader names are those that this node has applied, as far as it has.
    pub(crate) async fn check(
        &self,
        groups: &Groups,
        seat: &Seat,
        vote: &Vote,
        sent: impl IntoIterator<Item = LogId>,
    ) -> Result<(), Loss> {
        let leader = vote.leader_id();
        let applied = seat.raft.data_metrics().borrow_watched().last_applied;
        // One that was deposed may have anything, and is told so.
        let Some(applied) = applied.filter(|applied| applied.leader_id.term <= leader.term) else {
            return Ok(());
        };
        // Most often there is none but the last.
        let sent = sent.into_iter();
        let known = sent.take_while(|id| id.index <= applied.index);
        let known: Vec<LogId> = known.filter(|id| *id != applied).collect();
        if known.is_empty() {
            return Ok(());
        }
        let differing = seat.raft.with_raft_state(move |state| {
            // Of what was purged nothing is known any more.
            known.into_iter().find_map(|sent| {
                let own = state.log_ids.get(sent.index)?;
                (own != sent).then_some((own, sent))
            })
        });
        // A group that has failed refuses the message by itself.
        let Some((applied, sent)) = differing.await.ok().flatten() else {
            return Ok(());
        };
        self.tell(seat.id, &groups.peers().name(leader.node_id));
        Err(Loss {
            leader: leader.node_id,
            applied,
            sent,
        })
    }

    fn tell(&self, group: RaftGroupId, leader: &NamedNode) {
        let mut told = self.told.locked();
        if told
            .get(&group)
            .is_some_and(|told| told.elapsed() < TELL_AGAIN)
        {
            return;
        }
        told.insert(group, Instant::now());
        tracing::error!(
            raft_group = %group, leader = %leader.id, leader_name = %leader,
            "the leader lacks committed entries, because some node was restored to an older state. This replica keeps the entries and stops following that leader: first copy this node's data directory, which may hold the only copy"
        );
    }
}
