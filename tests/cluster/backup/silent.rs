//! A node that is silent misses the deletion of a topic, which the delete, a create and a restore of that name all say.

use serde_json::json;
use support::{cluster::Cluster, wait::eventually};

use super::operator::{Operator, items};

#[tokio::test]
async fn a_delete_and_a_new_topic_of_that_name_warn_of_a_silent_replica() {
    let mut operator = Operator::of(Cluster::start(3).await);
    operator.ok("topic create orders");
    operator.ok("backup create b");
    operator.cluster[2].kill();
    let silent = json!(operator.cluster[2].options.name);
    // Gossip takes it for alive much longer.
    eventually("only that node is not ready", async || {
        let nodes = operator.json("cluster nodes");
        let unready = items(&nodes).iter().filter(|it| it["ready"] == false);
        unready.map(|it| &it["name"]).eq([&silent]).then_some(())
    })
    .await;

    let deleted = operator.says("topic delete orders -o json", 0, "on silent nodes");
    assert_eq!(deleted.json()["silent_nodes"], json!([silent]));
    let create = |name: &str| {
        let line = format!("topic create {name} --replication-factor 1 -o json");
        operator.start(&line).wait().exited(0)
    };
    assert_eq!(create("other").stderr, "");
    assert_eq!(
        operator.json("topic delete other")["silent_nodes"],
        json!([])
    );
    let created = create("orders").said("may still have a deleted topic orders");
    assert_eq!(created.json()["stale_nodes"], json!([silent]));
    operator.ok("topic delete orders");
    operator.says("backup restore b", 0, "may still have a deleted topic");

    operator.cluster[2].start();
    operator.cluster.ready().await;
    operator.ok("topic delete orders");
    let created = operator.start("topic create orders").wait().exited(0);
    assert_eq!(created.stderr, "");
}
