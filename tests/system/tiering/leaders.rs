//! A node without the cluster's store does not keep the lead of a tiered partition.

use std::{fs, os::unix::fs::symlink};

use support::{
    cluster::{Cluster, channel, operator},
    wait::eventually,
};

use crate::tiering::fixtures::{Bucket, TOPIC, assert_reads, cold, create, produce, tiered};

#[tokio::test]
async fn a_leader_with_a_wrong_or_missing_store_hands_over() {
    let (bucket, wrong) = (Bucket::new(), Bucket::new());
    let mut cluster = bucket.cluster(3).await;
    let (ids, channel) = (cluster.ids().await, &channel(cluster[0].address()));
    create(channel, 1, tiered()).await;
    let mut end = 16;
    produce(channel, 0, 0..end).await;
    cold(channel, 0, end).await;
    for (at, arguments) in [(1, wrong.arguments()), (2, Vec::new())] {
        cluster[at].terminate().await;
        cluster[at].options.arguments = arguments;
        cluster[at].start();
        cluster.ready().await;
        let request = kelda_proto::v1::TransferLeadershipRequest {
            topic: TOPIC.into(),
            node_id: ids[at],
            ..Default::default()
        };
        eventually("the node without the store leads", async || {
            let mut service = operator::service(&cluster, 0).await;
            service.transfer_leadership(request.clone()).await.ok()
        })
        .await;
        produce(channel, 0, end..end + 16).await;
        end += 16;
        cold(channel, 0, end).await;
        assert_reads(channel, 0, 0..end).await;
    }
    assert!(wrong.objects().is_empty());
}

#[tokio::test]
async fn a_leader_that_alone_loses_its_access_hands_over() {
    let (bucket, links) = (Bucket::new(), tempfile::tempdir().unwrap());
    let link = |at: usize| links.path().join(at.to_string());
    let flags = [0, 1, 2].map(|at| {
        symlink(bucket.path(), link(at)).unwrap();
        format!("--tier={}", link(at).display())
    });
    let arguments = flags.each_ref().map(|it| {
        [
            it.as_str(),
            "--rebalance-interval=1h",
            "--retention-interval=100ms",
        ]
    });
    let cluster = Cluster::start_with(&arguments).await;
    let channel = &channel(cluster[0].address());
    create(channel, 1, tiered()).await;
    produce(channel, 0, 0..16).await;
    cold(channel, 0, 16).await;

    // First only a read fails, and then only an upload.
    let first = cluster.leader(TOPIC, 0, None).await;
    fs::remove_file(link(first)).unwrap();
    assert_reads(channel, 0, 0..16).await;
    let second = cluster.leader(TOPIC, 0, Some(first)).await;
    fs::remove_file(link(second)).unwrap();
    produce(channel, 0, 16..32).await;
    cold(channel, 0, 32).await;
}
