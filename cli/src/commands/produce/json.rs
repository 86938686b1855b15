//! Reads a record from a line that `kelda consume -o json` wrote.

use base64::{Engine as _, prelude::BASE64_STANDARD};
use bytes::Bytes;
use kelda_proto::{
    limits::RECORD_BYTES_MAX,
    v1::{Header, LogRecord},
};
use serde::{
    Deserialize, Deserializer,
    de::{DeserializeOwned, IgnoredAny},
};
use serde_json::value::RawValue;

use super::encoder::Value;

/// Longest line. JSON writes a control character as six bytes, and the names of the fields take some more.
pub(super) const LINE_BYTES_MAX: usize = 8 * RECORD_BYTES_MAX;
/// Most characters of the parser's message, which quotes the input.
const DETAIL_CHARS_MAX: usize = 250;

/// Why a line is not a record.
#[derive(Debug, thiserror::Error)]
pub(super) enum Error {
    #[error(
        "is not a JSON object on one line: give one record per line, as kelda consume -o json and jq -c write them"
    )]
    NoObject,
    #[error(
        "is not a record as kelda consume -o json writes it: {detail} at column {column}; to store each line as a value, use --input-format text; to copy from a typed topic to an untyped one, use consume --raw"
    )]
    Malformed { detail: String, column: usize },
    #[error("has no \"value\": for a tombstone, write \"value\": null")]
    NoValue,
    #[error("has a header without \"value\" or \"value_base64\"")]
    NoHeaderValue,
    #[error("has both \"{0}\" and \"{0}_base64\": keep one of them")]
    Both(&'static str),
    #[error("has a \"{0}_base64\" that is not base64 with padding")]
    Base64(&'static str),
}

/// Unknown fields are refused: a misspelt one would be lost, and any other JSON would pass as a record.
#[derive(Deserialize)]
#[serde(deny_unknown_fields, bound = "V: DeserializeOwned")]
struct Line<V> {
    #[serde(rename = "topic")]
    _topic: Option<IgnoredAny>,
    #[serde(rename = "offset")]
    _offset: Option<IgnoredAny>,
    #[serde(rename = "attempt")]
    _attempt: Option<IgnoredAny>,
    #[serde(rename = "last_cause")]
    _last_cause: Option<IgnoredAny>,
    /// A read over HTTP adds it.
    #[serde(rename = "position")]
    _position: Option<IgnoredAny>,
    #[serde(rename = "value_error")]
    _value_error: Option<IgnoredAny>,
    partition: Option<u32>,
    timestamp_ms: Option<i64>,
    deliver_at_ms: Option<i64>,
    ttl_ms: Option<i64>,
    key: Option<String>,
    key_base64: Option<String>,
    /// Only a null that is written out makes a tombstone.
    #[serde(default, deserialize_with = "present")]
    value: Option<Option<V>>,
    value_base64: Option<String>,
    headers: Option<Vec<LineHeader>>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "a header with key and value")]
struct LineHeader {
    key: String,
    value: Option<String>,
    value_base64: Option<String>,
    #[serde(default)]
    null_value: bool,
}

/// A line of a read over HTTP that has no record.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Position {
    #[serde(rename = "position")]
    _position: String,
}

/// Whether the line is blank, or has only a position.
pub(super) fn is_without_record(line: &[u8]) -> bool {
    let is_position =
        || line.starts_with(b"{\"position\"") && serde_json::from_slice::<Position>(line).is_ok();
    line.trim_ascii().is_empty() || is_position()
}

/// Returns the record of a line, and the partition that it was read from, if the line names one.
pub(super) fn read(line: &[u8]) -> Result<(LogRecord, Option<u32>), Error> {
    read_with(line, |value: String| Ok(value))
}

/// As [`read`] for a typed topic, with the value beside the record. Unless the JSON of its type may be a string, a string has the
/// stored bytes, as from `consume --raw`, or the JSON that a topic without a schema held.
pub(super) fn read_typed(
    line: &[u8],
    may_be_string: bool,
) -> Result<(LogRecord, Option<u32>, Option<Value>), Error> {
    let mut is_json = false;
    let (mut record, partition) = read_with(line, |value: Box<RawValue>| {
        if may_be_string || !value.get().starts_with('"') {
            is_json = true;
            return Ok(value.get().to_owned());
        }
        let text: String = serde_json::from_str(value.get()).map_err(|it| malformed(&it))?;
        is_json = text.starts_with('{');
        Ok(text)
    })?;
    let value = record
        .value
        .take()
        .map(if is_json { Value::Json } else { Value::Binary });
    Ok((record, partition, value))
}

