//! `kelda quota`, and commands that a quota slows.

use std::{
    io::{BufRead as _, BufReader, Write as _},
    sync::mpsc,
    thread,
};

use serde_json::json;

use crate::support::{Broker, PATIENCE, json};

const WARNING: &str = "warning: a quota slows the ";

fn words(line: &str) -> Vec<&str> {
    line.split_whitespace().collect()
}

#[test]
fn quotas_are_set_listed_and_deleted_beside_the_defaults() {
    let broker = Broker::start(&words("--ephemeral --quotas node:requests=500"));
    let ok = |line| broker.ok(&words(line));
    ok("topic create orders");
    let set = json(&ok("quota set topic/orders bytes-in 2KiB -o json"));
    let expected = json!({
        "subject": "topic/orders", "kind": "bytes-in", "per_second": 2048, "node_per_second": 2048.0,
        "from_configuration": false,
    });
    assert_eq!(set, expected);
    assert_eq!(json(&ok("quota list -o json"))[1], expected);
    let table = "SUBJECT KIND RATE PER NODE SOURCE
        node requests 500/s 500/s --quotas
        topic/orders bytes-in 2.00 KiB/s 2.00 KiB/s cluster";
    assert_eq!(words(&ok("quota list")), words(table));

    assert!(ok("quota set node requests 900").contains("900/s"));
    assert_eq!(
        ok("quota delete node requests"),
        "deleted quota node:requests; the default of 500/s from --quotas is in force\n"
    );
    for deleted in [true, false] {
        let told = json(&ok("quota delete topic/orders bytes-in -o json"));
        assert_eq!(
            told,
            json!({"deleted": deleted, "default_per_second": null})
        );
    }
}

#[test]
fn a_wrong_quota_gets_one_line_and_its_exit_code() {
    let broker = Broker::ephemeral();
    for (line, code, advice) in [
        ("quota set node requests 0", 2, "delete its quota"),
        ("quota set node bytes-in -5", 2, "from 1 to 2^53"),
        ("quota set node requests many", 2, "must be a number"),
        ("quota set user requests 5", 2, "expected node, address"),
        ("quota set topic/ requests 5", 2, ": a topic name must have"),
        ("quota delete node calls", 2, "expected requests"),
        ("quota set topic/absent requests 5", 4, "does not exist"),
        ("serve --quotas node:requests=0", 2, "from 1 to 2^53"),
        ("serve --peer-messages-per-second 0", 2, "at least 100"),
        ("serve --peer-bytes-per-second 0", 2, "at least 16 MiB"),
    ] {
        let error = broker.kelda(&words(line)).expect_error(code);
        assert!(error.contains(advice), "{line}: {error}");
    }
}

#[test]
fn produce_says_why_it_is_slow_while_it_waits_and_in_its_summary() {
    let broker = Broker::start(&words("--ephemeral --quotas topic:bytes-in=1"));
    broker.ok(&words("topic create orders"));
    let input = format!("{:0500}\n", 1).repeat(3);
    let mut child = broker.spawn(&words("produce orders --batch-bytes 1"));
    let mut stdin = child.stdin.take().expect("piped");
    stdin.write_all(input.as_bytes()).expect("written");
    drop(stdin);
    let stderr = BufReader::new(child.stderr.take().expect("piped"));
    let (sender, lines) = mpsc::sync_channel(8);
    thread::spawn(move || {
        stderr
            .lines()
            .map_while(Result::ok)
            .try_for_each(|line| sender.send(line))
    });
    let line = || lines.recv_timeout(PATIENCE).expect("a line");
    while !line().starts_with(WARNING) {}
    broker.ok(&words("quota set topic bytes-in 1MiB"));
    assert!(line().ends_with(" s for quotas"));
    assert!(child.wait().expect("it ends").success());
    assert_eq!(broker.ok(&words("consume orders")), input);
}

#[test]
fn consume_says_once_why_it_is_slow() {
    let broker = Broker::start(&words("--ephemeral --quotas topic:records-out=1"));
    broker.ok(&words("topic create orders"));
    broker.produce(&words("orders --batch-bytes 1"), "a\nb\nc\nd\n");
    let ended = broker.kelda(&words("consume orders"));
    assert_eq!((ended.code, &*ended.stdout), (0, "a\nb\nc\nd\n"));
    assert_eq!(ended.stderr.matches(WARNING).count(), 1, "{ended:?}");
}
