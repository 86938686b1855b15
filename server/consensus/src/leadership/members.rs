//! Who is in a group, and changing it: a new member first learns the log, and votes once it has it.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    time::Duration,
};

use futures::{Stream, future::join_all, stream};
use kelda_types::{LogIndex, NodeId};
use openraft::{ChangeMembers, async_runtime::WatchReceiver};
use tokio::time::timeout;

use super::{
    asking::can_lead,
    elections::{self, has_majority},
};
use crate::{
    Group, Member, Membership,
    timing::{DEAD_AFTER, SILENCE_MAX},
};

/// How long a change of members may take to be committed.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a leader that leaves waits for the next one: meanwhile nobody leads.
const HAND_OVER_PATIENCE: Duration = Duration::from_secs(1);
/// How long a leader that hands over waits for members to say whether they are sound.
const SOUND_PATIENCE: Duration = Duration::from_millis(100);

/// The members of a group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Members {
    /// Those who vote.
    pub voters: BTreeSet<NodeId>,
    /// Those who only get the log.
    pub learners: BTreeSet<NodeId>,
    /// Where they are, in the catalog's group: its log is what a node finds the others by when it comes back.
    pub addresses: BTreeMap<NodeId, String>,
}

/// A group as the node sees it that leads it, at one moment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Led {
    /// Term in which it leads.
    pub term: u64,
    /// The members.
    pub members: Members,
    /// The entry that made them so.
    pub membership_index: LogIndex,
}

impl Group {
    /// The members, as this node knows them.
    pub fn members(&self) -> Members {
        let metrics = self.raft.server_metrics();
        let metrics = metrics.borrow_watched();
        members(metrics.membership_config.membership())
    }

    /// The group, if this node leads it as far as it knows. Another may have been elected: its term is later.
    pub fn led(&self) -> Option<Led> {
        let metrics = self.raft.server_metrics();
        let metrics = metrics.borrow_watched();
        let membership = &metrics.membership_config;
        let index = membership.log_id().as_ref().map_or(0, |id| id.index);
        (metrics.current_leader == Some(metrics.id) && !self.has_ended()).then(|| Led {
            term: metrics.vote.leader_id().term,
            members: members(membership.membership()),
            membership_index: LogIndex(index),
        })
    }

    /// Where the members are, as the log has it.
    ///
    /// # Errors
    /// If the group has failed.
    pub async fn addresses(&self) -> io::Result<BTreeMap<NodeId, String>> {
        let found = self
            .raft
            .with_raft_state(|state| addresses(state.membership_state.effective().membership()));
        found.await.map_err(io::Error::other)
    }

    /// The leader, unless it or most of those who vote have fallen silent: then what this node remembers of it says
    /// nothing, and the group can do nothing.
    pub fn leader_in_touch(&self) -> Option<NodeId> {
        let leader = self.leader()?;
        (self.is_heard(leader) && self.has_quorum()).then_some(leader)
    }

    /// Whether most of those who vote give signs of life.
    pub fn has_quorum(&self) -> bool {
        self.most_vote(|node| self.is_heard(node))
    }

    /// Whether most of those who vote are not among these.
    pub fn has_quorum_without(&self, silent: &BTreeSet<NodeId>) -> bool {
        self.most_vote(|node| !silent.contains(&node))
    }

    fn most_vote(&self, counts: impl Fn(NodeId) -> bool) -> bool {
        let metrics = self.raft.server_metrics();
        let metrics = metrics.borrow_watched();
        has_majority(metrics.membership_config.membership(), counts)
    }

    pub(crate) fn is_heard(&self, node: NodeId) -> bool {
        node == self.seat.node() || self.inbox.signs().lives(node)
    }

    /// Term, as this node knows it: every election begins a new one.
    pub fn term(&self) -> u64 {
        let metrics = self.raft.server_metrics();
        let metrics = metrics.borrow_watched();
        metrics.vote.leader_id().term
    }

    /// Waits until the leader is not, or may not be, the one `before`. A group that has stopped hears of no other.
    pub async fn leader_changed(&self, before: Option<NodeId>) {
        let stir = self.inbox.stir();
        loop {
            let (changed, count) = (self.life.changed.notified(), stir.count());
            if self.leader() != before {
                return;
            }
            // Both only watch. One that resigns does not change what openraft says.
            tokio::select! {
                () = changed => {}
                () = stir.stirred(count) => {}
            }
        }
    }

    /// Whether exactly these nodes are members, all of them voters, and nothing of a change is left.
    pub fn is_of(&self, voters: &[NodeId]) -> bool {
        let metrics = self.raft.server_metrics();
        let metrics = metrics.borrow_watched();
        let membership = metrics.membership_config.membership();
        let [only] = membership.get_joint_config().as_slice() else {
            return false;
        };
        let all_vote = only.len() == membership.nodes().count();
        all_vote && only.len() == voters.len() && voters.iter().all(|node| only.contains(node))
    }

