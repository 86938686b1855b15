//! `POST /topics/TOPIC`: the body is the value of one record. It may have several if they are CloudEvents, or JSON for a typed topic.

use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use http::{HeaderMap, HeaderName, HeaderValue, Response, header};
use kelda_connect::{FieldCheck, Precheck, Room};
use kelda_proto::{
    batch::framed_len,
    payload,
    v1::{ErrorReason, Header, LogRecord, ProduceRequest, ProduceResponse},
};
use kelda_types::parse::start::{due_time, moment};
use prost::Message as _;
use serde::Serialize;
use tonic::{Code, Status, body::Body};

use crate::{
    call::{BINARY_TYPES, Caller, decode, is_type, json_response},
    events::{self, ATTRIBUTE_PREFIX, Fit, Mode, Named},
    handshake::try_topic,
    headers::{self, public_name},
    lines,
    query::{Query, count, invalid, milliseconds, zoned},
    source::Source,
    status,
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
    "unwrap",
    "access_token",
];
/// The broker reads it, for every protocol.
const IDEMPOTENCY_HEADER: &str = "idempotency-key";
/// They take any JSON, so also a whole event.
const JSON_MESSAGES: [&str; 3] = [
    "google.protobuf.Struct",
    "google.protobuf.Value",
    "google.protobuf.ListValue",
];

/// A produce that lacks only its value.
#[derive(Clone, Debug)]
pub(crate) struct Produce {
    pub(crate) request: ProduceRequest,
    pub(crate) record: LogRecord,
    is_tombstone: bool,
    is_binary_event: bool,
    /// Whether the URL has a token.
    pub(crate) is_private: bool,
    /// Set if the body is in one of the formats of CloudEvents.
    envelope: Option<Envelope>,
    /// The record of an event with an idempotency key, as release 0.3 made it.
    former: Option<Box<LogRecord>>,
}

#[derive(Clone, Debug)]
struct Envelope {
    is_json: bool,
    /// `None` lets the topic decide.
    unwraps: Option<bool>,
    named: Named,
    /// Those of the request's headers, if the body is not JSON.
    attributes: Vec<Header>,
    fit: Fit,
    /// Set once an attempt has left its events whole, so that the next one may do with fewer headers.
    is_whole: Arc<OnceLock<()>>,
}

#[derive(Serialize)]
struct Produced {
    topic: String,
    partition: Option<i32>,
    offset: Option<i64>,
    duplicate: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    count: Option<i32>,
}

/// Parses the query of a produce, and turns its `access_token` into the header `Authorization`.
pub(crate) fn query(text: &str, headers: &mut HeaderMap) -> Result<Query, Status> {
    let query = Query::parse(text, PARAMETERS)?;
    let bearer = query.get("access_token", |token| {
        if headers.contains_key(header::AUTHORIZATION) {
            return Err("give it or the header Authorization, not both".to_owned());
        }
        // No token has a space, but one in base64 may have a plus sign.
        let bearer = HeaderValue::try_from(format!("Bearer {}", token.replace(' ', "+")));
        let bearer = bearer.ok().filter(|_| !token.is_empty());
        bearer.ok_or_else(|| "expected a token".to_owned())
    })?;
    if let Some(mut bearer) = bearer {
        bearer.set_sensitive(true);
        headers.insert(header::AUTHORIZATION, bearer);
    }
    Ok(query)
}

