//! Produces to a topic with a schema. The node that the client calls checks the values, and no other (ADR 0050).

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use bytes::Bytes;
use futures::future::BoxFuture;
use kelda_admission::Client;
use kelda_machine::partition::PROBE_OFFSET;
use kelda_proto::{
    batch::Rules,
    limits::BATCH_RECORDS_MAX,
    v1::{ErrorReason, LogRecord},
};
use kelda_telemetry::Trace;
use kelda_types::{PartitionNumber, lock::Locked as _};

use super::{
    Producer,
    outcome::{Conditions, PendingBatch},
    traced::Contexts,
    validate::{self, PartitionBatch, Spread},
};
use crate::{
    Content, Error, InvalidRecords, Proof, SchemaError,
    directory::TopicHandle,
    log::pending::{Origin, Placed},
    may,
    validation::checker::{Checker, Findings},
};

/// The batches of a produce, and why the topic refuses its records.
pub(super) type Judged = (Vec<PartitionBatch>, Option<Box<Error>>);

impl Producer {
    /// Whether the topic converts values in JSON, as far as this node knows.
    pub fn has_schema(&self, proof: &Proof<may::Produce>) -> bool {
        let directory = self.lookup.directory();
        let topic = directory.topics.get(proof.name());
        topic.is_some_and(|it| it.topic.current_schema().is_some())
    }

    /// Whether the type of the topic has a field of this name in JSON, ignoring case, as far as this node knows.
    pub async fn has_field(&self, proof: &Proof<may::Produce>, name: &str) -> Result<bool, Error> {
        let Some(handle) = self.lookup.directory().topics.get(proof.name()).cloned() else {
            return Ok(false);
        };
        let schema = self.lookup.schemas().schema(&handle.topic).await?;
        Ok(schema.is_some_and(|it| {
            let mut fields = it.message().fields();
            fields.any(|it| {
                it.name().eq_ignore_ascii_case(name) || it.json_name().eq_ignore_ascii_case(name)
            })
        }))
    }

