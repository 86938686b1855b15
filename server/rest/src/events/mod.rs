//! CloudEvents over HTTP. In every mode, the attributes of an event become the record headers `ce-NAME`.
//!
//! In structured mode, the record's value is either the whole event, as any other body is stored, or its *unwrapped* data.

mod json;

use std::borrow::Cow;

use base64::{Engine as _, prelude::BASE64_STANDARD};
use bytes::Bytes;
use http::{HeaderMap, HeaderName, HeaderValue, header};
use kelda_connect::{Room, malformed};
use kelda_proto::v1::{Header, LogRecord, ProduceRequest};
use percent_encoding::percent_decode;
use sha2::{Digest as _, Sha256};
use tonic::Status;

use self::json::Event;
use crate::{call::is_type, headers::check_count, query::invalid};

pub(crate) const ATTRIBUTE_PREFIX: &str = "ce-";

const TYPE_PREFIX: &[u8] = b"application/cloudevents";
const JSON_TYPES: [&str; 2] = [
    "application/cloudevents+json",
    "application/cloudevents-batch+json",
];

/// How a request carries events.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Mode {
    /// The body is the data of one event.
    Binary,
    /// The body is an event in JSON, or an array of them.
    Structured,
    /// Likewise, in another format.
    Opaque,
}

/// What the URL takes from the attributes of structured events.
#[derive(Clone, Debug, Default)]
pub(crate) struct Named {
    pub(crate) key: Option<HeaderName>,
    pub(crate) idempotency_key: Option<HeaderName>,
}

impl Mode {
    pub(crate) fn of(headers: &HeaderMap) -> Option<Self> {
        let content_type = headers.get(header::CONTENT_TYPE);
        let content_type = content_type.map(HeaderValue::as_bytes).unwrap_or_default();
        let start = content_type.get(..TYPE_PREFIX.len());
        if !start.is_some_and(|it| it.eq_ignore_ascii_case(TYPE_PREFIX)) {
            headers
                .contains_key("ce-specversion")
                .then_some(Self::Binary)
        } else if JSON_TYPES.iter().any(|it| is_type(content_type, it)) {
            Some(Self::Structured)
        } else {
            Some(Self::Opaque)
        }
    }
}

/// The attributes among these request headers, sorted by name. Those that `copy_header` has put into `record` are decoded there too.
pub(crate) fn decode_attributes(
    headers: &HeaderMap,
    record: &mut LogRecord,
) -> Result<Vec<Header>, Status> {
    let mut attributes = Vec::new();
    for (name, sent) in headers {
        if name.as_str().starts_with(ATTRIBUTE_PREFIX) {
            let (key, value) = (name.as_str().to_owned(), decoded(name, sent)?);
            let is_copy = |it: &&mut Header| it.key == key && it.value == sent.as_bytes();
            if let Some(copy) = record.headers.iter_mut().find(is_copy) {
                copy.value = value.clone();
            }
            attributes.push(Header { key, value });
        }
    }
    attributes.sort_by(|a, b| a.key.cmp(&b.key));
    Ok(attributes)
}

/// The value of an attribute in a request header: first without its quotes, then percent-decoded once.
pub(crate) fn decoded(name: &HeaderName, value: &HeaderValue) -> Result<Bytes, Status> {
    let text = unquoted(value.as_bytes()).map_or(Cow::Borrowed(value.as_bytes()), Cow::Owned);
    let bytes = Vec::from_iter(percent_decode(&text));
    // Some senders encode nothing, and write Latin-1. Their bytes are kept.
    if str::from_utf8(&text).is_ok() && str::from_utf8(&bytes).is_err() {
        let cause = "its percent-encoding is not UTF-8; write a percent sign as %25";
        return Err(invalid(name.as_str(), cause));
    }
    Ok(bytes.into())
}

/// `None` unless the whole text is one quoted string.
fn unquoted(text: &[u8]) -> Option<Vec<u8>> {
    let mut bytes = text.strip_prefix(b"\"")?.strip_suffix(b"\"")?.iter();
    let mut content = Vec::new();
    while let Some(byte) = bytes.next() {
        content.push(match byte {
            b'"' => return None,
            b'\\' => *bytes.next()?,
            _ => *byte,
        });
    }
    Some(content)
}

/// A header that the record has already wins, so that no sender overrides what the URL says.
pub(crate) fn add_attributes(
    record: &mut LogRecord,
    mut attributes: Vec<Header>,
) -> Result<(), Status> {
    attributes.retain(|it| !has_header(record, &it.key));
    record.headers.splice(..0, attributes);
    check_count(record.headers.len())
}

