//! Elections. A node holds them for all its groups, whose own timers are off: so a node that is late holds fewer, and not
//! one for each group.
//!
//! No group gets another leader while the one it has is heard of, unless that one has handed over or says itself that it
//! does not lead. The survivors of a leader take turns, in an order that differs from group to group, so that they neither
//! split the vote nor all end up at one node. A survivor that lacks entries is refused its pre-vote, which changes nothing,
//! and the next one has its turn: the longest log wins.
//!
//! A node that is far from the others hands over the groups that it leads, if anybody uses them.
//!
//! A voter that is being removed may be the only one with the entry that removes it, and then no other voter can get its
//! vote. So it campaigns if nobody else leads, passes that entry on, and hands over (Ongaro's dissertation, 4.2.2).

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use kelda_types::{CATALOG_GROUP, NodeId, RaftGroupId};
use openraft::{ServerState, async_runtime::WatchReceiver};
use tokio::{
    task::{JoinError, JoinSet},
    time::{Instant, sleep_until, timeout},
};

use super::asking;
use crate::{
    Groups, Membership,
    home::Home,
    quiet::{seat::Seat, signs::Signs},
    timing::{ATTEMPT, ELECTION_LOOK, GRACE, PAUSE_MAX, TURN, UNREST, VOTE_TIMEOUT},
};

/// Groups that a node looks after at a time.
pub(crate) const AT_ONCE: usize = 32;
/// The pause after a look is at least this many times as long as the look.
const LOOK_SHARE: u32 = 10;

/// What a group needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    /// A leader: this node may be it.
    Elect,
    /// To hear of its leader.
    Ask,
    /// More voters: most are dead. It is looked at again, and holds up no group that can have a leader.
    Wait,
    /// Another leader than this node, which is far from the others, is no voter, or has handed over to one that did not take it.
    HandOver,
}

/// A group that is looked after.
struct Case {
    step: Step,
    /// When it is to be done.
    due: Instant,
    tries: u32,
}

struct Office {
    home: Home,
    cases: BTreeMap<RaftGroupId, Case>,
    /// Due cases that wait for room, the most overdue last. It saves a scan of all cases after each election.
    waiting: Vec<(Instant, RaftGroupId)>,
    under_way: BTreeSet<RaftGroupId>,
    work: JoinSet<RaftGroupId>,
}

impl Groups {
    /// Gives groups a leader that have none, as long as this is polled.
    pub async fn hold_elections(self) {
        let stir = Arc::clone(self.home.inbox.stir());
        let mut office = Office {
            home: self.home,
            cases: BTreeMap::new(),
            waiting: Vec::new(),
            under_way: BTreeSet::new(),
            work: JoinSet::new(),
        };
        let mut count = stir.count();
        let mut news = Instant::now();
        loop {
            if stir.count() != count {
                count = stir.count();
                news = Instant::now();
            }
            let begun = Instant::now();
            let next = office.look();
            // It takes longer the more groups there are, and must leave them their time.
            let soonest = Instant::now() + ELECTION_LOOK.max(begun.elapsed() * LOOK_SHARE);
            let is_restless = news.elapsed() < UNREST;
            let next = match is_restless {
                true => Some(soonest),
                false => next.map(|due| due.max(soonest)),
            };
            let looks_again = async {
                // Both only watch. What stirs one group often stirs others too.
                tokio::select! {
                    () = wait_until(next) => {}
                    () = stir.stirred(count), if !is_restless => sleep_until(soonest).await,
                }
            };
            office.work_until(looks_again).await;
        }
    }
}

async fn wait_until(time: Option<Instant>) {
    match time {
        Some(time) => sleep_until(time).await,
        None => std::future::pending().await,
    }
}

impl Office {
    fn note(&mut self, ended: &Result<RaftGroupId, JoinError>) {
        match ended {
            Ok(group) => {
                self.under_way.remove(group);
            }
            // Which group it was is not known; the others are found again.
            Err(_) => self.under_way.clear(),
        }
    }

    /// Goes on with what is due until something else `ends`.
    async fn work_until(&mut self, ends: impl Future<Output = ()>) {
        tokio::pin!(ends);
        loop {
            tokio::select! {
                () = &mut ends => return,
                Some(ended) = self.work.join_next() => {
                    self.note(&ended);
                    while let Some(ended) = self.work.try_join_next() {
                        self.note(&ended);
                    }
                    self.begin_due();
                }
            }
        }
    }

