//! Waits for the outcome of a queued batch, and explains a refusal by the conditions of its produce.

use std::sync::Arc;

use kelda_machine::{
    catalog::Topic,
    partition::{
        Rejection,
        stages::{STAGE_BATCHES_MAX, STAGE_BYTES_MAX},
    },
};
use kelda_proto::internal::v1::{IdempotencyStamp, KeyCondition, SessionStamp, TransactionId};
use kelda_telemetry::Trace;
use kelda_types::{PartitionNumber, TopicId};
use tokio::{
    sync::{OwnedSemaphorePermit, oneshot},
    time::Instant,
};

use super::{ProduceOptions, sequences, validate::PartitionBatch};
use crate::{
    Acks, Error, Produce, SchemaError, TableError, TransactionError,
    directory::TopicHandle,
    log::{
        pending::{Checked, Failure, Origin, Pending, Placed, ResponseReceiver},
        unavailable,
    },
    timing::ROUTE_TIMEOUT,
};

/// What a partition checks before it appends a batch of a produce.
#[derive(Clone, Default)]
pub(super) struct Conditions {
    pub(super) session: Option<SessionStamp>,
    pub(super) expected_offset: Option<i64>,
    pub(super) idempotency: Option<IdempotencyStamp>,
    pub(super) key_condition: Option<KeyCondition>,
    /// The Kafka transaction whose stage takes the batch.
    pub(super) transaction: Option<TransactionId>,
    /// Revision of the schema that has checked the batch. 0 without a session or a key.
    pub(super) schema_revision: u64,
    /// Further partitions of the same request, which are queued by other calls. They count towards a wide produce.
    pub(super) other_partitions: usize,
    /// The producer wants its ack as soon as the batch is queued.
    pub(super) acks_early: bool,
}

/// The producer's end of a queued batch.
pub(super) struct PendingBatch {
    pub(super) topic: Arc<Topic>,
    pub(super) number: PartitionNumber,
    pub(super) record_count: u32,
    pub(super) bytes: usize,
    pub(super) record_indexes: Vec<u32>,
    pub(super) response: ResponseReceiver,
    /// Nobody waits for `response`.
    pub(super) is_acked: bool,
}

impl Conditions {
    /// Takes them out of a produce to this topic.
    pub(super) fn take(call: &mut Produce, options: &ProduceOptions, topic: &Topic) -> Self {
        let may_repeat = call.session.is_some() || options.idempotency.is_some();
        let schema_revision = options
            .checked_revision
            .unwrap_or_else(|| topic.schema_revision());
        Self {
            session: call.session.take().map(|session| SessionStamp {
                id: session.id,
                epoch: session.epoch,
                sequence: session.sequence,
                owner: options.session_owner,
                records: options.record_sequence,
            }),
            expected_offset: call.expected_offset,
            idempotency: options.idempotency,
            key_condition: options.key_condition,
            transaction: options.transaction,
            schema_revision: if may_repeat { schema_revision } else { 0 },
            other_partitions: 0,
            acks_early: call.acks == Acks::None,
        }
    }
}

impl PendingBatch {
    pub(super) fn new(
        topic: &TopicHandle,
        batch: &PartitionBatch,
        record_indexes: Vec<u32>,
    ) -> (oneshot::Sender<Result<Placed, Failure>>, Self) {
        let (sender, response) = oneshot::channel();
        let pending = Self {
            topic: Arc::clone(&topic.topic),
            number: batch.partition,
            record_count: batch.batch.summary.record_count,
            bytes: batch.batch.records.len(),
            record_indexes,
            response,
            is_acked: false,
        };
        (sender, pending)
    }

    /// A batch whose outcome is known without the log.
    pub(super) fn answered(
        topic: &TopicHandle,
        batch: &PartitionBatch,
        outcome: Result<Placed, Failure>,
    ) -> Self {
        let (sender, pending) = Self::new(topic, batch, batch.record_indexes.clone());
        sender.send(outcome).expect("the receiver is still here");
        pending
    }

