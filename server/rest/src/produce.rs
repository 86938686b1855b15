//! `POST /topics/TOPIC`: the body is the value of one record. On a typed topic it may have several messages in JSON.

use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use http::{HeaderMap, HeaderName, HeaderValue, Response, header};
use kelda_connect::{Encoding, Messages, Precheck, read_body};
use kelda_proto::{
    limits::{RECORD_BYTES_MAX, RECORD_HEADERS_MAX},
    payload,
    v1::{Header, LogRecord, ProduceRequest, ProduceResponse},
};
use kelda_types::parse::start::{due_time, moment};
use prost::Message as _;
use serde::Serialize;
use tonic::{Code, Status, body::Body};

use crate::{
    call::{BINARY_TYPES, Caller, decode, is_type, json_response, unexpected},
    lines,
    query::{Query, count, invalid, milliseconds, zoned},
};

const PRODUCE: &str = "/kelda.v1.ProduceService/Produce";
const PARAMETERS: &[&str] = &[
    "key",
    "header",
    "partition",
    "expected_offset",
    "timestamp",
    "delay",
    "deliver_at",
    "ttl",
    "tombstone",
    "key_header",
    "copy_header",
    "idempotency_header",
];
const KEY_HEADER: &str = "kelda-key";
const HEADER_PREFIX: &str = "kelda-header-";
/// The broker reads it, for every protocol.
const IDEMPOTENCY_HEADER: &str = "idempotency-key";
/// Every reader of the topic would see them.
const SECRET_HEADERS: [&str; 3] = ["authorization", "proxy-authorization", "cookie"];

/// A produce that lacks only its value.
#[derive(Debug)]
pub(crate) struct Produce {
    pub(crate) request: ProduceRequest,
    pub(crate) record: LogRecord,
    is_tombstone: bool,
}

#[derive(Serialize)]
struct Produced {
    topic: String,
    partition: i32,
    offset: Option<i64>,
    duplicate: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    count: Option<i32>,
}

impl Produce {
    /// Sets `Idempotency-Key` in `headers` if the query names another header for it.
    pub(crate) fn parse(
        topic: &str,
        query: &str,
        headers: &mut HeaderMap,
        now_ms: i64,
    ) -> Result<Self, Status> {
        let query = Query::parse(query, PARAMETERS)?;
        if let Some(key) = query.get("idempotency_header", |it| required(headers, it))? {
            headers.insert(IDEMPOTENCY_HEADER, key);
        }
        query.not_both("delay", "deliver_at")?;
        let delayed = query
            .get("delay", milliseconds)?
            .map(|it| now_ms.saturating_add(it));
        let due = |text: &str| zoned(text, due_time).map_err(|it| it.replace("--delay", "delay"));
        let content_type = headers
            .get(header::CONTENT_TYPE)
            .map(HeaderValue::as_bytes)
            .unwrap_or_default();
        Ok(Self {
            request: ProduceRequest {
                topic: topic.to_owned(),
                partition: query.get("partition", count)?,
                expected_offset: query.get("expected_offset", count)?,
                json_values: !BINARY_TYPES.iter().any(|it| is_type(content_type, it)),
                ..ProduceRequest::default()
            },
            record: LogRecord {
                key: key(&query, headers)?,
                value: None,
                headers: record_headers(&query, headers)?,
                timestamp_ms: query.get("timestamp", |it| zoned(it, moment))?,
                deliver_at_ms: query.get("deliver_at", due)?.or(delayed),
                ttl_ms: query.get("ttl", milliseconds)?,
            },
            is_tombstone: query.flag("tombstone")?,
        })
    }

    pub(crate) async fn run(self, caller: Caller, body: Body) -> Result<Response<Body>, Status> {
        let topic = self.request.topic.clone();
        let is_json = self.request.json_values && !self.is_tombstone;
        let messages = if is_json && let Some(name) = (caller.type_of)(&topic) {
            Box::pin(self.send_messages(caller, body, name)).await?
        } else {
            self.send_value(caller, body).await?
        };
        let response: ProduceResponse = decode(messages.single().await?)?;
        let ack = response.partitions.first().ok_or_else(unexpected)?;
        Ok(json_response(&Produced {
            topic,
            partition: ack.partition,
            offset: ack.base_offset,
            duplicate: ack.duplicate,
            count: (ack.record_count > 1).then_some(ack.record_count),
        }))
    }

    async fn send_value(self, caller: Caller, body: Body) -> Result<Messages, Status> {
        let (backend, mut head) = (caller.backend, caller.head);
        let encoding = Encoding::of(&head.headers)?;
        let room = backend.room(&head.extensions);
        let precheck = Precheck::offer(&mut head.extensions);
        // The stack polls this after it has admitted the call, so a stranger's body is never buffered.
        let request = async move {
            precheck.run(&self.request.topic).await?;
            let (value, _room) = read_body(body, encoding, RECORD_BYTES_MAX, room).await?;
            self.encode(value)
        };
        backend.call(head, PRODUCE, request).await
    }

