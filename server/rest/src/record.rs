//! A record as JSON. The command line prints the same form, and `kelda produce` reads it.

use base64::{Engine, prelude::BASE64_STANDARD};
use kelda_proto::v1;
use serde::{Serialize, Serializer};
use serde_json::value::RawValue;

/// The ProtoJSON of a typed topic's value, or why it has none.
pub type Decoded = Result<Box<RawValue>, String>;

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
    key_base64: Option<Base64<'a>>,
    value: Option<Value<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value_base64: Option<Base64<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value_error: Option<&'a str>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    headers: Vec<Header<'a>>,
}

#[derive(Debug, Serialize)]
#[serde(untagged)]
enum Value<'a> {
    Text(&'a str),
    Message(&'a RawValue),
}

#[derive(Debug)]
struct Base64<'a>(&'a [u8]);

#[derive(Debug, Serialize)]
struct Header<'a> {
    key: &'a str,
    value: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value_base64: Option<Base64<'a>>,
    /// A null `value` would tell a program to look for `value_base64`.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    null_value: bool,
}

/// A cause as JSON and the environment spell it, if it is known.
pub fn cause_name(cause: v1::RedeliveryCause) -> Option<String> {
    let name = cause.as_str_name().trim_start_matches("REDELIVERY_CAUSE_");
    (cause != v1::RedeliveryCause::Unspecified).then(|| name.to_lowercase())
}

impl<'a> Located<'a> {
    pub(crate) fn new(
        topic: &'a str,
        partition: i32,
        consumed: &'a v1::ConsumedRecord,
        decoded: Option<&'a Decoded>,
    ) -> Self {
        Self {
            topic,
            partition,
            offset: consumed.offset,
            content: consumed
                .record
                .as_ref()
                .map(|it| Content::from(it).decoded(decoded)),
        }
    }
}

impl<'a> Content<'a> {
    /// Shows the value as its message. One that is no message is always base64, so that no reader takes it for ProtoJSON. So is
    /// a message whose JSON is `null`, which would read as a tombstone.
    #[must_use]
    pub fn decoded(mut self, outcome: Option<&'a Decoded>) -> Self {
        match outcome {
            Some(Ok(json)) if json.get() != "null" => {
                (self.value, self.value_base64) = (Some(Value::Message(json)), None);
            }
            Some(outcome) => {
                if let Some(Value::Text(text)) = self.value.take() {
                    self.value_base64 = Some(Base64(text.as_bytes()));
                }
                self.value_error = outcome.as_ref().err().map(String::as_str);
            }
            None => {}
        }
        self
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
            value: value.map(Value::Text),
            value_base64,
            value_error: None,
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
            null_value: header.nullable_value().is_none(),
        }
    }
}

impl Serialize for Base64<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&BASE64_STANDARD.encode(self.0))
    }
}

fn text_or_base64(bytes: &[u8]) -> (Option<&str>, Option<Base64<'_>>) {
    match std::str::from_utf8(bytes) {
        Ok(text) => (Some(text), None),
        Err(_) => (None, Some(Base64(bytes))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_that_is_null_differs_from_a_tombstone() {
        let record = v1::LogRecord {
            value: Some(vec![8_u8, 0].into()),
            ..Default::default()
        };
        let null: Decoded = Ok(RawValue::from_string("null".to_owned()).unwrap());
        let text = serde_json::to_string(&Content::from(&record).decoded(Some(&null))).unwrap();
        assert!(text.ends_with(r#""value_base64":"CAA="}"#), "{text}");
    }
}
