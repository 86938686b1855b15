//! A timer that goes on after a disaster prunes no last backup of a cluster, a topic or a partition.

use std::fs;

use serde_json::{Value, json};
use support::cluster::Cluster;

use super::operator::{Operator, assert_same, items, text};

/// Makes two backups, and returns the result of the second prune.
fn run_timer(operator: &Operator) -> Value {
    let [_, pruned] = [(); 2].map(|()| {
        operator.ok("backup create b");
        operator.json("backup prune b --keep 1")
    });
    pruned
}

fn restored_from(operator: &Operator, backup: &Value) -> Vec<String> {
    operator.restored(&format!("b --backup {}", text(&backup["id"])))
}

#[tokio::test]
async fn a_cluster_that_comes_up_empty_does_not_displace_the_backup_of_the_lost_one() {
    // These nodes have no key, so the id of their cluster is a secret.
    let mut operator = Operator::of(Cluster::start(2).await);
    operator.ok("topic create orders");
    operator.produce("orders", "first", 5);
    let (orders, secret) = (operator.records("orders"), operator.cluster[0].cluster_id());
    let last = operator.json("backup create b");
    let status = operator.json("cluster status");
    assert_eq!(status["cluster_id"], json!(null));
    assert_eq!(text(&last["cluster"]), text(&status["cluster_digest"]));
    let manifest = fs::read_to_string(&operator.files("b/manifests")[0]).unwrap();
    assert!(!manifest.contains(&secret));

    operator.cluster = Cluster::single().await;
    operator.says("backup create b", 0, "is of another cluster");
    assert_eq!(run_timer(&operator)["last_backups"][0]["id"], last["id"]);
    assert_eq!(operator.json("backup restore b")["backup"], last["id"]);
    assert_same(&operator.records("orders"), &orders);

    let prune = "backup prune b --keep 1 --drop-cluster";
    operator.says(&format!("{prune} 00000000"), 4, "of cluster 00000000");
    operator.says(&format!("{prune} a"), 2, "backup list");
    let pruned = operator.json(&format!("{prune} {}", &text(&last["cluster"])[..8]));
    assert_eq!(pruned["deleted"], json!([last["id"]]));
    assert!(operator.files("b/segments").is_empty());
}

#[tokio::test]
async fn backups_of_older_formats_are_a_cluster_of_their_own() {
    let operator = Operator::of(Cluster::single().await);
    let folder = support::root().join("tests/system/cluster/backup/format-3");
    operator.script(&format!("cp -r '{}' b", folder.display()));
    operator.says("backup create b", 0, "is of another cluster");
    assert_eq!(items(&run_timer(&operator)["kept"]).len(), 2);
    operator.ok("backup verify b");
    let pruned = operator.json("backup prune b --keep 1 --drop-cluster unknown");
    assert_eq!(items(&pruned["kept"]).len(), 1);
}

/// The first version that knew its cluster wrote the folder, and it never changes.
#[tokio::test]
async fn a_backup_of_format_4_is_verified_and_restored() {
    let operator = Operator::of(Cluster::single().await);
    let folder = support::root().join("tests/system/cluster/backup/format-4");
    operator.script(&format!("cp -r '{}' b", folder.display()));
    assert!(operator.json("backup list b")[0]["cluster"].is_string());
    operator.ok("backup verify b");
    operator.ok("backup restore b");
    assert_eq!(operator.ok("consume orders"), "a\nb\nc\n");
    let config = &operator.json("topic describe orders")["config"];
    assert_eq!(config["idempotency_window_ms"], 3_600_000);
}

#[tokio::test]
async fn a_deleted_topic_stays_although_its_name_is_used_again() {
    let operator = Operator::with_orders().await;
    let (orders, last) = (operator.records("orders"), operator.json("backup create b"));
    operator.script("kelda topic delete orders; kelda topic create orders");
    let pruned = run_timer(&operator);
    assert_eq!(pruned["last_backups"][0]["topics"], json!(["orders"]));
    assert_same(&restored_from(&operator, &last), &orders);

    let prune = "backup prune b --keep 1 --drop-topic";
    operator.says(&format!("{prune} order"), 4, "with topic order");
    let pruned = operator.json(&format!("{prune} orders"));
    assert_eq!(pruned["deleted"], json!([last["id"]]));
}

#[tokio::test]
async fn a_log_that_went_back_stays_although_it_has_grown_and_aged_since() {
    let mut operator = Operator::of(Cluster::single().await);
    operator.ok("topic create orders");
    operator.cluster[0].terminate().await;
    let snapshot = operator.cluster[0].copy();
    operator.cluster[0].start();
    operator.cluster.ready().await;
    operator.produce("orders", "first", 10);
    // Segments of other sizes are no new history.
    operator.ok("backup create b --segment-bytes 1KiB");
    let last = operator.json("backup create b --full");
    assert_eq!(last["gone_back_topics"], json!([]));
    let orders = operator.records("orders");

    operator.cluster[0].kill();
    operator.cluster[0].put_back(&snapshot);
    operator.cluster[0].start();
    operator.cluster.ready().await;
    operator.produce("orders", "second", 20);
    operator.says("backup create b", 0, "topic orders has lost records");
    operator.ok("topic trim orders --before latest");
    assert_eq!(items(&run_timer(&operator)["kept"]).len(), 2);
    assert_same(&restored_from(&operator, &last), &orders);
}
