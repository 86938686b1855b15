//! A node without the cluster's store does not keep the lead of a tiered partition.

use support::{
    cluster::{channel, operator},
    wait::eventually,
};

use crate::fixtures::{Bucket, TOPIC, assert_reads, cold, create, produce, tiered};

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
