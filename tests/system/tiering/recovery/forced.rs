//! `cluster recover-partitions` keeps the uploaded records of a partition.

use kelda_proto::v1::{self, ListLostPartitionsRequest};
use support::{
    cluster::{Cluster, channel, operator},
    rot::damaged_range,
};

use super::*;
use crate::tiering::fixtures::{TOPIC, append, batch, fetch, kelda, value};

const GAP: i64 = 2_000_000_000;

/// A cluster with a tiered topic, and the nodes of its replicas.
async fn start(bucket: &Bucket, nodes: usize, replicas: i32) -> (Cluster, Vec<usize>) {
    let cluster = bucket.cluster(nodes).await;
    cluster.create_topic(TOPIC, 1, replicas).await;
    let first = channel(cluster[0].address());
    eventually("it is tiered", async || alter(&first, tiered()).await.ok()).await;
    operator::at_rest(&cluster, 0).await;
    let (ids, partition) = (cluster.ids().await, describe(&first, 0).await);
    let has_replica = |at: &usize| partition.replicas.iter().any(|it| it.node_id == ids[*at]);
    let holders = Vec::from_iter((0..nodes).filter(has_replica));
    (cluster, holders)
}

/// Trims the partition, and waits until the store shows that.
async fn trim_noted(bucket: &Bucket, channel: &tonic::transport::Channel) {
    trim(channel, 0, LOG_START).await;
    let note = bucket.segments()[0].with_file_name("start-0");
    eventually("the trim is noted", async || note.exists().then_some(())).await;
}

async fn lost(cluster: &Cluster, at: usize) -> v1::LostPartition {
    eventually("the store shows what is kept", async || {
        let request = ListLostPartitionsRequest {
            topic: Some(TOPIC.to_owned()),
            ..Default::default()
        };
        let mut service = operator::service(cluster, at).await;
        let listed = service.list_lost_partitions(request).await.ok()?;
        let lost = listed.into_inner().partitions.pop();
        lost.filter(|it| it.kept_end_offset == Some(END))
    })
    .await
}

async fn recovers_all_uploaded_records(bucket: &Bucket, cluster: &mut Cluster, at: usize) {
    let (before, address) = (bucket.segments(), cluster[at].address());
    let line = ["cluster", "recover-partitions", "--yes", "--timeout=30s"];
    let output = kelda(address, &line).await;
    let said = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success(), "{output:?}");
    assert!(
        said.contains(&format!("records from offset {END}")),
        "{said}"
    );
    let channel = &channel(address);
    assert_reads(channel, 0, LOG_START..END).await;
    assert_eq!(bucket.segments(), before);
    assert!(fetch(channel, 0, LOG_START - 1).await.is_err());
    let gap = retried("a fetch ends", || fetch(channel, 0, END)).await;
    assert_eq!(damaged_range(&gap.unwrap_err()), END..END + GAP);

    let stored = retried("it is stored", || append(channel, batch(0, [value(0)])));
    let offset = stored.await.unwrap();
    assert!(offset >= END + GAP, "{offset}");
    cold(channel, 0, offset + 1).await;
    let leader = cluster.leader(TOPIC, at, None).await;
    cluster[leader].kill();
    cluster[leader].start();
    // The old connection may have gone with the node.
    let channel = &support::cluster::channel(address);
    assert_reads(channel, 0, LOG_START..END).await;
    assert!(before.iter().all(|it| it.exists()));
    trim(channel, 0, END).await;
    gone(&before).await;
}

#[tokio::test]
async fn a_partition_without_a_survivor_keeps_its_uploaded_records_and_its_trim() {
    let bucket = Bucket::new();
    let (mut cluster, holders) = start(&bucket, 3, 1).await;
    let other = (holders[0] + 1) % 3;
    let channel = &channel(cluster[other].address());
    produce(channel, 0, 0..END).await;
    cold(channel, 0, END).await;
    trim_noted(&bucket, channel).await;
    cluster[holders[0]].kill();
    assert_eq!(lost(&cluster, other).await.survivor_id, None);
    recovers_all_uploaded_records(&bucket, &mut cluster, other).await;
}

#[tokio::test]
async fn a_survivor_that_lags_gets_the_records_and_the_trim_that_only_the_store_has() {
    let bucket = Bucket::new();
    let (mut cluster, holders) = start(&bucket, 5, 3).await;
    let other = (0..5).find(|it| !holders.contains(it)).unwrap();
    let channel = &channel(cluster[other].address());
    produce(channel, 0, 0..160).await;
    cold(channel, 0, 160).await;
    operator::at_rest(&cluster, other).await;
    cluster[holders[0]].terminate().await;
    produce(channel, 0, 160..END).await;
    cold(channel, 0, END).await;
    trim_noted(&bucket, channel).await;
    cluster[holders[1]].kill();
    cluster[holders[2]].kill();
    cluster[holders[0]].start();
    assert!(lost(&cluster, other).await.survivor_id.is_some());
    recovers_all_uploaded_records(&bucket, &mut cluster, other).await;
}

#[tokio::test]
async fn a_missing_first_object_is_no_trim() {
    let bucket = Bucket::new();
    let (mut cluster, holders) = start(&bucket, 3, 1).await;
    let other = (holders[0] + 1) % 3;
    let channel = &channel(cluster[other].address());
    produce(channel, 0, 0..END).await;
    cold(channel, 0, END).await;
    cluster[holders[0]].kill();
    let first = bucket.segments().into_iter().min().unwrap();
    lost(&cluster, other).await;
    fs::remove_file(first).unwrap();
    let line = ["cluster", "recover-partitions", "--yes", "--timeout=30s"];
    let output = kelda(cluster[other].address(), &line).await;
    assert!(output.status.success(), "{output:?}");
    assert!(String::from_utf8_lossy(&output.stdout).contains("ALL records"));
    let gap = retried("a fetch ends", || fetch(channel, 0, 0)).await;
    let gap = damaged_range(&gap.unwrap_err());
    assert_eq!(gap.start, 0);
    assert_reads(channel, 0, gap.end..END).await;
}

#[tokio::test]
async fn a_survivor_keeps_the_records_that_the_store_lacks() {
    let bucket = Bucket::new();
    let (mut cluster, holders) = start(&bucket, 5, 3).await;
    let other = (0..5).find(|it| !holders.contains(it)).unwrap();
    let channel = &channel(cluster[other].address());
    let keeps = TopicConfig {
        local_retention_ms: Some(-1),
        ..tiered()
    };
    alter(channel, keeps).await.unwrap();
    produce(channel, 0, 0..160).await;
    uploaded(channel, 0, 128).await;
    operator::at_rest(&cluster, other).await;
    cluster[holders[0]].terminate().await;
    produce(channel, 0, 160..END).await;
    retried("all become cold", || alter(channel, tiered()))
        .await
        .unwrap();
    cold(channel, 0, END).await;
    cluster[holders[1]].kill();
    cluster[holders[2]].kill();
    let first = bucket.segments().into_iter().min().unwrap();
    let bytes = fs::read(&first).unwrap();
    fs::remove_file(&first).unwrap();
    cluster[holders[0]].start();
    lost(&cluster, other).await;
    let line = ["cluster", "recover-partitions", "--yes", "--timeout=3s"];
    let output = kelda(cluster[other].address(), &line).await;
    assert!(!output.status.success(), "{output:?}");
    let says = async || {
        cluster[holders[0]]
            .log()
            .contains("records from offset 0 on")
            .then_some(())
    };
    eventually("the survivor names the object", says).await;
    fs::write(first, bytes).unwrap();
    assert_reads(channel, 0, 0..END).await;
}