    /// Waits until the batch is committed. To be called once.
    pub(super) async fn wait(&mut self, conditions: &Conditions) -> Result<Placed, Error> {
        let outcome = (&mut self.response).await.map_err(|_| Error::NotReady)?;
        outcome.map_err(|failure| {
            explain(
                (&self.topic.name, self.number),
                self.topic.id,
                failure,
                conditions.session.as_ref(),
                conditions.expected_offset,
            )
        })
    }
}

pub(super) fn explain(
    place: (&str, PartitionNumber),
    topic_id: TopicId,
    failure: Failure,
    session: Option<&SessionStamp>,
    expected_offset: Option<i64>,
) -> Error {
    let rejection = match failure {
        Failure::Propose(error) => return unavailable(place, &error),
        Failure::Broker(error) => return *error,
        Failure::Rejected(rejection) => rejection,
    };
    if let Some(error) = session.and_then(|it| sequences::explain(it, rejection)) {
        return error;
    }
    let stamp = || session.cloned().unwrap_or_default();
    match rejection {
        Rejection::UnexpectedOffset { next_offset } => Error::ExpectedOffsetMismatch {
            expected: expected_offset.unwrap_or_default(),
            next: next_offset,
        },
        Rejection::Fenced { current_epoch } => {
            let SessionStamp { id, epoch, .. } = stamp();
            Error::ProducerFenced {
                session: id,
                epoch,
                current_epoch,
            }
        }
        Rejection::SequenceOutOfOrder { expected_sequence } => {
            let SessionStamp { id, sequence, .. } = stamp();
            Error::SequenceOutOfOrder {
                session: id,
                sequence,
                expected_sequence,
            }
        }
        Rejection::DuplicateForgotten { last_sequence } => {
            let SessionStamp { id, sequence, .. } = stamp();
            Error::SequenceOutOfOrder {
                session: id,
                sequence,
                expected_sequence: last_sequence.saturating_add(1),
            }
        }
        Rejection::StaleSchema => SchemaError::Changed.into(),
        Rejection::Refused { revision } => TableError::RefusedBefore {
            expected_offset,
            revision,
            topic_id: expected_offset.is_none().then_some(topic_id),
        }
        .into(),
        Rejection::StaleCondition => Error::NotReady,
        Rejection::Locked => TransactionError::Conflict.into(),
        // The other limits are shared, so they pass when other transactions end.
        Rejection::StagesFull { what, limit }
            if [STAGE_BATCHES_MAX, STAGE_BYTES_MAX].contains(&limit) =>
        {
            TransactionError::TooLarge { what, limit }.into()
        }
        Rejection::StagesFull { what, .. } => Error::Overloaded { limit: what },
        Rejection::NotOwned => Error::SessionNotOwned,
        Rejection::KeyReused => Error::IdempotencyKeyReused,
        Rejection::OtherPartitionCount { partition_count } => {
            Error::OtherPartitionCount { partition_count }
        }
        Rejection::ClaimsDiverted => Error::ClaimsDiverted,
        Rejection::TooManyKeys { limit } => Error::TooManyIdempotencyKeys {
            topic: place.0.to_owned(),
            partition: place.1,
            limit,
        },
        Rejection::Malformed | Rejection::UnknownSession => Error::Internal {
            detail: "a proposed batch was malformed".to_owned(),
        },
    }
}

impl Pending {
    pub(super) fn new(
        batch: Checked,
        conditions: &Conditions,
        response: oneshot::Sender<Result<Placed, Failure>>,
        permit: &Arc<OwnedSemaphorePermit>,
        trace: Trace,
        origin: Origin,
    ) -> Self {
        Self {
            batch,
            session: conditions.session.clone(),
            expected_offset: conditions.expected_offset,
            idempotency: conditions.idempotency,
            key_condition: conditions.key_condition,
            transaction: conditions.transaction,
            schema_revision: conditions.schema_revision,
            response,
            permit: Arc::clone(permit),
            trace,
            deadline: Instant::now() + ROUTE_TIMEOUT,
            origin,
            is_acked: false,
        }
    }
}
