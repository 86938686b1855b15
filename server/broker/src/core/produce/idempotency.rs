//! Produces with an idempotency key: the key is claimed in its home partition, and then each batch carries it (ADR 0046).

use std::time::Duration;

use futures::future::BoxFuture;
use kelda_admission::Client;
use kelda_machine::{
    partition::{Outcome, PROBE_OFFSET},
    protocol::{SECOND, THIRD},
};
use kelda_proto::internal::v1::IdempotencyStamp;
use kelda_telemetry::Trace;
use kelda_types::access::Principal;
use tokio::time::timeout;

use super::{
    ProduceOptions, Producer, Target, check,
    fingerprint::{Fingerprints, stamp},
    outcome::{Conditions, PendingBatch},
    spare::Spare,
    validate::PartitionBatch,
};
use crate::{
    Error, Produce, Produced, Proof,
    directory::{TopicHandle, lookup::undemanded},
    log::pending::{Origin, placed},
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
        self.produce_once_with(proof, call, key, ProduceOptions::CLIENT, client)
    }

    pub(super) fn produce_once_with<'a>(
        &'a self,
        proof: &'a Proof<may::Produce>,
        call: Produce,
        key: &'a [u8],
        options: ProduceOptions,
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
            let is_third = self.lookup.catalog().protocol() >= THIRD;
            let wanted = match is_third {
                true => Fingerprints::Both(self.lookup.schemas().schema(&topic.topic).await?),
                false => Fingerprints::Plain,
            };
            let (mut stamp, mut call) =
                stamp(principal, key, call, topic.partition_count(), wanted).await?;
            if is_third {
                stamp.window_ms = topic.config.idempotency_window_ms as u32;
                stamp.owner = self.session_owner(proof) as u32;
            }
            // The first attempt of a repeat can have known fewer partitions only if the topic has grown.
            let spare = match topic.topic.growths.is_empty() {
                true => None,
                false => Some(Spare::of(&mut call).await?),
            };
            match (self.attempt(call, stamp, options, client).await, spare) {
                (Err(Error::OtherPartitionCount { partition_count }), Some(spare)) => {
                    stamp.partition_count = partition_count;
                    self.attempt(spare.into_call().await?, stamp, options, client)
                        .await
                }
                (result, _) => result,
            }
        })
    }

    async fn attempt(
        &self,
        call: Produce,
        stamp: IdempotencyStamp,
        options: ProduceOptions,
        client: &Client,
    ) -> Result<Produced, Error> {
        let options = ProduceOptions {
            idempotency: Some(stamp),
            ..options
        };
        let demands_topic = call.topic_id.is_some();
        let producing = async {
            let begun = self.begin(call, options, client);
            begun.await?.wait().await
        };
        match timeout(TIMEOUT, producing).await {
            Ok(Err(error)) if !demands_topic => Err(undemanded(error)),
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
            let protocol = if stamp.window_ms > 0 { THIRD } else { SECOND };
            match (origin, self.lookup.catalog().protocol() >= protocol) {
                (Origin::Client, false) => Err(Error::NotUpgraded { protocol }),
                // The sender knows the newer catalog.
                (Origin::Node, false) => Err(Error::NotReady),
                (Origin::Client, true) => {
                    self.claim_and_queue(topic, batches, (stamp, conditions), trace)
                        .await
                }
                (Origin::Node, true) => {
                    self.queue_unknown(topic, batches, conditions, origin, trace)
                        .await
                }
            }
        })
    }

    /// Answers repeats and refusals from the state of the partitions here, so that they need no space, and queues the other batches.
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
            match self.decided(&target, &batch, conditions) {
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

    /// The outcome of a batch, if its partition is led here and can tell without its log.
    fn decided(
        &self,
        target: &Target,
        batch: &PartitionBatch,
        conditions: &Conditions,
    ) -> Option<Outcome> {
        let (Target::Here(log, _) | Target::Cluster(Some(log))) = target else {
            return None;
        };
        let stamp = conditions.idempotency.filter(|_| target.here().is_some())?;
        let raft_group = &log.raft_group;
        let known = raft_group.known_outcome(&stamp, batch.batch.summary.record_count);
        // A probe takes no key, and must set its fence.
        if known.is_some() || conditions.expected_offset == Some(PROBE_OFFSET) {
            return known;
        }
        let refusal = raft_group.refusal_of_key(&stamp);
        let has_chore = match refusal {
            Some(_) => raft_group.is_key_expiry_due(),
            None => batch.is_claim() && raft_group.has_too_many_claims(),
        };
        if has_chore {
            self.key_chores.add(log);
        }
        refusal.map(Outcome::Rejected)
    }
}
