//! openraft's messages as nodes send them, and back. Decoding is total: another node's bytes never panic.
//!
//! A message may raise a group's term, and a term never falls again: one that is absurd would end the group for good, since
//! none is left for the next election. So every term that comes from another node is held against the one that is known
//! here, see [`Known`].

use bytes::Bytes;
use kelda_proto::{
    batch::crc32c,
    internal::v1::{
        self as wire, ReplicatedEntry, raft_request as request, raft_response as response,
        raft_response::append_response::Result as AppendResult, replicated_entry as entry,
    },
};
use kelda_storage::{Entry, EntryKind, Part};
use kelda_types::{AHEAD_MAX, NodeId};
use openraft::{
    alias::SnapshotOf,
    raft::{AppendEntriesRequest, AppendError, TransferLeaderRequest, VoteRequest, VoteResponse},
};

use super::{
    LogId, RaftEntry, TypeConfig, Vote,
    encode::{
        self, Invalid, decode_entry, encode_entry, from_stored_log_id, from_stored_snapshot,
        from_stored_vote, stored_log_id, stored_vote,
    },
};

/// A message that makes no sense.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("message between nodes has no valid {0}: run the same version on all nodes")]
pub(super) struct Malformed(pub(super) &'static str);

impl From<Invalid> for Malformed {
    fn from(invalid: Invalid) -> Self {
        Self(invalid.what())
    }
}

/// The term that a group has on this node; 0: it has none yet, and takes the one that it finds.
#[derive(Clone, Copy, Debug)]
pub(super) struct Known(pub(super) u64);

impl Known {
    pub(super) fn of(vote: &Vote) -> Self {
        Self(vote.leader_id().term)
    }

    pub(super) fn vote(self, vote: Option<wire::Vote>) -> Result<Vote, Malformed> {
        let vote = from_stored_vote(vote.ok_or(Malformed("vote"))?)?;
        self.check(vote.leader_id().term)?;
        Ok(vote)
    }

    fn log_id(self, id: Option<wire::LogId>) -> Result<Option<LogId>, Malformed> {
        let id = from_stored_log_id(id)?;
        self.check(id.map_or(0, |id| id.leader_id.term))?;
        Ok(id)
    }

    fn check(self, term: u64) -> Result<(), Malformed> {
        let Self(known) = self;
        if known == 0 || term <= known.saturating_add(AHEAD_MAX) {
            return Ok(());
        }
        Err(Malformed("term (too far ahead of ours)"))
    }
}

fn log_id(id: Option<&LogId>) -> Option<wire::LogId> {
    id.map(stored_log_id)
}

pub(super) fn vote_request(asked: &VoteRequest<TypeConfig>) -> request::VoteRequest {
    request::VoteRequest {
        vote: Some(stored_vote(&asked.vote)),
        last: log_id(asked.last_log_id.as_ref()),
        leadership_transfer: asked.leadership_transfer_from.is_some(),
    }
}

pub(super) fn from_vote_request(
    asked: request::VoteRequest,
    known: Known,
) -> Result<VoteRequest<TypeConfig>, Malformed> {
    let (vote, last) = (known.vote(asked.vote)?, known.log_id(asked.last)?);
    Ok(VoteRequest::new(vote, last))
}

pub(super) fn vote_response(answer: &VoteResponse<TypeConfig>) -> response::Message {
    response::Message::Vote(response::VoteResponse {
        vote: Some(stored_vote(&answer.vote)),
        granted: answer.vote_granted,
        last: log_id(answer.last_log_id.as_ref()),
    })
}

pub(super) fn from_vote_response(
    answer: &response::Message,
    known: Known,
) -> Result<VoteResponse<TypeConfig>, Malformed> {
    let response::Message::Vote(answer) = answer else {
        return Err(Malformed("answer to a vote"));
    };
    Ok(VoteResponse::new(
        known.vote(answer.vote)?,
        known.log_id(answer.last)?,
        answer.granted,
    ))
}

pub(super) fn append_request(append: &AppendEntriesRequest<TypeConfig>) -> request::AppendRequest {
    request::AppendRequest {
        vote: Some(stored_vote(&append.vote)),
        previous: log_id(append.prev_log_id.as_ref()),
        entries: append.entries.iter().map(replicated).collect(),
        commit: log_id(append.leader_commit.as_ref()),
        log_start_offset: 0,
        local_start_offset: 0,
    }
}

pub(super) fn from_append_request(
    append: request::AppendRequest,
    known: Known,
) -> Result<AppendEntriesRequest<TypeConfig>, Malformed> {
    let entries = append.entries.into_iter();
    let entries = entries.map(|entry| from_replicated(entry, known));
    let entries = entries.collect::<Result<Vec<RaftEntry>, _>>()?;
    let request = AppendEntriesRequest::<TypeConfig> {
        vote: known.vote(append.vote)?,
        prev_log_id: known.log_id(append.previous)?,
        entries,
        leader_commit: known.log_id(append.commit)?,
    };
    // openraft takes for granted that entries follow each other.
    let first = request.prev_log_id.map_or(0, |id| id.index + 1);
    let mut numbered = (first..).zip(&request.entries);
    if numbered.any(|(index, entry)| entry.log_id.index != index) {
        return Err(Malformed("order of entries"));
    }
    Ok(request)
}

pub(super) fn from_snapshot_request(
    asked: request::SnapshotRequest,
    known: Known,
) -> Result<(Vote, SnapshotOf<TypeConfig, Bytes>), Malformed> {
    let snapshot = asked.snapshot.ok_or(Malformed("snapshot"))?;
    let (meta, snapshot) = from_stored_snapshot(snapshot)?;
    for id in [&meta.last_log_id, meta.last_membership.log_id()] {
        known.check(id.map_or(0, |id| id.leader_id.term))?;
    }
    let snapshot = SnapshotOf::<TypeConfig, Bytes> { meta, snapshot };
    Ok((known.vote(asked.vote)?, snapshot))
}

pub(super) fn replicated(from: &RaftEntry) -> ReplicatedEntry {
    let Entry {
        kind,
        header,
        parts,
        ..
    } = encode_entry(from);
    let kind = match kind {
        EntryKind::Blank => entry::Kind::Blank,
        EntryKind::Membership => entry::Kind::Membership,
        EntryKind::Command => entry::Kind::Command,
    };
    let part = |part: Part| entry::Part {
        bytes: part.bytes,
        crc32c: part.crc32c,
    };
    ReplicatedEntry {
        id: Some(stored_log_id(&from.log_id)),
        kind: kind.into(),
        header,
        parts: parts.into_iter().map(part).collect(),
    }
}

/// The entry gets bytes of its own. A slice would keep the stream's buffer, of megabytes, for as long as the tail keeps the entry,
/// and no budget would count that.
pub(super) fn from_replicated(from: ReplicatedEntry, known: Known) -> Result<RaftEntry, Malformed> {
    let kind = match from.kind() {
        entry::Kind::Unspecified => return Err(Malformed("kind of entry")),
        entry::Kind::Blank => EntryKind::Blank,
        entry::Kind::Membership => EntryKind::Membership,
        entry::Kind::Command => EntryKind::Command,
    };
    let parts = from.parts.into_iter().map(|part| {
        // What was damaged on its way must not be stored: the leader sends it again.
        if crc32c(&part.bytes) != part.crc32c {
            return Err(Malformed("checksum of records"));
        }
        Ok(Part {
            bytes: Bytes::copy_from_slice(&part.bytes),
            crc32c: part.crc32c,
        })
    });
    let id = known.log_id(from.id)?.ok_or(Malformed("entry id"))?;
    let entry = Entry {
        id: encode::entry_id(&id),
        kind,
        header: Bytes::copy_from_slice(&from.header),
        parts: parts.collect::<Result<Vec<_>, _>>()?,
    };
    Ok(decode_entry(entry)?)
}

/// The last entry that the follower has of the append, or its refusal.
pub(super) type Appended = openraft::raft::AppendResult<TypeConfig>;

/// A follower stores an append whole or not at all.
pub(super) fn append_response(answer: &Appended) -> response::Message {
    let (result, vote) = match answer {
        Ok(_) => (AppendResult::Success, None),
        Err(AppendError::Conflict { .. }) => (AppendResult::Conflict, None),
        Err(AppendError::HigherVote(vote)) => (AppendResult::HigherVote, Some(vote)),
    };
    response::Message::Append(response::AppendResponse {
        result: result.into(),
        last: None,
        vote: vote.map(stored_vote),
    })
}

/// Reads the answer to an append of the entries after `previous`, up to `last`.
pub(super) fn from_append_response(
    answer: &response::Message,
    known: Known,
    (previous, last): (Option<LogId>, Option<LogId>),
) -> Result<Appended, Malformed> {
    let response::Message::Append(answer) = answer else {
        return Err(Malformed("answer to an append"));
    };
    Ok(match answer.result() {
        AppendResult::Unspecified => return Err(Malformed("result of an append")),
        AppendResult::Success => Ok(last),
        AppendResult::Partial => Ok(known.log_id(answer.last)?),
        AppendResult::Conflict => Err(AppendError::Conflict {
            // Nothing conflicts with the start of the log.
            log_id: previous.ok_or(Malformed("conflict"))?,
            hint: None,
        }),
        AppendResult::HigherVote => Err(AppendError::HigherVote(known.vote(answer.vote)?)),
    })
}

/// The entry before those of an append, and its last one.
pub(super) fn bounds(append: &AppendEntriesRequest<TypeConfig>) -> (Option<LogId>, Option<LogId>) {
    let last = append.entries.last().map(|entry| entry.log_id);
    (append.prev_log_id, last.or(append.prev_log_id))
}

pub(super) fn transfer_request(
    transfer: &TransferLeaderRequest<TypeConfig>,
) -> request::TransferRequest {
    request::TransferRequest {
        vote: Some(stored_vote(transfer.from_leader())),
        to: transfer.to_node_id().0,
        last: log_id(transfer.last_log_id()),
    }
}

pub(super) fn from_transfer_request(
    transfer: request::TransferRequest,
    known: Known,
) -> Result<TransferLeaderRequest<TypeConfig>, Malformed> {
    Ok(TransferLeaderRequest::new(
        known.vote(transfer.vote)?,
        NodeId(transfer.to),
        known.log_id(transfer.last)?,
    ))
}

#[cfg(test)]
mod size_tests;
#[cfg(test)]
mod tests;
