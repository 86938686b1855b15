//! The types that an `Any` can hold.

use kelda_schema::evolution::{Leniency, check, check_all, check_revert, warnings};
use kelda_schema::limits::SCHEMA_BYTES_MAX;
use kelda_schema::revert::{with_additions, with_payloads};
use kelda_schema::{Schema, diff, json};

use crate::{ROOT, compile, nested, schema, schema_of, source};

const ENVELOPE: &str =
    "import 'google/protobuf/any.proto'; message Order { google.protobuf.Any body = 1; }";
const PAID: &str = r#"{"body":{"@type":"t/shop.Pay","from":"north"}}"#;
const PAY: &str = "message Pay { string from = 1; }";

/// The envelope, and these declarations in a file that it does not import.
fn with(payloads: &str) -> Schema {
    schema_of(&[
        ("order.proto", &source(3, ENVELOPE)),
        (
            "pay.proto",
            &source(2, &payloads.replace("string", "optional string")),
        ),
        ("all.proto", "import 'order.proto'; import 'pay.proto';"),
    ])
}

fn found(old: &Schema, new: &Schema) -> String {
    let warned = warnings(old, new, [Leniency::default(); 2]).into_iter();
    let refused = check(old, new).into_iter();
    let all = refused.map(|it| format!("{} {}", it.field, it.rule));
    let all = all.chain(warned.map(|it| format!("{} warns", it.field)));
    Vec::from_iter(all).join(", ").replace("shop.", "")
}

#[test]
fn supplied_types_are_kept_shown_and_converted() {
    let (bare, whole) = (schema(3, ENVELOPE), with(PAY));
    let stored = Schema::load(whole.descriptor_set(), ROOT).unwrap();
    assert_eq!((&stored, stored.left_out()), (&whole, None));
    let value = json::encode(&stored, PAID.as_bytes()).unwrap();
    assert_eq!(json::decode(&stored, &value).unwrap(), PAID);
    assert!(stored.to_proto().contains("message Pay"));
    let changes = diff::between(&bare, &whole);
    assert!(changes.iter().any(|it| it.name == "shop.Pay.from"));
    assert_eq!(whole.without_supplied_files().unwrap(), bare);
    assert_eq!(found(&bare, &whole), "");
}

#[test]
fn supplied_files_that_do_not_fit_are_left_out_with_their_cause() {
    let bare = schema(3, ENVELOPE);
    let file = |parts: &[&[u8]]| {
        let start = [nested(1, &[b"x.proto"]), nested(4, &[&nested(1, &[b"X"])])].concat();
        nested(1, &[&start, &parts.concat()])
    };
    for (more, cause) in [
        (file(&[&nested(3, &[b"gone.proto"])]), "gone.proto"),
        (
            file(&[&nested(3, &[&vec![b'x'; SCHEMA_BYTES_MAX]])]),
            "more than",
        ),
        (
            [file(&[]), compile(&[("y.proto", "message X {}")])].concat(),
            "X",
        ),
    ] {
        let loaded = Schema::load(&[bare.descriptor_set(), &more[..]].concat(), ROOT).unwrap();
        assert_eq!(loaded, bare);
        assert!(loaded.left_out().unwrap().contains(cause), "{cause}");
    }
}

#[test]
fn a_supplied_file_of_an_edition_needs_no_upgraded_cluster() {
    let file = [
        nested(1, &[b"x.proto"]),
        nested(4, &[&nested(1, &[b"X"])]),
        nested(12, &[b"editions"]),
        // Edition 2023.
        vec![0x70, 0xe8, 0x07],
    ];
    let bare = schema(3, ENVELOPE);
    let set = [bare.descriptor_set(), &nested(1, &[&file.concat()])[..]].concat();
    let loaded = Schema::load(&set, ROOT).unwrap();
    assert!(loaded.to_proto().contains("message X") && loaded.is_known_to_0_3());
}

#[test]
fn payloads_follow_the_rules_of_fields_and_are_not_deleted() {
    for line in "message P { string a = 1; } | message P { string a = 1; string b = 2; } message Q {} |
        message P { string a = 1; } | message P { string b = 1 [json_name = 'a']; } | P.a FIELD_SAME_NAME
        message P { message Q { string a = 1; } } | message P { message Q {} } | P.Q.a FIELD_NO_DELETE_UNLESS_NUMBER_RESERVED, P.Q.a FIELD_NO_DELETE_UNLESS_NAME_RESERVED, P.Q.a warns
        message P { optional E e = 1; } enum E { A = 0; } | message P { optional E e = 1; } enum E { B = 0; } | E.A ENUM_VALUE_SAME_NAME, E.A warns
        message P { extensions 1; } extend P { string x = 1; } | message P { extensions 1; } | x EXTENSION_NO_DELETE, x warns
        message P { optional P next = 1; } | message Q {} | P MESSAGE_NO_DELETE
        message P { optional Q q = 1; } message Q {} | message P { reserved 1; reserved 'q'; } | P.q warns, Q warns
        import 'rules.proto'; message P {} | message P {} |
        message P {} enum Unused { A = 0; } | message P {} |".lines()
    {
        let cells = Vec::from_iter(line.split('|').map(str::trim));
        assert_eq!(found(&with(cells[0]), &with(cells[1])), cells[2], "{line}");
    }
    let without_any = schema(3, "message Order { reserved 1; reserved 'body'; }");
    assert_eq!(found(&with(PAY), &without_any), "Order.body warns");
}