    /// Finds out what groups need, begins what is due, and says when to look again.
    fn look(&mut self) -> Option<Instant> {
        let signs = self.home.inbox.signs().clone();
        let returned = signs.take_returned();
        let now = Instant::now();
        let seats = self.home.inbox.seats();
        let mut cases = std::mem::take(&mut self.cases);
        for seat in &seats {
            if seat
                .leader()
                .is_some_and(|leader| returned.contains(&leader))
            {
                // It may have been started again, and lead no more.
                seat.doubt();
            }
            let (before, needed) = (cases.remove(&seat.id), need(seat, &signs));
            let lacks_majority = matches!(needed, Some((Step::Wait, _)));
            seat.note_leaderless(!lacks_majority && seat.live_leader(&signs).is_none());
            let Some((step, patience)) = needed else {
                continue;
            };
            let case = before.filter(|case| case.step == step).unwrap_or(Case {
                step,
                due: now + patience,
                tries: 0,
            });
            self.cases.insert(seat.id, case);
        }
        self.waiting.clear();
        self.begin_due();
        self.cases.values().map(|case| case.due).min()
    }

    /// Begins what is due, as far as there is room.
    fn begin_due(&mut self) {
        let now = Instant::now();
        let room = AT_ONCE.saturating_sub(self.work.len());
        if self.waiting.len() < room {
            let free = |group: &RaftGroupId| !self.under_way.contains(group);
            let due = self.cases.iter().filter(|(_, case)| case.due <= now);
            let due = due.map(|(group, case)| (case.due, *group));
            self.waiting = due.filter(|(_, group)| free(group)).collect();
            self.waiting.sort_unstable_by(|one, other| other.cmp(one));
        }
        for _ in 0..room {
            let Some((_, group)) = self.waiting.pop() else {
                break;
            };
            let seat = self.home.inbox.seat(group);
            let needs = |seat: &Arc<Seat>| need(seat, self.home.inbox.signs());
            // It may need something else since it was looked at.
            let step = seat.as_ref().and_then(needs).map(|(step, _)| step);
            let case = self.cases.get_mut(&group);
            match (seat, case.filter(|case| Some(case.step) == step)) {
                (Some(seat), Some(case)) => {
                    case.tries += 1;
                    case.due = now + pause(&seat, case.tries);
                    let step = case.step;
                    self.begin(seat, step);
                }
                _ => {
                    self.cases.remove(&group);
                }
            }
        }
    }

    fn begin(&mut self, seat: Arc<Seat>, step: Step) {
        let (home, id) = (self.home.clone(), seat.id);
        self.under_way.insert(id);
        self.work.spawn(async move {
            match step {
                Step::Elect => elect(&seat).await,
                Step::Ask => {
                    if !asking::ask_for_leader(&home, &seat).await && is_being_removed(&seat) {
                        elect(&seat).await;
                    }
                }
                Step::HandOver => hand_over(&seat, home.inbox.signs()).await,
                Step::Wait => {}
            }
            id
        });
    }
}

/// Pause before the next attempt: twice as long each time, and another one for each group and node.
fn pause(seat: &Seat, tries: u32) -> Duration {
    let longest = (TURN * 2 * (1 << tries.min(6))).min(PAUSE_MAX);
    let mixed = (seat.id.0 ^ (seat.node().0 << 32) ^ (u64::from(tries) << 56))
        .wrapping_mul(0x9e37_79b9_7f4a_7c15);
    // Between half and all of it.
    longest / 2 + longest / 512 * u32::from(mixed.to_be_bytes()[0])
}

