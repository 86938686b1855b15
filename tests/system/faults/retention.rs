//! Retention goes on past damage, beside a frozen node, and below the floor of the disk.

use std::{
    fs,
    os::unix::fs::{FileExt as _, MetadataExt as _},
    path::Path,
    time::Duration,
};

use kelda_proto::{
    payload,
    v1::{
        self, group_service_client::GroupServiceClient,
        produce_service_client::ProduceServiceClient, topic_service_client::TopicServiceClient,
    },
};
use kelda_server::config::Config;
use tonic::{Status, transport::Channel};

use support::{
    TestNode,
    cluster::Cluster,
    config, connect, files,
    orders::{self, TOPIC},
    queue, record,
    wait::eventually,
};

/// Flips a bit in the head of the small entry that has these bytes.
pub(super) fn damage_head(directory: &Path, mark: &[u8]) {
    let (volume, places) = files::find(directory, mark);
    let bytes = fs::read(&volume).expect("read");
    let file = fs::File::options()
        .write(true)
        .open(volume)
        .expect("opened");
    for at in places.into_iter().map(|place| place - 8) {
        file.write_all_at(&[bytes[at] ^ 1], at as u64)
            .expect("written");
    }
}

/// Waits until the volumes take less space.
pub(super) async fn shrinks(directory: &Path, bytes_max: u64) {
    eventually("the space is freed", async || {
        let volumes = files::volumes(directory)
            .into_iter()
            .filter_map(|it| fs::metadata(it).ok());
        (volumes.map(|it| it.blocks() * 512).sum::<u64>() < bytes_max).then_some(())
    })
    .await;
}

/// Produces one record, and returns its offset.
pub(super) async fn produce(
    channel: &Channel,
    partition: i32,
    bytes: usize,
) -> Result<i64, Status> {
    let request = v1::ProduceRequest {
        partition: Some(partition),
        payload: payload::records(vec![record(&"f".repeat(bytes))]),
        ..orders::good()
    };
    let produced = ProduceServiceClient::new(channel.clone())
        .produce(request)
        .await?;
    Ok(produced.into_inner().partitions[0].base_offset())
}

/// Sets the retention, and waits until it has deleted the records before an offset in every partition.
async fn retain(channel: &Channel, config: v1::TopicConfig, log_start: i64) {
    let topics = || TopicServiceClient::new(channel.clone());
    let update = v1::UpdateTopicRequest {
        name: TOPIC.to_owned(),
        config: Some(config),
        ..Default::default()
    };
    eventually("the retention is set", async || {
        topics().update_topic(update.clone()).await.ok()
    })
    .await;
    eventually("the records are deleted", async || {
        let get = v1::GetTopicRequest {
            name: TOPIC.to_owned(),
            topic_id: None,
        };
        let topic = topics().get_topic(get).await.ok()?.into_inner().topic?;
        topic
            .partitions
            .iter()
            .all(|it| it.log_start_offset >= Some(log_start))
            .then_some(())
    })
    .await;
}

fn by_size(bytes: i64) -> v1::TopicConfig {
    v1::TopicConfig {
        retention_bytes: Some(bytes),
        ..Default::default()
    }
}

fn eager(directory: &Path) -> Config {
    Config {
        volume_bytes: 1 << 20,
        retention_interval: Duration::from_millis(100),
        ..config(Some(directory))
    }
}

