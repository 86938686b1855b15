//! Rules that the broker cannot check, and `schema validate-proto`.

use super::{PROTO, declare, shop};

const FLAG: &str = "--allow-unenforced-rules";
/// The pattern looks ahead, which RE2 cannot.
const FIELDS: &str = "string id = 1 [(buf.validate.field).string.pattern = '(?=a)'];
    int32 total = 2 [(buf.validate.field).int32.gte = 0];";
const LISTED: &str = "not enforced: shop.Order.id: rule string.pattern";

#[test]
fn unenforced_rules_need_the_flag_and_are_listed() {
    let (site, _broker) = shop();
    declare(&site, FIELDS);
    for command in [
        "topic create more",
        "schema check",
        "schema check orders",
        "schema update orders",
    ] {
        site.fails(&format!("{command} {PROTO}"), 1, FLAG);
        let ended = site.run(&format!("{command} {PROTO} {FLAG}"));
        assert!(
            ended.code == 0 && ended.stderr.contains(LISTED),
            "{ended:?}"
        );
    }
    let send = |json| site.run_with("produce orders", json).code;
    assert_eq!([send(r#"{"id": "b"}"#), send(r#"{"total": -1}"#)], [0, 5]);
    site.ok("schema revert orders");
    site.ok("schema revert orders --to 2");
}

#[test]
fn only_a_new_version_needs_the_flag_again() {
    let (site, _broker) = shop();
    declare(&site, FIELDS);
    site.ok(&format!("topic create more {PROTO} {FLAG}"));
    let schema = "{message: shop.Order, proto: order.proto}";
    let file = format!("topics: {{more: {{schema: {schema}}}}}");
    site.write("kelda.yaml", &file);
    let update = format!("schema update more {PROTO}");
    site.ok(&format!("schema check more {PROTO}"));
    site.ok(&format!("{update} --allow-unknown-fields"));
    assert!(site.ok("apply").contains("1 change made"));
    assert!(site.ok("apply").contains("no changes"));
    let is_refused = |line: &str| {
        let ended = site.run(line);
        ended.code != 0 && ended.stderr.contains("allow-unenforced-rules")
    };
    declare(&site, &format!("{FIELDS} bool late = 3;"));
    assert!(is_refused(&update) && is_refused("apply"));
    declare(&site, FIELDS);
    site.ok("schema update more --validation count");
    assert!(is_refused(&format!("{update} --validation enforce")) && is_refused("apply"));
}

#[test]
fn a_topic_that_counts_needs_the_flag_only_when_it_begins_to_enforce() {
    let (site, _broker) = shop();
    declare(&site, FIELDS);
    let ended = site.run(&format!("topic create more {PROTO} --validation count"));
    assert!(
        ended.code == 0 && ended.stderr.contains(LISTED),
        "{ended:?}"
    );
    site.ok(&format!("schema update more {PROTO}"));
    let enforce = "schema update more --validation enforce";
    let refused = site.run(enforce);
    assert!(
        refused.code != 0 && refused.stderr.contains(FLAG),
        "{refused:?}"
    );
    let ended = site.run(&format!("{enforce} {FLAG}"));
    assert!(
        ended.stdout.contains("version 1 (validation enforce"),
        "{ended:?}"
    );
    assert!(ended.stderr.contains(LISTED), "{ended:?}");
    site.ok("schema update more --allow-unknown-fields");
}

#[test]
fn a_file_accepts_unenforced_rules_with_a_key_that_export_writes() {
    let (site, _broker) = shop();
    declare(&site, FIELDS);
    let apply = |keys: &str| {
        let schema = format!("{{message: shop.Order, proto: order.proto, {keys}}}");
        site.write(
            "kelda.yaml",
            &format!("topics:\n  more:\n    schema: {schema}\n"),
        );
        site.run("apply -f kelda.yaml")
    };
    let key = "allow-unenforced-rules: true";
    let refused = apply("validation: enforce");
    assert!(
        refused.code != 0 && refused.stderr.contains(key),
        "{refused:?}"
    );
    for keys in ["validation: count", key] {
        let ended = apply(keys);
        assert!(
            ended.code == 0 && ended.stderr.contains(LISTED),
            "{ended:?}"
        );
    }
    let exported = site.ok("export");
    assert_eq!(exported.matches(key).count(), 1, "{exported}");
    site.write("kelda.yaml", &exported.replace("more:", "copy:"));
    site.ok("apply -f kelda.yaml");
    site.ok("schema show copy");
}

#[test]
fn validate_proto_is_written_for_code_generators_and_replaces_no_other_file() {
    let site = super::Site::new();
    let (command, path) = ("schema validate-proto", "in/buf/validate/validate.proto");
    let printed = site.ok(command);
    assert!(printed.contains("option go_package"));
    for _ in 0..2 {
        site.ok(&format!("{command} --dir in"));
    }
    assert_eq!(site.read(path), printed);
    site.write(path, "// the original");
    site.fails(&format!("{command} --dir in"), 1, "other content");
    assert_eq!(site.read(path), "// the original");
}