impl Produce {
    /// Sets `Idempotency-Key` in `headers` if the query names another header for it.
    pub(crate) fn parse(
        topic: &str,
        query: &Query,
        headers: &mut HeaderMap,
        now_ms: i64,
    ) -> Result<Self, Status> {
        let mode = Mode::of(headers);
        let mut named = Named::default();
        match query.get("idempotency_header", |it| find(headers, mode, it))? {
            Some((_, Some(key))) => drop(headers.insert(IDEMPOTENCY_HEADER, key)),
            Some((name, None)) => named.idempotency_key = Some(name),
            None => {}
        }
        let key_header = query.get("key_header", |it| find(headers, mode, it))?;
        query.not_both("delay", "deliver_at")?;
        let delayed = query
            .get("delay", milliseconds)?
            .map(|it| now_ms.saturating_add(it));
        let due = |text: &str| zoned(text, due_time).map_err(|it| it.replace("--delay", "delay"));
        let content_type = headers
            .get(header::CONTENT_TYPE)
            .map(HeaderValue::as_bytes)
            .unwrap_or_default();
        let named_key = key_header.as_ref().and_then(|it| it.1.as_ref());
        let mut produce = Self {
            request: ProduceRequest {
                topic: topic.to_owned(),
                partition: query.get("partition", count)?,
                expected_offset: query.get("expected_offset", count)?,
                json_values: !BINARY_TYPES.iter().any(|it| is_type(content_type, it)),
                ..ProduceRequest::default()
            },
            record: LogRecord {
                key: headers::key(query, headers, named_key)?,
                value: None,
                headers: headers::record_headers(query, headers)?,
                timestamp_ms: query.get("timestamp", |it| zoned(it, moment))?,
                deliver_at_ms: query.get("deliver_at", due)?.or(delayed),
                ttl_ms: query.get("ttl", milliseconds)?,
            },
            is_tombstone: query.flag("tombstone")?,
            is_binary_event: mode == Some(Mode::Binary),
            is_private: query.has("access_token"),
            envelope: None,
            former: None,
        };
        query.not_both("unwrap", "tombstone")?;
        let unwraps = query.optional_flag("unwrap")?;
        match mode {
            Some(mode) => produce.take_event(mode, headers, key_header, named, unwraps)?,
            None if unwraps == Some(true) => {
                return Err(status::unsupported_type(
                    "unwrap needs a CloudEvent: send the header ce-specversion, or the content type application/cloudevents+json",
                ));
            }
            None => {}
        }
        Ok(produce)
    }

    /// Takes as much of an event as the head of its request has.
    fn take_event(
        &mut self,
        mode: Mode,
        headers: &mut HeaderMap,
        key_header: Option<(HeaderName, Option<HeaderValue>)>,
        mut named: Named,
        unwraps: Option<bool>,
    ) -> Result<(), Status> {
        if named.idempotency_key.is_some() {
            headers.remove(IDEMPOTENCY_HEADER);
        }
        if headers.contains_key(IDEMPOTENCY_HEADER) {
            self.former = Some(Box::new(self.record.clone()));
        }
        match key_header {
            Some((_, None)) if self.record.key.is_some() => return Err(headers::second_key()),
            Some((name, None)) => named.key = Some(name),
            Some((name, Some(value))) if name.as_str().starts_with(ATTRIBUTE_PREFIX) => {
                self.record.key = Some(events::decoded(&value));
            }
            _ => {}
        }
        let mut attributes = events::decode_attributes(headers, &mut self.record);
        if mode == Mode::Structured {
            attributes = Vec::new();
        }
        if mode == Mode::Binary || self.is_tombstone {
            return events::add_attributes(&mut self.record, attributes);
        }
        self.envelope = Some(Envelope {
            is_json: mode == Mode::Structured,
            unwraps,
            named,
            attributes,
            fit: Fit::WIDEST,
            is_whole: Arc::default(),
        });
        Ok(())
    }

    pub(crate) async fn run(self, caller: Caller, body: Body) -> Result<Response<Body>, Status> {
        let topic = self.request.topic.clone();
        let source = Source::new(&caller, body)?;
        let may_stay_whole = |it: &Envelope| it.unwraps != Some(true);
        let has_forms = self.former.is_some() || self.envelope.as_ref().is_some_and(may_stay_whole);
        let response = if has_forms {
            Box::pin(self.send_in_each_form(caller, source)).await?
        } else {
            self.send(caller, source).await?
        };
        let (acks, first) = (&response.partitions, response.partitions.first());
        Ok(json_response(&Produced {
            topic,
            partition: first.map(|it| it.partition),
            offset: first.and_then(|it| it.base_offset),
            duplicate: first.is_some() && acks.iter().all(|it| it.duplicate),
            count: Some(acks.iter().map(|it| it.record_count).sum::<i32>()).filter(|it| *it != 1),
        }))
    }

