//! A backup is of one moment, while writers go on.

use kelda_proto::v1::{
    self, ErrorReason, backup_service_client::BackupServiceClient,
    group_service_client::GroupServiceClient, topic_service_client::TopicServiceClient,
};
use serde_json::json;
use support::{
    TestNode, assert_refused,
    cluster::{Cluster, channel},
    wait::eventually,
};
use tokio::task::JoinSet;
use tonic::{Code, transport::Channel};

use super::fixtures::{append, appending, transact};
use crate::cluster::backup::operator::{Operator, assert_same, text};

const WRITERS: i32 = 4;

/// Commits one record of `input` for the writer's consumer group, with an output in its partition of both topics.
fn transfer(writer: i32, offset: i64) -> v1::TransactRequest {
    let commit = v1::TransactCommit {
        group: format!("g{writer}"),
        topic: "input".to_owned(),
        from_offset: offset,
        offset: offset + 1,
        ..Default::default()
    };
    v1::TransactRequest {
        commits: vec![commit],
        idempotency_key: format!("{writer}-{offset}"),
        ordered: writer == 0,
        ..appending(["left", "right"].map(|it| append(it, writer, &["v"])))
    }
}

async fn end_offset(channel: &Channel, topic: &str, partition: i32) -> Option<i64> {
    let request = v1::ListOffsetsRequest {
        topic: topic.to_owned(),
        partitions: vec![partition],
        position: Some(v1::StartPosition::latest()),
        topic_id: None,
    };
    let mut service = TopicServiceClient::new(channel.clone());
    let listed = service.list_offsets(request).await.ok()?.into_inner();
    Some(listed.offsets[0].end_offset)
}

