//! `kelda group reset-partition`.

use std::fs;

use rustix::process::{Signal, kill_process};

use super::{assert_shows, fails, ok};
use crate::support::Broker;

const GROUP: &str = "unlucky-readers";

#[test]
fn the_command_that_the_error_names_lets_a_damaged_consumer_group_start_over() {
    let directory = tempfile::tempdir().expect("a directory");
    let broker = Broker::on(directory.path());
    ok(&broker, "topic create jobs --partitions 1");
    broker.produce(&["jobs"], "a\nb\n");
    let consume = format!("consume jobs -g {GROUP} -n 1");
    ok(&broker, &consume);
    ok(&broker, "consume jobs -g spared -n 1");
    kill_process(broker.pid(), Signal::TERM).expect("it runs");
    assert_eq!(broker.wait(), Some(0));
    for file in fs::read_dir(directory.path()).expect("listed").flatten() {
        if file.file_name().to_string_lossy().starts_with("volume-") {
            let mut bytes = fs::read(file.path()).expect("read");
            for at in 0..bytes.len() {
                bytes[at] ^= u8::from(bytes[at..].starts_with(GROUP.as_bytes()));
            }
            fs::write(file.path(), bytes).expect("written");
        }
    }

    let broker = Broker::on(directory.path());
    let listed = broker.kelda(&["group", "list"]);
    assert_eq!(listed.code, 0);
    assert_shows(&listed.stderr, "of __groups is damaged");
    ok(&broker, "topic trim jobs --before 1 --dry-run");
    let error = fails(&broker, &consume, 1);
    let named = error.split('`').find(|it| it.starts_with("kelda group"));
    let reset = named.expect("a command").trim_start_matches("kelda ");
    assert_shows(&ok(&broker, reset), "reset partition");
    assert_shows(&fails(&broker, reset, 1), "is not reset");
    assert_eq!(ok(&broker, &consume), "a\n");
    assert_eq!(ok(&broker, "consume jobs -g spared -n 1"), "b\n");
}