    /// Hands leadership to the voter that has most of the log, if this node leads and there is one, and waits until it
    /// leads, at most for `patience`.
    pub async fn hand_over(&self, patience: Duration) {
        if !self.confirm_lead().await {
            return;
        }
        let voters = self.members().voters;
        if let Some(next) = self.successor(&voters).await {
            self.transfer(next, patience).await;
        }
    }

    /// Hands leadership to a sound voter that has the log and answers, if this node leads. Returns whether that one leads now.
    pub async fn transfer_to(&self, next: NodeId, patience: Duration) -> bool {
        if !self.confirm_lead().await {
            return false;
        }
        if next == *self.raft.node_id() {
            return true;
        }
        if let Some(reason) = self.why_unfit(next).await {
            tracing::info!(raft_group = %self.id(), node = %next, reason, "a replica cannot take the lead now");
            return false;
        }
        self.transfer(next, patience).await;
        self.leader() == Some(next)
    }

    async fn why_unfit(&self, next: NodeId) -> Option<&'static str> {
        if !self.members().voters.contains(&next) {
            Some("it does not vote")
        } else if !self.is_heard(next) {
            Some("its node is silent")
        } else if !can_lead(&self.peers, &self.seat, next).await {
            Some("it does not answer that it is sound")
        } else if !self.keep_pace(&BTreeSet::from([next])).await {
            Some("it lacks a part of the log")
        } else {
            None
        }
    }

    /// Tells whenever the leader or the members may have changed. The first time may be for nothing.
    pub fn changes(&self) -> impl Stream<Item = ()> + Send + use<> {
        let metrics = self.raft.server_metrics();
        stream::unfold(metrics, |mut metrics| async move {
            metrics.changed().await.ok()?;
            Some(((), metrics))
        })
    }

    /// From here on this node does not lead any more, whoever waits for it: openraft takes nothing from a leader that has
    /// begun to hand over, until there is another. If `next` does not take it, somebody else does, see `elections.rs`.
    async fn transfer(&self, next: NodeId, patience: Duration) {
        let me = self.raft.node_id();
        let vote = self.raft.server_metrics().borrow_watched().vote;
        // Before the next leader can hear of it: that one does not wait for the lease of this one.
        self.seat.resign(vote);
        if let Err(error) = self.raft.trigger().transfer_leader(next).await {
            tracing::debug!(raft_group = %self.id(), %error, "cannot transfer the leadership");
            return;
        }
        let wait = self.raft.wait(Some(patience));
        let led = wait.metrics(
            |metrics| metrics.current_leader.is_some_and(|leader| leader != *me),
            "another node leads",
        );
        if let Err(error) = led.await {
            tracing::debug!(raft_group = %self.id(), %error, "leadership was not transferred in time");
        }
    }

    /// The living one of `voters` that has most of the log, but for this node, if this node leads. Those that say soon that
    /// they are sound come first, or two damaged replicas would hand over to each other.
    async fn successor(&self, voters: &BTreeSet<NodeId>) -> Option<NodeId> {
        let others = voters
            .iter()
            .filter(|node| **node != self.seat.node() && self.is_heard(**node));
        let asked = others.map(|node| async move {
            let answer = timeout(SOUND_PATIENCE, can_lead(&self.peers, &self.seat, *node)).await;
            (answer == Ok(true)).then_some(*node)
        });
        let sound = join_all(asked).await.into_iter().flatten().collect();
        let best = |nodes| elections::successor(&self.seat, self.inbox.signs(), nodes);
        let leads = self.confirm_lead().await;
        leads.then(|| best(&sound).or_else(|| best(voters)))?
    }

    /// The members that were heard of lately: this node too.
    pub fn present(&self) -> BTreeSet<NodeId> {
        self.heard_within(SILENCE_MAX)
    }

    fn heard_within(&self, time: Duration) -> BTreeSet<NodeId> {
        let metrics = self.raft.server_metrics();
        let metrics = metrics.borrow_watched();
        let members = metrics.membership_config.membership();
        let is_present = |node: &NodeId| {
            *node == metrics.id || self.inbox.signs().silent_since(*node).elapsed() < time
        };
        let nodes = members.nodes().map(|(node, _)| *node);
        nodes.filter(is_present).collect()
    }

    /// Makes one step towards these members, if this node leads: adds what is missing as learners, makes those voters
    /// who have the log, and then leaves out who is too many. A leader that is itself too many hands leadership over
    /// before. Returns whether the group has them; else it is to be called again, once the learners have caught up, by
    /// whoever leads then.
    ///
    /// # Errors
    /// Says why the step failed, such as for lack of a quorum; another one may follow.
    pub async fn approach(&self, wanted: &Members) -> io::Result<bool> {
        let now = self.members();
        let all: BTreeSet<NodeId> = now.voters.union(&now.learners).copied().collect();
        let member = |node: &NodeId| {
            let address = wanted.addresses.get(node).cloned().unwrap_or_default();
            (*node, Member { address })
        };
        let moved = wanted.addresses.iter().filter(|(node, address)| {
            all.contains(node) && now.addresses.get(node) != Some(address)
        });
        let moved: BTreeMap<NodeId, Member> = moved.map(|(node, _)| member(node)).collect();
        if !moved.is_empty() {
            self.change_members(ChangeMembers::SetNodes(moved)).await?;
            return Ok(false);
        }
        let missing = wanted.voters.union(&wanted.learners);
        let missing = missing.filter(|node| !all.contains(node));
        let missing: BTreeMap<NodeId, Member> = missing.map(member).collect();
        if !missing.is_empty() {
            self.change_members(ChangeMembers::AddNodes(missing))
                .await?;
            return Ok(false);
        }
        // A change whose leader was lost half-way is brought to its end too.
        if now.voters != wanted.voters || self.is_joint() {
            if !self.is_joint() && !self.most_are_heard(&wanted.voters) {
                // Without them the change could never be committed, nor taken back.
                return Ok(false);
            }
            let new: BTreeSet<NodeId> = wanted.voters.difference(&now.voters).copied().collect();
            if new.is_subset(&self.present()) && self.keep_pace(&new).await {
                self.replace_voters(&now, wanted).await?;
            }
            return Ok(false);
        }
        let surplus: BTreeSet<NodeId> =
            now.learners.difference(&wanted.learners).copied().collect();
        if !surplus.is_empty() {
            self.change_members(ChangeMembers::RemoveNodes(surplus))
                .await?;
            return Ok(false);
        }
        Ok(true)
    }

    fn most_are_heard(&self, nodes: &BTreeSet<NodeId>) -> bool {
        let heard = self.heard_within(DEAD_AFTER);
        nodes.intersection(&heard).count() * 2 > nodes.len()
    }

    fn is_joint(&self) -> bool {
        let metrics = self.raft.server_metrics();
        let metrics = metrics.borrow_watched();
        metrics
            .membership_config
            .membership()
            .get_joint_config()
            .len()
            > 1
    }

    /// Makes those voters who are wanted, all of whom have the log. If this node is not among them, one that stays leads
    /// first: who leaves cannot say what is committed of its own leaving. If nobody stays, the wanted ones vote beside
    /// this node until one of them leads.
    async fn replace_voters(&self, now: &Members, wanted: &Members) -> io::Result<()> {
        let me = *self.raft.node_id();
        let mut voters = wanted.voters.clone();
        if !voters.contains(&me) {
            let fresh = self.heard_within(DEAD_AFTER);
            let stay = now.voters.intersection(&voters);
            let stay: BTreeSet<NodeId> =
                stay.filter(|node| fresh.contains(node)).copied().collect();
            if let Some(next) = self.successor(&stay).await {
                self.transfer(next, HAND_OVER_PATIENCE).await;
                return Ok(());
            }
            voters.insert(me);
            if now.voters == voters && !self.is_joint() {
                return Ok(());
            }
        }
        let change = ChangeMembers::ReplaceAllVoters(voters);
        self.change_members(change).await.map(|_| ())
    }

    /// Changes the members; the entry that did.
    pub(crate) async fn change_members(
        &self,
        change: ChangeMembers<NodeId, Member>,
    ) -> io::Result<LogIndex> {
        if !self.confirm_lead().await {
            return Err(io::Error::other("leadership was lost"));
        }
        // Voters that are left out stay as learners until the next step removes them: they hear that they vote no more.
        let changed = self.raft.change_membership(change, true);
        let changed = timeout(CHANGE_TIMEOUT, changed).await?;
        let changed = changed.map_err(io::Error::other)?;
        Ok(LogIndex(changed.log_id.index))
    }

    /// Last entry of the log, and for each other member the last one that it is known to have, if this node leads.
    pub fn replication(&self) -> Option<(LogIndex, BTreeMap<NodeId, Option<LogIndex>>)> {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let replication = metrics.replication.as_ref()?;
        let others = replication.iter().filter(|(node, _)| **node != metrics.id);
        let matched = others.map(|(node, matched)| {
            let matched = matched.as_ref().map(|id| LogIndex(id.index));
            (*node, matched)
        });
        Some((LogIndex(metrics.last_log_index?), matched.collect()))
    }
}

fn members(membership: &Membership) -> Members {
    Members {
        voters: membership.voter_ids().collect(),
        learners: membership.non_write_voter_ids().collect(),
        addresses: addresses(membership),
    }
}

fn addresses(membership: &Membership) -> BTreeMap<NodeId, String> {
    let known = membership
        .nodes()
        .filter(|(_, member)| !member.address.is_empty());
    known
        .map(|(node, member)| (*node, member.address.clone()))
        .collect()
}