#[test]
fn stored_versions_that_contradict_each_other_do_not_block_the_next_one() {
    let history = [
        with("message P { string b = 1; string a = 2; }"),
        with("message P { string a = 1; string b = 2; string c = 3; } message Q { string a = 1; }"),
    ];
    for (more, expected) in [
        ("string d = 4; }", &[][..]),
        ("string d = 3; }", &["shop.P.c"]),
        ("} message Q { string b = 1; }", &["shop.Q.a"]),
    ] {
        let new = with(&format!("message P {{ string b = 1; string a = 2; {more}"));
        let breaches = check_all((0..).zip(history.clone()), &new);
        let mut fields = Vec::from_iter(breaches.iter().map(|it| it.1.field.as_str()));
        fields.dedup();
        assert_eq!(fields, expected, "{more}");
    }
}

#[test]
fn only_a_json_name_that_a_file_can_reserve_gets_that_advice() {
    let new = with("message P { reserved 1; reserved 'a'; }");
    for (name, cure) in [("Id", "is reserved"), ("x-id", "allows unknown fields")] {
        let old = format!("message P {{ string a = 1 [json_name = '{name}']; }}");
        let found = warnings(&with(&old), &new, [Leniency::default(); 2]);
        assert!(found[0].message.ends_with(cure), "{found:?}");
    }
}

#[test]
fn a_revert_keeps_the_payloads_of_later_versions() {
    let later = with(&format!("{PAY} message Tip {{ map<int32, Pay> by = 1; }}"));
    for earlier in [
        schema(3, ENVELOPE),
        with("message Pay {}"),
        schema(3, "message Order {}"),
    ] {
        let reverted = with_additions(&earlier, &later).unwrap();
        assert_eq!(
            check_revert([(2, later.clone()), (1, earlier)], &reverted),
            []
        );
        let value = json::encode(&later, PAID.as_bytes()).unwrap();
        assert_eq!(json::decode(&reverted, &value).unwrap(), PAID);
    }
}

#[test]
fn deleted_payloads_are_carried_over_and_a_repeat_changes_nothing() {
    let in_root = |more: &str| schema(3, &format!("{ENVELOPE} {more}"));
    let tip =
        "message Tip { map<int32, Pay> by = 1; optional E e = 2; message In {} extensions 9; }
        enum E { A = 0; } extend Tip { string note = 9; }";
    let module = with(&format!("{tip} {PAY}"));
    let other_package = schema_of(&[
        ("order.proto", &source(3, ENVELOPE)),
        ("pay.proto", "package bank; message Pay {}"),
        ("all.proto", "import 'order.proto'; import 'pay.proto';"),
    ]);
    let edition = [
        nested(1, &[b"pay.proto"]),
        nested(2, &[b"shop"]),
        nested(12, &[b"editions"]),
        vec![0x70, 0xe8, 0x07],
        nested(4, &[&nested(1, &[b"New"])]),
    ];
    let bare = in_root("");
    let edition = [bare.descriptor_set(), &nested(1, &[&edition.concat()])[..]].concat();
    let edition = Schema::load(&edition, ROOT).unwrap();
    for (stored, new) in [
        (&module, &bare),
        (&module, &in_root("message New {}")),
        (&module, &with(PAY)),
        (&module, &other_package),
        (&module, &edition),
        (&in_root(&format!("message Z {{}} {PAY}")), &bare),
    ] {
        let (next, warning) = with_payloads(new, stored);
        assert_eq!(warning.unwrap().rule, "MESSAGE_NO_DELETE");
        assert_eq!(found(stored, &next), "", "{}", next.to_proto());
        let value = json::encode(stored, PAID.as_bytes()).unwrap();
        assert_eq!(json::decode(&next, &value).unwrap(), PAID);
        assert_eq!(with_payloads(new, &next).0, next, "{}", next.to_proto());
        let (changed, _) = with_payloads(&with("message Pay { string to = 1; }"), &next);
        assert!(found(&next, &changed).contains("Pay.from FIELD_SAME_NAME"));
    }
    assert_eq!(with_payloads(&bare, &module).0, module);
    assert_eq!(with_payloads(&module, &bare), (module, None));
}

#[test]
fn a_payload_whose_name_is_taken_is_not_carried_over_and_so_refused() {
    let (stored, new) = (
        with(PAY),
        schema(3, &format!("{ENVELOPE} enum Pay {{ A = 0; }}")),
    );
    let (next, warning) = with_payloads(&new, &stored);
    assert_eq!((&next, warning.unwrap().rule), (&new, "ANY_TYPES_KEPT"));
    assert_eq!(found(&stored, &next), "Pay MESSAGE_NO_DELETE");
}

#[test]
fn payloads_that_left_with_their_any_need_not_return_with_another_one() {
    let gone = "reserved 1; reserved 'body';";
    let history = [schema(3, &format!("message Order {{ {gone} }}")), with(PAY)];
    let again = ENVELOPE.replace("body = 1;", &format!("other = 2; {gone}"));
    assert_eq!(check_all((0..).zip(history), &schema(3, &again)), []);
}
