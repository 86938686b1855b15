//! A rebalance: all members join, the leader sends the assignment, and each member asks for its part.

use std::collections::BTreeMap;

use kelda_proto::internal::v1::{
    ClassicAssignment, ClassicCaller, ClassicMember, ClassicRefusal, ClassicResponse,
    ClassicState::{self, CompletingRebalance, Empty, PreparingRebalance, Stable},
    ClassicSync,
};
use prost::Message as _;

use super::{CLEANUP_MS, CONSUMER, Classic, ConsumerGroup, Key, Outcome};
use crate::consumer_group::rows::add_to_counter;

impl Classic {
    /// Each member votes for its first protocol that all support.
    pub(super) fn choose_protocol(&self) -> String {
        let members = || self.members.values();
        let offered = members().take(1).flat_map(|it| &it.stored.protocols);
        let common = offered.filter(|protocol| members().all(|it| it.supports(&protocol.name)));
        let mut votes: BTreeMap<_, usize> = common.map(|it| (&it.name, 0)).collect();
        for member in members() {
            let mut names = member.stored.protocols.iter().map(|it| &it.name);
            if let Some(name) = names.find(|it| votes.contains_key(it)) {
                *votes.entry(name).or_default() += 1;
            }
        }
        // A tie keeps the present protocol.
        let winner = votes
            .into_iter()
            .max_by_key(|(name, count)| (*count, **name == self.generation.protocol));
        winner.map(|it| it.0.clone()).unwrap_or_default()
    }
}

impl ConsumerGroup {
    pub(in crate::consumer_group) fn tick_classic(&mut self) {
        let (now_ms, state) = (self.now.steady_ms, self.classic.state());
        self.classic
            .pending
            .retain(|_, until_ms| *until_ms > now_ms);
        self.remove_where(&|it| !it.is_waiting(state) && it.until_ms <= now_ms);
        if self
            .classic
            .deadline_ms
            .take_if(|it| *it <= now_ms)
            .is_none()
        {
            return;
        }
        match self.classic.state() {
            PreparingRebalance => {
                // A static member keeps its place until its session ends.
                self.remove_where(&|it| !it.has_called && it.stored.instance_id.is_none());
                self.finish_round(true);
            }
            CompletingRebalance | Stable => self.remove_where(&|it| !it.has_called),
            Empty | ClassicState::Unspecified => self.clean_up(),
        }
    }

    /// Changes the state, starts its timer, and wakes the calls that wait.
    pub(super) fn enter(&mut self, state: ClassicState) {
        let before = self.classic.state();
        self.generation_mut().set_state(state);
        for (id, member) in &mut self.classic.members {
            if member.is_waiting(before) {
                member.renew(self.now);
                self.notified.insert(id.clone());
            }
            member.has_called &= state == Stable;
        }
        let timeouts = self
            .classic
            .members
            .values()
            .map(|it| it.stored.rebalance_timeout_ms);
        self.classic.deadline_ms =
            Some(self.now.steady_ms + timeouts.max().map_or(CLEANUP_MS, i64::from));
    }

    pub(super) fn begin_round(&mut self) {
        if self.classic.state() != PreparingRebalance {
            self.enter(PreparingRebalance);
        }
    }

    /// Counts a member as joined, and responds if the round is complete.
    pub(super) fn await_round(&mut self, member: &ClassicMember) -> Outcome {
        let (id, is_open) = (
            &member.member_id,
            self.classic.state() == PreparingRebalance,
        );
        self.classic
            .member(id, member.instance_id.as_ref())?
            .has_called |= is_open;
        self.finish_round(false);
        let is_complete = self.classic.state() != PreparingRebalance;
        Ok(is_complete.then(|| self.classic.join_response(id)))
    }

    /// Starts the next generation if all members have joined, or their time is over.
    pub(super) fn finish_round(&mut self, is_overdue: bool) {
        let classic = &self.classic;
        if classic.state() != PreparingRebalance
            || !(is_overdue || classic.members.values().all(|it| it.has_called))
        {
            return;
        }
        let present = classic.members.get_key_value(&classic.generation.leader);
        let leader = present
            .into_iter()
            .chain(&classic.members)
            .find(|it| it.1.has_called);
        let (leader, state) = match leader {
            Some((id, _)) => (id.clone(), CompletingRebalance),
            None if classic.members.is_empty() => (String::new(), Empty),
            // Only absent static members are left, and none of them can lead.
            None => return self.enter(PreparingRebalance),
        };
        let protocol = classic.choose_protocol();
        let generation = self.generation_mut();
        generation.number = generation.number.checked_add(1).unwrap_or(1);
        (generation.leader, generation.protocol) = (leader, protocol);
        self.enter(state);
    }

    pub(super) fn sync(&mut self, caller: &ClassicCaller, sync: &ClassicSync) -> Outcome {
        let generation = self.classic.generation.clone();
        let member = self.classic.hear(caller, self.now)?;
        if sync
            .protocol_type
            .iter()
            .any(|it| *it != generation.protocol_type)
            || sync.protocol.iter().any(|it| *it != generation.protocol)
        {
            return Err(ClassicRefusal::InconsistentProtocol);
        }
        if generation.state() == PreparingRebalance {
            return Err(ClassicRefusal::Rebalancing);
        }
        member.has_called = true;
        if generation.state() == CompletingRebalance {
            if generation.leader != caller.member_id {
                return Ok(None);
            }
            self.store_assignments(&sync.assignments)
                .inspect_err(|_| self.begin_round())?;
        }
        self.transactions.last_inherited = self.lease_id;
        let assignment = self
            .classic
            .hear(caller, self.now)?
            .stored
            .assignment
            .as_ref();
        Ok(Some(ClassicResponse {
            assignment: assignment.map(|it| it.encoded.clone()).unwrap_or_default(),
            generation: Some(generation),
            ..ClassicResponse::default()
        }))
    }

    fn store_assignments(
        &mut self,
        assignments: &BTreeMap<String, ClassicAssignment>,
    ) -> Result<(), ClassicRefusal> {
        let members = &self.classic.members;
        let old = members
            .values()
            .filter_map(|it| it.stored.assignment.as_ref());
        let new = members.keys().filter_map(|id| assignments.get(id));
        let size = ClassicAssignment::encoded_len;
        self.check_member_bytes(old.map(size).sum(), new.map(size).sum())?;
        let is_opaque = self.classic.generation.protocol_type != CONSUMER;
        for (id, member) in &mut self.classic.members {
            let mut assignment = assignments.get(id).cloned();
            // Old clients do not name their protocol type in a sync, so the gateway decodes whatever it can.
            if let Some(assignment) = assignment.as_mut().filter(|_| is_opaque) {
                assignment.topics.clear();
            }
            if member.stored.assignment != assignment {
                member.stored.assignment = assignment;
                member.bytes = member.stored.encoded_len();
                self.changed.insert(Key::ClassicMember(id.clone()));
            }
        }
        self.enter(Stable);
        add_to_counter(&mut self.counts_mut().rebalances, 1);
        self.drop_unused_topics();
        Ok(())
    }

    pub(super) fn heartbeat(&mut self, caller: &ClassicCaller) -> Outcome {
        self.classic.hear(caller, self.now)?;
        if self.classic.state() == PreparingRebalance {
            return Err(ClassicRefusal::Rebalancing);
        }
        Ok(Some(ClassicResponse::default()))
    }
}
