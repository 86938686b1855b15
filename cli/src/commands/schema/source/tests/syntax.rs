//! One file, as people write and save it, and as nobody does.

use kelda_schema::{Schema, json::encode};
use kelda_validate::{Options, Validator};
use proptest::{collection::vec, prelude::*, sample::Index};

use super::{assert_refused, compiled};
use crate::commands::schema::source::text::{DEPTH_MAX, NAME_BYTES_MAX, STRING_BYTES_MAX};

const RULES: &str = r#"syntax = "proto3";
import "buf/validate/validate.proto";
import "google/protobuf/duration.proto";

/* For the café's orders/*, "as is. */
message M {
  option (buf.validate.message).cel = {
    id: "differ", // Don't {
    message: "see http://example.com/*#a"
    expression:
      "!has(this.a) || "
      'this.a != "\u00e9\'!"'
  };
  option (buf.validate.message).oneof = { fields: ["b", "c"] };
  optional string a = 1 [(buf.validate.field).string.min_len = 2, (buf.validate.field).string.max_len = 3];
  optional sint32 b = 2 [(buf.validate.field).sint32 = {gte: -5, lte: 0x10}];
  optional double c = 3 [(.buf.validate.field) = { double < gt: -inf; lt: 1e2 > }];
  repeated string d = 4 [(buf.validate.field).repeated = {
    unique: true # It's a set.
    items: { string: { in: ["x", 'y'] } }
  }];
  map<string, int32> e = 5 [(buf.validate.field).map.keys.string.pattern = "^\\d+\\.$", deprecated = true];
  google.protobuf.Duration f = 6 [(buf.validate.field).duration.lt.seconds = 60];
  string g = 7 [(buf.validate.field).ignore = IGNORE_IF_ZERO_VALUE, (buf.validate.field).string.email = true];
  int64 h = 8 [(buf.validate.field).int64.not_in = 1, (buf.validate.field).int64.not_in = 2];
  google.protobuf.Duration i = 9 [(buf.validate.field).duration.gt.seconds = 0];
  float inf = 10 [(buf.validate.field).float.gt = -inf, (buf.validate.field).float.lt=inf];
}
"#;

/// Has each kind of statement, and spaces between all tokens.
const EVERYTHING: &str = r#"syntax = "proto2" ; package p . q ; import public "google/protobuf/descriptor.proto" ;
extend google.protobuf.FieldOptions { optional M o = 5000 ; } // é
message M { option deprecated = true ; reserved 9 to 11 ; reserved "r" ; extensions 100 to max ;
 optional M m = 1 [ (o) . m . e = A ] ; optional E e = 2 [ default = B , json_name = "é\x41" ] ; /* c */
 map < string , M > n = 3 [ (o) = { m < e : B > n : [ { key : 'k' value { } } ] G { f : - 1.5 } } ] ;
 oneof c { bytes b = 4 ; group G = 5 { repeated float f = 1 [ packed = true ] ; } }
 enum E { option allow_alias = true ; A = 0 ; B = 0 ; } } service S { rpc R ( stream M ) returns ( . p.q.M ) ; }"#;

