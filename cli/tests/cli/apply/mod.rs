//! `kelda apply`, `kelda export` and `kelda dev --apply`.

mod order;
mod silent;
mod teams;

use std::fs;

use serde_json::json;

use crate::{
    secure::Site,
    support::{Broker, json},
};

const DIFFERS: i32 = 8;

/// A broker, and a user whose commands go to it.
fn site() -> (Site, Broker) {
    let (site, broker) = (Site::new(), Broker::ephemeral());
    site.ok(&format!("context set c --server {}", broker.address));
    site.ok("context use c");
    (site, broker)
}

fn write_order(site: &Site, fields: &str) {
    fs::create_dir_all(site.path("shop/v1")).expect("a directory");
    let head = r#"syntax = "proto3"; package shop.v1; import "buf/validate/validate.proto";"#;
    site.write(
        "shop/v1/order.proto",
        &format!("{head} message Order {{ {fields} }}"),
    );
}

/// The first block of this kind in the manual.
fn documented(kind: &str) -> String {
    let page = fs::read_to_string("../docs/run/apply.md").expect("the page");
    let mut blocks = page.split("```");
    blocks
        .find_map(|it| it.strip_prefix(kind))
        .expect("a block")
        .to_owned()
}

#[test]
fn the_file_of_the_manual_is_planned_applied_and_exported() {
    let (site, _broker) = site();
    write_order(
        &site,
        "int32 total = 1 [(buf.validate.field).int32.gt = 0];",
    );
    site.write("kelda.yaml", &documented("yaml\n"));
    let planned = site.run("apply --dry-run -o json");
    assert_eq!(planned.code, DIFFERS, "{planned:?}");
    assert_eq!(planned.json()["changes"][2]["kind"], "consumer_group");
    assert_eq!(json(&site.ok("topic list -o json")), json!([]));
    assert_eq!(site.ok("apply -f kelda.yaml"), documented("text\n"));
    assert!(site.ok("apply --dry-run --prune").starts_with("no changes"));

    site.ok("consume shop.orders --group own --mode queue --attempts-max 3 --filter value.total>7");
    let printed = site.ok("export");
    assert_eq!(
        site.run_with("apply -f - --dry-run", &printed).code,
        0,
        "{printed}"
    );
    site.ok("export -f copy/kelda.yaml");
    let planned = site.ok("apply copy/kelda.yaml --dry-run");
    assert!(planned.contains("matches copy/kelda.yaml"), "{planned}");
    site.fails("export -f kelda.yaml", 1, "never overwritten");
    let copy = site.path("copy/kelda.yaml");
    let data = site.path("data");
    for _ in ["start", "restart"] {
        let other = Broker::start(&[
            "--data-dir",
            data.to_str().unwrap(),
            "--apply",
            copy.to_str().unwrap(),
        ]);
        assert_eq!(other.ok(&["export"]), printed);
    }
    assert!(
        printed.contains("initial:\n      filter: value.total>7\n      attempts-max: 3"),
        "{printed}"
    );
}

#[test]
fn a_wrong_file_starts_no_node_and_a_refused_plan_changes_nothing() {
    let (site, _broker) = site();
    site.write(
        "kelda.yaml",
        "topics:\n  a:\ngroups:\n  g:\n    topics: a\n    filter: value.x >\n",
    );
    site.fails(
        "dev --data-dir data --port 0 --apply kelda.yaml",
        2,
        "kelda.yaml:6: the filter",
    );
    assert!(!site.path("data").exists());
    site.write(
        "kelda.yaml",
        "topics:\n  a:\n  b:\n    replication-factor: 3\n",
    );
    site.fails("apply", 1, "error: kelda.yaml:3: cannot create topic b");
    site.write(
        "kelda.yaml",
        "topics: {a: }\nquotas:\n  topic/b: {requests: 5}",
    );
    site.fails("apply", 1, "kelda.yaml:3: the topic of the quota");
    site.fails("apply --prune", 2, "error: --prune deletes only below");
    assert_eq!(json(&site.ok("topic list -o json")), json!([]));
    assert_eq!(json(&site.ok("apply --json-schema"))["title"], "kelda.yaml");
}

