//! openraft's types as they are stored, and back. Decoding is total: the disk's content never panics, and no number from
//! outside is so high that openraft could count beyond its end.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use kelda_proto::internal::v1 as stored;
use kelda_storage::{Entry, EntryId, EntryKind};
use kelda_types::{COUNTER_MAX, LogIndex, NodeId};
use openraft::{EntryPayload, vote::leader_id_adv::CommittedLeaderId};
use prost::Message;

use super::{Command, LogId, Member, Membership, RaftEntry, SnapshotMeta, StoredMembership, Vote};

/// Stored bytes that make no sense.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Invalid {
    /// They are damaged.
    #[error("stored {0} of the Raft group cannot be decoded")]
    Damaged(&'static str),
    /// They say something that this version does not know.
    #[error(
        "stored {0} of the Raft group was written by a later version: start this node with the newest kelda of the cluster"
    )]
    Newer(&'static str),
}

impl Invalid {
    pub(super) const fn new(what: &'static str) -> Self {
        Self::Damaged(what)
    }

    pub(super) fn what(&self) -> &'static str {
        match self {
            Self::Damaged(what) | Self::Newer(what) => what,
        }
    }
}

/// Checks numbers from outside.
fn bounded(numbers: &[u64], what: &'static str) -> Result<(), Invalid> {
    let within = numbers.iter().all(|number| *number <= COUNTER_MAX);
    within.then_some(()).ok_or(Invalid::new(what))
}

/// Decodes a message of which nothing may be lost. What this version does not know a later one has written: to go on without
/// it would change what it means, or drop it when it is written back.
pub(super) fn whole<M: Message + Default>(bytes: &Bytes, what: &'static str) -> Result<M, Invalid> {
    let message = M::decode(bytes.clone()).map_err(|_| Invalid::new(what))?;
    // Nodes write each field in one form only, though in any order. So only skipped fields change the length.
    if message.encoded_len() == bytes.len() {
        Ok(message)
    } else {
        Err(Invalid::Newer(what))
    }
}

impl From<Invalid> for std::io::Error {
    fn from(invalid: Invalid) -> Self {
        Self::new(std::io::ErrorKind::InvalidData, invalid)
    }
}

pub(super) fn log_id(id: EntryId) -> Result<LogId, Invalid> {
    bounded(&[id.term, id.leader.0, id.index.0], "entry id")?;
    let leader = CommittedLeaderId {
        term: id.term,
        node_id: id.leader,
    };
    Ok(LogId::new(leader, id.index.0))
}

pub(super) fn entry_id(id: &LogId) -> EntryId {
    EntryId {
        term: id.leader_id.term,
        leader: id.leader_id.node_id,
        index: LogIndex(id.index),
    }
}

pub(super) fn stored_log_id(id: &LogId) -> stored::LogId {
    stored::LogId {
        term: id.leader_id.term,
        node: id.leader_id.node_id.0,
        index: id.index,
    }
}

pub(super) fn from_stored_log_id(id: Option<stored::LogId>) -> Result<Option<LogId>, Invalid> {
    let id = id.map(|id| EntryId {
        term: id.term,
        leader: NodeId(id.node),
        index: LogIndex(id.index),
    });
    id.map(log_id).transpose()
}

pub(super) fn stored_vote(vote: &Vote) -> stored::Vote {
    let leader = vote.leader_id();
    stored::Vote {
        term: leader.term,
        node: leader.node_id.0,
        committed: vote.is_committed(),
    }
}

pub(super) fn from_stored_vote(vote: stored::Vote) -> Result<Vote, Invalid> {
    bounded(&[vote.term, vote.node], "vote")?;
    let node = NodeId(vote.node);
    Ok(if vote.committed {
        Vote::new_committed(vote.term, node)
    } else {
        Vote::new(vote.term, node)
    })
}

/// A vote, and the entry that once left this node out, see `groups/leaving.rs`.
pub(super) fn encode_vote(vote: &Vote, left: Option<LogIndex>) -> Bytes {
    let stored::Vote {
        term,
        node,
        committed,
    } = stored_vote(vote);
    let vote = stored::StoredVote {
        term,
        node,
        committed,
        left_index: left.map_or(0, |left| left.0),
    };
    vote.encode_to_vec().into()
}

pub(super) fn decode_vote(bytes: &Bytes) -> Result<(Vote, Option<LogIndex>), Invalid> {
    let vote: stored::StoredVote = whole(bytes, "vote")?;
    bounded(&[vote.left_index], "vote")?;
    let left = (vote.left_index != 0).then_some(LogIndex(vote.left_index));
    let vote = stored::Vote {
        term: vote.term,
        node: vote.node,
        committed: vote.committed,
    };
    Ok((from_stored_vote(vote)?, left))
}

pub(super) fn stored_membership(
    membership: &Membership,
    log_id: Option<&LogId>,
) -> stored::Membership {
    stored::Membership {
        configs: membership
            .get_joint_config()
            .iter()
            .map(|voters| stored::Voters {
                nodes: voters.iter().map(|node| node.0).collect(),
            })
            .collect(),
        members: membership
            .nodes()
            .map(|(node, member)| stored::Member {
                node: node.0,
                address: member.address.clone(),
            })
            .collect(),
        log_id: log_id.map(stored_log_id),
    }
}