/// What a group needs, and how long others have to see to it first.
fn need(seat: &Seat, signs: &Signs) -> Option<(Step, Duration)> {
    let metrics = seat.raft.server_metrics();
    let metrics = metrics.borrow_watched();
    let has_resigned = seat.has_resigned(&metrics.vote);
    let me = metrics.id;
    if metrics.state == ServerState::Leader {
        let is_voter = is_voter(metrics.membership_config.membership(), me);
        let voters = || metrics.membership_config.membership().voter_ids();
        let is_near = |node| node != me && signs.lives(node) && !signs.is_far(node);
        let had_better = !seat.is_quiet() && signs.is_far(me) && voters().any(is_near);
        let patience = if has_resigned { GRACE } else { Duration::ZERO };
        return (has_resigned || !is_voter || had_better).then_some((Step::HandOver, patience));
    }
    let leader = metrics.current_leader.filter(|_| !has_resigned);
    if leader.is_some_and(|leader| leader != me && signs.lives(leader)) {
        return seat.is_in_doubt().then_some((Step::Ask, TURN));
    }
    let voters: Vec<NodeId> = metrics.membership_config.membership().voter_ids().collect();
    // The founders hold the first election in their own order.
    let is_new = metrics.vote.leader_id().term == 0;
    if is_new || !voters.contains(&me) || !seat.has_come_back() {
        return Some((Step::Ask, GRACE));
    }
    let lives = |node| node == me || signs.lives(node);
    // Without the catalog nobody is known, and so nobody is heard of.
    if seat.id != CATALOG_GROUP && !has_majority(metrics.membership_config.membership(), lives) {
        return Some((Step::Wait, PAUSE_MAX));
    }
    let turn = TURN * turn(seat.id, me, &voters, signs);
    // Who led before it was started again, or stood for election and was not heard, is the first.
    let candidate = metrics.vote.leader_id().node_id;
    let patience = match candidate {
        // Its votes may still be on their way.
        candidate if candidate == me && metrics.state == ServerState::Candidate => VOTE_TIMEOUT,
        candidate if candidate == me => Duration::ZERO,
        candidate if !signs.lives(candidate) => turn,
        _ if has_resigned => GRACE + turn,
        _ => VOTE_TIMEOUT + GRACE + turn,
    };
    Some((Step::Elect, patience))
}

/// Whether a node votes, in either set while one replaces the other.
pub(crate) fn is_voter(membership: &Membership, node: NodeId) -> bool {
    membership
        .get_joint_config()
        .iter()
        .any(|it| it.contains(&node))
}

/// Whether this node has an entry that takes its vote away, and does not know that to be committed.
fn is_being_removed(seat: &Seat) -> bool {
    let has_come_back = seat.has_come_back();
    let metrics = seat.raft.server_metrics();
    let metrics = metrics.borrow_watched();
    has_come_back
        && is_voter(metrics.committed_membership_config.membership(), metrics.id)
        && !is_voter(metrics.membership_config.membership(), metrics.id)
}

/// Whether most voters count, of both sets while one replaces the other.
pub(crate) fn has_majority(membership: &Membership, counts: impl Fn(NodeId) -> bool) -> bool {
    membership.get_joint_config().iter().all(|voters| {
        let counted = voters.iter().filter(|node| counts(**node)).count();
        counted * 2 > voters.len()
    })
}

/// This node's turn among the living voters.
fn turn(group: RaftGroupId, me: NodeId, voters: &[NodeId], signs: &Signs) -> u32 {
    let living = voters
        .iter()
        .filter(|node| **node == me || signs.lives(**node));
    let living: Vec<NodeId> = living.copied().collect();
    let mine = living.iter().position(|node| *node == me).unwrap_or(0);
    let first = usize::try_from(group.0).unwrap_or_default() % living.len().max(1);
    let turn = (mine + living.len() - first) % living.len().max(1);
    u32::try_from(turn).unwrap_or_default()
}

/// It lasts until the pre-votes are in, so that nodes that are short of CPU time begin fewer elections. The votes are not waited
/// for, since one stalled disk would then hold up the elections of other groups.
async fn elect(seat: &Seat) {
    let campaign = &seat.campaign;
    {
        let _promising = seat.promise().await;
        if seat.promised_to().is_some()
            || seat.has_just_voted()
            || campaign.awaits_votes(&seat.raft).await
        {
            return;
        }
        seat.end_lease().await;
        campaign.begin(seat.raft.server_metrics().borrow_watched().vote);
        // It fails only with the group. A leader whose entries are taken after this ends the candidature.
        let _ = seat.raft.trigger().elect(true).await;
    }
    loop {
        let is_led = led_by_another(seat, None).await;
        if is_led || campaign.awaits_votes(&seat.raft).await || !campaign.awaits_pre_votes() {
            return;
        }
    }
}

