//! A group's seat on this node: what the node knows of the group's leader beyond what openraft does, and whether the group
//! has anything to do.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use kelda_storage::RaftGroupStore;
use kelda_types::{LogIndex, NodeId, RaftGroupId, lock::Locked as _};
use openraft::{ServerState, async_runtime::WatchReceiver, raft::TransferLeaderRequest};
use tokio::time::Instant;

use super::{signs::Signs, stir::Stir};
use crate::{
    Raft, Vote,
    groups::{leaving, recovery},
    leadership::{campaign::Campaign, progress::Contact},
    machines::PartitionMachine,
    timing::{GRACE, LEASE},
};

/// A group on this node.
pub(crate) struct Seat {
    pub(crate) id: RaftGroupId,
    pub(crate) raft: Raft,
    /// Its machine, if its log holds records.
    pub(crate) partition: Option<Arc<PartitionMachine>>,
    store: RaftGroupStore,
    /// The entry that once left this node out of the group.
    left: Option<LogIndex>,
    /// The forced recoveries that this replica had been through when it was opened.
    pub(crate) recoveries: u32,
    pub(crate) campaign: Campaign,
    /// The leader whose entries or heartbeats were taken last, and when.
    followed: Mutex<Option<Contact>>,
    /// When this node last gave its vote to another.
    voted: Mutex<Option<Instant>>,
    /// Held while this node votes or begins to stand, and while it promises a leader to do neither.
    promising: tokio::sync::Mutex<()>,
    /// The vote of a leader that has handed over, or says that it does not lead. It holds until there is another vote, so
    /// nobody has to take it back.
    resigned: Mutex<Option<Vote>>,
    /// Since when the elections have found it without a live leader.
    leaderless: Mutex<Option<Instant>>,
    /// Whether the leader is to be asked if it still leads.
    in_doubt: AtomicBool,
    /// Whether nothing was asked of it for a while, and nothing is left to do.
    quiet: AtomicBool,
    /// Counts what was done.
    activity: AtomicU64,
    /// What `activity` was at the last look, and how many looks ago it changed.
    seen: AtomicU64,
    quiet_looks: AtomicU64,
    /// Told when the group is not quiet any more, and when it may need a leader.
    stir: Arc<Stir>,
}

impl Seat {
    pub(crate) fn new(
        store: RaftGroupStore,
        raft: Raft,
        left: Option<LogIndex>,
        recoveries: u32,
        partition: Option<Arc<PartitionMachine>>,
        stir: Arc<Stir>,
    ) -> Self {
        Self {
            id: store.id(),
            raft,
            partition,
            store,
            left,
            recoveries,
            campaign: Campaign::default(),
            followed: Mutex::new(None),
            voted: Mutex::new(None),
            promising: tokio::sync::Mutex::default(),
            resigned: Mutex::new(None),
            leaderless: Mutex::new(None),
            // What its log says of a leader is of an earlier life.
            in_doubt: AtomicBool::new(true),
            quiet: AtomicBool::new(false),
            activity: AtomicU64::new(0),
            seen: AtomicU64::new(0),
            quiet_looks: AtomicU64::new(0),
            stir,
        }
    }

    /// The leader, as far as this node knows.
    pub(crate) fn leader(&self) -> Option<NodeId> {
        let metrics = self.raft.server_metrics();
        let metrics = metrics.borrow_watched();
        let leader = metrics.current_leader?;
        (!self.has_resigned(&metrics.vote)).then_some(leader)
    }

    /// The same, unless its node is suspected dead.
    pub(crate) fn live_leader(&self, signs: &Signs) -> Option<NodeId> {
        self.leader()
            .filter(|it| *it == self.node() || signs.lives(*it))
    }

    pub(crate) fn note_leaderless(&self, is_leaderless: bool) {
        let mut since = self.leaderless.locked();
        *since = is_leaderless.then(|| since.unwrap_or_else(Instant::now));
    }

    /// For how long it has had no live leader, although most voters live.
    pub(crate) fn leaderless_for(&self) -> Duration {
        self.leaderless
            .locked()
            .map_or(Duration::ZERO, |since| since.elapsed())
    }

    /// This node.
    pub(crate) fn node(&self) -> NodeId {
        *self.raft.node_id()
    }

    /// Whether damage was found in this replica.
    pub(crate) fn is_damaged(&self) -> bool {
        self.store.damage().is_some()
    }

    /// Whether this node may take part in elections: see `groups/leaving.rs`.
    pub(crate) fn has_come_back(&self) -> bool {
        leaving::has_come_back(&self.raft, self.left)
            && recovery::has_passed(&self.raft, self.recoveries)
    }

