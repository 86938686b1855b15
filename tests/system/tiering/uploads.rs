//! Uploads, local retention, retention over both tiers, and moves.

use std::{fs, future::ready, os::unix::fs::MetadataExt as _, time::Duration};

use kelda_proto::v1::{
    self, ErrorReason, PartitionInfo, TopicConfig,
    transaction_service_client::TransactionServiceClient,
};
use support::{
    TestNode, assert_refused,
    cluster::{self, Cluster, operator::transfer},
    files, rot,
    wait::{eventually, eventually_after},
};
use tonic::{Code, transport::Channel};

use crate::tiering::fixtures::{
    Bucket, Fault, Operation, SEGMENT_BYTES, TOPIC, VALUE_BYTES, alter, append, assert_reads,
    batch, cold, create, describe, fetch, kelda, produce, retried, tiered, uploaded, value,
};

/// Records of a full segment.
const SEGMENT: i64 = SEGMENT_BYTES as i64 / VALUE_BYTES as i64;

/// So many segments on the disk get three pages, and fewer than 32 get none.
const MANY: i64 = 36 * SEGMENT;

/// Its records stay on the disk, so it has only full segments.
fn warm() -> TopicConfig {
    TopicConfig {
        local_retention_ms: None,
        ..tiered()
    }
}

async fn until(
    channel: &Channel,
    what: &str,
    holds: impl Fn(&PartitionInfo) -> bool,
) -> PartitionInfo {
    eventually(what, || async {
        let partition = describe(channel, 0).await;
        holds(&partition).then_some(partition)
    })
    .await
}

async fn paged(bucket: &Bucket, channel: &Channel, count: usize) {
    until(channel, "the uploads end with so many pages", |it| {
        bucket.pages().len() == count && it.tier.is_some_and(|it| it.upload_lag_ms == 0)
    })
    .await;
}

async fn assert_trimmed(channel: &Channel, offset: i64) {
    let trimmed = until(channel, "retention deletes records", |it| {
        it.log_start_offset >= Some(offset)
    });
    assert_eq!(trimmed.await.log_start_offset, Some(offset));
}

async fn strikes(bucket: &Bucket, count: u64) {
    let look = || ready((bucket.struck() >= count).then_some(()));
    eventually("requests meet the fault", look).await;
}

#[tokio::test]
async fn full_segments_are_put_side_by_side_without_waiting_for_retention() {
    let bucket = Bucket::new();
    let mut config = bucket.config(None);
    config.retention_interval = Duration::from_secs(3600);
    let node = TestNode::start(config).await;
    let (channel, end) = (&node.channel, 6 * SEGMENT);
    create(channel, 1, warm()).await;
    produce(channel, 0, 0..SEGMENT).await;
    uploaded(channel, 0, SEGMENT).await;

    bucket.inject(&[Operation::Put], Fault::Freeze);
    produce(channel, 0, SEGMENT..end + 1).await;
    strikes(&bucket, 5).await;
    until(channel, "the lag shows", |it| {
        it.tier.is_some_and(|it| it.upload_lag_ms > 0)
    })
    .await;

    bucket.heal();
    uploaded(channel, 0, end).await;
    let idle = until(channel, "a segment that only fills has no lag", |it| {
        it.tier.is_some_and(|it| it.upload_lag_ms == 0)
    });
    let tier = idle.await.tier.unwrap();
    assert_eq!(
        (tier.local_start_offset, tier.uploaded_end_offset),
        (0, end)
    );
    assert_eq!(tier.pending_bytes / VALUE_BYTES as i64, 1);
    assert_eq!(bucket.segments().len(), 6);
}

#[tokio::test]
async fn a_replica_keeps_its_records_until_it_has_seen_their_object() {
    let bucket = Bucket::new();
    let node = bucket.node().await;
    let (channel, end) = (&node.channel, 4 * SEGMENT);
    create(channel, 1, warm()).await;
    produce(channel, 0, 0..end).await;
    uploaded(channel, 0, end).await;
    paged(&bucket, channel, 0).await;

    bucket.inject(&[Operation::Size, Operation::Get], Fault::Fail);
    // Local retention goes on without uploads.
    let config = TopicConfig {
        tiered: Some(false),
        local_retention_bytes: Some(SEGMENT_BYTES as i64),
        ..Default::default()
    };
    alter(channel, config).await.unwrap();
    strikes(&bucket, 2).await;
    assert_reads(channel, 0, 0..end).await;

    bucket.heal();
    let tier = cold(channel, 0, 1).await.tier.unwrap();
    assert_eq!(tier.local_start_offset, end - SEGMENT);
    assert_reads(channel, 0, 0..end).await;

    alter(channel, tiered()).await.unwrap();
    cold(channel, 0, end).await;
}

