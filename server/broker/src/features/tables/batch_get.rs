//! Gets many keys in one call.
//!
//! The first key is a plain get, which may wait and fail. Any trouble with a later key only ends the response before it.

use std::{
    sync::atomic::{AtomicU64, Ordering::Relaxed},
    time::Duration,
};

use bytes::Bytes;
use futures::{FutureExt as _, future::join_all};
use kelda_admission::Answer;
use kelda_proto::{
    internal::v1::{TableResponse, table_request::Question},
    v1::{self, ErrorReason, KeyResult},
};
use kelda_telemetry::Trace;
use kelda_types::Amount;
use prost::Message as _;
use tokio::time::{Instant, timeout};

use super::{
    KeyReader,
    entry::memory,
    reads::{PAGE_BYTES, UNRESERVED_BYTES_MAX},
};
use crate::{
    Error,
    produce::table_rules::{checked_key, partition_of},
};

/// Hides the round trips to leaders on other nodes.
const KEYS_AT_ONCE: u64 = 16;
/// The time in which later keys are begun, and the time that each gets.
const LATER_TIME: Duration = Duration::from_millis(250);

impl KeyReader {
    /// The newest records of the first keys of the request, or of all.
    pub async fn batch_get(
        &self,
        request: &v1::BatchGetKeysRequest,
        answer: &Answer,
    ) -> Result<v1::BatchGetKeysResponse, Error> {
        let _span = Trace::current().messaging("receive", self.proof.name());
        let first = v1::GetKeyRequest {
            key: Some(checked_key("keys", request.keys.first())?),
            ..v1::GetKeyRequest::default()
        };
        let found = self.newest(&first, answer).await;
        self.tables.count("get", &found);
        let entry = match found {
            Err(error) if error.reason() == ErrorReason::KeyNotFound => None,
            found => Some(found?),
        };
        let response = v1::BatchGetKeysResponse {
            results: self.results(entry, &request.keys[1..], answer).await,
            topic_id: self.topic.topic.id.0,
            schema_version: self.topic.topic.schema_version(),
        };
        // Entries that were read but did not fit have reserved memory too.
        answer.shrink_to(response.encoded_len());
        Ok(response)
    }

    async fn results(
        &self,
        first: Option<v1::KeyEntry>,
        mut later: &[Bytes],
        answer: &Answer,
    ) -> Vec<KeyResult> {
        let (started, unreserved) = (Instant::now(), AtomicU64::new(0));
        let mut bytes = first.as_ref().map_or(0, memory);
        let mut results = vec![KeyResult { entry: first }];
        while !later.is_empty() && bytes < PAGE_BYTES && started.elapsed() < LATER_TIME {
            // Entries that will hardly fit are not read.
            let fitting = (PAGE_BYTES - bytes) * results.len() as u64 / bytes.max(1);
            let count = later.len().min(fitting.clamp(1, KEYS_AT_ONCE) as usize);
            let reads = later[..count]
                .iter()
                .map(|key| self.later(key, answer, &unreserved));
            for found in join_all(reads).await {
                let found = found.filter(|it| bytes < PAGE_BYTES && self.deliver(it).is_ok());
                let Some(mut found) = found else {
                    return results;
                };
                let entry = found.entries.pop();
                let outcome = if entry.is_some() { "ok" } else { "absent" };
                self.tables.metrics.tables().key_call("get", outcome);
                bytes += entry.as_ref().map_or(0, memory);
                results.push(KeyResult { entry });
            }
            later = &later[count..];
        }
        results
    }

    /// It does not wait for memory: calls that hold some would wait for each other.
    async fn later(
        &self,
        key: &Bytes,
        answer: &Answer,
        unreserved: &AtomicU64,
    ) -> Option<TableResponse> {
        let question = Question::Get(checked_key("keys", Some(key)).ok()?);
        let asking = self.ask(partition_of(&self.topic, key), question, Amount::default());
        let found = timeout(LATER_TIME, asking).await.ok()?.ok()?;
        let mut bytes = unreserved.load(Relaxed) + found.entries.first().map_or(0, memory);
        if bytes > UNRESERVED_BYTES_MAX {
            answer.hold(bytes as usize).now_or_never()?;
            bytes = 0;
        }
        unreserved.store(bytes, Relaxed);
        Some(found)
    }
}