#[tokio::test]
async fn retention_and_trims_pass_a_damaged_head_and_missing_volumes() {
    let directory = tempfile::tempdir().expect("a directory");
    let directory = directory.path();
    let node = TestNode::start(eager(directory)).await;
    node.create_topic(TOPIC, 1).await;
    node.produce_values(TOPIC, &["<<marked>>"]).await;
    for _ in 1..120 {
        produce(&node.channel, 0, 100_000).await.expect("produced");
    }
    queue::commit(&node.channel, "readers", &[0])
        .await
        .expect("committed");
    node.node.shutdown().await;
    damage_head(directory, b"<<marked>>");
    let volumes = files::volumes(directory);
    for volume in &volumes[1..volumes.len() / 2] {
        fs::remove_file(volume).expect("deleted");
    }
    let node = TestNode::start(Config {
        allow_damaged_storage: true,
        ..eager(directory)
    })
    .await;
    // This limit lies among the missing records.
    retain(&node.channel, by_size(9_000_000), 1).await;
    let partitions = vec![v1::PartitionTrim::before(0, 35)];
    let preview = v1::PreviewTrimRequest {
        topic: TOPIC.to_owned(),
        partitions: partitions.iter().copied().map(Into::into).collect(),
        topic_id: None,
    };
    GroupServiceClient::new(node.channel.clone())
        .preview_trim(preview)
        .await
        .expect("previewed");
    let trim = v1::DeleteRecordsRequest {
        topic: TOPIC.to_owned(),
        partitions,
        topic_id: None,
    };
    node.topics().delete_records(trim).await.expect("trimmed");
    retain(&node.channel, by_size(450_000), 115).await;
    shrinks(directory, 4 << 20).await;
    assert_eq!(node.values(TOPIC, 0, 115).await.len(), 5);
    let by_age = v1::TopicConfig {
        retention_ms: Some(1000),
        ..Default::default()
    };
    retain(&node.channel, by_age, 120).await;
    node.node.shutdown().await;
}

#[tokio::test]
async fn retention_passes_a_damaged_partition_of_consumer_groups() {
    let directory = tempfile::tempdir().expect("a directory");
    let node = TestNode::start(eager(directory.path())).await;
    node.create_topic(TOPIC, 1).await;
    for _ in 0..2 {
        produce(&node.channel, 0, 2000).await.expect("produced");
    }
    queue::commit(&node.channel, "marked-readers", &[0])
        .await
        .expect("committed");
    node.node.shutdown().await;
    damage_head(directory.path(), b"marked-readers");
    let began = std::time::Instant::now();
    let node = TestNode::start(eager(directory.path())).await;
    let refused = queue::commit(&node.channel, "marked-readers", &[1]).await;
    assert_eq!(refused.expect_err("damaged").code(), tonic::Code::DataLoss);
    retain(&node.channel, by_size(1500), 1).await;
    assert!(
        began.elapsed().as_secs() >= 5,
        "a read error had no time to pass"
    );
    node.node.shutdown().await;
}

#[tokio::test]
async fn below_the_floor_retention_writes_the_dead_letters_that_it_waits_for() {
    let directory = tempfile::tempdir().expect("a directory");
    let node = TestNode::start(eager(directory.path())).await;
    node.create_topic(TOPIC, 1).await;
    node.produce_values(TOPIC, &["retried"]).await;
    let lease = queue::receive(&node.channel, "workers").await;
    queue::settle(&node.channel, "workers", &lease, v1::SettleAction::Nack).await;
    produce(&node.channel, 0, 2000).await.expect("produced");
    let node = node
        .restart(Config {
            free_floor_bytes: 1 << 60,
            ..eager(directory.path())
        })
        .await;
    retain(&node.channel, by_size(1500), 1).await;
    assert_eq!(node.values("workers.dlq", 0, 0).await, ["retried"]);
    node.node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_frozen_node_holds_up_no_trim() {
    // At 5 s for each purge in turn, these would take minutes.
    const PARTITIONS: i32 = 60;
    let mut cluster = Cluster::start_with(&[["--retention-interval", "200ms"]; 3]).await;
    cluster.create_topic(TOPIC, PARTITIONS, 3).await;
    let channel = &connect(cluster[0].address()).await;
    cluster[2].pause();
    // The second round of trims comes while the purges of the first wait.
    for round in 0..3 {
        let producing = (0..PARTITIONS).map(|number| {
            eventually("a record is taken", move || async move {
                produce(channel, number, 2000).await.ok()
            })
        });
        futures::future::join_all(producing).await;
        retain(channel, by_size(1500), round).await;
    }
}
