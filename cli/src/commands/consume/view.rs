//! Records as JSON, one object a line.

use kelda_rest::record::Decoded;
pub(crate) use kelda_rest::record::{Content, cause_name};
use serde::Serialize;

use crate::parse::format::Located;

/// A record as JSON, with its place.
#[derive(Debug, Serialize)]
struct Record<'a> {
    topic: &'a str,
    partition: u32,
    offset: u64,
    #[serde(flatten)]
    content: Content<'a>,
    #[serde(flatten)]
    delivery: Option<Delivery>,
}

/// How a consumer group has delivered a record.
#[derive(Debug, Serialize)]
pub(crate) struct Delivery {
    pub(super) attempt: u32,
    pub(super) last_cause: Option<String>,
}

/// Appends the record as one line of JSON.
pub(crate) fn write(
    located: &Located<'_>,
    decoded: Option<&Decoded>,
    delivery: Option<Delivery>,
    out: &mut Vec<u8>,
) {
    let record = Record {
        topic: located.topic,
        partition: located.partition,
        offset: located.offset,
        content: Content::from(located.record).decoded(decoded),
        delivery,
    };
    serde_json::to_writer(&mut *out, &record).expect("a Vec takes all bytes and every key is text");
    out.push(b'\n');
}

#[cfg(test)]
mod tests {
    use base64::{Engine, prelude::BASE64_STANDARD};
    use bytes::Bytes;
    use kelda_proto::v1;
    use proptest::prelude::*;
    use serde_json::{Value, json};

    use super::*;

    fn read_back(record: &v1::LogRecord) -> Value {
        let mut out = Vec::new();
        write(
            &Located {
                topic: "orders",
                partition: 1,
                offset: 7,
                record,
            },
            None,
            None,
            &mut out,
        );
        assert_eq!(
            out.iter().filter(|byte| **byte == b'\n').count(),
            1,
            "one record is one line"
        );
        serde_json::from_slice(&out).expect("valid JSON")
    }

    #[test]
    fn text_is_text_and_other_bytes_are_base64() {
        let record = v1::LogRecord {
            key: Some(Bytes::from_static(b"line\nfeed")),
            value: Some(Bytes::from_static(&[0xff, 0xfe])),
            headers: vec![v1::Header {
                key: "h".to_owned(),
                value: Bytes::from_static(b"v"),
                null_value: false,
            }],
            timestamp_ms: Some(5),
            ..Default::default()
        };
        let expected = json!({
            "topic": "orders", "partition": 1, "offset": 7, "timestamp_ms": 5, "key": "line\nfeed",
            "value": null, "value_base64": "//4=", "headers": [{ "key": "h", "value": "v" }],
        });
        assert_eq!(read_back(&record), expected);
    }

    #[test]
    fn absent_and_empty_differ() {
        let record = v1::LogRecord {
            value: Some(Bytes::new()),
            ..Default::default()
        };
        let json = read_back(&record);
        assert_eq!((&json["key"], &json["value"]), (&Value::Null, &json!("")));
        assert!(json.get("key_base64").is_none());
    }

    proptest! {
        #[test]
        fn every_value_comes_back(bytes in proptest::collection::vec(any::<u8>(), 0..40)) {
            let record = v1::LogRecord { value: Some(Bytes::from(bytes.clone())), ..Default::default() };
            let json = read_back(&record);
            let decoded = match json.get("value_base64") {
                Some(encoded) => BASE64_STANDARD.decode(encoded.as_str().expect("text")).expect("base64"),
                None => json["value"].as_str().expect("text").as_bytes().to_vec(),
            };
            prop_assert_eq!(decoded, bytes);
        }
    }
}
