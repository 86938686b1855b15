//! Hands a member's message to the Raft instance of its group.

use kelda_proto::internal::v1::{raft_request as request, raft_response as response};
use kelda_types::{NodeId, Offset};
use openraft::{
    async_runtime::WatchReceiver,
    raft::{AppendEntriesRequest, VoteRequest},
};

use super::{Inbox, NO_ROOM, Refusal};
use crate::{
    Groups, TypeConfig, encode,
    leadership::progress::Contact,
    observer::Traces,
    quiet::seat::Seat,
    wire::{self, Known},
};

impl Inbox {
    pub(super) async fn carry_out(
        &self,
        groups: &Groups,
        from: NodeId,
        seat: &Seat,
        message: request::Message,
        traces: Traces,
    ) -> Result<response::Message, Refusal> {
        let raft = &seat.raft;
        let known = Known::of(&raft.server_metrics().borrow_watched().vote);
        let failed = |error: &dyn std::fmt::Display| Refusal::Group(error.to_string());
        match message {
            request::Message::Vote(vote) => {
                let is_transfer = vote.leadership_transfer;
                let vote = wire::from_vote_request(vote, known)?;
                self.vote(from, seat, vote, is_transfer).await
            }
            request::Message::PreVote(vote) => {
                let vote = wire::from_vote_request(vote, known)?;
                speaks_for_itself(from, vote.vote.leader_id().node_id)?;
                self.may_elect(from, seat).await?;
                if seat.campaign.awaits_votes(raft).await {
                    return Err(Refusal::Campaigns);
                }
                let answer = raft.pre_vote(vote).await.map_err(|error| failed(&error))?;
                Ok(wire::vote_response(&answer))
            }
            request::Message::Append(append) => {
                let log_start = Offset(append.log_start_offset);
                let local_start = Offset(append.local_start_offset);
                let mut append = wire::from_append_request(append, known)?;
                traces.give_to(&mut append.entries);
                speaks_for_itself(from, append.vote.leader_id().node_id)?;
                self.losses.check_append(groups, seat, &append).await?;
                if !groups.takes_entries(seat, &append) {
                    return follow_without_room(seat, append, log_start, local_start).await;
                }
                let answer = follow(seat, append).await?;
                Ok(wire::append_response(&answer))
            }
            request::Message::Snapshot(_) if !groups.takes_snapshot(seat) => Ok(NO_ROOM),
            request::Message::Snapshot(snapshot) => {
                let (vote, snapshot) = wire::from_snapshot_request(snapshot, known)?;
                speaks_for_itself(from, vote.leader_id().node_id)?;
                self.losses
                    .check(groups, seat, &vote, snapshot.meta.last_log_id)
                    .await?;
                let answer = raft.install_full_snapshot(vote, snapshot).await;
                let answer = answer.map_err(|error| failed(&error))?;
                Ok(response::Message::Snapshot(encode::stored_vote(
                    &answer.vote,
                )))
            }
            request::Message::Transfer(transfer) => {
                let transfer = wire::from_transfer_request(transfer, known)?;
                speaks_for_itself(from, transfer.from_leader().leader_id().node_id)?;
                seat.resign(*transfer.from_leader());
                let answer = raft.handle_transfer_leader(transfer).await;
                let refusal = match answer.map_err(|error| failed(&error))? {
                    Ok(()) => String::new(),
                    Err(refusal) => refusal.to_string(),
                };
                Ok(response::Message::Transfer(response::TransferResponse {
                    refusal,
                }))
            }
            request::Message::Lead(_) => Ok(leads(seat).await),
            request::Message::Pulse(_) => Ok(response::Message::Pulse(response::Pulse {})),
        }
    }

    async fn vote(
        &self,
        from: NodeId,
        seat: &Seat,
        mut vote: VoteRequest<TypeConfig>,
        is_transfer: bool,
    ) -> Result<response::Message, Refusal> {
        speaks_for_itself(from, vote.vote.leader_id().node_id)?;
        let _promising = seat.promise().await;
        if is_transfer {
            // The message does not name the leader, since earlier releases know no such field.
            let own = seat.raft.server_metrics().borrow_watched().vote;
            vote.leadership_transfer_from = Some(own);
        } else {
            self.may_elect(from, seat).await?;
        }
        let answer = seat.raft.vote(vote).await;
        let answer = answer.map_err(|error| Refusal::Group(error.to_string()))?;
        if answer.vote_granted {
            seat.note_vote();
        }
        Ok(wire::vote_response(&answer))
    }
}

/// Takes entries or a heartbeat of a leader.
async fn follow(
    seat: &Seat,
    append: AppendEntriesRequest<TypeConfig>,
) -> Result<wire::Appended, Refusal> {
    {
        // Before the leader can hear of it.
        let _promising = seat.promise().await;
        let own = seat.raft.server_metrics().borrow_watched().vote;
        let is_deposed = append.vote.leader_id().term < own.leader_id().term;
        if !is_deposed && !seat.has_resigned(&append.vote) {
            seat.follow(Contact::of(&append));
        }
    }
    let answer = seat.raft.append_entries(append).await;
    answer.map_err(|error| Refusal::Group(error.to_string()))
}

/// Takes all of an append but its entries: the leader, what is committed, and where the log starts.
async fn follow_without_room(
    seat: &Seat,
    mut append: AppendEntriesRequest<TypeConfig>,
    log_start: Offset,
    local_start: Offset,
) -> Result<response::Message, Refusal> {
    append.entries.clear();
    let answer = follow(seat, append).await?;
    // By a conflict, the leader learns that it must send a snapshot.
    if answer.is_err() {
        return Ok(wire::append_response(&answer));
    }
    if let Some(partition) = &seat.partition {
        partition.hide_before(log_start);
        partition.note_leader_local_start(local_start);
    }
    Ok(NO_ROOM)
}

/// Says whether this node leads. If it does, all members hear of it, not only the one that asks.
async fn leads(seat: &Seat) -> response::Message {
    let leads = seat.is_leader();
    if leads {
        seat.tell_members().await;
    }
    let damaged = seat.is_damaged();
    response::Message::Lead(response::LeadResponse { leads, damaged })
}

fn speaks_for_itself(from: NodeId, claimed: NodeId) -> Result<(), Refusal> {
    if from == claimed {
        Ok(())
    } else {
        Err(Refusal::Impostor { from, claimed })
    }
}