    /// Tries fewer attributes if whole events are too large with them. Also, release 0.3 stored an event without its
    /// attributes, so a repeat of such a request has another fingerprint now.
    async fn send_in_each_form(
        mut self,
        caller: Caller,
        mut source: Source,
    ) -> Result<ProduceResponse, Status> {
        let former = self.former.take();
        let copy = source.keep(&caller);
        let refusal = loop {
            let outcome = self.clone().send(caller.clone(), source).await;
            let (refusal, body) = match (outcome, copy.get()) {
                (Err(refusal), Some((body, _))) => (refusal, body.clone()),
                (outcome, _) => return outcome,
            };
            source = Source::decoded(&caller, body);
            let narrow = |it: &mut Envelope| it.is_whole.get().is_some() && it.fit.narrow(&refusal);
            if !self.envelope.as_mut().is_some_and(narrow) {
                break refusal;
            }
        };
        let is_reused = status::reason(&refusal) == ErrorReason::IdempotencyKeyReused;
        let Some(former) = former.filter(|_| is_reused) else {
            return Err(refusal);
        };
        (self.record, self.envelope) = (*former, None);
        let outcome = self.send(caller, source).await;
        outcome.map_err(|it| if status::is_passing(&it) { it } else { refusal })
    }

    async fn send(self, caller: Caller, source: Source) -> Result<ProduceResponse, Status> {
        let is_json = self.request.json_values && !self.is_tombstone;
        let message_name = is_json.then(|| (caller.type_of)(&self.request.topic));
        let message_name = message_name.flatten();
        if message_name.is_some() || self.envelope.is_some() {
            return Box::pin(self.send_records(caller, source, message_name)).await;
        }
        let (backend, mut head) = (caller.backend, caller.head);
        let precheck = Precheck::offer(&mut head.extensions);
        // The stack polls this after it has admitted the call, so a stranger's body is never buffered.
        let request = async move {
            precheck.run(&self.request.topic).await?;
            let (value, _room) = source.read().await?;
            self.encode(value)
        };
        decode(backend.call(head, PRODUCE, request).await?.single().await?)
    }

    async fn send_records(
        mut self,
        caller: Caller,
        source: Source,
        message_name: Option<String>,
    ) -> Result<ProduceResponse, Status> {
        let topic = self.request.topic.clone();
        let mut head = caller.head.clone();
        let precheck = Precheck::offer(&mut head.extensions);
        let sent_type = head.headers.get(header::CONTENT_TYPE).cloned();
        let fields = FieldCheck::default();
        if self.envelope.is_some() {
            head.extensions.insert(fields.clone());
        }
        let own = Arc::new(OnceLock::new());
        let noted = Arc::clone(&own);
        let request = async move {
            let topic = &self.request.topic;
            precheck.run(topic).await?;
            let unwraps = match (&self.envelope, &message_name) {
                (Some(it), _) if it.unwraps.is_some() => it.unwraps == Some(true),
                // The type describes the data, unless it is that of an event.
                (Some(it), Some(name)) if it.is_json && !JSON_MESSAGES.contains(&name.as_str()) => {
                    !describes_event(&fields, topic).await?
                }
                _ => false,
            };
            let (body, room) = source.read().await?;
            room.offload(body.len(), move |mut room| {
                let sent_type = sent_type.as_ref().map(HeaderValue::as_bytes);
                match self.records(body, sent_type, message_name.as_deref(), unwraps, &mut room) {
                    Ok(records) if !records.is_empty() => {
                        self.request.payload = payload::records(records);
                    }
                    // A refusal reveals the topic. So the call goes on without records, and the broker checks the permission.
                    outcome => drop(noted.set(outcome.map(drop))),
                }
                Ok(Bytes::from(self.request.encode_to_vec()))
            })
            .await
        };
        match (caller.backend.call(head, PRODUCE, request).await, own.get()) {
            (Err(status), Some(own)) if status.code() == Code::InvalidArgument => {
                own.clone()?;
                // The broker has refused the empty batch before it looked for the topic.
                Box::pin(try_topic(caller, topic)).await?;
                Ok(ProduceResponse::default())
            }
            (outcome, _) => decode(outcome?.single().await?),
        }
    }

