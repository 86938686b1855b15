//! Changes of a schema under consumer groups, and `schema revert`.

use serde_json::json;

use super::{FIELDS, asked, declare, shop, shows};

const CHECK: &str = "schema check orders --proto order.proto";
const UPDATE: &str = "schema update orders --proto order.proto";

#[test]
fn a_change_that_breaks_a_filter_needs_force_and_is_taken_back() {
    let (site, broker) = shop();
    site.fails("schema revert orders", 1, "no earlier version");
    broker.produce(&["orders"], r#"{"total":1}"#);
    site.ok("consume orders -g review --mode queue --filter value.total>100");
    declare(
        &site,
        "string id = 1; reserved 2; reserved 'total'; string note = 3;",
    );
    let verdict = site.run(&format!("{CHECK} -o json"));
    let found = &verdict.json()["dependents"]["groups"][0];
    assert_eq!((verdict.code, &found["group"]), (7, &json!("review")));
    let named = "consumer group review: its filter would fail: line 1";
    shows(&site, &format!("{CHECK} --force"), named);
    site.fails(UPDATE, 7, named);
    site.fails(&format!("{UPDATE} --replace"), 7, named);
    site.fails("schema delete orders", 7, "review");
    let forced = site.run(&format!("{UPDATE} --force"));
    assert!(
        forced.code == 0 && forced.stderr.contains("warning: consumer group review"),
        "{forced:?}"
    );
    broker.produce(&["orders"], r#"{"note":"a"}"#);

    declare(&site, FIELDS);
    for command in [CHECK, UPDATE] {
        site.fails(command, 7, "kelda schema revert orders --to 1");
    }
    shows(
        &site,
        "schema revert orders",
        "version 3, a revert to version 1",
    );
    site.fails("schema revert orders", 1, "version 3 repeats version 1");
    let again = asked(&site, "schema revert orders --to 1");
    assert_eq!(
        json!([again["version"], again["created"], again["kept"][0]["name"]]),
        json!([3, false, "shop.Order.note"])
    );
    shows(&site, "consume orders", r#"{"note":"a"}"#);
    broker.produce(&["orders"], r#"{"total":101,"note":"b"}"#);
    shows(
        &site,
        "consume -g review --follow --max 1",
        r#"{"total":101,"note":"b"}"#,
    );
    site.fails("schema revert orders --to 2", 7, named);
    site.fails("schema revert orders --to 9", 4, "version 9");
    let deleted = asked(&site, "schema delete orders --force");
    assert_eq!(deleted["dependents"]["groups"][0]["group"], "review");
}

#[test]
fn the_removal_of_a_new_field_is_no_revert_and_can_be_taken_back() {
    let (site, _broker) = shop();
    for more in ["string note = 3;", "reserved 3; reserved 'note';"] {
        declare(&site, &format!("{FIELDS} {more}"));
        site.ok(UPDATE);
    }
    shows(
        &site,
        "schema revert orders",
        "version 4, a revert to version 2",
    );
    shows(&site, "schema diff orders 2 4", "no differences");

    // The same bad file is deployed again.
    site.ok(UPDATE);
    site.fails("schema revert orders", 1, "give --to 4");
    shows(&site, "schema revert orders --to 4", "now has");
}
