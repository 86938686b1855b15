//! `kelda dlq`, and the walk-through of the README.

use std::{path::Path, process::Command};

use serde_json::json;

use super::{asked, assert_shows, fails, letters, notes, ok, with_jobs};
use crate::support::{Broker, KELDA, PATIENCE, TIMEOUT};

#[test]
fn the_walk_through_of_the_readme_works_word_for_word() {
    let readme = std::fs::read_to_string("../README.md").unwrap();
    let (_, section) = readme.split_once("## Ten workers, one queue").unwrap();
    let block = section.split("```").nth(1).unwrap();
    let broker = Broker::ephemeral();
    let directory = Path::new(KELDA).parent().unwrap().display();
    let path = format!("{directory}:{}", std::env::var("PATH").unwrap());
    let ended = Command::new(TIMEOUT)
        .arg(PATIENCE.as_secs().to_string())
        .args(["sh", "-ec", block.strip_prefix("sh\n").unwrap()])
        .env("PATH", path)
        .env("KELDA_SERVER", &broker.address)
        .output()
        .unwrap();
    assert!(ended.status.success(), "{ended:?}");
    let stderr = String::from_utf8(ended.stderr).unwrap();
    assert!(!stderr.contains("error: "), "{stderr}");
    assert_shows(&stderr, "attempt 1 of 2 ");
    let dead = Vec::from_iter(stderr.lines().filter(|it| it.contains("dead letter")));
    assert_eq!(dead.len(), 1, "{stderr}");
    assert_shows(dead[0], "attempt 2 of 2 ");
    assert_shows(dead[0], "now a dead letter: kelda dlq list workers");
    let stdout = String::from_utf8(ended.stdout).unwrap();
    let mut numbers: Vec<u32> = stdout.lines().filter_map(|it| it.parse().ok()).collect();
    numbers.sort_unstable();
    assert_eq!(numbers, Vec::from_iter(1..=99));
    assert_shows(
        &stdout,
        "2 nacked exit status: 1 1 dead letter retried, 0 skipped poison",
    );
    assert_eq!(asked(&broker, "dlq list workers"), json!([]));
}

#[test]
fn dead_letters_are_filtered_shown_redriven_and_purged() {
    let broker = with_jobs("a:1\nb:2\na:3\nc:4\n");
    let consume =
        "consume jobs -g g --mode queue --attempts-max 2 --retry-delay 0 --window-records 1";
    let attempts = ok(
        &broker,
        &format!("{consume} --exec printf $RECORD_ATTEMPT; exit 7"),
    );
    assert_eq!(attempts, "12121212");
    let listed = |options: &str| {
        let letters = asked(&broker, format!("dlq list g {options}").trim());
        let letters = letters.as_array().unwrap().iter();
        Vec::from_iter(letters.map(|it| it["source_offset"].as_i64().unwrap()))
    };
    assert_eq!(listed("--key a --reason nacked --since 2001-01-01"), [0, 2]);
    assert_eq!(listed("--from 1 --max 2"), [1, 2]);
    assert!(listed("--reason lease_expired").is_empty());
    assert!(listed("--until 2001-01-01").is_empty());
    assert_eq!(asked(&broker, "dlq peek g 1")["record"]["value"], "2");
    assert_shows(
        &ok(&broker, "dlq peek g 1"),
        "exit status: 7 key: b value: 2",
    );
    fails(&broker, "dlq peek g 9", 1);

    ok(&broker, "topic create again");
    // At this rate it takes several steps.
    let redriven = asked(&broker, "dlq redrive g --key a --to again --rate 1");
    assert_eq!(redriven, json!({ "redriven_count": 2, "skipped_count": 2 }));
    assert_eq!(ok(&broker, "consume again"), "1\n3\n");
    assert_eq!(
        ok(&broker, "dlq purge g --before 2"),
        "purged 1 dead letter\n"
    );
    assert_eq!(listed(""), [3]);
    assert_eq!(asked(&broker, "dlq purge g"), json!({ "purged_count": 1 }));
}

#[test]
fn one_dead_letter_is_redriven_and_the_others_outlast_their_consumer_group() {
    let broker = with_jobs("a\nb\nc\n");
    let consume = "consume jobs -g g --mode queue --attempts-max 1 --batch 3 --exec false";
    assert_eq!(
        notes(&broker, consume).matches("now a dead letter").count(),
        3
    );
    assert_shows(&notes(&broker, "dlq redrive g 1"), "kelda dlq retry g");
    fails(&broker, "dlq redrive g 1", 1);
    fails(&broker, "dlq redrive g 9", 1);
    assert_eq!(ok(&broker, "consume -g g"), "b\n");
    let described = ok(&broker, "group describe g");
    assert_shows(&described, "100 (never) total acked: 1");
    for count in [1, 0] {
        assert_eq!(
            asked(&broker, "dlq purge g --offset 2"),
            json!({ "purged_count": count })
        );
    }
    assert_eq!(asked(&broker, "dlq list g")[0]["offset"], 0);
    assert_shows(&notes(&broker, "group delete g"), "g.dlq remains");
}

#[test]
fn a_retry_goes_to_its_own_queue_alone() {
    let broker = with_jobs("a:1\nb:2\na:3\nc:4\n");
    ok(&broker, "consume jobs -g other --mode queue");
    ok(
        &broker,
        "consume jobs -g g --mode queue --attempts-max 1 --window-records 1 --exec false",
    );
    letters(&broker, 4);
    assert_eq!(
        ok(&broker, "dlq retry g 1"),
        "1 dead letter retried, 0 skipped\n"
    );
    fails(&broker, "dlq retry g 1", 1);
    let printed = ok(
        &broker,
        "consume -g g --exec echo $(cat) $RECORD_OFFSET $RECORD_ATTEMPT $RECORD_LAST_CAUSE",
    );
    assert_eq!(printed, "2 1 1 redriven\n");
    // At this rate it takes several steps.
    assert_eq!(
        asked(&broker, "dlq retry g --key a --rate 1"),
        json!({ "retried_count": 2, "skipped_count": 1 })
    );
    assert_eq!(ok(&broker, "consume -g g"), "1\n3\n");
    assert_eq!(ok(&broker, "consume -g other"), "");
}

#[test]
fn a_retry_and_a_redrive_stop_before_an_offset() {
    let broker = with_jobs("a\nb\nc\nd\n");
    let consume = "consume jobs -g g --mode queue --attempts-max 1 --exec false";
    ok(&broker, consume);
    letters(&broker, 4);
    assert_eq!(asked(&broker, "dlq retry g --before 1")["retried_count"], 1);
    let redriven = asked(&broker, "dlq redrive g --before 3");
    assert_eq!(redriven["redriven_count"], 2);
    assert_eq!(asked(&broker, "dlq list g")[0]["offset"], 3);
    fails(&broker, "dlq retry g 3 --before 4", 2);
}
