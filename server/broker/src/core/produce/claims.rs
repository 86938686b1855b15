//! Claims: they bind an idempotency key to its request, before any partition stores the records (ADR 0046).

use std::sync::Arc;

use bytes::Bytes;
use kelda_machine::partition::{PROBE_OFFSET, Rejection};
use kelda_proto::{
    CLAIMS_TOPIC, batch,
    internal::v1::IdempotencyStamp,
    v1::{self, ErrorReason},
};
use kelda_telemetry::Trace;
use kelda_types::PartitionNumber;

use super::{
    Producer,
    outcome::{Conditions, PendingBatch},
    typed::probe,
    validate::PartitionBatch,
};
use crate::{
    Error,
    directory::TopicHandle,
    log::pending::{Checked, Failure, Origin},
};

/// Partitions of the topic of claims. A key's hash chooses one, so this never changes.
pub(crate) const CLAIMS_PARTITIONS: u32 = 16;
/// Multiplying by an odd number gives different ids different bits.
const SPREAD: u64 = 0x9e37_79b9_7f4a_7c15;

/// The place of a key in the topic of claims.
struct Diverted {
    topic: Arc<TopicHandle>,
    partition: PartitionNumber,
    conditions: Conditions,
}

impl Producer {
    /// Binds the key to this request in its homes, one after the other, and then queues the batches.
    pub(super) async fn claim_and_queue(
        &self,
        topic: &TopicHandle,
        batches: Vec<PartitionBatch>,
        (stamp, conditions): (IdempotencyStamp, &Conditions),
        trace: Trace,
    ) -> Result<Vec<PendingBatch>, Error> {
        let partition_count = stamp.partition_count;
        if partition_count > topic.partition_count() {
            return Err(Error::OtherPartitionCount { partition_count });
        }
        let now_ms = self.raft_groups.peers().clocks().now_ms();
        let mut homes = topic.topic.homes(&stamp, now_ms);
        // A batch for the home is its own claim, which saves a commit.
        let own = match &batches[..] {
            [only] => homes.pop_if(|home| *home == only.partition).map(|_| only),
            _ => None,
        };
        let claiming = Conditions {
            idempotency: Some(stamp),
            schema_revision: conditions.schema_revision,
            ..Conditions::default()
        };
        for home in homes {
            let claim = PartitionBatch::claim(home);
            match self.send_one(topic, claim, &claiming, &trace).await {
                Err(Error::ClaimsDiverted) => self.claim_diverted(topic, stamp, &trace).await?,
                claimed => claimed?,
            }
        }
        if let Some(own) = own {
            let mut pending = self
                .queue_one(topic, own.copy(), conditions, &trace)
                .await?;
            match (&mut pending.response).await.map_err(|_| Error::NotReady)? {
                Err(Failure::Rejected(Rejection::ClaimsDiverted)) => {
                    self.claim_diverted(topic, stamp, &trace).await?;
                }
                outcome => return Ok(vec![PendingBatch::answered(topic, own, outcome)]),
            }
        }
        let claimed = Conditions {
            idempotency: Some(IdempotencyStamp {
                // A stamp has a window once all nodes know this field.
                is_claimed: stamp.window_ms > 0,
                ..stamp
            }),
            ..conditions.clone()
        };
        self.queue_unknown(topic, batches, &claimed, Origin::Client, trace)
            .await
    }

    async fn claim_diverted(
        &self,
        topic: &TopicHandle,
        stamp: IdempotencyStamp,
        trace: &Trace,
    ) -> Result<(), Error> {
        let to = self.diverted(topic, stamp).await?;
        let claim = PartitionBatch::claim(to.partition);
        self.send_one(&to.topic, claim, &to.conditions, trace).await
    }

    /// Fails as a diverted claim would, but binds nothing.
    pub(super) async fn probe_diverted(
        &self,
        topic: &TopicHandle,
        stamp: IdempotencyStamp,
    ) -> Result<(), Error> {
        let mut to = self.diverted(topic, stamp).await?;
        to.conditions.expected_offset = Some(PROBE_OFFSET);
        let (probe, trace) = (probe(to.partition)?, Trace::default());
        match self
            .send_one(&to.topic, probe, &to.conditions, &trace)
            .await
        {
            Err(error) if error.reason() == ErrorReason::ExpectedOffsetMismatch => Ok(()),
            other => other,
        }
    }

    async fn diverted(&self, of: &TopicHandle, stamp: IdempotencyStamp) -> Result<Diverted, Error> {
        let topic = match self.lookup.find(CLAIMS_TOPIC, None).await {
            Err(Error::UnknownTopic { .. }) => {
                self.key_chores.ask_for_topic();
                return Err(Error::NotReady);
            }
            found => found?,
        };
        // The lower bits have chosen the home.
        let number = (stamp.key_high >> 32) as u32 % CLAIMS_PARTITIONS.min(topic.partition_count());
        let of_topic = of.topic.id.0.wrapping_mul(SPREAD);
        let stamp = IdempotencyStamp {
            key_low: stamp.key_low ^ of_topic,
            // Without principals, one topic must not take the room of the others.
            owner: match stamp.owner {
                0 => of_topic as u32,
                owner => owner,
            },
            is_claimed: true,
            ..stamp
        };
        Ok(Diverted {
            topic,
            partition: PartitionNumber(number.cast_signed()),
            conditions: Conditions {
                idempotency: Some(stamp),
                ..Conditions::default()
            },
        })
    }

    async fn send_one(
        &self,
        topic: &TopicHandle,
        batch: PartitionBatch,
        conditions: &Conditions,
        trace: &Trace,
    ) -> Result<(), Error> {
        let mut pending = self.queue_one(topic, batch, conditions, trace).await?;
        pending.wait(conditions).await.map(drop)
    }

    async fn queue_one(
        &self,
        topic: &TopicHandle,
        batch: PartitionBatch,
        conditions: &Conditions,
        trace: &Trace,
    ) -> Result<PendingBatch, Error> {
        let (origin, trace) = (Origin::Client, trace.clone());
        let queued = self.queue_unknown(topic, vec![batch], conditions, origin, trace);
        Ok(queued
            .await?
            .pop()
            .expect("each batch is queued or answered"))
    }
}

impl PartitionBatch {
    /// A claim is a batch without records, so it is queued, forwarded and committed as any other.
    pub(super) fn claim(partition: PartitionNumber) -> Self {
        let batch = Checked {
            compression: v1::Compression::None,
            crc32c: batch::crc32c(&[]),
            records: Bytes::new(),
            summary: super::validate::no_records(),
        };
        Self {
            partition,
            batch,
            record_indexes: Vec::new(),
        }
    }

    pub(super) fn is_claim(&self) -> bool {
        self.batch.summary.record_count == 0
    }

    /// The copy shares the bytes of the records.
    fn copy(&self) -> Self {
        Self {
            partition: self.partition,
            batch: Checked {
                records: self.batch.records.clone(),
                ..self.batch
            },
            record_indexes: self.record_indexes.clone(),
        }
    }
}
