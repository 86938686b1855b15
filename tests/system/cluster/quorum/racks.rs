//! The catalog's voters, and what `cluster health` knows with and without them.

use serde_json::Value;
use support::{
    cluster::{Cluster, operator},
    pages,
    wait::eventually,
};

use super::{json, ok, voters_are_in};
use crate::cluster::ask;

#[tokio::test]
async fn the_rack_of_the_first_nodes_can_be_lost() {
    let mut cluster = Cluster::start_with(&["a", "a", "b"].map(|it| ["--rack", it])).await;
    voters_are_in(&cluster, &["a", "a", "b"]).await;
    cluster.join_with("node4", &["--rack", "c"]);
    cluster.ready().await;
    voters_are_in(&cluster, &["a", "b", "c"]).await;
    cluster.create_topic(ask::TOPIC, 1, 3).await;
    cluster.create_topic("spare", 1, 3).await;
    operator::at_rest(&cluster, 2).await;
    eventually("the table shows the roles", async || {
        let table = ok(&cluster, 2, "cluster nodes").await;
        (["leader", "voter", "learner"].map(|it| table.matches(it).count()) == [1, 2, 1])
            .then_some(())
    })
    .await;

    cluster[0].kill();
    cluster[1].kill();
    ok(&cluster, 2, "topic delete spare").await;
    for at in [2, 3] {
        eventually("a survivor is ready and takes records", async || {
            ask::produce(cluster[at].address(), "after").await.ok()?;
            (pages::get(cluster[at].address(), "/health/ready")
                .await
                .status
                == 200)
                .then_some(())
        })
        .await;
    }
}

#[tokio::test]
async fn health_is_right_after_a_create_and_tells_no_leader_from_not_known() {
    let mut cluster = Cluster::start(4).await;
    voters_are_in(&cluster, &[""; 3]).await;
    for at in 0..4 {
        ok(
            &cluster,
            at,
            &format!("topic create t{at} --partitions 4 --replication-factor 1"),
        )
        .await;
        ok(&cluster, at, "cluster health").await;
    }
    operator::at_rest(&cluster, 0).await;
    let (ids, nodes) = (
        cluster.ids().await,
        operator::nodes(&cluster, 0).await.expect("listed"),
    );
    let votes = |at: &usize| nodes.iter().any(|it| it.id == ids[*at] && it.catalog_voter);
    let voters: Vec<usize> = (0..4).filter(votes).collect();
    // Without the catalog's leader, a node knows the leaders of its own four partitions only.
    for (killed, leaderless, unknown) in [(1, 4, 0), (2, 8, 4)] {
        cluster[voters[killed]].kill();
        let health = eventually("the counts are right", async || {
            let health = json(&cluster, voters[0], "cluster health").await;
            (health["leaderless_partition_count"] == leaderless
                && health["unknown_partition_count"] == unknown)
                .then_some(health)
        })
        .await;
        assert_eq!(health["healthy"], false);
        assert_eq!(health["catalog_leader"] == Value::Null, killed == 2);
    }
}

#[tokio::test]
async fn health_fails_for_a_dead_voter_without_replicas_before_it_counts_as_silent() {
    let mut cluster = Cluster::start(3).await;
    voters_are_in(&cluster, &[""; 3]).await;
    ok(&cluster, 0, "cluster health --wait").await;
    let nodes = operator::nodes(&cluster, 0).await.expect("listed");
    let leads = |at: usize| {
        nodes
            .iter()
            .any(|it| it.leads_catalog && it.name == cluster[at].options.name)
    };
    let dead = if leads(1) { 2 } else { 1 };
    cluster[dead].kill();
    let names = serde_json::json!([cluster[dead].options.name]);
    let health = eventually("the node is named", async || {
        let health = json(&cluster, 0, "cluster health").await;
        // A new leader of the catalog has never heard of it, and calls it silent at once.
        let is_new_leader = !nodes
            .iter()
            .any(|it| it.leads_catalog && health["catalog_leader"] == it.name);
        (health["unready_nodes"] == names || (is_new_leader && health["silent_nodes"] == names))
            .then_some(health)
    })
    .await;
    assert_eq!(health["healthy"], false);
    cluster[dead].start();
    ok(&cluster, 0, "cluster health --wait").await;
}
