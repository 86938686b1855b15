//! A node that is silent misses the deletion of a topic, which the delete, a create and a restore of that name all say.

use serde_json::{Value, json};
use support::{cluster::Cluster, wait::eventually};

use super::operator::{Operator, items};

/// Gossip takes a silent node for alive much longer.
async fn only_unready(operator: &Operator, silent: &Value) {
    eventually("only that node is not ready", async || {
        // Nodes that have just been started may not listen yet.
        let listed = operator.start("cluster nodes -o json").wait();
        let nodes = (listed.code == Some(0)).then(|| listed.json())?;
        let unready = items(&nodes).iter().filter(|it| it["ready"] == false);
        unready.map(|it| &it["name"]).eq([silent]).then_some(())
    })
    .await;
}

#[tokio::test]
async fn a_delete_and_a_new_topic_of_that_name_warn_of_a_silent_replica() {
    let mut operator = Operator::of(Cluster::start(3).await);
    operator.ok("topic create orders");
    operator.ok("backup create b");
    operator.cluster[2].kill();
    let silent = json!(operator.cluster[2].options.name);
    only_unready(&operator, &silent).await;

    let deleted = operator.says("topic delete orders -o json", 0, "on silent nodes");
    assert_eq!(deleted.json()["silent_nodes"], json!([silent]));
    let create = |operator: &Operator, name: &str| {
        let line = format!("topic create {name} --replication-factor 1 -o json");
        operator.start(&line).wait().exited(0)
    };
    assert_eq!(create(&operator, "other").stderr, "");
    assert_eq!(
        operator.json("topic delete other")["silent_nodes"],
        json!([])
    );
    let created = create(&operator, "orders").said("may still have a deleted topic orders");
    assert_eq!(created.json()["stale_nodes"], json!([silent]));
    operator.ok("topic delete orders");
    operator.says("backup restore b", 0, "may still have a deleted topic");

    operator.ok("topic delete orders");
    // These nodes have never heard the silent one.
    for at in 0..2 {
        operator.cluster[at].kill();
        operator.cluster[at].start();
    }
    only_unready(&operator, &silent).await;
    // The call may have to wait for the nodes, and says so.
    let other = create(&operator, "other").stderr;
    assert!(other.lines().all(|it| it.contains("a call to ")), "{other}");
    create(&operator, "orders").said("may still have a deleted topic orders");

    operator.cluster[2].start();
    operator.cluster.ready().await;
    operator.ok("topic delete orders");
    let created = operator.start("topic create orders").wait().exited(0);
    assert_eq!(created.stderr, "");
}
