//! Whether this node leads a group, and may speak for it.

use std::time::Duration;

use futures::FutureExt as _;
use openraft::{Instant as _, ServerState, alias::InstantOf, async_runtime::WatchReceiver};
use tokio::time::{Instant, sleep, timeout};

use super::elections::is_voter;
use crate::{
    Group, TypeConfig,
    timing::{CONFIRM_MAX, CONFIRM_TIMEOUT, ELECTION_MAX, LEASE, WRITE_LEASE, WRITE_MARGIN},
};

type RaftInstant = InstantOf<TypeConfig>;

/// Pause between two looks at whether this node still leads.
const LOOK_AGAIN: Duration = Duration::from_millis(200);

impl Group {
    /// Whether this node leads the group and may speak for it: it has applied all that was committed before it led, and
    /// has heard of a quorum so lately that nobody else can lead.
    pub fn leads(&self) -> bool {
        self.holds_office() && self.is_undisputed()
    }

    /// Whether this node leads the group as far as it knows, and gets signs of life of a quorum: [`Group::confirm_lead`]
    /// tells whether nobody else does.
    pub fn may_lead(&self) -> bool {
        self.holds_office() && self.has_quorum()
    }

    /// As [`Group::leads`]; if it has not heard of a quorum of the group lately, it asks, which takes a round trip.
    pub async fn confirm_lead(&self) -> bool {
        self.seat.touch();
        if self.leads() {
            return true;
        }
        self.may_lead() && self.ask_quorum().boxed().await
    }

    async fn ask_quorum(&self) -> bool {
        let (mut data, asked) = (self.raft.data_metrics(), RaftInstant::now());
        // A response that is too late for a lease still shows that nobody else led when this was called (Raft's ReadIndex).
        let is_confirmed = || {
            let heard = self.raft.data_metrics().borrow_watched().last_quorum_acked;
            self.leads() || (heard.is_some_and(|at| *at > asked) && self.holds_office())
        };
        loop {
            self.seat.tell_members().await;
            let confirmed = async { while !is_confirmed() && data.changed().await.is_ok() {} };
            // Safe to cancel: it only watches.
            let has_ended = timeout(CONFIRM_TIMEOUT, confirmed).await.is_ok();
            if has_ended || !self.may_lead() || asked.elapsed() >= CONFIRM_MAX {
                return is_confirmed();
            }
        }
    }

    /// Whether openraft takes a write at once.
    pub(crate) fn may_write(&self) -> bool {
        self.holds_office() && self.is_undisputed_for(WRITE_LEASE - WRITE_MARGIN)
    }

    fn holds_office(&self) -> bool {
        let server = self.raft.server_metrics();
        let server = server.borrow_watched();
        if server.state != ServerState::Leader
            || self.seat.has_resigned(&server.vote)
            || self.has_ended()
        {
            return false;
        }
        // It hands over, and a sole voter would not wait for its lease.
        if !is_voter(server.membership_config.membership(), server.id) {
            return false;
        }
        let term = server.vote.leader_id().term;
        let data = self.raft.data_metrics();
        let applied = data.borrow_watched().last_applied;
        applied.is_some_and(|id| id.leader_id.term == term)
    }

    fn is_undisputed(&self) -> bool {
        self.is_undisputed_for(LEASE)
    }

    fn is_undisputed_for(&self, lease: Duration) -> bool {
        let server = self.raft.server_metrics();
        let server = server.borrow_watched();
        let sets = server.membership_config.membership().get_joint_config();
        if sets
            .iter()
            .all(|it| it.len() == 1 && it.contains(&server.id))
            && !sets.is_empty()
        {
            return true;
        }
        let data = self.raft.data_metrics();
        let heard = data.borrow_watched().last_quorum_acked;
        heard.is_some_and(|at| at.elapsed() < lease && self.inbox.signs().was_awake_since(*at))
    }

    /// Whether this node leads the group, and is its only member.
    fn leads_alone(&self) -> bool {
        let server = self.raft.server_metrics();
        let server = server.borrow_watched();
        let members = server.membership_config.membership().nodes();
        members.map(|(node, _)| *node).eq([server.id])
            && server.state == ServerState::Leader
            && !self.has_ended()
    }

    /// Waits until this node has not led the group for so long that another has been elected, or that there is no
    /// quorum: who waits for a command then had better ask elsewhere.
    pub async fn left_alone(&self) {
        // Nobody can depose the only member, and a timer would cost each of its entries a system call.
        let mut server = self.raft.server_metrics();
        while self.leads_alone() && server.changed().await.is_ok() {}
        let mut led = Instant::now();
        while led.elapsed() < ELECTION_MAX {
            sleep(LOOK_AGAIN).await;
            if self.confirm_lead().await {
                led = Instant::now();
            }
        }
    }
}
