//! The authentication layer: credentials, the end of open calls, the age of grants, and `--auth report`.

mod cluster;
mod credentials;
mod layer;
mod streams;

use kelda_proto::{
    payload,
    v1::{
        self, ErrorReason, auth_service_client::AuthServiceClient,
        consume_service_client::ConsumeServiceClient, produce_service_client::ProduceServiceClient,
        revoke_tokens_request::Target,
    },
};
use kelda_server::middleware::auth::token;
use kelda_types::access::{Operation, Permission, Resource};
use support::{
    reader::follow,
    record,
    secure::{SecureChannel, SecureNode},
    wait::soon,
};
use tonic::{Status, Streaming};
use tonic_types::StatusExt as _;

const TOPIC: &str = "orders";
const GROUP: &str = "billing";

async fn node() -> SecureNode {
    let node = SecureNode::start().await;
    node.create_topic(TOPIC, 1).await;
    node
}

fn new_secret() -> String {
    token::generate().expect("random numbers")
}

/// To produce to [`TOPIC`], to consume it, and to be in [`GROUP`].
fn permissions() -> Vec<v1::Permission> {
    let permission = |operation, resource| (&Permission::new(operation, resource)).into();
    vec![
        permission(Operation::Produce, Resource::Topic(TOPIC)),
        permission(Operation::Consume, Resource::Topic(TOPIC)),
        permission(Operation::Consume, Resource::ConsumerGroup(GROUP)),
    ]
}

fn grants(principal: &str) -> Vec<v1::Grant> {
    let grant = |it| v1::Grant {
        principal: principal.to_owned(),
        permission: Some(it),
    };
    permissions().into_iter().map(grant).collect()
}

async fn grant(admin: SecureChannel, principal: &str) {
    let request = v1::AddGrantsRequest {
        grants: grants(principal),
    };
    AuthServiceClient::new(admin)
        .add_grants(request)
        .await
        .expect("granted");
}

async fn remove_grants(admin: SecureChannel, principal: &str) {
    let request = v1::RemoveGrantsRequest {
        grants: grants(principal),
    };
    AuthServiceClient::new(admin)
        .remove_grants(request)
        .await
        .expect("removed");
}

async fn revoke(admin: SecureChannel, principal: &str) -> Result<(), ErrorReason> {
    let target = Some(Target::Principal(principal.to_owned()));
    outcome(
        AuthServiceClient::new(admin)
            .revoke_tokens(v1::RevokeTokensRequest { target })
            .await,
    )
    .map(drop)
}

fn reason(status: &Status) -> ErrorReason {
    let info = status.get_details_error_info();
    info.and_then(|it| ErrorReason::of_name(&it.reason))
        .unwrap_or_else(|| panic!("no reason: {status:?}"))
}

fn outcome<T>(result: Result<tonic::Response<T>, Status>) -> Result<T, ErrorReason> {
    result
        .map(tonic::Response::into_inner)
        .map_err(|it| reason(&it))
}

async fn who(channel: SecureChannel) -> Result<String, ErrorReason> {
    outcome(
        AuthServiceClient::new(channel)
            .who_am_i(v1::WhoAmIRequest {})
            .await,
    )
    .map(|it| it.principal)
}

/// Returns the offset of the record.
async fn produce(channel: SecureChannel, value: &str) -> Result<i64, ErrorReason> {
    let request = v1::ProduceRequest {
        topic: TOPIC.to_owned(),
        payload: payload::records(vec![record(value)]),
        ..Default::default()
    };
    outcome(ProduceServiceClient::new(channel).produce(request).await)
        .map(|it| it.partitions[0].base_offset())
}

/// A stream whose first message has come.
async fn consume(channel: SecureChannel) -> Streaming<v1::ConsumeResponse> {
    // No heartbeat may help the node to notice anything.
    let request = v1::ConsumeRequest {
        heartbeat_interval_ms: 60_000,
        ..follow(TOPIC)
    };
    opened(ConsumeServiceClient::new(channel).consume(request).await).await
}

async fn opened<T>(response: Result<tonic::Response<Streaming<T>>, Status>) -> Streaming<T> {
    let mut stream = response.expect("opened").into_inner();
    soon("a first message", stream.message())
        .await
        .expect("allowed")
        .expect("a message");
    stream
}

async fn end<T>(mut stream: Streaming<T>) -> ErrorReason {
    soon("the stream ends", async {
        loop {
            match stream.message().await {
                Ok(message) => assert!(message.is_some(), "it ended without an error"),
                Err(status) => return reason(&status),
            }
        }
    })
    .await
}
