//! Editions, and names that only some compilers accept: from the source to the values.

use kelda_schema::{
    Schema,
    editions::{Syntax, has_presence, is_closed},
    evolution,
    json::{decode, encode},
    revert::with_additions,
};
use kelda_validate::{Options, Validator};
use proptest::{collection::vec, prelude::*, sample::Index};
use prost::Message as _;
use prost_types::field_descriptor_proto::{Label, Type};

use super::{Tree, assert_refused, compiled};

/// Has each feature and each word of edition 2024, and spaces between all tokens.
const EVERYTHING: &str = r#"edition = "2024" ; package p ; import "google/protobuf/cpp_features.proto" ;
import option "buf/validate/validate.proto" ; import option "google/protobuf/go_features.proto" ;
option features = { enforce_naming_style : STYLE_LEGACY , [ pb.cpp ] { string_type : VIEW } message_encoding : DELIMITED } ;
option features . field_presence = IMPLICIT ; option features . ( pb.go ) . api_level = API_OPEN ;
export message M { reserved _old , to ; reserved 90 to 99 ; extensions 100 [ verification = UNVERIFIED ] ;
 int32 plain = 1 [ features . ( pb.cpp ) . legacy_closed_enum = false ] ;
 int32 kept = 2 [ features . ( pb.cpp ) . x = 1 , features . field_presence = EXPLICIT , default = 7 , ( buf.validate.field ) . int32 . lt = 9 ] ;
 bool needed = 3 [ features . field_presence = LEGACY_REQUIRED ] ; repeated int32 packed = 4 ;
 repeated int32 wide = 5 [ features . repeated_field_encoding = EXPANDED ] ; Part inner = 6 ;
 Part sized = 7 [ features . message_encoding = LENGTH_PREFIXED ] ;
 map < string , Part > parts = 8 [ features . utf8_validation = NONE ] ; Open open = 9 ;
 oneof choice { Shut shut = 10 ; string Other_Name = 11 ; }
 local enum Shut { option features . enum_type = CLOSED ; reserved GONE ; FIRST = 1 ; }
 message Part { option features . json_format = LEGACY_BEST_EFFORT ; int32 a_b = 1 ; int32 aB = 2 ;
  message Strict { option features . json_format = ALLOW ; } Strict strict = 3 ; } }
enum Open { ZERO = 0 ; } extend M { sint32 more = 100 ; } service S { rpc R ( M ) returns ( M ) { option deprecated = true ; } }"#;

fn schema(text: &str) -> Schema {
    Schema::load(&compiled(text).expect(text), "p.M").expect(text)
}

fn message(first: &str, body: &str) -> Schema {
    schema(&format!("{first}; package p; message M {{ {body} }}"))
}

fn written(schema: &Schema, json: &str) -> Vec<u8> {
    encode(schema, json.as_bytes()).expect(json)
}

fn shown(schema: &Schema, json: &str) -> String {
    decode(schema, &written(schema, json)).expect(json)
}

