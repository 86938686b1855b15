//! The types in an `Any`, and the warnings of allowed changes.

use serde_json::json;

use super::{FIELDS, asked, declare, shop, shows};
use crate::secure::Site;

const LOGIN: &str = r#"{"payload":{"@type":"t/mine.Login","door":"west"}}"#;

fn declare_login(site: &Site, fields: &str) {
    let text = format!("syntax = 'proto3'; package mine; message Login {{ {fields} }}");
    site.write("login.proto", &text);
}

#[test]
fn a_foreign_envelope_keeps_the_supplied_payloads() {
    let (site, broker) = shop();
    site.write(
        "entry.proto",
        "syntax = 'proto3'; import 'google/protobuf/any.proto'; message Entry { google.protobuf.Any payload = 1; }",
    );
    site.write("all.proto", "import 'entry.proto'; import 'login.proto';");
    declare_login(&site, "string door = 1; string user = 2;");
    site.ok("topic create entries --proto entry.proto --message Entry");
    let update = "schema update entries --proto entry.proto";
    shows(&site, &format!("{update} --proto login.proto"), "version 2");
    shows(&site, "schema check entries --proto all.proto", "unchanged");
    broker.produce(&["entries"], LOGIN);
    shows(&site, update, "keeps Entry, version 2");
    declare_login(&site, "string user = 1; string door = 2;");
    site.fails(
        "schema update entries --proto all.proto",
        7,
        "mine.Login.door",
    );

    site.ok("schema revert entries --to 1");
    shows(&site, "schema show entries", "message Login");
    site.ok("export --file kelda.yaml");
    shows(&site, "apply", "no changes");
    assert_eq!(site.ok("consume entries").trim(), LOGIN);
}

#[test]
fn payloads_that_an_update_lacks_stay_until_the_schema_is_replaced() {
    let (site, broker) = shop();
    let entry = |name: &str, more: &str| {
        let head = "syntax = 'proto3'; import 'google/protobuf/any.proto';";
        let text = format!("{head} message Entry {{ google.protobuf.Any payload = 1; {more} }}");
        site.write(name, &text);
    };
    entry("entry.proto", "} message Old {");
    entry("first.proto", "} message Old {");
    declare_login(&site, "string door = 1;");
    site.ok("topic create entries --proto entry.proto --proto login.proto --message Entry");
    entry("entry.proto", "bool late = 2;");
    let update = "schema update entries --proto entry.proto";
    for (line, text) in [
        (update, "version 2"),
        (update, "keeps"),
        ("schema check entries --proto entry.proto", "unchanged"),
        ("schema diff entries --proto entry.proto", "no differences"),
        (
            "schema check --proto entry.proto --message Entry --against first.proto",
            "compatible",
        ),
    ] {
        let ended = site.run(line);
        let warns = ended.stderr.contains("warning: Old: ") && ended.stderr.contains("stay");
        assert!(ended.code == 0 && warns, "{line}: {ended:?}");
        assert!(ended.stdout.contains(text), "{line}: {ended:?}");
    }
    let file = "topics: {entries: {schema: {proto: entry.proto, message: Entry}}}";
    site.write("kelda.yaml", file);
    shows(&site, "apply --dry-run", "no changes");
    entry("entry.proto", "bool late = 2; bool later = 3;");
    shows(&site, "apply", "1 change made");
    shows(&site, "apply --dry-run", "no changes");
    site.ok("export --file exported.yaml");
    shows(&site, "apply --dry-run -f exported.yaml", "no changes");
    broker.produce(&["entries"], LOGIN);
    assert_eq!(site.ok("consume entries").trim(), LOGIN);

    declare_login(&site, "bool door = 1;");
    let changed = format!("{update} --proto login.proto");
    site.fails(&changed, 7, "mine.Login.door");
    site.ok(&format!("{update} --replace --yes"));
    assert!(!site.ok("schema show entries").contains("Login"));
}

#[test]
fn a_file_follows_an_earlier_version_that_was_stored_without_its_payloads() {
    let (site, _broker) = shop();
    let entry = |more: &str| {
        let head = "syntax = 'proto3'; import 'google/protobuf/any.proto';";
        let text = format!("{head} message Entry {{ google.protobuf.Any payload = 1; {more} }}");
        site.write("entry.proto", &text);
    };
    entry("");
    site.ok("topic create entries --proto entry.proto --message Entry");
    entry("bool late = 2;");
    site.ok("schema update entries --proto entry.proto");
    entry("");
    declare_login(&site, "");
    site.write("all.proto", "import 'entry.proto'; import 'login.proto';");
    let file = "topics: {entries: {schema: {proto: all.proto, message: Entry}}}";
    site.write("kelda.yaml", file);
    shows(&site, "apply", "no changes");
}

#[test]
fn each_command_shows_the_warnings_of_an_allowed_change() {
    let (site, _broker) = shop();
    site.write(
        "kelda.yaml",
        "topics: {orders: {schema: {proto: order.proto, message: shop.Order}}}",
    );
    let warns = |line: &str, path: &str, rule: &str| {
        let ended = site.run(&format!("{line} -o json"));
        let warning = &ended.json()["warnings"][0];
        assert_eq!(
            json!([warning["path"], warning["rule"]]),
            json!([path, rule])
        );
        let is_shown = |it: &str| it.starts_with("warning: ") && it.contains(path);
        // Those of apply are part of its plan.
        let text = match line {
            "apply --dry-run" => site.run(line).stdout,
            _ => ended.stderr,
        };
        assert!(text.lines().any(is_shown), "{line}: {text}");
    };
    declare(&site, &FIELDS.replace("gte = 0", "gte = 5"));
    for command in ["check", "diff", "update"] {
        let line = format!("schema {command} orders --proto order.proto");
        warns(&line, "shop.Order.total", "RULES_NO_TIGHTEN");
    }
    declare(&site, "reserved 1; reserved 'id'; int32 total = 2;");
    warns("apply --dry-run", "shop.Order.id", "FIELD_NO_DELETE");
    site.ok("apply");
    warns(
        "schema revert orders",
        "shop.Order.total",
        "RULES_NO_TIGHTEN",
    );
    let update = "schema update orders --validation";
    assert_eq!(
        asked(&site, &format!("{update} count"))["warnings"],
        json!([])
    );
    warns(
        &format!("{update} enforce"),
        "shop.Order",
        "VALIDATION_SAME_MODE",
    );
}
