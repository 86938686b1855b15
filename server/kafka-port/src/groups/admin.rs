//! ListGroups, DescribeGroups and DeleteGroups. They cover all consumer groups in the mode LOG, and no queues.

use std::collections::BTreeSet;

use bytes::Bytes;
use kelda_broker::{Visibility, may};
use kelda_kafka::{
    ErrorCode,
    consumer::{Assignment, PROTOCOL_TYPE, Subscription, TopicPartitions},
    messages::{
        DeleteGroupsRequest, DeleteGroupsResponse, DeleteGroupsResponseGroup,
        DescribeGroupsRequest, DescribeGroupsResponse, DescribeGroupsResponseGroup,
        DescribeGroupsResponseMember, ListGroupsRequest, ListGroupsResponse,
        ListGroupsResponseGroup,
    },
};
use kelda_machine::consumer_group::classic_state_name;
use kelda_proto::{
    batch::crc32c,
    internal::v1::{ClassicGeneration, ClassicMember, ClassicResponse, ClassicState},
    v1,
};
use kelda_types::{NodeId, access::Resource};
use prost::Message as _;

use super::group_if_valid;
use crate::{
    Call, Failure,
    metadata::{Brokers, operations},
};

const LIST_PAGE_SIZE: i32 = 1000;
/// Encoded size of a listed consumer group without its name, as a rule.
const LISTED_BYTES: usize = 32;
/// After so many bytes of descriptions, the client must ask for the other consumer groups again.
const DESCRIBED_BYTES_MAX: usize = 8 << 20;

/// Tools ask every broker, and many join the lists without removing repeats. So each broker lists its own share.
pub(crate) async fn list_groups(
    call: &Call,
    request: ListGroupsRequest,
) -> Result<ListGroupsResponse, Failure> {
    let visible = Visibility::of(&call.authorizer);
    let states = BTreeSet::from_iter(
        request
            .states_filter
            .iter()
            .map(|it| it.trim().to_lowercase()),
    );
    let mut list = v1::ListGroupsRequest {
        page_size: LIST_PAGE_SIZE,
        ..Default::default()
    };
    let mut groups = Vec::new();
    loop {
        let page = call
            .port
            .broker
            .consumer_groups()
            .list(&visible, &list)
            .await;
        let page = page.map_err(|error| call.failed(error))?;
        groups.extend(page.groups.into_iter().filter_map(listed));
        list.page_token = page.next_page_token;
        if list.page_token.is_empty() {
            break;
        }
    }
    keep_own_share(call, &mut groups);
    groups.retain(|it| states.is_empty() || states.contains(&it.group_state.to_lowercase()));
    let bytes = groups
        .iter()
        .map(|it| it.group_id.len() + LISTED_BYTES)
        .sum();
    call.answer.hold(bytes).await;
    Ok(ListGroupsResponse {
        groups,
        ..Default::default()
    })
}

/// All nodes choose the same broker for a number. They may disagree about coordinators, which would hide consumer groups.
fn keep_own_share(call: &Call, groups: &mut Vec<ListGroupsResponseGroup>) {
    let brokers = Brokers::of(call);
    let own = brokers
        .serving(Some(call.port.broker.status().node_id()))
        .id;
    groups.retain(|it| {
        let number = crc32c(it.group_id.as_bytes());
        brokers.serving(Some(NodeId(number.into()))).id == own
    });
}

fn listed(group: v1::ConsumerGroup) -> Option<ListGroupsResponseGroup> {
    if group.mode() != v1::GroupMode::Log {
        return None;
    }
    let state = if group.member_count == 0 {
        ClassicState::Empty
    } else {
        ClassicState::Stable
    };
    let (protocol_type, group_state) = match group.kafka {
        Some(kafka) => (kafka.protocol_type, kafka.state),
        None => (
            PROTOCOL_TYPE.to_owned(),
            classic_state_name(state).to_owned(),
        ),
    };
    Some(ListGroupsResponseGroup {
        group_id: group.name,
        protocol_type,
        group_state,
    })
}

