use protox::file::{File, FileResolver, GoogleFileResolver};

use super::with_additions;
use crate::{
    Schema,
    diff::between,
    evolution::{check, check_all},
    json,
};

const RULES: &str = "package rules; import 'google/protobuf/descriptor.proto';
    message Rule { optional int32 min = 1; } extend google.protobuf.FieldOptions { optional Rule field = 5000; }";

struct Sources(Vec<(String, String)>);

impl FileResolver for Sources {
    fn open_file(&self, name: &str) -> Result<File, protox::Error> {
        match self.0.iter().find(|it| it.0 == name) {
            Some((_, text)) => File::from_source(name, text),
            None if name == "rules.proto" => File::from_source(name, RULES),
            None => GoogleFileResolver::new().open_file(name),
        }
    }
}

fn source(syntax: u8, declarations: &str) -> String {
    format!("syntax = 'proto{syntax}'; package shop; {declarations}")
}

fn schema_of(files: &[(&str, &str)]) -> Schema {
    let sources = files.iter().map(|it| (it.0.to_owned(), it.1.to_owned()));
    let mut compiler = protox::Compiler::with_file_resolver(Sources(sources.collect()));
    compiler.include_imports(true);
    for (name, text) in files {
        compiler.open_file(name).expect(text);
    }
    Schema::load(&compiler.encode_file_descriptor_set(), "shop.Order").expect("it loads")
}

fn schema(syntax: u8, declarations: &str) -> Schema {
    schema_of(&[("order.proto", &source(syntax, declarations))])
}

fn order(syntax: u8, body: &str) -> Schema {
    schema(syntax, &format!("message Order {{ {body} }}"))
}

/// Asserts that the revert declares the same as `expected`, reads both versions, and stays as it is in a repeat.
#[track_caller]
fn assert_reverts(earlier: &Schema, later: &Schema, expected: &Schema) -> Schema {
    assert_eq!(check(earlier, later), []);
    let reverted = with_additions(earlier, later).expect("they merge");
    let changes = between(expected, &reverted);
    // Whole files may differ in their imports.
    let changes = changes.iter().filter(|it| !it.name.ends_with(".proto"));
    assert_eq!(Vec::from_iter(changes.map(ToString::to_string)), [""; 0]);
    let history = [reverted.clone(), later.clone(), earlier.clone()];
    assert_eq!(check_all((0..).zip(history), &reverted), []);
    assert_eq!(
        with_additions(earlier, &reverted).expect("they merge"),
        reverted
    );
    reverted
}

#[test]
fn removed_parts_return_and_added_ones_stay() {
    for (earlier, later, expected) in [
        (
            "string a = 1; string b = 2;",
            "string a = 1; reserved 2; reserved 'b'; int32 c = 3;",
            "string a = 1; string b = 2; int32 c = 3;",
        ),
        (
            "string a = 3; reserved 5;",
            "reserved 2 to 7; reserved 'a', 'z';",
            "string a = 3; reserved 5, 2, 4, 6 to 7; reserved 'z';",
        ),
        (
            "enum E { A = 0; B = 1; } E e = 1;",
            "enum E { option allow_alias = true; A = 0; Z = 0; reserved 1 to 2; reserved 'B'; C = 3; } E e = 1;",
            "enum E { option allow_alias = true; A = 0; B = 1; Z = 0; C = 3; reserved 2; } E e = 1;",
        ),
        (
            "optional string a = 1;",
            "string a = 1; oneof o { int32 b = 2; bool c = 3; } optional bool d = 4;",
            "optional string a = 1; oneof o { int32 b = 2; bool c = 3; } optional bool d = 4;",
        ),
        (
            "int32 a = 1;",
            "uint32 a = 1; message M { enum E { A = 0; } Order o = 1; } map<string, M.E> m = 2;",
            "int32 a = 1; message M { enum E { A = 0; } Order o = 1; } map<string, M.E> m = 2;",
        ),
    ] {
        let reverted = assert_reverts(&order(3, earlier), &order(3, later), &order(3, expected));
        let oneofs = reverted.message().oneofs().map(|it| it.is_synthetic());
        assert!(oneofs.is_sorted(), "{later}");
    }
}

