//! Puts and deletes, and the writers that make their retries safe.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use kelda_proto::v1::delete_key_request::Condition as DeleteIf;
use kelda_proto::v1::put_key_request::Condition as PutIf;
use kelda_proto::v1::{DeleteKeyRequest, ErrorReason, Header, KeyWriter, LogRecord, PutKeyRequest};
use tonic::{Code, Response, Status};

use super::{Kv, copy, revision, wire_revision};
use crate::append::trace;
use crate::client::table_service;
use crate::error::Error;
use crate::producer::RecordPosition;
use crate::random;
use crate::transport::Channel;

const IDLE_WRITERS_MAX: usize = 4096;

/// The condition of a write. If it does not hold, the write fails with the reason `RevisionMismatch`: see [`Error::revision`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Condition {
    /// No condition.
    #[default]
    Always,
    /// The key has this revision.
    IfRevision(u64),
    /// The key is absent. Only for a put.
    IfAbsent,
    /// The key is present.
    IfPresent,
}

/// How [`Kv::put`] writes. `PutOptions::from` makes one with a [`Condition`].
#[derive(Clone, Debug, Default, PartialEq)]
pub struct PutOptions {
    condition: Condition,
    ttl_ms: Option<i64>,
    headers: Vec<Header>,
    json_value: bool,
}

/// The idle writers of a client. Each is a producer session on the broker, so they are used again.
#[derive(Default)]
pub(crate) struct Writers(Mutex<Vec<KeyWriter>>);

impl From<Condition> for PutOptions {
    fn from(condition: Condition) -> Self {
        PutOptions {
            condition,
            ..Self::default()
        }
    }
}

impl PutOptions {
    /// The broker deletes the key after this time, unless it has changed. At least a millisecond.
    #[must_use]
    pub fn ttl(mut self, ttl: Duration) -> Self {
        self.ttl_ms = Some(i64::try_from(ttl.as_millis()).unwrap_or(i64::MAX));
        self
    }

    /// Sets the headers of the record.
    #[must_use]
    pub fn headers(mut self, headers: Vec<Header>) -> Self {
        self.headers = headers;
        self
    }

    /// Whether the value is ProtoJSON, which a typed topic stores as its binary message. Other topics store it as it is.
    #[must_use]
    pub fn json_value(mut self, json_value: bool) -> Self {
        self.json_value = json_value;
        self
    }
}

impl Kv {
    /// Writes a value, waits until it is durable, and returns its revision. `options` may be just a [`Condition`].
    ///
    /// # Errors
    /// The broker's. After a retryable one, it is unknown whether the value was written.
    pub async fn put(
        &self,
        key: impl AsRef<[u8]>,
        value: impl Into<Bytes>,
        options: impl Into<PutOptions>,
    ) -> Result<u64, Error> {
        let options = options.into();
        let mut record = LogRecord {
            key: Some(copy(key)),
            value: Some(value.into()),
            headers: options.headers,
            ttl_ms: options.ttl_ms,
            ..LogRecord::default()
        };
        let span = trace(&self.topic, &mut record);
        let request = PutKeyRequest {
            topic: self.topic.clone(),
            key: record.key,
            value: record.value.unwrap_or_default(),
            headers: record.headers,
            ttl_ms: record.ttl_ms,
            condition: match options.condition {
                Condition::Always => None,
                Condition::IfRevision(it) => Some(PutIf::IfRevision(wire_revision(it))),
                Condition::IfAbsent => Some(PutIf::IfAbsent(true)),
                Condition::IfPresent => Some(PutIf::IfPresent(true)),
            },
            json_value: options.json_value,
            topic_id: self.topic_id,
            ..Default::default()
        };
        let called = self.write(|channel, writer| {
            let mut request = request.clone();
            request.writer = Some(writer);
            let request = self.client.request(request);
            async move { table_service(channel).put_key(request).await }
        });
        let result = Box::pin(called).await;
        if let Some(span) = span {
            span.end(result.as_ref().map(|it| RecordPosition {
                partition: it.partition.cast_unsigned(),
                offset: it.revision.map(i64::cast_unsigned),
            }));
        }
        revision(result?.revision)
    }

