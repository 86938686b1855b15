use kelda_schema::limits::SCHEMA_BYTES_MAX;
use kelda_schema::{Schema, SchemaError};
use prost::Message;
use prost_types::FileDescriptorSet;

use crate::{ROOT, RULES, compile, nested, schema, schema_of, source};

fn files(schema: &Schema) -> Vec<String> {
    assert_eq!(
        Schema::load(schema.descriptor_set(), schema.message_name()).as_ref(),
        Ok(schema)
    );
    schema
        .message()
        .parent_pool()
        .files()
        .map(|file| file.name().to_owned())
        .collect()
}

fn decoded(set: &[u8]) -> FileDescriptorSet {
    FileDescriptorSet::decode(set).expect("it is a descriptor set")
}

#[test]
fn comments_services_repeated_and_unrelated_files_make_no_difference() {
    let text = r#"import "rules.proto"; message Order { int32 id = 1 [(rules.field).min = 7]; }"#;
    let plain = schema(3, text);
    let noisy = format!(
        "{text}\n// {}\nservice S {{ rpc M(Order) returns (Order); }}",
        "x".repeat(SCHEMA_BYTES_MAX)
    );
    let set = compile(&[
        ("other.proto", "message Other {}"),
        ("order.proto", &source(3, &noisy)),
    ]);
    assert!(set.len() > SCHEMA_BYTES_MAX);
    let edition = nested(
        1,
        &[&nested(1, &[b"new.proto"]), &nested(12, &[b"editions"])],
    );
    let set = [set, edition, plain.descriptor_set().to_vec()].concat();
    assert_eq!(Schema::load(&set, " .shop.Order\r\n").unwrap(), plain);
    assert_eq!(
        files(&plain),
        [
            "google/protobuf/descriptor.proto",
            "rules.proto",
            "order.proto"
        ]
    );
    let options = plain.message().get_field(1).unwrap().options();
    assert_eq!(options.encode_to_vec(), nested(5000, &[&[8, 7]]));
    assert_ne!(plain, schema(3, &text.replace('7', "8")));
}

#[test]
fn the_ways_to_encode_one_file_make_no_difference() {
    let text = "import 'rules.proto'; option go_package = 'shop'; message Order {
        optional Order next_one = 1 [deprecated = true, (rules.field) = {min: 7, in: ['b', 'a']}]; }";
    // No JSON name, a relative type name, and options in pieces and out of order.
    let list = nested(5000, &[&nested(2, &[b"b"]), &nested(2, &[b"a"])]);
    let options = nested(8, &[&list, &[0x18, 1], &nested(5000, &[&[8, 7]])]);
    let field = [
        options,
        nested(1, &[b"next_one"]),
        vec![0x18, 1, 0x20, 1],
        nested(6, &[b"Order"]),
    ];
    let file = [
        nested(12, &[b"proto2"]),
        nested(1, &[b"order.proto"]),
        nested(2, &[b"shop"]),
        nested(3, &[b"rules.proto"]),
        nested(
            4,
            &[&nested(1, &[b"Order"]), &nested(2, &[&field.concat()])],
        ),
    ];
    let set = [
        compile(&[("rules.proto", RULES)]),
        nested(1, &[&file.concat()]),
    ];
    assert_eq!(Schema::load(&set.concat(), ROOT).unwrap(), schema(2, text));
    assert_ne!(
        schema(2, &text.replace("'b', 'a'", "'a', 'b'")),
        schema(2, text)
    );

    // The library writes a map in another order each time.
    let entries = String::from_iter((0..20).map(|key| format!("weights {{key: '{key}'}}")));
    let text = text.replace("min: 7", &entries);
    assert_eq!(schema(2, &text), schema(2, &text));
}

#[test]
fn well_known_files_are_supplied_and_cannot_be_forged() {
    let whole = schema(
        3,
        r#"import "google/protobuf/timestamp.proto"; message Order { google.protobuf.Timestamp at = 1; }"#,
    );
    let mut set = decoded(whole.descriptor_set());
    set.file[0].message_type[0].field.clear();
    assert_eq!(Schema::load(&set.encode_to_vec(), ROOT).unwrap(), whole);
    set.file.remove(0);
    assert_eq!(Schema::load(&set.encode_to_vec(), ROOT).unwrap(), whole);
    let root = Schema::load(&set.encode_to_vec(), "google.protobuf.Struct").unwrap();
    assert_eq!(files(&root), ["google/protobuf/struct.proto"]);
}

#[test]
fn public_imports_pass_types_on_through_several_files_in_any_order() {
    let mut set = decoded(&compile(&[
        ("c.proto", "message C {}"),
        ("b.proto", r#"import public "c.proto";"#),
        ("a.proto", r#"import public "b.proto";"#),
        (
            "order.proto",
            &source(
                3,
                r#"import "a.proto"; import "c.proto"; message Order { C c = 1; }"#,
            ),
        ),
    ]));
    set.file.reverse();
    set.file[0].dependency.pop();
    let loaded = Schema::load(&set.encode_to_vec(), ROOT).unwrap();
    assert_eq!(
        files(&loaded),
        ["c.proto", "b.proto", "a.proto", "order.proto"]
    );
    set.file[2].public_dependency.clear();
    assert!(Schema::load(&set.encode_to_vec(), ROOT).is_err());
}

#[test]
fn a_file_that_extends_the_root_is_kept() {
    let schema = schema_of(&[
        (
            "order.proto",
            &source(
                2,
                "message Order { extensions 5; optional Order next = 1; } message Unused {}",
            ),
        ),
        (
            "gift.proto",
            r#"import "order.proto"; message Gift { extend shop.Order { optional Gift gift = 5; } }"#,
        ),
    ]);
    assert_eq!(files(&schema), ["order.proto", "gift.proto"]);
    assert_eq!(
        Vec::from_iter(schema.messages().iter().map(|message| message.full_name())),
        [ROOT, "Gift"]
    );
}

#[test]
fn a_wrong_name_lists_the_likeliest_messages_first() {
    let text = r#"import "google/protobuf/empty.proto"; message Cart {} message Order { map<int32, int32> m = 1; message Line {} }"#;
    let set = compile(&[("order.proto", &source(3, text))]);
    for (name, expected) in [
        ("order", "shop.Order, shop.Cart"),
        ("shop.Ordre", "shop.Order, shop.Cart"),
        ("shop.Line", "shop.Order.Line, shop.Cart, shop.Order"),
        ("shop.Order.MEntry", "shop.Cart, shop.Order"),
        ("", "shop.Cart, shop.Order"),
    ] {
        let error = Schema::load(&set, name).unwrap_err().to_string();
        assert!(
            error.contains(name) && error.ends_with(&format!("such as {expected}")),
            "{error}"
        );
    }
}

#[test]
fn other_files_are_told_from_descriptor_sets() {
    for bytes in [
        &b""[..],
        b"syntax = \"proto3\";\n",
        b"{\"file\":[]}",
        b"\x1f\x8b\x08\0",
    ] {
        assert!(matches!(
            Schema::load(bytes, ROOT),
            Err(SchemaError::Malformed { .. })
        ));
    }
}
