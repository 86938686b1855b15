use prost::Message as _;
use prost_reflect::DynamicMessage;

use super::{ALL, again, compile, shown};
use crate::json::{DecodeOptions, decode_counted, encode, template};

const CANONICAL: &str = r#"{}
{"i32":-2147483648,"text":"\"\\\n🌊","child":{},"numbers":[0,-1],"counts":{"a":1},"left":0}
{"i64":"-9223372036854775808","u32":4294967295,"u64":"18446744073709551615","s32":-2147483648,"s64":"-9007199254740993"}
{"x32":4294967295,"x64":"18446744073709551615","sx32":-1,"sx64":"-2","f32":0.1,"f64":0.1,"flag":true,"blob":"+/8="}
{"f64":"NaN","color":"INFRARED","maybe":0,"texts":[""],"floats":[1,-0,"NaN","Infinity","-Infinity"],"longs":["-1"],"colors":[7]}
{"neither":null,"value":null,"values":[null,0,"",false,{"a":[]},[{}]],"struct":{},"list":[],"empty":{}}
{"lineItems":[{},{"i32":1}],"children":{"-1":{"i32":1}},"votes":{"true":"RED"},"blobs":{"7":"AA=="},"other name":"a"}
{"time":"0001-01-01T00:00:00Z","duration":"-0.000000001s","mask":"a.lineItems,b"}
{"time":"9999-12-31T23:59:59.999999Z","duration":"315576000000.100s","mask":""}
{"boxedFlag":false,"boxedBlob":"","boxedText":"a","boxedF64":1.5,"boxedF32":0,"boxedI32":1,"boxedI64":"0","boxedU32":2,"boxedU64":"3"}
{"any":{"@type":"type.googleapis.com/test.All","any":{"@type":"type.googleapis.com/google.protobuf.Duration","value":"1s"}}}
{"legacy":{"count":0,"unpacked":[true,false],"part":[{"name":"a"},{}],"[test.extra]":0}}"#;

const EQUIVALENT: &str = r#"{"i32":0,"text":"","numbers":[],"counts":{},"child":null,"values":null,"color":0} => {}
{"oldName":{"a":["}"]},"old_name":1,"line_items":[{}],"renamed":"\u00e4"} => {"lineItems":[{}],"other name":"ä"}
{"numbers":["1",2.0,3e2,"40E-1",-0.0,0.05e+2],"i64":9007199254740993.0} => {"numbers":[1,2,300,4,0,5],"i64":"9007199254740993"}
{"blob":"-_8","color":1,"f64":-0.0,"f32":"1.5"} => {"f32":1.5,"f64":-0,"blob":"+/8=","color":"RED"}
{"right":null,"left":1,"counts":{"b":0,"":1,"a":2}} => {"counts":{"":1,"a":2,"b":0},"left":1}
{"children":{"10":{},"9":{},"-1":{}}} => {"children":{"-1":{},"9":{},"10":{}}}
{"time":"2026-01-31T13:00:00.5+01:00","duration":"-1.5s"} => {"time":"2026-01-31T12:00:00.500Z","duration":"-1.500s"}
{"any":{"any":{},"@type":"x/test.All"}} => {"any":{"@type":"x/test.All","any":{}}}
{"any":{"value":{},"@type":"x/google.protobuf.Empty"}} => {"any":{"@type":"x/google.protobuf.Empty"}}"#;

const REFUSED: &str = r#" => invalid JSON: EOF
{} {} => invalid JSON: trailing characters at line 1 column 4
[] => expected an object, found an array
{"lineItems":[{},{"counts":{"a":true}}]} => line_items[1].counts["a"]: expected a number, found a boolean
{"child":{"nope":1}} => child.nope: test.All has no such field
{"@type":"x/test.All"} => @type: test.All has no
{"[test.extra]":1} => [test.extra]: test.All has no
{"lineItems":[],"line_items":[]} => line_items: the field is given twice
{"counts":{"a":1,"a":1}} => counts["a"]: the key is given twice
{"left":1,"right":{}} => right: another field of its oneof
{"i32":2147483648} => i32: expected a value of type int32, found "2147483648"
{"i32":1.5} => i32: expected
{"i32":""} => i32: expected
{"i32":1e999999999} => i32: expected
{"u64":-1} => u64: expected
{"s32":2147483648} => s32: expected
{"f32":1e39} => f32: expected
{"f64":"inf"} => f64: expected
{"flag":"true"} => flag: expected true or false
{"text":1} => text: expected a string
{"text":"\ud800"} => text: the string has half
{"blob":"a"} => blob: expected bytes
{"color":"red"} => color: expected a value of type test.Color
{"color":"1"} => color: expected
{"numbers":[null]} => numbers[0]: expected a number, found null
{"votes":{"yes":1}} => votes["yes"]: expected
{"time":"2026-01-31T12:00:00"} => time: expected a time with its zone
{"time":"0000-12-31T23:59:59Z"} => time: expected
{"duration":"315576000001s"} => duration: expected
{"duration":"1.-5s"} => duration: expected
{"duration":"0.0000000001s"} => duration: expected
{"mask":"a_b"} => mask: expected
{"any":{"i32":1}} => any: an Any needs "@type"
{"any":{"@type":"x/Other"}} => any: the schema has no message "Other"
{"any":{"@type":"x/google.protobuf.Duration"}} => any: an Any of this type needs "value"
{"any":{"@type":"x/google.protobuf.Duration","seconds":1}} => any.seconds: expected only"#;

