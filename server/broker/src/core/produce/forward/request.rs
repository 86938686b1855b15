//! One request with batches of a partition to its leader.

use std::collections::VecDeque;

use kelda_consensus::peers::CallError;
use kelda_proto::{
    internal::v1::{ForwardRequest, ForwardResponse},
    payload, v1,
};
use kelda_telemetry::{Span, SpanKind};
use kelda_types::NodeId;
use tokio::time::{Instant, timeout_at};

use super::Forwarder;
use crate::{
    log::pending::{Key, Pending},
    peer::peer_client,
    timing::ROUTE_TIMEOUT,
};

impl Forwarder {
    /// Returns the batches with the response.
    pub(super) async fn request(
        &self,
        key: &Key,
        node: NodeId,
        batches: VecDeque<Pending>,
    ) -> (VecDeque<Pending>, Result<ForwardResponse, CallError>) {
        let span = |it: &Pending| {
            it.trace
                .span_of(SpanKind::Client, "forward")
                .with_number("kelda.peer.id", node.0)
        };
        let (spans, began): (Vec<Span>, _) = (batches.iter().map(span).collect(), Instant::now());
        let traceparent = |(at, span): (u64, &Span)| Some((at, span.trace().traceparent()?));
        let tracestate = |(at, span): (u64, &Span)| Some((at, self.raft_groups.tracestate(span)?));
        let owner = |(at, it): (u64, &Pending)| Some((at, it.session.as_ref()?.owner));
        let owners = (0..).zip(batches.iter()).filter_map(owner);
        let stamp = |(at, it): (u64, &Pending)| Some((at, it.idempotency?));
        let revisions = (0..).zip(batches.iter().map(|it| it.schema_revision));
        let condition = |(at, it): (u64, &Pending)| Some((at, it.key_condition?));
        let records = |(at, it): (u64, &Pending)| Some((at, it.session.as_ref()?.records?));
        let transaction = |(at, it): (u64, &Pending)| Some((at, it.transaction?));
        let request = ForwardRequest {
            transactions: (0..).zip(batches.iter()).filter_map(transaction).collect(),
            record_sequences: (0..).zip(batches.iter()).filter_map(records).collect(),
            key_conditions: (0..).zip(batches.iter()).filter_map(condition).collect(),
            schema_revisions: revisions.filter(|(_, it)| *it != 0).collect(),
            idempotency: (0..).zip(batches.iter()).filter_map(stamp).collect(),
            session_owners: owners.filter(|(_, owner)| *owner != 0).collect(),
            traceparents: (0..).zip(&spans).filter_map(traceparent).collect(),
            tracestates: (0..).zip(&spans).filter_map(tracestate).collect(),
            appends: batches.iter().map(|it| append(key, it)).collect(),
        };
        let deadline = request_deadline(&batches);
        let response = match peer_client(&self.raft_groups, node) {
            // Either may be dropped: what becomes of the request is not known then, as after any lost answer.
            Ok(mut client) => tokio::select! {
                response = timeout_at(deadline, client.forward(request)) => match response {
                    Ok(response) => response.map_err(|status| CallError::from(&status)),
                    Err(_) => Err(CallError::Lost("no answer in time".to_owned())),
                },
                // One that is frozen or cut off closes no connection.
                () = self.router.succeeded(&key.topic, key.number, node) => {
                    Err(CallError::Lost("another node leads now".to_owned()))
                }
                () = self.raft_groups.lose(node) => {
                    Err(CallError::Lost("the node is silent".to_owned()))
                }
            },
            Err(error) => Err(error),
        };
        self.metrics.log().forwarded(began.elapsed());
        for span in spans {
            if response.is_err() {
                span.fail(&"the leader did not answer");
            }
        }
        (batches, response.map(|it| it.into_inner()))
    }
}

/// A request with an acked batch outlasts the leader's wait for a lock, since only a known refusal allows another attempt.
fn request_deadline(batches: &VecDeque<Pending>) -> Instant {
    let now = Instant::now();
    if batches.iter().any(|it| it.is_acked) {
        return now + ROUTE_TIMEOUT;
    }
    batches.iter().map(|it| it.deadline).max().unwrap_or(now)
}

fn append(key: &Key, pending: &Pending) -> v1::ProduceRequest {
    v1::ProduceRequest {
        topic: key.topic.clone(),
        topic_id: Some(key.topic_id.0),
        partition: Some(key.number.0),
        payload: payload::batch(v1::RecordBatch {
            compression: pending.batch.compression.into(),
            record_count: i32::try_from(pending.batch.summary.record_count).unwrap_or(i32::MAX),
            crc32c: pending.batch.crc32c,
            records: pending.batch.records.clone(),
        }),
        acks: v1::Acks::Quorum.into(),
        session: pending.session.as_ref().map(|stamp| v1::ProducerSession {
            id: stamp.id.clone(),
            epoch: stamp.epoch,
            sequence: stamp.sequence,
        }),
        expected_offset: pending.expected_offset,
        // Its stamp goes beside it.
        idempotency_key: String::new(),
        json_values: false,
    }
}
