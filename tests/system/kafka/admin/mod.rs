//! Metadata, and the administration of topics.

mod cluster;
mod configs;
mod doctor;
mod metadata;
mod rolling;
mod topics;

use std::net::SocketAddr;

use kelda_kafka::messages::*;
use support::{kafka::Kafka, wait::eventually};

/// The pairs of a text such as `a=1 b=2`.
fn pairs(settings: &str) -> impl Iterator<Item = (String, Option<String>)> {
    settings
        .split_whitespace()
        .map(|it| match it.split_once('=') {
            Some((name, value)) => (name.to_owned(), Some(value.to_owned())),
            None => (it.to_owned(), None),
        })
}

fn new_topic(
    name: &str,
    num_partitions: i32,
    replication_factor: i16,
    settings: &str,
) -> CreateTopicsRequestTopic {
    CreateTopicsRequestTopic {
        name: name.to_owned(),
        num_partitions,
        replication_factor,
        assignments: Vec::new(),
        configs: pairs(settings)
            .map(|(name, value)| CreateTopicsRequestConfig { name, value })
            .collect(),
    }
}

async fn create(kafka: &mut Kafka, topic: CreateTopicsRequestTopic) -> CreateTopicsResponseTopic {
    let request = CreateTopicsRequest {
        topics: vec![topic],
        ..Default::default()
    };
    kafka.call(request).await.topics.remove(0)
}

fn naming(topics: &[&str]) -> MetadataRequest {
    let topics = topics.iter().map(|it| MetadataRequestTopic {
        name: Some((*it).to_owned()),
        ..Default::default()
    });
    MetadataRequest {
        topics: Some(topics.collect()),
        ..Default::default()
    }
}

async fn topic(kafka: &mut Kafka, name: &str) -> MetadataResponseTopic {
    kafka.call(naming(&[name])).await.topics.remove(0)
}

/// Waits until a node lists exactly the brokers with these addresses, and names one of them for every partition.
async fn served_by(asked: SocketAddr, expected: &[SocketAddr]) -> MetadataResponse {
    eventually("the node names the expected brokers", async || {
        let all = Kafka::connect(asked)
            .await
            .call(MetadataRequest::default())
            .await;
        let listed = Vec::from_iter(
            all.brokers
                .iter()
                .map(|it| format!("{}:{}", it.host, it.port)),
        );
        let partitions = all.topics.iter().flat_map(|it| &it.partitions);
        let mut named = partitions.map(|it| it.leader_id).chain([all.controller_id]);
        let is_expected = listed.len() == expected.len()
            && expected.iter().all(|it| listed.contains(&it.to_string()))
            && named.all(|id| all.brokers.iter().any(|it| it.node_id == id));
        is_expected.then_some(all)
    })
    .await
}