fn has_header(record: &LogRecord, key: &str) -> bool {
    let mut headers = record.headers.iter();
    headers.any(|it| it.key.eq_ignore_ascii_case(key))
}

impl Named {
    /// Gives each record the attributes of the event that is its value. A value that is no event is stored as any other body.
    pub(crate) fn annotate(
        &self,
        records: &mut [LogRecord],
        request: &mut ProduceRequest,
        room: &mut Room,
    ) -> Result<(), Status> {
        let mut ids = Vec::new();
        for (index, record) in records.iter_mut().enumerate() {
            let value = record.value.clone().unwrap_or_default();
            let event = Event::parse(&value).and_then(|event| {
                event.required("ce-specversion")?;
                Ok(event)
            });
            match event {
                Ok(event) => self.apply(index, event, record, &mut ids, room)?,
                Err(_) if self.key.is_none() && self.idempotency_key.is_none() => {}
                Err(cause) => {
                    let cause = format!("{cause}; to split a batch, add unwrap to the URL");
                    return Err(not_an_event(index, &cause));
                }
            }
        }
        set_idempotency_key(request, &ids);
        Ok(())
    }

    /// Replaces the value of each record, an event, by its data.
    pub(crate) fn unwrap_data(
        &self,
        records: &mut [LogRecord],
        is_typed: bool,
        request: &mut ProduceRequest,
        room: &mut Room,
    ) -> Result<(), Status> {
        let (mut ids, mut is_json) = (Vec::new(), None);
        for (index, record) in records.iter_mut().enumerate() {
            let value = record.value.take().unwrap_or_default();
            let event = Event::parse(&value).map_err(|it| not_an_event(index, &it))?;
            let data = event.data().map_err(|it| not_an_event(index, &it))?;
            room.take(data.bytes.len())?;
            if is_typed
                && !data.bytes.is_empty()
                && *is_json.get_or_insert(data.is_json) != data.is_json
            {
                return Err(malformed(
                    "the batch has both JSON and binary data: send each kind in a batch of its own",
                ));
            }
            // A typed topic stores JSON as protobuf.
            if let Some(content_type) = data.content_type
                && !(is_typed && data.is_json || has_header(record, "content-type"))
            {
                record.headers.push(Header {
                    key: "content-type".to_owned(),
                    value: content_type.into(),
                });
            }
            record.value = Some(data.bytes);
            self.apply(index, event, record, &mut ids, room)?;
        }
        request.json_values = is_json == Some(true);
        // An event without data is the empty message.
        let is_empty = |it: &&mut LogRecord| is_json == Some(true) && it.value().is_empty();
        for record in records.iter_mut().filter(is_empty) {
            record.value = Some(Bytes::from_static(b"{}"));
        }
        set_idempotency_key(request, &ids);
        Ok(())
    }

    fn apply(
        &self,
        index: usize,
        event: Event<'_>,
        record: &mut LogRecord,
        ids: &mut Vec<Bytes>,
        room: &mut Room,
    ) -> Result<(), Status> {
        let value_of = |name: &HeaderName| {
            let value = event.required(name.as_str()).cloned();
            value
                .map_err(|cause| malformed(&format!("event {index}: {cause}, which the URL names")))
        };
        if let Some(name) = &self.key {
            record.key = Some(value_of(name)?);
        }
        if let Some(name) = &self.idempotency_key {
            ids.push(value_of(name)?);
        }
        let bytes = |it: &Header| size_of::<Header>() + it.key.len() + it.value.len();
        room.take(event.attributes.iter().map(bytes).sum())?;
        add_attributes(record, event.attributes)
    }
}

/// A request has one key, so a batch counts as a repeat only as a whole.
fn set_idempotency_key(request: &mut ProduceRequest, ids: &[Bytes]) {
    request.idempotency_key = match ids {
        [] => return,
        [id] => String::from_utf8_lossy(id).into_owned(),
        _ => {
            let mut hash = Sha256::new();
            for id in ids {
                hash.update((id.len() as u64).to_be_bytes());
                hash.update(id);
            }
            BASE64_STANDARD.encode(hash.finalize())
        }
    };
}

fn not_an_event(index: usize, cause: &str) -> Status {
    malformed(&format!("event {index} is not a valid CloudEvent: {cause}"))
}
