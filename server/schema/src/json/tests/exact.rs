//! A value is kept or refused, unknown members pass where they are allowed, and default values can be shown.

use proptest::prelude::*;

use super::{ALL, again, compile, shown};
use crate::{
    Schema,
    json::{DecodeOptions, decode_counted, encode_counted, instead_of_binary},
};

const DEFAULTS: DecodeOptions = DecodeOptions {
    bytes_max: 1 << 20,
    allows_unknown: false,
    emits_defaults: true,
};

/// The JSON after a round trip through a topic that allows unknown fields, or the error.
fn leniently(schema: &Schema, json: &str) -> String {
    let mut steps_left = usize::MAX;
    match encode_counted(schema, json.as_bytes(), true, &mut steps_left) {
        Ok(value) => shown(schema, &value),
        Err(error) => error.to_string(),
    }
}

#[test]
fn a_number_that_would_lose_digits_is_refused_with_its_field() {
    let anywhere = "1190000000000000123 -9007199254740993 9007199254740993.0 9.007199254740993e15
        1152921504606847232 123456789012345678901234567890 12345678901234567.89 1e-400";
    let untyped = format!("{anywhere} 1152921504606846976 1.123456789012345678 3e-324");
    for (json, field, numbers) in [
        (r#"{"f64":"N"}"#, "f64", anywhere),
        (r#"{"boxedF64":N}"#, "boxed_f64", anywhere),
        (r#"{"list":[0,N]}"#, "list[1]", untyped.as_str()),
        (
            r#"{"struct":{"id":N}}"#,
            r#"struct["id"]"#,
            untyped.as_str(),
        ),
    ] {
        for number in numbers.split_whitespace() {
            let error = again(&ALL, &json.replace('N', number));
            let start = format!("{field}: a double would change {number} to ");
            assert!(error.starts_with(&start), "{error}");
            assert!(error.ends_with("string field"), "{error}");
        }
    }
    for number in ["16777217", "123456789", "1700000001.0", "1e-50"] {
        let error = again(&ALL, &format!(r#"{{"f32":{number}}}"#));
        assert!(error.starts_with("f32: a float would change"), "{error}");
    }
}

#[test]
fn ordinary_numbers_pass_and_large_integers_keep_their_digits() {
    let doubles = "0.1 0.10000000000000001 0.30000000000000004 -0.00012345678901234567 1.000000000000000056e-01
        1.5000000000000000000000 9.9999999999999992e+22 1.7976931348623157e308 4.9e-324 0e999 1.152921504606846976e18";
    let floats = "0.1 0.10000000149011612 37.7749295 3.4028235e38 6.02214076e23 123456790 1e-45";
    for (field, numbers) in [("f64", doubles), ("value", doubles), ("f32", floats)] {
        for number in numbers.split_whitespace() {
            let text = again(&ALL, &format!(r#"{{"{field}":{number}}}"#));
            assert!(text.starts_with('{'), "{text}");
        }
    }
    for json in [
        r#"{"values":[9007199254740992,-1190000000000000000,1152921504606847000]}"#,
        r#"{"floats":[16777216,123456790,100000000000]}"#,
    ] {
        assert_eq!(again(&ALL, json), json);
    }
}

#[test]
fn a_declared_field_rounds_any_fraction_and_keeps_an_integer_that_it_holds() {
    let third = "0.3333333333333333333333333333";
    for (fields, sent, shown) in [
        ("f64 boxedF64", "1700000000.123456789", "1700000000.1234567"),
        ("f64 boxedF64", third, "0.3333333333333333"),
        ("f64", "1180591620717411303424", "1.1805916207174113e"),
        ("f32 boxedF32", third, "0.33333334"),
        ("f32 boxedF32", "1700000000.123", "1700000000"),
    ] {
        for field in fields.split(' ') {
            let text = again(&ALL, &format!(r#"{{"{field}":{sent}}}"#));
            let start = format!(r#"{{"{field}":{shown}"#);
            assert!(text.starts_with(&start), "{text}");
        }
    }
    let powers = (0..70_u32).flat_map(|it| [1_i128 << it, -3_i128 << it.saturating_sub(1)]);
    for number in powers.chain([1_700_000_000_123_000_000, 1_700_000_000_123_456_000]) {
        for field in ["f64", "boxedF64"] {
            let json = format!(r#"{{"{field}":{number}}}"#);
            assert_eq!(again(&ALL, &json), json);
        }
    }
}

proptest! {
    #[test]
    fn an_id_in_a_struct_comes_back_or_is_refused(id: u64, zero_bits in 0..16, zeros in 0..6_u32) {
        for id in [id >> zero_bits << zero_bits, id - id % 10_u64.pow(zeros)] {
            let json = format!(r#"{{"struct":{{"id":{id}}}}}"#);
            let text = again(&ALL, &json);
            prop_assert!(text == json || text.contains("would change"), "{json}: {text}");
        }
    }

    #[test]
    fn every_usual_text_of_a_number_is_taken(bits: u64, is_large: bool) {
        let (double, float) = match is_large {
            true => ((bits >> (bits % 16)) as f64, (bits >> (bits % 48)) as f32),
            false => (f64::from_bits(bits), f32::from_bits(bits as u32)),
        };
        prop_assume!(double.is_finite() && float.is_finite());
        let wide = f64::from(float);
        let first = again(&ALL, &format!(r#"{{"f32":{float:e},"f64":{double:e}}}"#));
        prop_assert!(first.starts_with('{'), "{first}");
        for json in [
            format!(r#"{{"f32":{float},"f64":{double}}}"#),
            format!(r#"{{"f32":{float:.8e},"f64":{double:.16e}}}"#),
            format!(r#"{{"f32":{wide},"f64":{double:.18e}}}"#),
            first.clone(),
        ] {
            prop_assert_eq!(&again(&ALL, &json), &first);
        }
    }
}

#[test]
fn the_order_of_a_map_in_an_any_does_not_change_the_digest() {
    let encode = |json: &str| crate::json::encode(&ALL, json.as_bytes()).unwrap();
    let digest = |value: &[u8]| crate::digest::of_binary(&ALL, value).unwrap();
    let entry_bytes = encode(r#"{"children":{"1":{}}}"#).len();
    let json = r#"{"any":{"@type":"x/test.All","children":{"1":{},"2":{}}}}"#;
    let sorted = encode(json);
    let mut swapped = sorted.clone();
    swapped[sorted.len() - 2 * entry_bytes..].rotate_left(entry_bytes);
    assert_ne!(swapped, sorted);
    assert_eq!(digest(&swapped), digest(&sorted));
    assert_ne!(digest(&encode(&json.replace('2', "3"))), digest(&sorted));
}

#[test]
fn times_and_bytes_that_would_change_are_refused() {
    for (json, expected) in [
        (r#"{"time":"2016-12-31T23:59:60Z"}"#, "leap second"),
        (r#"{"time":"2026-01-31T12:00:00.1234567891Z"}"#, "9 digits"),
        (r#"{"time":"2026-01-31T12:00:00.1234567890Z"}"#, "789Z\"}"),
        (r#"{"duration":"0.1234567891s"}"#, "9 digits"),
        (r#"{"blob":"hello1"}"#, "blob: expected bytes as base64"),
    ] {
        let text = again(&ALL, json);
        assert!(text.contains(expected), "{json}: {text}");
    }
}

#[test]
fn unknown_members_pass_at_any_depth_if_they_are_allowed() {
    for (json, expected) in [
        (
            r#"{"a":[{}],"child":{"b":1,"i32":1}}"#,
            r#"{"child":{"i32":1}}"#,
        ),
        (
            r#"{"children":{"1":{"[a.b]":1}}}"#,
            r#"{"children":{"1":{}}}"#,
        ),
        (
            r#"{"any":{"a":1,"@type":"x/test.All"}}"#,
            r#"{"any":{"@type":"x/test.All"}}"#,
        ),
        (
            r#"{"any":{"a":1,"@type":"x/google.protobuf.Empty"}}"#,
            r#"{"any":{"@type":"x/google.protobuf.Empty"}}"#,
        ),
        (
            r#"{"colors":["BLUE","RED"]}"#,
            r#"{"colors":[2147483647,"RED"]}"#,
        ),
    ] {
        assert_eq!(leniently(&ALL, json), expected);
        assert!(!again(&ALL, json).starts_with('{'), "{json}");
    }
    for json in [
        r#"{"i32":"many"}"#,
        r#"{"neither":"SOME"}"#,
        r#"{"any":{"@type":"x/test.All","@type":"x/test.Legacy"}}"#,
        r#"{"any":{"@type":"x/google.protobuf.Duration","value":"1s","value":"2s"}}"#,
    ] {
        assert!(!leniently(&ALL, json).starts_with('{'), "{json}");
    }
}

#[test]
fn the_reserved_name_of_an_enum_value_passes_and_reads_as_no_other_value() {
    let json = r#"{"e":["OLD","A"],"m":{"a":"OLD"}}"#;
    for (syntax, reserved, expected) in [
        (3, "2", r#"{"e":[2,"A"],"m":{"a":2}}"#),
        (3, "2, 4", r#"{"e":[2147483647,"A"],"m":{"a":2147483647}}"#),
        (2, "2", r#"{"e":[2,"A"],"m":{"a":2}}"#),
        (2, "2, 4", r#"{"e":[2147483647,"A"],"m":{"a":2147483647}}"#),
        (
            2,
            "2, 4; LAST = 2147483647",
            r#"{"e":[2147483646,"A"],"m":{"a":2147483646}}"#,
        ),
    ] {
        let source = format!(
            "syntax = 'proto{syntax}'; enum E {{ A = 0; reserved {reserved}; reserved 'OLD'; }}
            message M {{ repeated E e = 1 [packed = true]; map<string, E> m = 2; }}"
        );
        assert_eq!(again(&compile(&source, "M"), json), expected);
    }
}

#[test]
fn default_values_are_shown_for_fields_without_presence() {
    let source = "syntax = 'proto3'; enum E { A = 0; } message I { int64 n = 1; }
        message M { bool b = 1; I i = 2; E e = 3; optional int32 o = 4; repeated I l = 5; map<string, I> m = 6;
            oneof c { int32 x = 7; } string s = 8; double d = 9; I unset = 10; }";
    let (text, _) = decode_counted(&compile(source, "M"), b"\x08\0\x12\0\x42\x01a", DEFAULTS);
    let expected = r#"{"b":false,"i":{"n":"0"},"e":"A","l":[],"m":{},"s":"a","d":0}"#;
    assert_eq!(text.unwrap(), expected);
}

#[test]
fn default_values_are_bounded_and_their_work_is_counted() {
    for (label, cause) in [("", "longer than"), ("optional", "too many fields")] {
        let fields = String::from_iter((2..999).map(|it| format!("{label} bool f{it} = {it};")));
        let source = format!("syntax = 'proto3'; message M {{ repeated M m = 1; {fields} }}");
        let (text, steps) = decode_counted(&compile(&source, "M"), &b"\n\0".repeat(5000), DEFAULTS);
        assert!(text.unwrap_err().message.contains(cause));
        assert!(steps > DEFAULTS.bytes_max);
    }
}

#[test]
fn another_encoding_is_named_as_the_cause() {
    let as_json = |value: &[u8]| crate::json::encode(&ALL, value).unwrap_err().message;
    let glue = [&[3, 5][..], &[0xab; 16], b"\x08\x01"].concat();
    for (value, cause) in [
        (&b"\0\0\0\0\x01\0\x08\x01"[..], "Confluent"),
        (&glue, "Glue"),
    ] {
        assert!(instead_of_binary(value).unwrap().contains(cause));
        assert!(as_json(value).contains(cause) && shown(&ALL, value).contains(cause));
    }
    for binary in [
        &b"\x12\x03tea"[..],
        b"\x08\xff\x01",
        b"\x12\x09cut",
        b"\x22\x20ABCDEFGHIJKLMNOPQRSTUVWXYZ012345",
    ] {
        assert!(as_json(binary).contains("Content-Type"));
        assert_eq!(instead_of_binary(binary), None);
    }
    for text in [
        &b"{\"text\":\"\xe9\"}"[..],
        b"{\"text\":\"\x01\"}",
        b"tea",
        b"",
    ] {
        assert!(as_json(text).starts_with("invalid JSON"));
    }
    for json in ["{}", "\u{feff} [{}]\r\n", "\n{\"a\":1}\n"] {
        assert!(
            instead_of_binary(json.as_bytes())
                .unwrap()
                .contains("but JSON")
        );
    }
}
