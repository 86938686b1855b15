//! `AddJob`.

use futures::future::join_all;
use kelda_proto::v1::{
    self, GroupMode, SettleAction, group_service_client::GroupServiceClient,
    job_service_client::JobServiceClient,
};
use support::{TestNode, config, queue, record, refusals::assert_invalid_fields};
use tonic::{Code, Status};

async fn create_group(node: &TestNode, group: &str, mode: GroupMode) {
    let request = v1::CreateGroupRequest {
        group: group.to_owned(),
        topics: queue::topics(),
        mode: mode.into(),
        ..Default::default()
    };
    GroupServiceClient::new(node.channel.clone())
        .create_group(request)
        .await
        .unwrap();
}

fn job(group: &str, key: &str) -> v1::AddJobRequest {
    v1::AddJobRequest {
        topic: "orders".to_owned(),
        group: group.to_owned(),
        unique_key: key.to_owned(),
        record: Some(record(key)),
        ..Default::default()
    }
}

async fn add(node: &TestNode, job: v1::AddJobRequest) -> Result<(bool, i64), Status> {
    let response = JobServiceClient::new(node.channel.clone())
        .add_job(job)
        .await?
        .into_inner();
    Ok((response.added.unwrap(), response.offset.unwrap()))
}

async fn work(node: &TestNode, action: SettleAction) {
    let lease = queue::receive(&node.channel, "q").await;
    queue::settle(&node.channel, "q", &lease, action).await;
}

#[tokio::test]
async fn one_of_many_callers_adds_the_job_and_its_key_outlasts_a_restart_and_a_retry() {
    let directory = tempfile::tempdir().unwrap();
    let node = TestNode::start(config(Some(directory.path()))).await;
    node.create_topic("orders", 1).await;
    create_group(&node, "q", GroupMode::Queue).await;
    let mut outcomes =
        join_all((0..20).map(|_| async { add(&node, job("q", "a")).await.unwrap() })).await;
    outcomes.retain(|it| *it != (false, 0));
    assert_eq!(outcomes, [(true, 0)]);

    let node = node.restart(config(Some(directory.path()))).await;
    for action in [SettleAction::Nack, SettleAction::Ack] {
        assert_eq!(add(&node, job("q", "a")).await.unwrap(), (false, 0));
        work(&node, action).await;
    }
    let once = |key| v1::AddJobRequest {
        idempotency_key: "once".to_owned(),
        record: Some(record("a")),
        ..job("q", key)
    };
    assert_eq!(add(&node, once("a")).await.unwrap(), (true, 1));
    work(&node, SettleAction::Ack).await;
    assert_eq!(add(&node, once("a")).await.unwrap(), (true, 1));
    add(&node, once("b")).await.unwrap_err();
    assert_eq!(node.values("orders", 0, 0).await, ["a", "a"]);
}

#[tokio::test]
async fn a_duplicate_takes_no_room_in_its_topic() {
    let node = TestNode::ephemeral().await;
    node.create_topic("orders", 1).await;
    create_group(&node, "q", GroupMode::Queue).await;
    let mut sizes = Vec::new();
    for is_added in [true, false] {
        assert_eq!(add(&node, job("q", "a")).await.unwrap(), (is_added, 0));
        let request = v1::GetTopicRequest {
            name: "orders".to_owned(),
            topic_id: None,
        };
        let found = node.topics().get_topic(request).await.unwrap().into_inner();
        sizes.push(found.topic.unwrap().partitions[0].size_bytes.unwrap());
    }
    assert_eq!(sizes[0], sizes[1]);
}

#[tokio::test]
async fn a_job_that_no_queue_would_settle_is_refused() {
    let node = TestNode::ephemeral().await;
    node.create_topic("orders", 1).await;
    node.create_topic("unread", 1).await;
    assert_eq!(
        add(&node, job("q", "a")).await.unwrap_err().code(),
        Code::NotFound
    );
    create_group(&node, "q", GroupMode::Queue).await;
    create_group(&node, "log", GroupMode::Log).await;
    let unread = v1::AddJobRequest {
        topic: "unread".to_owned(),
        ..job("q", "a")
    };
    for (job, code) in [
        (job("gone", "a"), Code::NotFound),
        (job("log", "a"), Code::FailedPrecondition),
        (unread, Code::FailedPrecondition),
    ] {
        assert_eq!(add(&node, job).await.unwrap_err().code(), code);
    }
    for key in ["", &"k".repeat(1025)] {
        assert_invalid_fields(
            &add(&node, job("q", key)).await.unwrap_err(),
            &["unique_key"],
        );
    }
    assert_eq!(add(&node, job("q", "a")).await.unwrap(), (true, 0));
}