    async fn send_messages(
        self,
        caller: Caller,
        body: Body,
        message_name: String,
    ) -> Result<Messages, Status> {
        let Self {
            mut request,
            mut record,
            ..
        } = self;
        let (backend, mut head) = (caller.backend, caller.head);
        let encoding = Encoding::of(&head.headers)?;
        let room = backend.room(&head.extensions);
        let precheck = Precheck::offer(&mut head.extensions);
        // The content type of the body is not that of the stored value.
        if let Some(sent) = head.headers.get(header::CONTENT_TYPE) {
            record
                .headers
                .pop_if(|it| it.key == "content-type" && it.value == sent.as_bytes());
        }
        let refusal = Arc::new(OnceLock::new());
        let noted = Arc::clone(&refusal);
        let request = async move {
            precheck.run(&request.topic).await?;
            let (body, room) = read_body(body, encoding, RECORD_BYTES_MAX, room).await?;
            room.offload(body.len(), move |mut room| {
                match lines::records(&record, body, &message_name, &mut room) {
                    Ok(records) => request.payload = payload::records(records),
                    // This refusal reveals the topic. So the call goes on without records, and the broker checks the permission.
                    Err(status) => drop(noted.set(status)),
                }
                Ok(Bytes::from(request.encode_to_vec()))
            })
            .await
        };
        match (backend.call(head, PRODUCE, request).await, refusal.get()) {
            (Err(status), Some(own)) if status.code() == Code::InvalidArgument => {
                Err(Status::clone(own))
            }
            (outcome, _) => outcome,
        }
    }

    fn encode(mut self, value: Bytes) -> Result<Bytes, Status> {
        if self.is_tombstone && !value.is_empty() {
            return Err(invalid(
                "tombstone",
                "a tombstone has no value: send no body",
            ));
        }
        self.record.value = (!self.is_tombstone).then_some(value);
        self.request.payload = payload::records(vec![self.record]);
        Ok(self.request.encode_to_vec().into())
    }
}

fn key(query: &Query, headers: &HeaderMap) -> Result<Option<Bytes>, Status> {
    let named = query.get("key_header", |it| required(headers, it))?;
    let of_headers = headers.get_all(KEY_HEADER).iter().chain(&named);
    let of_headers = of_headers.map(|it| Bytes::copy_from_slice(it.as_bytes()));
    let mut keys = query.values("key").cloned().chain(of_headers);
    match (keys.next(), keys.next()) {
        (key, None) => Ok(key),
        _ => Err(invalid(
            "key",
            "a record has one key: give one of key, key_header and Kelda-Key, once",
        )),
    }
}

fn record_headers(query: &Query, headers: &HeaderMap) -> Result<Vec<Header>, Status> {
    let mut pairs = Vec::new();
    for pair in query.values("header") {
        let mut halves = pair.splitn(2, |byte| *byte == b'=');
        match (halves.next().map(str::from_utf8), halves.next()) {
            (Some(Ok(key)), Some(value)) if !key.is_empty() => pairs.push((key, value)),
            _ => return Err(invalid("header", "expected name=value")),
        }
    }
    let copied = query.list("copy_header", public_name)?;
    for (name, value) in headers {
        let key = match name.as_str().strip_prefix(HEADER_PREFIX) {
            Some(key) if !key.is_empty() => key,
            _ if copied.contains(name) => name.as_str(),
            _ if name.as_str().starts_with("kelda-") && name != KEY_HEADER => {
                return Err(invalid(
                    name.as_str(),
                    "unknown header; use Kelda-Key or Kelda-Header-NAME",
                ));
            }
            _ => continue,
        };
        pairs.push((key, value.as_bytes()));
    }
    // curl calls every body a form unless it is told otherwise.
    if let Some(content_type) = headers.get(header::CONTENT_TYPE)
        && !is_type(content_type.as_bytes(), "application/x-www-form-urlencoded")
        && !pairs
            .iter()
            .any(|it| it.0.eq_ignore_ascii_case("content-type"))
    {
        pairs.push(("content-type", content_type.as_bytes()));
    }
    // The broker checks this too, but the headers are held outside the budgets while the body comes.
    if pairs.len() > RECORD_HEADERS_MAX {
        return Err(invalid(
            "header",
            &format!("a record has at most {RECORD_HEADERS_MAX} headers"),
        ));
    }
    let owned = pairs.into_iter().map(|(key, value)| Header {
        key: key.to_owned(),
        value: Bytes::copy_from_slice(value),
    });
    Ok(owned.collect())
}

/// The name of a request header that may be stored.
fn public_name(text: &str) -> Result<HeaderName, String> {
    let name = HeaderName::try_from(text).map_err(|_| "expected the name of an HTTP header")?;
    if SECRET_HEADERS.contains(&name.as_str()) {
        return Err(format!("{name} holds credentials, which are never stored"));
    }
    Ok(name)
}

fn required(headers: &HeaderMap, name: &str) -> Result<HeaderValue, String> {
    let value = headers.get(public_name(name)?).cloned();
    value.ok_or_else(|| format!("the request has no header {name}"))
}
