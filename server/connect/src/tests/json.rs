//! Limits and conversions of JSON.

use kelda_proto::v1;
use prost::Message as _;
use prost_reflect::DynamicMessage;
use serde_json::{Value, json};

use super::*;
use crate::{JSON_BYTES_MAX, JSON_DEPTH_MAX, JSON_ELEMENTS_MAX, check_json, from_json, to_json};

#[test]
fn each_limit_holds_exactly() {
    let check = |json: String| status_of(check_json(json.as_bytes(), &mut Room::default()));
    for (more, too_large, too_deep) in [(0, 200, 200), (1, 413, 400)] {
        assert_eq!(check(" ".repeat(JSON_BYTES_MAX + more)), too_large);
        assert_eq!(
            check(json!(vec![0; JSON_ELEMENTS_MAX + more]).to_string()),
            too_large
        );
        for path in ["a,", "a\\u002C"] {
            assert_eq!(
                check(format!("\"{}\"", path.repeat(JSON_ELEMENTS_MAX + more))),
                too_large
            );
        }
        for before in ["", "[][]", r#""[[""#, r#""\"[""#, r#""\\""#] {
            for level in ["[", r#"{"}":"#] {
                let json = format!("{before}{}", level.repeat(JSON_DEPTH_MAX + more));
                assert_eq!(check(json), too_deep, "{before} {level}");
            }
        }
    }
}

#[test]
fn elements_take_room_before_they_are_parsed() {
    let descriptor = POOL.get_message_by_name("kelda.v1.RecordSet").unwrap();
    let invalid = format!("?{}", "{},".repeat(1000));
    for (bytes_max, status) in [(100_000, 429), (1_000_000, 400)] {
        let parsed = from_json(&descriptor, invalid.as_bytes(), &mut room_of(bytes_max).0);
        assert_eq!(status_of(parsed), status);
    }
}

#[test]
fn a_request_is_read_as_people_write_it_or_its_fault_is_named() {
    let descriptor = POOL
        .get_message_by_name("kelda.v1.GetTopicRequest")
        .unwrap();
    let parse = |json: &str| from_json(&descriptor, json.as_bytes(), &mut Room::default());
    for json in [
        r#"{"topicId":"18446744073709551615"}"#,
        "\u{feff}{\"topic_id\":\r\n18446744073709551615}\r\n",
    ] {
        let request = v1::GetTopicRequest::decode(parse(json).unwrap()).unwrap();
        assert_eq!(request.topic_id, Some(u64::MAX));
    }
    assert!(parse("\n").unwrap().is_empty());
    let long = format!(r#"{{"{}":1}}"#, "€".repeat(9999));
    for (json, fault) in [
        (r#"{"title":"a"}"#, "title"),
        (r#"{"name":1}"#, "string"),
        ("{}{}", "trailing"),
        ("{", "EOF"),
        (&long, "column"),
    ] {
        let status = parse(json).unwrap_err();
        assert!(
            status.message().contains(fault) && status.message().len() <= 512,
            "{status}"
        );
    }
}

#[test]
fn a_request_that_would_lose_a_part_is_refused() {
    let descriptor = POOL.get_message_by_name("kelda.v1.ProduceRequest").unwrap();
    let parse = |json: &str| from_json(&descriptor, json.as_bytes(), &mut Room::default());
    let with_value = |text| format!(r#"{{"recordSet":{{"records":[{{}},{{"value":"{text}"}}]}}}}"#);
    for json in [
        r#"{"topic":"a","topic":"b"}"#,
        r#"{"topic":"a","t\u006fpic":null}"#,
        r#"{"json_values":true,"jsonValues":false}"#,
        r#"{"recordSet":{"records":[{}],"records":[{}]}}"#,
        r#"{"recordSet":{"records":[{},{"headers":[{"key":"a","key":"b"}]}]}}"#,
    ] {
        let status = parse(json).unwrap_err();
        assert!(status.message().contains("is given twice"), "{status}");
    }
    for text in ["hello1", "aGl=", "aB=="] {
        let status = parse(&with_value(text)).unwrap_err();
        assert!(status.message().contains("stray bits"), "{status}");
    }
    for text in ["", "aA", "aA==", "aGk", "aGk=", "-_8", "+/8=", "aGVs"] {
        parse(&with_value(text)).unwrap();
    }
    parse(r#"{"topic":"hello1","recordSet":{"records":[{"key":"aA"},{"key":"aA"}]}}"#).unwrap();
}

#[test]
fn a_response_in_parts_equals_one_that_is_converted_whole() {
    let mut records = vec![json!({"offset": "9007199254740993", "record": {"key": ""}}); 3000];
    records[0] = json!({});
    records[7] = json!({"record": {"value": "YWJj".repeat(9999), "headers": [{"key": "\"["}]}});
    for (name, json) in [
        (
            "ConsumeResponse",
            json!({"records": {"partition": 1, "records": records, "endOffset": "5"}}),
        ),
        ("FetchResponse", json!({"records": records, "gap": {}})),
        (
            "UpdateTopicRequest",
            json!({"updateMask": "a".repeat(20_000)}),
        ),
    ] {
        let descriptor = POOL
            .get_message_by_name(&format!("kelda.v1.{name}"))
            .unwrap();
        let encoded = DynamicMessage::deserialize(descriptor.clone(), &json)
            .unwrap()
            .encode_to_vec();
        let cut = encoded[..encoded.len() - 1].to_vec();
        assert_eq!(status_of(to_json(&descriptor, cut.into())), 500);
        let written = to_json(&descriptor, encoded.into()).unwrap();
        assert!(
            serde_json::from_slice::<Value>(&written).unwrap() == json,
            "{name}"
        );
    }
}

#[test]
fn a_stored_header_with_a_field_3_of_another_type_is_written_without_it() {
    let descriptor = POOL.get_message_by_name("kelda.v1.FetchResponse").unwrap();
    let records = descriptor.get_field_by_name("records").unwrap().number();
    let framed = |number: u32, content: Vec<u8>| {
        let mut message = Vec::<u8>::new();
        prost::encoding::bytes::encode(number, &content, &mut message);
        message
    };
    let record = json!({"record": {"headers": [{"key": "k"}]}});
    let fields: [&[u8]; 4] = [b"\x19abcdefgh", b"\x1a\x01x", b"\x1b\x1c", b"\x1dabcd"];
    for field in fields {
        let header = [field, b"\x0a\x01k"].concat();
        let one = framed(records, framed(2, framed(3, header)));
        for count in [1, 2000] {
            let written = to_json(&descriptor, one.repeat(count).into()).unwrap();
            let written: Value = serde_json::from_slice(&written).unwrap();
            assert_eq!(written, json!({"records": vec![&record; count]}));
        }
    }
}
