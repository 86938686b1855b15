use kelda_schema::Schema;
use kelda_schema::evolution::{BREACHES_MAX, check, check_all};

use crate::{order, schema, schema_of, source};

/// Each breach as its field below the root, and its rule.
fn found(old: &Schema, new: &Schema) -> String {
    let breaches = check(old, new)
        .into_iter()
        .map(|breach| format!("{} {}", breach.field, breach.rule));
    Vec::from_iter(breaches)
        .join(", ")
        .replace("shop.Order.", "")
}

/// Each line is `old | new | breaches`, where old and new replace the `#` of `frame`.
fn assert_table(syntax: u8, frame: &str, table: &str) {
    for line in table.lines() {
        let cells = Vec::from_iter(line.split('|').map(str::trim));
        let [old, new] = [cells[0], cells[1]].map(|cell| order(syntax, &frame.replace('#', cell)));
        assert_eq!(found(&old, &new), cells[2], "{line}");
    }
}

#[test]
fn fields_keep_their_names_and_shapes() {
    assert_table(3, "# message M {} message N {}",
        "int32 a = 1; | string b = 2; optional int32 a = 1 [deprecated = true]; |
        int32 a = 1; | reserved 1; reserved 'a'; |
        map<int32, M> a = 1; | reserved 1; reserved 'a'; |
        int32 a = 2; | reserved 1, 3; reserved 'a'; | a FIELD_NO_DELETE_UNLESS_NUMBER_RESERVED
        int32 a = 1; | reserved 1; int32 a = 2; | a FIELD_NO_DELETE_UNLESS_NAME_RESERVED
        int32 a = 1; | int32 b = 1 [json_name = 'a']; | a FIELD_SAME_NAME
        int32 a = 1; | int32 a = 1 [json_name = 'b']; | a FIELD_SAME_JSON_NAME
        int32 a = 1; | repeated int32 a = 1; | a FIELD_WIRE_JSON_COMPATIBLE_CARDINALITY
        map<bool, M> a = 1; | repeated AEntry a = 1; message AEntry { bool key = 1; M value = 2; } | a FIELD_WIRE_JSON_COMPATIBLE_CARDINALITY
        M a = 1; | N a = 1; | a FIELD_WIRE_JSON_COMPATIBLE_TYPE
        map<int32, M> a = 1; | map<int64, M> a = 1; | AEntry.key FIELD_WIRE_JSON_COMPATIBLE_TYPE
        int32 a = 1; | oneof none { int32 a = 1; } | a FIELD_SAME_ONEOF
        oneof o { int32 a = 1; } | optional int32 a = 1; | a FIELD_SAME_ONEOF
        oneof o { int32 a = 1; } | oneof p { int32 a = 1; } | a FIELD_SAME_ONEOF
        oneof o { int32 a = 1; } | oneof o { int32 a = 1; M b = 2; } |
        reserved 1 to 3; | reserved 3 to max, 1, 2; |
        reserved 1 to 3; | reserved 1, 3; | shop.Order RESERVED_MESSAGE_NO_DELETE
        reserved 'a'; | int32 a = 1; | shop.Order RESERVED_MESSAGE_NO_DELETE");
}

#[test]
fn a_scalar_changes_only_its_sign() {
    let classes = "int32 uint32,int64 uint64,fixed32 sfixed32,fixed64 sfixed64,sint32,sint64,bool,string,bytes,float,double";
    let mut all = Vec::new();
    for class in classes.split(',') {
        all.extend(
            class
                .split(' ')
                .map(|kind| (class, order(3, &format!("{kind} a = 1;")))),
        );
    }
    for (before, old) in &all {
        for (after, new) in &all {
            let expected = if before == after {
                ""
            } else {
                "a FIELD_WIRE_JSON_COMPATIBLE_TYPE"
            };
            assert_eq!(found(old, new), expected, "{before} to {after}");
        }
    }
}

#[test]
fn proto2_keeps_required_fields_defaults_groups_and_extensions() {
    assert_table(2, "#",
        "| required int32 a = 1; | a MESSAGE_SAME_REQUIRED_FIELDS
        required int32 a = 1; | reserved 1; reserved 'a'; | a MESSAGE_SAME_REQUIRED_FIELDS
        optional int32 a = 1; | required int32 a = 1; | a FIELD_WIRE_JSON_COMPATIBLE_CARDINALITY, a MESSAGE_SAME_REQUIRED_FIELDS
        optional int32 a = 1; | optional uint32 a = 1 [default = 0]; |
        optional float a = 1 [default = nan]; | optional float a = 1 [default = nan]; |
        optional bool a = 1; | optional bool a = 1 [default = true]; | a FIELD_SAME_DEFAULT
        optional string a = 1; | optional string a = 1 [default = '0']; | a FIELD_SAME_DEFAULT
        optional E a = 1; enum E { A = 1; B = 2; } | optional E a = 1; enum E { B = 2; A = 1; } | a FIELD_SAME_DEFAULT
        optional group A = 1 {} | optional A a = 1; message A {} | a FIELD_WIRE_JSON_COMPATIBLE_TYPE
        extensions 1; extend Order { optional bool a = 1; } | extensions 1; | a EXTENSION_NO_DELETE
        extensions 1; extend Order { optional bool a = 1; } | reserved 1; |
        extensions 1; extend Order { optional bool a = 1; } | optional bool a = 1; | a FIELD_SAME_NAME");
    let [two, three] = [2, 3].map(|syntax| order(syntax, "optional E a = 1; enum E { A = 0; }"));
    assert_eq!(found(&two, &three), "");
    assert_eq!(
        found(&three, &two),
        "shop.Order MESSAGE_SAME_JSON_FORMAT, E ENUM_SAME_JSON_FORMAT"
    );
}

#[test]
fn enums_keep_their_values() {
    assert_table(3, "map<int32, E> e = 1; enum E { Z = 0; # }",
        "A = 1; | option allow_alias = true; B = 1; A = 1; C = 2; |
        A = -1; | reserved -1; reserved 'A'; |
        A = 2; | reserved 1, 3 to max; reserved 'A'; | E.A ENUM_VALUE_NO_DELETE_UNLESS_NUMBER_RESERVED
        A = 1; | reserved 1; A = 2; | E.A ENUM_VALUE_NO_DELETE_UNLESS_NAME_RESERVED
        A = 1; | B = 1; | E.A ENUM_VALUE_SAME_NAME
        option allow_alias = true; A = 1; B = 1; | A = 1; | E.B ENUM_VALUE_SAME_NAME
        reserved 1 to 2; | reserved 1; | E RESERVED_ENUM_NO_DELETE
        reserved 'A'; | | E RESERVED_ENUM_NO_DELETE");
    assert_table(
        3,
        "# a = 1; enum E { A = 0; } message More { enum E { A = 0; B = 1; } } message Other { enum F { A = 0; } }",
        "E | More.E |
        More.E | E | a FIELD_WIRE_JSON_COMPATIBLE_TYPE
        E | Other.F | a FIELD_WIRE_JSON_COMPATIBLE_TYPE
        E | int32 | a FIELD_WIRE_JSON_COMPATIBLE_TYPE",
    );
}

#[test]
fn imports_count_as_far_as_the_root_reaches() {
    let version = |body: &str, kind: &str| {
        let items = format!(
            "message Item {{ Item next = 1; Price price = 2; }} message Price {{ {kind} cents = 1; }}"
        );
        let root = format!(
            "import 'item.proto'; message Order {{ {body} }} message Unused {{ {kind} a = 1; }}"
        );
        schema_of(&[
            ("item.proto", &source(3, &items)),
            ("order.proto", &source(3, &root)),
        ])
    };
    let old = version("Item item = 1;", "int64");
    let breaches = check(&old, &version("Item item = 1;", "int32"));
    assert_eq!(
        Vec::from_iter(breaches.iter().map(ToString::to_string)),
        [
            "shop.Price.cents: field 1 changed its type from int64 to int32 (FIELD_WIRE_JSON_COMPATIBLE_TYPE)"
        ]
    );
    assert_eq!(
        found(&old, &version("reserved 1; reserved 'item';", "int32")),
        ""
    );
}

#[test]
fn the_root_keeps_its_name() {
    let old = schema(3, "message Order {} message Twin {}");
    let twin = Schema::load(old.descriptor_set(), "shop.Twin").unwrap();
    assert_ne!(old, twin);
    assert_eq!(found(&old, &twin), "shop.Order MESSAGE_NO_DELETE");
}

#[test]
fn all_versions_count_and_each_breach_is_reported_once() {
    let earlier = [(3, ""), (2, "bool a = 1;"), (1, "bool a = 1; bool b = 2;")]
        .map(|(version, body)| (version, order(3, body)));
    let all = check_all(earlier, &order(3, "reserved 1;"));
    let all = Vec::from_iter(
        all.iter()
            .map(|(version, breach)| (*version, breach.field.as_str())),
    );
    assert_eq!(
        all,
        [
            (2, "shop.Order.a"),
            (1, "shop.Order.b"),
            (1, "shop.Order.b")
        ]
    );

    let wide = |name| {
        order(
            3,
            &String::from_iter((1..99).map(|number| format!("bool {name}{number} = {number};"))),
        )
    };
    assert_eq!(check(&wide("a"), &order(3, "")).len(), BREACHES_MAX);
    assert_eq!(
        check_all([(2, wide("a")), (1, wide("b"))], &order(3, "")).len(),
        BREACHES_MAX
    );
}
