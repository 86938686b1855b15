//! Which backup and topics a command takes, and what it refuses.

use serde_json::json;
use support::cluster::Cluster;

use super::operator::{Operator, assert_same, items, text};

#[tokio::test]
async fn a_restore_finds_the_backup_that_has_the_topic_of_that_time() {
    let operator = Operator::with_orders().await;
    let old = operator.records("orders");
    let time = operator.json("backup create elsewhere")["start_time"].clone();
    operator.produce("orders", "second", 5);
    let all = operator.records("orders");
    operator.ok("backup create b");
    operator.ok("topic delete orders");
    operator.ok("backup create b");
    assert_same(&operator.restored("b"), &all);

    operator.ok("topic create orders");
    operator.produce("orders", "again", 700);
    operator.ok("backup create b");
    assert_eq!(
        items(&operator.json("backup list b --topic orders")).len(),
        2
    );
    assert_same(&operator.restored("b"), &operator.records("orders"));
    assert_same(
        &operator.restored(&format!("b --until {}", text(&time))),
        &old,
    );
}

#[tokio::test]
async fn a_backup_of_one_topic_has_its_consumer_groups_and_does_not_stand_for_the_cluster() {
    let mut operator = Operator::of(Cluster::single().await);
    operator.add_everything();
    let state = operator.state();
    operator.ok("backup create b");
    let jobs = operator.json("backup create b --topic jobs");
    assert_eq!(jobs["topics"], json!(["jobs", "workers.dlq"]));
    assert_eq!(jobs["groups"], json!(["audit", "workers"]));
    assert_eq!(
        operator.json("backup create b --topic events")["groups"],
        json!([])
    );
    assert_eq!(
        operator.json("backup prune b --keep 1")["deleted"],
        json!([])
    );

    operator.cluster = Cluster::single().await;
    operator.ok("backup restore b");
    operator.gets_state(&state).await;
    // A repeat changes nothing.
    operator.ok("quota delete topic/jobs records-in");
    assert_eq!(operator.json("backup restore b")["topics"], json!([]));
    assert_eq!(operator.json("quota list"), json!([]));
    operator.ok("backup restore b --topic jobs --as copy");
    assert_eq!(operator.json("quota list")[0]["subject"], "topic/copy");
}

#[tokio::test]
async fn a_restore_brings_back_no_topic_that_its_cluster_had_deleted_before_the_last_backup() {
    let mut operator = Operator::of(Cluster::single().await);
    operator.script("kelda topic create orders; kelda backup create b; kelda topic delete orders");
    let last = operator.json("backup create b");
    operator.cluster = Cluster::single().await;
    operator.ok("backup create b");
    let restored = operator.says("backup restore b -o json", 0, "has no topics");
    assert_eq!(restored.json()["backup"], last["id"]);
    restored.said("the last backup with topics is");
}

#[tokio::test]
async fn a_restore_names_the_backup_of_a_lost_cluster_whose_topic_was_created_again() {
    let mut operator = Operator::of(Cluster::single().await);
    operator.ok("topic create orders");
    let advice = format!("--backup {}", text(&operator.json("backup create b")["id"]));
    operator.cluster = Cluster::single().await;
    operator.script("kelda topic create orders; kelda backup create b; kelda topic delete orders");
    operator.says("backup restore b", 0, &advice);
    operator.says("backup restore b --topic orders --as copy", 0, &advice);
}

#[tokio::test]
async fn mistakes_are_refused_and_change_nothing() {
    let operator = Operator::with_orders().await;
    operator.ok("backup create b");
    let before = (operator.state(), operator.files("."));
    for (line, code, words) in [
        ("create b --topic missing", 4, "topic missing"),
        ("create b --rate 50", 2, "such as 50MiB"),
        ("create b --segment-bytes 1GiB", 2, "64MiB"),
        ("create input/b", 1, "cannot create input/b"),
        ("list missing", 1, "cannot open missing"),
        ("verify .", 4, "has no backup"),
        ("prune . --keep 1", 4, "has no backup"),
        ("prune b --keep 0", 2, "--keep"),
        ("restore b", 1, "not empty"),
        ("restore b --topic orders", 1, "--as"),
        ("restore b --as copy", 2, "--topic"),
        (
            "restore b --topic missing",
            4,
            "no backup with topic missing",
        ),
        ("restore b --backup 7", 4, "no backup 7"),
        (
            "restore b --topic orders --as a/b",
            1,
            "cannot create topic",
        ),
    ] {
        operator.says(&format!("backup {line}"), code, words);
    }
    assert_same(&operator.state(), &before.0);
    assert_eq!(operator.files("."), before.1);
}
