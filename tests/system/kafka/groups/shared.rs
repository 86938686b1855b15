//! The same consumer group through both ports.

use std::time::Duration;

use kelda_kafka::{ErrorCode, messages::ListGroupsRequest};
use kelda_proto::v1::{
    self, ErrorReason, backup_service_client::BackupServiceClient,
    group_service_client::GroupServiceClient, reset_offsets_request::Target,
    subscribe_request::Message, subscribe_response::Event,
};
use support::{
    TestNode, assert_refused, kafka,
    wait::{eventually, soon},
};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Status, Streaming, transport::Channel};

use super::member::*;

type Stream = (
    mpsc::Sender<v1::SubscribeRequest>,
    Streaming<v1::SubscribeResponse>,
);

fn service(node: &TestNode) -> GroupServiceClient<Channel> {
    GroupServiceClient::new(node.channel.clone())
}

fn topics() -> v1::GroupTopics {
    v1::GroupTopics {
        names: vec![TOPIC.to_owned()],
        prefix: String::new(),
    }
}

async fn describe(node: &TestNode) -> v1::DescribeGroupResponse {
    let request = v1::DescribeGroupRequest {
        group: GROUP.to_owned(),
    };
    service(node)
        .describe_group(request)
        .await
        .unwrap()
        .into_inner()
}

/// Joins through gRPC, and returns the offsets of its partitions.
async fn subscribe(node: &TestNode) -> Result<(Stream, Vec<Option<i64>>), Status> {
    let message = Some(Message::Hello(v1::SubscribeHello {
        group: GROUP.to_owned(),
        topics: Some(topics()),
        session_timeout_ms: 600_000,
        ..Default::default()
    }));
    let (requests, outgoing) = mpsc::channel(1);
    requests
        .send(v1::SubscribeRequest { message })
        .await
        .unwrap();
    let mut events = node
        .consume()
        .subscribe(ReceiverStream::new(outgoing))
        .await?
        .into_inner();
    loop {
        if let Some(Event::Assign(assign)) =
            soon("an event", events.message()).await?.unwrap().event
        {
            let offsets = assign.partitions.iter().map(|it| it.offset).collect();
            return Ok(((requests, events), offsets));
        }
    }
}

async fn topic(node: &TestNode, name: &str) -> v1::Topic {
    let request = v1::GetTopicRequest {
        name: name.to_owned(),
        topic_id: None,
    };
    node.topics()
        .get_topic(request)
        .await
        .unwrap()
        .into_inner()
        .topic
        .unwrap()
}

#[tokio::test]
async fn a_service_moves_to_grpc_and_back_and_members_never_mix() {
    let (node, mut member) = start().await;
    node.create_topic("other", 1).await;
    node.produce_at(TOPIC, 0, &[1, 2, 3]).await;
    member.lead().await;
    assert_eq!(
        member
            .commit_all(&[(TOPIC, 0, 2, 0), ("other", 0, 0, 0)])
            .await,
        [OK; 2]
    );
    let refused = subscribe(&node).await.unwrap_err();
    assert_refused(&refused, Code::FailedPrecondition, ErrorReason::GroupActive);
    member.leave().await;

    let ((requests, mut events), offsets) = subscribe(&node).await.unwrap();
    assert_eq!(offsets, [Some(2), None]);
    assert_eq!(
        member.join().await.error_code,
        ErrorCode::INCONSISTENT_GROUP_PROTOCOL
    );
    assert_eq!(member.commit(3).await, ErrorCode::UNKNOWN_MEMBER_ID);
    assert_eq!(
        member.describe().await.members[0].member_assignment,
        assignment(&[0, 1])
    );
    drop(requests);
    while soon("the stream ends", events.message())
        .await
        .unwrap()
        .is_some()
    {}

    member.lead().await;
    assert_eq!(member.committed().await, Ok(2));
    assert_eq!(describe(&node).await.partitions.len(), 3);
}

