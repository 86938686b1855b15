//! Tiering during a rolling upgrade from release 0.3.

use kelda_proto::v1::TopicConfig;
use support::{
    cluster::{Build, Cluster, channel},
    releases::THIRD,
    wait::eventually,
};
use tonic::{Code, transport::Channel};

use crate::tiering::fixtures::{
    Bucket, TOPIC, alter, assert_reads, cold, produce, retried, tiered,
};

const STEP: i64 = 100;

async fn assert_settings_refused(node: &Channel) {
    let mut settings = [TopicConfig::default(); 3];
    settings[0].tiered = Some(true);
    settings[1].local_retention_ms = Some(60_000);
    settings[2].local_retention_bytes = Some(1 << 30);
    for config in settings {
        let refused = retried("the setting is refused", || alter(node, config));
        let status = refused.await.unwrap_err();
        assert_eq!(status.code(), Code::Unimplemented, "{config:?}: {status:?}");
    }
}

#[ignore = "needs release 0.3: make rolling-old"]
#[tokio::test]
async fn tiering_is_refused_until_all_nodes_have_it_and_then_takes_the_records_of_the_release() {
    let bucket = Bucket::new();
    let mut cluster = Cluster::start_as(Build::Release(THIRD), 3).await;
    cluster.create_topic(TOPIC, 1, 3).await;
    let addresses = cluster.addresses();
    let node = |at: usize| channel(addresses[at]);
    // The first node has founded the catalog, so an old node leads it for long.
    for (step, at) in (0..).zip([2, 1, 0]) {
        produce(&node(0), 0, step * STEP..(step + 1) * STEP).await;
        for new in at + 1..3 {
            assert_settings_refused(&node(new)).await;
        }
        assert!(cluster[at].terminate().await.success());
        if at == 0 {
            // All running nodes are new, but the old one may come back as it is.
            assert_settings_refused(&node(1)).await;
        }
        cluster[at].options.build = Build::This;
        cluster[at].options.arguments = bucket.arguments();
        cluster[at].start();
        cluster.ready().await;
    }

    assert!(bucket.objects().is_empty());
    let accepted = || async { alter(&node(0), tiered()).await.ok() };
    eventually("the settings are accepted", accepted).await;
    produce(&node(0), 0, 3 * STEP..4 * STEP).await;
    cold(&node(0), 0, 4 * STEP).await;
    for at in 0..3 {
        assert_reads(&node(at), 0, 0..4 * STEP).await;
    }
}
