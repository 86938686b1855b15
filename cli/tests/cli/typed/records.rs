//! ProtoJSON in `produce`, `consume` and `dlq peek`.

use std::{fs::File, io::Write as _, process::Child};

use serde_json::json;

use super::{FIELDS, PROTO, asked, declare, shop, shows};
use crate::{
    secure::Site,
    support::{command, eventually, wait},
};

const JSON: &str = r#"{"id":"a","total":5}"#;
const BINARY: &str = "\n\x01a\x10\x05";

/// A command that would outlast its broker.
struct Follower(Child);

impl Drop for Follower {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

#[test]
fn json_in_any_layout_is_stored_as_protobuf_and_copied_whole() {
    let (site, broker) = shop();
    let pretty = "{\r\n  \"total\": 5,\r\n  \"id\": \"a\"\r\n}";
    let windows = format!("\u{feff}[\r\n{pretty},\r\n{JSON}]\r\n\r\n");
    let utf16 = Vec::from_iter(windows.encode_utf16().flat_map(u16::to_le_bytes));
    assert_eq!(broker.kelda_with(&["produce", "orders"], &utf16).code, 0);
    broker.produce(&["orders", "-K", ":"], &format!("k:{pretty}\n\nl: {JSON}"));
    broker.produce(&["orders", "--raw", "-k", "m"], BINARY);
    broker.produce(&["orders", "--raw"], "");
    let lines = [
        json!({ "value": JSON }),
        json!({ "position": "1:0=1" }),
        json!({ "key": "t", "value": null }),
    ];
    broker.produce(
        &["orders", "-i", "json"],
        &lines.map(|it| it.to_string()).join("\n"),
    );
    let expected = "V,V,kV,lV,mV,V,t,";
    assert_eq!(
        site.ok("consume orders --format %k%v,"),
        expected.replace('V', JSON)
    );
    assert_eq!(
        site.ok("consume orders --format %k%v, --raw"),
        expected.replace('V', BINARY)
    );
    assert_eq!(
        asked(&site, "consume orders --from 2 -n 1")["value"],
        json!({ "id": "a", "total": 5 })
    );

    site.ok(&format!("topic create copy {PROTO}"));
    broker.produce(&["copy", "-i", "json"], &site.ok("consume orders -o json"));
    let raw = site.ok("consume orders -o json --raw");
    broker.produce(&["copy", "-i", "json"], &raw);
    broker.produce(&["copy", "-i", "json", "--raw"], &raw);
    let stored = |topic| site.ok(&format!("consume {topic} --raw --format %k%V%v%T,"));
    assert_eq!(stored("copy"), stored("orders").repeat(3));
}

#[test]
fn a_bad_message_ends_the_input_at_its_line() {
    let (site, broker) = shop();
    let cases = [
        ("{\n\"total\": -1}", "[int32.gte]"),
        (r#"{"totl": 1}"#, "totl"),
        (r#"{"total": "many"}"#, "total"),
        (r#"{"total": 1"#, "EOF"),
        ("{\n\"total\": 1,\n}", "at line 5 column 1"),
        ("hello", "--raw"),
        ("\0", "is not text"),
    ];
    for (bad, cause) in cases {
        let error = site
            .run_with("produce orders", &format!("{JSON}\n\n{bad}\n{JSON}\n"))
            .expect_error(5);
        assert!(
            error.contains("line 3 ") && error.contains(cause),
            "{error}"
        );
    }
    site.run_with("produce orders", "{\n\"id\":")
        .expect_error(5);
    assert_eq!(
        site.ok("consume orders"),
        format!("{JSON}\n").repeat(cases.len())
    );
    let unknown = "\x18\x01";
    assert!(
        site.run_with("produce orders --raw", unknown)
            .expect_error(5)
            .contains("unknown_field")
    );
    site.ok("schema update orders --allow-unknown-fields");
    broker.produce(&["orders", "--raw"], unknown);
}

#[test]
fn unknown_fields_are_left_out_only_where_the_topic_allows_them() {
    let (site, broker) = shop();
    site.ok("schema update orders --allow-unknown-fields");
    for _ in 0..2 {
        broker.produce(&["orders", "--raw"], &format!("{BINARY}\x18\x01"));
    }
    for flags in ["", " -g g --mode queue --exec cat"] {
        let read = site.run(&format!("consume orders{flags}"));
        assert_eq!(read.stdout, format!("{JSON}\n{JSON}\n"));
        assert_eq!(read.stderr.matches("are left out").count(), 1, "{read:?}");
    }
    site.ok("schema update orders --allow-unknown-fields=false");
    assert!(asked(&site, "consume orders -n 1")["value_error"].is_string());
}

#[test]
fn a_topic_that_only_counts_stores_bad_values_and_they_are_marked() {
    let (site, broker) = shop();
    site.ok("schema update orders --validation count");
    let produced = site.run_with(
        "produce orders",
        &format!("{JSON}\n{}{{\"total\":-1}}", "no\n".repeat(12)),
    );
    assert_eq!(
        (produced.code, produced.stderr.matches("note: ").count()),
        (0, 1),
        "{produced:?}"
    );
    shows(
        &site,
        "topic describe orders",
        "checked records: 14 invalid records: 13 stored, 0 refused last invalid:",
    );
    assert_eq!(
        asked(&site, "topic describe orders")["validation_stats"]["counted_records"],
        13
    );
    let read = site.run("consume orders");
    assert_eq!(
        read.stdout,
        format!("{JSON}\n{}{{\"total\":-1}}\n", "no\n".repeat(12))
    );
    assert!(
        read.stderr.starts_with("note: the value at orders/0:1 "),
        "{read:?}"
    );
    assert_eq!(read.stderr.lines().count(), 11);
    let marked = asked(&site, "consume orders --from 1 -n 1");
    assert!(
        marked["value_base64"] == "bm8=" && marked["value_error"].is_string(),
        "{marked}"
    );
    broker.produce(&["orders", "-i", "json"], &marked.to_string());
    assert_eq!(site.ok("consume orders --from 14"), "no\n");
}

#[test]
fn running_commands_take_up_each_new_schema() {
    let (site, broker) = shop();
    site.ok("topic create t");
    let _followers =
        [("reader", ""), ("worker", "-g g --mode queue --exec cat")].map(|(name, flags)| {
            let mut command = command(&broker.address, &["consume", "t", "-f"]);
            command
                .args(flags.split_whitespace())
                .stdout(File::create(site.path(name)).unwrap());
            Follower(command.spawn().unwrap())
        });
    let gets =
        |name, line: &str| eventually(line, || site.read(name).ends_with(&format!("{line}\n")));
    let both_get = |line| {
        gets("reader", line);
        gets("worker", line);
    };
    broker.produce(&["t"], "text");
    both_get("text");
    site.ok(&format!("schema update t {PROTO}"));
    let mut producer = broker.spawn(&["produce", "t"]);
    let mut input = producer.stdin.take().unwrap();
    writeln!(input, "{JSON}").unwrap();
    both_get(JSON);
    declare(&site, &format!("{FIELDS} string note = 3;"));
    site.ok("schema update t --proto order.proto");
    input.write_all(br#"{"note":"n"}"#).unwrap();
    drop(input);
    assert_eq!(wait(producer).code, 0);
    both_get(r#"{"note":"n"}"#);

    // The new topic has a version 2 as well.
    site.ok("topic delete t");
    site.ok(&format!("topic create t {PROTO}"));
    declare(&site, "string name = 1;");
    site.ok("schema update t --proto order.proto --replace");
    broker.produce(&["t"], r#"{"name":"n"}"#);
    gets("worker", r#"{"name":"n"}"#);
}

#[test]
fn producers_workers_and_readers_of_dead_letters_need_no_further_grant() {
    let (site, _broker) = Site::secure("");
    declare(&site, FIELDS);
    site.ok(&format!("topic create orders {PROTO}"));
    for (name, grants) in [
        ("writer", "--produce orders"),
        ("worker", "--consume orders --group g"),
        ("janitor", "--consume g.dlq --group g"),
    ] {
        site.write(
            name,
            &site.ok(&format!("auth token create {name} {grants}")),
        );
    }
    assert_eq!(
        site.run_with("produce orders --token-file writer", JSON)
            .code,
        0
    );
    shows(
        &site,
        "schema check orders --proto order.proto --token-file writer",
        "unchanged",
    );
    shows(&site, "consume orders --token-file worker", JSON);
    shows(
        &site,
        "consume orders -g g --mode queue --attempts-max 1 --exec cat;false --token-file worker",
        JSON,
    );
    eventually("the dead letter", || site.run("dlq peek g 0").code == 0);
    shows(&site, "dlq peek g 0", &format!("value: {JSON}"));
    assert_eq!(asked(&site, "dlq peek g 0")["record"]["value"]["total"], 5);
    for flags in ["--raw", "--token-file janitor"] {
        assert_eq!(
            asked(&site, &format!("dlq peek g 0 {flags}"))["record"]["value"],
            BINARY
        );
        assert_eq!(
            asked(&site, &format!("consume g.dlq {flags}"))["value"],
            BINARY
        );
    }
    shows(&site, "consume g.dlq", JSON);
    shows(
        &site,
        "consume g.dlq -g h --mode queue --attempts-max 1 --exec cat;false",
        JSON,
    );
    eventually("its dead letter", || site.run("dlq peek h 0").code == 0);
    shows(&site, "consume h.dlq", JSON);
}

#[test]
fn a_value_on_the_command_line_is_converted_and_checked() {
    let (site, _broker) = shop();
    site.ok(r#"produce orders {"id":"a"}"#);
    site.fails(r#"produce orders {"total":-1}"#, 5, "int32.gte");
    site.fails(
        r#"produce orders --raw {"id":"b"}"#,
        5,
        "not protobuf but JSON",
    );
    assert_eq!(site.ok("consume orders"), "{\"id\":\"a\"}\n");
    site.ok("topic create order");
    site.fails("schema show order", 4, "did you mean orders?");
}

#[test]
fn produce_does_not_write_messages_into_a_new_topic_of_the_name() {
    let (site, broker) = shop();
    let mut producer = broker.spawn(&["produce", "orders"]);
    let mut input = producer.stdin.take().unwrap();
    writeln!(input, "{JSON}").unwrap();
    eventually("the record", || !site.ok("consume orders").is_empty());
    site.ok("topic delete orders --yes");
    site.ok("topic create orders");
    writeln!(input, "{JSON}").unwrap();
    drop(input);
    wait(producer).expect_error(5);
    assert_eq!(site.ok("consume orders"), "");
}

#[test]
fn default_values_are_shown_to_readers_and_workers_on_request() {
    let (site, _broker) = shop();
    site.ok(r#"produce orders {"id":"a"}"#);
    let whole = r#"{"id":"a","total":0}"#;
    shows(&site, "consume orders --emit-defaults", whole);
    let worker = "consume orders -g g --mode queue --attempts-max 1 --exec cat;false";
    shows(&site, &format!("{worker} --emit-defaults"), whole);
    eventually("the dead letter", || site.run("dlq peek g 0").code == 0);
    shows(&site, "dlq peek g 0 --emit-defaults", whole);
}

#[test]
fn a_pipe_leaves_out_unknown_fields_only_until_the_schema_has_them() {
    let (site, broker) = shop();
    site.ok("schema update orders --allow-unknown-fields");
    let mut producer = broker.spawn(&["produce", "orders"]);
    let mut input = producer.stdin.take().unwrap();
    let wider = r#"{"id":"a","gift":true}"#;
    writeln!(input, "{wider}").unwrap();
    eventually("the record", || !site.ok("consume orders").is_empty());
    declare(&site, &format!("{FIELDS} bool gift = 3;"));
    site.ok("schema update orders --proto order.proto");
    writeln!(input, "{wider}").unwrap();
    drop(input);
    let ended = wait(producer);
    assert!(ended.stderr.contains("line 1: gift"), "{}", ended.stderr);
    assert_eq!(
        site.ok("consume orders"),
        format!("{{\"id\":\"a\"}}\n{wider}\n")
    );
}

#[test]
fn the_prefix_of_a_schema_registry_is_named() {
    let (site, _broker) = shop();
    for line in ["produce orders", "produce orders --raw"] {
        let ended = site.run_with(line, &format!("\0\0\0\0\x01\0{BINARY}"));
        assert!(
            ended.code == 5 && ended.stderr.contains("schema registry"),
            "{}",
            ended.stderr
        );
    }
}
