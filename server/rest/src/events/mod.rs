//! CloudEvents over HTTP. In every mode, the attributes of an event become the record headers `ce-NAME`.
//!
//! In structured mode, the record's value is either the whole event, as any other body is stored, or its *unwrapped* data.

mod fit;
mod json;

use std::borrow::Cow;

use base64::{Engine as _, prelude::BASE64_STANDARD};
use bytes::Bytes;
use http::{HeaderMap, HeaderName, HeaderValue, header};
use kelda_connect::{Room, malformed};
use kelda_proto::{
    limits::IDEMPOTENCY_KEY_BYTES_MAX,
    v1::{Header, LogRecord, ProduceRequest},
};
use percent_encoding::{AsciiSet, CONTROLS, percent_decode, percent_encode};
use sha2::{Digest as _, Sha256};
use tonic::Status;

pub(crate) use self::fit::Fit;
use self::json::Event;
use crate::{call::is_type, headers::check_count};

pub(crate) const ATTRIBUTE_PREFIX: &str = "ce-";

const REQUIRED: [&str; 4] = ["ce-id", "ce-source", "ce-type", "ce-specversion"];
/// Binary mode percent-encodes these, and all that is not ASCII.
const ENCODED: &AsciiSet = &CONTROLS.add(b' ').add(b'"').add(b'%');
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
pub(crate) fn decode_attributes(headers: &HeaderMap, record: &mut LogRecord) -> Vec<Header> {
    let mut attributes = Vec::new();
    for (name, sent) in headers {
        if name.as_str().starts_with(ATTRIBUTE_PREFIX) {
            let (key, value) = (name.as_str().to_owned(), decoded(sent));
            let is_copy = |it: &&mut Header| it.key == key && it.value == sent.as_bytes();
            if let Some(copy) = record.headers.iter_mut().find(is_copy) {
                copy.value = value.clone();
            }
            attributes.push(Header {
                key,
                value,
                null_value: false,
            });
        }
    }
    attributes.sort_by(|a, b| a.key.cmp(&b.key));
    attributes
}

/// The value of an attribute in a request header: first without its quotes, then percent-decoded once.
pub(crate) fn decoded(value: &HeaderValue) -> Bytes {
    let text = unquoted(value.as_bytes()).map_or(Cow::Borrowed(value.as_bytes()), Cow::Owned);
    match percent_decode(&text).decode_utf8() {
        Ok(text) => text.into_owned().into(),
        // Some senders encode nothing, or write Latin-1. Their bytes are kept.
        Err(_) => Bytes::copy_from_slice(value.as_bytes()),
    }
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
    /// Whether the value of one of these records is an event, if only an invalid one.
    pub(crate) fn finds_event(&self, records: &[LogRecord]) -> bool {
        let mut values = records.iter().map(LogRecord::value);
        values.any(|it| Event::parse(it, self).is_ok())
    }

    /// Gives each record the attributes of the event that is its value. A value that is no event is stored as any other body.
    pub(crate) fn annotate(
        &self,
        records: &mut [LogRecord],
        fit: Fit,
        request: &mut ProduceRequest,
        room: &mut Room,
    ) -> Result<(), Status> {
        let mut ids = Vec::new();
        for (index, record) in records.iter_mut().enumerate() {
            let value = record.value.clone().unwrap_or_default();
            match Event::parse(&value, self) {
                Ok(event) => {
                    self.apply(index, &event, record, &mut ids, room)?;
                    fit.add(record, event.attributes, 0);
                }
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
        message_name: Option<&str>,
        request: &mut ProduceRequest,
        room: &mut Room,
    ) -> Result<(), Status> {
        let (mut ids, mut is_json) = (Vec::new(), None);
        let is_typed = message_name.is_some();
        let keeps_null = message_name.is_none_or(|it| it == "google.protobuf.Value");
        for (index, record) in records.iter_mut().enumerate() {
            let value = record.value.take().unwrap_or_default();
            let invalid = |cause: String| not_an_event(index, &cause);
            let event = Event::parse(&value, self).map_err(invalid)?;
            let data = event.data(keeps_null).map_err(invalid)?;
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
                    null_value: false,
                });
            }
            record.value = Some(data.bytes);
            self.apply(index, &event, record, &mut ids, room)?;
            add_attributes(record, event.attributes)?;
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

    /// Takes the attributes that the URL names, and room for all of them.
    fn apply(
        &self,
        index: usize,
        event: &Event<'_>,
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
        room.take(event.attributes.iter().map(bytes).sum())
    }
}

/// A request has one key, so a batch counts as a repeat only as a whole.
///
/// One id is encoded as in binary mode. There the key is the header as it was sent, since release 0.3 has stored such keys.
fn set_idempotency_key(request: &mut ProduceRequest, ids: &[Bytes]) {
    let encoded = |id| percent_encode(id, ENCODED);
    request.idempotency_key = match ids {
        [] => return,
        [id] if encoded(id).map(str::len).sum::<usize>() <= IDEMPOTENCY_KEY_BYTES_MAX => {
            encoded(id).to_string()
        }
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
