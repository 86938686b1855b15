//! Makes a record of each JSON object in the body of a produce: messages for a typed topic, or CloudEvents.

use bytes::Bytes;
use kelda_connect::{Room, refusal};
use kelda_proto::v1::{ErrorReason, LogRecord};
use prost::Message as _;
use serde::de::IgnoredAny;
use tonic::Status;

const RECORDS_MAX: usize = 10_000;
/// Each record gets a copy of the key and the headers.
const COPIED_BYTES_MAX: usize = 4 << 20;
/// An array is one message of these types.
const ARRAY_TYPES: [&str; 2] = ["google.protobuf.ListValue", "google.protobuf.Value"];

/// Copies `record` for each value in `body`.
pub(crate) fn records(
    record: &LogRecord,
    mut body: Bytes,
    message_name: &str,
    room: &mut Room,
) -> Result<Vec<LogRecord>, Status> {
    if let Some(text) = from_utf16(&body) {
        room.take(text.len())?;
        body = text.into();
    }
    let copy_bytes =
        size_of::<LogRecord>() + size_of_val(record.headers.as_slice()) + record.encoded_len();
    let records_max = RECORDS_MAX.min(COPIED_BYTES_MAX / copy_bytes);
    let values = values(&body, message_name, records_max + 1);
    if values.len() > records_max {
        let message = format!("the body has more than {records_max} messages: send fewer at once");
        return Err(refusal(ErrorReason::BatchTooLarge, &message, &[]));
    }
    room.take(values.len() * copy_bytes)?;
    let with_value = |value| LogRecord {
        value: Some(body.slice_ref(value)),
        ..record.clone()
    };
    Ok(values.into_iter().map(with_value).collect())
}

/// Windows PowerShell saves files so. No protobuf message begins with one of these marks.
pub(crate) fn from_utf16(body: &[u8]) -> Option<String> {
    let (pairs, odd) = body.as_chunks::<2>();
    let unit = match (pairs.first()?, odd) {
        ([0xff, 0xfe], []) => u16::from_le_bytes,
        ([0xfe, 0xff], []) => u16::from_be_bytes,
        _ => return None,
    };
    char::decode_utf16(pairs.iter().copied().map(unit))
        .map(Result::ok)
        .collect()
}

/// The first `count_max` values. A body that is no list of objects stays as it is, and the broker judges it.
fn values<'a>(body: &'a [u8], message_name: &str, count_max: usize) -> Vec<&'a [u8]> {
    let json = trimmed(body);
    let found = match json {
        [b'[', rest @ ..] if !ARRAY_TYPES.contains(&message_name) => elements(rest, count_max),
        // A binary message may begin with a line feed and a brace.
        [b'{', ..] if !body.starts_with(b"\n") || first_object(json).is_some() => {
            Some(Vec::from_iter(objects(json).take(count_max))).filter(|it| it.len() > 1)
        }
        _ => None,
    };
    found.unwrap_or_else(|| vec![body])
}

/// The objects of an array, from the text after its opening bracket.
fn elements(mut rest: &[u8], count_max: usize) -> Option<Vec<&[u8]>> {
    let mut found = Vec::new();
    while found.len() < count_max {
        let (object, after) = first_object(rest.trim_ascii_start())?;
        found.push(object);
        match after.trim_ascii_start() {
            [b',', next @ ..] => rest = next,
            [b']'] => break,
            _ => return None,
        }
    }
    Some(found)
}

/// Cuts after each object, not at line ends: an object may be indented, and `curl -d @file` drops the line ends.
///
/// After a mistake, it cuts before each line that begins with a brace: a topic that only counts must not store the good lines
/// as a part of the bad one. To parse again from each line would take quadratic time.
fn objects(mut rest: &[u8]) -> impl Iterator<Item = &[u8]> {
    let mut is_broken = false;
    std::iter::from_fn(move || {
        let text = Some(trimmed(rest)).filter(|it| !it.is_empty())?;
        let parsed = if is_broken { None } else { first_object(text) };
        is_broken = parsed.is_none();
        let (value, after) = parsed.unwrap_or_else(|| {
            let end = text.windows(2).position(|it| it == b"\n{");
            text.split_at(end.unwrap_or(text.len()))
        });
        rest = after.trim_ascii_start();
        Some(value.trim_ascii_end())
    })
}

/// The object at the start, and the text after it.
fn first_object(json: &[u8]) -> Option<(&[u8], &[u8])> {
    let mut parser = serde_json::Deserializer::from_slice(json).into_iter::<IgnoredAny>();
    (json.starts_with(b"{") && parser.next()?.is_ok()).then(|| json.split_at(parser.byte_offset()))
}

/// Whether a body is `[]`.
pub(crate) fn is_empty_array(body: &[u8]) -> bool {
    matches!(trimmed(body), [b'[', inside @ .., b']'] if inside.trim_ascii().is_empty())
}

/// Without white space and a byte order mark.
pub(crate) fn trimmed(text: &[u8]) -> &[u8] {
    text.strip_prefix("\u{feff}".as_bytes())
        .unwrap_or(text)
        .trim_ascii()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_body_is_cut_after_each_object() {
        for (body, expected) in [
            ("", &[""][..]),
            ("{\n \"a\": \"}{\"\n}\n", &["{\n \"a\": \"}{\"\n}\n"]),
            (
                "\u{feff}{}\r\n\r\n{\"a\":{}}{}\r\n",
                &["{}", "{\"a\":{}}", "{}"],
            ),
            ("{}\n{oops}\n{}", &["{}", "{oops}", "{}"]),
            ("{\"a\":\r\n{}\r\n{}", &["{\"a\":", "{}", "{}"]),
            ("\n{binary\n{", &["\n{binary\n{"]),
            (
                "\u{feff}[\r\n {} ,\r\n {\"a\":[{}]}\r\n]\r\n",
                &["{}", "{\"a\":[{}]}"],
            ),
            ("[{}]", &["{}"]),
            ("[]", &["[]"]),
            ("[{},{}", &["[{},{}"]),
            ("[{}]{}", &["[{}]{}"]),
            ("1 2", &["1 2"]),
        ] {
            let found = Vec::from_iter(
                values(body.as_bytes(), "M", 9)
                    .into_iter()
                    .map(String::from_utf8_lossy),
            );
            assert_eq!(found, expected);
        }
        assert_eq!(values(b"[{},{},{}]", "M", 2).len(), 2);
        assert_eq!(values(b"[{},{}]", "google.protobuf.Value", 9), [b"[{},{}]"]);
    }

    #[test]
    fn utf16_is_converted_only_without_loss() {
        let text = "\u{feff}{\"a\":\"é🌊\"}";
        for unit in [u16::to_le_bytes, u16::to_be_bytes] {
            let body = Vec::from_iter(text.encode_utf16().flat_map(unit));
            assert_eq!(from_utf16(&body).unwrap(), text);
            assert_eq!(from_utf16(&body[..17]), None);
            assert_eq!(from_utf16(&body[..18]), None);
        }
    }

    #[test]
    fn the_number_of_records_and_the_copies_of_their_key_are_bounded() {
        let fits = |key_bytes, count| {
            let record = LogRecord {
                key: Some(vec![0_u8; key_bytes].into()),
                ..LogRecord::default()
            };
            records(
                &record,
                "{}".repeat(count).into(),
                "M",
                &mut Room::default(),
            )
            .is_ok()
        };
        assert!(fits(10, 10_000) && fits(8000, 500));
        assert!(!fits(10, 10_001) && !fits(8000, 600));
    }
}
