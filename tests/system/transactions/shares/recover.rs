//! `cluster recover` finishes the transactions that a node has stopped in the middle of.

use std::fs;

use kelda_proto::v1::group_service_client::GroupServiceClient;
use serde_json::{Value, json};
use support::{record, rot::flip_payload};
use tempfile::TempDir;

use super::*;

const MARK: &str = "<marked>";

fn receive() -> v1::ReceiveRequest {
    v1::ReceiveRequest {
        group: "workers".to_owned(),
        topics: Some(v1::GroupTopics {
            names: vec!["input".to_owned()],
            ..Default::default()
        }),
        mode: v1::GroupMode::Queue.into(),
        start: Some(v1::StartPosition::at(0)),
        records_max: 1,
        wait_ms_max: 5000,
        ..Default::default()
    }
}

async fn lease(node: &TestNode) -> v1::GroupRecords {
    eventually("a record is leased", async || {
        let mut service = GroupServiceClient::new(node.channel.clone());
        service
            .receive(receive())
            .await
            .ok()?
            .into_inner()
            .leases
            .pop()
    })
    .await
}

/// A node in `data` has published one share of a transaction. Another share, an ack and a commit are only staged.
async fn stop_in_the_middle() -> TempDir {
    let root = tempfile::tempdir().unwrap();
    let node = TestNode::start(config(Some(&root.path().join("data")))).await;
    node.create_topic("input", 1).await;
    node.create_topic("left", 1).await;
    let right = node.create_topic("right", 1).await;
    node.produce_values("input", &["first", "second"]).await;
    let whole = appending([append("left", 0, &["whole"])]);
    transact(&node.channel, whole).await.unwrap();
    let lock = Share::new(&right, 1, record("undecided"), true);
    lock.stage(&node).await.unwrap();
    let marked = format!("{MARK}.");
    let request = v1::TransactRequest {
        acks: vec![v1::TransactAck {
            group: "workers".to_owned(),
            topic: "input".to_owned(),
            lease_id: lease(&node).await.lease_id,
            ranges: vec![v1::OffsetRange {
                start_offset: 0,
                end_offset: 1,
            }],
            ..Default::default()
        }],
        commits: vec![v1::TransactCommit {
            group: "readers".to_owned(),
            topic: "input".to_owned(),
            offset: 1,
            ..Default::default()
        }],
        ..appending([append("left", 0, &["v"]), append("right", 0, &[&marked])])
    };
    tokio::select! {
        ended = transact(&node.channel, request) => panic!("it has passed the lock: {ended:?}"),
        _ = eventually("one share is visible", async || node.values("left", 0, 1).await.pop()) => {}
    }
    node.node.shutdown().await;
    root
}

async fn recover(root: &Path, exit: i32) -> (Value, TestNode) {
    let mut command = Command::new(Build::This.path());
    command.args("cluster recover data --to new --yes -o json".split(' '));
    let output = command.env_clear().current_dir(root).output().unwrap();
    assert_eq!(output.status.code(), Some(exit), "{output:?}");
    fs::remove_dir_all(root.join("data")).unwrap();
    let node = TestNode::start(config(Some(&root.join("new")))).await;
    (serde_json::from_slice(&output.stdout).unwrap(), node)
}

async fn first_leased(node: &TestNode) -> i64 {
    lease(node).await.records[0].offset
}

#[tokio::test]
async fn a_recovery_publishes_a_decided_transaction_with_its_ack_and_its_commit() {
    let root = stop_in_the_middle().await;
    let (report, node) = recover(root.path(), 0).await;
    assert_eq!(report["torn_transactions"], json!([]));
    assert_eq!(report["transactions"]["may_tear"], false);
    assert_eq!(node.values("left", 0, 0).await, ["whole", "v"]);
    assert_eq!(node.values("right", 0, 0).await, [format!("{MARK}.")]);
    assert_eq!(first_leased(&node).await, 1);
    let request = v1::FetchOffsetsRequest {
        group: "readers".to_owned(),
        ..Default::default()
    };
    let mut service = GroupServiceClient::new(node.channel.clone());
    let found = service.fetch_offsets(request).await.unwrap().into_inner();
    assert_eq!(found.offsets[0].offset, 1);
}

#[tokio::test]
async fn a_recovery_names_a_transaction_whose_share_is_lost_and_delivers_its_input_again() {
    let root = stop_in_the_middle().await;
    flip_payload(&root.path().join("data"), MARK);
    let (report, node) = recover(root.path(), 6).await;
    let torn = report["torn_transactions"].as_array().unwrap();
    assert_eq!(torn.len(), 1, "{report}");
    assert_eq!(torn[0]["lost_shares"], json!(["topic right, partition 0"]));
    assert_eq!(node.values("left", 0, 0).await, ["whole", "v"]);
    assert_eq!(first_leased(&node).await, 0);
}
