//! A table on a disk that is full or damaged.

use std::path::Path;

use kelda_proto::v1::{self, ErrorReason, put_key_request::Condition};
use kelda_server::config::Config;
use support::{TestNode, config, rot, wait::eventually};

use super::{delete, get, put, refused, request, send, streams};
use crate::tables::fixtures::{TOPIC, accept_loss, compact, create, describe, indexed, tables};

/// Leaves a key that was written twice, a deleted one and an expired one, on a node that is at its floor.
async fn delete_and_expire_at_the_floor(directory: &Path, table: v1::TopicConfig) -> TestNode {
    let config = config(Some(directory));
    let node = TestNode::start(config.clone()).await;
    create(&node.channel, 1, table).await;
    for key in ["kept", "kept", "deleted"] {
        put(&node.channel, key, "value").await.unwrap();
    }
    let lock = v1::PutKeyRequest {
        ttl_ms: Some(2000),
        ..request("lock", "worker", None)
    };
    send(&node.channel, lock).await.unwrap();
    let disk = rustix::fs::statvfs(directory).unwrap();
    let free_floor_bytes = disk.f_bavail * disk.f_frsize / 2 * 3;
    let node = node
        .restart(Config {
            free_floor_bytes,
            ..config
        })
        .await;
    let channel = &node.channel;

    refused(put(channel, "new", "value").await, ErrorReason::DiskFull);
    delete(channel, "deleted").await;
    let expired = eventually("the lock expires", async || {
        get(channel, "lock").await.err()
    });
    assert_eq!(expired.await.code(), tonic::Code::NotFound);
    node
}

#[tokio::test]
async fn a_table_deletes_expires_and_compacts_on_a_disk_at_its_floor() {
    let directory = tempfile::tempdir().unwrap();
    let node = delete_and_expire_at_the_floor(directory.path(), indexed()).await;
    let partition = compact(&node.channel).await.remove(0);
    // One value and two tombstones are left.
    assert_eq!((partition.hold, partition.compacted_records), (0, 3));
}

#[tokio::test]
async fn a_table_without_compaction_deletes_and_expires_on_a_disk_at_its_floor() {
    let directory = tempfile::tempdir().unwrap();
    let table = v1::TopicConfig {
        compact: Some(false),
        ..indexed()
    };
    let node = delete_and_expire_at_the_floor(directory.path(), table).await;
    assert_eq!(describe(&node.channel).await.unwrap()[0].end_offset, 6);
}

#[tokio::test]
async fn damage_costs_no_key_that_was_written_after_it_and_gives_no_old_value() {
    let directory = tempfile::tempdir().unwrap();
    let config = || config(Some(directory.path()));
    let node = TestNode::start(config()).await;
    create(&node.channel, 1, indexed()).await;
    let damaged = "7f3a9c1e5b8d2f6a4c0e9b7d, and the rest";
    for (key, value) in [("stale", "old"), ("stale", damaged), ("newer", "sound")] {
        put(&node.channel, key, value).await.unwrap();
    }
    node.node.shutdown().await;
    rot::flip_payload(directory.path(), &damaged[..24]);
    let node = TestNode::start(config()).await;
    let channel = &node.channel;

    assert_eq!(get(channel, "newer").await.unwrap().revision, Some(2));
    for key in ["stale", "unknown"] {
        let details = refused(get(channel, key).await, ErrorReason::CorruptData);
        assert_eq!(details["from_offset"], "1");
    }
    let conditional = |key, revision| {
        send(
            channel,
            request(key, "next", Some(Condition::IfRevision(revision))),
        )
    };
    let (stale, newer) = tokio::join!(conditional("stale", 0), conditional("newer", 2));
    refused(stale, ErrorReason::CorruptData);
    newer.unwrap();
    let revision = put(channel, "stale", "again").await.unwrap();
    assert_eq!(
        get(channel, "stale").await.unwrap().revision,
        Some(revision)
    );
    delete(channel, "stale").await;
    refused(get(channel, "stale").await, ErrorReason::KeyNotFound);
    assert!(describe(channel).await.unwrap()[0].has_lost_records);
}

#[tokio::test]
async fn after_damage_at_the_end_is_accepted_each_key_has_its_newest_remaining_value() {
    for (settings, offsets) in [(indexed(), &[1, 3][..]), (streams(), &[0, 1, 3])] {
        let directory = tempfile::tempdir().unwrap();
        let config = || config(Some(directory.path()));
        let node = TestNode::start(config()).await;
        create(&node.channel, 1, settings).await;
        let damaged = "7f3a9c1e5b8d2f6a4c0e9b7d, and the rest";
        for value in ["oldest", "older", damaged] {
            put(&node.channel, "key", value).await.unwrap();
        }
        node.node.shutdown().await;
        rot::flip_payload(directory.path(), &damaged[..24]);
        let mut node = TestNode::start(config()).await;
        let status = get(&node.channel, "key").await.unwrap_err();
        assert!(status.message().contains("--accept-loss"), "{status:?}");

        accept_loss(&node.channel).await;
        for _ in 0..2 {
            assert_eq!(get(&node.channel, "key").await.unwrap().revision, Some(1));
            refused(get(&node.channel, "other").await, ErrorReason::KeyNotFound);
            let list = v1::ListKeysRequest {
                topic: TOPIC.into(),
                ..Default::default()
            };
            let listed = tables(&node.channel).list_keys(list).await.unwrap();
            assert_eq!(listed.get_ref().entries.len(), 1);
            let fetch = v1::FetchRequest {
                topic: TOPIC.into(),
                ..Default::default()
            };
            let read = node
                .consume()
                .fetch(fetch)
                .await
                .unwrap()
                .into_inner()
                .records;
            assert_eq!(Vec::from_iter(read.iter().map(|it| it.offset)), offsets);
            node = node.restart(config()).await;
        }
    }
}
