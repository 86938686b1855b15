//! Answers that list much, on a server that has next to no room for answers.

use std::time::Duration;

use kelda_proto::v1::{
    AddPartitionsRequest, CreateTopicRequest, DeleteRecordsRequest, GetAssignmentPlanRequest,
    GetTopicRequest, ListOffsetsRequest, ListTopicsRequest, PartitionTrim, UpdateTopicRequest,
    WatchClusterRequest, cluster_service_client::ClusterServiceClient,
    topic_service_client::TopicServiceClient,
};
use kelda_server::{
    middleware::stacks::ClientConfig,
    node::Node,
    rpc::{Options, Server},
};
use tokio::time::timeout;

use super::support::{PATIENCE, channel, connect, create_topic, info, node, serve_with};

/// Longer than any of these answers takes that has room.
const SOON: Duration = Duration::from_millis(500);

/// Serves a node once more, with room for short answers only.
fn crowded(node: &Node) -> Server {
    let options = Options {
        stack: ClientConfig {
            answer_bytes_max: 16 << 10,
            ..ClientConfig::default()
        },
        ..Options::default()
    };
    serve_with(node, options)
}

async fn assert_waits<T>(call: impl Future<Output = T>, what: &str) {
    let answered = timeout(SOON, call).await.is_ok();
    assert!(!answered, "{what} has no room for its answer");
}

fn get(name: &str) -> GetTopicRequest {
    GetTopicRequest {
        name: name.to_owned(),
        topic_id: None,
    }
}

#[tokio::test]
async fn a_long_list_is_made_only_when_there_is_room_for_it() {
    let node = node().await;
    let roomy = channel(&node).await;
    create_topic(&roomy, "narrow", 1).await;
    create_topic(&roomy, "wide", 100).await;
    let server = crowded(&node);
    let channel = connect(server.address()).await;
    let mut topics = TopicServiceClient::new(channel.clone());
    let narrow = topics.get_topic(get("narrow")).await.unwrap().into_inner();
    assert_eq!(narrow.topic.unwrap().partitions.len(), 1);

    assert_waits(topics.get_topic(get("wide")), "GetTopic").await;
    let offsets = ListOffsetsRequest {
        topic: "wide".to_owned(),
        ..ListOffsetsRequest::default()
    };
    assert_waits(topics.list_offsets(offsets), "ListOffsets").await;
    let create = CreateTopicRequest {
        name: "wider".to_owned(),
        partition_count: 101,
        ..CreateTopicRequest::default()
    };
    assert_waits(topics.create_topic(create), "CreateTopic").await;
    let add = AddPartitionsRequest {
        name: "wide".to_owned(),
        partition_count: 101,
        topic_id: None,
    };
    assert_waits(topics.add_partitions(add), "AddPartitions").await;
    let update = UpdateTopicRequest {
        name: "wide".to_owned(),
        partition_count: 101,
        ..UpdateTopicRequest::default()
    };
    assert_waits(topics.update_topic(update), "UpdateTopic").await;
    let mut cluster = ClusterServiceClient::new(channel);
    let plan = cluster.get_assignment_plan(GetAssignmentPlanRequest::default());
    assert_waits(plan, "GetAssignmentPlan").await;
    let watch = cluster.watch_cluster(WatchClusterRequest::default()).await;
    let mut watch = watch.unwrap().into_inner();
    assert_waits(watch.message(), "WatchCluster").await;

    // What waited has changed nothing.
    let listed = TopicServiceClient::new(roomy)
        .list_topics(ListTopicsRequest::default())
        .await;
    let listed = listed.unwrap().into_inner().topics;
    let listed: Vec<_> = listed
        .iter()
        .map(|topic| (&*topic.name, topic.partition_count))
        .collect();
    assert_eq!(listed, [("narrow", 1), ("wide", 100)]);
    server.shutdown(PATIENCE).await;
    node.shutdown().await;
}

#[tokio::test]
async fn a_request_that_is_too_long_does_not_wait_for_room_before_it_is_refused() {
    let node = node().await;
    let server = crowded(&node);
    let mut topics = TopicServiceClient::new(connect(server.address()).await);
    let trim = DeleteRecordsRequest {
        topic: "orders".to_owned(),
        partitions: vec![PartitionTrim::default(); 10_001],
        topic_id: None,
    };
    let trimmed = timeout(PATIENCE, topics.delete_records(trim)).await;
    let offsets = ListOffsetsRequest {
        topic: "orders".to_owned(),
        partitions: vec![0; 10_001],
        ..ListOffsetsRequest::default()
    };
    let listed = timeout(PATIENCE, topics.list_offsets(offsets)).await;
    let refused = [trimmed.unwrap().unwrap_err(), listed.unwrap().unwrap_err()];
    for status in refused {
        assert_eq!(info(&status).reason, "INVALID_FIELD", "{status:?}");
    }
    server.shutdown(PATIENCE).await;
    node.shutdown().await;
}
