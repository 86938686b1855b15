//! A lost majority and skewed snapshots, from the disaster to a cluster that survives the next one.

use std::time::Duration;

use support::{
    cluster::{Build, Node, channel},
    queue, releases,
    wait::{eventually, eventually_after},
};
use tempfile::TempDir;

use super::{Operator, assert_refuses_to_run, three};
use crate::cluster::backup::operator::{items, text};

/// In `orders`, `jobs` and the dead letters.
const ROUND_RECORDS: usize = 60 + 7 + 1;

async fn after_one_round() -> Operator {
    let operator = three().await;
    operator.ok("topic create orders --partitions 3 --retention 3d");
    operator.ok("topic create jobs");
    round(&operator, 1);
    operator
}

/// Writes to every Raft group that has data. So if one node is down, each of the others has everything afterwards.
fn round(operator: &Operator, number: usize) {
    operator.script(&format!(
        "for p in 0 1 2; do seq 20 | kelda produce orders -p $p -k round-{number} -H a=b --compression zstd; done
        kelda consume orders -g audit --max 25
        echo later | kelda produce jobs --delay 1d
        seq 6 | kelda produce jobs
        kelda consume jobs -g workers --mode queue --attempts-max 1 --exec 'grep -v 4'
        kelda quota set topic/jobs records-in {number}000"
    ));
}

/// A follower may show the last records a moment late.
async fn state_with(operator: &Operator, records: usize) -> Vec<String> {
    eventually("all records are read", async || {
        let state = operator.state();
        let found = state.iter().filter(|it| it.get(1..2) == Some("/")).count();
        (found == records).then_some(state)
    })
    .await
}

