//! The APIs of consumer groups. Any node serves them, since the broker forwards each call to its coordinator.

mod admin;
mod codes;
mod commits;
mod members;
mod offsets;

use std::sync::Arc;

pub(crate) use admin::{delete_groups, describe_groups, list_groups};
pub(crate) use commits::{offset_commit, offset_delete, txn_offset_commit};
use kelda_broker::{ConsumerGroupCaller, Proof, may};
use kelda_kafka::{
    ErrorCode,
    messages::{FindCoordinatorRequest, FindCoordinatorResponse},
};
use kelda_proto::v1::ErrorReason;
pub(crate) use members::{heartbeat, join_group, leave_group, sync_group};
pub(crate) use offsets::offset_fetch;

use crate::{Call, Failure, metadata::Brokers};

/// The values of [`FindCoordinatorRequest::key_type`].
const GROUP_KEY: i8 = 0;
const TRANSACTION_KEY: i8 = 1;

pub(crate) async fn find_coordinator(
    call: &Call,
    request: FindCoordinatorRequest,
) -> Result<FindCoordinatorResponse, Failure> {
    let group = match request.key_type {
        // Old clients that have no consumer group ask for the empty name.
        GROUP_KEY if request.key.is_empty() => group_if_valid(call, "").await?,
        GROUP_KEY => Some(group::<may::DescribeGroup>(call, &request.key).await?),
        TRANSACTION_KEY => None,
        other => {
            let message = format!(
                "there are no coordinators of type {other}: ask for a consumer group or a transactional id"
            );
            return Err(call.refuse(ErrorCode::INVALID_REQUEST, message));
        }
    };
    let brokers = Brokers::of(call);
    let broker = match request.key_type {
        // Not the leader of its home: KafkaJS asks before each request, and does not retry an EndTxn that has changed its connection.
        TRANSACTION_KEY => brokers.steady_for(&request.key),
        _ => brokers.serving(group.and_then(|it| it.known_coordinator())),
    };
    Ok(FindCoordinatorResponse {
        node_id: broker.id,
        host: broker.host.clone(),
        port: broker.port,
        ..Default::default()
    })
}

/// Checks the caller's permission on a consumer group, which need not exist.
pub(crate) async fn group<P: may::OnGroup>(
    call: &Call,
    name: &str,
) -> Result<ConsumerGroupCaller<P>, Failure> {
    group_if_valid(call, name).await?.ok_or_else(|| {
        let message = format!("group.id must match [a-zA-Z0-9._-]{{1,200}} and not be . or ..: choose another than {name:?}");
        call.refuse(ErrorCode::INVALID_GROUP_ID, message)
    })
}

/// As [`group`], but `None` if no consumer group can have this name.
async fn group_if_valid<P: may::OnGroup>(
    call: &Call,
    name: &str,
) -> Result<Option<ConsumerGroupCaller<P>>, Failure> {
    let broker = &call.port.broker;
    let proof = prove(call, name).await?;
    let reader = broker.reader().for_client(Arc::clone(&call.client));
    match broker
        .consumer_groups()
        .caller(proof, reader, call.throttle.clone())
    {
        Err(error) if error.reason() == ErrorReason::InvalidField => Ok(None),
        caller => caller.map(Some).map_err(|error| call.failed(error)),
    }
}

async fn prove<P: may::OnName>(call: &Call, name: &str) -> Result<Proof<P>, Failure> {
    Proof::for_name(&call.authorizer, name)
        .await
        .map_err(|error| call.failed(error))
}

/// `None` if the caller lacks the permission. Any other failure concerns the whole request, where clients expect a retriable code.
pub(crate) async fn prove_topic<P: may::OnName>(
    call: &Call,
    topic: &str,
) -> Result<Option<Proof<P>>, Failure> {
    match prove(call, topic).await {
        Err(failure) if failure.code == ErrorCode::TOPIC_AUTHORIZATION_FAILED => Ok(None),
        proof => proof.map(Some),
    }
}
