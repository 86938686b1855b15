//! AddPartitionsToTxn. It adds all of its partitions or none.

use kelda_broker::{Error, may};
use kelda_kafka::{
    ErrorCode,
    messages::{
        AddPartitionsToTxnRequest, AddPartitionsToTxnRequestTopic, AddPartitionsToTxnResponse,
        OffsetCommitResponsePartition, OffsetCommitResponseTopic,
    },
};
use kelda_proto::internal::v1::{WriterScope, writer_request::Action};
use kelda_types::TopicId;

use super::Writer;
use crate::{Call, Failure, groups::prove_topic};

const UNKNOWN: ErrorCode = ErrorCode::UNKNOWN_TOPIC_OR_PARTITION;

pub(crate) async fn add_partitions_to_txn(
    call: &Call,
    request: AddPartitionsToTxnRequest,
) -> Result<AddPartitionsToTxnResponse, Failure> {
    let (mut scope, mut response) = check(call, &request.topics).await?;
    // Another node may have told the client of a new topic or partition.
    if codes(&response).any(|it| it == UNKNOWN) {
        let caught_up = call.port.broker.topics().catch_up().await;
        caught_up.map_err(|error| call.failed(error))?;
        (scope, response) = check(call, &request.topics).await?;
    }
    if codes(&response).all(|it| it == ErrorCode::NONE) {
        let writer = Writer::new(
            call,
            &request.transactional_id,
            request.producer_id,
            request.producer_epoch,
        );
        writer.act(Action::Add(scope)).await?;
        return Ok(response);
    }
    for topic in &mut response.topics {
        for partition in &mut topic.partitions {
            if partition.error_code == ErrorCode::NONE {
                partition.error_code = ErrorCode::OPERATION_NOT_ATTEMPTED;
            }
        }
        if let Some(unknown) = topic.partitions.iter().find(|it| it.error_code == UNKNOWN) {
            let (name, number) = (&topic.name, unknown.partition_index);
            call.refuse(
                UNKNOWN,
                format!("partition {number} of topic {name:?} does not exist: create it"),
            );
        }
    }
    Ok(response)
}

async fn check(
    call: &Call,
    topics: &[AddPartitionsToTxnRequestTopic],
) -> Result<(WriterScope, AddPartitionsToTxnResponse), Failure> {
    let (mut scope, mut response) = (
        WriterScope::default(),
        AddPartitionsToTxnResponse::default(),
    );
    for topic in topics {
        let found = find(call, &topic.name).await?;
        if let Ok((id, _)) = found {
            let added = scope.topics.entry(id.0).or_default();
            added.name.clone_from(&topic.name);
            added.partitions.extend(&topic.partitions);
        }
        let partitions = topic.partitions.iter().map(|&partition_index| {
            let error_code = match (found, usize::try_from(partition_index)) {
                (Err(code), _) => code,
                (Ok((_, count)), Ok(number)) if number < count => ErrorCode::NONE,
                _ => UNKNOWN,
            };
            OffsetCommitResponsePartition {
                partition_index,
                error_code,
            }
        });
        response.topics.push(OffsetCommitResponseTopic {
            name: topic.name.clone(),
            partitions: partitions.collect(),
        });
    }
    Ok((scope, response))
}

/// The id and the partition count of a topic, or the code for all its partitions.
async fn find(call: &Call, topic: &str) -> Result<Result<(TopicId, usize), ErrorCode>, Failure> {
    let Some(proof) = prove_topic::<may::Produce>(call, topic).await? else {
        return Ok(Err(ErrorCode::TOPIC_AUTHORIZATION_FAILED));
    };
    match call.port.broker.writers().find_topic(&proof).await {
        Ok(found) => Ok(Ok(found)),
        Err(Error::UnknownTopic { .. } | Error::InvalidTopicName { .. }) => Ok(Err(UNKNOWN)),
        Err(error) => Err(call.failed(error)),
    }
}

fn codes(response: &AddPartitionsToTxnResponse) -> impl Iterator<Item = ErrorCode> {
    let partitions = response.topics.iter().flat_map(|it| &it.partitions);
    partitions.map(|it| it.error_code)
}