#[test]
fn rules_hold_in_every_way_to_write_them() {
    let schema = Schema::load(&compiled(RULES).unwrap(), "M").unwrap();
    let validator = Validator::new(&schema).unwrap();
    for (json, rule) in [
        (
            r#"{"a":"ab","b":16,"d":["x","y"],"e":{"1.":1},"f":"59s"}"#,
            "",
        ),
        (r#"{"a":"é'!"}"#, "differ"),
        (r#"{"b":-5,"c":1}"#, "message.oneof"),
        (r#"{"a":"a"}"#, "string.min_len"),
        (r#"{"a":"abcd"}"#, "string.max_len"),
        (r#"{"b":-6}"#, "sint32.gte_lte"),
        (r#"{"c":100}"#, "double.gt_lt"),
        (r#"{"d":["x","x"]}"#, "repeated.unique"),
        (r#"{"d":["z"]}"#, "string.in"),
        (r#"{"e":{"1x":1}}"#, "string.pattern"),
        (r#"{"f":"60s"}"#, "duration.lt"),
        (r#"{"g":"x"}"#, "string.email"),
        (r#"{"h":1}"#, "int64.not_in"),
        (r#"{"i":"0s"}"#, "duration.gt"),
        (r#"{"inf":3e38}"#, ""),
        (r#"{"inf":"-Infinity"}"#, "float.gt_lt"),
    ] {
        let checked = validator.check(
            &encode(&schema, json.as_bytes()).unwrap(),
            &Options::default(),
        );
        assert_eq!(
            checked.err().map(|it| it.rule).unwrap_or_default(),
            rule,
            "{json}"
        );
    }
}

#[test]
fn a_file_means_the_same_however_it_is_saved() {
    let expected = compiled(RULES).unwrap();
    let windows = format!("\u{feff}{}", RULES.replace('\n', "\r\n"));
    for saved in [
        Vec::from_iter(windows.encode_utf16().flat_map(u16::to_le_bytes)),
        RULES.encode_utf16().flat_map(u16::to_be_bytes).collect(),
        RULES.chars().map(|it| u8::try_from(it).unwrap()).collect(),
        RULES.replace('\n', "\r").into_bytes(),
        windows.into_bytes(),
    ] {
        assert!(compiled(saved).unwrap() == expected);
    }
}

#[test]
fn a_mistake_is_named_with_its_line_and_column() {
    for (text, cause) in [
        (
            "\u{feff}message M {\r\n/* é */ optional int32 a = ;}",
            "2:28: expected",
        ),
        (
            "option go_package = 'é'; message M { optional N n = 1; }",
            "1:47: name 'N'",
        ),
        ("\nmessage M {\n\n", "2:12: expected"),
        ("\n /* open", "2:2: the comment has no */"),
        ("import 'a\n';", "1:8: the string does not end"),
        ("syntax = “proto3”;", "1:10: the character '“' (U+201C)"),
        ("\n\x07a.proto", "2:1: the byte 0x07 is not text"),
        (
            "package google.protobuf; message FileOptions { optional int32 a = 1; } option a = 1;",
            "1:1: the options of google.protobuf are built in",
        ),
        ("/**/ edition='2099';", "1:6: edition 2099 is not supported"),
        (&RULES.replace("max_len", "max"), "15:67: option field"),
        (
            &RULES.replace("string.max_len", "bytes.max_len"),
            "15:26: this rule and a later one",
        ),
    ] {
        assert_refused(compiled(text), &format!("a.proto:{cause}"));
    }
    assert_refused(
        compiled(b"option go_package = 'caf\xe9';"),
        "1:21: the string is not UTF-8",
    );
    assert_refused(compiled(RULES.replace("unique", "uniqe")), "'uniqe'");
    let nested = "import 'buf/validate/validate.proto'; message A { message B {
optional string a = 1 [(buf.validate.field).string.ip = true, (buf.validate.field).string.uri = true]; } }";
    assert_refused(compiled(nested), "2:24: this rule and a later one");
}

#[test]
fn text_at_the_limits_compiles_and_text_beyond_them_is_refused() {
    let with_option = |option: String| {
        compiled(format!(
            "import 'google/protobuf/descriptor.proto'; extend google.protobuf.FileOptions {{ optional M o = 5000; }}
            message M {{ optional M m = 1; optional string s = 2; }} option (o){option};"
        ))
    };
    for (depth, fits) in [(DEPTH_MAX - 1, true), (DEPTH_MAX, false), (100_000, false)] {
        for option in [
            format!("={{{}{}}}", "m{".repeat(depth), "}".repeat(depth)),
            format!(
                "={{{}{}}}",
                "m:< # >\n s:'>'".repeat(depth),
                ">".repeat(depth)
            ),
            format!("{}={{}}", " . m".repeat(depth)),
        ] {
            match fits {
                true => drop(with_option(option).unwrap()),
                false => assert_refused(with_option(option), "levels deep"),
            }
        }
    }
    let longest = "é".repeat(STRING_BYTES_MAX / 2);
    with_option(format!("={{s:'{longest}'}}")).unwrap();
    assert_refused(
        with_option(format!(".s='{longest}x'")),
        "the string has more than",
    );
    let name = "n".repeat(NAME_BYTES_MAX / 2);
    compiled(format!("message A{name} {{}} message B{name} {{}}")).unwrap();
    assert_refused(
        compiled(format!("message A{name} {{ message B{name} {{}} }}")),
        "this name has more than",
    );
}

#[test]
fn ranges_may_touch_but_neither_overlap_nor_be_countless() {
    compiled(
        "message M { reserved 1 to 4, 5; extensions 6 to max; enum E { A = 0; reserved 1, 2; } }",
    )
    .unwrap();
    for (inner, cause) in [
        (
            "message N { reserved 5; extensions 1 to 5; }".to_owned(),
            "two ranges",
        ),
        (
            "enum E { A = 0; reserved 1 to 5, 5; }".to_owned(),
            "two ranges",
        ),
        (
            format!(
                "message N {{ reserved {}; }}",
                Vec::from_iter((1..=1001).map(|it| it.to_string())).join(",")
            ),
            "this type has more than 1000",
        ),
    ] {
        assert_refused(
            compiled(format!("message M {{\n{inner} }}")),
            &format!("a.proto:2:1: {cause}"),
        );
    }
}

#[test]
fn the_text_that_is_mutated_compiles() {
    compiled(EVERYTHING).unwrap();
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(128))]

    #[test]
    fn a_mutated_file_compiles_or_is_refused_at_a_place(
        edits in vec((0..8_u8, any::<Index>(), any::<Index>(), vec(any::<u8>(), 0..3)), 1..3),
    ) {
        let mut words = Vec::from_iter(EVERYTHING.split(' ').map(|it| it.as_bytes().to_vec()));
        for (kind, at, other, bytes) in edits {
            let (at, other) = (at.index(words.len()), other.index(words.len()));
            words[at] = match kind {
                0 => bytes,
                1 => words[at].repeat(200),
                2 => words[at.min(other)..=at.max(other)].join(&b' '),
                _ => words[other].clone(),
            };
        }
        match compiled(words.join(&b' ')) {
            Ok(set) => drop(Schema::load(&set, "p.q.M")),
            Err(error) => prop_assert!(error.starts_with("a.proto:"), "{error}"),
        }
    }
}
