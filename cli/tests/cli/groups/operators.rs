//! `kelda group`, and the times that `produce` gives to records.

use std::io::{BufRead as _, BufReader};

use serde_json::json;

use super::{asked, assert_shows, fails, ok, with_jobs, words};
use crate::support::{self, eventually};

#[test]
fn a_consumer_group_is_listed_described_reset_and_deleted() {
    let broker = with_jobs("a\nb\nc\n");
    ok(&broker, "consume jobs -g g -n 2");
    assert_shows(&ok(&broker, "group list"), "g log no-members 0 jobs 1");
    let listed = &asked(&broker, "group ls")[0];
    assert_eq!(
        [&listed["name"], &listed["lag_records"]],
        [&json!("g"), &json!(1)]
    );
    assert_eq!(asked(&broker, "group list --prefix x"), json!([]));
    assert_eq!(
        asked(&broker, "group reset g --to latest --dry-run"),
        json!([{ "topic": "jobs", "partition": 0, "from_offset": 2, "to_offset": 3,
            "dropped_records": 1, "dropped_waiting_records": 0, "kept_records": 0 }])
    );
    assert_shows(&ok(&broker, "group describe g"), "jobs 0 2 3 1 ");
    assert_shows(&ok(&broker, "group reset g --ago 1h"), "jobs 0 2 0");
    assert_eq!(
        ok(
            &broker,
            "consume -g g --instance-id one --session-timeout 1h"
        ),
        "a\nb\nc\n"
    );
    assert_shows(
        &ok(&broker, "group describe g"),
        "one (static) disconnected 127.0.0.1 kelda/",
    );
    fails(&broker, "group reset g --to 1", 1);
    ok(&broker, "group reset g --to 1 --force");

    ok(&broker, "topic create more --partitions 1");
    let error = fails(&broker, "group alter g --topic more", 1);
    assert_shows(&error, "would stop reading jobs and forget");
    fails(&broker, "group alter g --topic-prefix mo", 1);
    let error = fails(&broker, "group alter g --topic jobs --topic typo", 4);
    assert_shows(&error, "topic typo does not exist");
    ok(&broker, "group alter g --topic jobs --topic more");
    assert_shows(&ok(&broker, "group describe g"), "jobs 0 1 3 2 ");
    ok(&broker, "group alter g --topic more --topic typo --force");
    assert_shows(
        &ok(&broker, "group describe g"),
        "topics: more,typo (does not exist)",
    );

    let deleted = broker.kelda(&words("group delete g -o json"));
    assert_eq!(deleted.code, 0);
    assert!(!deleted.stderr.contains("note: "), "{deleted:?}");
    assert_eq!(deleted.json(), json!({ "name": "g" }));
    fails(&broker, "group describe g", 4);
}

#[test]
fn a_queue_is_altered_paused_resumed_and_watched() {
    let broker = with_jobs("a\nb\n");
    ok(&broker, "consume jobs -g g --mode queue --lease 1m -n 1");
    fails(&broker, "group alter g", 2);
    let alter = "group alter g --topic-prefix jo --attempts-max 2 --retry-delay 3s --retry-delay-max 4s --window-records 5 --breaker-percent 6";
    let config = json!({
        "lease_ms": 60_000, "attempts_max": 2, "retry_delay_ms": 3000, "retry_delay_ms_max": 4000,
        "window_records": 5, "breaker_percent": 6,
    });
    assert_eq!(asked(&broker, alter)["config"], config);
    ok(&broker, "group pause g");
    assert_shows(&ok(&broker, "group list"), "g queue paused 0 jo*");

    let mut watch = broker.spawn(&words("group watch g --interval 100ms -o json"));
    let lines = BufReader::new(watch.stdout.take().unwrap()).lines();
    let mut lines = lines.map(|line| support::json(&line.unwrap()));
    let first = lines.next().unwrap();
    assert_eq!(first["lag_records"], 1);
    assert_eq!(first["throttles"][0]["reason"], "paused");
    assert_eq!(asked(&broker, "group resume g")["paused"], false);
    assert_eq!(ok(&broker, "consume -g g"), "b\n");
    assert!(lines.any(|line| line["counts"]["acked"] == 2));
    drop(lines);
    assert!(watch.wait().unwrap().success());
}

#[test]
fn a_delayed_record_waits_and_can_be_cancelled() {
    let broker = with_jobs("");
    broker.produce(&words("jobs --delay 1h"), "later\n");
    broker.produce(
        &words("jobs --deliver-at 2001-09-09T01:46:40Z --ttl 1h"),
        "due\n",
    );
    let due = asked(&broker, "consume jobs -g g --mode queue");
    assert_eq!(due["deliver_at_ms"], 1_000_000_000_000_i64);
    assert_eq!(due["ttl_ms"], 3_600_000);
    let partition = || asked(&broker, "group describe g")["partitions"][0].take();
    assert_eq!(partition()["scheduled_records"], 1);
    ok(&broker, "group cancel g jobs 0 0");
    eventually("the cancellation", || partition()["scheduled_records"] == 0);
    fails(&broker, "group cancel g jobs 0 1", 1);
}

#[test]
fn other_commands_show_the_topic_of_consumer_groups_and_cannot_harm_it() {
    let broker = with_jobs("a\n");
    ok(&broker, "consume jobs -g g");
    assert_shows(&ok(&broker, "topic list"), "__groups 16 1 none");
    assert_shows(&ok(&broker, "topic describe __groups"), " 15 node1 node1 ");
    ok(&broker, "cluster health --wait");
    ok(&broker, "cluster plan");
    ok(&broker, "top --once");
    for line in [
        "consume __groups",
        "produce __groups",
        "topic trim __groups --before latest",
        "topic delete __groups",
    ] {
        broker.kelda_with(&words(line), b"a\n").expect_error(1);
    }
    assert_eq!(ok(&broker, "consume -g g"), "");
}
