//! The calls of a member: JoinGroup, SyncGroup, Heartbeat and LeaveGroup.

use std::ops::RangeInclusive;

use bytes::Bytes;
use kelda_broker::{ConsumerGroupCaller, may, random};
use kelda_kafka::{
    ErrorCode, Limits,
    consumer::{Assignment, PROTOCOL_TYPE, Subscription},
    messages::{
        HeartbeatRequest, HeartbeatResponse, JoinGroupRequest, JoinGroupResponse,
        JoinGroupResponseMember, LeaveGroupRequest, LeaveGroupRequestMember, LeaveGroupResponse,
        LeaveGroupResponseMember, SyncGroupRequest, SyncGroupResponse,
    },
};
use kelda_machine::{
    consumer_group::{CLASSIC_NAME_BYTES_MAX, is_classic_name},
    topic_config::validate_name,
};
use kelda_proto::internal::v1::{
    ClassicAssignment, ClassicCaller, ClassicJoin, ClassicLeave, ClassicMember, ClassicPartitions,
    ClassicProtocol, ClassicRefusal, ClassicSync, classic_request::Action,
};

use super::{
    codes::{accepted, item_codes},
    group,
};
use crate::{Call, Failure};

/// The bounds that Kafka has by default.
const SESSION_TIMEOUT_MS: RangeInclusive<i32> = 6000..=1_800_000;
/// With less, the timer of a round could keep the coordinator busy.
const REBALANCE_TIMEOUT_MS_MIN: i32 = 100;
const PROTOCOLS_MAX: usize = 16;
/// The part of a client's id that is stored.
const CLIENT_ID_CHARS: usize = 200;
/// From this version of JoinGroup on, a new member first gets its id. Then a lost response leaves no member behind.
const KNOWN_ID_VERSION: i16 = 4;
/// From this version of LeaveGroup on, a request has a list of members.
const MEMBER_LIST_VERSION: i16 = 3;

pub(crate) async fn join_group(
    call: &Call,
    request: JoinGroupRequest,
) -> Result<JoinGroupResponse, Failure> {
    // Some clients take the id of a failed response for their own. Without it, they would join twice.
    let refused = |failure: Failure| JoinGroupResponse {
        error_code: failure.code,
        member_id: request.member_id.clone(),
        ..Default::default()
    };
    Ok(join(call, &request).await.unwrap_or_else(refused))
}

async fn join(call: &Call, request: &JoinGroupRequest) -> Result<JoinGroupResponse, Failure> {
    let group = group::<may::ConsumeGroup>(call, &request.group_id).await?;
    check_join(call, request)?;
    let member = member(call, request)?;
    let mut response = JoinGroupResponse {
        member_id: member.member_id.clone(),
        ..Default::default()
    };
    let caller = ClassicCaller {
        member_id: request.member_id.clone(),
        ..Default::default()
    };
    let join = |replaced_id| {
        let action = Action::Join(ClassicJoin {
            member: Some(member.clone()),
            protocol_type: request.protocol_type.clone(),
            requires_known_id: call.header.version >= KNOWN_ID_VERSION,
            replaced_id,
        });
        group.act_as_classic_member(caller.clone(), action)
    };
    let mut joined = join(String::new()).await;
    // If the client has given this request up, the holder may be its own later join through another node.
    if let Ok(held) = &joined
        && held.refusal() == ClassicRefusal::InstanceHeld
        && !call.is_client_gone()
    {
        joined = join(held.holder_id.clone()).await;
    }
    if joined
        .as_ref()
        .is_ok_and(|it| it.refusal() == ClassicRefusal::MemberIdRequired)
    {
        response.error_code = ErrorCode::MEMBER_ID_REQUIRED;
        return Ok(response);
    }
    let joined = accepted(call, &request.group_id, joined)?;
    let members = Vec::from_iter(joined.members.into_iter().map(|it| {
        JoinGroupResponseMember {
            metadata: it
                .protocols
                .first()
                .map(|it| it.metadata.clone())
                .unwrap_or_default(),
            member_id: it.member_id,
            group_instance_id: it.instance_id,
        }
    }));
    let bytes = members
        .iter()
        .map(|it| it.member_id.len() + it.metadata.len())
        .sum();
    call.answer.hold(bytes).await;
    let generation = joined.generation.unwrap_or_default();
    Ok(JoinGroupResponse {
        generation_id: generation.number,
        protocol_type: Some(generation.protocol_type),
        protocol_name: Some(generation.protocol),
        leader: generation.leader,
        members,
        ..response
    })
}

