//! A record as JSON. The command line prints the same form, and `kelda produce` reads it.

use base64::{Engine, prelude::BASE64_STANDARD};
use kelda_proto::v1;
use serde::Serialize;

/// A record with its place.
#[derive(Debug, Serialize)]
pub(crate) struct Located<'a> {
    topic: &'a str,
    partition: i32,
    offset: i64,
    #[serde(flatten)]
    content: Option<Content<'a>>,
}

/// The record itself. Bytes that are no UTF-8 text stand in the field of the same name with `_base64`.
#[derive(Debug, Serialize)]
pub struct Content<'a> {
    timestamp_ms: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    deliver_at_ms: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    ttl_ms: Option<i64>,
    key: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    key_base64: Option<String>,
    value: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value_base64: Option<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    headers: Vec<Header<'a>>,
}

#[derive(Debug, Serialize)]
struct Header<'a> {
    key: &'a str,
    value: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value_base64: Option<String>,
}

/// A cause as JSON and the environment spell it, if it is known.
pub fn cause_name(cause: v1::RedeliveryCause) -> Option<String> {
    let name = cause.as_str_name().trim_start_matches("REDELIVERY_CAUSE_");
    (cause != v1::RedeliveryCause::Unspecified).then(|| name.to_lowercase())
}

impl<'a> Located<'a> {
    pub(crate) fn new(topic: &'a str, partition: i32, consumed: &'a v1::ConsumedRecord) -> Self {
        Self {
            topic,
            partition,
            offset: consumed.offset,
            content: consumed.record.as_ref().map(Content::from),
        }
    }
}

impl<'a> From<&'a v1::LogRecord> for Content<'a> {
    fn from(record: &'a v1::LogRecord) -> Self {
        let (key, key_base64) = record.key.as_deref().map_or((None, None), text_or_base64);
        let (value, value_base64) = record.value.as_deref().map_or((None, None), text_or_base64);
        Self {
            timestamp_ms: record.timestamp_ms,
            deliver_at_ms: record.deliver_at_ms,
            ttl_ms: record.ttl_ms,
            key,
            key_base64,
            value,
            value_base64,
            headers: record.headers.iter().map(Header::from).collect(),
        }
    }
}

impl<'a> From<&'a v1::Header> for Header<'a> {
    fn from(header: &'a v1::Header) -> Self {
        let (value, value_base64) = text_or_base64(&header.value);
        Self {
            key: &header.key,
            value,
            value_base64,
        }
    }
}

fn text_or_base64(bytes: &[u8]) -> (Option<&str>, Option<String>) {
    match std::str::from_utf8(bytes) {
        Ok(text) => (Some(text), None),
        Err(_) => (None, Some(BASE64_STANDARD.encode(bytes))),
    }
}
