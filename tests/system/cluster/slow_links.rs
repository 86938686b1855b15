//! Replication over a link that carries little.

use std::time::Duration;

use kelda_proto::{
    payload,
    v1::{ProduceRequest, produce_service_client::ProduceServiceClient},
};
use support::{
    cluster::{Cluster, operator},
    connect, pages, record,
    wait::{eventually, eventually_after},
};

use super::ask::TOPIC;

/// Each partition sends its backlog in one append, and all of them together take 46 s: longer than a single append may take.
const PARTITIONS: i32 = 32;
const RECORD_BYTES: i32 = 900_000;
const RECORDS: i32 = 2 * PARTITIONS;

async fn metric(cluster: &Cluster, at: usize, series: &str) -> f64 {
    let value = pages::metric(cluster[at].address(), series).await;
    value.expect("every node has it")
}

async fn elections(cluster: &Cluster) -> [f64; 2] {
    let of = |at| metric(cluster, at, "kelda_elections_total");
    [of(0).await, of(1).await]
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs root: make test-all"]
async fn a_node_catches_up_over_10_megabits_without_elections_or_repeats() {
    let Some(mut cluster) = Cluster::start_apart(3).await else {
        return;
    };
    cluster.create_topic(TOPIC, PARTITIONS, 3).await;
    operator::settled(&cluster, 0, 3).await;
    cluster[2].terminate().await;
    let service = ProduceServiceClient::new(connect(cluster[0].address()).await);
    let value = "x".repeat(RECORD_BYTES.unsigned_abs() as usize);
    for number in 0..RECORDS {
        let request = ProduceRequest {
            topic: TOPIC.to_owned(),
            partition: Some(number % PARTITIONS),
            payload: payload::records(vec![record(&value)]),
            ..Default::default()
        };
        eventually("a record is acknowledged", async || {
            service.clone().produce(request.clone()).await.ok()
        })
        .await;
    }
    let before = elections(&cluster).await;

    cluster.network().slow_down(2, 10);
    cluster[2].start();
    cluster.ready().await;
    eventually_after(Duration::from_secs(90), "it has caught up", async || {
        let page = pages::get(cluster[2].address(), "/health/ready").await;
        (page.status == 200).then_some(())
    })
    .await;
    let series = r#"kelda_network_bytes_total{direction="in",plane="peer"}"#;
    let copies = metric(&cluster, 2, series).await / f64::from(RECORDS * RECORD_BYTES);
    assert!((0.9..1.1).contains(&copies), "it got {copies} copies");
    assert_eq!(elections(&cluster).await, before);
}
