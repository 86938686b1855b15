//! The types of `google.protobuf` that have a JSON form of their own, and the texts of times and field masks.

use std::ops::RangeInclusive;

use prost_reflect::{DescriptorPool, Kind, MessageDescriptor};
use prost_types::Timestamp;

use super::{JsonError, Result};
use crate::reach::camel_case;

/// The years 1 to 9999.
const TIMESTAMP_SECONDS: RangeInclusive<i64> = -62_135_596_800..=253_402_300_799;
/// 10,000 years.
const DURATION_SECONDS_MAX: u64 = 315_576_000_000;
const NANOS_MAX: u32 = 999_999_999;

/// How a message looks in JSON.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Form {
    Object,
    Any,
    Duration,
    FieldMask,
    Timestamp,
    Value,
    /// As its only field.
    Wrapper,
}

impl Form {
    pub(super) fn of(message: &MessageDescriptor) -> Self {
        match message.full_name().strip_prefix("google.protobuf.") {
            Some("Any") => Self::Any,
            Some("Duration") => Self::Duration,
            Some("FieldMask") => Self::FieldMask,
            Some("Timestamp") => Self::Timestamp,
            Some("Value") => Self::Value,
            Some(
                "Struct" | "ListValue" | "BoolValue" | "BytesValue" | "StringValue" | "DoubleValue"
                | "FloatValue" | "Int32Value" | "Int64Value" | "UInt32Value" | "UInt64Value",
            ) => Self::Wrapper,
            _ => Self::Object,
        }
    }
}

pub(super) fn is_null(kind: &Kind) -> bool {
    matches!(kind, Kind::Enum(it) if it.full_name() == "google.protobuf.NullValue")
}

/// The type in an `Any`. A schema need not import the well-known types for that.
pub(super) fn resolve(pool: &DescriptorPool, url: &str) -> Result<MessageDescriptor> {
    let name = url.rsplit('/').next().unwrap_or_default();
    pool.get_message_by_name(name)
        .or_else(|| DescriptorPool::global().get_message_by_name(name))
        .ok_or_else(|| JsonError::new(format!("the schema has no message \"{name}\"")))
}

pub(super) fn parse_timestamp(text: &str) -> Result<(i64, i32)> {
    // prost would take a time without a zone for UTC, and years of any length.
    let has_zone = text
        .get(19..)
        .is_some_and(|it| it.contains(['Z', 'z', '+', '-']));
    // It would also move a leap second back, and cut a long fraction.
    if text.get(16..19) == Some(":60") {
        return Err(JsonError::new(
            "a Timestamp has no leap second: send second 59",
        ));
    }
    let fraction = text.get(19..).and_then(|it| it.strip_prefix('.'));
    let digits = fraction.unwrap_or_default().bytes();
    if digits
        .take_while(u8::is_ascii_digit)
        .skip(9)
        .any(|it| it != b'0')
    {
        return Err(JsonError::new(
            "a Timestamp keeps 9 digits after the point: round the time to nanoseconds",
        ));
    }
    Some(text)
        .filter(|it| has_zone && it.starts_with(|first: char| first.is_ascii_digit()))
        .and_then(|it| it.parse::<Timestamp>().ok())
        .filter(|it| TIMESTAMP_SECONDS.contains(&it.seconds))
        .map(|it| (it.seconds, it.nanos))
        .ok_or_else(|| {
            JsonError::new("expected a time with its zone, such as \"2026-01-31T12:00:00Z\"")
        })
}

pub(super) fn timestamp(seconds: i64, nanos: i32) -> Result<String> {
    if !TIMESTAMP_SECONDS.contains(&seconds) || nanos.cast_unsigned() > NANOS_MAX {
        return Err(JsonError::new("the timestamp is out of range"));
    }
    Ok(Timestamp { seconds, nanos }.to_string())
}

pub(super) fn parse_duration(text: &str) -> Result<(i64, i32)> {
    let parse = || {
        let (sign, text) = text.strip_prefix('-').map_or((1, text), |it| (-1, it));
        let text = text
            .strip_suffix('s')
            .filter(|it| !it.contains(['+', '-']))?;
        let (seconds, fraction) = text.split_once('.').unwrap_or((text, "0"));
        let seconds = seconds
            .parse::<u64>()
            .ok()
            .filter(|it| *it <= DURATION_SECONDS_MAX)?;
        let scale = 10_i32.pow(9_usize.checked_sub(fraction.len())? as u32);
        let nanos = fraction.parse::<i32>().ok()? * scale;
        Some((i64::from(sign) * seconds.cast_signed(), sign * nanos))
    };
    parse().ok_or_else(|| JsonError::new("expected a duration in seconds, such as \"1.5s\", with at most 9 digits after the point"))
}

pub(super) fn duration(seconds: i64, nanos: i32) -> Result<String> {
    let signs_differ = seconds.signum() * i64::from(nanos) < 0;
    let sign = if seconds < 0 || nanos < 0 { "-" } else { "" };
    let (seconds, nanos) = (seconds.unsigned_abs(), nanos.unsigned_abs());
    if signs_differ || seconds > DURATION_SECONDS_MAX || nanos > NANOS_MAX {
        return Err(JsonError::new("the duration is out of range"));
    }
    let fraction = format!(".{nanos:09}");
    let fraction = fraction.trim_end_matches("000").trim_end_matches('.');
    Ok(format!("{sign}{seconds}{fraction}s"))
}

/// A path of a field mask, from its JSON form.
pub(super) fn parse_path(text: &str) -> Result<String> {
    if text.is_empty() || text.contains(['_', ',']) {
        return Err(JsonError::new(
            "expected paths in lowerCamelCase, with commas between them",
        ));
    }
    let mut path = String::new();
    for character in text.chars() {
        path.extend(character.is_ascii_uppercase().then_some('_'));
        path.push(character.to_ascii_lowercase());
    }
    Ok(path)
}

pub(super) fn path(path: &str) -> Result<String> {
    let text = String::from_iter(camel_case(path));
    if !parse_path(&text).is_ok_and(|it| it == path) {
        return Err(JsonError::new("a path of the field mask has no JSON form"));
    }
    Ok(text)
}
