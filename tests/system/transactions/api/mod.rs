//! `TransactionService` as a bare stub sees it.

mod calls;
mod keys;
mod tenants;

use kelda_proto::v1::{self, ErrorReason};
use support::{TestNode, assert_refused};
use tonic::Status;

/// A node with the topics `a` and `b` of two partitions each.
async fn node() -> TestNode {
    let node = TestNode::ephemeral().await;
    for name in ["a", "b"] {
        node.create_topic(name, 2).await;
    }
    node
}

fn keyed(key: &str, request: v1::TransactRequest) -> v1::TransactRequest {
    v1::TransactRequest {
        idempotency_key: key.to_owned(),
        ..request
    }
}

/// Only if partition 0 of the topic ends there.
fn if_end(topic: &str, offset: i64, mut request: v1::TransactRequest) -> v1::TransactRequest {
    request.conditions.push(v1::TransactCondition {
        topic: topic.to_owned(),
        partition: Some(0),
        condition: Some(v1::transact_condition::Condition::IfEndOffset(offset)),
        ..Default::default()
    });
    request
}

fn offsets(response: &v1::TransactResponse) -> Vec<i64> {
    let acks = response.appends.iter().flat_map(|it| &it.partitions);
    acks.map(|it| it.base_offset.unwrap()).collect()
}

/// An empty `item` stands for none.
#[track_caller]
fn refused(
    outcome: Result<impl std::fmt::Debug, Status>,
    reason: ErrorReason,
    item: &str,
) -> Status {
    let status = outcome.unwrap_err();
    let metadata = assert_refused(&status, reason.meaning().code, reason);
    assert_eq!(
        metadata.get("item").map_or("", String::as_str),
        item,
        "{status:?}"
    );
    assert!(status.message().starts_with(item), "{status:?}");
    status
}