#[test]
fn each_feature_decides_how_json_is_written_and_what_is_valid() {
    let schema = schema(EVERYTHING);
    for (json, bytes) in [
        (r#"{"plain":0,"open":"ZERO"}"#, &[][..]),
        (r#"{"kept":0}"#, &[16, 0]),
        (r#"{"needed":false}"#, &[24, 0]),
        (r#"{"packed":[1,2]}"#, &[34, 2, 1, 2]),
        (r#"{"wide":[1,2]}"#, &[40, 1, 40, 2]),
        (r#"{"inner":{"a_b":1,"aB":2}}"#, &[51, 8, 1, 16, 2, 52]),
        (r#"{"sized":{}}"#, &[58, 0]),
        (r#"{"parts":{"k":{}}}"#, &[66, 5, 10, 1, b'k', 18, 0]),
        (r#"{"[p.more]":0}"#, &[160, 6, 0]),
    ] {
        assert_eq!(written(&schema, json), bytes, "{json}");
        let again = if bytes.is_empty() { "{}" } else { json };
        assert_eq!(shown(&schema, json), again);
    }
    let validator = Validator::new(&schema).unwrap();
    let is_valid = |bytes: &[u8]| validator.check(bytes, &Options::default()).is_ok();
    assert!(is_valid(&[24, 0, 72, 5, 80, 1, 51, 52]));
    // No required field, an unknown number of the closed enum, a broken rule, and a length where a group belongs.
    for bytes in [&[][..], &[24, 0, 80, 5], &[24, 0, 16, 9], &[24, 0, 50, 0]] {
        assert!(!is_valid(bytes), "{bytes:?}");
    }
}

#[test]
fn the_stored_file_is_an_edition_and_its_text_compiles_to_it_again() {
    let schema = schema(EVERYTHING);
    let set = prost_types::FileDescriptorSet::decode(&schema.descriptor_set()[..]).unwrap();
    let file = set.file.last().unwrap();
    assert_eq!(file.syntax(), "editions");
    for field in &file.message_type[0].field {
        assert!(field.label() != Label::Required && field.r#type() != Type::Group);
        assert!(field.proto3_optional.is_none());
        assert!(field.options.as_ref().is_none_or(|it| it.packed.is_none()));
    }
    assert_eq!(
        Schema::load(schema.descriptor_set(), "p.M").unwrap(),
        schema
    );
    assert!(!schema.is_known_to_0_3());

    let text = schema.to_proto();
    assert!(
        text.contains("edition = \"2024\";") && text.contains("reserved _old, to;"),
        "{text}"
    );
    assert_eq!(self::schema(&text).to_proto(), text);
}

#[test]
fn has_sees_a_zero_only_in_a_field_with_presence() {
    let schema = message(
        "edition = '2023'; import 'buf/validate/validate.proto'",
        "option (buf.validate.message).cel_expression = 'has(this.a) && !has(this.b)';
        int32 a = 1; int32 b = 2 [features.field_presence = IMPLICIT];",
    );
    let validator = Validator::new(&schema).unwrap();
    let is_valid = |bytes: &[u8]| validator.check(bytes, &Options::default()).is_ok();
    assert!(is_valid(&[8, 0, 16, 0]) && !is_valid(&[16, 0]) && !is_valid(&[8, 0, 16, 1]));
}

#[test]
fn it_makes_no_difference_where_a_feature_is_stated() {
    let inherited = message(
        "edition = '2023'; option features.field_presence = IMPLICIT",
        "int32 a = 1; M b = 2; repeated string c = 3; map<int32, int32> d = 4;",
    );
    let stated = message(
        "edition = '2023'; option features.enum_type = OPEN",
        "int32 a = 1 [features.field_presence = IMPLICIT]; M b = 2; repeated string c = 3; map<int32, int32> d = 4;",
    );
    assert_eq!(inherited, stated);
}

#[test]
fn files_of_all_syntaxes_import_each_other_and_keep_their_own_defaults() {
    let tree = Tree::new();
    tree.write(
        "a.proto",
        "syntax = 'proto3'; import 'b.proto'; message A { int32 n = 1; B b = 2; }",
    );
    tree.write(
        "b.proto",
        "edition = '2023'; import 'c.proto'; message B { int32 n = 1; C c = 2; }",
    );
    tree.write("c.proto", "enum C { ONE = 1; }");
    let schema = Schema::load(&tree.compile("a.proto", &[]).unwrap(), "A").unwrap();
    assert_eq!(shown(&schema, r#"{"n":0,"b":{"n":0}}"#), r#"{"b":{"n":0}}"#);
    assert!(is_closed(
        &schema
            .message()
            .parent_pool()
            .get_enum_by_name("C")
            .unwrap()
    ));
}

#[test]
fn a_move_to_an_edition_is_compatible_unless_a_feature_changes_the_values() {
    let body = "int32 a = 1; M b = 2; E e = 3; enum E { Z = 0; }";
    let old = message("syntax = 'proto3'", body);
    for (feature, rule) in [
        ("field_presence = IMPLICIT", None),
        ("repeated_field_encoding = EXPANDED", None),
        (
            "message_encoding = DELIMITED",
            Some("FIELD_WIRE_JSON_COMPATIBLE_TYPE"),
        ),
        ("enum_type = CLOSED", Some("ENUM_SAME_TYPE")),
        (
            "json_format = LEGACY_BEST_EFFORT",
            Some("MESSAGE_SAME_JSON_FORMAT"),
        ),
    ] {
        let new = message(
            &format!("edition = '2023'; option features.{feature}"),
            body,
        );
        let rules = Vec::from_iter(evolution::check(&old, &new).into_iter().map(|it| it.rule));
        assert!(
            rule.map_or(rules.is_empty(), |it| rules.contains(&it)),
            "{feature}: {rules:?}"
        );
    }
}

#[test]
fn a_revert_keeps_the_features_of_both_versions() {
    let proto3 = message(
        "syntax = 'proto3'",
        "int32 a = 1; optional int32 b = 2; oneof o { int32 c = 3; }",
    );
    let edition = message(
        "edition = '2023'",
        "int32 d = 4; M e = 5 [features.message_encoding = DELIMITED];",
    );
    for (earlier, later) in [(&proto3, &edition), (&edition, &proto3)] {
        let merged = with_additions(earlier, later).unwrap();
        assert_eq!(
            Syntax::of(&merged.message().parent_file()),
            Syntax::Edition2023
        );
        let json = r#"{"a":0,"b":0,"c":0,"d":0,"e":{}}"#;
        assert_eq!(written(&merged, json), [16, 0, 24, 0, 32, 0, 43, 44]);
        assert_eq!(merged.message().oneofs().len(), 1);
    }
}

#[test]
fn fields_may_differ_only_in_case_and_underscores() {
    let body = "string filename = 1; string file_name = 2; optional int32 n = 3; repeated int32 r = 4; repeated int32 s = 5 [packed = false];";
    let schema = message("syntax = 'proto3'", body);
    let json = r#"{"filename":"a","fileName":"","n":0,"r":[1],"s":[1]}"#;
    assert_eq!(
        written(&schema, json),
        [10, 1, b'a', 24, 0, 34, 1, 1, 40, 1]
    );
    assert!(!has_presence(&schema.message().get_field(1).unwrap()));
    assert!(!schema.is_known_to_0_3());
    assert_eq!(self::schema(&schema.to_proto()), schema);

    let legacy = message(
        "syntax = 'proto2'",
        "optional int32 a_b = 1; optional int32 aB = 2;",
    );
    assert_eq!(shown(&legacy, r#"{"a_b":1,"aB":2}"#), r#"{"a_b":1,"aB":2}"#);
    assert!(legacy.is_known_to_0_3());
}

#[test]
fn a_shown_schema_compiles_with_reserved_names_that_no_field_can_have() {
    for (first, body) in [
        ("syntax = 'proto3'", "reserved 'the-b', 'é', '_a';"),
        ("edition = '2023'", "reserved _a, b, this_is_no_name_97;"),
    ] {
        let given = message(first, body);
        assert_eq!(given.message().reserved_names().len(), 3);
        assert!(given.message().reserved_names().any(|it| it == "_a"));
        assert_eq!(schema(&given.to_proto()), given);
    }
}

#[test]
fn names_and_values_compile_that_only_the_parser_would_refuse() {
    let schema = schema(
        r#"syntax = "proto3"; package p; import "google/protobuf/descriptor.proto";
        extend google.protobuf.FieldOptions { repeated double bound = 5000; }
        message map { message Tile {} }
        message M { reserved "a, b"; reserved "1x", "gone", "", 'é\x2d"';
          enum E { Z = 0; reserved "the-b"; }
          optional int32 a = 1 [(bound) = -inf, (bound) = inf, (bound) = nan]; oneof _a { map z = 2; }
          repeated map.Tile tiles = 3; optional int32 b = 4; optional int32 _b = 5; }"#,
    );
    let message = schema.message();
    let oneofs = Vec::from_iter(message.oneofs().map(|it| it.name().to_owned()));
    assert_eq!(oneofs, ["_a", "X_a", "X_b", "XX_b"]);
    let names = Vec::from_iter(message.reserved_names());
    assert_eq!(names, ["a, b", "1x", "gone", "", "é-\""]);
    let values = message.child_enums().next().unwrap();
    assert_eq!(Vec::from_iter(values.reserved_names()), ["the-b"]);
    let text = schema.to_proto();
    assert!(
        text.contains("[(p.bound) = -inf, (p.bound) = inf, (p.bound) = nan]"),
        "{text}"
    );
    assert!(text.contains("repeated map.Tile tiles"), "{text}");
}

#[test]
fn an_option_that_may_be_newer_than_the_compiler_gets_the_command_for_protoc() {
    let refused = compiled("edition = '2023'; message M { int32 a = 1 [feature_support = {}]; }");
    assert_refused(refused.clone(), "run `protoc -I '/");
    assert_refused(
        refused,
        "' --include_imports -o schema.binpb 'a.proto'` and use --descriptor-set",
    );
}

#[test]
fn what_an_edition_forbids_is_refused() {
    for (body, cause) in [
        (
            "optional int32 a = 1;",
            "2:1: an edition has no label optional",
        ),
        (
            "required int32 a = 1;",
            "2:1: an edition has no label required",
        ),
        (
            "oneof o { group G = 1 {} }",
            "2:11: an edition has no groups",
        ),
        (
            "repeated int32 a = 1 [packed = true];",
            "2:23: an edition has no option packed",
        ),
        (
            "reserved 'a';",
            "2:10: an edition writes reserved names without",
        ),
        ("reserved a; int32 b = 1; N c = 2;", "2:26: name 'N'"),
        ("int32 a = 1 [features.speed = FAST];", "2:14: option field"),
        ("local message N {}", "2:15: expected"),
    ] {
        assert_refused(
            compiled(format!("edition = '2023'; message M {{\n{body} }}")),
            cause,
        );
    }
    for (body, cause) in [
        ("enum E { A = 1; }", "M.E: the first value of an open enum"),
        (
            "int32 a = 1 [default = 1];",
            "M.a: a field with a default value",
        ),
        (
            "E e = 1; enum E { option features.enum_type = CLOSED; A = 0; }",
            "M.e: a field with",
        ),
        (
            "int32 a_b = 1; int32 aB = 2;",
            "M.aB: another field has the same default JSON name",
        ),
        (
            "option features.json_format = JSON_FORMAT_UNKNOWN;",
            "a feature has an unknown value",
        ),
    ] {
        let text = format!(
            "edition = '2023'; option features.field_presence = IMPLICIT; message M {{ {body} }}"
        );
        let error = Schema::load(&compiled(text).unwrap(), "M").unwrap_err();
        assert!(error.to_string().contains(cause), "{error}");
    }
}

#[test]
fn a_feature_is_refused_where_it_would_have_no_effect() {
    for first in ["syntax = 'proto2'", "syntax = 'proto3'"] {
        let field = "optional int32 a = 1 [features.field_presence = EXPLICIT];";
        assert_refused(
            compiled(format!("{first}; message M {{\n{field} }}")),
            "2:1: features.field_presence needs an edition",
        );
    }
    assert_refused(
        compiled("edition = '2023';\nsyntax = 'proto3'; message M { int32 a = 1; }"),
        "2:1: a file with an edition has no syntax",
    );
    for body in [
        "E e = 1 [features.enum_type = CLOSED]; enum E { Z = 0; }",
        "option features.field_presence = IMPLICIT;",
        "oneof o { int32 a = 1 [features.field_presence = LEGACY_REQUIRED]; }",
        "repeated int32 a = 1 [features.field_presence = LEGACY_REQUIRED];",
        "extensions 1; extend M { int32 a = 1 [features.field_presence = LEGACY_REQUIRED]; }",
        "map<string, M> a = 1 [features.message_encoding = DELIMITED];",
    ] {
        assert_refused(
            compiled(format!("edition = '2023'; message M {{ {body} }}")),
            "does not apply here: state it at the file",
        );
    }
}

#[test]
fn reserved_names_need_commas_between_them() {
    assert_refused(
        compiled("edition = '2023'; message M {\nreserved a b; }"),
        "2:12: expected ',' or ';'",
    );
}

#[test]
fn an_option_of_any_declaration_may_be_infinite_or_no_number() {
    let schema = message(
        "syntax = 'proto3'; import 'google/protobuf/descriptor.proto'",
        "extend google.protobuf.MessageOptions { repeated double bound = 5000; }
        option (bound) = inf; option (bound) = nan; option (bound) = -nan;",
    );
    let text = schema.to_proto();
    let count = |value: &str| text.matches(&format!("bound) = {value};")).count();
    assert_eq!((count("inf"), count("nan")), (1, 2), "{text}");
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    #[test]
    fn a_mutated_edition_is_refused_or_loads_to_a_stable_form(
        edits in vec((any::<bool>(), any::<Index>(), any::<Index>()), 1..3),
    ) {
        let text = EVERYTHING.replace(r#"import option "buf/validate/validate.proto" ;"#, "");
        let text = text.replace(", ( buf.validate.field ) . int32 . lt = 9", "");
        let mut words = Vec::from_iter(text.split(' '));
        for (is_removed, at, other) in edits {
            let at = at.index(words.len());
            words[at] = if is_removed { "" } else { *other.get(&words) };
        }
        match compiled(words.join(" ")).map(|it| Schema::load(&it, "p.M")) {
            Ok(Ok(schema)) => prop_assert_eq!(Schema::load(schema.descriptor_set(), "p.M"), Ok(schema)),
            Ok(Err(_)) => {}
            Err(error) => prop_assert!(error.starts_with("a.proto:"), "{error}"),
        }
    }
}
