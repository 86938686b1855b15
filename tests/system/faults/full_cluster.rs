//! Trims and deletions succeed however many disks of a cluster are full, and the nodes recover by themselves.

use std::{fs, time::Duration};

use kelda_proto::v1::{self, ErrorReason, topic_service_client::TopicServiceClient};
use tonic::transport::Channel;

use super::retention::{produce, shrinks};
use support::{
    cluster::{
        Cluster, Options, Ports, channel,
        operator::{settled, transfer},
    },
    disk::SmallDisk,
    orders::TOPIC,
    queue,
    wait::eventually,
};

const MIB: u64 = 1 << 20;
const FLOOR: &str = "--free-floor-bytes";
/// Only a full disk makes a follower purge before the hour is over.
const FLAGS: [&str; 6] = [
    "--volume-bytes",
    "1MiB",
    "--retention-interval",
    "1h",
    "--rebalance-interval",
    "1h",
];

/// Makes a node the leader, and returns a channel to it.
async fn lead_from(cluster: &Cluster, at: usize) -> Channel {
    let node = cluster.ids().await[at];
    eventually("the node leads", async || {
        let _ = transfer(cluster, 0, TOPIC, node).await;
        (cluster.topic(0, TOPIC).await.partitions.first()?.leader_id == Some(node)).then_some(())
    })
    .await;
    channel(cluster[at].address())
}

/// Creates the topic with 100 records of 100 kB, which all replicas have.
async fn load(cluster: &Cluster) -> Channel {
    cluster.create_topic(TOPIC, 1, 3).await;
    settled(cluster, 0, 3).await;
    let first = lead_from(cluster, 0).await;
    for _ in 0..100 {
        takes(&first).await;
    }
    in_sync(cluster).await;
    first
}

async fn takes(channel: &Channel) {
    eventually("a record is taken", async || {
        produce(channel, 0, 100_000).await.ok()
    })
    .await;
}

/// Only a replica that has all records can lead.
async fn in_sync(cluster: &Cluster) {
    for at in [2, 1, 0] {
        lead_from(cluster, at).await;
    }
}

async fn trim(channel: &Channel, before: i64) {
    let trim = v1::DeleteRecordsRequest {
        topic: TOPIC.to_owned(),
        partitions: vec![v1::PartitionTrim::before(0, before)],
        topic_id: None,
    };
    eventually("the trim", async || {
        TopicServiceClient::new(channel.clone())
            .delete_records(trim.clone())
            .await
            .ok()
    })
    .await;
}

/// Starts a stopped node with a floor that no disk reaches, or with the usual one.
fn start(cluster: &mut Cluster, at: usize, is_short: bool) {
    let floor = [FLOOR, "100TiB"].into_iter().filter(|_| is_short);
    cluster[at].options.arguments = FLAGS.into_iter().chain(floor).map(str::to_owned).collect();
    cluster[at].start();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn followers_below_the_floor_hear_and_commit_a_trim_behind_records() {
    let mut cluster = Cluster::start_with(&[FLAGS; 3]).await;
    load(&cluster).await;
    cluster[2].kill();
    start(&mut cluster, 2, true);
    cluster.ready().await;
    let first = lead_from(&cluster, 0).await;
    takes(&first).await;
    trim(&first, 60).await;
    shrinks(cluster[2].directory(), 8 * MIB).await;

    // A record that only the leader has, and an election that needs a full follower.
    // The leader appends nothing once its lease has lapsed, so a write renews the lease first.
    takes(&first).await;
    cluster[1].pause();
    cluster[2].pause();
    let _ = tokio::time::timeout(Duration::from_millis(300), produce(&first, 0, 100_000)).await;
    cluster.nodes().iter_mut().for_each(|node| node.kill());
    start(&mut cluster, 0, false);
    start(&mut cluster, 1, true);
    // As a follower with room, the first node would not purge for an hour.
    lead_from(&cluster, 0).await;
    trim(&first, 99).await;
    start(&mut cluster, 2, true);
    for at in 0..3 {
        shrinks(cluster[at].directory(), 3 * MIB).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs root: make test-all"]
async fn a_cluster_restarts_on_full_disks_and_recovers_by_a_trim_and_a_deletion() {
    let mut cluster = Cluster::empty();
    let names = ["node1", "node2", "node3"];
    let disks = names
        .iter()
        .map(|name| SmallDisk::mount_on(&cluster.directory().join(name), 96 * MIB));
    let Some(disks) = disks.collect::<Option<Vec<_>>>() else {
        return;
    };
    let options = names.map(|name| Options {
        arguments: FLAGS
            .into_iter()
            .chain([FLOOR, "8MiB"])
            .map(str::to_owned)
            .collect(),
        ..Options::new(name, &Ports::cluster())
    });
    cluster.found(options.to_vec()).await;
    let first = load(&cluster).await;
    for _ in 0..200 {
        takes(&first).await;
    }
    let commit = async || queue::commit(&first, "readers", &[300]).await;
    eventually("a commit", async || commit().await.ok()).await;
    in_sync(&cluster).await;
    // As if the nodes had used most of their reserves, and another program had taken that space.
    for node in cluster.nodes() {
        node.kill();
        fs::remove_file(node.directory().join("kelda.reserve")).expect("deleted");
        fs::write(node.directory().join("kelda.spare"), vec![0; 400 << 10]).expect("written");
    }
    disks.iter().for_each(SmallDisk::fill);
    cluster.nodes().iter_mut().for_each(|node| node.start());
    cluster.ready().await;
    let topics = || TopicServiceClient::new(first.clone());
    let create = v1::CreateTopicRequest {
        name: "new".to_owned(),
        ..Default::default()
    };
    let refused = topics().create_topic(create).await.expect_err("refused");
    support::assert_refused(
        &refused,
        tonic::Code::ResourceExhausted,
        ErrorReason::DiskFull,
    );
    eventually("commits are refused", async || {
        let refused = commit().await.expect_err("there is no room");
        refused.message().contains(FLOOR).then_some(())
    })
    .await;

    trim(&first, 200).await;
    takes(&first).await;
    eventually("commits are taken", async || commit().await.ok()).await;
    in_sync(&cluster).await;

    disks.iter().for_each(SmallDisk::fill);
    let delete = v1::DeleteTopicRequest {
        name: TOPIC.to_owned(),
        topic_id: None,
    };
    topics().delete_topic(delete).await.expect("deleted");
    for at in 0..3 {
        shrinks(cluster[at].directory(), 5 * MIB).await;
        assert!(cluster[at].runs());
    }
}
