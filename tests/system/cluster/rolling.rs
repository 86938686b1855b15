//! A later version comes into a cluster, node by node, and goes again.

use kelda_proto::{
    payload,
    v1::{
        ProduceRequest, TopicConfig, UpdateTopicRequest,
        produce_service_client::ProduceServiceClient, topic_service_client::TopicServiceClient,
    },
};
use support::{
    cluster::{Build, Cluster, channel},
    faults::Plan,
    record,
    releases::{LATEST, THIRD},
    wait::eventually,
};

#[ignore = "needs the latest release: make rolling"]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn this_build_rolls_through_a_loaded_cluster_of_the_latest_release() {
    upgrade_under("log", "roll").await;
}

#[ignore = "needs the latest release: make rolling"]
#[tokio::test]
async fn consumer_groups_lose_and_repeat_nothing_while_this_build_replaces_the_latest_release() {
    upgrade_under("groups", "kill-node+kill-node+kill-node").await;
}

async fn upgrade_under(workloads: &str, faults: &str) {
    let mut plan = Plan::new(workloads, faults).unwrap();
    plan.build = Build::Release(LATEST);
    plan.survive().await.expect("it needs no root");
}

#[ignore = "needs release 0.3: make rolling-old"]
#[tokio::test]
async fn keys_hold_throughout_the_upgrade_and_a_longer_window_is_refused_until_its_end() {
    let mut cluster = Cluster::start_as(Build::Release(THIRD), 2).await;
    cluster.create_topic("orders", 4, 1).await;
    let produce = async |cluster: &Cluster, key: usize| {
        let request = ProduceRequest {
            topic: "orders".to_owned(),
            partition: Some(0),
            payload: payload::records(vec![record("order")]),
            idempotency_key: key.to_string(),
            ..Default::default()
        };
        let service = ProduceServiceClient::new(channel(cluster[key % 2].address()));
        let stored = async || service.clone().produce(request.clone()).await.ok();
        let response = eventually("the record is stored", stored).await;
        assert_eq!(
            response.get_ref().partitions[0].base_offset,
            Some(key as i64)
        );
    };
    let update = UpdateTopicRequest {
        name: "orders".to_owned(),
        config: Some(TopicConfig {
            idempotency_window_ms: Some(3_600_000),
            ..Default::default()
        }),
        ..Default::default()
    };
    produce(&cluster, 0).await;
    for (at, expected) in [(0, Err(tonic::Code::Unimplemented)), (1, Ok(()))] {
        restart(&mut cluster, at, Build::This).await;
        eventually("the node answers as its cluster allows", async || {
            let mut service = TopicServiceClient::new(channel(cluster[at].address()));
            let updated = service.update_topic(update.clone()).await;
            (updated.map(drop).map_err(|it| it.code()) == expected).then_some(())
        })
        .await;
        for key in 0..8 * (at + 1) {
            produce(&cluster, key).await;
        }
    }
}

#[ignore = "needs release 0.3: make rolling-old"]
#[tokio::test]
async fn a_reset_of_the_window_is_refused_as_too_new_also_under_an_old_leader() {
    let mut cluster = Cluster::start_as(Build::Release(THIRD), 3).await;
    cluster.create_topic("orders", 1, 1).await;
    restart(&mut cluster, 2, Build::This).await;
    let mut reset = UpdateTopicRequest {
        name: "orders".to_owned(),
        ..Default::default()
    };
    reset.update_mask.get_or_insert_default().paths = vec!["idempotency_window_ms".to_owned()];
    let code = eventually("the catalog answers", async || {
        let mut service = TopicServiceClient::new(channel(cluster[2].address()));
        let status = service.update_topic(reset.clone()).await.unwrap_err();
        Some(status.code()).filter(|it| *it != tonic::Code::Unavailable)
    });
    assert_eq!(code.await, tonic::Code::Unimplemented);
}

#[ignore = "needs the build of tomorrow: make rolling"]
#[tokio::test]
async fn idempotency_keys_are_refused_until_all_nodes_have_the_version_that_brings_them() {
    let mut cluster = Cluster::start(2).await;
    cluster.create_topic("orders", 1, 1).await;
    let request = ProduceRequest {
        topic: "orders".to_owned(),
        payload: payload::records(vec![record("order")]),
        idempotency_key: "key".to_owned(),
        ..Default::default()
    };
    for (at, expected) in [(0, Err(tonic::Code::Unimplemented)), (1, Ok(Some(0)))] {
        restart(&mut cluster, at, Build::Tomorrow).await;
        eventually("the node answers as its cluster allows", async || {
            let mut service = ProduceServiceClient::new(channel(cluster[at].address()));
            let produced = service.produce(request.clone()).await;
            let offset = produced.map(|it| it.get_ref().partitions[0].base_offset);
            (offset.map_err(|it| it.code()) == expected).then_some(())
        })
        .await;
    }
}

async fn restart(cluster: &mut Cluster, at: usize, build: Build) {
    assert!(cluster[at].terminate().await.success());
    cluster[at].options.build = build;
    cluster[at].start();
    cluster.ready().await;
}

/// How often a node has logged something.
fn count(cluster: &Cluster, at: usize, said: &str) -> usize {
    cluster[at].log().matches(said).count()
}

async fn says(cluster: &Cluster, at: usize, said: &str) {
    eventually(said, async || (count(cluster, at, said) > 0).then_some(())).await;
}

/// What takes notes of the next version.
const PLACES: [&str; 2] = ["Catalog", "Partition"];
const TAKEN: &str = "takes the note";
const TOO_NEW: &str = "refuses the note: internal error: not all nodes support protocol version 5";

/// Waits until each place has answered a node so.
async fn places_answer(cluster: &Cluster, at: usize, answer: &str) {
    for place in PLACES {
        says(cluster, at, &format!("{place} {answer}")).await;
    }
}

#[ignore = "needs the build of tomorrow: make rolling"]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_next_version_rolls_through_a_cluster_and_back_until_all_nodes_have_it() {
    // Each is soon to lead one of three partitions again.
    let mut cluster = Cluster::start_with(&[&["--rebalance-interval", "1s"]; 3]).await;
    cluster.create_topic("orders", 3, 3).await;
    // Some go ahead, whoever leads the catalog, and come back.
    for at in [0, 1] {
        restart(&mut cluster, at, Build::Tomorrow).await;
        places_answer(&cluster, at, TOO_NEW).await;
    }
    for at in [0, 1] {
        restart(&mut cluster, at, Build::This).await;
    }
    cluster.create_topic("payments", 3, 3).await;
    for at in 0..3 {
        assert_eq!(count(&cluster, at, TAKEN), 0);
        assert_eq!(count(&cluster, at, "cannot continue"), 0);
    }
    // All do.
    for at in 0..3 {
        restart(&mut cluster, at, Build::Tomorrow).await;
    }
    for at in 0..3 {
        places_answer(&cluster, at, TAKEN).await;
    }
    cluster.create_topic("refunds", 3, 3).await;
    // Now there is no way back: the old build says so and harms nobody.
    assert!(cluster[2].terminate().await.success());
    cluster[2].options.build = Build::This;
    cluster[2].start();
    says(
        &cluster,
        2,
        "start this node with the newest kelda of the cluster",
    )
    .await;
    cluster.create_topic("returns", 3, 3).await;
    let at = cluster.join("old");
    says(
        &cluster,
        at,
        "start this node with the newest kelda of the cluster",
    )
    .await;
}