fn snapshot(node: &mut Node) -> TempDir {
    node.pause();
    let copy = node.copy();
    node.resume();
    copy
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_survivor_of_three_becomes_a_cluster_with_every_record_and_group() {
    let mut operator = after_one_round().await;
    operator.cluster[0].kill();
    round(&operator, 2);
    let expected = state_with(&operator, 2 * ROUND_RECORDS).await;
    let old_id = operator.json("topic describe orders")["id"].clone();
    operator.kill_all();

    let report = operator.recover_and_start(&[2], 0).await;
    for partition in items(&report["partitions"]) {
        assert_eq!(partition["risk"], "minority");
        assert_eq!(
            [&partition["replicas_found"], &partition["replicas"]],
            [1, 3]
        );
    }
    operator.gets_state(&expected).await;
    operator.says(
        &format!("consume orders --topic-id {old_id}"),
        1,
        "created again",
    );
    assert_eq!(
        operator.json("topic describe orders")["restore_state"],
        "held"
    );

    // The other two were only unreachable, and would be a majority.
    for at in [0, 1] {
        assert_refuses_to_run(&mut operator.cluster[at], "has replaced the cluster").await;
    }
    operator.cluster[2].kill();
    assert_refuses_to_run(&mut operator.cluster[0], "has replaced the cluster").await;
    operator.cluster[2].start();

    operator.grow_from(2).await;
    operator.cluster[2].kill();
    operator.gets_state(&expected).await;
    operator.ok("dlq retry workers");
    assert_eq!(operator.ok("consume jobs -g workers"), "4\n4\n");
    assert_eq!(
        operator.ok("consume orders -g audit").lines().count(),
        120 - 50
    );
    round(&operator, 3);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn snapshots_of_different_times_give_the_newest_of_everything_also_after_a_failed_start() {
    let mut operator = after_one_round().await;
    operator.script(
        "kelda topic create solo --partitions 3 --replication-factor 1
        for p in 0 1 2; do echo $p | kelda produce solo -p $p; done",
    );
    operator.cluster[0].kill();
    let first = operator.cluster[0].copy();
    round(&operator, 2);
    let second = snapshot(&mut operator.cluster[2]);
    round(&operator, 3);
    let third = snapshot(&mut operator.cluster[1]);
    operator.cluster[0].start();
    operator.cluster.ready().await;
    let expected = state_with(&operator, 3 * ROUND_RECORDS + 3).await;
    operator.kill_all();
    for (at, copy) in [(0, first), (2, second), (1, third)] {
        operator.cluster[at].put_back(&copy);
    }
    operator.cluster[1].start();
    assert_refuses_to_run(&mut operator.cluster[2], "run `kelda cluster recover`").await;
    operator.kill_all();

    let report = operator.recover_and_start(&[0, 1, 2], 0).await;
    assert!(
        items(&report["partitions"])
            .iter()
            .all(|it| it["risk"] == "majority"),
        "{report}"
    );
    assert!(text(&report["catalog"]["directory"]).ends_with("node2"));
    operator.gets_state(&expected).await;
    operator.grow_from(0).await;
    operator.gets_state(&expected).await;
    for (topic, replicas) in [("solo", 1), ("orders", 3), ("__groups", 3)] {
        assert_eq!(
            operator.json(&format!("topic describe {topic}"))["replication_factor"],
            replicas
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_partition_without_a_replica_starts_empty_and_no_group_skips_its_new_records() {
    let mut operator = three().await;
    operator.script(
        "kelda topic create orders --partitions 3 --replication-factor 1
        for p in 0 1 2; do seq 5 | kelda produce orders -p $p; done
        kelda consume orders -g audit",
    );
    // Its lease would last for an hour.
    queue::receive(&channel(operator.cluster[0].address()), "workers").await;
    operator.kill_all();
    let shown = operator.ok(&format!("{} --dry-run", operator.recover(&[0, 1])));
    for words in [
        "everything: no replica is left",
        "audit moves back from offset 5 to 0",
        "keeps 10 records",
    ] {
        assert!(shown.contains(words), "{shown}");
    }
    assert_eq!(operator.recover_and_start(&[0, 1], 6).await["lost"], true);
    operator.script("for p in 0 1 2; do echo new | kelda produce orders -p $p; done");
    assert_eq!(operator.ok("consume orders -g audit"), "new\n".repeat(3));
    assert_eq!(
        operator.ok("consume orders -g workers").lines().count(),
        10 + 3
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_survivor_and_a_replacement_say_why_they_wait_and_running_old_nodes_stop() {
    let mut operator = three().await;
    let survivor = operator.cluster[2].cluster_address().expect("of a cluster");
    operator.cluster[0].kill();
    operator.cluster[1].kill();
    let replacement = &mut operator.cluster[1];
    replacement.wipe();
    replacement.options.seeds = vec![
        survivor.to_string(),
        replacement.cluster_address().expect("one").to_string(),
    ];
    replacement
        .options
        .arguments
        .push("--bootstrap-expect=2".to_owned());
    replacement.start();
    for (at, words) in [(1, "has not admitted this node"), (2, "hears no majority")] {
        let says = async || operator.cluster[at].log().contains(words).then_some(());
        eventually_after(Duration::from_secs(20), words, says).await;
    }
    operator.cluster[1].kill();
    // The directory of the replacement belongs to no cluster, and does no harm.
    operator.says(
        &format!("{} --dry-run", operator.recover(&[1])),
        1,
        "none of these",
    );
    operator.recover_and_start(&[0, 1], 0).await;
    assert!(!operator.cluster[2].ended().await.success());
    assert!(
        operator.cluster[2]
            .log()
            .contains("has replaced the cluster")
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_directories_of_the_last_release_are_recovered_without_an_upgrade() {
    recover_the_directories_of(releases::THIRD).await;
    recover_the_directories_of(releases::LATEST).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn directories_of_an_earlier_storage_format_are_recovered_without_an_upgrade() {
    recover_the_directories_of("0388e2d").await;
}

async fn recover_the_directories_of(release: &str) {
    let archive = releases::archive(release, "three-nodes");
    let (cluster, mut answers) = releases::unpack(&archive, Build::This);
    let mut operator = Operator::of(cluster);
    operator.recover_and_start(&[0, 1, 2], 0).await;
    operator.grow_from(0).await;
    // Topics have new ids, and no sessions: a producer hears that, and does not go on in silence.
    answers.forget_topic_ids();
    answers
        .reads
        .retain(|(command, _)| !command.starts_with("topic"));
    answers
        .appends
        .retain(|((_, _, sequence), _)| *sequence > 0);
    assert!(!answers.appends.is_empty());
    for (_, outcome) in &mut answers.appends {
        "SEQUENCE_OUT_OF_ORDER".clone_into(outcome);
    }
    answers.assert_given_by(&mut operator.cluster).await;
}
