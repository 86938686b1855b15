//! Makes a record of each JSON object in the body of a produce to a typed topic.

use bytes::Bytes;
use kelda_connect::{Room, refusal};
use kelda_proto::v1::{ErrorReason, LogRecord};
use prost::Message as _;
use serde::de::IgnoredAny;
use tonic::Status;

const RECORDS_MAX: usize = 10_000;
/// Each record gets a copy of the key and the headers.
const COPIED_BYTES_MAX: usize = 4 << 20;

/// Copies `record` for each value in `body`.
pub(crate) fn records(
    record: &LogRecord,
    body: &Bytes,
    room: &mut Room,
) -> Result<Vec<LogRecord>, Status> {
    let copy_bytes =
        size_of::<LogRecord>() + size_of_val(record.headers.as_slice()) + record.encoded_len();
    let records_max = RECORDS_MAX.min(COPIED_BYTES_MAX / copy_bytes);
    let values = Vec::from_iter(values(body).take(records_max + 1));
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

/// Cuts after each object, not at line ends: an object may be indented, and `curl -d @file` drops the line ends. Anything else stays
/// in one piece, which the broker judges.
fn values(body: &[u8]) -> impl Iterator<Item = &[u8]> {
    let mut rest = Some(body);
    std::iter::from_fn(move || {
        let text = rest.take()?;
        let json = text
            .strip_prefix("\u{feff}".as_bytes())
            .unwrap_or(text)
            .trim_ascii();
        let mut parser = serde_json::Deserializer::from_slice(json).into_iter::<IgnoredAny>();
        if !json.starts_with(b"{")
            || !matches!(parser.next(), Some(Ok(_)))
            || parser.byte_offset() == json.len()
        {
            return Some(text);
        }
        let (object, after) = json.split_at(parser.byte_offset());
        rest = Some(after.trim_ascii_start());
        Some(object)
    })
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
            ("{}\n{oops}\n{}", &["{}", "{oops}\n{}"]),
            ("1 2", &["1 2"]),
        ] {
            let found = Vec::from_iter(values(body.as_bytes()).map(String::from_utf8_lossy));
            assert_eq!(found, expected);
        }
    }

    #[test]
    fn the_number_of_records_and_the_copies_of_their_key_are_bounded() {
        let fits = |key_bytes, count| {
            let record = LogRecord {
                key: Some(vec![0_u8; key_bytes].into()),
                ..LogRecord::default()
            };
            records(&record, &"{}".repeat(count).into(), &mut Room::default()).is_ok()
        };
        assert!(fits(10, 10_000) && fits(8000, 500));
        assert!(!fits(10, 10_001) && !fits(8000, 600));
    }
}
