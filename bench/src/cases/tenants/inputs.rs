//! The requests that cost a node most for their bytes.

use kelda_proto::{
    limits::{BATCH_RECORDS_MAX, REQUEST_BYTES_MAX},
    payload,
    v1::{self, LogRecord, produce_stream_request::Message as Sent},
};
use prost::bytes::Bytes;

use super::{MIB, senders::Call};
use crate::attacks::framed;

pub(super) const PLAIN_TOPIC: &str = "greedy.plain";
pub(super) const TYPED_TOPIC: &str = "greedy.typed";
pub(super) const THROTTLED_TOPIC: &str = "greedy.throttled";

pub(super) const PRODUCE: &str = "/kelda.v1.ProduceService/Produce";
const GRPC: &[(&str, &str)] = &[("content-type", "application/grpc")];
const JSON: &[(&str, &str)] = &[("content-type", "application/json")];
const GZIP: &[(&str, &str)] = &[
    ("content-type", "application/proto"),
    ("content-encoding", "gzip"),
];
/// A gzip member without content: the header, one empty block, the checksum and the length.
const EMPTY_MEMBER: &[u8] = b"\x1f\x8b\x08\0\0\0\0\0\0\xff\x03\0\0\0\0\0\0\0\0\0";

/// One kind of request.
#[derive(Clone, Copy)]
pub(super) enum Input {
    Forbidden,
    EmptyRecords,
    KeyedRecords,
    LargeRecords,
    UnknownFields,
    JsonValues,
    JsonRequest,
    GzipMembers,
    Throttled,
    HealthChecks,
}

/// Credentials of the tenant that sends them.
pub(super) struct Tokens {
    pub(super) greedy: String,
    pub(super) without_grants: String,
}

impl Input {
    pub(super) const ALL: [Self; 10] = [
        Self::Forbidden,
        Self::EmptyRecords,
        Self::KeyedRecords,
        Self::LargeRecords,
        Self::UnknownFields,
        Self::JsonValues,
        Self::JsonRequest,
        Self::GzipMembers,
        Self::Throttled,
        Self::HealthChecks,
    ];

    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Forbidden => "a million empty records without a grant",
            Self::EmptyRecords => "a million empty records",
            Self::KeyedRecords => "65,536 empty records with an idempotency key",
            Self::LargeRecords => "a record of 1 MB",
            Self::UnknownFields => "16 MiB of unknown fields",
            Self::JsonValues => "65,536 JSON values with a reserved name",
            Self::JsonRequest => "30,000 empty records in JSON",
            Self::GzipMembers => "4 MB of empty gzip members",
            Self::Throttled => "4 streams that wait for a quota with 4 MiB each",
            Self::HealthChecks => "4 unfinished health checks of 4 MB",
        }
    }

    pub(super) fn call(self, tokens: &Tokens) -> Call {
        let mut call = Call {
            path: PRODUCE,
            headers: GRPC,
            token: Some(tokens.greedy.clone()),
            body: self.body().into(),
            ends: !matches!(self, Self::Throttled | Self::HealthChecks),
        };
        match self {
            Self::Forbidden => call.token = Some(tokens.without_grants.clone()),
            Self::UnknownFields => call.path = "/kelda.v1.TopicService/GetTopic",
            Self::JsonRequest => call.headers = JSON,
            Self::GzipMembers => call.headers = GZIP,
            Self::Throttled => call.path = "/kelda.v1.ProduceService/ProduceStream",
            Self::HealthChecks => (call.path, call.token) = ("/grpc.health.v1.Health/Check", None),
            _ => {}
        }
        call
    }

    fn body(self) -> Vec<u8> {
        let produce = |topic: &str, record: LogRecord, count| v1::ProduceRequest {
            topic: topic.to_owned(),
            payload: payload::records(vec![record; count]),
            ..Default::default()
        };
        let empty = |count| produce(PLAIN_TOPIC, LogRecord::default(), count);
        match self {
            Self::Forbidden | Self::EmptyRecords => framed(&empty(1_000_000)),
            Self::KeyedRecords => framed(&v1::ProduceRequest {
                idempotency_key: "key".to_owned(),
                ..empty(BATCH_RECORDS_MAX)
            }),
            Self::LargeRecords => framed(&produce(PLAIN_TOPIC, value(vec![0; 1_000_000]), 1)),
            Self::UnknownFields => with_prefix(&b"\x78\0".repeat(REQUEST_BYTES_MAX / 2)),
            Self::JsonValues => framed(&v1::ProduceRequest {
                json_values: true,
                ..produce(TYPED_TOPIC, value(r#"{"name_2999":1}"#), BATCH_RECORDS_MAX)
            }),
            Self::JsonRequest => {
                let records = ["{}"; 30_000].join(",");
                let set = format!(r#"{{"records":[{records}]}}"#);
                format!(r#"{{"recordSet":{set},"topic":"{PLAIN_TOPIC}"}}"#).into_bytes()
            }
            Self::GzipMembers => EMPTY_MEMBER.repeat(200_000),
            Self::Throttled => appends(),
            Self::HealthChecks => with_prefix(&vec![0; 4_000_000])[..4_000_000].to_vec(),
        }
    }
}

fn value(value: impl Into<Bytes>) -> LogRecord {
    LogRecord {
        value: Some(value.into()),
        ..Default::default()
    }
}

fn with_prefix(message: &[u8]) -> Vec<u8> {
    let length = u32::try_from(message.len()).expect("no request is that large");
    [&[0][..], &length.to_be_bytes(), message].concat()
}

/// A hello, and more appends than the window of a stream takes.
fn appends() -> Vec<u8> {
    let send = |message| {
        let message = Some(message);
        framed(&v1::ProduceStreamRequest { message })
    };
    let hello = send(Sent::Hello(v1::ProduceHello {
        topic: THROTTLED_TOPIC.to_owned(),
        ..Default::default()
    }));
    let append = send(Sent::Append(v1::ProduceAppend {
        payload: payload::records(vec![value(vec![0; MIB - 100])]),
        ..Default::default()
    }));
    [hello, append.repeat(6)].concat()
}
