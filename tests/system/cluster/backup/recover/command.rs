//! The old directories stay as they are until the command has succeeded.

use kelda_server::storage::read_marker;
use support::{calls, cluster::Cluster, disk::SmallDisk};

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
    let line = format!("kelda {recover} --to new --node-id other");
    let in_terminal = if cfg!(target_os = "linux") {
        format!("script -qc '{line}' /dev/null")
    } else {
        // The script of BSD passes the exit code on.
        format!("script -q /dev/null {line} || true")
    };
    let answer = |word| operator.script(&format!("echo {word} | {in_terminal}"));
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
#[cfg_attr(not(target_os = "linux"), ignore = "needs LD_PRELOAD")]
async fn after_a_kill_the_originals_are_unchanged_and_the_same_command_succeeds() {
    let mut operator = Operator::with_orders().await;
    operator.add_everything();
    let expected = operator.state();
    operator.kill_all();
    let before = checksums(&operator);
    let line = format!("{} --to new --yes", operator.recover(&[0]));
    let library = calls::library(&operator.path("")).display().to_string();
    let mut unfinished = 0;
    for syncs in [1, 3, 8, 16, 24, 32, 48, 1000] {
        operator.environment = vec![
            ("LD_PRELOAD", library.clone()),
            ("KILLED_AFTER", syncs.to_string()),
        ];
        let ended = operator.start(&line).wait();
        operator.environment.clear();
        let marker = read_marker(&operator.path("new")).expect("read");
        if marker.as_ref().is_some_and(|it| it.retired.is_none()) {
            break;
        }
        assert_eq!(ended.code, None, "{ended:?}");
        assert_eq!(checksums(&operator), before);
        if marker.is_some() {
            unfinished += 1;
            operator.says(
                "serve --data-dir new --node-id node1 --port 0 --cluster-port 0",
                1,
                "did not finish",
            );
        }
        operator.script("touch new/notes");
        operator.says(&line, 1, "not empty");
        operator.script("rm new/notes");
    }
    assert!(unfinished > 1, "kills come in the middle");
    operator.start_recovered(0).await;
    operator.gets_state(&expected).await;
}
