//! Quotas. Most tests overfill a quota by minutes with one batch, so that no outcome depends on the speed of the machine.

mod calls;
mod client;
mod settings;
mod streams;

use std::time::Duration;

use kelda_proto::{
    payload,
    v1::{
        self, cluster_service_client::ClusterServiceClient,
        produce_service_client::ProduceServiceClient,
    },
};
use kelda_server::types::quota::Key;
use tonic::{Code, Status, transport::Channel};
use tonic_types::StatusExt as _;

use support::{TestNode, consume_service, record, refusals::assert_refusal};

const TOPIC: &str = "orders";

/// A node with the topics `orders` and `other`.
async fn node() -> TestNode {
    let node = TestNode::ephemeral().await;
    node.create_topic(TOPIC, 1).await;
    node.create_topic("other", 1).await;
    node
}

/// Reads `SUBJECT:KIND`.
fn key(text: &str) -> Key {
    let (subject, kind) = text.rsplit_once(':').expect("two parts");
    Key {
        subject: subject.parse().expect("a subject"),
        kind: kind.parse().expect("a kind"),
    }
}

async fn try_set(
    channel: &Channel,
    key: Option<v1::QuotaKey>,
    per_second: i64,
) -> Result<(), Status> {
    let quota = Some(v1::Quota { key, per_second });
    let mut service = ClusterServiceClient::new(channel.clone());
    service.set_quota(v1::SetQuotaRequest { quota }).await?;
    Ok(())
}

async fn set(channel: &Channel, text: &str, per_second: i64) {
    let key = Some((&key(text)).into());
    try_set(channel, key, per_second).await.expect("set");
}

async fn delete(channel: &Channel, text: &str) {
    let key = Some((&key(text)).into());
    let mut service = ClusterServiceClient::new(channel.clone());
    let deleted = service.delete_quota(v1::DeleteQuotaRequest { key }).await;
    deleted.expect("deleted");
}

/// The share of this node in each quota.
async fn shares(channel: &Channel) -> Vec<f64> {
    let mut service = ClusterServiceClient::new(channel.clone());
    let listed = service.list_quotas(v1::ListQuotasRequest {}).await;
    let quotas = listed.expect("listed").into_inner().quotas;
    quotas.iter().map(|it| it.node_per_second).collect()
}

/// Records that count as 10 bytes each.
fn records(count: usize) -> Vec<v1::LogRecord> {
    (0..count).map(|at| record(&format!("{at:06}"))).collect()
}

async fn produce(channel: &Channel, topic: &str, count: usize) -> Result<(), Status> {
    let request = v1::ProduceRequest {
        topic: topic.to_owned(),
        payload: payload::records(records(count)),
        ..Default::default()
    };
    let mut service = ProduceServiceClient::new(channel.clone());
    service.produce(request).await.map(drop)
}

/// Fetches from the start, and waits for records if there are none.
async fn fetch(channel: &Channel, format: v1::RecordFormat) -> Result<v1::FetchResponse, Status> {
    let request = v1::FetchRequest {
        topic: TOPIC.to_owned(),
        start: Some(v1::StartPosition::at(0)),
        wait_ms_max: 20_000,
        format: format.into(),
        ..Default::default()
    };
    Ok(consume_service(channel).fetch(request).await?.into_inner())
}

/// Asserts all that a call over this quota is told, and returns how long it is to wait.
fn assert_exceeded<T>(answer: Result<T, Status>, key: &str) -> Duration {
    let status = answer.map(drop).expect_err(key);
    let (subject, kind) = key.rsplit_once(':').expect("two parts");
    let metadata = [("subject", subject), ("kind", kind)];
    let reason = v1::ErrorReason::QuotaExceeded;
    assert_refusal(&status, Code::ResourceExhausted, reason, &metadata, key);
    let failure = status.get_details_quota_failure().expect("QuotaFailure");
    assert_eq!(failure.violations[0].subject, key);
    let retry = status.get_details_retry_info().expect("RetryInfo");
    retry.retry_delay.expect("a delay")
}

/// A counter of quotas, such as `calls`.
async fn throttled(node: &TestNode, unit: &str, text: &str) -> f64 {
    let Key { subject, kind } = key(text);
    let (scope, kind) = (subject.scope(), kind.name());
    let series = format!(r#"kelda_throttled_{unit}_total{{kind="{kind}",scope="{scope}"}}"#);
    node.metric(&series).await.expect("it starts at 0")
}
