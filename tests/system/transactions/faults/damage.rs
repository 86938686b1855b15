//! Jepsen found that NATS 2.12.1 lost writes to power failures and damaged files. Here both come while stages are open.

use kelda_kafka::ErrorCode;
use kelda_proto::v1;
use support::{
    cluster::{Damage, channel, operator},
    consume_service,
    kafka::{Kafka, addresses, cluster},
    pages,
    power::Power,
    wait::eventually,
};

use crate::transactions::kafka::{
    TOPIC,
    writer::{COMMIT, Writer},
};

/// Of the first partition of the first topic.
const RAFT_GROUP: u64 = 1;

#[tokio::test]
async fn open_stages_outlast_a_power_cut_and_damage_to_their_next_leader() {
    let power = Power::on();
    let mut cluster = cluster(3, &["--rebalance-interval=1h"]).await;
    for node in cluster.nodes() {
        node.terminate().await;
        node.options.environment = power.environment(&node.options.name);
        node.start();
    }
    cluster.ready().await;
    cluster.create_topic(TOPIC, 2, 3).await;
    operator::settled(&cluster, 0, 3).await;
    // A transaction of Kafka's stays open over restarts.
    let mut writer = Writer::start(Kafka::connect(addresses(&cluster)[1]).await).await;
    let values = ["x".repeat(300_000), "small".to_owned()];
    writer.write(0, &values[0]).await;
    eventually("the first node has the stage", || async {
        pages::metric(cluster[0].address(), "kelda_partition_stages")
            .await
            .filter(|it| *it > 0.0)
    })
    .await;
    writer.write(1, &values[1]).await;

    power.cut(cluster.nodes());
    cluster[0].damage(RAFT_GROUP, Damage::Entry);
    for node in cluster.nodes() {
        node.start();
    }
    cluster.ready().await;
    let ids = cluster.ids().await;
    let lead = |at: usize| {
        let (cluster, id) = (&cluster, ids[at]);
        eventually("the node leads", move || async move {
            operator::transfer(cluster, at, TOPIC, id).await.ok()
        })
    };
    lead(0).await;
    eventually("the transaction commits", || async {
        let mut writer = writer.over(Kafka::connect(addresses(&cluster)[1]).await);
        (writer.end(COMMIT).await == ErrorCode::NONE).then_some(())
    })
    .await;

    // The damaged replica comes last again, when it has been replaced.
    for at in [0, 1, 2, 0] {
        lead(at).await;
        let node = channel(cluster[at].address());
        for (partition, value) in (0..).zip(&values) {
            let request = v1::FetchRequest {
                topic: TOPIC.to_owned(),
                partition,
                ..Default::default()
            };
            let fetch = || async { consume_service(&node).fetch(request.clone()).await.ok() };
            let fetched = eventually("the partition is read", fetch)
                .await
                .into_inner();
            assert_eq!(fetched.end_offset, 1);
            assert!(fetched.records[0].record.as_ref().unwrap().value() == value.as_bytes());
        }
    }
}
