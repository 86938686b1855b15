//! One attempt of each call about a key, with its result in the terms of the checker.

use std::time::Duration;

use bytes::Bytes;
use kelda_proto::{
    payload,
    v1::{
        self, ErrorReason, delete_key_request, produce_service_client::ProduceServiceClient,
        put_key_request, table_service_client::TableServiceClient,
    },
};
use serde::Serialize;
use tonic::{Status, transport::Channel};
use tonic_types::StatusExt as _;

use crate::{
    cluster::{is_transient, reason},
    wait::eventually,
    workloads::random,
};

/// The topic of a call that names no other.
pub const TOPIC: &str = "table";

/// Longer than a leader tries to renew its lease.
const ATTEMPT_TIMEOUT: Duration = Duration::from_millis(1500);

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case", tag = "kind", content = "revision")]
pub enum Condition {
    Absent,
    Present,
    Revision(i64),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Method {
    Get,
    Put,
    Delete,
    Produce,
}

#[derive(Clone, Debug, Serialize)]
pub struct Call {
    pub topic: &'static str,
    pub key: String,
    pub method: Method,
    /// A write without one is a tombstone.
    pub value: Option<String>,
    pub condition: Option<Condition>,
    #[serde(skip)]
    pub headers: Vec<v1::Header>,
    #[serde(skip)]
    pub idempotency_key: String,
    #[serde(skip)]
    pub writer: Option<v1::KeyWriter>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case", tag = "kind")]
pub enum Outcome {
    Found { value: String, revision: i64 },
    Absent,
    Written { revision: i64 },
    Mismatch { revision: Option<i64> },
    Unknown,
}

impl Outcome {
    pub fn revision(&self) -> Option<i64> {
        match *self {
            Self::Found { revision, .. } | Self::Written { revision } => Some(revision),
            Self::Mismatch { revision } => revision,
            Self::Absent | Self::Unknown => None,
        }
    }

    pub fn is_written(&self) -> bool {
        matches!(self, Self::Written { .. })
    }
}

impl Call {
    pub fn get(key: &str) -> Self {
        Self {
            topic: TOPIC,
            key: key.to_owned(),
            method: Method::Get,
            value: None,
            condition: None,
            headers: Vec::new(),
            idempotency_key: String::new(),
            writer: None,
        }
    }

    /// It has an idempotency key, so it may be repeated.
    pub fn put(key: &str, value: &str) -> Self {
        Self {
            method: Method::Put,
            value: Some(value.to_owned()),
            ..Self::delete(key)
        }
    }

    /// As [`Call::put`].
    pub fn delete(key: &str) -> Self {
        Self {
            method: Method::Delete,
            idempotency_key: random().to_string(),
            ..Self::get(key)
        }
    }

    pub fn only_if(mut self, condition: Condition) -> Self {
        self.condition = Some(condition);
        self
    }

    pub fn on(self, topic: &'static str) -> Self {
        Self { topic, ..self }
    }

    /// Repeats it until the node answers.
    pub async fn answer(&self, node: &Channel) -> Outcome {
        eventually("the node answers a call about a key", || async {
            let attempt = self.attempt(node).await;
            attempt.inspect_err(assert_transient).ok()
        })
        .await
    }

    pub async fn attempt(&self, node: &Channel) -> Result<Outcome, Status> {
        let result = in_time(async {
            let revision = match self.method {
                Method::Get => return self.send_get(node).await,
                Method::Put => self.send_put(node).await?,
                Method::Delete => self.send_delete(node).await?,
                Method::Produce => self.send_produce(node).await?,
            };
            Ok(Outcome::Written { revision })
        });
        result.await.or_else(|status| match reason(&status) {
            Some(ErrorReason::KeyNotFound) => Ok(Outcome::Absent),
            Some(ErrorReason::RevisionMismatch) => {
                let metadata = status.get_details_error_info().expect("it is set").metadata;
                let revision = metadata
                    .get("revision")
                    .map(|it| it.parse().expect("a number"));
                Ok(Outcome::Mismatch { revision })
            }
            _ => Err(status),
        })
    }

