//! Properties against naive models, and examples for what those are too small to reach. All run on a [`Rig`], which checks at
//! each commit that the rows say all that the next coordinator needs.

mod activity;
mod audience;
mod backup;
mod budget;
mod classic_examples;
mod classic_properties;
mod classic_rig;
mod consumers;
mod damage;
mod declared;
mod filter;
mod filter_properties;
mod history;
mod ledger;
mod limits;
mod listing;
mod log_examples;
mod log_model;
mod log_properties;
mod member_topics;
mod pacing;
mod queue_examples;
mod queue_model;
mod queue_properties;
mod queue_steps;
mod retention_examples;
mod retention_properties;
mod rig;
mod routing_model;
mod stalls;
mod stored;
mod suspects;
mod transactions;
mod unique;
mod workers;

use kelda_proto::{
    internal::v1::{
        CatalogNode, CatalogPartition, CatalogState, CatalogTopic, Deletion, GroupLeave,
        GroupRetry, GroupSubmit, GroupTake, GroupTerms, MemberStream, RetriedLetter, StoredMember,
    },
    v1::{
        Boundary, Credit, GroupMember, GroupOffset, GroupOutcome, GroupTopics, OffsetRange,
        QueueConfig, RecordState, RedeliveryCause, ResetOffsetsRequest, SettleAction, Settlement,
        StartPosition, SubscribeCommit, SubscribeRequest, SubscribeSettle, ThrottleReason,
        UpdateGroupRequest, reset_offsets_request::Target, start_position::Position,
        subscribe_request::Message,
    },
};
use rig::Rig;

use super::{budget::TABLE_FULL_BYTES, *};
use crate::{catalog::Catalog, protocol};

const HOUR_MS: i64 = 3_600_000;
const SESSION_MS: i64 = 4000;
const REVOKE_MS: i64 = 2000;
/// Id of the dead-letter topic.
const LETTERS: u64 = 99;
const STALLED: GroupLeave = GroupLeave {
    silent_ms: 0,
    stalled: true,
};

/// Name, id and number of partitions.
type Topic = (&'static str, u64, i32);

fn catalog(version: u64, protocol: u32, topics: &[Topic]) -> Catalog {
    let topic = |&(name, id, partitions): &Topic| {
        let partition = |group| CatalogPartition {
            group,
            replicas: vec![1],
            founders: Vec::new(),
            recovery: Default::default(),
        };
        CatalogTopic {
            id,
            name: name.to_owned(),
            partitions: (id << 16..)
                .take(partitions as usize)
                .map(partition)
                .collect(),
            ..Default::default()
        }
    };
    let state = CatalogState {
        nodes: vec![CatalogNode {
            id: 1,
            protocol,
            ..Default::default()
        }],
        topics: topics.iter().map(topic).collect(),
        next_node_id: 2,
        next_topic_id: 1 << 16,
        next_group_id: 1 << 32,
        version,
        protocol,
        ..Default::default()
    };
    Catalog::restore(state).unwrap()
}

/// A partition of the topic "t" that a [`Rig`] starts with.
fn partition(number: i32) -> PartitionId {
    PartitionId::new(1, number)
}

fn prefixed(prefix: &str) -> GroupTopics {
    GroupTopics {
        names: Vec::new(),
        prefix: prefix.to_owned(),
    }
}

fn terms(mode: GroupMode) -> GroupTerms {
    GroupTerms {
        topics: Some(prefixed("t")),
        mode: mode.into(),
        ..Default::default()
    }
}

/// The first stream of a session.
fn stream(id: &str, session: u64) -> MemberStream {
    MemberStream {
        member_id: id.to_owned(),
        session,
        stream: session,
    }
}

/// It is in the rack that the last letter of its id names, and static if the id says so.
fn member(stream: &MemberStream) -> StoredMember {
    StoredMember {
        stream: Some(stream.clone()),
        epoch: 0,
        description: Some(GroupMember {
            is_static: stream.member_id.starts_with("static"),
            rack: stream.member_id.chars().rev().take(1).collect(),
            ..Default::default()
        }),
        session_timeout_ms: SESSION_MS as u32,
        revoke_timeout_ms: REVOKE_MS as u32,
        partitions_max: 10_000,
        follows_filter: false,
    }
}

fn rack_of(_: &str, number: PartitionNumber) -> String {
    ["a", "b", "c"][number.index() % 3].to_owned()
}

fn offset(topic: &str, partition: i32, offset: i64) -> GroupOffset {
    GroupOffset {
        topic: topic.to_owned(),
        partition,
        offset,
        epoch: 0,
        topic_id: None,
        metadata: format!("at {offset}"),
    }
}

fn commit(offset: GroupOffset) -> Message {
    Message::Commit(SubscribeCommit {
        correlation_id: 0,
        offsets: vec![offset],
    })
}

fn settlement(lease_id: u64, action: SettleAction) -> Settlement {
    Settlement {
        topic: "t".to_owned(),
        lease_id,
        action: action.into(),
        ..Default::default()
    }
}

fn settle(settlements: Vec<Settlement>) -> Message {
    Message::Settle(SubscribeSettle {
        correlation_id: 0,
        settlements,
    })
}

/// Of a message with one item.
fn outcome(accepted_count: i64, is_refused: bool) -> GroupOutcome {
    GroupOutcome {
        accepted_count,
        refused_indexes: Vec::from_iter(is_refused.then_some(0)),
        error: None,
    }
}

/// Asks for new leases.
fn asking(records: i64, bytes: i64) -> GroupTake {
    GroupTake {
        terms: None,
        credit: Some(Credit { records, bytes }),
        last_lease_id: u64::MAX,
        ahead_topic: String::new(),
    }
}

/// The item that has `age` newer ones, counted in a circle.
fn recent<T>(items: &[T], age: usize) -> Option<&T> {
    items.iter().rev().cycle().nth(age)
}

/// Without a boundary, it goes to an offset.
fn forced_reset(boundary: Option<Boundary>) -> ResetOffsetsRequest {
    let position = boundary.map(|it| Position::Boundary(it.into()));
    ResetOffsetsRequest {
        force: true,
        target: Some(Target::Position(StartPosition { position })),
        ..Default::default()
    }
}

/// Of the first partition.
fn deletion(start_offset: i64, end_offset: i64) -> Deletion {
    Deletion {
        topic_id: 1,
        start_offset,
        end_offset,
        ..Default::default()
    }
}

/// Of the dead letter that was written at this offset.
fn retry_of(dead: &Dead, letter: i64, key: Option<u64>) -> GroupRetry {
    let letter = RetriedLetter {
        range: Some(OffsetRange {
            start_offset: letter,
            end_offset: letter + 1,
        }),
        topic_id: dead.partition.topic.0,
        partition: dead.partition.number.0,
        offset: dead.offset,
        key,
        size_bytes: dead.size_bytes,
        due_ms: dead.due_ms,
        ..Default::default()
    };
    GroupRetry {
        topic_id: LETTERS,
        letters: vec![letter],
        log_start_offset: 0,
    }
}

/// Those that a cluster of protocol version 1 stores.
fn first_counts(counts: GroupCounts) -> GroupCounts {
    GroupCounts {
        dropped: 0,
        redeliveries_nacked: 0,
        redeliveries_lease_expired: 0,
        redeliveries_member_lost: 0,
        redeliveries_released: 0,
        redeliveries_redriven: 0,
        ..counts
    }
}
