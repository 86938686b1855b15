//! A table on a disk that is full or damaged.

use kelda_proto::v1::{self, ErrorReason};
use kelda_server::config::Config;
use support::{TestNode, config, wait::eventually};

use super::{delete, get, put, refused, request, send};
use crate::tables::fixtures::{compact, create, indexed};

#[tokio::test]
async fn a_table_deletes_expires_and_compacts_on_a_disk_at_its_floor() {
    let directory = tempfile::tempdir().unwrap();
    let config = config(Some(directory.path()));
    let node = TestNode::start(config.clone()).await;
    create(&node.channel, 1, indexed()).await;
    for key in ["kept", "kept", "deleted"] {
        put(&node.channel, key, "value").await.unwrap();
    }
    let lock = v1::PutKeyRequest {
        ttl_ms: Some(2000),
        ..request("lock", "worker", None)
    };
    send(&node.channel, lock).await.unwrap();
    let disk = rustix::fs::statvfs(directory.path()).unwrap();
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
    let partition = compact(channel).await.remove(0);
    // One value and two tombstones are left.
    assert_eq!((partition.hold, partition.compacted_records), (0, 3));
}
