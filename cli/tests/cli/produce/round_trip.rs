//! `kelda consume -o json | kelda produce --input-format json`.

use kelda_proto::limits::RECORD_BYTES_MAX;
use serde_json::{Value, json};

use super::text::{notes, produce};
use crate::support::{Broker, json};

const AS_JSON: [&str; 2] = ["--input-format", "json"];

fn dump(broker: &Broker, topic: &str) -> String {
    broker.ok(&["consume", topic, "-o", "json"])
}

/// The records of a topic, without their place.
fn records(broker: &Broker, topic: &str) -> Vec<Value> {
    let without_place = |mut record: Value| {
        let fields = record.as_object_mut().expect("an object");
        fields.retain(|name, _| !["topic", "partition", "offset"].contains(&name.as_str()));
        record
    };
    let dump = dump(broker, topic);
    dump.lines().map(json).map(without_place).collect()
}

#[test]
fn every_part_of_a_record_makes_the_round_trip() {
    let broker = Broker::ephemeral();
    let expected = [
        json!({ "timestamp_ms": 0, "key": null, "value": "" }),
        json!({ "timestamp_ms": -5, "key": "", "value": "\u{feff}two\r\nlines\0" }),
        json!({ "timestamp_ms": 1_769_860_800_000_i64, "key": "tombstone", "value": null }),
        json!({
            "timestamp_ms": 3, "deliver_at_ms": 4, "ttl_ms": 5,
            "key": null, "key_base64": "/w==", "value": null, "value_base64": "//4=",
            "headers": [
                { "key": "h", "value": "2" },
                { "key": "a", "value": "" },
                { "key": "h", "value": null, "value_base64": "gA==" },
            ],
        }),
    ];
    let input: String = expected.iter().map(|it| format!("{it}\n")).collect();
    assert!(notes(&produce(&broker, "first", &AS_JSON, input.as_bytes())).is_empty());
    assert_eq!(records(&broker, "first"), expected);

    let dump = dump(&broker, "first");
    // As PowerShell redirects output, and with blank lines.
    let saved = format!("\u{feff}\r\n{}", dump.replace('\n', "\r\n \r\n"));
    let saved = Vec::from_iter(saved.encode_utf16().flat_map(u16::to_le_bytes));
    for (topic, input) in [("piped", dump.as_bytes()), ("saved", &saved)] {
        assert!(notes(&produce(&broker, topic, &AS_JSON, input)).is_empty());
        assert_eq!(records(&broker, topic), expected, "{topic}");
    }
}

#[test]
fn the_largest_record_makes_the_round_trip() {
    let broker = Broker::ephemeral();
    // The tag and the length of the value take four bytes. JSON writes each of these characters as six.
    let line = "\u{1}".repeat(RECORD_BYTES_MAX - 4);
    let two = format!("{line}\n{line}\n");
    assert_eq!(produce(&broker, "first", &[], two.as_bytes()).code, 0);
    let dump = dump(&broker, "first");
    let ended = produce(&broker, "copy", &AS_JSON, dump.as_bytes());
    let [note] = notes(&ended)[..] else {
        panic!("{}", ended.stderr);
    };
    assert!(note.contains("line 1 fits the topic only without its timestamp_ms"));
    assert!(broker.ok(&["consume", "copy"]) == two);

    let larger = json!({ "timestamp_ms": 1, "value": "x".repeat(RECORD_BYTES_MAX - 3) });
    let error = produce(
        &broker,
        "larger",
        &AS_JSON,
        format!("\n{larger}").as_bytes(),
    );
    let error = error.expect_error(5);
    assert!(error.contains("line 2 makes a record of"), "{error}");
}

#[test]
fn a_line_that_is_no_record_ends_the_command_with_its_number() {
    let broker = Broker::ephemeral();
    let endless = "{".repeat(9 * RECORD_BYTES_MAX);
    for (topic, line, cause) in [
        ("other", r#"{"order":1}"#, "unknown field `order`"),
        ("keyed", r#"{"key":"k"}"#, "has no \"value\""),
        ("cut", r#"{"value":"b"#, "not a JSON object on one line"),
        ("ttl", r#"{"value":"b","ttl_ms":0}"#, "ttl_ms is too low"),
        ("endless", &endless, "is longer than 8388608 bytes"),
    ] {
        let input = format!("{{\"value\":\"a\"}}\n\n{line}\n{{\"value\":\"c\"}}\n");
        let error = produce(&broker, topic, &AS_JSON, input.as_bytes()).expect_error(5);
        assert!(error.contains("line 3") && error.contains(cause), "{error}");
        assert_eq!(broker.ok(&["consume", topic]), "a\n", "{topic}");
    }
}

#[test]
fn records_keep_their_partitions_only_on_request() {
    let broker = Broker::ephemeral();
    let line = |partition: u32| {
        format!("{{\"partition\":{partition},\"key\":\"k\",\"value\":\"{partition}\"}}\n")
    };
    let input = [2, 0, 1].map(line).concat();
    broker.ok(&["topic", "create", "three", "--partitions", "3"]);
    broker.produce(&["three", "-i", "json", "--keep-partitions"], &input);
    let stored = broker.ok(&["consume", "three", "--format", "%p %v\\n"]);
    let mut stored: Vec<&str> = stored.lines().collect();
    stored.sort_unstable();
    assert_eq!(stored, ["0 0", "1 1", "2 2"]);

    assert_eq!(produce(&broker, "one", &AS_JSON, input.as_bytes()).code, 0);
    assert_eq!(broker.ok(&["consume", "one"]), "2\n0\n1\n");

    let keep = ["-i", "json", "--keep-partitions"];
    let error = produce(&broker, "few", &keep, input.as_bytes()).expect_error(5);
    assert!(
        error.contains("line 1: the topic has no partition 2"),
        "{error}"
    );
    let error = produce(&broker, "unsaid", &keep, br#"{"value":""}"#).expect_error(5);
    assert!(error.contains("line 1 has no \"partition\""), "{error}");
}

#[test]
fn flags_add_what_a_line_lacks() {
    let broker = Broker::ephemeral();
    let own = json!({
        "timestamp_ms": 1, "deliver_at_ms": 2, "ttl_ms": 3, "key": "", "value": "a",
        "headers": [{ "key": "h", "value": "own" }],
    });
    let input = format!("{own}\n{}\n", json!({ "timestamp_ms": 1, "value": "b" }));
    let flags = "-i json -k flag -H h=flag --ttl 1s --deliver-at 2026-01-31T12:00:00Z";
    let flags: Vec<&str> = flags.split(' ').collect();
    assert_eq!(produce(&broker, "t", &flags, input.as_bytes()).code, 0);
    let header = json!({ "key": "h", "value": "flag" });
    let mut first = own;
    first["headers"] = json!([{ "key": "h", "value": "own" }, header]);
    let second = json!({
        "timestamp_ms": 1, "deliver_at_ms": 1_769_860_800_000_i64, "ttl_ms": 1000,
        "key": "flag", "value": "b", "headers": [header],
    });
    assert_eq!(records(&broker, "t"), [first, second]);
}

#[test]
fn flags_that_do_not_fit_the_input_format_are_refused() {
    let broker = Broker::ephemeral();
    for (topic, flags, named) in [
        ("a", &["-i", "json", "-K", ":"][..], "--key-separator"),
        ("b", &["--keep-partitions"], "--input-format json"),
        ("c", &["-ijson", "--keep-partitions", "-p0"], "--partition"),
    ] {
        let error = produce(&broker, topic, flags, b"").expect_error(2);
        assert!(error.contains(named), "{error}");
    }
}
