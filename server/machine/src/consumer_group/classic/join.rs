//! Members come and go.

use kelda_proto::{
    internal::v1::{
        ClassicCaller, ClassicJoin, ClassicMember, ClassicRefusal, ClassicResponse, ClassicState,
    },
    limits::GROUP_MEMBERS_MAX,
};
use prost::Message as _;

use super::{ConsumerGroup, Key, Member, Outcome, itemized};
use crate::catalog::Catalog;

/// How long a new member may take to come back with its id. Clients do that at once.
const PENDING_MS: i64 = 30_000;

impl ConsumerGroup {
    pub(super) fn join_classic(
        &mut self,
        caller: &ClassicCaller,
        join: &ClassicJoin,
        member: &ClassicMember,
        catalog: &Catalog,
    ) -> Outcome {
        let id = &member.member_id;
        let old_id = self.admit_classic(caller, join, member)?;
        if old_id != *id && old_id != join.replaced_id {
            return Ok(Some(ClassicResponse {
                refusal: ClassicRefusal::InstanceHeld.into(),
                holder_id: old_id,
                ..ClassicResponse::default()
            }));
        }
        let old = self.classic.members.get(&old_id);
        let mut stored = member.clone();
        if let Some(old) = old {
            stored.assignment.clone_from(&old.stored.assignment);
            stored.instance_id.clone_from(&old.stored.instance_id);
        }
        self.check_member_bytes(old.map_or(0, |it| it.bytes), stored.encoded_len())?;
        self.gain_topics(member.topics.iter().collect(), catalog)?;

        let old = self.take_member(&old_id);
        let has_called = old.as_ref().is_some_and(|it| it.has_called);
        self.classic.pending.remove(id);
        self.classic.insert(stored, has_called, self.now);
        self.classic_member_changed(id);
        let keeps_generation = old.is_some_and(|old| self.keeps_generation(&old.stored, member));
        // A static leader that has restarted hears its old id as the leader's, so it computes no assignment that nobody would get.
        let response = keeps_generation.then(|| self.classic.join_response(id));
        let generation = self.generation_mut();
        generation.protocol_type.clone_from(&join.protocol_type);
        generation.needs_cleanup = true;
        if generation.leader == old_id {
            generation.leader.clone_from(id);
        }
        if response.is_some() {
            return Ok(response);
        }
        self.begin_round();
        self.await_round(member)
    }

    /// Checks that a member may join, and returns the id that it has had so far.
    fn admit_classic(
        &mut self,
        caller: &ClassicCaller,
        join: &ClassicJoin,
        member: &ClassicMember,
    ) -> Result<String, ClassicRefusal> {
        if !self.members.is_empty() {
            return Err(ClassicRefusal::OtherMembers);
        }
        if !self.filter().is_empty() {
            return Err(ClassicRefusal::Filtered);
        }
        let (id, instance_id) = (&member.member_id, member.instance_id.as_ref());
        let (classic, is_new) = (&mut self.classic, caller.member_id.is_empty());
        let is_pending = instance_id.is_none() && classic.pending.contains_key(id);
        if !is_new && !is_pending {
            classic.member(id, instance_id)?;
        }
        let old_id = instance_id
            .and_then(|it| classic.instances.get(it))
            .unwrap_or(id)
            .clone();
        let others = || {
            classic
                .members
                .values()
                .filter(|it| it.stored.member_id != old_id)
        };
        let fits_type =
            classic.members.is_empty() || classic.generation.protocol_type == join.protocol_type;
        let mut protocols = member.protocols.iter();
        let has_common = protocols.any(|own| others().all(|it| it.supports(&own.name)));
        if join.protocol_type.is_empty() || !fits_type || !has_common {
            return Err(ClassicRefusal::InconsistentProtocol);
        }
        if others().count() >= GROUP_MEMBERS_MAX {
            return Err(ClassicRefusal::TooManyMembers);
        }
        if is_new && instance_id.is_none() && join.requires_known_id {
            // The client of the dropped id only has to ask again.
            if classic.pending.len() >= GROUP_MEMBERS_MAX {
                classic.pending.pop_first();
            }
            classic
                .pending
                .insert(id.clone(), self.now.steady_ms + PENDING_MS);
            return Err(ClassicRefusal::MemberIdRequired);
        }
        Ok(old_id)
    }

    /// Whether a known member can join again without a rebalance.
    fn keeps_generation(&self, old: &ClassicMember, new: &ClassicMember) -> bool {
        let generation = &self.classic.generation;
        let is_restart = old.member_id != new.member_id;
        match generation.state() {
            // Its metadata differs in any case, since it has forgotten its partitions.
            ClassicState::Stable if is_restart => {
                old.topics == new.topics && self.classic.choose_protocol() == generation.protocol
            }
            // The leader joins to ask for a rebalance, such as for new partitions.
            ClassicState::Stable => {
                old.protocols == new.protocols && generation.leader != new.member_id
            }
            // After a restart, the leader's assignment would name the old id.
            ClassicState::CompletingRebalance => !is_restart && old.protocols == new.protocols,
            _ => false,
        }
    }

    pub(super) fn leave_classic(&mut self, leaving: &[ClassicCaller]) -> ClassicResponse {
        let count = self.classic.members.len();
        let response = itemized(leaving.iter().map(|it| {
            let (classic, instance_id) = (&mut self.classic, it.instance_id.as_ref());
            // An operator removes a static member by its instance id alone.
            let holder = instance_id.and_then(|it| classic.instances.get(it));
            let id = holder
                .filter(|_| it.member_id.is_empty())
                .unwrap_or(&it.member_id)
                .clone();
            if classic.pending.remove(&id).is_none() {
                classic.member(&id, instance_id)?;
                self.take_member(&id);
            }
            Ok(())
        }));
        if self.classic.members.len() < count {
            self.begin_round();
            self.finish_round(false);
        }
        response
    }

    /// Ends all sessions. The clients join again, and fetch their offsets anew.
    pub(in crate::consumer_group) fn remove_classic_members(&mut self) {
        self.remove_where(&|_| true);
    }

    /// Removes members, and lets the others rebalance.
    pub(super) fn remove_where(&mut self, is_gone: &dyn Fn(&Member) -> bool) {
        let gone = self.classic.members.iter().filter(|it| is_gone(it.1));
        let gone = Vec::from_iter(gone.map(|it| it.0.clone()));
        for id in &gone {
            self.take_member(id);
        }
        if !gone.is_empty() {
            self.begin_round();
            self.finish_round(false);
        }
    }

    fn take_member(&mut self, id: &str) -> Option<Member> {
        let member = self.classic.members.remove(id)?;
        if let Some(instance_id) = &member.stored.instance_id {
            self.classic.instances.remove(instance_id);
        }
        self.classic_member_changed(id);
        Some(member)
    }

    fn classic_member_changed(&mut self, id: &str) {
        self.changed.insert(Key::ClassicMember(id.to_owned()));
        self.generation_mut().member_count = self.classic.members.len() as u32;
        self.notify(id);
    }
}
