//! `kelda bench`: the figures are not judged here, but that they are figures.

use std::collections::BTreeSet;

use serde_json::Value;

use crate::support::{Broker, eventually};

fn positive(report: &Value, fields: &[&str]) {
    for field in fields {
        assert!(
            report[field].as_f64().is_some_and(|value| value > 0.0),
            "{field}: {report}"
        );
    }
    assert_eq!(report["errors"], 0, "{report}");
}

const SHORT: [&str; 6] = ["--seconds", "0.3", "--warm-up", "100ms", "-o", "json"];

fn measure(broker: &Broker, arguments: &[&str], more: &[&str]) -> Value {
    broker.kelda(&[&["bench"], arguments, more].concat()).json()
}

#[test]
fn batches_are_measured_and_all_of_them_are_read_again() {
    let broker = Broker::ephemeral();
    let batches = [
        "produce",
        "--topic",
        "batches",
        "--create",
        "--partitions",
        "2",
        "--producers",
        "2",
    ];
    let written = measure(&broker, &batches, &SHORT);
    positive(
        &written,
        &[
            "records",
            "bytes",
            "seconds",
            "records_per_second",
            "bytes_per_second",
        ],
    );
    assert!(written["latency_ms"]["p50"].as_f64() <= written["latency_ms"]["max"].as_f64());

    let read = measure(
        &broker,
        &["consume", "--topic", "batches", "--to-end", "-o", "json"],
        &[],
    );
    positive(&read, &["records", "bytes_per_second"]);
    assert_eq!(
        read["records"], written["records_total"],
        "everything that was acknowledged is read"
    );
    let again = [
        "consume",
        "--topic",
        "batches",
        "--streams",
        "2",
        "--seconds",
        "0.3",
        "-o",
        "json",
    ];
    positive(&measure(&broker, &again, &[]), &["records"]);

    let zstd = [
        "produce",
        "--topic",
        "zstd",
        "--create",
        "--compression",
        "zstd",
    ];
    positive(&measure(&broker, &zstd, &SHORT), &["records"]);
}

#[test]
fn single_records_are_measured() {
    let broker = Broker::ephemeral();
    let unary = [
        "produce",
        "--topic",
        "unary",
        "--create",
        "--mode",
        "unary",
        "--record-bytes",
        "50",
        "--producers",
        "20",
    ];
    positive(
        &measure(&broker, &unary, &SHORT),
        &["records", "records_per_second"],
    );
    for mode in [&[][..], &["--unary"]] {
        let latency = [
            "latency",
            "--topic",
            "latency",
            "--create",
            "--count",
            "20",
            "--warm-up",
            "2",
            "-o",
            "json",
        ];
        let report = measure(&broker, &latency, mode);
        assert_eq!(report["records"], 20);
        assert!(report["latency_ms"]["p99"].as_f64() > Some(0.0), "{report}");
    }
}

#[test]
fn every_measurement_first_names_the_sides_that_are_not_optimised() {
    let broker = Broker::ephemeral();
    let is_slow = matches!(env!("OPT_LEVEL"), "0" | "1");
    for command in ["produce", "consume", "latency", "delivery", "queue"] {
        let ended = broker.kelda(&["bench", command, "--topic", "absent", "-o", "json"]);
        let mut lines = ended.stderr.lines();
        let mut names = |side| {
            let warning = format!("warning: {side} is not optimised");
            lines.next().is_some_and(|it| it.starts_with(&warning))
        };
        assert_eq!(names("this program"), is_slow, "{ended:?}");
        assert_eq!(names("the node"), is_slow, "{ended:?}");
        assert!(!ended.stdout.contains("optimised"), "{ended:?}");
    }
}

fn json(broker: &Broker, line: &str) -> Value {
    let words = line.split(' ').chain(["-o", "json", "--timeout", "2m"]);
    broker.kelda(&Vec::from_iter(words)).json()
}

#[test]
fn keys_are_used_in_turn() {
    let broker = Broker::ephemeral();
    let refused = broker.kelda(&["bench", "produce", "--topic", "t", "--keys", "3"]);
    assert_eq!(refused.code, 2, "{}", refused.stderr);
    let line = "bench produce --topic t --create --mode unary --producers 5 --connections 3 --keys 3 --seconds 0.1 --warm-up 0s";
    eventually("more records than keys", || {
        json(&broker, line)["records_total"].as_u64() > Some(3)
    });
    let read = broker.ok(&["consume", "t", "-o", "json"]);
    let key = |line| serde_json::from_str::<Value>(line).unwrap()["key"].to_string();
    assert_eq!(BTreeSet::from_iter(read.lines().map(key)).len(), 3);
}

#[test]
fn consumer_groups_get_only_the_records_of_their_measurement_and_are_deleted() {
    let broker = Broker::ephemeral();
    let mut written = 0;
    for mode in ["queue", "log"] {
        let line = format!(
            "bench delivery --topic t --create --partitions 2 --mode {mode} --rate 100 --seconds 0.05 --warm-up 50ms"
        );
        eventually("a record is measured", || {
            let report = json(&broker, &line);
            let (records, total) = (report["records"].as_u64(), report["records_total"].as_u64());
            assert!(records <= Some(5), "the rate is kept: {report}");
            written += total.unwrap();
            report["latency_ms"]["p50"].as_f64() > Some(0.0)
        });
    }
    assert_eq!(json(&broker, "bench consume --topic t")["records"], written);
    let report = json(
        &broker,
        "bench queue --topic t --count 30 --record-bytes 10 --workers 2 --prefetch 4",
    );
    assert_eq!([&report["records"], &report["bytes"]], [30, 300]);
    assert_eq!(json(&broker, "group list"), serde_json::json!([]));
}
