//! The JSON of the protocol, and the operations that need no connection.

use std::path::PathBuf;
use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use bytes::Bytes;
use kelda_client::v1::{Compression, GroupTopics, Header, LogRecord, QueueConfig, RecordBatch};
use kelda_client::{Checkpoint, Error, RecordValue as _, parse_mode};
use kelda_proto::{batch, limits, partitioner, rpc};
use prost::Message as _;
use serde::{Deserialize, Deserializer};
use serde_json::{Value, json};

use crate::Answer;

/// The fields of all operations.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct Request {
    pub(crate) id: u64,
    pub(crate) op: String,
    pub(crate) name: String,
    pub(crate) topic: String,
    pub(crate) group: String,
    pub(crate) prefix: Option<String>,
    pub(crate) kind: String,
    pub(crate) mode: Option<String>,
    pub(crate) outcome: String,
    pub(crate) servers: Vec<String>,
    pub(crate) records: Vec<Record>,
    pub(crate) outputs: Vec<Output>,
    pub(crate) transform: Option<bool>,
    pub(crate) partitions: u32,
    pub(crate) replication_factor: i32,
    pub(crate) per_second: i64,
    pub(crate) count: usize,
    pub(crate) job: usize,
    pub(crate) ca_file: Option<PathBuf>,
    pub(crate) cert_file: Option<PathBuf>,
    pub(crate) key_file: Option<PathBuf>,
    pub(crate) token_file: Option<PathBuf>,
    pub(crate) traceparent: Option<String>,
    pub(crate) position: Option<String>,
    pub(crate) partition: Option<u32>,
    pub(crate) buffer_bytes: Option<usize>,
    pub(crate) follow: Option<bool>,
    pub(crate) skip_gaps: Option<bool>,
    pub(crate) latest: Option<bool>,
    pub(crate) offset: Option<i64>,
    pub(crate) timestamp_ms: Option<i64>,
    pub(crate) concurrency: Option<usize>,
    pub(crate) session_timeout_ms: Option<i32>,
    pub(crate) lease_ms: Option<i32>,
    pub(crate) attempts_max: Option<i32>,
    pub(crate) retry_delay_ms: Option<i32>,
    pub(crate) timeout_ms: Option<u64>,
    pub(crate) linger_ms: Option<u64>,
    pub(crate) delivery_timeout_ms: Option<u64>,
    pub(crate) format: String,
    pub(crate) text: String,
    pub(crate) binary: PathBuf,
    pub(crate) batch_bytes: Option<usize>,
    pub(crate) batch_records: Option<usize>,
    pub(crate) prefetch_records: Option<usize>,
    pub(crate) processing_timeout_ms: Option<i32>,
    pub(crate) revoke_timeout_ms: Option<i32>,
    pub(crate) instance_id: Option<String>,
    pub(crate) extension_limit_ms: Option<u64>,
    pub(crate) delay_ms: Option<u64>,
    pub(crate) unwatched: Option<bool>,
    pub(crate) from_env: Option<bool>,
    pub(crate) skip_damaged: Option<bool>,
    pub(crate) idempotency_key: Option<String>,
    pub(crate) expected_offset: Option<i64>,
    pub(crate) filter: Option<String>,
    pub(crate) schema: Option<String>,
    pub(crate) if_not_exists: Option<bool>,
    pub(crate) validate_only: Option<bool>,
    pub(crate) follow_declared_filter: Option<bool>,
    pub(crate) undeclare: Option<Vec<String>>,
    pub(crate) force: Option<bool>,
    pub(crate) revert_to_version: Option<i32>,
    pub(crate) if_revision: Option<u64>,
    pub(crate) if_absent: Option<bool>,
    pub(crate) if_present: Option<bool>,
    pub(crate) ttl_ms: Option<u64>,
    pub(crate) after: Option<u64>,
    compression: Option<String>,
    key: Option<Base64>,
    value: Base64,
    headers: Option<Vec<RecordHeader>>,
    batch: Base64,
    status: Base64,
}

#[derive(Deserialize)]
pub(crate) struct Record {
    key: Option<Base64>,
    value: Option<Base64>,
    headers: Option<Vec<RecordHeader>>,
    timestamp_ms: Option<i64>,
    deliver_at_ms: Option<i64>,
    delay_ms: Option<u64>,
}

#[derive(Deserialize)]
pub(crate) struct Output {
    topic: String,
    partition: Option<u32>,
    #[serde(flatten)]
    record: Record,
}

#[derive(Deserialize)]
struct RecordHeader {
    key: String,
    value: Base64,
}

#[derive(Default)]
struct Base64(Bytes);

impl<'de> Deserialize<'de> for Base64 {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let bytes = BASE64_STANDARD.decode(String::deserialize(deserializer)?);
        Ok(Base64(bytes.map_err(serde::de::Error::custom)?.into()))
    }
}

impl Request {
    pub(crate) fn key(&self) -> Option<Bytes> {
        self.key.as_ref().map(|it| it.0.clone())
    }

    pub(crate) fn key_prefix(&self) -> Vec<u8> {
        let text = self.prefix.as_deref().unwrap_or_default();
        BASE64_STANDARD.decode(text).expect("base64")
    }

    pub(crate) fn value(&self) -> Bytes {
        self.value.0.clone()
    }

