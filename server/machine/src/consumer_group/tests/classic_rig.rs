//! The requests of Kafka's clients.

pub(super) use kelda_proto::internal::v1::{
    ClassicAssignment, ClassicCaller, ClassicGeneration, ClassicJoin, ClassicLeave, ClassicMember,
    ClassicOffsets, ClassicPartitions, ClassicProtocol, ClassicRefusal as Refused, ClassicRequest,
    ClassicResponse, ClassicState, ClassicSync, classic_request::Action,
};

use super::*;
pub(super) use crate::consumer_group::classic::CLEANUP_MS;

pub(super) const REBALANCE_MS: i64 = 10_000;

/// A static member has an id of the form `instance/process`.
pub(super) fn caller(id: &str, generation: i32) -> ClassicCaller {
    ClassicCaller {
        member_id: id.to_owned(),
        instance_id: id.split_once('/').map(|it| it.0.to_owned()),
        generation,
    }
}

pub(super) fn request(id: &str, generation: i32, action: Action) -> ClassicRequest {
    ClassicRequest {
        caller: Some(caller(id, generation)),
        action: Some(action),
    }
}

/// Each letter is a topic or a protocol.
pub(super) fn joining(id: &str, topics: &str, protocols: &str) -> ClassicJoin {
    let protocol = |name: char| ClassicProtocol {
        name: name.into(),
        metadata: topics.to_owned().into(),
    };
    ClassicJoin {
        member: Some(ClassicMember {
            member_id: id.to_owned(),
            instance_id: caller(id, 0).instance_id,
            session_timeout_ms: SESSION_MS as u32,
            rebalance_timeout_ms: REBALANCE_MS as u32,
            protocols: protocols.chars().map(protocol).collect(),
            topics: topics.chars().map(String::from).collect(),
            ..Default::default()
        }),
        protocol_type: "consumer".to_owned(),
        requires_known_id: false,
        replaced_id: String::new(),
    }
}

/// Gives each member the next partition of "t", encoded as the generation and that number.
pub(super) fn syncing(generation: i32, members: &[ClassicMember]) -> Action {
    let assignments = members.iter().zip(0..).map(|(member, number)| {
        let assignment = ClassicAssignment {
            encoded: format!("{generation}:{number}").into(),
            topics: vec![ClassicPartitions {
                topic: "t".to_owned(),
                partitions: vec![number],
            }],
        };
        (member.member_id.clone(), assignment)
    });
    Action::Sync(ClassicSync {
        assignments: assignments.collect(),
        ..Default::default()
    })
}

pub(super) fn leaving(id: &str) -> Action {
    Action::Leave(ClassicLeave {
        members: vec![caller(id, -1)],
    })
}

pub(super) fn committing(topic: &str, at: i64) -> Action {
    Action::Commit(ClassicOffsets {
        offsets: vec![offset(topic, 0, at)],
        may_rewind: true,
        transaction: None,
    })
}

impl Rig {
    /// With the topics "t" and "u", and no consumer group yet.
    pub(super) fn classic() -> Self {
        let mut rig = Self::empty(4);
        rig.catalog = catalog(1, protocol::THIRD, &[("t", 1, 4), ("u", 2, 1)]);
        rig
    }

    pub(super) fn serve(
        &mut self,
        id: &str,
        generation: i32,
        action: Action,
    ) -> Option<ClassicResponse> {
        self.group
            .serve_classic(&request(id, generation, action), false, &self.catalog)
    }

    /// Makes a call in the present generation. Returns its refusal, or that of its first item.
    pub(super) fn attempt(&mut self, id: &str, action: Action) -> Result<(), Refused> {
        let generation = if id.is_empty() {
            -1
        } else {
            self.generation().number
        };
        let response = self.serve(id, generation, action).unwrap();
        let refusal = response
            .item_refusals()
            .next()
            .unwrap_or(response.refusal());
        (refusal == Refused::Unspecified)
            .then_some(())
            .ok_or(refusal)
    }

    pub(super) fn generation(&self) -> ClassicGeneration {
        self.group.classic.generation.clone()
    }

    pub(super) fn classic_members(&mut self) -> Vec<ClassicMember> {
        self.serve("", -1, Action::Describe(true)).unwrap().members
    }

    pub(super) fn wait(&mut self, ms: i64) {
        self.pass(ms);
        self.commit();
    }

    pub(super) fn stored_offset(&self, topic: &str) -> Option<i64> {
        Some(self.group.offsets(topic).ok()?.first()?.offset)
    }
}
