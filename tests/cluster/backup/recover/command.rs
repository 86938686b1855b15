//! The old directories stay as they are until the command has succeeded.

use std::time::Duration;

use kelda_server::storage::{read_marker, write_marker};
use support::{cluster::Cluster, disk::SmallDisk, wait::eventually};

use super::{Operator, assert_refuses_to_run};

fn checksums(operator: &Operator) -> String {
    operator.script(&format!(
        "cksum {}/*",
        operator.cluster[0].directory().display()
    ))
}

#[tokio::test]
async fn it_changes_nothing_without_a_yes_or_after_a_mistake() {
    let mut operator = Operator::with_orders().await;
    let recover = operator.recover(&[0]);
    operator.says(&format!("{recover} --to new --yes"), 1, "in use");
    operator.kill_all();
    let mut stranger = Cluster::single().await;
    stranger[0].kill();
    let (own, other) = (
        operator.cluster[0].directory().display(),
        stranger[0].directory().display(),
    );
    let before = checksums(&operator);
    for (rest, code, words) in [
        (String::new(), 2, "--to"),
        (" --to new".to_owned(), 2, "--yes"),
        (" --to new --yes --dry-run".to_owned(), 0, ""),
        (" --to new --yes --node-id a/b".to_owned(), 2, "--node-id"),
        (
            " --dry-run --server 127.0.0.1:1".to_owned(),
            2,
            "local files",
        ),
        (" missing --to new --yes".to_owned(), 1, "holds no data"),
        (format!(" {other} --to new --yes"), 1, "different clusters"),
        (format!(",{other} --to new --yes"), 1, "not with commas"),
        (format!(" --to {other} --yes"), 1, "not empty"),
        (
            format!(" --to {own}/new --yes"),
            1,
            "inside a data directory",
        ),
    ] {
        operator.says(&format!("{recover}{rest}"), code, words);
    }
    if let Some(disk) = SmallDisk::mount(64 << 20) {
        operator.says(
            &format!("{recover} --to {} --yes", disk.data_dir().display()),
            1,
            "MiB free",
        );
    }
    let answer = |word| {
        operator.script(&format!(
            "echo {word} | script -qc 'kelda {recover} --to new --node-id other' /dev/null"
        ))
    };
    let asked = answer("n");
    let (report, _) = asked.split_once("[y/N]").expect("it asks");
    assert!(report.contains("offsets from 600"), "{asked}");
    assert!(!operator.path("new").exists());
    assert_eq!(checksums(&operator), before);

    answer("y");
    operator.says(&format!("{recover} --to new --yes"), 1, "not empty");
    assert_refuses_to_run(&mut operator.cluster[0], "has replaced the cluster").await;
    // A fenced directory can be recovered again.
    operator.ok(&format!("{recover} --to again --yes"));
    "other".clone_into(&mut operator.cluster[0].options.name);
    operator.start_recovered(0).await;
    assert_eq!(operator.records("orders").len(), 600);
}

#[tokio::test]
async fn after_a_kill_the_originals_are_unchanged_and_the_same_command_succeeds() {
    let mut operator = Operator::with_orders().await;
    operator.produce("orders", "more", 10_000);
    operator.add_everything();
    let expected = operator.state();
    operator.kill_all();
    let (before, old) = (checksums(&operator), operator.cluster[0].directory());
    let old_marker = read_marker(old).expect("read").expect("written");
    let line = format!("{} --to new --yes", operator.recover(&[0]));
    let marker = || read_marker(&operator.path("new")).expect("read");
    for delay_ms in [0, 10, 40, 100] {
        let (earlier, running) = (marker(), operator.start(&line));
        eventually("it writes", async || {
            marker().filter(|it| Some(it) != earlier.as_ref())
        })
        .await;
        tokio::time::sleep(Duration::from_millis(delay_ms)).await;
        drop(running);
        if marker().is_some_and(|it| it.retired.is_none()) {
            println!("it had finished after {delay_ms} ms");
            operator.script("rm -r new");
            write_marker(old, &old_marker).expect("written");
            continue;
        }
        assert_eq!(checksums(&operator), before);
        operator.says(
            "serve --data-dir new --node-id node1 --port 0 --cluster-port 0",
            1,
            "did not finish",
        );
        operator.script("touch new/notes");
        operator.says(&line, 1, "not empty");
        operator.script("rm new/notes");
    }
    operator.recover_and_start(&[0], 0).await;
    operator.gets_state(&expected).await;
}
