//! Knows whether this node's last campaign is still under way. A new one would void it, so nodes that are slow to save or answer
//! a vote would never finish any.

use std::sync::{Arc, Mutex};

use kelda_types::lock::Locked as _;
use openraft::ServerState;
use tokio::time::Instant;

use crate::{Raft, Vote, timing::SLOW_MAX};

/// The campaigns of one replica. Clones share them.
#[derive(Clone, Default)]
pub(crate) struct Campaign(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    pre_votes: Round,
    votes: Round,
    /// The last vote that needs no further request: it was sent, or it is older than the campaign.
    sent: Option<Vote>,
    began: Option<Instant>,
}

/// The requests to live voters.
#[derive(Default)]
struct Round {
    pending: usize,
    /// Then it may depend on a voter whose disk hangs, while another candidate would not.
    is_refused: bool,
}

/// Counts a request until it is dropped. By then it must have been granted, or it counts as refused.
pub(crate) struct Request {
    campaign: Campaign,
    round: fn(&mut State) -> &mut Round,
    pub(crate) is_granted: bool,
}

impl Campaign {
    /// A campaign begins while the replica has this vote.
    pub(super) fn begin(&self, vote: Vote) {
        let mut state = self.0.locked();
        (state.sent, state.began) = (Some(vote), Some(Instant::now()));
        state.pre_votes.is_refused = false;
    }

    pub(crate) fn pre_vote(&self) -> Request {
        self.request(|it| &mut it.pre_votes)
    }

    pub(crate) fn vote(&self, vote: Vote) -> Request {
        {
            let mut state = self.0.locked();
            if state.sent.replace(vote) != Some(vote) {
                state.votes.is_refused = false;
            }
        }
        self.request(|it| &mut it.votes)
    }

    fn request(&self, round: fn(&mut State) -> &mut Round) -> Request {
        round(&mut self.0.locked()).pending += 1;
        Request {
            campaign: self.clone(),
            round,
            is_granted: false,
        }
    }

    pub(super) fn awaits_pre_votes(&self) -> bool {
        self.0.locked().pre_votes.is_open()
    }

    /// Whether the replica is a candidate that saves its own vote, or waits for the others. It asks the group, and so takes as
    /// long as the group is behind.
    pub(crate) async fn awaits_votes(&self, raft: &Raft) -> bool {
        let now = raft.with_raft_state(|it| (it.server_state, *it.vote_ref()));
        let Ok((ServerState::Candidate, vote)) = now.await else {
            return false;
        };
        let state = self.0.locked();
        let is_recent = state.began.is_some_and(|it| it.elapsed() < SLOW_MAX);
        state.votes.is_open() || (is_recent && state.sent != Some(vote))
    }
}

impl Round {
    fn is_open(&self) -> bool {
        self.pending > 0 && !self.is_refused
    }
}

impl Request {
    /// Nobody waits for it, and it decides nothing.
    pub(crate) fn ignore(mut self) {
        self.is_granted = true;
    }
}

impl Drop for Request {
    fn drop(&mut self) {
        let mut state = self.campaign.0.locked();
        let round = (self.round)(&mut state);
        round.pending -= 1;
        round.is_refused |= !self.is_granted;
    }
}