#[test]
fn a_version_that_only_removes_is_taken_back_to_the_same_bytes() {
    let earlier = order(3, "string a = 1; string b = 2;");
    let later = order(3, "string a = 1; reserved 2; reserved 'b';");
    assert_eq!(with_additions(&earlier, &later).unwrap(), earlier);
}

#[test]
fn the_rules_are_those_of_the_earlier_version() {
    let with = |body: &str| {
        schema(
            3,
            &format!("import 'rules.proto'; message Order {{ {body} }}"),
        )
    };
    assert_reverts(
        &with("int32 a = 1 [(rules.field).min = 1];"),
        &with(
            "int32 a = 1 [(rules.field).min = 9]; repeated int32 b = 2 [packed = false, (rules.field).min = 2];",
        ),
        &with("int32 a = 1 [(rules.field).min = 1]; repeated int32 b = 2 [packed = false];"),
    );
}

#[test]
fn added_types_come_along_from_other_files_and_under_another_import_root() {
    let shared = "message Money { int32 cents = 1; }";
    let earlier = schema(3, &format!("{shared} message Order {{ Money a = 1; }}"));
    let gift = source(
        3,
        "import 'google/protobuf/timestamp.proto'; message Gift { google.protobuf.Timestamp at = 1; }",
    );
    let main = format!(
        "import 'gift.proto'; {shared} message Tip {{ Money of = 1; }}
        message Order {{ reserved 1; reserved 'a'; Gift gift = 2; Tip tip = 3; }}"
    );
    let later = schema_of(&[
        ("gift.proto", &gift),
        ("shop/order.proto", &source(3, &main)),
    ]);
    let reverted = with_additions(&earlier, &later).unwrap();
    let text = r#"{"gift":{"at":"2026-01-31T12:00:00Z"},"tip":{"of":{"cents":5}}}"#;
    let stored = json::encode(&later, text.as_bytes()).unwrap();
    assert_eq!(json::decode(&reverted, &stored).unwrap(), text);
    assert!(reverted.message().get_field_by_name("a").is_some());
}

#[test]
fn extensions_groups_and_a_moved_enum_keep_their_additions() {
    let earlier = "enum E { A = 0; } message Order { optional E e = 1; }";
    let later = "message Order { enum E { A = 0; B = 1; } optional E e = 1; extensions 9;
        optional group G = 2 { optional int32 n = 1; } } extend Order { optional bool x = 9; }";
    let expected = "enum E { A = 0; B = 1; } message Order { optional E e = 1; extensions 9;
        optional group G = 2 { optional int32 n = 1; } } extend Order { optional bool x = 9; }";
    assert_reverts(&schema(2, earlier), &schema(2, later), &schema(2, expected));
}

#[test]
fn only_a_reservation_that_a_revert_has_withdrawn_no_longer_binds() {
    let (first, bad) = (
        order(3, "string a = 1;"),
        order(3, "reserved 1, 7; reserved 'a';"),
    );
    let history = [with_additions(&first, &bad).unwrap(), bad, first];
    for (next, rules) in [
        ("string a = 1; reserved 7; bool b = 2;", &[][..]),
        ("reserved 1, 7; reserved 'a';", &[]),
        ("string a = 1; bool b = 7;", &["RESERVED_MESSAGE_NO_DELETE"]),
        (
            "bool a = 1; reserved 7;",
            &["FIELD_WIRE_JSON_COMPATIBLE_TYPE"],
        ),
    ] {
        let breaches = check_all((0..).zip(history.clone()), &order(3, next));
        assert_eq!(
            Vec::from_iter(breaches.iter().map(|it| it.1.rule)),
            rules,
            "{next}"
        );
    }
}