const BINARY: &str = r#"08 01 12 00 48 05 08 02 => {"i32":2}
08 80 80 80 80 10 22 00 => {}
1a 02 08 01 1a 03 12 01 61 => {"child":{"i32":1,"text":"a"}}
20 01 22 02 02 03 20 04 => {"numbers":[1,2,3,4]}
2a 02 10 01 2a 00 => {"counts":{"":0}}
3a 02 08 01 30 01 3a 00 => {"right":{}}
a0 06 01 => test.All has no field 100
7a 00 7a 02 10 01 => line_items[1].text: the wire type is not that of string
0a 01 01 => i32: the wire type is not that of int32
12 01 ff => text: the string is not UTF-8
22 01 80 => numbers: the bytes end in the middle of a field
52 03 12 01 00 => any: the schema has no message ""
5a 06 10 80 94 eb dc 03 => time: the timestamp is out of range
62 08 08 01 10 ff ff ff ff 0f => duration: the duration is out of range
6a 00 => value: the Value has no kind
6a 09 11 00 00 00 00 00 00 f0 7f => value: the number of a Value must be finite
72 03 0a 01 41 => mask: a path of the field mask has no JSON form"#;

fn cases(table: &str) -> impl Iterator<Item = (&str, &str)> {
    table
        .lines()
        .map(|it| it.split_once(" => ").expect("two sides"))
}

#[test]
fn canonical_json_comes_back_and_has_the_bytes_that_prost_reflect_writes() {
    for json in CANONICAL.lines() {
        assert_eq!(again(&ALL, json), json);
        let mut parser = serde_json::Deserializer::from_str(json);
        let theirs = DynamicMessage::deserialize(ALL.message().clone(), &mut parser).expect(json);
        assert_eq!(
            encode(&ALL, json.as_bytes()).unwrap(),
            theirs.encode_to_vec(),
            "{json}"
        );
    }
}

#[test]
fn other_spellings_of_a_message_give_the_same_bytes() {
    let saved = ("\u{feff}\r\n{\r\n\t\"i32\" : 1\r\n}\r\n", r#"{"i32":1}"#);
    for (json, canonical) in cases(EQUIVALENT).chain([saved]) {
        assert_eq!(again(&ALL, json), canonical);
        assert_eq!(
            encode(&ALL, json.as_bytes()),
            encode(&ALL, canonical.as_bytes())
        );
    }
}

#[test]
fn a_refusal_has_the_path_and_the_cause() {
    for (json, expected) in cases(REFUSED) {
        let error = again(&ALL, json);
        assert!(error.starts_with(expected), "{json}: {error}");
    }
}

#[test]
fn bytes_are_read_as_protobuf_reads_them_and_foreign_ones_are_refused() {
    for (hex, expected) in cases(BINARY) {
        let value = Vec::from_iter(hex.split(' ').map(|it| u8::from_str_radix(it, 16).unwrap()));
        assert_eq!(shown(&ALL, &value), expected);
    }
}

#[test]
fn unknown_fields_can_be_left_out_at_any_depth() {
    let options = DecodeOptions {
        allows_unknown: true,
        ..DecodeOptions::default()
    };
    let known = |value: &[u8]| decode_counted(&ALL, value, options).0;
    let text = known(b"\xa0\x06\x01\x1a\x05\xa0\x06\x01\x08\x07").unwrap();
    assert_eq!(text, r#"{"child":{"i32":7}}"#);
    assert!(known(b"\x0a\x01\x01").is_err());
}

#[test]
fn an_alias_is_shown_by_its_first_name() {
    let source = "enum E { option allow_alias = true; A = 0; B = 0; C = 0; } message M { repeated E e = 1; }";
    assert_eq!(
        again(&compile(source, "M"), r#"{"e":["B"]}"#),
        r#"{"e":["A"]}"#
    );
}

#[test]
fn a_template_shows_each_field_and_can_be_encoded() {
    let source = "syntax = 'proto3'; message I { int64 unit_price = 1; }
        message M { repeated I items = 1; map<int32, M> own = 2; oneof o { bool a = 3; bool b = 4; } }";
    let expected = "{\n  \"items\": [{\n    \"unitPrice\": \"0\"\n  }],\n  \"a\": false\n}";
    assert_eq!(template(&compile(source, "M")), expected);
    assert!(again(&ALL, &template(&ALL)).contains(r#""struct":{"key":null}"#));
}
