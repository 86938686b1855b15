//! Kafka's classic group protocol, for a consumer group in the mode LOG.
//!
//! The coordinator runs rounds in which all members join, and one of them, the leader, computes the assignment. Members and
//! generation are stored, so the next coordinator forces no rebalance. Sessions are not, so a heartbeat writes nothing.
//!
//! `join.rs` admits members, `rounds.rs` moves between the states, and `offsets.rs` keeps offsets and topics.

mod join;
mod offsets;
mod rounds;
mod views;

use std::collections::BTreeMap;

use kelda_proto::internal::v1::{
    ClassicCaller, ClassicGeneration, ClassicMember, ClassicRefusal, ClassicRequest,
    ClassicResponse, ClassicState, classic_request::Action,
};
use prost::Message as _;
pub use views::{classic_state_name, needs_cleanup};
pub(super) use views::{stored_generation, summary};

use super::{ConsumerGroup, Key, Now, Refusal};
use crate::catalog::Catalog;

/// Most bytes of metadata that Kafka's clients may store with an offset.
pub const CLASSIC_METADATA_BYTES_MAX: usize = 4096;
/// Longest instance id, protocol type and name of a protocol.
pub const CLASSIC_NAME_BYTES_MAX: usize = 249;
/// The protocol type whose subscriptions and assignments the gateway decodes.
const CONSUMER: &str = "consumer";
/// Time from the departure of the last member to the cleanup, so that a restart before the first commit releases no records.
pub(super) const CLEANUP_MS: i64 = 60_000;

/// `None`: the caller must wait.
type Outcome = Result<Option<ClassicResponse>, ClassicRefusal>;

#[derive(Clone, Debug, Default)]
pub(super) struct Classic {
    pub(super) generation: ClassicGeneration,
    members: BTreeMap<String, Member>,
    /// The id of each static member, by its instance id.
    instances: BTreeMap<String, String>,
    /// The ids that new members were told to join with, and until when.
    pending: BTreeMap<String, i64>,
    /// When the members are removed that have not called in this round. Without members: the time of the cleanup.
    deadline_ms: Option<i64>,
}

#[derive(Clone, Debug)]
struct Member {
    stored: ClassicMember,
    /// Encoded size of `stored`.
    bytes: usize,
    /// When its session ends, unless it waits for the others.
    until_ms: i64,
    /// While a rebalance is prepared: whether it has joined. Afterwards: whether it has asked for its assignment.
    has_called: bool,
}

impl Member {
    fn renew(&mut self, now: Now) {
        self.until_ms = now.steady_ms + i64::from(self.stored.session_timeout_ms);
    }

    /// A client sends no heartbeats while its join or sync is open.
    fn is_waiting(&self, state: ClassicState) -> bool {
        self.has_called && state != ClassicState::Stable
    }

    fn supports(&self, protocol: &str) -> bool {
        self.stored.protocols.iter().any(|it| it.name == protocol)
    }
}

impl Classic {
    pub(super) fn is_used(&self) -> bool {
        self.state() != ClassicState::Unspecified
    }

    pub(super) fn is_idle(&self) -> bool {
        !self.generation.needs_cleanup && self.pending.is_empty()
    }

    pub(super) fn next_deadline_ms(&self) -> Option<i64> {
        let silent = self
            .members
            .values()
            .filter(|it| !it.is_waiting(self.state()));
        let pending = self.pending.values().copied();
        silent
            .map(|it| it.until_ms)
            .chain(pending)
            .chain(self.deadline_ms)
            .min()
    }

    pub(super) fn stored_member(&self, id: &str) -> Option<ClassicMember> {
        Some(self.members.get(id)?.stored.clone())
    }

    pub(super) fn restore_generation(&mut self, generation: ClassicGeneration, now: Now) -> Key {
        let is_due = generation.needs_cleanup && generation.state() == ClassicState::Empty;
        self.deadline_ms = is_due.then_some(now.steady_ms + CLEANUP_MS);
        self.generation = generation;
        Key::Generation
    }

    /// Its session starts anew, and so does the time for a round that was under way.
    pub(super) fn restore_member(&mut self, stored: ClassicMember, now: Now) -> Key {
        let is_stable = self.state() == ClassicState::Stable;
        if !is_stable {
            let until_ms = now.steady_ms + i64::from(stored.rebalance_timeout_ms);
            self.deadline_ms = self.deadline_ms.max(Some(until_ms));
        }
        let key = Key::ClassicMember(stored.member_id.clone());
        self.insert(stored, is_stable, now);
        key
    }

    fn state(&self) -> ClassicState {
        self.generation.state()
    }

    fn insert(&mut self, stored: ClassicMember, has_called: bool, now: Now) {
        let id = stored.member_id.clone();
        self.instances
            .extend(stored.instance_id.clone().map(|it| (it, id.clone())));
        let mut member = Member {
            bytes: stored.encoded_len(),
            until_ms: 0,
            has_called,
            stored,
        };
        member.renew(now);
        self.members.insert(id, member);
    }