/// The committed offset of a writer, and its outputs in both topics.
async fn progress(channel: &Channel, writer: i32) -> Option<[i64; 3]> {
    let request = v1::FetchOffsetsRequest {
        group: format!("g{writer}"),
        topic: "input".to_owned(),
    };
    let mut service = GroupServiceClient::new(channel.clone());
    let fetched = service.fetch_offsets(request).await.ok()?.into_inner();
    Some([
        fetched.offsets.first()?.offset,
        end_offset(channel, "left", writer).await?,
        end_offset(channel, "right", writer).await?,
    ])
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn backups_under_transfers_restore_each_one_with_its_commit() {
    let mut operator = Operator::of(Cluster::start(3).await);
    for (topic, partitions) in [("input", 1), ("left", WRITERS), ("right", WRITERS)] {
        operator.cluster.create_topic(topic, partitions, 3).await;
    }
    operator.script("seq 20000 | kelda produce input");
    let (node, mut writers) = (channel(operator.cluster[0].address()), JoinSet::new());
    for writer in 0..WRITERS {
        let node = node.clone();
        writers.spawn(async move {
            for offset in 0..i64::MAX {
                let commits = async || transact(&node, transfer(writer, offset)).await.ok();
                eventually("a transfer commits", commits).await;
            }
        });
    }
    let mut backups = Vec::new();
    for has_lost_node in [false, false, true] {
        if has_lost_node {
            operator.cluster[2].kill();
        }
        let mut before = Vec::new();
        for writer in 0..WRITERS {
            before.push(eventually("it writes", async || progress(&node, writer).await).await[0]);
        }
        backups.push((operator.json("backup create b"), before));
    }
    writers.shutdown().await;

    for (created, before) in backups {
        operator.cluster = Cluster::single().await;
        let restored = operator.json(&format!(
            "backup restore b --backup {}",
            text(&created["id"])
        ));
        let node = channel(operator.cluster[0].address());
        for (writer, before) in (0..).zip(before) {
            let found = eventually("it is back", async || progress(&node, writer).await).await;
            assert_eq!(found, [found[0]; 3], "writer {writer}");
            assert!(found[0] >= before);
        }
        assert_eq!(restored["may_tear_transactions"], false);
    }
}

#[tokio::test]
async fn a_cut_keeps_its_consumer_groups_until_it_is_released() {
    let node = TestNode::ephemeral().await;
    let left = node.create_topic("left", 1).await;
    node.create_topic("right", 1).await;
    node.create_topic("input", 1).await;
    node.produce_values("input", &["a", "b"]).await;
    let service = || BackupServiceClient::new(node.channel.clone());
    let take = async || {
        let topics = vec!["left".to_owned(), "absent".to_owned()];
        let taken = service().take_cut(v1::TakeCutRequest { topics }).await;
        taken.ok().map(tonic::Response::into_inner)
    };
    assert_eq!(take().await, Some(v1::TakeCutResponse::default()));

    transact(&node.channel, transfer(0, 0)).await.unwrap();
    let v1::TakeCutResponse { cut_id, partitions } = eventually("a cut", take).await;
    let ends = partitions.iter().map(|it| (it.topic_id, it.end_offset));
    assert_eq!(Vec::from_iter(ends), [(left.id, 1)]);
    transact(&node.channel, transfer(0, 1)).await.unwrap();
    let committed = async |cut_id| {
        let group = "g0".to_owned();
        let request = v1::ExportGroupRequest { group, cut_id };
        let mut pages = service().export_group(request).await?.into_inner();
        let page = pages.message().await?.unwrap().page.unwrap();
        Ok::<_, tonic::Status>(page.partitions[0].offset())
    };
    assert_eq!(committed(cut_id).await.unwrap(), 1);
    assert_eq!(committed(0).await.unwrap(), 2);

    let nothing = v1::HoldCutRequest {
        cut_id,
        ..Default::default()
    };
    service().hold_cut(nothing).await.unwrap();
    let refusal = committed(cut_id).await.unwrap_err();
    assert_refused(&refusal, Code::InvalidArgument, ErrorReason::InvalidField);
}

/// One node that has had a transaction.
async fn with_homes() -> Operator {
    let cluster = Cluster::start_with(&[["--retention-interval", "100ms"]]).await;
    cluster.create_topic("other", 1, 1).await;
    let node = channel(cluster[0].address());
    let commits = async || {
        transact(&node, appending([append("other", 0, &["v"])]))
            .await
            .ok()
    };
    eventually("a transaction commits", commits).await;
    Operator::of(cluster)
}

#[tokio::test]
async fn compaction_waits_at_a_cut_until_it_is_copied() {
    let operator = with_homes().await;
    operator.ok("topic create orders --compact");
    for key in 0..4 {
        operator.produce("orders", &format!("k{key}"), 75);
    }
    let mut expected = operator.records("orders");
    expected.retain(|it| {
        ["0/74/", "0/149/", "0/224/", "0/299/"]
            .iter()
            .any(|at| it.starts_with(at))
    });
    let running = operator.begin_backup("").await;
    operator.produce("orders", "k3", 1);
    operator.start("topic compact orders").wait();
    operator.speed_up("bytes-out");
    running.wait().exited(0);
    // The records that were copied before the pass stay in the backup.
    let mut restored = operator.restored("b");
    assert!(restored.len() < 300 && !restored.iter().any(|it| it.starts_with("0/300/")));
    restored.retain(|it| expected.contains(it));
    assert_same(&restored, &expected);

    operator.ok("topic compact orders");
    assert!(
        !operator
            .records("orders")
            .iter()
            .any(|it| it.starts_with("0/299/"))
    );
}

#[tokio::test]
async fn records_that_are_settled_after_a_cut_stay_until_they_are_copied() {
    let operator = with_homes().await;
    for topic in ["orders", "unsaved"] {
        operator.ok(&format!("topic create {topic} --keep-until-settled"));
        operator.produce(topic, "key", 200);
        operator.ok(&format!("consume {topic} -g {topic} --max 1"));
    }
    let running = operator.begin_backup("--topic orders").await;
    let is_deleted = async |topic| {
        let logs = operator.json(&format!("topic describe {topic}"));
        (logs["partitions"][0]["log_start_offset"] == 200).then_some(())
    };
    for topic in ["orders", "unsaved"] {
        operator.ok(&format!("group reset {topic} --to latest"));
    }
    eventually("retention has run", async || is_deleted("unsaved").await).await;
    operator.speed_up("bytes-out");
    let created = running.wait().exited(0).json();
    assert_eq!(created["gaps"], json!([]));
    assert!(created["records"].as_i64() >= Some(199));
    eventually("the hold has ended", async || is_deleted("orders").await).await;
}

#[tokio::test]
async fn a_backup_takes_another_cut_if_a_topic_of_the_first_is_deleted() {
    let operator = with_homes().await;
    operator.ok("topic create orders");
    operator.produce("orders", "key", 300);
    let running = operator.begin_backup("").await;
    let node = channel(operator.cluster[0].address());
    let later = appending([append("other", 0, &["later"])]);
    transact(&node, later).await.unwrap();
    let expected = operator.records("other").len();
    operator.ok("topic delete orders --yes");
    operator.speed_up("bytes-out");
    let created = running.wait().exited(0).json();
    assert_eq!(created["records"], json!(expected));
    assert_eq!(created["may_tear_transactions"], json!(false));
}