#[tokio::test]
async fn a_replica_uploads_missing_segments_again_before_it_purges_their_records() {
    let bucket = Bucket::new();
    let node = bucket.node().await;
    let (channel, end) = (&node.channel, MANY);
    create(channel, 1, warm()).await;
    produce(channel, 0, 0..end).await;
    uploaded(channel, 0, end).await;
    paged(&bucket, channel, 3).await;
    let segments = bucket.segments();
    let contents = Vec::from_iter(segments.iter().map(|it| fs::read(it).unwrap()));
    fs::remove_file(&segments[0]).unwrap();
    fs::write(&segments[3], &contents[3][..100]).unwrap();
    fs::remove_file(&segments[30]).unwrap();

    alter(channel, tiered()).await.unwrap();
    cold(channel, 0, end).await;
    assert_reads(channel, 0, 0..end).await;
    for (segment, content) in segments.iter().zip(contents) {
        assert!(fs::read(segment).unwrap() == content, "{segment:?}");
    }
}

#[tokio::test]
async fn a_replica_keeps_the_records_of_a_missing_page_until_it_is_back() {
    let bucket = Bucket::new();
    let node = bucket.node().await;
    let (channel, end) = (&node.channel, MANY);
    create(channel, 1, warm()).await;
    produce(channel, 0, 0..end).await;
    uploaded(channel, 0, end).await;
    paged(&bucket, channel, 3).await;
    let page = bucket.pages().remove(1);
    let content = fs::read(&page).unwrap();
    fs::remove_file(&page).unwrap();

    alter(channel, tiered()).await.unwrap();
    let tier = cold(channel, 0, 1).await.tier.unwrap();
    assert_eq!(tier.local_start_offset, 2 * SEGMENT);
    assert_reads(channel, 0, 0..end).await;
    let file = page.file_name().unwrap().to_str().unwrap();
    eventually("health names the page", async || {
        let output = kelda(node.node.address(), &["cluster", "health"]).await;
        String::from_utf8(output.stdout)
            .unwrap()
            .contains(file)
            .then_some(())
    })
    .await;
    let said = kelda(node.node.address(), &["topic", "verify"])
        .await
        .stderr;
    let command = format!(
        "kelda topic trim {TOPIC} --partition 0 --before {}",
        4 * SEGMENT
    );
    assert!(String::from_utf8(said).unwrap().contains(&command));

    fs::write(&page, content).unwrap();
    cold(channel, 0, end).await;
    assert_reads(channel, 0, 0..end).await;
}

#[tokio::test]
async fn retention_counts_both_tiers_and_deletes_whole_pages_while_the_store_is_down() {
    let bucket = Bucket::new();
    let node = bucket.node().await;
    let (channel, end) = (&node.channel, 19 * SEGMENT);
    create(channel, 1, warm()).await;
    produce(channel, 0, 0..end).await;
    uploaded(channel, 0, end).await;
    alter(channel, tiered()).await.unwrap();
    cold(channel, 0, end).await;
    paged(&bucket, channel, 9).await;

    // The limit lies in the second segment of the second page.
    bucket.inject(&[Operation::Get], Fault::Freeze);
    let by_size = TopicConfig {
        retention_bytes: Some(16 * SEGMENT_BYTES as i64),
        ..Default::default()
    };
    alter(channel, by_size).await.unwrap();
    assert_trimmed(channel, 2 * SEGMENT).await;
    bucket.heal();
    assert_trimmed(channel, 3 * SEGMENT).await;
    assert_reads(channel, 0, 3 * SEGMENT..end).await;

    bucket.inject(&Operation::ALL, Fault::Freeze);
    let by_age = TopicConfig {
        retention_ms: Some(1000),
        ..Default::default()
    };
    alter(channel, by_age).await.unwrap();
    assert_trimmed(channel, end).await;
    bucket.heal();
}

