//! Backups of a tiered topic, and their restores.

use std::fs;

use serde_json::{Value, json};
use support::{TestNode, wait::eventually};
use tempfile::TempDir;

use crate::tiering::fixtures::{
    Bucket, Fault, Operation, assert_reads, cold, create, describe, fetch, kelda, produce, tiered,
};

const END: i64 = 1024;

async fn history() -> (Bucket, TestNode, TempDir) {
    let bucket = Bucket::new();
    let node = Box::pin(bucket.node()).await;
    create(&node.channel, 1, tiered()).await;
    produce(&node.channel, 0, 0..END).await;
    cold(&node.channel, 0, END).await;
    (bucket, node, tempfile::tempdir().unwrap())
}

/// The JSON of a command that succeeds, or else its standard error.
async fn backup(node: &TestNode, location: &TempDir, line: &str) -> Result<Value, String> {
    let mut words = vec!["backup"];
    words.extend(line.split(' '));
    words.extend([location.path().to_str().unwrap(), "-o", "json"]);
    let output = kelda(node.node.address(), &words).await;
    match output.status.success() {
        true => Ok(serde_json::from_slice(&output.stdout).unwrap()),
        false => Err(String::from_utf8(output.stderr).unwrap()),
    }
}

#[tokio::test]
async fn an_outage_is_no_gap_and_a_later_backup_does_not_read_the_history_again() {
    let (bucket, node, location) = history().await;
    for fault in [Fault::Fail, Fault::Freeze] {
        bucket.inject(&[Operation::Get], fault);
        let line = "create --skip-unavailable --allow-gaps --timeout=2s";
        let error = backup(&node, &location, line).await.unwrap_err();
        assert!(error.contains("cannot read partition 0"), "{error}");
        bucket.heal();
    }
    assert_reads(&node.channel, 0, 0..END).await;
    let first = backup(&node, &location, "create").await.unwrap();
    assert_eq!(first["gaps"], json!([]));

    let before = bucket.count(Operation::Get);
    let second = backup(&node, &location, "create").await.unwrap();
    assert_eq!(second["copied_bytes"], 0);
    // A page, an index and a block, for the one batch that it compares.
    assert!(bucket.count(Operation::Get) - before <= 3);
}

#[tokio::test]
async fn a_restore_uploads_while_retention_is_held_and_needs_a_flag_without_a_tier() {
    let (_bucket, node, location) = history().await;
    backup(&node, &location, "create").await.unwrap();

    let other = Bucket::new();
    let with_tier = Box::pin(other.node()).await;
    backup(&with_tier, &location, "restore").await.unwrap();
    cold(&with_tier.channel, 0, END).await;
    assert_reads(&with_tier.channel, 0, 0..END).await;

    let plain = Box::pin(TestNode::ephemeral()).await;
    let error = backup(&plain, &location, "restore").await.unwrap_err();
    assert!(error.contains("--untiered"), "{error}");
    backup(&plain, &location, "restore --untiered")
        .await
        .unwrap();
    assert_eq!(describe(&plain.channel, 0).await.tier, None);
    assert_reads(&plain.channel, 0, 0..END).await;
}

#[tokio::test]
async fn an_object_that_is_put_back_is_read_again_and_fills_the_gap_of_a_backup() {
    let (bucket, node, location) = history().await;
    let segments = bucket.segments();
    let bytes = fs::read(&segments[0]).unwrap();
    fs::remove_file(&segments[0]).unwrap();
    let first = backup(&node, &location, "create --allow-gaps").await;
    assert_ne!(first.unwrap()["gaps"], json!([]));

    fs::write(&segments[0], bytes).unwrap();
    eventually("the node forgets the damage", || async {
        fetch(&node.channel, 0, 0).await.ok()
    })
    .await;
    let second = backup(&node, &location, "create").await.unwrap();
    assert_eq!(second["gaps"], json!([]));
    assert_ne!(second["copied_bytes"], 0);
}