    /// Deletes a key, and returns the revision of its tombstone. Without a condition, it also succeeds for an absent key.
    ///
    /// # Errors
    /// As [`Kv::put`], and [`Error::Argument`] for [`Condition::IfAbsent`].
    pub async fn delete(&self, key: impl AsRef<[u8]>, condition: Condition) -> Result<u64, Error> {
        let condition = match condition {
            Condition::Always => None,
            Condition::IfRevision(it) => Some(DeleteIf::IfRevision(wire_revision(it))),
            Condition::IfPresent => Some(DeleteIf::IfPresent(true)),
            Condition::IfAbsent => {
                let advice = "only a put can demand an absent key: choose another condition";
                return Err(Error::Argument { advice });
            }
        };
        let request = DeleteKeyRequest {
            topic: self.topic.clone(),
            key: Some(copy(key)),
            condition,
            topic_id: self.topic_id,
            ..Default::default()
        };
        let called = self.write(|channel, writer| {
            let mut request = request.clone();
            request.writer = Some(writer);
            let request = self.client.request(request);
            async move { table_service(channel).delete_key(request).await }
        });
        let result = Box::pin(called).await;
        revision(result?.revision)
    }

    /// Gives a writer to the attempts of one write.
    async fn write<T, F, Answer>(&self, mut attempt: F) -> Result<T, Error>
    where
        F: FnMut(Channel, KeyWriter) -> Answer,
        Answer: Future<Output = Result<Response<T>, Status>>,
    {
        let pool = &self.client.parts.writers;
        let (mut writer, mut is_replaced) = (pool.take(), false);
        loop {
            let called = self.client.call(|it| attempt(it, writer.clone())).await;
            pool.release(writer, &called.result);
            // The broker would not recognise a new writer's repeat of an attempt that it has stored.
            if called.unsure {
                return called.result.map_err(in_doubt);
            } else if is_replaced || !refuses_writer(&called.result) {
                return called.result;
            }
            (writer, is_replaced) = (new_writer(), true);
        }
    }
}

/// A lost grant or a full index refuses only the last attempt, and says nothing of an earlier one.
fn in_doubt(error: Error) -> Error {
    match error.code() {
        Code::FailedPrecondition | Code::PermissionDenied | Code::Unauthenticated => {
            let message = format!("an attempt may be stored, and its repeat was refused: {error}");
            Error::Rpc {
                code: Code::Unavailable,
                reason: None,
                reason_name: None,
                message,
                metadata: BTreeMap::new(),
                retry_after: None,
            }
        }
        _ => error,
    }
}

fn new_writer() -> KeyWriter {
    KeyWriter {
        id: format!("{:016x}{:016x}", random::number(), random::number()),
        sequence: 0,
    }
}

fn refuses_writer<T>(result: &Result<T, Error>) -> bool {
    matches!(
        result.as_ref().err().and_then(Error::reason),
        Some(ErrorReason::SessionNotOwned | ErrorReason::ProducerFenced)
    )
}

impl Writers {
    fn take(&self) -> KeyWriter {
        self.idle().pop().unwrap_or_else(new_writer)
    }

    fn release<T>(&self, writer: KeyWriter, result: &Result<T, Error>) {
        let mut idle = self.idle();
        if refuses_writer(result) {
            // After a change of the client's principal, the other writers would be refused too.
            idle.clear();
        } else if let Some(sequence) = writer.sequence.checked_add(1)
            && idle.len() < IDLE_WRITERS_MAX
        {
            idle.push(KeyWriter { sequence, ..writer });
        }
    }

    fn idle(&self) -> MutexGuard<'_, Vec<KeyWriter>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