    /// None for an empty batch of events.
    fn records(
        &mut self,
        body: Bytes,
        sent_type: Option<&[u8]>,
        message_name: Option<&str>,
        unwraps: bool,
        room: &mut Room,
    ) -> Result<Vec<LogRecord>, Status> {
        // The content type of the body is not that of the stored value.
        let is_sent_type = |it: &Header| it.key == "content-type" && Some(&*it.value) == sent_type;
        if unwraps || message_name.is_some() {
            self.record.headers.pop_if(|it| is_sent_type(it));
        }
        if let Some(envelope) = self.envelope.as_mut().filter(|it| !it.is_json) {
            let attributes = std::mem::take(&mut envelope.attributes);
            let value_bytes = framed_len(body.len());
            envelope.fit.add(&mut self.record, attributes, value_bytes);
            envelope.is_whole.get_or_init(|| ());
        }
        // An event without data is the empty message.
        if self.is_binary_event && body.is_empty() {
            self.request.json_values = false;
        }
        let envelope = self.envelope.as_ref().filter(|it| it.is_json);
        let mut records = match message_name {
            _ if unwraps && envelope.is_none() => {
                return Err(status::unsupported_type(
                    "the data of an event in this format cannot be unwrapped: send it in binary mode, or as JSON",
                ));
            }
            _ if unwraps && lines::is_empty_array(&body) => return Ok(Vec::new()),
            _ if unwraps => lines::records(&self.record, body, "", room)?,
            Some(name) => lines::records(&self.record, body, name, room)?,
            None => vec![LogRecord {
                value: Some(body),
                ..self.record.clone()
            }],
        };
        let Some(envelope) = envelope else {
            return Ok(records);
        };
        let (named, request) = (&envelope.named, &mut self.request);
        // Only the URL can demand events. Otherwise a body without any is stored as any other.
        if unwraps && (envelope.unwraps.is_some() || named.finds_event(&records)) {
            for record in &mut records {
                record.headers.retain(|it| !is_sent_type(it));
            }
            named.unwrap_data(&mut records, message_name, request, room)?;
        } else {
            envelope.is_whole.get_or_init(|| ());
            named.annotate(&mut records, envelope.fit, request, room)?;
        }
        Ok(records)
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

/// Whether the type of a topic is that of a whole event. If the topic allows unknown fields, it need not have the version.
async fn describes_event(fields: &FieldCheck, topic: &str) -> Result<bool, Status> {
    for name in ["id", "source", "type", "data"] {
        if !fields.run(topic, name).await? {
            return fields.run(topic, "specversion").await;
        }
    }
    Ok(true)
}

/// The header that a parameter names, with its value. That is `None` for an attribute of the events in the body.
fn find(
    headers: &HeaderMap,
    mode: Option<Mode>,
    text: &str,
) -> Result<(HeaderName, Option<HeaderValue>), String> {
    let name = public_name(text)?;
    let is_in_body = mode == Some(Mode::Structured) && name.as_str().starts_with(ATTRIBUTE_PREFIX);
    match headers.get(&name).cloned() {
        None if !is_in_body => Err(format!("the request has no header {text}")),
        value => Ok((name, value)),
    }
}
