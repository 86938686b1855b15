//! Users' text cannot control a terminal, or forge a row on it.

use std::fs;

use crate::{support::Broker, terminal::Terminal};

/// It sets the title, clears the screen, turns the line around and begins a row.
const HOSTILE: &str = "guest\x1b]0;title\x07\u{9b}2J\u{202e}\u{85}\u{2028}\x7f\nbert\tadmin";

/// A table, a dead letter and a schedule, each with the hostile text.
fn broker() -> Broker {
    let broker = Broker::ephemeral();
    broker.ok(&["topic", "create", "users", "--key-index"]);
    broker.ok(&["kv", "put", "users", "anna", HOSTILE]);
    let worker = "consume users -g failing --mode queue --attempts-max 1 --exec false";
    broker.kelda(&Vec::from_iter(worker.split(' ')));
    let yearly = ["schedule", "set", "users", "yearly", "--cron", "@yearly"];
    broker.ok(&[&yearly[..], &["--key", "anna", HOSTILE]].concat());
    broker
}

#[test]
fn a_terminal_gets_values_with_escapes_and_a_pipe_gets_their_bytes() {
    let broker = broker();
    for line in [
        "kv get users anna",
        "kv list users",
        "kv list users --format %k=%v",
        "kv list users -o json",
        "kv history users anna",
        "kv watch users --max 1",
        "consume users",
        "consume users -o json",
        "consume users --group readers",
        "dlq peek failing 0",
        "schedule list -o json",
        "export",
    ] {
        let command = format!(r#""$BINARY" {line} --server {}"#, broker.address);
        let shown = Terminal::output(&command).replace("\r\n", "\n");
        let is_obeyed = |it: char| it != '\n' && it != '\t' && !(' '..='~').contains(&it);
        assert!(shown.contains("guest"), "{line}: {shown:?}");
        assert!(!shown.contains(is_obeyed), "{line}: {shown:?}");
        assert!(!shown.contains("\nbert"), "{line}: {shown:?}");
    }
    for line in [&["kv", "get", "users", "anna"][..], &["consume", "users"]] {
        assert_eq!(broker.ok(line), format!("{HOSTILE}\n"));
    }
}

#[test]
fn an_exported_file_gives_the_text_back() {
    let (broker, directory) = (broker(), tempfile::tempdir().expect("a directory"));
    let file = directory.path().join("kelda.yaml");
    fs::write(&file, broker.ok(&["export"])).expect("written");
    let other = Broker::ephemeral();
    other.ok(&["apply", "--file", file.to_str().expect("text")]);
    let schedules = other.kelda(&["schedule", "list", "-o", "json"]).json();
    assert_eq!(schedules[0]["value"], HOSTILE);
}
