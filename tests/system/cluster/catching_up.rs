//! `/health/ready` passes only once a node has caught up, while the node serves calls all along.

use std::net::SocketAddr;

use super::ask::{self, TOPIC};
use support::{
    cluster::{Cluster, operator},
    pages,
    wait::eventually,
};

/// A follower with this floor takes no records, so it stays behind for as long as a test needs.
const NO_ROOM: [&str; 2] = ["--free-floor-bytes", "1000000GiB"];
const WAITS: &str = "/health/ready fails until";

async fn passes(address: SocketAddr) {
    eventually("the readiness probe passes", async || {
        (pages::get(address, "/health/ready").await.status == 200).then_some(())
    })
    .await;
}

/// Waits until a node serves, and checks that it is not ready: at once, and after it has had the time to log that.
async fn stays_behind(cluster: &Cluster, at: usize, log_start: usize) {
    eventually("the node says that it catches up", async || {
        let has_logged = cluster[at].log()[log_start..].contains(WAITS);
        let address = cluster[at].address();
        let page = pages::get(address, "/health/ready").await;
        assert_eq!(page.status, 503, "{}", page.text());
        let serves = pages::get(address, "/health").await.status == 200;
        let counts = pages::metric(address, "kelda_catching_up_replicas").await == Some(1.0);
        (has_logged && serves && counts && page.text().contains("catching_up")).then_some(())
    })
    .await;
}

async fn produce(address: SocketAddr, value: &str) {
    eventually("a record is acknowledged", async || {
        ask::produce(address, value).await.ok()
    })
    .await;
}

async fn cluster_with_topic() -> Cluster {
    let cluster = Cluster::start(3).await;
    cluster.create_topic(TOPIC, 1, 3).await;
    operator::settled(&cluster, 0, 3).await;
    cluster
}

/// Five nodes, and two of them without which the catalog has a majority, but the topic has none. Neither is the seed.
async fn cluster_with_two_replicas_to_stop() -> (Cluster, [usize; 2]) {
    let cluster = Cluster::start(5).await;
    for at in 0..5 {
        eventually("all nodes vote in the catalog", async || {
            let nodes = operator::nodes(&cluster, at).await?;
            nodes.iter().all(|it| it.catalog_voter).then_some(())
        })
        .await;
    }
    cluster.create_topic(TOPIC, 1, 3).await;
    let (places, ids) = (operator::settled(&cluster, 0, 3).await, cluster.ids().await);
    let holders = Vec::from_iter((1..5).filter(|at| places[0].replica_ids.contains(&ids[*at])));
    produce(cluster[0].address(), "before").await;
    (cluster, [holders[0], holders[1]])
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restarted_node_serves_at_once_and_is_ready_once_it_has_caught_up_under_load() {
    let mut cluster = cluster_with_topic().await;
    let (other, restarted) = (cluster[0].address(), cluster[2].address());
    cluster[2].terminate().await;
    for _ in 0..20 {
        produce(other, &"missed".repeat(50_000)).await;
    }
    let log_start = cluster[2].log().len();
    cluster[2].options.arguments = NO_ROOM.map(str::to_owned).to_vec();
    cluster[2].start();
    cluster.ready().await;
    stays_behind(&cluster, 2, log_start).await;
    eventually("kelda health says why", async || {
        let mut health = cluster[2].options.command();
        health.args(["health", "--server", &restarted.to_string()]);
        let error = health.output().expect("it starts").stderr;
        let error = String::from_utf8_lossy(&error);
        error.contains("it is catching up").then_some(())
    })
    .await;
    eventually("it serves calls", async || ask::end(restarted).await.ok()).await;

    cluster[2].kill();
    cluster[2].options.arguments.clear();
    let load = tokio::spawn(async move {
        loop {
            produce(other, "more").await;
        }
    });
    cluster[2].start();
    cluster.ready().await;
    passes(restarted).await;
    load.abort();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_was_cut_off_has_to_catch_up_again() {
    let mut cluster = cluster_with_topic().await;
    let (other, cut_off) = (cluster[0].address(), cluster[2].address());
    cluster[2].terminate().await;
    cluster[2].options.arguments = NO_ROOM.map(str::to_owned).to_vec();
    cluster[2].start();
    cluster.ready().await;
    passes(cut_off).await;
    for _ in 0..20 {
        produce(other, "refused by one follower").await;
    }
    let log_start = cluster[2].log().len();
    cluster[0].pause();
    cluster[1].pause();
    eventually("it has lost the others", async || {
        (pages::get(cut_off, "/health").await.status == 503).then_some(())
    })
    .await;
    cluster[0].resume();
    cluster[1].resume();
    stays_behind(&cluster, 2, log_start).await;
    passes(other).await;
    passes(cluster[1].address()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn after_all_nodes_stopped_a_majority_gets_ready_although_some_partitions_have_none() {
    let (mut cluster, late) = cluster_with_two_replicas_to_stop().await;
    for node in cluster.nodes() {
        node.kill();
    }
    let early = (0..5).filter(|at| !late.contains(at));
    for at in early.clone() {
        cluster[at].start();
    }
    for at in early {
        cluster[at].ready(5).await;
        passes(cluster[at].address()).await;
    }
    for at in late {
        cluster[at].start();
    }
    cluster.ready().await;
    for address in cluster.addresses() {
        passes(address).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_with_an_empty_directory_can_wait_until_its_predecessor_is_replaced() {
    let mut cluster = cluster_with_topic().await;
    let predecessor = cluster.ids().await[2];
    produce(cluster[0].address(), "before").await;
    cluster[2].kill();
    cluster[2].wipe();
    let log_start = cluster[2].log().len();
    let flag = "--ready-after-replacement".to_owned();
    cluster[2].options.arguments.push(flag);
    cluster[2].start();
    cluster[2].ready(4).await;
    stays_behind(&cluster, 2, log_start).await;
    let advice = format!("kelda cluster remove {predecessor} --force");
    assert!(cluster[2].log().contains(&advice));

    // Unlike a removal, a drain needs no 30 seconds of silence.
    eventually("the predecessor is drained", async || {
        operator::drain(&cluster, predecessor, false).await.ok()
    })
    .await;
    passes(cluster[2].address()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lost_replica_counts_again_when_its_partition_has_a_majority() {
    let (mut cluster, [wiped, late]) = cluster_with_two_replicas_to_stop().await;
    cluster[late].kill();
    cluster[wiped].kill();
    cluster[wiped].wipe();
    let flag = "--ready-after-replacement".to_owned();
    cluster[wiped].options.arguments.push(flag);
    cluster[wiped].start();
    cluster[wiped].ready(6).await;
    let address = cluster[wiped].address();
    passes(address).await;

    cluster[late].start();
    eventually("the new node holds up evictions", async || {
        let page = pages::get(address, "/health/ready").await;
        (page.status == 503 && page.text().contains(r#""replicas":1"#)).then_some(())
    })
    .await;
}