#[tokio::test]
async fn cold_records_count_in_a_backlog() {
    let bucket = Bucket::new();
    let node = bucket.node().await;
    let (channel, end) = (&node.channel, 16 * SEGMENT);
    let config = TopicConfig {
        keep_until_settled: Some(true),
        retention_bytes: Some(16 * SEGMENT_BYTES as i64),
        ..tiered()
    };
    create(channel, 1, config).await;
    produce(channel, 0, 0..end).await;
    until(channel, "the log is purged", |it| {
        it.tier
            .is_some_and(|it| it.local_start_offset == end && it.local_bytes == 0)
    })
    .await;
    let full = append(channel, batch(0, [value(end)])).await.unwrap_err();
    assert_refused(&full, Code::ResourceExhausted, ErrorReason::BacklogFull);
}

#[tokio::test]
async fn a_purge_of_some_cold_records_makes_no_room_in_a_backlog() {
    let bucket = Bucket::new();
    let node = bucket.node().await;
    let (channel, end) = (&node.channel, 16 * SEGMENT);
    let config = TopicConfig {
        keep_until_settled: Some(true),
        retention_bytes: Some(16 * SEGMENT_BYTES as i64),
        ..warm()
    };
    create(channel, 1, config).await;
    produce(channel, 0, 0..end).await;
    // Storage keeps some purged offset rows, and retention checks the log between these steps.
    for kept in (8..16).rev() {
        let config = TopicConfig {
            local_retention_bytes: Some(kept * SEGMENT_BYTES as i64),
            ..Default::default()
        };
        alter(channel, config).await.unwrap();
        cold(channel, 0, end - kept * SEGMENT).await;
        let full = append(channel, batch(0, [value(end)])).await.unwrap_err();
        assert_refused(&full, Code::ResourceExhausted, ErrorReason::BacklogFull);
    }
}

#[tokio::test]
async fn a_move_copies_uploaded_records_only_while_the_store_is_down() {
    let (bucket, aside) = (Bucket::new(), tempfile::tempdir().unwrap());
    let mut arguments = bucket.arguments();
    arguments.push("--rebalance-interval=1h".to_owned());
    let arguments = Vec::from_iter(arguments.iter().map(String::as_str));
    let nodes = Cluster::start_with(&vec![arguments; 3]).await;
    nodes.create_topic(TOPIC, 1, 1).await;
    let first = nodes.leader(TOPIC, 0, None).await;
    let move_on = async |from: usize| {
        let to = (from + 1) % 3;
        let before = nodes[from].replicas_deleted();
        nodes.move_partition(TOPIC, 0, &[to]).await;
        nodes[from].deletes_replica(before).await;
        (to, cluster::channel(nodes[to].address()))
    };
    let channel = cluster::channel(nodes[first].address());
    eventually("the topic is tiered", || async {
        alter(&channel, warm()).await.ok()
    })
    .await;
    produce(&channel, 0, 0..SEGMENT + 1).await;
    uploaded(&channel, 0, SEGMENT).await;

    let (second, channel) = move_on(first).await;
    let moved = cold(&channel, 0, SEGMENT).await.tier.unwrap();
    assert_eq!(moved.local_bytes / VALUE_BYTES as i64, 1);
    let end = 2 * SEGMENT + 1;
    produce(&channel, 0, SEGMENT + 1..end).await;
    uploaded(&channel, 0, end).await;
    assert_reads(&channel, 0, 0..end).await;

    paged(&bucket, &channel, 0).await;
    fs::rename(bucket.path(), aside.path().join("store")).unwrap();
    let (_, channel) = move_on(second).await;
    assert_reads(&channel, 0, SEGMENT..end).await;
}

#[tokio::test]
async fn a_quiet_partition_uploads_its_last_records_when_they_are_old() {
    let bucket = Bucket::new();
    let node = bucket.node().await;
    let config = TopicConfig {
        // Longer than it takes to fall quiet.
        local_retention_ms: Some(10_000),
        ..tiered()
    };
    create(&node.channel, 1, config).await;
    produce(&node.channel, 0, 0..1).await;
    // A call would wake the partition.
    let look = || ready(bucket.segments().pop());
    eventually_after(Duration::from_secs(10), "the record is uploaded", look).await;
    cold(&node.channel, 0, 1).await;
    assert_reads(&node.channel, 0, 0..1).await;
}

