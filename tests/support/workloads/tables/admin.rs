//! An operator's calls about a table of one partition.

use kelda_proto::v1::{self, topic_service_client::TopicServiceClient};
use tonic::transport::Channel;

use super::calls::{Call, in_time, tables};
use crate::{cluster::Cluster, wait::eventually};

/// Creates a table of one partition on three nodes, whose second pass drops a tombstone.
pub async fn create_table(cluster: &Cluster, topic: &'static str) {
    cluster.create_topic(topic, 1, 3).await;
    let request = v1::UpdateTopicRequest {
        name: topic.to_owned(),
        config: Some(v1::TopicConfig {
            tombstone_retention_ms: Some(0),
            compact: Some(true),
            key_index: Some(true),
            ..Default::default()
        }),
        ..Default::default()
    };
    let nodes = cluster.channels();
    eventually("the topic becomes a table", || async {
        let mut service = TopicServiceClient::new(nodes[0].clone());
        service.update_topic(request.clone()).await.ok()
    })
    .await;
    serve_keys(&nodes, topic).await;
}

/// Waits until all nodes know of the key index.
pub async fn serve_keys(nodes: &[Channel], topic: &'static str) {
    let get = Call::get("").on(topic);
    for node in nodes {
        let answers = || async { get.attempt(node).await.ok() };
        eventually("the node serves keys", answers).await;
    }
}

/// Requests a pass, and returns the state before it.
pub async fn request_pass(node: &Channel, topic: &str) -> Option<v1::TablePartition> {
    let request = v1::CompactTopicRequest {
        topic: topic.to_owned(),
        ..Default::default()
    };
    let response = in_time(tables(node).compact_topic(request)).await;
    response.ok()?.into_inner().partitions.pop()
}

pub async fn describe(node: &Channel, topic: &str) -> Option<v1::TablePartition> {
    let request = v1::DescribeTableRequest {
        topic: topic.to_owned(),
        topic_id: None,
    };
    let response = tables(node).describe_table(request).await;
    response.ok()?.into_inner().partitions.pop()
}
