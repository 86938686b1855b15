//! What the leader of a partition does with its share: conditions, locks and limits. And what backups say of transactions.

mod backup;
mod checks;
mod conditions;
mod ended;
mod full_passes;
mod homes;
mod locks;
mod recover;
mod salvage;
mod schedules;
mod snapshot;

use std::{collections::HashMap, fmt::Debug, path::Path, process::Command};

use bytes::Bytes;
use kelda_proto::{
    batch::pack,
    internal::v1::{
        PartitionShare, ShareBatch, SharePlace, ShareRequest, ShareResponse, TransactionId,
        share_request::Step,
    },
    v1::{
        self, ErrorReason, table_service_client::TableServiceClient,
        topic_service_client::TopicServiceClient, transact_condition::Condition,
    },
};
use kelda_server::broker::Error;
use support::{
    TestNode, assert_refused,
    cluster::{Build, Cluster, operator},
    config, connect,
    wait::{eventually, soon},
};
use tonic::{Status, transport::Channel};

use crate::transactions::fixtures::{append, appending, transact};

const TABLE: &str = "table";
/// No home has this number, so nobody but the test ends its stages.
const SILENT_HOME: u32 = 99;

/// A share of partition 0 whose steps the test takes in place of a home.
struct Share(ShareRequest);

impl Share {
    fn new(topic: &v1::Topic, number: u64, record: v1::LogRecord, ordered: bool) -> Self {
        let packed = pack(&[record], v1::Compression::None).unwrap();
        let batch = ShareBatch {
            record_count: 1,
            records: packed.records,
            compression: packed.compression,
            crc32c: packed.crc32c,
            timestamp_missing: true,
            ..Default::default()
        };
        let place = SharePlace {
            topic: topic.name.clone(),
            topic_id: topic.id,
            partition: 0,
        };
        Self(ShareRequest {
            transaction: Some(TransactionId {
                home: SILENT_HOME,
                tenure: 1,
                number,
            }),
            share: Some(PartitionShare {
                place: Some(place),
                batches: vec![batch],
                conditions: Vec::new(),
                ordered,
            }),
            step: None,
        })
    }

    async fn step(&self, node: &TestNode, step: Step) -> Result<ShareResponse, Error> {
        let request = ShareRequest {
            step: Some(step),
            ..self.0.clone()
        };
        node.node.broker().participants().step_here(&request).await
    }

    /// Takes the step at the node that [`Cluster::leader`] names. Returns that node and the number of the stage.
    async fn step_in(
        &self,
        cluster: &Cluster,
        asked: usize,
        not: Option<usize>,
        step: Step,
    ) -> (usize, u64) {
        let request = ShareRequest {
            step: Some(step),
            ..self.0.clone()
        };
        eventually("the leader takes the step", async || {
            let topic = &request.share.as_ref()?.place.as_ref()?.topic;
            let leader = cluster.leader(topic, asked, not).await;
            let (node, all) = (&cluster[leader], operator::nodes(cluster, leader).await?);
            let address = node.address().to_string();
            let id = all.iter().find(|it| it.address == address)?.id;
            let request = node.peer_request(id, request.clone());
            let response = node.peer_service().share(request).await.ok()?.into_inner();
            response.error.is_none().then_some((leader, response.stage))
        })
        .await
    }

    async fn stage(&self, node: &TestNode) -> Result<u64, ErrorReason> {
        let staged = self.step(node, Step::Stage(true)).await;
        staged.map(|it| it.stage).map_err(|it| it.reason())
    }

    async fn publish(&self, node: &TestNode, stage: u64) -> Option<i64> {
        self.step(node, Step::Publish(stage))
            .await
            .unwrap()
            .base_offset
    }

    async fn discard(&self, node: &TestNode) {
        self.step(node, Step::Drop(true)).await.unwrap();
    }
}

async fn create_table(channel: &Channel, partition_count: i32) -> v1::Topic {
    let request = v1::CreateTopicRequest {
        name: TABLE.to_owned(),
        partition_count,
        config: Some(v1::TopicConfig {
            key_index: Some(true),
            ..Default::default()
        }),
        ..Default::default()
    };
    // A new cluster raises its protocol version in the background.
    eventually("the table is created", || async {
        let created = TopicServiceClient::new(channel.clone())
            .create_topic(request.clone())
            .await;
        created.ok()?.into_inner().topic
    })
    .await
}

fn bytes(text: &str) -> Bytes {
    Bytes::copy_from_slice(text.as_bytes())
}

fn keyed(key: &str, value: &str) -> v1::LogRecord {
    v1::LogRecord {
        key: Some(bytes(key)),
        ..support::record(value)
    }
}

fn write(key: &str, value: &str) -> v1::TransactAppend {
    v1::TransactAppend {
        topic: TABLE.to_owned(),
        records: vec![keyed(key, value)],
        ..Default::default()
    }
}

/// The value of a key and its revision.
async fn get(channel: &Channel, key: &str) -> (String, i64) {
    let request = v1::GetKeyRequest {
        topic: TABLE.to_owned(),
        key: Some(bytes(key)),
        topic_id: None,
    };
    let found = TableServiceClient::new(channel.clone())
        .get_key(request)
        .await;
    let entry = found.unwrap().into_inner().entry.unwrap();
    (
        String::from_utf8_lossy(entry.value()).into_owned(),
        entry.revision(),
    )
}

async fn put(
    channel: &Channel,
    key: &str,
    value: &str,
    if_revision: Option<i64>,
) -> Result<i64, Status> {
    let request = v1::PutKeyRequest {
        topic: TABLE.to_owned(),
        key: Some(bytes(key)),
        value: bytes(value),
        condition: if_revision.map(v1::put_key_request::Condition::IfRevision),
        ..Default::default()
    };
    let put = TableServiceClient::new(channel.clone())
        .put_key(request)
        .await;
    Ok(put?.into_inner().revision())
}

/// Returns the metadata of the error.
#[track_caller]
fn refused(result: Result<impl Debug, Status>, reason: ErrorReason) -> HashMap<String, String> {
    assert_refused(&result.unwrap_err(), reason.meaning().code, reason)
}

async fn until_metric(node: &TestNode, series: &str, value: f64) {
    eventually(series, || async {
        (node.metric(series).await == Some(value)).then_some(())
    })
    .await;
}

/// Runs a command that must succeed, and returns its standard error.
async fn kelda(node: &TestNode, directory: &Path, line: &str) -> String {
    let mut command = Command::new(Build::This.path());
    command
        .env_clear()
        .current_dir(directory)
        .args(line.split(' '));
    command.arg(format!("--server={}", node.node.address()));
    let output = tokio::task::spawn_blocking(move || command.output());
    let output = soon(line, output).await.unwrap().unwrap();
    assert!(output.status.success(), "{line}: {output:?}");
    String::from_utf8(output.stderr).unwrap()
}
