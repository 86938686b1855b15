//! Partitions that have no leader while a backup runs.

use serde_json::json;
use support::{cluster::Cluster, wait::eventually};

use super::operator::{Operator, assert_same, items};

const CREATE: &str = "backup create b --timeout 2s -o json";

#[tokio::test]
async fn a_partition_without_a_leader_stays_as_in_the_previous_backup_and_the_rest_is_saved() {
    let mut operator = Operator::of(Cluster::start(3).await);
    operator.ok("topic create orders --partitions 2 --replication-factor 1");
    operator.produce("orders -p 0", "first", 10);
    operator.ok("backup create b");
    operator.produce("orders -p 1", "second", 10);
    let saved = operator.records("orders");
    operator.produce("orders -p 0", "third", 10);
    let leader = operator.cluster.leader("orders", 0, None).await;
    operator.cluster[leader].terminate().await;

    let failed = operator.start(CREATE).wait();
    assert!(matches!(failed.code, Some(1 | 3)), "{failed:?}");
    assert_eq!(operator.files("b/manifests").len(), 1);
    let gaps = json!([{"topic": "orders", "partition": 0, "start_offset": 10, "end_offset": 10, "cause": "unavailable"}]);
    // On a busy machine, the short timeout may end other calls too.
    let ended = eventually("only one partition is skipped", async || {
        let ended = operator
            .start(&format!("{CREATE} --skip-unavailable"))
            .wait();
        println!("{ended:?}");
        (ended.code == Some(6) && ended.json()["gaps"] == gaps).then_some(ended)
    })
    .await;
    ended.said("lacks offsets 10 to the end in partition 0 ");

    operator.cluster = Cluster::single().await;
    operator.says("backup restore b", 6, "was unavailable");
    assert_same(&operator.records("orders"), &saved);
}

#[tokio::test]
async fn consumer_groups_without_a_coordinator_stay_as_in_the_previous_backup() {
    let mut operator = Operator::of(Cluster::start(3).await);
    operator.script(
        "kelda topic create orders
        seq 3 | kelda produce orders
        kelda consume orders -g audit --max 1
        kelda backup create b
        echo 4 | kelda produce orders
        kelda topic alter __groups --replication-factor 1",
    );
    eventually("each partition of __groups has one replica", async || {
        let topic = operator.json("topic describe __groups");
        let mut partitions = items(&topic["partitions"]).iter();
        partitions
            .all(|it| items(&it["replicas"]).len() == 1)
            .then_some(())
    })
    .await;
    let leader = operator.cluster.leader("__groups", 0, None).await;
    operator.cluster[leader].terminate().await;
    let ended = eventually("only the consumer groups are skipped", async || {
        let ended = operator
            .start(&format!("{CREATE} --skip-unavailable"))
            .wait();
        println!("{ended:?}");
        (ended.code == Some(6) && ended.json()["gaps"] == json!([])).then_some(ended)
    })
    .await;
    assert_eq!(ended.json()["groups_unavailable"], true);

    operator.cluster = Cluster::single().await;
    operator.says("backup restore b", 6, "consumer groups were unavailable");
    assert_eq!(
        operator.ok("consume orders -g audit --follow --max 3"),
        "2\n3\n4\n"
    );
}
