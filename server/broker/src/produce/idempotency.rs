//! Produces with an idempotency key: the key is claimed in its home partition, and then each batch carries it (ADR 0046).

use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use kelda_admission::Client;
use kelda_machine::protocol::SECOND;
use kelda_proto::{batch, internal::v1::IdempotencyStamp, v1};
use kelda_telemetry::Trace;
use kelda_types::{PartitionNumber, access::Principal};
use tokio::time::timeout;

use super::{
    ProduceOptions, Producer, check,
    fingerprint::stamp,
    outcome::{Conditions, PendingBatch},
    pending::{Checked, Origin, placed},
    validate::PartitionBatch,
};
use crate::{
    Error, Produce, Produced, Proof,
    directory::{TopicHandle, lookup::undemanded},
    may,
};

/// A produce ends well within the window, or its batches could arrive after its claim has expired.
const TIMEOUT: Duration = Duration::from_secs(30);

impl Producer {
    /// Stores the records that no earlier produce of the caller with this key has stored, and waits until all are committed.
    pub fn produce_once<'a>(
        &'a self,
        proof: &'a Proof<may::Produce>,
        call: Produce,
        key: &'a [u8],
        client: &'a Client,
    ) -> BoxFuture<'a, Result<Produced, Error>> {
        Box::pin(async move {
            proof.check_covers(&call.topic)?;
            self.readiness.check()?;
            check(call.violations_with_key(key))?;
            let topic = self.lookup.find_topic(&call.topic, call.topic_id).await?;
            let principal = proof
                .principal()
                .map_or(Principal::ANONYMOUS, Principal::as_str);
            let stamp = stamp(principal, key, &call, topic.partition_count()).await?;
            let attempt = |partition_count| {
                self.attempt(
                    &call,
                    IdempotencyStamp {
                        partition_count,
                        ..stamp
                    },
                    client,
                )
            };
            match attempt(stamp.partition_count).await {
                Err(Error::OtherPartitionCount { partition_count }) => {
                    attempt(partition_count).await
                }
                result => result,
            }
        })
    }

    async fn attempt(
        &self,
        call: &Produce,
        stamp: IdempotencyStamp,
        client: &Client,
    ) -> Result<Produced, Error> {
        let options = ProduceOptions {
            idempotency: Some(stamp),
            ..ProduceOptions::CLIENT
        };
        let producing = async {
            let begun = self.begin(call.clone(), options, client);
            begun.await?.wait().await
        };
        match timeout(TIMEOUT, producing).await {
            Ok(Err(error)) if call.topic_id.is_none() => Err(undemanded(error)),
            Ok(result) => result,
            Err(_) => Err(Error::DeadlineExceeded),
        }
    }

    /// As [`Producer::queue`], for batches with this stamp in their conditions.
    pub(super) fn queue_once<'a>(
        &'a self,
        topic: &'a TopicHandle,
        batches: Vec<PartitionBatch>,
        (stamp, conditions): (IdempotencyStamp, &'a Conditions),
        origin: Origin,
        trace: Trace,
    ) -> BoxFuture<'a, Result<Vec<PendingBatch>, Error>> {
        Box::pin(async move {
            // The Raft group would refuse a whole entry, with the batches of other producers.
            if self.lookup.catalog().protocol() < SECOND {
                return Err(match origin {
                    Origin::Client => Error::NotUpgraded { protocol: SECOND },
                    // The sender knows the newer catalog.
                    Origin::Node => Error::NotReady,
                });
            }
            if origin == Origin::Client {
                self.claim(topic, stamp, &batches, &trace).await?;
            }
            self.queue_unknown(topic, batches, conditions, origin, trace)
                .await
        })
    }

    /// Binds the key to this request in its homes, one after the other.
    async fn claim(
        &self,
        topic: &TopicHandle,
        stamp: IdempotencyStamp,
        batches: &[PartitionBatch],
        trace: &Trace,
    ) -> Result<(), Error> {
        let partition_count = stamp.partition_count;
        if partition_count > topic.partition_count() {
            return Err(Error::OtherPartitionCount { partition_count });
        }
        let now_ms = self.raft_groups.peers().clocks().now_ms();
        let mut homes = topic.topic.homes(&stamp, now_ms);
        if let [only] = batches {
            // The batch is its own claim, which saves a commit.
            homes.pop_if(|home| *home == only.partition);
        }
        let conditions = Conditions {
            idempotency: Some(stamp),
            schema_revision: topic.topic.schema_revision(),
            ..Conditions::default()
        };
        for home in homes {
            let claim = vec![PartitionBatch::claim(home)];
            let queued =
                self.queue_unknown(topic, claim, &conditions, Origin::Client, trace.clone());
            for mut claim in queued.await? {
                claim.wait(&conditions).await?;
            }
        }
        Ok(())
    }

    /// Answers repeats from the state of the partitions here, so that they need no space, and queues the other batches.
    pub(super) async fn queue_unknown(
        &self,
        topic: &TopicHandle,
        batches: Vec<PartitionBatch>,
        conditions: &Conditions,
        origin: Origin,
        trace: Trace,
    ) -> Result<Vec<PendingBatch>, Error> {
        let (mut pending, mut unknown) = (Vec::new(), Vec::new());
        for batch in batches {
            let target = self.target(topic, batch.partition, origin)?;
            let known = target
                .here()
                .zip(conditions.idempotency)
                .and_then(|(log, stamp)| {
                    log.raft_group
                        .known_outcome(&stamp, batch.batch.summary.record_count)
                });
            match known {
                Some(outcome) => {
                    pending.push(PendingBatch::answered(topic, &batch, placed(outcome, 0)));
                }
                None => unknown.push(batch),
            }
        }
        if !unknown.is_empty() {
            pending.extend(
                self.queue(topic, unknown, conditions, origin, trace)
                    .await?,
            );
            pending.sort_unstable_by_key(|it| it.number);
        }
        Ok(pending)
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
}