    /// As [`validate::partition_batches`], and checks each value against the schema.
    pub(super) fn typed_batches<'a>(
        &'a self,
        topic: &'a Arc<TopicHandle>,
        spread: Spread,
        (mut content, are_json): (Content, bool),
        client: &'a Client,
        contexts: &'a mut Contexts,
    ) -> BoxFuture<'a, Result<Judged, Error>> {
        Box::pin(async move {
            let (work, now_ms) = (
                &self.decompression,
                self.raft_groups.peers().clocks().now_ms(),
            );
            let mut checker = Checker::new(self.lookup.schemas(), &topic.topic, now_ms).await?;
            let _waiter = checker.as_ref().map(|it| it.abandoned.waiter());
            if let Content::Records(records) = &mut content
                && let Some(mut values) = checker.take()
            {
                check_count(records, topic, spread)?;
                let bytes = records
                    .iter()
                    .map(|it| it.value.as_ref().map_or(0, Bytes::len) + 1);
                let takes_long = if are_json {
                    values.json_takes_long(bytes.sum())
                } else {
                    values.takes_long(bytes.sum())
                };
                let mut taken = std::mem::take(records);
                let check = move || {
                    let checked = values.pass().check_all(&mut taken, are_json);
                    checked.map(|()| (taken, Some(values)))
                };
                (*records, checker) = if takes_long {
                    work.run(client, check).await??
                } else {
                    check()?
                };
            }
            let batches = validate::partition_batches(
                topic,
                spread,
                content,
                work,
                client,
                contexts,
                &mut checker,
            )
            .await?;
            let refusal = checker.and_then(|it| self.judge(topic, it.found, now_ms));
            Ok((batches, refusal.map(Box::new)))
        })
    }

    /// Counts the findings, and returns the refusal if the topic enforces its schema.
    pub(super) fn judge(&self, topic: &TopicHandle, found: Findings, now_ms: i64) -> Option<Error> {
        let (name, is_refused) = (&topic.topic.name, topic.topic.enforces_schema());
        let mut stats = topic.validation.locked();
        stats.checked_records += found.checked as i64;
        let Some(first) = found.listed.first() else {
            let limit_records = found.unchecked_from.filter(|_| is_refused)?;
            return Some(Error::TooCostly { limit_records });
        };
        stats.last_violation = Some(first.clone());
        stats.last_violation_time_ms = now_ms;
        if is_refused {
            stats.refused_records += found.invalid as i64;
        } else {
            stats.counted_records += found.invalid as i64;
        }
        drop(stats);
        self.metrics
            .topics()
            .add_invalid(name, is_refused, found.invalid as u64);
        is_refused.then(|| {
            Error::InvalidRecords(Box::new(InvalidRecords {
                topic: name.clone(),
                version: topic.topic.schema_version(),
                count: found.invalid,
                listed: found.listed,
            }))
        })
    }

    /// A refusal is final, and says that nothing is stored. So this first makes sure that the schema is the newest, and that
    /// no earlier attempt was stored while other rules held. The stream waits meanwhile, so the refusal precedes the acks after it.
    pub(super) fn refuse_unless_stored<'a>(
        &'a self,
        topic: &'a TopicHandle,
        batches: Vec<PartitionBatch>,
        conditions: &'a Conditions,
        mut refusal: Error,
    ) -> BoxFuture<'a, Result<Vec<PendingBatch>, Error>> {
        Box::pin(async move {
            if conditions.session.is_some() || conditions.idempotency.is_some() {
                let stored = self.find_stored(topic, &batches, conditions).await?;
                let answer = |it: &PartitionBatch| {
                    Some(PendingBatch::answered(
                        topic,
                        it,
                        Ok(*stored.get(&it.partition)?),
                    ))
                };
                if let Some(duplicates) = batches.iter().map(answer).collect() {
                    return Ok(duplicates);
                }
                if !stored.is_empty() {
                    refusal = Error::InPart(Box::new(refusal));
                }
            }
            self.check_newest_schema(topic).await?;
            Err(refusal)
        })
    }

    /// Fails if the topic has another schema by now, which may take the records that this one refuses.
    pub(super) async fn check_newest_schema(&self, topic: &TopicHandle) -> Result<(), Error> {
        self.lookup.catch_up_soon().await?;
        let directory = self.lookup.directory();
        let revision = directory
            .same_topic(&topic.topic)
            .map(|it| it.topic.schema_revision());
        if revision != Some(topic.topic.schema_revision()) {
            return Err(SchemaError::Changed.into());
        }
        Ok(())
    }

    /// Finds the batches that an earlier attempt has stored. Each partition gets a probe: an empty record with the same session or
    /// key, and an expected offset that no log reaches. It queues behind an attempt that is still on its way, and is never
    /// appended, but a partition recognises a repeat before it compares offsets. It also fences an attempt that comes later.
    async fn find_stored(
        &self,
        topic: &TopicHandle,
        batches: &[PartitionBatch],
        conditions: &Conditions,
    ) -> Result<BTreeMap<PartitionNumber, Placed>, Error> {
        let mut partitions: BTreeSet<_> = batches.iter().map(|it| it.partition).collect();
        if let Some(stamp) = &conditions.idempotency {
            let partition_count = stamp.partition_count;
            if partition_count > topic.partition_count() {
                return Err(Error::OtherPartitionCount { partition_count });
            }
            // They know whether the first attempt was spread over fewer partitions.
            let now_ms = self.raft_groups.peers().clocks().now_ms();
            partitions.extend(topic.topic.homes(stamp, now_ms));
        }
        let probes = partitions
            .into_iter()
            .map(probe)
            .collect::<Result<_, _>>()?;
        let conditions = Conditions {
            expected_offset: Some(PROBE_OFFSET),
            key_condition: None,
            ..conditions.clone()
        };
        let queued =
            self.queue_unknown(topic, probes, &conditions, Origin::Client, Trace::default());
        let (mut stored, mut is_diverted) = (BTreeMap::new(), false);
        for mut probe in queued.await? {
            match probe.wait(&conditions).await {
                Ok(first) => drop(stored.insert(probe.number, first)),
                Err(error) if error.reason() == ErrorReason::ExpectedOffsetMismatch => {}
                Err(Error::ClaimsDiverted) => is_diverted = true,
                Err(error) => return Err(error),
            }
        }
        if let Some(stamp) = conditions.idempotency.filter(|_| is_diverted) {
            self.probe_diverted(topic, stamp).await?;
        }
        Ok(stored)
    }
}

/// Refuses more records than their partitions can take, before their values cost anything.
fn check_count(records: &[LogRecord], topic: &TopicHandle, spread: Spread) -> Result<(), Error> {
    let partitions = spread.partition.map_or(topic.partition_count(), |_| 1);
    if records.len() > BATCH_RECORDS_MAX * partitions as usize {
        let limit_records = BATCH_RECORDS_MAX;
        return Err(Error::TooManyRecords { limit_records });
    }
    Ok(())
}

pub(super) fn probe(partition: PartitionNumber) -> Result<PartitionBatch, Error> {
    Ok(PartitionBatch {
        partition,
        batch: validate::pack(&[(0, &LogRecord::default())], &Rules::default())?,
        record_indexes: Vec::new(),
    })
}
