//! `kelda audit`.

use std::{
    io::{BufRead as _, BufReader},
    process::Stdio,
};

use super::Site;
use crate::support::{Broker, KELDA, eventually, json};

fn outcomes(site: &Site, flags: &str) -> Vec<String> {
    let printed = site.ok(&format!("audit -o json {flags}"));
    let events = printed
        .lines()
        .filter(|it| it.contains("TopicService"))
        .map(json);
    events
        .map(|it| format!("{} {}", it["outcome"], it["count"]).replace('"', ""))
        .collect()
}

#[test]
fn calls_and_refusals_come_in_the_order_of_time_and_can_be_selected() {
    let (site, _broker) = Site::secure("");
    assert_eq!(site.ok("audit"), "");
    site.write("app", &site.ok("auth token create app --produce a"));
    for (topic, count) in [("a", 2), ("b", 4)] {
        site.fails("topic delete a --yes --token-file app", 1, "--manage a");
        site.ok(&format!("topic create {topic}"));
        eventually("the events", || outcomes(&site, "").len() == count);
    }
    assert_eq!(outcomes(&site, ""), ["refused 1", "succeeded 1"].repeat(2));
    assert_eq!(outcomes(&site, "--administrative"), ["succeeded 1"; 2]);
    assert_eq!(outcomes(&site, "--principal app"), ["refused 1"; 2]);
    assert_eq!(outcomes(&site, "--refused --summary"), ["refused 2"]);
    assert_eq!(site.ok("audit --since 2200-01-01"), "");
    site.fails("audit --since 7", 2, "7d");
    site.fails("audit --token-file app", 1, "--cluster audit");
    site.fails("topic create __audit", 1, "only the broker");
}

#[test]
fn following_prints_old_and_new_events_once() {
    let (site, _broker) = Site::secure("");
    site.ok("topic create first");
    let mut command = site.program("timeout");
    let mut child = command
        .args(["60", KELDA, "audit", "--follow"])
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let mut lines = BufReader::new(child.stdout.take().unwrap()).lines();
    assert!(lines.next().unwrap().unwrap().contains("first"));
    site.ok("topic create second");
    assert!(lines.next().unwrap().unwrap().contains("second"));
    drop(lines);
    assert!(child.wait().unwrap().success());
}

#[test]
fn events_beyond_a_share_are_read_followed_and_selected_like_the_others() {
    let (site, _broker) = Site::secure("");
    site.write("app", &site.ok("auth token create app --manage a"));
    eventually("the topic", || site.ok("audit").contains("CreateToken"));
    // So small that the second of two equal events overflows.
    site.ok("topic alter __audit --retention-bytes 4KiB");
    let mut command = site.program("timeout");
    let mut child = command
        .args(["60", KELDA, "audit", "--follow", "--principal", "app"])
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let mut lines = BufReader::new(child.stdout.take().unwrap()).lines();
    for _ in 0..2 {
        for (topic, outcome) in [("a", "failed"), ("b", "refused")] {
            let line = format!("topic create {topic} --replication-factor 3 --token-file app");
            site.run(&line).expect_error(1);
            let line = lines.next().unwrap().unwrap();
            assert!(line.contains(outcome), "{line}");
        }
    }
    drop(lines);
    assert!(child.wait().unwrap().success());
    assert_eq!(site.ok("consume __audit --partition 2").lines().count(), 2);
    let of_app = |flags| outcomes(&site, &format!("--principal app {flags}"));
    assert_eq!(of_app(""), ["failed 1", "refused 1"].repeat(2));
    assert_eq!(of_app("--administrative"), ["failed 1"; 2]);
    assert_eq!(of_app("--refused --summary"), ["refused 2"]);
}

#[test]
fn changes_beyond_a_share_are_read_and_followed() {
    let (site, _broker) = Site::secure("");
    site.write("app", &site.ok("auth token create app --manage a"));
    eventually("the topic", || site.ok("audit").contains("CreateToken"));
    site.ok("topic alter __audit --retention-bytes 4KiB");
    let mut command = site.program("timeout");
    let mut child = command
        .args(["60", KELDA, "audit", "--follow", "--principal", "app"])
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let mut lines = BufReader::new(child.stdout.take().unwrap()).lines();
    site.ok("topic create a");
    for _ in 0..2 {
        site.ok("topic alter a --retention-bytes 1MiB --token-file app");
        assert!(lines.next().unwrap().unwrap().contains("UpdateTopic"));
    }
    drop(lines);
    assert!(child.wait().unwrap().success());
    assert!(
        site.ok("consume __audit --partition 3")
            .contains("token:app")
    );
    assert_eq!(outcomes(&site, "--principal app"), ["succeeded 1"; 2]);
}

#[test]
fn a_broker_without_authentication_has_no_audit_log_and_leaves_the_name_to_users() {
    let broker = Broker::ephemeral();
    assert!(
        broker
            .kelda(&["audit"])
            .expect_error(1)
            .contains("--secrets")
    );
    broker.ok(&["topic", "create", "__audit"]);
    assert_eq!(
        broker.kelda_with(&["produce", "__audit"], b"mine\n").code,
        0
    );
    assert_eq!(broker.ok(&["consume", "__audit"]), "mine\n");
}