    pub(crate) fn headers(&self) -> Vec<Header> {
        let header = |it: &RecordHeader| Header::new(&it.key, it.value.0.clone());
        self.headers.iter().flatten().map(header).collect()
    }

    pub(crate) fn group_topics(&self) -> Option<GroupTopics> {
        Some(GroupTopics {
            names: vec![self.topic.clone()],
            ..GroupTopics::default()
        })
    }

    pub(crate) fn group_mode(&self) -> Result<i32, Error> {
        let mode = self.mode.as_deref().map(parse_mode).transpose()?;
        Ok(mode.unwrap_or_default().into())
    }

    pub(crate) fn queue_config(&self) -> Option<QueueConfig> {
        let config = QueueConfig {
            lease_ms: self.lease_ms,
            attempts_max: self.attempts_max,
            retry_delay_ms: self.retry_delay_ms,
            ..QueueConfig::default()
        };
        (config != QueueConfig::default()).then_some(config)
    }

    pub(crate) fn compression(&self) -> Compression {
        let name = self.compression.as_deref().unwrap_or("none");
        Compression::from_str_name(&constant("COMPRESSION", name)).expect("a compression")
    }
}

impl From<Output> for kelda_client::Output {
    fn from(given: Output) -> Self {
        let output = Self::new(given.topic, given.record.into());
        match given.partition {
            Some(partition) => output.partition(partition),
            None => output,
        }
    }
}

impl From<Record> for LogRecord {
    fn from(record: Record) -> Self {
        let headers = record.headers.into_iter().flatten().map(|it| Header {
            key: it.key,
            value: it.value.0,
            null_value: false,
        });
        let made = LogRecord {
            key: record.key.map(|it| it.0),
            value: record.value.map(|it| it.0),
            headers: headers.collect(),
            timestamp_ms: record.timestamp_ms,
            deliver_at_ms: record.deliver_at_ms,
            ..LogRecord::default()
        };
        match record.delay_ms {
            Some(delay_ms) => made.with_delay(Duration::from_millis(delay_ms)),
            None => made,
        }
    }
}

/// The name of a value of an enum in the protos.
pub(crate) fn constant(prefix: &str, name: &str) -> String {
    format!("{prefix}_{}", name.to_uppercase().replace('-', "_"))
}

pub(crate) fn duration(milliseconds: Option<u64>, default: Duration) -> Duration {
    milliseconds.map_or(default, Duration::from_millis)
}

pub(crate) fn record(record: &LogRecord) -> Value {
    let text = |bytes: &Bytes| BASE64_STANDARD.encode(bytes);
    let headers = record.headers.iter();
    let headers = headers.map(|it| json!({"key": it.key, "value": text(&it.value)}));
    json!({
        "key": record.key.as_ref().map(text),
        "value": record.value.as_ref().map(text),
        "headers": headers.collect::<Value>(),
        "timestamp_ms": record.timestamp_ms,
    })
}

pub(crate) fn record_at(partition: u32, offset: u64, read: &LogRecord) -> Value {
    let mut value = record(read);
    value["partition"] = partition.into();
    value["offset"] = offset.into();
    value
}

pub(crate) fn error(error: &Error) -> Value {
    const CODES: &str = "OK CANCELLED UNKNOWN INVALID_ARGUMENT DEADLINE_EXCEEDED NOT_FOUND ALREADY_EXISTS PERMISSION_DENIED \
        RESOURCE_EXHAUSTED FAILED_PRECONDITION ABORTED OUT_OF_RANGE UNIMPLEMENTED INTERNAL UNAVAILABLE DATA_LOSS UNAUTHENTICATED";
    let metadata = match error {
        Error::Rpc { metadata, .. } => Some(metadata),
        _ => None,
    };
    json!({
        "code": CODES.split(' ').nth(error.code() as usize),
        "reason": error.reason_name(),
        "metadata": metadata,
        "violation": error.violation().map(|it| json!({"field": it.field, "rule": it.rule, "cause": it.cause})),
        "revision": error.revision(),
        "retry_after_ms": error.retry_after().map(|it| it.as_millis()),
        "retryable": error.retryable(),
        "message": error.to_string(),
    })
}

pub(crate) fn vector(request: Request) -> Answer {
    Ok(match request.op.as_str() {
        "partition" => {
            json!({"partition": partitioner::partition_for_key(&request.key().unwrap_or_default(), request.partitions)})
        }
        "pack" => {
            let compression = request.compression();
            let records: Vec<_> = request.records.into_iter().map(LogRecord::from).collect();
            let packed = batch::pack(&records, compression)?;
            json!({"batch": BASE64_STANDARD.encode(packed.encode_to_vec())})
        }
        "unpack" => {
            let packed = RecordBatch::decode(request.batch.0).expect("a RecordBatch");
            let records = batch::unpack(&packed, limits::DECOMPRESSED_BYTES_MAX)?;
            json!({"records": records.iter().map(record).collect::<Value>()})
        }
        "decode_error" => error(
            &rpc::Status::decode(request.status.0)
                .expect("a Status")
                .into(),
        ),
        _ => {
            let saved: Checkpoint = request.position.unwrap_or_default().parse()?;
            let position = saved.position();
            let offsets: Vec<_> = position.offsets.iter().collect();
            json!({"topic_id": position.topic_id, "offsets": offsets, "position": saved.to_string()})
        }
    })
}