fn check_join(call: &Call, request: &JoinGroupRequest) -> Result<(), Failure> {
    if !SESSION_TIMEOUT_MS.contains(&request.session_timeout_ms) {
        let (asked, (min, max)) = (request.session_timeout_ms, SESSION_TIMEOUT_MS.into_inner());
        let message = format!("session.timeout.ms is {asked}: choose {min} to {max}");
        return Err(call.refuse(ErrorCode::INVALID_SESSION_TIMEOUT, message));
    }
    if request.protocols.len() > PROTOCOLS_MAX {
        let message = format!("the member offers too many assignors: name at most {PROTOCOLS_MAX}");
        return Err(call.refuse(ErrorCode::INVALID_REQUEST, message));
    }
    let protocols = request.protocols.iter().map(|it| &it.name);
    let mut names = protocols
        .chain(&request.group_instance_id)
        .chain([&request.protocol_type]);
    if names.any(|it| !is_classic_name(it)) {
        let message = format!(
            "group.instance.id and the names of protocols must have at most {CLASSIC_NAME_BYTES_MAX} bytes, and no control characters"
        );
        return Err(call.refuse(ErrorCode::INVALID_REQUEST, message));
    }
    Ok(())
}

fn member(call: &Call, request: &JoinGroupRequest) -> Result<ClassicMember, Failure> {
    let client_id = call.header.client_id.as_deref().unwrap_or_default().chars();
    let client_id: String = client_id
        .filter(|it| !it.is_control())
        .take(CLIENT_ID_CHARS)
        .collect();
    let mut member_id = request.member_id.clone();
    if member_id.is_empty() {
        // By this prefix, some clients tell that they were the leader before their restart.
        let prefix = request.group_instance_id.as_ref().unwrap_or(&client_id);
        member_id = format!(
            "{prefix}-{:016x}",
            random().map_err(|error| call.failed(error))?
        );
    }
    let rebalance_timeout_ms = match request.rebalance_timeout_ms {
        ..=0 => request.session_timeout_ms,
        asked => asked.max(REBALANCE_TIMEOUT_MS_MIN),
    };
    // A slice would keep the whole request in memory.
    let protocols = request.protocols.iter().map(|it| ClassicProtocol {
        name: it.name.clone(),
        metadata: Bytes::copy_from_slice(&it.metadata),
    });
    Ok(ClassicMember {
        member_id,
        instance_id: request.group_instance_id.clone(),
        client_id,
        session_timeout_ms: request.session_timeout_ms.unsigned_abs(),
        rebalance_timeout_ms: rebalance_timeout_ms.unsigned_abs(),
        protocols: protocols.collect(),
        topics: subscribed_topics(request).unwrap_or_default(),
        ..Default::default()
    })
}

/// `None` if the subscription is opaque. Clients resolve patterns themselves, and name the same topics for each protocol.
fn subscribed_topics(request: &JoinGroupRequest) -> Option<Vec<String>> {
    let protocol = request
        .protocols
        .first()
        .filter(|_| request.protocol_type == PROTOCOL_TYPE)?;
    let mut topics = Subscription::decode_topics(&protocol.metadata, Limits::default()).ok()?;
    topics.retain(|it| validate_name(it).is_ok());
    topics.sort_unstable();
    topics.dedup();
    Some(topics)
}

