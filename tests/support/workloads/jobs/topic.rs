//! The producer of the topics, and the operator who changes their retention.

use kelda_proto::{
    payload,
    v1::{
        ErrorReason, ListOffsetsRequest, LogRecord, ProduceRequest, TopicConfig,
        UpdateTopicRequest, produce_service_client::ProduceServiceClient as Producer,
        topic_service_client::TopicServiceClient as Topics,
    },
};
use kelda_server::telemetry::clock::now_ms;

use super::{super::groups::checker::Step, BY_AGE, BY_SIZE, DELAY_MS, Role, Round, nodes::Nodes};
use crate::{record, wait::eventually};

const UNLIMITED: i64 = -1;
const RETENTION_MS: i64 = 500;
/// No run is so slow that a record is due before it is cancelled.
const HOUR_MS: i64 = 3_600_000;

/// Writes the records of a round into a partition, and returns what that promises, by offset.
pub(super) async fn produce(nodes: &Nodes, at: (&str, i32), round: Round) -> Vec<(i64, Step)> {
    let due_ms = now_ms() + DELAY_MS;
    let waiting = round.waiting().map(|it| record_of(Role::at(it), due_ms));
    append(nodes, at, round.waiting().start, waiting.collect()).await;
    let mut steps = vec![
        (round.offset(Role::Expiring), Step::MayExpire),
        (round.offset(Role::Cancelled), Step::Scheduled),
    ];
    if now_ms() < due_ms {
        let scheduled = [Role::Scheduled, Role::Expiring];
        steps.extend(scheduled.map(|it| (round.offset(it), Step::Scheduled)));
    }
    // A batch of its own, since retention by size keeps the last one.
    let plain = vec![record_of(Role::Plain, due_ms)];
    append(nodes, at, round.offset(Role::Plain), plain).await;
    steps
}

fn record_of(role: Role, due_ms: i64) -> LogRecord {
    LogRecord {
        key: matches!(role, Role::Nacked | Role::Scheduled).then(|| "key".into()),
        deliver_at_ms: match role {
            Role::Nacked | Role::Plain => None,
            Role::Scheduled | Role::Expiring => Some(due_ms),
            Role::Cancelled => Some(due_ms + HOUR_MS),
        },
        ttl_ms: (role == Role::Expiring).then_some(1),
        ..record(&format!("{role:?}"))
    }
}

async fn append(nodes: &Nodes, at: (&str, i32), offset: i64, records: Vec<LogRecord>) {
    let request = ProduceRequest {
        topic: at.0.to_owned(),
        partition: Some(at.1),
        payload: payload::records(records),
        expected_offset: Some(offset),
        ..Default::default()
    };
    eventually("the records are produced", async || {
        let producing = nodes.call(Producer::new, Producer::produce, request.clone());
        match producing.await {
            // Nobody else produces, so an earlier try has stored them.
            Ok(_) | Err(ErrorReason::ExpectedOffsetMismatch) => Some(()),
            // A node that still knows the short retention refuses the delay.
            Err(ErrorReason::InvalidField) => None,
            Err(reason) => panic!("the produce is refused: {reason:?}"),
        }
    })
    .await;
}

pub(super) async fn lift_retention(nodes: &Nodes) {
    retain(nodes, BY_AGE, UNLIMITED, UNLIMITED).await;
    retain(nodes, BY_SIZE, UNLIMITED, UNLIMITED).await;
}

pub(super) async fn lower_retention(nodes: &Nodes) {
    retain(nodes, BY_AGE, RETENTION_MS, UNLIMITED).await;
    retain(nodes, BY_SIZE, UNLIMITED, 1).await;
}

async fn retain(nodes: &Nodes, topic: &str, ms: i64, bytes: i64) {
    let request = UpdateTopicRequest {
        name: topic.to_owned(),
        config: Some(TopicConfig {
            retention_ms: Some(ms),
            retention_bytes: Some(bytes),
            ..Default::default()
        }),
        ..Default::default()
    };
    let updated = nodes.call(Topics::new, Topics::update_topic, request).await;
    updated.expect("the retention is changed");
}

/// Whether no partition has a record before `end`.
pub(super) async fn has_deleted(nodes: &Nodes, topic: &str, end: i64) -> bool {
    let request = ListOffsetsRequest {
        topic: topic.to_owned(),
        ..Default::default()
    };
    let listed = nodes.call(Topics::new, Topics::list_offsets, request).await;
    let starts = listed.expect("the offsets are listed").offsets;
    starts.iter().all(|start| start.offset >= end)
}
