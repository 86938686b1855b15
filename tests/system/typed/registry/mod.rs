//! The versions of a topic's schema, and the validation of produces.

mod cluster;
mod cost;
mod repeats;
mod rolling;
mod validation;
mod versions;

use std::{collections::HashMap, fmt::Debug};

use kelda_proto::{
    payload,
    v1::{self, ErrorReason, ValidationMode, topic_service_client::TopicServiceClient},
};
use support::{TestNode, assert_refused};
use tonic::{Status, transport::Channel};

use crate::typed::fixtures::{
    create_typed, order, order_schema, order_schema_with, produce, raw, request, schemas,
    set_validation, update_schema,
};

const TOPIC: &str = "orders";
/// An order with the id "a", and 1 in the field 4 of [`wider`].
const WIDER_ORDER: &str = "\x0a\x01a\x20\x01";

async fn typed_node(partition_count: i32) -> TestNode {
    let node = TestNode::ephemeral().await;
    create_typed(&node.channel, TOPIC, partition_count, order_schema()).await;
    node
}

/// With one more field.
fn wider(name: &str) -> v1::Schema {
    order_schema_with("reserved 9;", &format!("reserved 9; bool {name} = 4;"))
}

/// Totals begin at 100.
fn stricter() -> v1::Schema {
    order_schema_with("gte = 0", "gte = 100")
}

/// Returns the metadata.
#[track_caller]
fn refused(result: Result<impl Debug, Status>, reason: ErrorReason) -> HashMap<String, String> {
    assert_refused(
        &result.expect_err("it is refused"),
        reason.meaning().code,
        reason,
    )
}

async fn send(channel: &Channel, record: v1::LogRecord) -> Result<v1::ProduceResponse, Status> {
    produce(channel, request(TOPIC, vec![record])).await
}

fn append(sequence: i64, records: Vec<v1::LogRecord>) -> v1::ProduceAppend {
    v1::ProduceAppend {
        partition: Some(0),
        payload: payload::records(records),
        sequence,
        ..Default::default()
    }
}

fn get_request(version: i32) -> v1::GetSchemaRequest {
    v1::GetSchemaRequest {
        topic: TOPIC.to_owned(),
        topic_id: None,
        version,
        with_text: true,
        with_template: true,
        with_stats: true,
    }
}

async fn get(channel: &Channel, version: i32) -> Result<v1::GetSchemaResponse, Status> {
    Ok(schemas(channel)
        .get_schema(get_request(version))
        .await?
        .into_inner())
}

/// The checked, counted and refused records.
async fn counts(channel: &Channel) -> [i64; 3] {
    let stats = get(channel, 0)
        .await
        .expect("it has a schema")
        .stats
        .unwrap_or_default();
    [
        stats.checked_records,
        stats.counted_records,
        stats.refused_records,
    ]
}

/// All versions with their descriptor sets.
async fn history(channel: &Channel) -> Vec<v1::SchemaVersion> {
    let request = v1::ListSchemaVersionsRequest {
        topic: TOPIC.to_owned(),
        topic_id: None,
    };
    let listed = schemas(channel)
        .list_schema_versions(request)
        .await
        .expect("listed");
    let mut versions = Vec::new();
    for it in listed.into_inner().versions {
        versions.extend(
            get(channel, it.version)
                .await
                .expect("it is listed")
                .version,
        );
    }
    versions
}

async fn update(
    channel: &Channel,
    change: impl FnOnce(&mut v1::UpdateSchemaRequest),
) -> Result<v1::UpdateSchemaResponse, Status> {
    let mut request = v1::UpdateSchemaRequest {
        topic: TOPIC.to_owned(),
        ..Default::default()
    };
    change(&mut request);
    Ok(schemas(channel).update_schema(request).await?.into_inner())
}

async fn create(
    channel: &Channel,
    name: &str,
    schema: v1::Schema,
    validate_only: bool,
) -> Result<v1::Topic, Status> {
    let request = v1::CreateTopicRequest {
        name: name.to_owned(),
        schema: Some(schema),
        validate_only,
        ..Default::default()
    };
    let created = TopicServiceClient::new(channel.clone())
        .create_topic(request)
        .await?;
    Ok(created.into_inner().topic.unwrap_or_default())
}