    async fn send_get(&self, node: &Channel) -> Result<Outcome, Status> {
        let request = v1::GetKeyRequest {
            topic: self.topic.to_owned(),
            key: Some(bytes(&self.key)),
            topic_id: None,
        };
        let response = tables(node).get_key(request).await?;
        let entry = response.into_inner().entry.expect("it is set");
        Ok(Outcome::Found {
            value: text(entry.value()),
            revision: entry.revision.expect("it is set"),
        })
    }

    async fn send_put(&self, node: &Channel) -> Result<i64, Status> {
        use put_key_request::Condition::{IfAbsent, IfPresent, IfRevision};
        let request = v1::PutKeyRequest {
            topic: self.topic.to_owned(),
            key: Some(bytes(&self.key)),
            value: bytes(self.value.as_ref().expect("it is set")),
            headers: self.headers.clone(),
            condition: self.condition.map(|condition| match condition {
                Condition::Absent => IfAbsent(true),
                Condition::Present => IfPresent(true),
                Condition::Revision(revision) => IfRevision(revision),
            }),
            idempotency_key: self.idempotency_key.clone(),
            writer: self.writer.clone(),
            ..Default::default()
        };
        let response = tables(node).put_key(request).await?;
        Ok(response.get_ref().revision.expect("it is set"))
    }

    async fn send_delete(&self, node: &Channel) -> Result<i64, Status> {
        use delete_key_request::Condition::{IfPresent, IfRevision};
        let request = v1::DeleteKeyRequest {
            topic: self.topic.to_owned(),
            key: Some(bytes(&self.key)),
            condition: self.condition.map(|condition| match condition {
                Condition::Absent => panic!("DeleteKey has no such condition"),
                Condition::Present => IfPresent(true),
                Condition::Revision(revision) => IfRevision(revision),
            }),
            idempotency_key: self.idempotency_key.clone(),
            writer: self.writer.clone(),
            topic_id: None,
        };
        let response = tables(node).delete_key(request).await?;
        Ok(response.get_ref().revision.expect("it is set"))
    }

    /// The record is the second of its batch, so a leader must look past the first key.
    async fn send_produce(&self, node: &Channel) -> Result<i64, Status> {
        let record = keyed(&self.key, self.value.as_deref());
        let request = v1::ProduceRequest {
            topic: self.topic.to_owned(),
            payload: payload::records(vec![keyed("filler", Some("")), record]),
            idempotency_key: self.idempotency_key.clone(),
            ..Default::default()
        };
        let mut service = ProduceServiceClient::new(node.clone());
        let response = service.produce(request).await?;
        Ok(response.get_ref().partitions[0]
            .base_offset
            .expect("it is set")
            + 1)
    }
}

/// Gives up a call to a node that may be paused or cut off.
pub async fn in_time<T>(call: impl Future<Output = Result<T, Status>>) -> Result<T, Status> {
    let result = tokio::time::timeout(ATTEMPT_TIMEOUT, Box::pin(call)).await;
    result.unwrap_or_else(|_| Err(Status::deadline_exceeded("the test has given up")))
}

pub fn assert_transient(status: &Status) {
    assert!(is_transient(status), "{status:?}");
}

pub fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

pub fn tables(channel: &Channel) -> TableServiceClient<Channel> {
    TableServiceClient::new(channel.clone())
}

pub fn bytes(text: &str) -> Bytes {
    Bytes::copy_from_slice(text.as_bytes())
}

/// Without a value, it is a tombstone.
pub fn keyed(key: &str, value: Option<&str>) -> v1::LogRecord {
    v1::LogRecord {
        key: Some(bytes(key)),
        value: value.map(bytes),
        ..Default::default()
    }
}