#[test]
fn a_filter_and_its_field_change_together_and_change_back() {
    let (site, _broker) = site();
    let write = |fields: &str, filter: &str| {
        write_order(&site, fields);
        site.write(
            "kelda.yaml",
            &documented("yaml\n").replace("value.total", filter),
        );
    };
    let old = "int32 total = 1 [(buf.validate.field).int32.gt = 0];";
    write(old, "value.total");
    site.ok("apply");
    site.ok("group create other --topic shop.orders --filter value.total>1");
    write("int64 total = 1;", "value.total");
    site.fails(
        "apply",
        7,
        "kelda.yaml:7: cannot update schema of shop.orders",
    );
    let new = r#"reserved 1; reserved "total"; oneof price { Money money = 2; } message Money { int64 cents = 1; }"#;
    write(new, "value.money.cents");
    site.fails("apply", 7, "consumer group other would not fit");
    site.ok("group delete other");
    let described = site.ok("group describe shop.review");
    let planned = site.run("apply --dry-run");
    assert_eq!((planned.code, planned.stderr.as_str()), (DIFFERS, ""));
    assert_eq!(site.ok("group describe shop.review"), described);

    let changes = json(&site.ok("apply -o json"))["changes"].take();
    let kinds = Vec::from_iter(changes.as_array().unwrap().iter().map(|it| &it["kind"]));
    assert_eq!(kinds, ["schema", "consumer_group", "schema"]);
    site.ok("apply --dry-run");
    site.ok(r#"produce shop.orders {"money":{"cents":500}}"#);
    assert!(site.ok("consume --group shop.review").contains("500"));

    write(old, "value.total");
    assert!(site.ok("apply").contains("back to version: 1"));
    site.ok("apply --dry-run");
    site.ok(r#"produce shop.orders {"total":600}"#);
    assert!(site.ok("consume --group shop.review").contains("600"));
}

#[test]
fn apply_and_export_tell_of_a_filter_that_a_forced_schema_has_stalled() {
    let (site, _broker) = site();
    write_order(&site, "int32 total = 1;");
    site.write("kelda.yaml", &documented("yaml\n"));
    site.ok("apply");
    write_order(&site, r#"reserved 1; reserved "total"; int32 totals = 2;"#);
    site.fails("apply", 2, "(character 7: ");
    site.ok("schema update shop.orders --proto shop/v1/order.proto --force");
    for (line, advice) in [("apply", "): change the"), ("export", "an empty cluster")] {
        let notes = site.fails(line, 0, "note: consumer group shop.review is stalled");
        assert!(notes.contains(advice), "{notes}");
    }
}

#[test]
fn a_node_that_needs_a_consent_points_to_the_command_that_takes_it() {
    let site = Site::new();
    let broker = Broker::on(&site.path("data"));
    broker.ok(&["topic", "create", "t"]);
    broker.ok(&["produce", "t", "x"]);
    broker.kill();
    site.write("kelda.yaml", "topics: {t: {keep-until-settled: true}}");
    site.fails(
        "dev --data-dir data --port 0 --apply kelda.yaml",
        1,
        "start without --apply, and run kelda apply with --delete-records t",
    );
}

#[test]
fn records_and_positions_go_only_with_a_consent_that_names_them() {
    let (site, _broker) = site();
    let write = |topics: &str, groups: &str| {
        site.write(
            "kelda.yaml",
            &format!("prefix: a.\ntopics: {{{topics}}}\ngroups: {{{groups}}}"),
        );
    };
    let (kept, old) = ("a.g: {topics: [a.t, b]}", "a.old: {topics: a.t}");
    write(
        "a.t: , a.full: , a.unused: , b: ",
        &format!("{kept}, {old}"),
    );
    site.ok("apply");
    site.ok("produce a.t x");
    site.ok("produce a.full x");
    for sooner in [
        "retention: 1ms",
        "retention-bytes: 1",
        "keep-until-settled: true",
    ] {
        write(&format!("a.t: {{{sooner}}}"), kept);
        site.fails("apply", 1, "add --delete-records a.t");
    }
    write("a.t: {retention: 1d}", kept);
    assert!(
        site.run("apply")
            .stderr
            .contains("--prune would delete them: consumer group a.old, topic a.full")
    );
    write("a.t: {retention: 1d}", "a.g: {topics: a.t}");
    let errors = site.fails(
        "apply --prune --delete-records a.t",
        1,
        "add --delete-records a.full",
    );
    assert!(
        errors.contains("--forget-offsets a.old") && errors.contains("--forget-offsets a.g"),
        "{errors}"
    );
    site.ok("topic describe a.unused");
    site.ok("apply --prune --delete-records a.full --forget-offsets a.g,a.old");
    let left = site.ok("export");
    assert!(
        !left.contains("a.full") && !left.contains("a.unused") && !left.contains("a.old"),
        "{left}"
    );
    assert!(
        left.contains("  b:") && left.contains("retention: 1d"),
        "{left}"
    );
    assert_eq!(site.ok("consume a.t"), "x\n");
}
