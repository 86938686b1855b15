//! OffsetCommit, TxnOffsetCommit and OffsetDelete. Each partition has its own outcome: the coordinator hears only of those that pass here.

use kelda_broker::{ConsumerGroupCaller, may};
use kelda_kafka::{
    ErrorCode,
    messages::{
        OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic,
        OffsetCommitResponse, OffsetCommitResponsePartition, OffsetCommitResponseTopic,
        OffsetDeleteRequest, OffsetDeleteResponse, OffsetDeleteResponsePartition,
        OffsetDeleteResponseTopic, TxnOffsetCommitRequest, TxnOffsetCommitResponse,
    },
};
use kelda_machine::{consumer_group::CLASSIC_METADATA_BYTES_MAX, topic_config::validate_name};
use kelda_proto::{
    internal::v1::{ClassicCaller, ClassicOffsets, ClassicRefusal, classic_request::Action},
    limits::{GROUP_REQUEST_BYTES_MAX, GROUP_REQUEST_ITEMS_MAX},
    v1::GroupOffset,
};

use super::{
    codes::{accepted, item_codes},
    group, prove_topic,
};
use crate::{Call, Failure, transactions::Writer};

pub(crate) async fn offset_commit(
    call: &Call,
    request: OffsetCommitRequest,
) -> Result<OffsetCommitResponse, Failure> {
    commit(call, request, None).await
}

pub(crate) async fn txn_offset_commit(
    call: &Call,
    request: TxnOffsetCommitRequest,
) -> Result<TxnOffsetCommitResponse, Failure> {
    let topics = request.topics.into_iter().map(|topic| {
        let partitions = topic
            .partitions
            .into_iter()
            .map(|it| OffsetCommitRequestPartition {
                partition_index: it.partition_index,
                committed_offset: it.committed_offset,
                committed_leader_epoch: it.committed_leader_epoch,
                committed_metadata: it.committed_metadata,
            });
        OffsetCommitRequestTopic {
            name: topic.name,
            partitions: partitions.collect(),
        }
    });
    let plain = OffsetCommitRequest {
        group_id: request.group_id,
        generation_id: request.generation_id,
        member_id: request.member_id,
        group_instance_id: request.group_instance_id,
        topics: topics.collect(),
        ..Default::default()
    };
    let writer = Writer::new(
        call,
        &request.transactional_id,
        request.producer_id,
        request.producer_epoch,
    );
    let topics = commit(call, plain, Some(writer)).await?.topics;
    Ok(TxnOffsetCommitResponse {
        topics,
        ..Default::default()
    })
}

/// Stores the offsets, or stages them in the open transaction of a writer.
async fn commit(
    call: &Call,
    request: OffsetCommitRequest,
    writer: Option<Writer<'_>>,
) -> Result<OffsetCommitResponse, Failure> {
    let group: ConsumerGroupCaller = group(call, &request.group_id).await?;
    check_size(call, &request)?;
    let (mut response, offsets) = check_offsets(call, request.topics).await?;
    if offsets.is_empty() {
        return Ok(response);
    }
    let transaction = match writer {
        Some(writer) => Some(
            writer
                .open_transaction()
                .await?
                .for_group(call, &request.group_id)?,
        ),
        None => None,
    };
    let caller = ClassicCaller {
        member_id: request.member_id,
        instance_id: request.group_instance_id,
        generation: request.generation_id,
    };
    let commit = |may_rewind| {
        let offsets = offsets.clone();
        group.act_as_classic_member(
            caller.clone(),
            Action::Commit(ClassicOffsets {
                offsets,
                may_rewind,
                transaction,
            }),
        )
    };
    let mut committed = commit(false).await;
    // A client that has given this request up may have committed higher offsets through another node since.
    if committed
        .as_ref()
        .is_ok_and(|it| it.refusal() == ClassicRefusal::Rewinds)
        && !call.is_client_gone()
    {
        committed = commit(true).await;
    }
    let codes = match accepted(call, &request.group_id, committed) {
        Ok(committed) => item_codes(call, &request.group_id, &committed),
        Err(failure) => vec![failure.code; offsets.len()],
    };
    let partitions = response.topics.iter_mut().flat_map(|it| &mut it.partitions);
    fill(partitions.map(|it| &mut it.error_code), codes);
    Ok(response)
}

