//! A caller with narrow grants, which may change while its command runs.

use std::{
    io::{BufRead as _, BufReader, Write as _},
    process::Stdio,
};

use super::Site;
use crate::support::{KELDA, eventually, json};

#[test]
fn suggestions_and_lag_show_nothing_that_is_hidden() {
    let (site, _broker) = Site::secure("");
    for line in [
        "topic create orders",
        "topic create salaries",
        "produce orders a",
        "produce orders b",
        "consume orders -g billing -n 1",
        "consume salaries -g billing-pay",
        "consume salaries -g payroll",
    ] {
        site.ok(line);
    }
    let grants = "--consume orders --group billing --group billing-pay";
    site.write("app", &site.ok(&format!("auth token create app {grants}")));
    let as_app = |line: &str| format!("{line} --token-file app");
    site.fails(
        &as_app("consume order"),
        1,
        "--consume order`; did you mean orders?",
    );
    site.fails(&as_app("group describe biling"), 1, "did you mean billing?");
    for line in [
        "consume salarie",
        "group describe payrol",
        "topic create orders2",
        "produce orders x",
    ] {
        let error = site.fails(&as_app(line), 1, "lacks a permission");
        assert!(!error.contains("did you mean"), "{error}");
    }
    site.fails("auth token revoke ap", 4, "did you mean app?");
    site.fails("topic list --context S", 2, "did you mean s?");

    let listed = json(&site.ok(&as_app("group list -o json")));
    let groups = listed.as_array().unwrap().iter();
    let lags = Vec::from_iter(groups.map(|it| format!("{} {}", it["name"], it["lag_records"])));
    assert_eq!(lags, [r#""billing" 1"#, r#""billing-pay" null"#]);
}

#[test]
fn produce_waits_with_a_warning_for_a_grant_that_comes_back() {
    let (site, _broker) = Site::secure("");
    site.ok("topic create orders");
    site.write("app", &site.ok("auth token create app --produce orders"));
    let mut child = site
        .program("timeout")
        .args(["60", KELDA, "produce", "orders", "--token-file", "app"])
        .stdin(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let mut input = child.stdin.take().unwrap();
    let mut lines = BufReader::new(child.stderr.take().unwrap()).lines();
    input.write_all(b"before\n").unwrap();
    eventually("the record", || site.ok("consume orders") == "before\n");

    site.ok("auth revoke token:app --produce orders");
    let warning = lines.next().unwrap().unwrap();
    assert!(
        warning.starts_with("warning: ") && warning.contains("lacks a permission"),
        "{warning}"
    );
    input.write_all(b"during\n").unwrap();
    eventually("a second refusal", || {
        let events = site.ok("audit --refused -o json");
        let counts = events.lines().map(|it| json(it)["count"].as_u64().unwrap());
        counts.sum::<u64>() > 1
    });
    site.ok("auth grant token:app --produce orders");
    input.write_all(b"after\n").unwrap();
    drop(input);
    assert!(child.wait().unwrap().success());
    assert_eq!(site.ok("consume orders"), "before\nduring\nafter\n");
}
