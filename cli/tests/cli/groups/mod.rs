//! Consumer groups: `consume --group`, `group` and `dlq`.

mod commands;
mod dead_letters;
mod declared;
mod losses;
mod members;
mod operators;
mod outputs;
mod reset_partition;

use serde_json::Value;

use crate::support::{Broker, eventually, json};

/// A broker whose topic `jobs` has one partition with these lines; a colon ends a key.
fn with_jobs(lines: &str) -> Broker {
    let broker = Broker::ephemeral();
    ok(&broker, "topic create jobs --partitions 1");
    broker.produce(&["jobs", "-K", ":"], lines);
    broker
}

/// The arguments of a command line, in which all after `--exec` is one.
fn words(line: &str) -> Vec<&str> {
    match line.split_once(" --exec ") {
        Some((before, command)) => before.split(' ').chain(["--exec", command]).collect(),
        None => line.split(' ').collect(),
    }
}

fn ok(broker: &Broker, line: &str) -> String {
    broker.ok(&words(line))
}

/// The notes of a command that must succeed.
fn notes(broker: &Broker, line: &str) -> String {
    let ended = broker.kelda(&words(line));
    assert_eq!(ended.code, 0, "{ended:?}");
    let lines = ended.stderr.split_inclusive('\n');
    lines.filter(|line| line.starts_with("note: ")).collect()
}

fn fails(broker: &Broker, line: &str, code: i32) -> String {
    broker.kelda(&words(line)).expect_error(code)
}

fn asked(broker: &Broker, line: &str) -> Value {
    json(&ok(broker, &format!("{line} -o json")))
}

/// The table of the dead letters of `g`, once there are so many.
fn letters(broker: &Broker, count: usize) -> String {
    let list = || ok(broker, "dlq list g");
    eventually("the dead letters", || list().lines().count() == 1 + count);
    list()
}

/// Asserts that the text has this, whatever the width of its columns.
#[track_caller]
fn assert_shows(text: &str, wanted: &str) {
    let words: Vec<_> = text.split_whitespace().collect();
    assert!(words.join(" ").contains(wanted), "no {wanted}: {text}");
}