#[tokio::test]
async fn operators_see_owners_and_lag_and_can_force_a_reset() {
    let (node, mut member) = start().await;
    node.produce_at(TOPIC, 0, &[1, 2, 3]).await;
    member.lead().await;
    assert_eq!(
        member
            .commit_all(&[(TOPIC, 0, 1, 0), (TOPIC, 1, 1 << 62, 0)])
            .await,
        [OK; 2]
    );
    let described = describe(&node).await;
    let partitions = described.partitions.iter();
    let seen = partitions.map(|it| {
        (
            it.member_id.as_str(),
            it.position.as_ref().unwrap().lag_records,
        )
    });
    assert_eq!(
        Vec::from_iter(seen),
        [(member.join.member_id.as_str(), 2), ("", 0)]
    );
    assert_eq!(described.members[0].topics, Some(topics()));
    assert_eq!(described.group.unwrap().kafka.unwrap().topics, [TOPIC]);

    let filter = v1::UpdateGroupRequest {
        group: GROUP.to_owned(),
        filter: Some("offset > 1".to_owned()),
        ..Default::default()
    };
    let refused = service(&node).update_group(filter).await.unwrap_err();
    assert_refused(&refused, Code::FailedPrecondition, ErrorReason::GroupActive);
    let reset = |force| v1::ResetOffsetsRequest {
        group: GROUP.to_owned(),
        target: Some(Target::Position(v1::StartPosition::earliest())),
        force,
        ..Default::default()
    };
    let refused = service(&node)
        .reset_offsets(reset(false))
        .await
        .unwrap_err();
    assert_refused(&refused, Code::FailedPrecondition, ErrorReason::GroupActive);
    service(&node).reset_offsets(reset(true)).await.unwrap();
    assert_eq!(member.commit(3).await, ErrorCode::UNKNOWN_MEMBER_ID);
    assert_eq!(member.committed().await, Ok(0));
}

#[tokio::test]
async fn queues_and_filtered_consumer_groups_refuse_members() {
    let (node, mut member) = start().await;
    let refused = ErrorCode::INCONSISTENT_GROUP_PROTOCOL;
    for (name, mode, filter) in [
        ("filtered", v1::GroupMode::Log, "offset > 1"),
        ("queue", v1::GroupMode::Queue, ""),
    ] {
        let request = v1::CreateGroupRequest {
            group: name.to_owned(),
            mode: mode.into(),
            topics: Some(topics()),
            filter: Some(filter.to_owned()),
            ..Default::default()
        };
        service(&node).create_group(request).await.unwrap();
        name.clone_into(&mut member.join.group_id);
        assert_eq!(member.join().await.error_code, refused);
    }
    assert_eq!(member.committed().await, Err(refused));
    assert_eq!(
        [member.commit(0).await, member.delete_group().await],
        [refused; 2]
    );
    let listed = member.kafka.call(ListGroupsRequest::default()).await.groups;
    assert_eq!(
        Vec::from_iter(listed.iter().map(|it| it.group_id.as_str())),
        ["filtered"]
    );
}

#[tokio::test]
async fn retention_waits_for_a_member_before_its_first_commit() {
    let mut config = support::config(None);
    config.retention_interval = Duration::from_millis(50);
    let (node, kafka) = kafka::node_with(config).await;
    let request = v1::CreateTopicRequest {
        name: TOPIC.to_owned(),
        partition_count: 2,
        config: Some(v1::TopicConfig {
            retention_ms: Some(1000),
            keep_until_settled: Some(true),
            ..Default::default()
        }),
        ..Default::default()
    };
    node.topics().create_topic(request).await.unwrap();
    let (mut slow, mut fast) = (Member::new(kafka), Member::of(&node).await);
    slow.lead().await;
    for partition in 0..2 {
        node.produce_at(TOPIC, partition, &[1]).await;
    }
    fast.join.group_id.push('2');
    assert_eq!(
        fast.commit_all(&[(TOPIC, 0, 1, 0), (TOPIC, 1, 1, 0)]).await,
        [OK; 2]
    );
    assert_eq!(slow.commit_all(&[(TOPIC, 1, 1, 0)]).await, [OK]);
    let first = eventually("the settled record goes", async || {
        let partitions = topic(&node, TOPIC).await.partitions;
        (partitions[1].log_start_offset == Some(1)).then(|| partitions[0].log_start_offset)
    });
    assert_eq!((first.await, slow.committed().await), (Some(0), Ok(-1)));
}