pub(crate) async fn describe_groups(
    call: &Call,
    request: DescribeGroupsRequest,
) -> Result<DescribeGroupsResponse, Failure> {
    let (mut response, mut bytes) = (DescribeGroupsResponse::default(), 0);
    for group_id in distinct(request.groups) {
        let mut group = DescribeGroupsResponseGroup {
            group_id,
            ..Default::default()
        };
        match describe(call, &group.group_id, bytes).await {
            Err(failure) => group.error_code = failure.code,
            Ok(described) => {
                bytes += described.encoded_len();
                let generation = described.generation.unwrap_or_default();
                let resource = Resource::ConsumerGroup(&group.group_id);
                group.authorized_operations =
                    operations(call, request.include_authorized_operations, resource);
                group.members = described
                    .members
                    .into_iter()
                    .map(|it| member(it, &generation))
                    .collect();
                classic_state_name(generation.state()).clone_into(&mut group.group_state);
                if generation.state() == ClassicState::Stable {
                    group.protocol_data = generation.protocol;
                }
                group.protocol_type = generation.protocol_type;
            }
        }
        response.groups.push(group);
    }
    call.answer.hold(bytes).await;
    Ok(response)
}

/// The response has no generation if there is no such consumer group, which Kafka shows as the state Dead.
async fn describe(
    call: &Call,
    name: &str,
    bytes_so_far: usize,
) -> Result<ClassicResponse, Failure> {
    let Some(group) = group_if_valid::<may::DescribeGroup>(call, name).await? else {
        return Ok(ClassicResponse::default());
    };
    if bytes_so_far > DESCRIBED_BYTES_MAX {
        let message = "the response is full: describe fewer consumer groups at a time";
        return Err(call.refuse(ErrorCode::COORDINATOR_LOAD_IN_PROGRESS, message));
    }
    group
        .describe_classic()
        .await
        .map_err(|error| call.failed(error))
}

fn member(member: ClassicMember, generation: &ClassicGeneration) -> DescribeGroupsResponseMember {
    let assignment = member.assignment.unwrap_or_default();
    let (member_metadata, member_assignment) = match member.protocols.first() {
        _ if generation.state() != ClassicState::Stable => (Bytes::new(), Bytes::new()),
        Some(protocol) => (protocol.metadata.clone(), assignment.encoded),
        // The member uses gRPC, or the caller may see only some of the topics.
        None => {
            let subscription = Subscription {
                topics: member.topics,
                ..Default::default()
            };
            let topics = assignment.topics.into_iter().map(|it| TopicPartitions {
                name: it.topic,
                partitions: it.partitions,
            });
            let assignment = Assignment {
                topics: topics.collect(),
                user_data: None,
            };
            (
                subscription.encode(0).unwrap_or_default(),
                assignment.encode(0).unwrap_or_default(),
            )
        }
    };
    DescribeGroupsResponseMember {
        member_id: member.member_id,
        group_instance_id: member.instance_id,
        client_id: member.client_id,
        // Tools expect the form in which Java prints an address.
        client_host: format!("/{}", member.client_address),
        member_metadata,
        member_assignment,
    }
}

pub(crate) async fn delete_groups(
    call: &Call,
    request: DeleteGroupsRequest,
) -> Result<DeleteGroupsResponse, Failure> {
    // This stays if the client goes before the end.
    call.authorizer
        .audit_detail(|| format!("groups={:?}", request.groups));
    let mut response = DeleteGroupsResponse::default();
    for group_id in distinct(request.groups) {
        let error_code = delete(call, &group_id)
            .await
            .err()
            .map_or(ErrorCode::NONE, |it| it.code);
        response.groups.push(DeleteGroupsResponseGroup {
            group_id,
            error_code,
        });
    }
    let deleted = response
        .groups
        .iter()
        .filter(|it| it.error_code == ErrorCode::NONE);
    let deleted = Vec::from_iter(deleted.map(|it| &it.group_id));
    if !deleted.is_empty() {
        call.authorizer
            .audit_detail(|| format!("groups={deleted:?}"));
    }
    Ok(response)
}

async fn delete(call: &Call, name: &str) -> Result<(), Failure> {
    let Some(group) = group_if_valid::<may::ManageGroup>(call, name).await? else {
        let message = format!("no consumer group can have this name: {name:?}");
        return Err(call.refuse(ErrorCode::GROUP_ID_NOT_FOUND, message));
    };
    group
        .delete_unless_queue()
        .await
        .map_err(|error| call.failed(error))
}

fn distinct(mut names: Vec<String>) -> Vec<String> {
    let mut seen = BTreeSet::new();
    names.retain(|it| seen.insert(it.clone()));
    names
}
