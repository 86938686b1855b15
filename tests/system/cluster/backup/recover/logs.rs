//! Directories that disagree: which log wins, and what the report says of the others.

use std::time::Duration;

use serde_json::json;
use support::{
    cluster::{Cluster, operator::transfer},
    rot,
    wait::eventually,
};
use tokio::time::timeout;

use super::{Operator, three};
use crate::cluster::{
    ask::{self, TOPIC},
    backup::operator::{items, number, text},
};

async fn write(operator: &Operator, at: usize, value: &str) {
    let address = operator.cluster[at].address();
    eventually("a record is acknowledged", async || {
        ask::produce_once(address, value).await.ok()
    })
    .await;
}

async fn start_only(operator: &mut Operator, nodes: [usize; 2]) {
    operator.kill_all();
    for at in nodes {
        operator.cluster[at].start();
    }
    for at in nodes {
        operator.cluster[at].ready(3).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_longer_log_of_a_deposed_leader_loses_to_a_later_term() {
    let mut operator = three().await;
    operator.cluster.create_topic(TOPIC, 1, 3).await;
    let leader = operator.cluster.leader(TOPIC, 0, None).await;
    let others = [(leader + 1) % 3, (leader + 2) % 3];
    write(&operator, leader, "first").await;
    for at in others {
        operator.cluster[at].pause();
    }
    for _ in 0..6 {
        let producing = ask::produce(operator.cluster[leader].address(), "never acknowledged");
        assert!(!matches!(
            timeout(Duration::from_millis(50), producing).await,
            Ok(Ok(_))
        ));
    }
    start_only(&mut operator, others).await;
    write(&operator, others[0], "second").await;
    operator.kill_all();

    let alone =
        &operator.json(&format!("{} --dry-run", operator.recover(&[leader])))["partitions"][0];
    println!("{alone}");
    assert!(number(&alone["records"]) - number(&alone["unconfirmed_records"]) <= 1);
    operator.recover_and_start(&[leader, others[0]], 0).await;
    assert_eq!(operator.ok("consume orders"), "first\nsecond\n");
}

#[tokio::test]
async fn the_only_replica_has_no_unconfirmed_records_after_a_kill() {
    let mut operator = Operator::of(Cluster::single().await);
    operator.cluster.create_topic(TOPIC, 1, 1).await;
    for value in 0..10 {
        write(&operator, 0, &value.to_string()).await;
    }
    operator.kill_all();

    let report = operator.json(&format!("{} --dry-run", operator.recover(&[0])));
    let found = ["records", "unconfirmed_records"].map(|it| &report["partitions"][0][it]);
    assert_eq!(json!(found), json!([10, 0]));
}

#[tokio::test]
async fn a_copy_of_the_only_replica_that_has_run_does_not_outvote_the_last_ack() {
    let mut operator = Operator::of(Cluster::single().await);
    operator.cluster.create_topic(TOPIC, 1, 1).await;
    write(&operator, 0, "0").await;
    operator.cluster[0].pause();
    let copy = operator.cluster[0].copy();
    operator.cluster[0].resume();
    write(&operator, 0, "1").await;
    operator.kill_all();
    let original = operator.cluster[0].copy();
    operator.cluster[0].put_back(&copy);
    operator.cluster[0].start();
    operator.cluster.ready().await;
    operator.ok("consume orders");
    operator.cluster[0].terminate().await;

    let (recover, original) = (operator.recover(&[0]), original.path().display());
    let report = operator.json(&format!("{recover} {original} --dry-run"));
    assert_eq!(report["partitions"][0]["records"], 2);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn old_copies_that_have_elected_a_leader_do_not_outvote_newer_records() {
    let mut operator = three().await;
    operator.cluster.create_topic(TOPIC, 1, 3).await;
    write(&operator, 0, "0").await;
    let ids = operator.cluster.ids().await;
    operator.kill_all();
    let copy = operator.cluster[1].copy();
    start_only(&mut operator, [1, 2]).await;
    for value in 1..10 {
        write(&operator, 2, &value.to_string()).await;
    }
    operator.kill_all();
    operator.cluster[1].put_back(&copy);
    let arguments = &mut operator.cluster[1].options.arguments;
    arguments.push("--allow-copied-storage".to_owned());
    start_only(&mut operator, [0, 1]).await;
    for at in [0, 1, 0, 1] {
        eventually("the term rises", async || {
            transfer(&operator.cluster, at, TOPIC, ids[at]).await.ok()
        })
        .await;
    }
    write(&operator, 0, "of the copies").await;
    operator.kill_all();

    let report = operator.recover_and_start(&[0, 1, 2], 6).await;
    assert_eq!(report["partitions"][0]["risk"], "diverged");
    assert_eq!(operator.ok("consume orders --format %v"), "0123456789");
}

#[tokio::test]
async fn another_directory_fills_the_holes_of_the_best_log_and_a_deleted_topic_stays_deleted() {
    let mut operator = Operator::of(Cluster::single().await);
    operator.script("kelda topic create orders; kelda topic create gone; for v in alpha bravo; do echo $v. | kelda produce orders; done");
    operator.cluster[0].terminate().await;
    let older = operator.cluster[0].copy();
    operator.cluster[0].start();
    operator.cluster.ready().await;
    operator.script(
        "kelda topic delete gone; for v in charlie delta; do echo $v. | kelda produce orders; done",
    );
    operator.cluster[0].terminate().await;
    for value in ["bravo", "charlie"] {
        rot::flip_payload(operator.cluster[0].directory(), value);
    }

    let line = format!(
        "{} {} --to new --yes -o json",
        operator.recover(&[0]),
        older.path().display()
    );
    let report = operator.says(&line, 6, "lacks the data").json();
    assert_eq!(report["omitted_topics"], json!(["gone"]));
    let lost = json!([{ "start_offset": 2, "end_offset": 3, "cause": "lost" }]);
    assert_eq!(report["partitions"][0]["ranges"], lost);
    operator.start_recovered(0).await;
    operator.says("consume orders", 1, "offsets 2 to 2");
    assert_eq!(
        operator.ok("consume orders --skip-damaged --format %o%v"),
        "0alpha.1bravo.3delta."
    );
    operator.says("consume gone", 4, "gone");
}

#[tokio::test]
async fn logs_that_are_newer_than_the_catalog_become_topics_of_their_own() {
    let mut operator = Operator::of(Cluster::start_with(&[["--storage-writers=2"]]).await);
    let data = operator.cluster[0].directory().display().to_string();
    operator.cluster[0].kill();
    operator.script(&format!("cp -a {data} first; rm -r first/writer-1"));
    operator.cluster[0].start();
    operator.cluster.ready().await;
    operator.script("kelda topic create orders --partitions 8; for p in $(seq 0 7); do echo kept | kelda produce orders -p $p; done");
    operator.cluster[0].kill();
    operator.script(&format!("mkdir second; cp -a {data}/writer-1 second"));

    let report = operator
        .says(
            "cluster recover first,second --to new --yes -o json",
            6,
            "lacks the data",
        )
        .json();
    operator.start_recovered(0).await;
    assert!(!items(&report["unnamed_topics"]).is_empty());
    operator.ok("topic create later --partitions 8");
    assert_eq!(operator.ok("consume later"), "");
    for name in items(&report["unnamed_topics"]) {
        assert_eq!(operator.ok(&format!("consume {}", text(name))), "kept\n");
    }
}

#[tokio::test]
async fn a_lost_disk_is_no_replica_and_a_log_without_metadata_wins_only_if_it_is_newer() {
    let mut operator = Operator::of(Cluster::start_with(&[["--storage-writers=2"]]).await);
    let data = operator.cluster[0].directory().display().to_string();
    // The second writer has this partition.
    operator.script("kelda topic create orders; echo old | kelda produce orders");
    operator.cluster[0].terminate().await;
    operator.script(&format!("cp -a {data} older"));
    operator.cluster[0].start();
    operator.cluster.ready().await;
    operator.script("echo new | kelda produce orders");
    operator.cluster[0].terminate().await;
    operator.script(&format!(
        "for copy in whole halved bare; do cp -a {data} $copy; done
        rm -r halved/writer-1 bare/writer-1/kelda.*redb"
    ));

    for (directories, expected) in [
        ("halved", json!([null, "no_replica", 0])),
        ("halved whole", json!(["whole", "majority", 2])),
        ("bare whole", json!(["whole", "majority", 2])),
        ("bare older", json!(["bare", "damaged", 2])),
    ] {
        let report = operator.json(&format!("cluster recover {directories} --dry-run"));
        let found = ["directory", "risk", "records"].map(|it| &report["partitions"][0][it]);
        assert_eq!(json!(found), expected, "{directories}");
        assert!(!items(&report["directories"][0]["damaged_files"]).is_empty());
    }
    operator.says("cluster recover older bare --to new --yes", 6, "is ready");
    operator.start_recovered(0).await;
    assert_eq!(operator.ok("consume orders"), "old\nnew\n");
}
