//! Steps that depend on each other, on stored records, or on another run.

use std::thread;

use super::{site, write_order};
use crate::support::json;

const SCHEMA: &str = "schema: {proto: shop/v1/order.proto, message: shop.v1.Order}";

#[test]
fn a_topic_that_must_precede_its_consumer_groups_keeps_its_records_until_all_exist() {
    let (site, _broker) = site();
    write_order(&site, "enum S { NEW = 0; PAID = 1; } S s = 1;");
    let write = |topic: &str, config: &str, second: &str| {
        let first = format!("{topic}.a: {{topics: {topic}, filter: value.s == S.PAID}}");
        let text =
            format!("topics: {{{topic}: {{{config}, {SCHEMA}}}}}\ngroups: {{{first}, {second}}}");
        site.write("kelda.yaml", &text);
    };
    write("t", "keep-until-settled: true", "t.b: {topics: t}");
    let changes = json(&site.ok("apply -o json"))["changes"].take();
    let kinds = Vec::from_iter(changes.as_array().unwrap().iter().map(|it| &it["kind"]));
    assert_eq!(
        kinds,
        ["topic", "consumer_group", "consumer_group", "topic"]
    );
    site.ok("apply --dry-run");

    // A run that is killed after its second step leaves this.
    let details = changes[0]["details"].as_array().unwrap().iter();
    let first = Vec::from_iter(details.filter(|it| it["key"] != "schema").map(|it| {
        assert_ne!(it["key"], "keep-until-settled");
        format!("{}: {}", it["key"], it["to"])
    }));
    write("u", &first.join(", "), "");
    site.ok("apply");
    site.ok(r#"produce u {"s":"PAID"}"#);
    write("u", "keep-until-settled: true", "u.b: {topics: u}");
    site.ok("apply");
    let config =
        |topic| json(&site.ok(&format!("topic describe {topic} -o json")))["config"].take();
    assert!(config("u").is_object());
    assert_eq!(config("u"), config("t"));
    assert!(site.ok("consume --group u.b").contains("PAID"));
}

#[test]
fn a_backlog_that_a_first_schema_would_misread_is_found_before_the_first_change() {
    let (site, _broker) = site();
    write_order(&site, "int32 total = 1;");
    let write = |schema: &str, field: &str, other: &str| {
        let group = format!("g: {{topics: t, filter: value.{field} > 1}}");
        let text = format!("topics: {{t: {{{schema}}}}}\ngroups: {{{group}, {other}}}");
        site.write("kelda.yaml", &text);
    };
    write("", "sum", "");
    site.ok("apply");
    site.ok(r#"produce t {"sum":2,"total":2}"#);
    let before = site.ok("export");
    write(SCHEMA, "total", "");
    site.fails("apply --dry-run", 7, "consumer group g would read");
    site.fails("apply", 7, "consumer group g would read");
    assert_eq!(site.ok("export"), before);

    site.ok("consume --group g");
    write(SCHEMA, "total", "new: {topics: t, filter: value.total > 2}");
    site.fails("apply", 7, "consumer group new would read");
    let late = "new: {topics: t, filter: value.total > 2, from: latest}";
    write(SCHEMA, "total", late);
    site.ok("apply");
}

#[test]
fn two_runs_of_one_file_at_once_both_succeed() {
    let (site, _broker) = site();
    let write = |name: &str| {
        let all =
            |rest: &str| Vec::from_iter((0..4).map(|it| format!("{name}{it}: {rest}"))).join(", ");
        let (topics, groups) = (all("{}"), all(&format!("{{topics: {name}0}}")));
        let text = format!("prefix: '*'\ntopics: {{{topics}}}\ngroups: {{{groups}}}");
        site.write("kelda.yaml", &text);
    };
    for name in ["a", "b", "c"] {
        write(name);
        thread::scope(|scope| {
            scope.spawn(|| site.ok("apply --prune"));
            site.ok("apply --prune");
        });
        site.ok("apply --prune --dry-run");
    }
}
