//! `consume --exec … --output TOPIC`.

use super::{fails, letters, notes, ok, with_jobs, words};
use crate::support::{Broker, eventually, json};

const QUEUE: &str = "consume jobs --group g --mode queue --attempts-max 1 --output results";

fn with_results(jobs: &str) -> Broker {
    let broker = with_jobs(jobs);
    ok(&broker, "topic create results --partitions 1");
    broker
}

fn results(broker: &Broker) -> String {
    ok(broker, "consume results --format %k=%v,")
}

#[test]
fn the_lines_of_a_command_become_records_unless_it_fails() {
    let broker = with_results("a:1\nb:silent\nc:bad\nd:endless\ne:5\n");
    let command = r#"read v; case $v in silent) ;; endless) yes;; *) printf "$v\n\n$v$v"; [ $v != bad ];; esac"#;
    let notes = notes(&broker, &format!("{QUEUE} --exec {command}"));
    assert!(notes.contains("more than 8 MiB"), "{notes}");
    assert_eq!(results(&broker), "a=1,a=11,e=5,e=55,");
    letters(&broker, 2);
}

#[test]
fn a_refused_output_fails_only_its_input() {
    let broker = with_jobs("a:1\nkeyless\nc:3\n");
    ok(&broker, "topic create results --partitions 1 --compact");
    let batched = fails(&broker, &format!("{QUEUE} --batch 2 --exec cat"), 2);
    assert!(batched.contains("needs keys"), "{batched}");
    let notes = notes(&broker, &format!("{QUEUE} --exec cat"));
    assert!(notes.contains("the outputs of offset 1 "), "{notes}");
    assert_eq!(results(&broker), "a=1,c=3,");
    letters(&broker, 1);
}

#[test]
fn a_filter_may_print_more_than_a_pipe_holds_before_it_has_read_all() {
    let line = "x".repeat(400_000);
    let broker = with_results(&format!("k:{line}\n").repeat(4));
    assert_eq!(ok(&broker, &format!("{QUEUE} --batch 4 --exec cat")), "");
    assert!(results(&broker) == format!("={line},").repeat(4));
}

#[test]
fn workers_that_are_killed_store_each_result_once_and_in_order() {
    let jobs = Vec::from_iter((0..60).map(|number| format!("{number}\n"))).concat();
    let broker = with_results(&jobs);
    let worker = "consume jobs --group g --instance-id w --output results";
    let stored = || ok(&broker, "consume results");
    for count in [10, 30] {
        // It cannot finish before it is killed.
        let command = format!("cat; [ $RECORD_OFFSET -lt {} ] || sleep 60", count + 15);
        let mut child = broker.spawn(&words(&format!("{worker} --exec {command}")));
        eventually("some results", || stored().lines().count() >= count);
        child.kill().unwrap();
        child.wait().unwrap();
    }
    ok(&broker, &format!("{worker} --exec cat"));
    assert_eq!(stored(), jobs);
}

#[test]
fn output_names_a_format_and_a_topic_and_mistakes_take_no_record() {
    let broker = with_jobs("1\n");
    for (options, cause) in [
        ("--output results", "needs --group and --exec"),
        ("-o a -o b --exec cat", "one topic"),
        ("-o a --ack auto --exec cat", "--ack auto"),
    ] {
        let error = fails(&broker, &format!("consume jobs -g g {options}"), 2);
        assert!(error.contains(cause), "{error}");
    }
    let missing = broker.kelda(&words(&format!("{QUEUE} --exec cat")));
    assert!(missing.code != 0 && missing.stderr.contains("results"));
    let circular = broker.kelda(&words("consume jobs -g c -o jobs --exec true"));
    assert!(circular.stderr.contains("both input and output"));

    ok(&broker, "topic create json --partitions 1");
    ok(
        &broker,
        "consume jobs -g g -o json -o topic:json --exec cat",
    );
    assert_eq!(json(&ok(&broker, "consume json"))["value"], "1");
}