pub(super) fn from_stored_membership(
    membership: stored::Membership,
) -> Result<StoredMembership, Invalid> {
    let log_id = from_stored_log_id(membership.log_id)?;
    let voters = membership.configs.iter().flat_map(|voters| &voters.nodes);
    let members = membership.members.iter().map(|member| &member.node);
    let nodes: Vec<u64> = voters.chain(members).copied().collect();
    bounded(&nodes, "membership")?;
    let configs: Vec<BTreeSet<NodeId>> = membership
        .configs
        .into_iter()
        .map(|voters| voters.nodes.into_iter().map(NodeId).collect())
        .collect();
    let members: BTreeMap<NodeId, Member> = membership
        .members
        .into_iter()
        .map(|member| {
            (
                NodeId(member.node),
                Member {
                    address: member.address,
                },
            )
        })
        .collect();
    if configs.is_empty() && members.is_empty() {
        return Ok(StoredMembership::new(log_id, Membership::default()));
    }
    let membership = Membership::new(configs, members).map_err(|_| Invalid::new("membership"))?;
    Ok(StoredMembership::new(log_id, membership))
}

/// An entry as storage takes it.
pub(super) fn encode_entry(entry: &RaftEntry) -> Entry {
    let (kind, header, parts) = match &entry.payload {
        EntryPayload::Blank => (EntryKind::Blank, Bytes::new(), Vec::new()),
        EntryPayload::Normal(command) => (
            EntryKind::Command,
            command.header.clone(),
            command.parts.clone(),
        ),
        EntryPayload::Membership(membership) => (
            EntryKind::Membership,
            stored_membership(membership, None).encode_to_vec().into(),
            Vec::new(),
        ),
    };
    Entry {
        id: entry_id(&entry.log_id),
        kind,
        header,
        parts,
    }
}

/// An entry as Raft takes it.
pub(super) fn decode_entry(entry: Entry) -> Result<RaftEntry, Invalid> {
    let payload = match entry.kind {
        EntryKind::Blank => EntryPayload::Blank,
        EntryKind::Command => EntryPayload::Normal(Command {
            header: entry.header,
            parts: entry.parts,
            trace: Default::default(),
        }),
        EntryKind::Membership => EntryPayload::Membership(decode_membership(&entry.header)?),
    };
    Ok(RaftEntry {
        log_id: log_id(entry.id)?,
        payload,
    })
}

/// The members that a membership entry's header holds.
pub(super) fn decode_membership(header: &Bytes) -> Result<Membership, Invalid> {
    Ok(from_stored_membership(whole(header, "membership")?)?
        .membership()
        .clone())
}

/// How far a group has applied its log.
#[derive(Clone, Debug, Default)]
pub(super) struct AppliedState {
    pub(super) applied: Option<LogId>,
    pub(super) membership: StoredMembership,
    pub(super) machine: Bytes,
}

pub(super) fn encode_applied(state: &AppliedState) -> Bytes {
    encode_applied_parts(
        state.applied.as_ref(),
        &state.membership,
        state.machine.clone(),
    )
}

pub(super) fn encode_applied_parts(
    applied: Option<&LogId>,
    membership: &StoredMembership,
    machine: Bytes,
) -> Bytes {
    AppliedEncoder::new(membership).encode(applied, machine)
}

/// Encodes the applied states of one membership. Each entry has a state, and few change the members.
pub(super) struct AppliedEncoder {
    /// A state that has nothing else.
    membership: Box<[u8]>,
}

impl AppliedEncoder {
    pub(super) fn new(membership: &StoredMembership) -> Self {
        let stored = stored_membership(membership.membership(), membership.log_id().as_ref());
        let state = stored::AppliedState {
            membership: Some(stored),
            ..Default::default()
        };
        let membership = state.encode_to_vec().into();
        Self { membership }
    }

    pub(super) fn encode(&self, applied: Option<&LogId>, machine: Bytes) -> Bytes {
        let rest = stored::AppliedState {
            applied: applied.map(stored_log_id),
            membership: None,
            machine,
        };
        // Two messages behind each other are one with the fields of both.
        let mut state = Vec::with_capacity(self.membership.len() + rest.encoded_len());
        state.extend_from_slice(&self.membership);
        rest.encode_raw(&mut state);
        state.into()
    }
}

pub(super) fn decode_applied(bytes: &Bytes) -> Result<AppliedState, Invalid> {
    let state: stored::AppliedState = whole(bytes, "applied state")?;
    Ok(AppliedState {
        applied: from_stored_log_id(state.applied)?,
        membership: from_stored_membership(state.membership.unwrap_or_default())?,
        machine: state.machine,
    })
}

pub(super) fn stored_snapshot(meta: &SnapshotMeta, machine: &Bytes) -> stored::Snapshot {
    stored::Snapshot {
        last: meta.last_log_id.as_ref().map(stored_log_id),
        membership: Some(stored_membership(
            meta.last_membership.membership(),
            meta.last_membership.log_id().as_ref(),
        )),
        machine: machine.clone(),
    }
}

pub(super) fn from_stored_snapshot(
    snapshot: stored::Snapshot,
) -> Result<(SnapshotMeta, Bytes), Invalid> {
    let meta = SnapshotMeta {
        last_log_id: from_stored_log_id(snapshot.last)?,
        last_membership: from_stored_membership(snapshot.membership.unwrap_or_default())?,
    };
    Ok((meta, snapshot.machine))
}

pub(super) fn encode_snapshot(meta: &SnapshotMeta, machine: &Bytes) -> Bytes {
    stored_snapshot(meta, machine).encode_to_vec().into()
}

pub(super) fn decode_snapshot(bytes: &Bytes) -> Result<(SnapshotMeta, Bytes), Invalid> {
    from_stored_snapshot(whole(bytes, "snapshot")?)
}

#[cfg(test)]
mod tests;
