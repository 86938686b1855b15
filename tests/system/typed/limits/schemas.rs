use kelda_proto::v1::{self, ErrorReason};

use super::{Capped, LARGE, delimited, nested, numbered, schema};
use crate::typed::fixtures::{schemas, update_schema};

/// A descriptor set that no compiler would write: a file with a message `M`, and more bytes in each.
fn crafted(in_file: &[u8], in_message: &[u8]) -> v1::Schema {
    let message = [&delimited(1, b"M"), in_message].concat();
    let file = [&delimited(1, b"m.proto"), &delimited(4, &message), in_file].concat();
    v1::Schema {
        descriptor_set: delimited(1, &file).into(),
        message_name: "M".to_owned(),
        ..Default::default()
    }
}

#[tokio::test]
async fn costly_schemas_are_refused() {
    let node = Capped::start().await;
    node.create("t", "").await;
    let patterns = numbered(2000, |it| {
        format!("string f{it} = {it} [@.string.pattern = '{it}.{{900}}'];")
    });
    let parentheses = format!(
        "bool f = 1 [@.cel_expression = '{}this{}'];",
        "(".repeat(8000),
        ")".repeat(8000)
    );
    for (name, schema) in [
        ("an edition", crafted(&delimited(12, b"editions"), b"")),
        ("empty fields", crafted(b"", &b"\x12\0".repeat(LARGE / 2))),
        ("empty messages", crafted(&b"\x22\0".repeat(LARGE / 2), b"")),
        ("deep declarations", crafted(b"", &nested(3, 10_000))),
        (
            "deep groups in an option",
            crafted(b"", &delimited(7, &[0x7b; 60_000])),
        ),
        (
            "a deep package",
            crafted(&delimited(2, &b"a.".repeat(100_000)), b""),
        ),
        (
            "an import of itself",
            crafted(&delimited(3, b"m.proto"), b""),
        ),
        (
            "a huge pattern",
            schema("string f = 1 [@.string.pattern = '((a{999}){999}){999}'];"),
        ),
        ("many large patterns", schema(&patterns)),
        ("a deep rule", schema(&parentheses)),
    ] {
        let result = update_schema(&node.channel, "t", schema).await;
        node.assert_refused(name, result, ErrorReason::InvalidSchema)
            .await;
    }
}

#[tokio::test]
async fn a_long_chain_of_types_that_doubles_at_each_step_is_served() {
    let node = Capped::start().await;
    let chain = numbered(2000, |it| {
        format!("message N{it} {{ N{0} a = 1; N{0} b = 2; }}", it - 1)
    });
    let body = format!("message N0 {{ bool a = 1 [@.required = true]; }} {chain} N2000 n = 1;");
    node.create("t", &body).await;
    let next = schema(&format!("{body} bool added = 2;"));
    assert!(
        update_schema(&node.channel, "t", next)
            .await
            .unwrap()
            .created
    );
    let request = v1::GetSchemaRequest {
        topic: "t".to_owned(),
        with_text: true,
        with_template: true,
        ..Default::default()
    };
    let shown = schemas(&node.channel).get_schema(request).await.unwrap();
    assert!(shown.get_ref().json_template.starts_with('{'));
    node.assert_unharmed("a chain of types").await;
}
