//! The stored form of protovalidate's own file.

use kelda_schema::Schema;

use crate::{ROOT, compile, nested, schema_of, source};

const PATH: &str = "buf/validate/validate.proto";
const DECLARATIONS: &str = include_str!("../../../validate/proto/buf/validate/validate.proto");
const BODY: &str = "optional string id = 1 [(buf.validate.field) = {ignore: IGNORE_IF_ZERO_VALUE, string: {uuid: true, max_len: 0}}];
    repeated int32 counts = 2 [(buf.validate.field).repeated.items.duration.gt = {seconds: 1}];";

fn order(declarations: &str, body: &str) -> Schema {
    let text = source(2, &format!("import '{PATH}'; message Order {{ {body} }}"));
    let schema = schema_of(&[(PATH, declarations), ("order.proto", &text)]);
    assert_eq!(
        Schema::load(schema.descriptor_set(), ROOT).as_ref(),
        Ok(&schema)
    );
    schema
}

#[test]
fn only_the_rules_in_use_are_stored_so_another_release_makes_no_version() {
    let schema = order(DECLARATIONS, BODY);
    let file = schema.message().parent_pool().get_file_by_name(PATH);
    assert!(file.unwrap().encode_to_vec().len() < 1000);
    let text = schema.to_proto();
    for rule in [
        "max_len: 0, uuid: true",
        "IGNORE_IF_ZERO_VALUE",
        "items.duration.gt.seconds = 1",
    ] {
        assert!(text.contains(rule), "{text}");
    }
    let newer = DECLARATIONS
        .replace(
            "Rules {",
            "Rules { reserved 98; oneof more { bool new = 99; }",
        )
        .replace(
            "uuid = 22",
            "uuid = 22 [(predefined).cel = {id: 'string.uuid'}]",
        );
    assert_eq!(order(&newer, BODY), schema);
    assert_ne!(order(DECLARATIONS, &BODY.replace("uuid", "email")), schema);
    assert!(order(DECLARATIONS, "").descriptor_set().len() < 200);
}

#[test]
fn types_that_a_schema_holds_or_extends_are_kept() {
    let schema = order(DECLARATIONS, "optional buf.validate.Rule rule = 1;");
    assert_eq!(schema.messages()[1].fields().len(), 3);
    for kind in ["bool", "buf.validate.Ignore"] {
        order(
            DECLARATIONS,
            &format!("extend buf.validate.BoolRules {{ optional {kind} own = 1000; }}"),
        );
    }
}

#[test]
fn rules_that_replace_each_other_are_refused() {
    // protoc writes each option by itself, and does not look at oneofs.
    let load = |rules: [(u32, u8); 2]| {
        let options =
            rules.map(|(family, rule)| nested(1159, &[&nested(family, &[&[rule << 3, 1]])]));
        let field = [
            nested(1, &[b"id"]),
            vec![0x18, 1, 0x28, 9],
            nested(8, &[&options.concat()]),
        ];
        let file = [
            nested(1, &[b"order.proto"]),
            nested(2, &[b"shop"]),
            nested(3, &[PATH.as_bytes()]),
            nested(
                4,
                &[&nested(1, &[b"Order"]), &nested(2, &[&field.concat()])],
            ),
        ];
        let set = [
            compile(&[(PATH, DECLARATIONS)]),
            nested(1, &[&file.concat()]),
        ];
        Schema::load(&set.concat(), ROOT)
    };
    load([(14, 12), (14, 2)]).unwrap();
    for (rules, names) in [
        ([(14, 12), (14, 13)], "email and hostname"),
        ([(3, 4), (14, 2)], "int32 and string"),
    ] {
        let error = load(rules).unwrap_err().to_string();
        assert!(
            error.starts_with(&format!("shop.Order.id: the rules {names} ")),
            "{error}"
        );
    }
}