    /// The member that a client claims to be.
    fn member(
        &mut self,
        id: &str,
        instance_id: Option<&String>,
    ) -> Result<&mut Member, ClassicRefusal> {
        match instance_id.map(|it| self.instances.get(it)) {
            Some(None) => Err(ClassicRefusal::UnknownMember),
            Some(Some(holder)) if holder != id => Err(ClassicRefusal::Fenced),
            _ => self
                .members
                .get_mut(id)
                .ok_or(ClassicRefusal::UnknownMember),
        }
    }

    /// Renews the session of a member of the present generation.
    fn hear(&mut self, caller: &ClassicCaller, now: Now) -> Result<&mut Member, ClassicRefusal> {
        let generation = self.generation.number;
        let member = self.member(&caller.member_id, caller.instance_id.as_ref())?;
        if caller.generation != generation {
            return Err(ClassicRefusal::IllegalGeneration);
        }
        member.renew(now);
        Ok(member)
    }
}

impl ConsumerGroup {
    /// Serves one of Kafka's clients. The cluster MUST speak protocol version 3.
    ///
    /// `None`: the call must wait. Repeat it with `has_waited` when [`ConsumerGroup::take_notified`] names its member.
    pub fn serve_classic(
        &mut self,
        request: &ClassicRequest,
        has_waited: bool,
        catalog: &Catalog,
    ) -> Option<ClassicResponse> {
        let nobody = ClassicCaller::default();
        let caller = request.caller.as_ref().unwrap_or(&nobody);
        let outcome = match &request.action {
            _ if self.is_queue() => Err(ClassicRefusal::Queue),
            Some(Action::Join(join)) => match &join.member {
                Some(member) if has_waited => self.await_round(member),
                Some(member) => self.join_classic(caller, join, member, catalog),
                None => Err(ClassicRefusal::UnknownMember),
            },
            Some(Action::Sync(sync)) => self.sync(caller, sync),
            Some(Action::Heartbeat(_)) => self.heartbeat(caller),
            Some(Action::Leave(leave)) => Ok(Some(self.leave_classic(&leave.members))),
            Some(Action::Commit(it)) => self.commit_classic(caller, it, catalog),
            Some(Action::DeleteOffsets(it)) => self.delete_offsets(&it.offsets, catalog),
            Some(Action::Describe(_)) | None => self.describe_classic(),
        };
        outcome.unwrap_or_else(|refusal| {
            Some(ClassicResponse {
                refusal: refusal.into(),
                ..ClassicResponse::default()
            })
        })
    }

    /// Whether it has given out member ids that it must remember, even if it does not exist yet.
    pub fn expects_members(&self) -> bool {
        !self.classic.pending.is_empty()
    }

    /// Shortens the sessions of Kafka's members by the time for which they were silent before [`ConsumerGroup::restore`].
    pub fn backdate_classic_sessions(&mut self, silent_ms: i64) {
        for member in self.classic.members.values_mut() {
            member.until_ms -= silent_ms;
        }
    }

    /// Notes that Kafka's clients used it before a backup, unless others have come since.
    pub(super) fn import_classic(&mut self, protocol_type: &str) {
        if !self.classic.is_used() && self.members.is_empty() {
            let generation = self.generation_mut();
            generation.set_state(ClassicState::Empty);
            protocol_type.clone_into(&mut generation.protocol_type);
        }
    }

    pub(super) fn check_no_classic_members(&self) -> Result<(), Refusal> {
        if self.classic.members.is_empty() {
            Ok(())
        } else {
            Err(Refusal::KafkaMembers)
        }
    }

    /// Drops the generation, which must have no members.
    pub(super) fn forget_classic(&mut self) {
        if std::mem::take(&mut self.classic).is_used() {
            self.changed.insert(Key::Generation);
        }
    }

    fn generation_mut(&mut self) -> &mut ClassicGeneration {
        self.changed.insert(Key::Generation);
        &mut self.classic.generation
    }

    /// Fails if the members may not grow from `old_bytes` to `new_bytes`. They have the budget that a queue has for its records.
    fn check_member_bytes(&self, old_bytes: usize, new_bytes: usize) -> Result<(), ClassicRefusal> {
        let bytes: usize = self.classic.members.values().map(|it| it.bytes).sum();
        if new_bytes <= old_bytes || bytes + new_bytes - old_bytes <= self.budget_for(bytes) {
            Ok(())
        } else if bytes + new_bytes - old_bytes <= super::budget::BUDGET_MAX {
            Err(ClassicRefusal::Full)
        } else {
            Err(ClassicRefusal::TooManyMembers)
        }
    }
}

/// Whether this may be an instance id, a protocol type or the name of a protocol. Operators see these in their terminals.
pub fn is_classic_name(name: &str) -> bool {
    name.len() <= CLASSIC_NAME_BYTES_MAX && !name.contains(char::is_control)
}

/// The response to a call whose items are taken or refused by themselves.
fn itemized(results: impl Iterator<Item = Result<(), ClassicRefusal>>) -> ClassicResponse {
    ClassicResponse {
        item_refusals: results
            .map(|it| it.err().unwrap_or_default().into())
            .collect(),
        ..ClassicResponse::default()
    }
}
