//! An error says what the user has got wrong, and its advice works.

use std::io::{BufRead as _, BufReader};

use crate::{secure::Site, support::Broker};

fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

/// A broker whose consumer group `billing` has read the one record of `orders`.
fn billing() -> Broker {
    let broker = Broker::ephemeral();
    for line in [
        "topic create orders",
        "produce orders x",
        "consume orders -g billing",
    ] {
        broker.ok(&words(line));
    }
    broker
}

#[track_caller]
fn assert_errors_end_with(broker: &Broker, cases: &[(&str, i32, &str)]) {
    for (line, code, end) in cases {
        let error = broker.kelda(&words(line)).expect_error(*code);
        assert!(error.ends_with(end), "{line}: {error}");
    }
}

#[test]
#[rustfmt::skip]
fn a_mistyped_name_gets_the_nearest_one() {
    let broker = billing();
    assert_errors_end_with(&broker, &[
        ("consume order", 4, "topic order does not exist: did you mean orders?"),
        ("produce Orders x", 4, "did you mean orders?"),
        ("topic describe odrers", 4, "did you mean orders?"),
        ("schema show order", 4, "did you mean orders?"),
        ("group alter billing --topic orders --topic order", 4, "(did you mean orders?): name every topic that it should read, or add --force"),
        ("group describe biling", 4, "consumer group biling does not exist: did you mean billing?"),
        ("dlq ls biling", 4, "did you mean billing?"),
        ("consume payments", 4, "check the name, or create it first"),
    ]);
    let mut member = broker.spawn(&words("consume order -g new --follow"));
    let warning = BufReader::new(member.stderr.take().unwrap()).lines().next();
    member.kill().unwrap();
    member.wait().unwrap();
    assert_eq!(
        warning.unwrap().unwrap(),
        "warning: topic order does not exist (did you mean orders?), so the member waits for it"
    );
}

#[test]
#[rustfmt::skip]
fn advice_fits_the_mistake() {
    let needs_queue = "dead letters, retries, leases, pauses and their settings need a queue: name a queue, or create one under another name";
    assert_errors_end_with(&billing(), &[
        ("dlq list billing", 1, needs_queue),
        ("group pause billing", 1, needs_queue),
        ("consume orders -g billing --mode queue", 1, "use that mode, or another name"),
        ("consume billing.dlq", 4, "a queue creates this topic with its first dead letter"),
        ("group record billing orders 1", 1, "offset 1 has no record yet: the next record will get it"),
        ("consume orders --from 7", 1, "partition 0: offset 7 is outside [0, 1]: use an offset in this range, or give --on-out-of-range"),
    ]);
}

#[test]
fn a_word_that_lacks_its_command_gets_that_one() {
    let site = Site::new();
    site.fails("ls", 2, "'topic ls'");
    site.fails("--timeout 1s pause g", 2, "'group pause'");
    site.fails("topi", 2, "'topic'");
    let error = site.fails("storage ls", 2, "unrecognized subcommand");
    assert!(!error.contains("topic"), "{error}");
}