fn backups(node: &TestNode) -> BackupServiceClient<Channel> {
    BackupServiceClient::new(node.channel.clone())
}

/// Exports the consumer group, and returns the request that imports it.
async fn export(node: &TestNode) -> v1::ImportGroupRequest {
    let export = v1::ExportGroupRequest {
        group: GROUP.to_owned(),
        cut_id: 0,
    };
    let pages = backups(node).export_group(export).await.unwrap();
    v1::ImportGroupRequest {
        page: pages.into_inner().message().await.unwrap().unwrap().page,
        restore_id: 7,
        ..Default::default()
    }
}

/// Begins to restore an empty topic with two partitions, and returns the request that opens it.
async fn begin_restore(old: &TestNode, node: &TestNode, name: &str) -> v1::FinishRestoreRequest {
    let source = v1::Topic {
        partitions: Vec::new(),
        ..topic(old, name).await
    };
    let begin = v1::BeginRestoreRequest {
        name: name.to_owned(),
        source: Some(source),
        restore_id: 7,
        ..Default::default()
    };
    let begun = backups(node).begin_restore(begin).await.unwrap();
    v1::FinishRestoreRequest {
        topic: name.to_owned(),
        topic_id: begun.into_inner().topic.unwrap().id,
        end_offsets: vec![0, 0],
    }
}

#[tokio::test]
async fn a_client_waits_for_the_offsets_of_a_restore() {
    let (old, mut member) = start().await;
    member.lead().await;
    assert_eq!(member.commit_all(&[(TOPIC, 0, 0, 4096)]).await, [OK]);
    let import = export(&old).await;

    let (node, kafka) = kafka::node().await;
    let mut early = Member::new(kafka);
    let finish = begin_restore(&old, &node, TOPIC).await;
    early.lead().await;
    backups(&node).import_group(import).await.unwrap();
    assert_eq!(early.committed().await, Err(ErrorCode::NOT_COORDINATOR));
    backups(&node).finish_restore(finish).await.unwrap();
    assert_eq!(early.committed().await, Ok(0));
    assert_eq!(early.heartbeat().await, OK);
}

#[tokio::test]
async fn a_restored_service_moves_to_grpc_topic_by_topic() {
    let (old, mut member) = start().await;
    old.create_topic("open", 2).await;
    old.create_topic("late", 2).await;
    member.lead().await;
    let offsets = [TOPIC, "open", "late"].map(|name| (name, 0, 0, 1));
    assert_eq!(member.commit_all(&offsets).await, [OK; 3]);
    let import = export(&old).await;

    let (node, _kafka) = kafka::node().await;
    let own = begin_restore(&old, &node, TOPIC).await;
    let open = begin_restore(&old, &node, "open").await;
    let late = begin_restore(&old, &node, "late").await;
    let mut bad = import.clone();
    bad.page.as_mut().unwrap().kafka_protocol_type = Some("\n".to_owned());
    let refused = backups(&node).import_group(bad).await.unwrap_err();
    assert_eq!(refused.code(), Code::InvalidArgument);
    backups(&node).import_group(import).await.unwrap();
    backups(&node).finish_restore(own).await.unwrap();
    backups(&node).finish_restore(open).await.unwrap();
    let restored = describe(&node).await.group.unwrap().kafka.unwrap();
    assert_eq!(restored.protocol_type, "consumer");

    let (_stream, offsets) = subscribe(&node).await.unwrap();
    assert_eq!((offsets.len(), offsets[0]), (2, Some(0)));
    backups(&node).finish_restore(late).await.unwrap();
    assert_eq!(describe(&node).await.partitions.len(), 6);
    let mut kept = export(&node).await.page.unwrap().partitions;
    kept.retain(|it| !it.metadata.is_empty());
    assert_eq!(kept.len(), 3);
}
