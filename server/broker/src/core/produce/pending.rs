//! Waits for the batches of a queued produce, and makes one result of them.

use std::{sync::Arc, time::Instant};

use kelda_telemetry::{Direction, Metrics, Span};
use kelda_types::{Amount, TopicId};

use super::outcome::{Conditions, PendingBatch};
use crate::{
    Acks, Error, PartitionProduced, Produced,
    directory::{lookup::undemanded, unkeyed::InFlight},
    log::pending::Origin,
};

/// A produce whose place in its partitions is fixed, and which is not yet acknowledged.
#[must_use]
pub struct PendingProduce {
    pub(super) batches: Vec<PendingBatch>,
    pub(super) acks: Acks,
    pub(super) conditions: Conditions,
    pub(super) topic_id: TopicId,
    pub(super) demands_topic: bool,
    pub(super) started: Instant,
    pub(super) metrics: Arc<Metrics>,
    pub(super) origin: Origin,
    pub(super) span: Span,
    pub(super) _in_flight: Option<InFlight>,
}

impl PendingProduce {
    /// Waits until the records are as safe as `acks` says.
    ///
    /// An error of one partition's batch does not undo the others: see [`Error::InPart`].
    pub async fn wait(self) -> Result<Produced, Error> {
        // With an idempotency key, a repeat of the whole request is harmless.
        let has_others = self.batches.len() > 1 && self.conditions.idempotency.is_none();
        let mut partitions = Vec::with_capacity(self.batches.len());
        let mut failure = None;
        let (mut records, mut bytes) = (0, 0);
        for mut batch in self.batches {
            let placed = match batch.is_acked {
                true => None,
                false => match batch.wait(&self.conditions).await {
                    Ok(placed) => (self.acks == Acks::Quorum).then_some(placed),
                    Err(error) => {
                        failure.get_or_insert(error);
                        continue;
                    }
                },
            };
            let amount = Amount {
                records: batch.record_count.into(),
                bytes: batch.bytes as u64,
            };
            (records, bytes) = (records + amount.records, bytes + amount.bytes);
            if self.origin == Origin::Client {
                let topics = self.metrics.topics();
                topics.add(&batch.topic.name, Direction::In, amount);
            }
            partitions.push(PartitionProduced {
                partition: batch.number,
                base_offset: placed.map(|placed| placed.base_offset),
                record_count: batch.record_count,
                duplicate: placed.is_some_and(|placed| placed.duplicate),
                append_time_ms: placed.map(|placed| placed.append_time_ms),
                record_indexes: batch.record_indexes,
            });
        }
        let elapsed = self.started.elapsed();
        self.metrics.produced(records, bytes, elapsed);
        if self.origin == Origin::Client {
            self.metrics.produced_for_client(records, bytes, elapsed);
        }
        let Some(failure) = failure else {
            return Ok(Produced {
                partitions,
                acks: self.acks,
                topic_id: self.topic_id,
            });
        };
        self.span.fail(&failure);
        let failure = if self.demands_topic {
            failure
        } else {
            undemanded(failure)
        };
        Err(if has_others {
            Error::InPart(Box::new(failure))
        } else {
            failure
        })
    }
}
