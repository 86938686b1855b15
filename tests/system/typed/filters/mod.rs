//! Filters in reads and in consumer groups.

mod declared;
mod dependents;
mod log;
mod nodes;
mod queues;
mod reads;
mod rolling;
mod settings;
mod stalls;

use calls::*;
use kelda_proto::v1::{self, ErrorReason, GroupMode, SettleAction};
use member::{Member, hello};
use support::{
    TestNode, assert_refused, consume_service, record,
    wait::{eventually, soon},
};
use tonic::{Code, Status, transport::Channel};

use crate::groups::{calls, member};
use crate::typed::fixtures::{
    self, create_typed, order, order_schema, order_schema_with, update_schema,
};

const LARGE: &str = "value.total > 100";

/// A JSON record for each character: [`LARGE`] matches `+`, does not match `-`, and fails on `!`.
fn orders(pattern: &str) -> Vec<v1::LogRecord> {
    let value = |it| match it {
        '+' => r#"{"total":500}"#,
        '-' => r#"{"total":5}"#,
        _ => "no JSON",
    };
    pattern.chars().map(value).map(record).collect()
}

async fn start_with(pattern: &str) -> (TestNode, Group) {
    let (node, group) = start(1, 0).await;
    produce(&node.channel, TOPIC, 0, orders(pattern)).await;
    (node, group)
}

fn filtering(mode: GroupMode) -> v1::SubscribeHello {
    v1::SubscribeHello {
        filter: LARGE.to_owned(),
        ..hello(mode)
    }
}

/// Creates `GROUP` with the filter [`LARGE`].
async fn create(channel: &Channel, mode: GroupMode) {
    Member::join(channel, filtering(mode)).await.leave().await;
}

async fn set_filter(group: &Group, filter: &str) -> Result<(), Status> {
    let updated = group
        .update(|it| it.filter = Some(filter.to_owned()))
        .await?;
    assert_eq!(updated.filter, filter);
    Ok(())
}

/// Gives a topic a schema, whatever that does to filters.
async fn force_schema(channel: &Channel, topic: &str, schema: v1::Schema) {
    let request = v1::UpdateSchemaRequest {
        topic: topic.to_owned(),
        schema: Some(schema),
        force: true,
        ..Default::default()
    };
    let updated = fixtures::schemas(channel).update_schema(request).await;
    updated.expect("the schema is taken");
}

/// Waits until it has no lag in a log of this length, and returns the number of records that did not match.
async fn finishes(group: &Group, end: i64) -> i64 {
    counts(
        &group
            .until("it has no lag", |it| position(it) == (end, end, 0))
            .await,
    )
    .filtered
}

async fn fetch(
    channel: &Channel,
    offset: i64,
    change: impl FnOnce(&mut v1::FetchRequest),
) -> Result<v1::FetchResponse, Status> {
    let mut request = v1::FetchRequest {
        topic: TOPIC.to_owned(),
        start: Some(v1::StartPosition::at(offset)),
        filter: LARGE.to_owned(),
        ..Default::default()
    };
    change(&mut request);
    Ok(consume_service(channel).fetch(request).await?.into_inner())
}

async fn limit_bytes_out(node: &TestNode, per_second: i64) {
    let key = v1::QuotaKey {
        scope: v1::QuotaScope::Topic.into(),
        name: Some(TOPIC.to_owned()),
        kind: v1::QuotaKind::BytesOut.into(),
    };
    let quota = Some(v1::Quota {
        key: Some(key),
        per_second,
    });
    node.cluster()
        .set_quota(v1::SetQuotaRequest { quota })
        .await
        .expect("the quota is set");
}

fn offsets_of(records: &[v1::ConsumedRecord]) -> Vec<i64> {
    records.iter().map(|it| it.offset).collect()
}

#[track_caller]
fn assert_failed_at(status: &Status, offset: i64) {
    let metadata = assert_refused(status, Code::FailedPrecondition, ErrorReason::FilterFailed);
    assert_eq!(
        ["topic", "partition", "offset"].map(|it| &*metadata[it]),
        [TOPIC, "0", &*offset.to_string()]
    );
}
