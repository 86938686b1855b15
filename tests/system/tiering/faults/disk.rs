//! A topic that is larger than the disk.

use kelda_proto::v1::{ErrorReason, TopicConfig};
use kelda_server::config::Config;
use support::{TestNode, assert_refused, disk::SmallDisk, panics, wait::eventually};
use tonic::{Code, transport::Channel};

use crate::tiering::fixtures::{
    Bucket, Fault, Operation, append, assert_reads_sized, batch, create, describe, kelda, retried,
    sized_value, tiered, uploaded,
};

const DISK_BYTES: u64 = 64 << 20;
const RECORD_BYTES: usize = 256 << 10;
/// This many records have the size of the disk.
const DISK_RECORDS: i64 = DISK_BYTES as i64 / RECORD_BYTES as i64;

fn config(bucket: &Bucket, disk: &SmallDisk) -> Config {
    let mut config = bucket.config(Some(&disk.data_dir()));
    config.free_floor_bytes = 24 << 20;
    config.tier.segment_bytes = 2 << 20;
    config
}

/// Returns nothing if the disk is full.
async fn store(channel: &Channel, offset: i64) -> Option<()> {
    let call = || append(channel, batch(0, [sized_value(offset, RECORD_BYTES)]));
    match retried("the node answers", call).await {
        Ok(stored) => {
            assert_eq!(stored, offset);
            Some(())
        }
        Err(status) => {
            assert_refused(&status, Code::ResourceExhausted, ErrorReason::DiskFull);
            None
        }
    }
}

#[tokio::test]
#[ignore = "needs root: make test-all"]
async fn a_topic_of_ten_times_the_disk_is_read_back_whole() {
    let Some(disk) = SmallDisk::mount(DISK_BYTES) else {
        return;
    };
    let bucket = Bucket::new();
    let node = TestNode::start(config(&bucket, &disk)).await;
    create(&node.channel, 1, tiered()).await;
    let end = 10 * DISK_RECORDS;
    for offset in 0..end {
        // The producer may be faster than the uploads.
        eventually("the disk has room", || store(&node.channel, offset)).await;
    }
    uploaded(&node.channel, 0, end).await;
    let segments = bucket.segments();
    let stored: u64 = segments
        .iter()
        .map(|it| it.metadata().map_or(0, |it| it.len()))
        .sum();
    assert!(stored >= 10 * DISK_BYTES, "only {stored} bytes");
    let node = node.restart(config(&bucket, &disk)).await;
    assert_reads_sized(&node.channel, 0, 0..end, RECORD_BYTES).await;
    node.node.shutdown().await;
    panics::assert_none();
}

#[tokio::test]
#[ignore = "needs root: make test-all"]
async fn a_store_that_stays_down_ends_in_disk_full_and_never_in_a_gap() {
    let Some(disk) = SmallDisk::mount(DISK_BYTES) else {
        return;
    };
    let bucket = Bucket::new();
    let node = TestNode::start(config(&bucket, &disk)).await;
    // The default of an hour must give way to the disk.
    let topic = TopicConfig {
        local_retention_ms: None,
        ..tiered()
    };
    create(&node.channel, 1, topic).await;
    let mut end = 0;
    while store(&node.channel, end).await.is_some() {
        end += 1;
        if end == 16 {
            uploaded(&node.channel, 0, 1).await;
            bucket.inject(&Operation::ALL, Fault::Fail);
        }
        assert!(end < 2 * DISK_RECORDS, "the records are in neither tier");
    }
    assert!(end > DISK_RECORDS / 5, "only {end} records have an ack");

    let node = node.restart(config(&bucket, &disk)).await;
    let full = describe(&node.channel, 0).await;
    assert_eq!(
        (full.log_start_offset, full.end_offset),
        (Some(0), Some(end))
    );
    assert_reads_sized(&node.channel, 0, 16..end, RECORD_BYTES).await;

    bucket.heal();
    for offset in end..end + DISK_RECORDS {
        eventually("the disk has room", || store(&node.channel, offset)).await;
    }
    assert_reads_sized(&node.channel, 0, 0..end + DISK_RECORDS, RECORD_BYTES).await;
    node.node.shutdown().await;
    panics::assert_none();
}

#[tokio::test]
#[ignore = "needs root: make test-all"]
async fn a_backup_that_is_larger_than_the_disk_is_restored() {
    let Some(disk) = SmallDisk::mount(DISK_BYTES) else {
        return;
    };
    let (bucket, backups) = (Bucket::new(), tempfile::tempdir().unwrap());
    let source = bucket.node().await;
    create(&source.channel, 1, tiered()).await;
    let end = DISK_RECORDS + 16;
    for offset in 0..end {
        store(&source.channel, offset).await.unwrap();
    }
    let target = TestNode::start(config(&bucket, &disk)).await;
    for (node, command) in [(&source, "create"), (&target, "restore")] {
        let arguments = ["backup", command, backups.path().to_str().unwrap()];
        let output = kelda(node.node.address(), &arguments).await;
        assert!(output.status.success(), "{output:?}");
    }
    assert_reads_sized(&target.channel, 0, 0..end, RECORD_BYTES).await;
    target.node.shutdown().await;
    panics::assert_none();
}