#[tokio::test]
async fn the_records_of_transactions_become_cold_and_outlast_a_restart() {
    let (bucket, directory) = (Bucket::new(), tempfile::tempdir().unwrap());
    let config = || bucket.config(Some(directory.path()));
    let (node, end) = (TestNode::start(config()).await, 200);
    create(&node.channel, 2, tiered()).await;
    let mut service = TransactionServiceClient::new(node.channel.clone());
    let record = |offset| v1::LogRecord {
        value: Some(value(offset)),
        ..Default::default()
    };
    for start in (0..end).step_by(20) {
        let appends = (0..2).map(|partition| v1::TransactAppend {
            topic: TOPIC.to_owned(),
            partition: Some(partition),
            records: (start..start + 20).map(record).collect(),
            ..Default::default()
        });
        let request = v1::TransactRequest {
            appends: appends.collect(),
            ..Default::default()
        };
        service.transact(request).await.unwrap();
    }
    cold(&node.channel, 0, end).await;
    let node = node.restart(config()).await;
    for partition in 0..2 {
        cold(&node.channel, partition, end).await;
        assert_reads(&node.channel, partition, 0..end).await;
    }
}

#[tokio::test]
async fn a_damaged_batch_of_the_only_replica_holds_uploads_until_the_disk_needs_space() {
    let (bucket, directory) = (Bucket::new(), tempfile::tempdir().unwrap());
    let config = || bucket.config(Some(directory.path()));
    let node = TestNode::start(config()).await;
    create(&node.channel, 1, TopicConfig::default()).await;
    for offset in 0..3 {
        produce(&node.channel, 0, offset..offset + 1).await;
    }
    node.node.shutdown().await;
    rot::flip_after(directory.path(), &value(1)[100..116]);

    let node = TestNode::start(config()).await;
    retried("the topic is tiered", || alter(&node.channel, tiered()))
        .await
        .unwrap();
    let held = until(&node.channel, "the upload is overdue", |it| {
        it.tier
            .is_some_and(|it| it.local_start_offset > 0 && it.upload_lag_ms > 300)
    });
    assert_eq!(held.await.tier.unwrap().uploaded_end_offset, 1);

    let mut short = config();
    short.free_floor_bytes = 100 << 40;
    let node = node.restart(short).await;
    cold(&node.channel, 0, 3).await;
    assert_reads(&node.channel, 0, 0..1).await;
    assert_reads(&node.channel, 0, 2..3).await;
    let damaged = fetch(&node.channel, 0, 1).await.unwrap_err();
    assert_eq!(rot::damaged_range(&damaged), 1..2);
}

async fn lead_from(nodes: &Cluster, at: usize) -> Channel {
    let id = nodes.ids().await[at];
    eventually("the node leads", || async {
        let _ = transfer(nodes, 0, TOPIC, id).await;
        (nodes.topic(0, TOPIC).await.partitions.first()?.leader_id == Some(id)).then_some(())
    })
    .await;
    cluster::channel(nodes[at].address())
}

#[tokio::test]
async fn a_full_follower_frees_its_disk_and_later_serves_all_records() {
    let bucket = Bucket::new();
    let mut usual = bucket.arguments();
    usual.extend(["--rebalance-interval=1h", "--volume-bytes=1MiB"].map(str::to_owned));
    let arguments = Vec::from_iter(usual.iter().map(String::as_str));
    let mut nodes = Cluster::start_with(&vec![arguments; 3]).await;
    nodes.create_topic(TOPIC, 1, 3).await;
    let (channel, end) = (lead_from(&nodes, 2).await, 64 * SEGMENT);
    produce(&channel, 0, 0..end - 1).await;

    // All descriptions come after a record that the follower refuses.
    let channel = lead_from(&nodes, 0).await;
    nodes[2].kill();
    produce(&channel, 0, end - 1..end).await;
    let floor = ["--free-floor-bytes", "100TiB"].map(str::to_owned);
    nodes[2].options.arguments.extend(floor);
    nodes[2].start();
    nodes.ready().await;
    retried("the topic is tiered", || alter(&channel, warm()))
        .await
        .unwrap();
    cold(&channel, 0, end).await;
    eventually("the follower frees its disk", || {
        let volumes = files::volumes(nodes[2].directory());
        let bytes = volumes
            .iter()
            .map(|it| it.metadata().map_or(0, |it| it.blocks() * 512));
        ready((bytes.sum::<u64>() < 3 << 20).then_some(()))
    })
    .await;

    nodes[2].kill();
    nodes[2].options.arguments = usual;
    nodes[2].start();
    nodes.ready().await;
    assert_reads(&lead_from(&nodes, 2).await, 0, 0..end).await;
}
