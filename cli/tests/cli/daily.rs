//! The short forms of daily work: the last records, an age, and one value.

use std::io::{BufRead as _, BufReader};

use kelda_server::telemetry::clock::now_ms;

use crate::support::{Broker, KELDA, eventually, run};

fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

/// The values that `consume t` prints with these options, sorted.
fn values(broker: &Broker, options: &str) -> String {
    let printed = broker.ok(&words(&format!("consume t {options}")));
    let mut values = Vec::from_iter(printed.lines());
    values.sort_unstable();
    values.join(" ")
}

#[test]
fn last_counts_offsets_from_the_end_of_each_partition() {
    let broker = Broker::ephemeral();
    broker.ok(&words("topic create t -p 3"));
    broker.produce(&words("t -p 0"), "1\n2\n3\n4\n5\n");
    broker.produce(&words("t -p 1"), "6\n");
    assert_eq!(values(&broker, "--last 2"), "4 5 6");
    assert_eq!(values(&broker, "--last 2 -p 0"), "4 5");
    assert_eq!(values(&broker, "--last 0"), "");
    assert_eq!(values(&broker, "--last 3 --filter offset<4"), "3 4 6");
    broker.ok(&words("topic trim t -p 0 --before 4"));
    assert_eq!(values(&broker, "--last 3"), "5 6");
}

#[test]
fn last_with_follow_goes_on_in_new_partitions_too() {
    let broker = Broker::ephemeral();
    broker.ok(&words("topic create t"));
    broker.produce(&["t"], "old\nlast\n");
    let mut reader = broker.spawn(&words("consume t --last 1 --follow --max 2"));
    let mut lines = BufReader::new(reader.stdout.take().unwrap()).lines();
    assert_eq!(lines.next().unwrap().unwrap(), "last");
    broker.ok(&words("topic alter t -p 2"));
    broker.ok(&words("produce t new -p 1"));
    assert_eq!(lines.next().unwrap().unwrap(), "new");
    assert!(reader.wait().unwrap().success());
}

#[test]
fn from_takes_an_age() {
    let broker = Broker::ephemeral();
    broker.ok(&words("topic create t"));
    broker.ok(&words("produce t x"));
    let stored = now_ms();
    assert_eq!(values(&broker, "--from 10m"), "x");
    assert_eq!(values(&broker, "--from -1h --group g"), "x");
    eventually("the record's ageing", || now_ms() > stored + 1);
    assert_eq!(values(&broker, "--from 1ms"), "");
}

#[test]
fn a_value_on_the_command_line_is_exactly_one_record() {
    let broker = Broker::ephemeral();
    broker.ok(&words("topic create t"));
    for arguments in [
        &["t", " two\nlines\r"][..],
        &["t", ""],
        &["t", "-5", "--key", "k"],
        &["t", "a:b", "-K", ":"],
        &["t", "-i", "json", "{\"key\": \"c\",\n\"value\": \"d\"}"],
        &["t", "-"],
    ] {
        broker.produce(arguments, "input\n");
    }
    assert_eq!(
        broker.ok(&words("consume t --format %k=%v|")),
        "= two\nlines\r|=|k=-5|a=b|c=d|=input|"
    );
    let ended = broker.kelda(&["produce", "t", KELDA]);
    assert!(ended.stderr.contains("use --file"), "{ended:?}");
}

#[test]
fn version_needs_no_broker() {
    let [command, flag] = ["version", "--version"].map(|it| run("", &[it], b""));
    assert_eq!((command.code, command.stdout), (0, flag.stdout));
}