fn read_with<V: DeserializeOwned>(
    line: &[u8],
    to_text: impl FnOnce(V) -> Result<String, Error>,
) -> Result<(LogRecord, Option<u32>), Error> {
    // The parser would also take an array, as the fields in their order.
    if !line.trim_ascii_start().starts_with(b"{") {
        return Err(Error::NoObject);
    }
    let line: Line<V> = serde_json::from_slice(line).map_err(|error| malformed(&error))?;
    if line.value.is_none() && line.value_base64.is_none() {
        return Err(Error::NoValue);
    }
    let headers = line.headers.into_iter().flatten().map(|header| {
        let value = bytes("value", header.value, header.value_base64)?;
        Ok(Header {
            key: header.key,
            value: value.ok_or(Error::NoHeaderValue)?,
            null_value: header.null_value,
        })
    });
    let record = LogRecord {
        key: bytes("key", line.key, line.key_base64)?,
        value: bytes(
            "value",
            line.value.flatten().map(to_text).transpose()?,
            line.value_base64,
        )?,
        headers: headers.collect::<Result<_, _>>()?,
        timestamp_ms: line.timestamp_ms,
        deliver_at_ms: line.deliver_at_ms,
        ttl_ms: line.ttl_ms,
    };
    Ok((record, line.partition))
}

fn present<'de, D: Deserializer<'de>, V: DeserializeOwned>(
    from: D,
) -> Result<Option<Option<V>>, D::Error> {
    Option::deserialize(from).map(Some)
}

fn bytes(
    field: &'static str,
    text: Option<String>,
    base64: Option<String>,
) -> Result<Option<Bytes>, Error> {
    match (text, base64) {
        (text, None) => Ok(text.map(Bytes::from)),
        (None, Some(encoded)) => match BASE64_STANDARD.decode(encoded) {
            Ok(decoded) => Ok(Some(decoded.into())),
            Err(_) => Err(Error::Base64(field)),
        },
        (Some(_), Some(_)) => Err(Error::Both(field)),
    }
}

fn malformed(error: &serde_json::Error) -> Error {
    if error.is_eof() {
        return Error::NoObject;
    }
    let message = error.to_string();
    // The parser sees one line, and would call each the first.
    let detail = message
        .rsplit_once(" at line ")
        .map_or(&*message, |it| it.0);
    Error::Malformed {
        detail: detail.chars().take(DETAIL_CHARS_MAX).collect(),
        column: error.column(),
    }
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, option, prelude::*};

    use super::*;
    use crate::commands::consume::view::Content;

    #[test]
    fn a_line_that_is_no_record_is_refused_with_the_cause() {
        for (line, cause) in [
            ("note: partition 0 continues", "not a JSON object"),
            (r#"[null, null, 0, 1, 2, 3, "k"]"#, "not a JSON object"),
            ("{", "not a JSON object on one line"),
            (r#"{"value":"a"} {"value":"b"}"#, "trailing characters"),
            (r#"{"event":"state","node":{}}"#, "unknown field `event`"),
            (r#"{"value":"a","value":"b"}"#, "duplicate field `value`"),
            (r#"{"value":{"a":1}}"#, "expected a string at column"),
            (r#"{"value":"\ud800"}"#, "hex escape"),
            (r#"{"value":"a","timestamp_ms":1.5}"#, "floating point"),
            (r#"{"value":"a","partition":-1}"#, "integer `-1`"),
            (r#"{"key":"k"}"#, "has no \"value\""),
            (r#"{"value_base64":null}"#, "has no \"value\""),
            (r#"{"value":"a","value_base64":"YQ=="}"#, "has both"),
            (r#"{"value":"a","key_base64":"?"}"#, "\"key_base64\" that"),
            (r#"{"value":"a","headers":[{"key":"h"}]}"#, "header without"),
            (
                r#"{"value":"a","headers":[{"key":"h","value":"","x":1}]}"#,
                "unknown field `x`",
            ),
        ] {
            let error = read(line.as_bytes()).expect_err(line).to_string();
            assert!(error.contains(cause), "{line}: {error}");
            assert!(!error.contains("line 1"), "{error}");
        }
    }

    #[test]
    fn a_message_does_not_repeat_a_long_line() {
        let line = format!(r#"{{"ttl_ms":"{}"}}"#, "x".repeat(100_000));
        let error = read(line.as_bytes()).expect_err("it is no number");
        assert!(error.to_string().len() < 500);
    }

    fn any_bytes() -> impl Strategy<Value = Bytes> {
        let text = ".{0,6}".prop_map(String::into_bytes);
        prop_oneof![text, vec(any::<u8>(), 0..6)].prop_map(Bytes::from)
    }

    proptest! {
        #[test]
        fn every_record_is_read_as_consume_wrote_it(
            key in option::of(any_bytes()),
            value in option::of(any_bytes()),
            headers in vec(("[ab]?", option::of(any_bytes())), 0..4),
            (timestamp_ms, deliver_at_ms, ttl_ms) in any::<(Option<i64>, Option<i64>, Option<i64>)>(),
        ) {
            let headers = headers.into_iter().map(|(key, value)| Header::nullable(key, value)).collect();
            let record = LogRecord { key, value, headers, timestamp_ms, deliver_at_ms, ttl_ms };
            let line = serde_json::to_vec(&Content::from(&record)).expect("plain data");
            prop_assert_eq!(read(&line).expect("it is a record"), (record, None));
        }
    }
}