/// Hands leadership to the living voter that has most of the log. openraft lets a leader that has handed over once take
/// nothing more, so it goes on until there is another. Who only is far from the others goes on leading until one that is near
/// has all that is committed.
async fn hand_over(seat: &Seat, signs: &Signs) {
    let (vote, mut voters) = {
        let metrics = seat.raft.server_metrics();
        let metrics = metrics.borrow_watched();
        let voters = metrics.membership_config.membership().voter_ids();
        (metrics.vote, voters.collect::<BTreeSet<NodeId>>())
    };
    let must = seat.has_resigned(&vote) || !voters.contains(&seat.node());
    if !must {
        voters.retain(|node| !signs.is_far(*node));
    }
    let next = successor(seat, signs, &voters);
    if let Some(next) = next.filter(|next| must || has_committed(seat, *next)) {
        seat.resign(vote);
        let _ = seat.raft.trigger().transfer_leader(next).await;
        led_by_another(seat, Some(seat.node())).await;
    }
}

fn has_committed(seat: &Seat, node: NodeId) -> bool {
    let metrics = seat.raft.metrics();
    let metrics = metrics.borrow_watched();
    let replication = metrics.replication.as_ref();
    let matched = replication.and_then(|it| it.get(&node)?.as_ref());
    matched >= metrics.last_applied.as_ref()
}

/// The living one of `voters` that has most of the log that this node leads, but for this node.
pub(crate) fn successor(seat: &Seat, signs: &Signs, voters: &BTreeSet<NodeId>) -> Option<NodeId> {
    let metrics = seat.raft.metrics();
    let metrics = metrics.borrow_watched();
    let replication = metrics.replication.iter().flatten();
    let others = replication
        .filter(|(node, _)| **node != metrics.id && voters.contains(node) && signs.lives(**node));
    let best = others.max_by_key(|(_, matched)| matched.as_ref().map(|id| id.index))?;
    best.1.as_ref().map(|_| *best.0)
}

/// Waits a moment for a leader other than `before`. Returns whether there is one.
async fn led_by_another(seat: &Seat, before: Option<NodeId>) -> bool {
    let mut metrics = seat.raft.server_metrics();
    let vote = metrics.borrow_watched().vote;
    let changed = async {
        loop {
            {
                let now = metrics.borrow_watched();
                if now.vote != vote && now.current_leader.is_some_and(|it| Some(it) != before) {
                    return;
                }
            }
            if metrics.changed().await.is_err() {
                // The group has stopped.
                return std::future::pending().await;
            }
        }
    };
    // Safe to cancel: it only watches.
    timeout(ATTEMPT, changed).await.is_ok()
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;
    use kelda_proto::internal::v1::{RaftRequest, raft_request, raft_response::Message};
    use kelda_storage::{Config, Hooks, Storage};
    use openraft::raft::VoteRequest;
    use tokio::time::sleep;

    use super::*;
    use crate::{Vote, peers::Peers, timing::LEASE, wire};

    #[tokio::test]
    async fn a_node_that_has_just_voted_for_another_does_not_stand() {
        let storage = Storage::open(Config::in_memory(), Hooks::default()).expect("opened");
        let groups = Groups::new(storage, Peers::alone());
        let catalog = groups.open_catalog(true).await.expect("opened");
        tokio::time::pause();
        // A node that has just started gives no votes.
        sleep(LEASE).await;
        let vote = VoteRequest::new(Vote::new(1, NodeId(2)), None);
        let request = RaftRequest {
            group: CATALOG_GROUP.0,
            message: Some(raft_request::Message::Vote(wire::vote_request(&vote))),
            ..RaftRequest::default()
        };
        let answer = groups.receive(NodeId(2), request).await.message;
        assert!(
            matches!(&answer, Some(Message::Vote(it)) if it.granted),
            "{answer:?}"
        );
        // An attempt waits for its outcome.
        let stands = || elect(&catalog.group().seat).now_or_never().is_none();
        assert!(!stands());
        sleep(GRACE).await;
        assert!(stands());
    }
}