pub(crate) async fn offset_delete(
    call: &Call,
    request: OffsetDeleteRequest,
) -> Result<OffsetDeleteResponse, Failure> {
    let group_id = &request.group_id;
    call.authorizer
        .audit_detail(|| format!("group={group_id:?}"));
    let group = group::<may::ManageGroup>(call, group_id).await?;
    if request
        .topics
        .iter()
        .map(|it| it.partitions.len())
        .sum::<usize>()
        > GROUP_REQUEST_ITEMS_MAX
    {
        let message =
            format!("the request has over {GROUP_REQUEST_ITEMS_MAX} partitions: split it");
        return Err(call.refuse(ErrorCode::INVALID_REQUEST, message));
    }
    let (mut response, mut offsets) = (OffsetDeleteResponse::default(), Vec::new());
    for topic in request.topics {
        let (name, mut partitions) = (topic.name, Vec::new());
        let error_code = check_topic::<may::Describe>(call, &name).await?;
        for partition_index in topic.partitions.iter().map(|it| it.partition_index) {
            partitions.push(OffsetDeleteResponsePartition {
                partition_index,
                error_code,
            });
            offsets.extend((error_code == ErrorCode::NONE).then(|| GroupOffset {
                topic: name.clone(),
                partition: partition_index,
                ..Default::default()
            }));
        }
        response
            .topics
            .push(OffsetDeleteResponseTopic { name, partitions });
    }
    let deleted = accepted(call, group_id, group.delete_offsets(offsets).await)?;
    let partitions = response.topics.iter_mut().flat_map(|it| &mut it.partitions);
    fill(
        partitions.map(|it| &mut it.error_code),
        item_codes(call, group_id, &deleted),
    );
    call.authorizer.audit_detail(|| {
        let topics = response.topics.iter().filter(|it| {
            it.partitions
                .iter()
                .any(|it| it.error_code == ErrorCode::NONE)
        });
        format!(
            "group={group_id:?} topics={:?}",
            Vec::from_iter(topics.map(|it| &it.name))
        )
    });
    Ok(response)
}

/// The response with the codes of the refused partitions, and the offsets of the others.
async fn check_offsets(
    call: &Call,
    topics: Vec<OffsetCommitRequestTopic>,
) -> Result<(OffsetCommitResponse, Vec<GroupOffset>), Failure> {
    let (mut response, mut offsets) = (OffsetCommitResponse::default(), Vec::new());
    for topic in topics {
        let (name, mut partitions) = (topic.name, Vec::new());
        let topic_code = check_topic::<may::Consume>(call, &name).await?;
        for partition in topic.partitions {
            let metadata = partition.committed_metadata.unwrap_or_default();
            let error_code = match topic_code {
                ErrorCode::NONE => check_metadata(call, &metadata),
                code => code,
            };
            let partition_index = partition.partition_index;
            partitions.push(OffsetCommitResponsePartition {
                partition_index,
                error_code,
            });
            offsets.extend((error_code == ErrorCode::NONE).then(|| GroupOffset {
                topic: name.clone(),
                partition: partition_index,
                offset: partition.committed_offset,
                metadata,
                ..Default::default()
            }));
        }
        response
            .topics
            .push(OffsetCommitResponseTopic { name, partitions });
    }
    Ok((response, offsets))
}

fn check_size(call: &Call, request: &OffsetCommitRequest) -> Result<(), Failure> {
    let partitions = || request.topics.iter().flat_map(|it| &it.partitions);
    let bytes: usize = partitions()
        .flat_map(|it| &it.committed_metadata)
        .map(String::len)
        .sum();
    if partitions().count() <= GROUP_REQUEST_ITEMS_MAX && bytes <= GROUP_REQUEST_BYTES_MAX {
        return Ok(());
    }
    let message = format!(
        "the commit has over {GROUP_REQUEST_ITEMS_MAX} offsets or {GROUP_REQUEST_BYTES_MAX} bytes of metadata: split it"
    );
    Err(call.refuse(ErrorCode::INVALID_COMMIT_OFFSET_SIZE, message))
}

/// The code for all partitions of a topic.
async fn check_topic<P: may::OnName>(call: &Call, topic: &str) -> Result<ErrorCode, Failure> {
    if prove_topic::<P>(call, topic).await?.is_none() {
        return Ok(ErrorCode::TOPIC_AUTHORIZATION_FAILED);
    }
    // Each offset has a copy of the name, so it must be short.
    if validate_name(topic).is_err() {
        let message = format!("no topic can have this name: {topic:?}");
        return Ok(call
            .refuse(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION, message)
            .code);
    }
    Ok(ErrorCode::NONE)
}

fn check_metadata(call: &Call, metadata: &str) -> ErrorCode {
    if metadata.len() <= CLASSIC_METADATA_BYTES_MAX {
        return ErrorCode::NONE;
    }
    let message =
        format!("an offset has over {CLASSIC_METADATA_BYTES_MAX} bytes of metadata: shorten it");
    call.refuse(ErrorCode::OFFSET_METADATA_TOO_LARGE, message)
        .code
}

/// Gives the coordinator's codes to the partitions that it has heard of.
fn fill<'a>(partitions: impl Iterator<Item = &'a mut ErrorCode>, codes: Vec<ErrorCode>) {
    let mut codes = codes.into_iter();
    for code in partitions.filter(|it| **it == ErrorCode::NONE) {
        *code = codes.next().unwrap_or(ErrorCode::UNKNOWN_SERVER_ERROR);
    }
}