    fn followed(&self) -> MutexGuard<'_, Option<Contact>> {
        self.followed.locked()
    }

    fn resigned(&self) -> MutexGuard<'_, Option<Vote>> {
        self.resigned.locked()
    }

    /// A leader's entries or heartbeat are taken: it may count on this node for a lease.
    pub(crate) fn follow(&self, contact: Contact) {
        *self.followed() = Some(contact);
        self.in_doubt.store(false, Ordering::Relaxed);
    }

    pub(crate) fn contact(&self) -> Option<Contact> {
        *self.followed()
    }

    /// Lets this node promise nothing to anybody else until the guard is dropped.
    pub(crate) async fn promise(&self) -> tokio::sync::MutexGuard<'_, ()> {
        self.promising.lock().await
    }

    /// The leader that may count on this node not to elect another.
    pub(crate) fn promised_to(&self) -> Option<NodeId> {
        let contact = self.contact()?;
        (contact.at.elapsed() < LEASE).then_some(contact.leader)
    }

    /// This node has given its vote to another.
    pub(crate) fn note_vote(&self) {
        *self.voted.locked() = Some(Instant::now());
    }

    /// Whether the candidate that this node voted for may be about to lead. To stand now would depose it, and could not win
    /// without its first entry: the group would have no leader for seconds.
    pub(crate) fn has_just_voted(&self) -> bool {
        self.voted.locked().is_some_and(|at| at.elapsed() < GRACE)
    }

    /// Ends the lease that openraft gives every leader. Whether a vote may be given to another is for this room to say: see
    /// `Inbox::may_elect`.
    pub(crate) async fn end_lease(&self) {
        let vote = self.raft.server_metrics().borrow_watched().vote;
        let leader = vote.leader_id().node_id;
        if vote.is_committed() && leader != self.node() {
            // To the node that has it, so that nobody begins an election for it.
            let release = TransferLeaderRequest::new(vote, leader, None);
            // It fails only with the group.
            let _ = self.raft.handle_transfer_leader(release).await;
        }
    }

    /// The leader of this vote leads no more, whether another does already or not.
    pub(crate) fn resign(&self, vote: Vote) {
        if self.raft.server_metrics().borrow_watched().vote != vote {
            return;
        }
        *self.resigned() = Some(vote);
        // What was promised to it, it has given back.
        *self.followed() = None;
        self.stir.stir();
    }

    /// Whether the leader of this vote has given up.
    pub(crate) fn has_resigned(&self, vote: &Vote) -> bool {
        self.resigned().as_ref() == Some(vote)
    }

    /// Something speaks against the leader that this node knows: it is to be asked.
    pub(crate) fn doubt(&self) {
        if !self.in_doubt.swap(true, Ordering::Relaxed) {
            self.stir.stir();
        }
    }

    pub(crate) fn is_in_doubt(&self) -> bool {
        self.in_doubt.load(Ordering::Relaxed)
    }

    /// If this node leads, lets the members hear of it, and hears of them. It fails only with the group, which says so to
    /// whoever asks it next.
    pub(crate) async fn tell_members(&self) {
        let _ = self.raft.trigger().heartbeat().await;
    }

    /// Whether this node leads, as far as it knows, and has not handed over.
    pub(crate) fn is_leader(&self) -> bool {
        let metrics = self.raft.server_metrics();
        let metrics = metrics.borrow_watched();
        metrics.state == ServerState::Leader && !self.has_resigned(&metrics.vote)
    }

    /// Whether it has had nothing to do for a while.
    pub(crate) fn is_quiet(&self) -> bool {
        self.quiet.load(Ordering::SeqCst)
    }

    /// Something was asked of the group: it is not quiet.
    pub(crate) fn touch(&self) {
        self.activity.fetch_add(1, Ordering::SeqCst);
        if self.quiet.swap(false, Ordering::SeqCst) {
            self.stir.stir();
        }
    }

    /// Takes a look; for how many of them nothing was asked.
    pub(crate) fn quiet_looks(&self) -> u64 {
        let now = self.activity.load(Ordering::SeqCst);
        if self.seen.swap(now, Ordering::Relaxed) != now {
            self.quiet_looks.store(0, Ordering::Relaxed);
            return 0;
        }
        self.quiet_looks.fetch_add(1, Ordering::Relaxed) + 1
    }

    /// It is quiet, unless something was asked since the last look.
    pub(crate) fn fall_quiet(&self) {
        self.quiet.store(true, Ordering::SeqCst);
        // Whoever asks counts first, and so either is seen here or sees what was set here.
        if self.activity.load(Ordering::SeqCst) != self.seen.load(Ordering::Relaxed) {
            self.touch();
        }
    }
}