pub(crate) async fn sync_group(
    call: &Call,
    request: SyncGroupRequest,
) -> Result<SyncGroupResponse, Failure> {
    let group: ConsumerGroupCaller = group(call, &request.group_id).await?;
    let caller = ClassicCaller {
        member_id: request.member_id,
        instance_id: request.group_instance_id,
        generation: request.generation_id,
    };
    let mut limits = Limits::default();
    let assignments = request.assignments.into_iter();
    let sync = Action::Sync(ClassicSync {
        protocol_type: request.protocol_type,
        protocol: request.protocol_name,
        assignments: assignments
            .map(|it| (it.member_id, assignment(&it.assignment, &mut limits)))
            .collect(),
    });
    let synced = group.act_as_classic_member(caller, sync).await;
    let synced = accepted(call, &request.group_id, synced)?;
    call.answer.hold(synced.assignment.len()).await;
    let generation = synced.generation.unwrap_or_default();
    Ok(SyncGroupResponse {
        protocol_type: Some(generation.protocol_type),
        protocol_name: Some(generation.protocol),
        assignment: synced.assignment,
        ..Default::default()
    })
}

/// The partitions only tell operators who owns what, so bytes that cannot be decoded pass. All assignments share `limits`.
fn assignment(encoded: &Bytes, limits: &mut Limits) -> ClassicAssignment {
    let decoded = Assignment::decode(encoded, *limits).unwrap_or_default();
    let topics = decoded.topics.into_iter().map(|it| {
        limits.elements = limits.elements.saturating_sub(1 + it.partitions.len());
        ClassicPartitions {
            topic: it.name,
            partitions: it.partitions,
        }
    });
    ClassicAssignment {
        encoded: Bytes::copy_from_slice(encoded),
        topics: topics.collect(),
    }
}

pub(crate) async fn heartbeat(
    call: &Call,
    request: HeartbeatRequest,
) -> Result<HeartbeatResponse, Failure> {
    let group: ConsumerGroupCaller = group(call, &request.group_id).await?;
    let caller = ClassicCaller {
        member_id: request.member_id,
        instance_id: request.group_instance_id,
        generation: request.generation_id,
    };
    let heard = group
        .act_as_classic_member(caller, Action::Heartbeat(true))
        .await;
    accepted(call, &request.group_id, heard)?;
    Ok(HeartbeatResponse::default())
}

pub(crate) async fn leave_group(
    call: &Call,
    mut request: LeaveGroupRequest,
) -> Result<LeaveGroupResponse, Failure> {
    let group: ConsumerGroupCaller = group(call, &request.group_id).await?;
    let has_list = call.header.version >= MEMBER_LIST_VERSION;
    if !has_list {
        request.members.push(LeaveGroupRequestMember {
            member_id: request.member_id,
            group_instance_id: None,
        });
    }
    let members = Vec::from_iter(request.members.iter().map(|it| ClassicCaller {
        member_id: it.member_id.clone(),
        instance_id: it.group_instance_id.clone(),
        ..Default::default()
    }));
    let leave = Action::Leave(ClassicLeave { members });
    let left = group
        .act_as_classic_member(ClassicCaller::default(), leave)
        .await;
    let codes = item_codes(
        call,
        &request.group_id,
        &accepted(call, &request.group_id, left)?,
    );
    let error_code = codes
        .first()
        .copied()
        .filter(|_| !has_list)
        .unwrap_or_default();
    let members = request
        .members
        .into_iter()
        .zip(codes)
        .map(|(it, error_code)| LeaveGroupResponseMember {
            member_id: it.member_id,
            group_instance_id: it.group_instance_id,
            error_code,
        });
    Ok(LeaveGroupResponse {
        error_code,
        members: members.collect(),
        ..Default::default()
    })
}
