//! The calls about keys, from bare stubs.

mod batches;
mod limits;
mod lists;
mod multiplexed;
mod recovery;
mod watches;
mod writes;

use kelda_proto::v1::{self, ErrorReason, put_key_request::Condition};
use tonic::{Status, transport::Channel};
use tonic_types::StatusExt as _;

use crate::tables::fixtures::{TOPIC, bytes, tables};

/// With a key index, and without compaction.
fn streams() -> v1::TopicConfig {
    v1::TopicConfig {
        key_index: Some(true),
        ..Default::default()
    }
}

fn request(key: &str, value: &str, condition: Option<Condition>) -> v1::PutKeyRequest {
    v1::PutKeyRequest {
        topic: TOPIC.into(),
        key: Some(bytes(key)),
        value: bytes(value),
        condition,
        ..Default::default()
    }
}

async fn send(channel: &Channel, request: v1::PutKeyRequest) -> Result<i64, Status> {
    let written = tables(channel).put_key(request).await?;
    Ok(written.into_inner().revision.unwrap())
}

async fn put(channel: &Channel, key: &str, value: &str) -> Result<i64, Status> {
    send(channel, request(key, value, None)).await
}

async fn delete(channel: &Channel, key: &str) {
    let request = v1::DeleteKeyRequest {
        topic: TOPIC.into(),
        key: Some(bytes(key)),
        ..Default::default()
    };
    tables(channel).delete_key(request).await.unwrap();
}

async fn get(channel: &Channel, key: &str) -> Result<v1::KeyEntry, Status> {
    let request = v1::GetKeyRequest {
        topic: TOPIC.into(),
        key: Some(bytes(key)),
        topic_id: None,
    };
    Ok(tables(channel)
        .get_key(request)
        .await?
        .into_inner()
        .entry
        .unwrap())
}

/// Returns the metadata of the error.
#[track_caller]
fn refused<T: std::fmt::Debug>(
    result: Result<T, Status>,
    reason: ErrorReason,
) -> std::collections::HashMap<String, String> {
    let status = result.unwrap_err();
    let info = status.get_details_error_info().unwrap();
    assert_eq!(
        format!("ERROR_REASON_{}", info.reason),
        reason.as_str_name(),
        "{status:?}"
    );
    info.metadata
}
