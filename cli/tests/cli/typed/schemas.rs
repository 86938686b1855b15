//! `kelda schema`.

use std::fs;

use serde_json::json;

use super::{FIELDS, PROTO, asked, declare, shop, shows};
use crate::{secure::Site, support::command};

#[test]
fn versions_are_checked_added_shown_and_compared() {
    let (site, broker) = shop();
    let (check, update) = (
        "schema check orders --proto order.proto",
        "schema update orders --proto order.proto",
    );
    shows(&site, check, "unchanged: it is version 1");
    assert_eq!(asked(&site, update)["created"], false);
    shows(&site, "schema diff orders", "no differences");
    declare(&site, &format!("{FIELDS} string note = 3;"));
    assert_eq!(
        asked(&site, check),
        json!({
            "compatible": true,
            "changed": true,
            "incompatibilities": [],
            "dependents": { "groups": [], "other_count": 0, "incomplete": false },
        })
    );
    shows(
        &site,
        "schema diff orders --proto order.proto",
        "+ string note = 3",
    );
    shows(&site, update, "now has shop.Order, version 2");
    shows(&site, "schema diff orders", "+ string note = 3");
    shows(&site, "schema diff orders 2 1", "- string note = 3");
    shows(&site, "schema show orders", "string note = 3;");
    assert!(!site.ok("schema show orders 1").contains("note"));
    site.fails("schema show orders 3", 4, "orders");
    broker.produce(&["orders"], &site.ok("schema show orders --template"));
    assert_eq!(
        asked(&site, "schema list orders")[1]["sha256"],
        asked(&site, "schema show orders")["sha256"]
    );
    shows(&site, "schema list", "orders shop.Order 2 enforce invalid");

    declare(&site, "int32 id = 1; int32 total = 2;");
    let refused = site.run(&format!("{check} -o json"));
    let verdict = refused.json();
    assert_eq!((refused.code, &verdict["compatible"]), (7, &json!(false)));
    let listed = verdict["incompatibilities"].as_array().unwrap();
    for path in ["shop.Order.id", "shop.Order.note"] {
        assert!(
            listed
                .iter()
                .any(|it| it["path"] == path && it["version"] == 2),
            "{verdict}"
        );
    }
    site.fails(update, 7, "shop.Order.id");
    shows(&site, &format!("{update} --replace"), "version 3");
    shows(&site, "schema diff orders", "no differences from version 3");
    assert_eq!(asked(&site, "schema delete orders")["deleted"], true);
    assert_eq!(asked(&site, "schema list"), json!([]));
    let untyped = asked(&site, "topic describe orders");
    assert!(
        untyped
            .get("schema")
            .or(untyped.get("validation_stats"))
            .is_none()
    );
}

#[test]
fn a_descriptor_set_gives_the_same_schema_and_a_wrong_source_creates_no_topic() {
    let (site, broker) = shop();
    let show = ["schema", "show", "orders", "--descriptor-set"];
    let set = command(&broker.address, &show).output().unwrap().stdout;
    let create =
        "topic create copy --descriptor-set - --message shop.Order --validation count -o json";
    let created = broker.kelda_with(&Vec::from_iter(create.split(' ')), &set);
    assert_eq!(created.json()["schema"]["validation"], "count");
    shows(&site, "schema check copy --proto order.proto", "unchanged");
    fs::write(site.path("set.binpb"), set).unwrap();
    assert_eq!(
        asked(&site, &format!("schema check {PROTO} --against set.binpb"))["changed"],
        false
    );
    let again = site.run(&format!("topic create copy --if-not-exists {PROTO}"));
    assert!(
        again.code == 0 && again.stderr.contains("not applied"),
        "{again:?}"
    );
    for (flags, code, cause) in [
        ("--proto order.proto", 2, "such as shop.Order"),
        (
            "--proto order.proto --message Order",
            1,
            "such as shop.Order",
        ),
        ("--message shop.Order", 2, "--proto"),
        ("--validation count", 2, "needs a schema"),
        (
            "--proto order.proto --descriptor-set set.binpb",
            2,
            "cannot be used with",
        ),
        ("--proto missing.proto", 1, "cannot read missing.proto"),
        ("--descriptor-set order.proto", 1, "give it with --proto"),
        ("--descriptor-set -", 1, "is empty"),
    ] {
        site.fails(&format!("topic create wrong {flags}"), code, cause);
    }
    site.fails("schema list wrong", 4, "wrong");
    site.fails("schema update orders", 2, "nothing to change");
}

#[test]
fn a_check_needs_no_broker_and_each_checkout_keeps_its_imports() {
    let site = Site::new();
    for (root, kind) in [(".", "string"), ("old", "int64")] {
        fs::create_dir_all(site.path(&format!("{root}/shop"))).unwrap();
        let order =
            "package shop; import 'money.proto'; message Order { optional Money total = 1; }";
        site.write(&format!("{root}/shop/order.proto"), order);
        site.write(
            &format!("{root}/money.proto"),
            &format!("message Money {{ optional {kind} cents = 1; }}"),
        );
    }
    let check = format!("KELDA_CONTEXT=missing schema check -I . -I shop {PROTO}");
    shows(&site, &check, "not compared");
    shows(
        &site,
        &format!("{check} --against shop/order.proto"),
        "compatible with 1",
    );
    let refused = site.run(&format!(
        "{check} --against old/shop/order.proto --against shop/order.proto"
    ));
    assert!(
        refused.code == 7 && refused.stdout.starts_with("Money.cents: "),
        "{refused:?}"
    );
    site.fails(
        &format!("{check} --against shop/order.proto --against-include old"),
        7,
        "1 breaking change",
    );
    // As after `git show main:shop/order.proto`: the changed import would be compared with itself.
    site.write("alone.proto", &site.read("old/shop/order.proto"));
    let alone = format!("{check} --against alone.proto");
    site.fails(&alone, 1, "both versions import");
    site.ok(&format!("{alone} --against-include ."));
    site.fails(&format!("{check} --context s"), 2, "name the topic");
    site.fails("schema check", 2, "--proto");
    // Only the current directory has the import of this one.
    let piped = site.run_with(
        "schema check --proto /dev/stdin --message Money",
        "import 'money.proto';",
    );
    assert_eq!(piped.code, 0, "{piped:?}");
    declare(
        &site,
        "string id = 1 [(buf.validate.field).string.pattern = '('];",
    );
    site.fails(&check, 1, "shop.Order.id");
}
