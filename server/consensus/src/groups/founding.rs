//! How a group that was opened takes part: it leads alone, waits for the others, or founds the group with them.

use std::{collections::BTreeMap, io, sync::Arc, time::Duration};

use futures::FutureExt as _;
use kelda_storage::{EntryId, RaftGroupState, RaftGroupStore};
use kelda_types::{LogIndex, NodeId};
use openraft::{EntryPayload, RaftMetrics, ServerState};
use tokio::time::{Instant, sleep, timeout};

use super::recovery;
use crate::{
    Group, Member, Membership, OpenError, RaftEntry, TypeConfig, encode, home::Home,
    leadership::asking, quiet::seat::Seat,
};

/// How long a group of one voter may take to lead and to apply its log when it is opened.
const OPEN_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a founder waits for each one before it to found the group, and how long if that one lives: then it is only slow.
const FOUND_AFTER: Duration = Duration::from_secs(2);
const FOUND_AFTER_LIVING: Duration = Duration::from_secs(30);
/// Groups that a node founds at a time. The questions and votes of thousands would wait for each other until their candidates
/// give up, and begin anew.
pub(crate) const FOUNDED_AT_ONCE: usize = 32;
/// How long a group may wait for others, or for its first leader, before the next one has its turn.
const TURN_TIMEOUT: Duration = Duration::from_secs(1);

/// Begins the empty log of a founder with the entry that names the members, which is the same on all founders.
///
/// It must be there before the replica votes: without members, it could not campaign if its candidate died. Release 0.4 has
/// left such replicas, and they get the entry too.
pub(super) async fn write_first_entry(
    me: NodeId,
    founders: &[NodeId],
    store: &RaftGroupStore,
    state: &mut RaftGroupState,
) -> Result<(), OpenError> {
    let has_left = recovery::vote_of(state)?.is_some_and(|(_, left)| left.is_some());
    if state.last.is_some() || has_left || !founders.contains(&me) {
        return Ok(());
    }
    let members = BTreeMap::from_iter(founders.iter().map(|node| (*node, Member::default())));
    let membership = Membership::new(vec![members.keys().copied().collect()], members);
    let id = EntryId {
        term: 0,
        // A founder of release 0.4 names itself here, and its entry must not count as the older one.
        leader: founders.iter().copied().fold(me, NodeId::min),
        index: LogIndex(0),
    };
    let entry = encode::encode_entry(&RaftEntry {
        log_id: encode::log_id(id)?,
        payload: EntryPayload::Membership(membership.expect("its voters are members")),
    });
    // Votes take the same queue, so none is durable before it.
    store.append(vec![entry], Box::new(drop)).await?;
    state.last = Some(id);
    Ok(())
}

impl Group {
    /// Takes part in a group that was just opened. `founders` found it if it is new; none: others have.
    pub(crate) async fn take_part(&self, home: &Home, founders: &[NodeId]) -> io::Result<()> {
        let me = home.peers.node();
        let voters = self.stored_voters().await?;
        if !self.seat.has_come_back() {
            // What its log says of voters is of a time before it left, and others have the group.
            return Ok(());
        }
        if voters == [me] {
            return self.lead_alone().await;
        }
        if founders.contains(&me) && !is_founded(home, &self.seat).await {
            self.found_together(home, founders);
        }
        Ok(())
    }

    /// The voters as the log has them. Metrics may not know them yet.
    async fn stored_voters(&self) -> io::Result<Vec<NodeId>> {
        let voters = self.raft.with_raft_state(|state| {
            let membership = state.membership_state.effective().membership();
            membership.voter_ids().collect()
        });
        voters.await.map_err(io::Error::other)
    }

    /// Takes the lead of a group that has no other voter, and applies its log.
    async fn lead_alone(&self) -> io::Result<()> {
        let elected = self.raft.trigger().elect(false).await;
        elected.map_err(io::Error::other)?;
        let wait = self.raft.wait(Some(OPEN_TIMEOUT));
        wait.state(ServerState::Leader, "the only voter leads")
            .await
            .map_err(io::Error::other)?;
        // What is behind the log is this leader's first entry; once that is applied, the log is.
        let applied = |metrics: &RaftMetrics<TypeConfig>| {
            let term = metrics.vote.leader_id().term;
            metrics
                .last_applied
                .is_some_and(|id| id.leader_id.term == term)
        };
        wait.metrics(applied, "the log is applied")
            .await
            .map_err(io::Error::other)?;
        Ok(())
    }

    /// Holds the group's first election. The first founder does, so that there is only one, and the others only if it does not.
    fn found_together(&self, home: &Home, founders: &[NodeId]) {
        let (home, seat) = (home.clone(), Arc::clone(&self.seat));
        let founders = founders.to_vec();
        // Nobody can be elected before others have opened the group, and they may wait for this node to open another.
        tokio::spawn(
            async move {
                let me = seat.node();
                for before in founders.iter().take_while(|founder| **founder != me) {
                    if was_founded_by(*before, &seat, &home).await {
                        return;
                    }
                }
                found_in_turn(&home, &seat, &founders).await;
            }
            .boxed(),
        );
    }
}

/// Founds a group as soon as enough others have opened it for one of them all to be elected, and waits until one is.
async fn found_in_turn(home: &Home, seat: &Seat, founders: &[NodeId]) {
    let begun = Instant::now();
    loop {
        // It is never closed.
        let _permit = home.founding.acquire().await;
        if is_founded(home, seat).await {
            return;
        }
        let others = asking::wait_for_quorum(home, seat, founders);
        let are_there = timeout(TURN_TIMEOUT, others).await.is_ok();
        // Without them it is founded all the same in the end, and elects a leader when they come.
        if !are_there && begun.elapsed() < FOUND_AFTER_LIVING {
            continue;
        }
        {
            // Another founder may have got this node's vote or promise during the wait.
            let _promising = seat.promise().await;
            if seat.contact().is_none() && !is_founded(home, seat).await {
                // It fails only with the group, which says so itself.
                let _ = seat.raft.trigger().elect(false).await;
            }
        }
        let elected = seat.raft.wait(Some(TURN_TIMEOUT));
        let elected = elected.metrics(|it| it.current_leader.is_some(), "it has a leader");
        // Otherwise it is looked after like any group without a leader.
        let _ = elected.await;
        return;
    }
}

/// Whether there is nothing to found: others were faster, or the group has stopped.
async fn is_founded(home: &Home, seat: &Seat) -> bool {
    let has_term = seat
        .raft
        .with_raft_state(|state| state.vote_ref().leader_id().term > 0);
    home.inbox.seat(seat.id).is_none() || has_term.await.unwrap_or(true)
}

/// Waits for a founder whose turn is earlier. Whether there is nothing to found then.
async fn was_founded_by(founder: NodeId, seat: &Seat, home: &Home) -> bool {
    let begun = Instant::now();
    loop {
        sleep(FOUND_AFTER).await;
        if is_founded(home, seat).await {
            return true;
        }
        if !home.inbox.signs().lives(founder) || begun.elapsed() > FOUND_AFTER_LIVING {
            return false;
        }
    }
}
