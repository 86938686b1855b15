//! Shows the members of each protocol to the tools of both.

use std::collections::BTreeMap;

use kelda_proto::{
    internal::v1::{
        ClassicAssignment, ClassicGeneration, ClassicMember, ClassicPartitions, ClassicRefusal,
        ClassicResponse, ClassicState, GroupSettings, group_row::Row,
    },
    limits::GROUP_TOPIC_NAMES_MAX,
    v1::{GroupMember, GroupTopics, KafkaGroup, MemberState},
};

use super::{CONSUMER, Classic, ConsumerGroup, Key, Member, Outcome};
use crate::{
    consumer_group::{PartitionId, members, rows::decode},
    table::Rows,
};

/// Kafka's tools show this as the assignor of members that use gRPC.
const OWN_ASSIGNOR: &str = "kelda";

/// The name that Kafka has for a state.
pub fn classic_state_name(state: ClassicState) -> &'static str {
    match state {
        ClassicState::Unspecified => "Dead",
        ClassicState::Empty => "Empty",
        ClassicState::PreparingRebalance => "PreparingRebalance",
        ClassicState::CompletingRebalance => "CompletingRebalance",
        ClassicState::Stable => "Stable",
    }
}

/// Whether the consumer group with these rows must run, so that it can clean up after Kafka's clients.
pub fn needs_cleanup(rows: &Rows) -> bool {
    stored_generation(rows).needs_cleanup
}

pub(in crate::consumer_group) fn stored_generation(rows: &Rows) -> ClassicGeneration {
    match rows.get(&Key::Generation.encode()).map(decode) {
        Some(Ok(Row::Generation(generation))) => generation,
        _ => ClassicGeneration::default(),
    }
}

pub(in crate::consumer_group) fn summary(
    settings: &GroupSettings,
    generation: &ClassicGeneration,
) -> Option<KafkaGroup> {
    let topics = settings.topic_ids.keys().take(GROUP_TOPIC_NAMES_MAX);
    (generation.state() != ClassicState::Unspecified).then(|| KafkaGroup {
        protocol_type: generation.protocol_type.clone(),
        protocol: generation.protocol.clone(),
        state: classic_state_name(generation.state()).to_owned(),
        generation: generation.number,
        topics: topics
            .filter(|_| settings.topics.is_none())
            .cloned()
            .collect(),
    })
}

impl Member {
    fn assigned(&self) -> impl Iterator<Item = &ClassicPartitions> {
        self.stored.assignment.iter().flat_map(|it| &it.topics)
    }
}

impl Classic {
    pub(super) fn join_response(&self, id: &str) -> ClassicResponse {
        self.response(self.generation.leader == id)
    }

    fn response(&self, with_members: bool) -> ClassicResponse {
        let members = self
            .members
            .values()
            .take_while(|_| with_members)
            .map(|it| {
                let mut member = it.stored.clone();
                member
                    .protocols
                    .retain(|it| it.name == self.generation.protocol);
                member
            });
        ClassicResponse {
            generation: Some(self.generation.clone()),
            members: members.collect(),
            ..ClassicResponse::default()
        }
    }
}

impl ConsumerGroup {
    pub(super) fn describe_classic(&self) -> Outcome {
        if !self.exists() {
            return Err(ClassicRefusal::UnknownGroup);
        }
        if self.classic.is_used() {
            return Ok(Some(self.classic.response(true)));
        }
        let state = if self.members.is_empty() {
            ClassicState::Empty
        } else {
            ClassicState::Stable
        };
        Ok(Some(ClassicResponse {
            generation: Some(ClassicGeneration {
                state: state.into(),
                protocol_type: CONSUMER.to_owned(),
                protocol: OWN_ASSIGNOR.to_owned(),
                ..ClassicGeneration::default()
            }),
            members: self
                .members
                .iter()
                .map(|(id, it)| self.as_classic(id, it))
                .collect(),
            ..ClassicResponse::default()
        }))
    }

    fn as_classic(&self, id: &str, member: &members::Member) -> ClassicMember {
        let description = member.stored.description.clone().unwrap_or_default();
        let owned = Vec::from_iter(&member.partitions);
        let topics = owned
            .chunk_by(|a, b| a.topic == b.topic)
            .map(|ids| ClassicPartitions {
                topic: self.partitions[ids[0]].topic.clone(),
                partitions: ids.iter().map(|it| it.number.0).collect(),
            });
        let topics = Vec::from_iter(topics);
        ClassicMember {
            member_id: id.to_owned(),
            instance_id: description.is_static.then(|| id.to_owned()),
            client_id: description.client_version,
            client_address: description.client_address,
            topics: topics.iter().map(|it| it.topic.clone()).collect(),
            assignment: Some(ClassicAssignment {
                topics,
                ..ClassicAssignment::default()
            }),
            ..ClassicMember::default()
        }
    }

    pub(in crate::consumer_group) fn classic_members(&self) -> impl Iterator<Item = GroupMember> {
        self.classic.members.iter().map(|(id, member)| GroupMember {
            member_id: id.clone(),
            is_static: member.stored.instance_id.is_some(),
            state: MemberState::Active.into(),
            client_address: member.stored.client_address.clone(),
            client_version: member.stored.client_id.clone(),
            node_id: member.stored.node_id,
            partition_count: self.assigned_to(member).count() as i32,
            topics: Some(GroupTopics {
                names: member.stored.topics.clone(),
                prefix: String::new(),
            }),
            ..GroupMember::default()
        })
    }

    /// The member that the last assignment gave each partition to.
    pub(in crate::consumer_group) fn classic_owners(&self) -> BTreeMap<PartitionId, &String> {
        let members = self.classic.members.iter();
        members
            .flat_map(|(id, member)| self.assigned_to(member).map(move |it| (it, id)))
            .collect()
    }

    fn assigned_to(&self, member: &Member) -> impl Iterator<Item = PartitionId> {
        member.assigned().flat_map(move |it| {
            it.partitions
                .iter()
                .filter_map(move |number| self.find(&it.topic, *number))
        })
    }
}
