//! Calls that the tests of tables share.

use kelda_proto::v1::{
    self, TablePartition, TopicConfig, produce_service_client::ProduceServiceClient,
    topic_service_client::TopicServiceClient,
};
use support::wait::eventually;
use tonic::{Status, transport::Channel};

pub(crate) use support::workloads::tables::calls::{TOPIC, bytes, keyed, tables};

pub(crate) fn compacted() -> TopicConfig {
    TopicConfig {
        compact: Some(true),
        ..Default::default()
    }
}

/// Compacted, and with a key index.
pub(crate) fn indexed() -> TopicConfig {
    TopicConfig {
        key_index: Some(true),
        ..compacted()
    }
}

pub(crate) async fn create(
    channel: &Channel,
    partition_count: i32,
    config: TopicConfig,
) -> v1::Topic {
    let request = v1::CreateTopicRequest {
        name: TOPIC.into(),
        partition_count,
        config: Some(config),
        ..Default::default()
    };
    let mut topics = TopicServiceClient::new(channel.clone());
    let created = topics.create_topic(request).await.unwrap();
    created.into_inner().topic.unwrap()
}

/// Changes the settings that `config` has.
pub(crate) async fn alter(channel: &Channel, config: TopicConfig) -> Result<v1::Topic, Status> {
    let request = v1::UpdateTopicRequest {
        name: TOPIC.into(),
        config: Some(config),
        ..Default::default()
    };
    let mut topics = TopicServiceClient::new(channel.clone());
    let updated = topics.update_topic(request).await?;
    Ok(updated.into_inner().topic.unwrap())
}

pub(crate) async fn produce(
    channel: &Channel,
    records: impl IntoIterator<Item = v1::LogRecord>,
) -> Result<v1::ProduceResponse, Status> {
    let records = records.into_iter().collect();
    let set = v1::RecordSet { records };
    let request = v1::ProduceRequest {
        topic: TOPIC.into(),
        payload: Some(v1::produce_request::Payload::RecordSet(set)),
        ..Default::default()
    };
    let mut service = ProduceServiceClient::new(channel.clone());
    Ok(service.produce(request).await?.into_inner())
}

pub(crate) async fn describe(channel: &Channel) -> Result<Vec<TablePartition>, Status> {
    let request = v1::DescribeTableRequest {
        topic: TOPIC.into(),
        topic_id: None,
    };
    let described = tables(channel).describe_table(request).await?;
    Ok(described.into_inner().partitions)
}

/// Runs a pass, and waits for its end.
pub(crate) async fn compact(channel: &Channel) -> Vec<TablePartition> {
    run_pass(channel, false).await
}

/// The same for a pass that accepts a loss. It also waits for the key index.
pub(crate) async fn accept_loss(channel: &Channel) {
    run_pass(channel, true).await;
    eventually("the loss is gone", || async {
        let partitions = describe(channel).await.ok();
        partitions.filter(|all| all.iter().all(|it| !it.has_lost_records))
    })
    .await;
}

async fn run_pass(channel: &Channel, accept_loss: bool) -> Vec<TablePartition> {
    let request = v1::CompactTopicRequest {
        topic: TOPIC.into(),
        accept_loss,
        ..Default::default()
    };
    tables(channel).compact_topic(request).await.unwrap();
    eventually("the pass ends", || async {
        let partitions = describe(channel).await.ok();
        partitions.filter(|all| all.iter().all(|it| !it.compacting))
    })
    .await
}
