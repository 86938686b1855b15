use kelda_schema::limits::PROTO_TEXT_BYTES_MAX;
use kelda_schema::{Schema, diff};

use crate::{ROOT, nested, order, schema, schema_of};

const ORDER: &str = r#"// order.proto
syntax = "proto3";
package shop;
import "rules.proto";
import "item.proto";
import "google/protobuf/timestamp.proto";
option (rules.team) = "shop";

message Order {
  option (rules.checks) = {min: 1, weights: [{key: "a", value: 0.5}, {key: "b", value: 2.0}]};
  option (rules.checks) = {level: HIGH, [rules.strict]: true};
  reserved 10, 12 to 14, 100 to max;
  reserved "old";
  optional int64 total_cents = 2 [(rules.field).items.min = 5];
  string id = 1 [json_name = "ID", deprecated = true, (rules.field) = {in: ["é\"\\", "\n\x1b"]}];
  map<string, stock.Item> items = 3;
  repeated State states = 4;

  oneof time {
    option (rules.needed) = true;
    google.protobuf.Timestamp at = 5;
    .shop.State hidden = 6;
  }

  enum State {
    reserved -2 to -1, 9 to max;
    reserved "LOST";
    OPEN = 0;
    PAID = 2 [deprecated = true];
    SENT = 1;
  }
}

message State {}
"#;

const ITEM: &str = r#"// item.proto
syntax = "proto2";
package stock;

message Item {
  extensions 10 to 19;
  required bytes code = 1 [default = "a\x00\xff"];
  optional double weight = 2 [default = -inf];

  repeated group Part = 3 {
    optional Scope.Unit unit = 1 [default = GRAM];
  }
}

message Scope {
  enum Unit {
    GRAM = 1;
  }
}

extend Item {
  optional string note = 10;
}
"#;

fn edited(old: &str, new: &str) -> Schema {
    schema_of(&[
        ("order.proto", &ORDER.replace(old, new)),
        ("item.proto", &ITEM.replace(old, new)),
    ])
}

fn changes(old: &Schema, new: &Schema) -> String {
    Vec::from_iter(diff::between(old, new).iter().map(ToString::to_string)).join("\n")
}

#[test]
fn a_schema_is_printed_as_it_was_written_without_the_unreached_types() {
    let unreached =
        "enum Unused { A = 0; } message Other {} message Scope { optional Other other = 1;";
    assert_eq!(
        edited("message Scope {", unreached).to_proto(),
        format!("{ORDER}\n{ITEM}")
    );
}

#[test]
fn a_diff_shows_fields_rules_and_imported_types() {
    let first = edited("", "");
    for (old, new, expected) in [
        (
            "  GRAM = 1;",
            "GRAM = 1; TON = 2;",
            "stock.Scope.Unit.TON\n  + TON = 2;",
        ),
        (
            "option (rules.needed) = true;",
            "",
            "shop.Order.time\n  - oneof time { option (rules.needed) = true; }",
        ),
        (
            "\"old\"",
            "'new'",
            "shop.Order\n  - reserved \"old\";\n  + reserved \"new\";",
        ),
        (
            "min = 5",
            "min = 6",
            "shop.Order.total_cents
  - optional int64 total_cents = 2 [(rules.field).items.min = 5];
  + optional int64 total_cents = 2 [(rules.field).items.min = 6];",
        ),
    ] {
        assert_eq!(changes(&first, &edited(old, new)), expected);
    }
    let (old, new) = (
        order(3, "bool a = 1; bool b = 2;"),
        order(3, "bool b = 2; oneof o { bool a = 1; }"),
    );
    assert_eq!(
        changes(&old, &new),
        "shop.Order.a\n  - bool a = 1;\n  + oneof o { bool a = 1; }"
    );
}

#[test]
fn an_option_without_a_declaration_is_shown_by_number() {
    let message = nested(
        4,
        &[
            &nested(1, &[b"Order"]),
            &nested(7, &[&nested(5000, &[b"abc"])]),
        ],
    );
    let set = nested(1, &[&nested(1, &[b"a"]), &nested(2, &[b"shop"]), &message]);
    let text = Schema::load(&set, ROOT).unwrap().to_proto();
    assert!(
        text.contains("option (5000) = ") && text.contains("abc"),
        "{text}"
    );
}

#[test]
fn text_that_is_far_longer_than_its_schema_is_cut() {
    let long = "A".repeat(500);
    let values = ["0"; 9000].join(",");
    let schema = schema(2, &format!("import 'google/protobuf/descriptor.proto'; enum E {{ {long} = 0; }} message Many {{ repeated E e = 1; }}
        extend google.protobuf.MessageOptions {{ optional Many many = 5000; }} message Order {{ option (many) = {{e: [{values}]}}; }}"));
    let text = schema.to_proto();
    assert!(text.len() <= PROTO_TEXT_BYTES_MAX && text.contains("too long to show"));
    assert!(changes(&order(2, ""), &schema).len() < PROTO_TEXT_BYTES_MAX * 11 / 10);
}
