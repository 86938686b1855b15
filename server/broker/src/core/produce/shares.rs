//! Sorts the appends and conditions of a transaction by partition, at the node that the client calls. Appends pass the checks of a
//! produce.

use std::collections::BTreeMap;

use futures::FutureExt as _;
use kelda_admission::Client;
use kelda_proto::{
    internal::v1::{
        KeyCondition, PartitionShare, ShareBatch, ShareCondition, SharePlace,
        share_condition::Demand,
    },
    limits::REQUEST_BYTES_MAX,
    v1::{TransactCondition, transact_condition::Condition},
};
use kelda_types::{PartitionNumber, TopicId};

pub(crate) use super::traced::Sends;
use super::{
    ProduceOptions, Producer, check,
    table_rules::{checked_key, partition_of},
    traced::Contexts,
    validate::{PartitionBatch, no_records},
};
use crate::{
    Error, Produce, TransactionError,
    directory::TopicHandle,
    log::pending::{Checked, Origin},
};

/// The shares of a transaction's partitions, as far as its items are checked.
#[derive(Default)]
pub(crate) struct Shares {
    by_partition: BTreeMap<(TopicId, PartitionNumber), PartitionShare>,
    bytes: usize,
}

impl Shares {
    pub(crate) fn partition_count(&self) -> usize {
        self.by_partition.len()
    }

    pub(crate) fn finish(self, ordered: bool) -> Vec<PartitionShare> {
        let shares = self.by_partition.into_values();
        shares
            .map(|share| PartitionShare { ordered, ..share })
            .collect()
    }

    fn of(&mut self, topic: &TopicHandle, partition: PartitionNumber) -> &mut PartitionShare {
        let share = self.by_partition.entry((topic.topic.id, partition));
        share.or_insert_with(|| PartitionShare {
            place: Some(SharePlace {
                topic: topic.topic.name.clone(),
                topic_id: topic.topic.id.0,
                partition: partition.0,
            }),
            ..PartitionShare::default()
        })
    }

    fn add(
        &mut self,
        topic: &TopicHandle,
        append: u32,
        placed: PartitionBatch,
    ) -> Result<(), Error> {
        let batch = placed.batch;
        // Values that came as JSON may have grown.
        self.bytes += batch.records.len();
        if self.bytes > REQUEST_BYTES_MAX {
            let (what, limit) = ("bytes of records", REQUEST_BYTES_MAX);
            return Err(TransactionError::TooLarge { what, limit }.into());
        }
        self.of(topic, placed.partition).batches.push(ShareBatch {
            append,
            record_indexes: placed.record_indexes,
            record_count: batch.summary.record_count,
            records: batch.records,
            compression: batch.compression.into(),
            crc32c: batch.crc32c,
            max_timestamp_ms: batch.summary.max_timestamp_ms,
            timestamp_missing: batch.summary.timestamp_missing,
        });
        Ok(())
    }
}

impl From<&ShareBatch> for Checked {
    fn from(batch: &ShareBatch) -> Self {
        Self {
            compression: batch.compression(),
            crc32c: batch.crc32c,
            records: batch.records.clone(),
            summary: kelda_proto::batch::Summary {
                record_count: batch.record_count,
                max_timestamp_ms: batch.max_timestamp_ms,
                timestamp_missing: batch.timestamp_missing,
                ..no_records()
            },
        }
    }
}

impl Producer {
    /// Checks the append at this index of a transaction, and adds its batches. The caller checks grants and quotas.
    pub(crate) async fn share_append(
        &self,
        shares: &mut Shares,
        sends: &mut Sends,
        item: u32,
        mut call: Produce,
        client: &Client,
    ) -> Result<(), Error> {
        let sharing = async {
            check(call.violations())?;
            let topic = self.lookup.find_topic(&call.topic, call.topic_id).await?;
            let options = ProduceOptions::CLIENT;
            let mut contexts = Contexts::new(&self.metrics, Origin::Client);
            let (batches, refusal) = self
                .batches(&topic, &mut call, &options, client, &mut contexts)
                .await?;
            let counts = batches.iter().map(|it| it.batch.summary.record_count);
            sends.begin(contexts, &call.topic, counts);
            if let Some(refusal) = refusal {
                self.check_newest_schema(&topic).await?;
                return Err(*refusal);
            }
            batches
                .into_iter()
                .try_for_each(|it| shares.add(&topic, item, it))
        };
        let shared = sharing.boxed().await;
        shared.map_err(|error| as_in_append(error).in_item(format!("appends[{item}]")))
    }

    /// Checks the fields of the condition at this index of a transaction, and adds it. The caller checks grants.
    pub(crate) async fn share_condition(
        &self,
        shares: &mut Shares,
        item: u32,
        condition: &TransactCondition,
    ) -> Result<(), Error> {
        let sharing = async {
            let (demand, key) = (
                demand(condition)?,
                condition.key.clone().unwrap_or_default(),
            );
            let (name, id) = (&condition.topic, condition.topic_id.map(TopicId));
            let (topic, partition) = match condition.partition {
                Some(number) => (
                    self.lookup.find_topic(name, id).await?,
                    PartitionNumber(number),
                ),
                None => {
                    let topic = self.lookup.find_indexed(name, id).await?;
                    let partition = partition_of(&topic, &key);
                    (topic, partition)
                }
            };
            topic.slot(partition)?;
            let demand = Some(demand);
            shares
                .of(&topic, partition)
                .conditions
                .push(ShareCondition { item, key, demand });
            Ok(())
        };
        sharing
            .await
            .map_err(|error: Error| error.in_item(format!("conditions[{item}]")))
    }
}

/// The plain records of a produce are in a `record_set`, and those of a transaction are not.
fn as_in_append(mut error: Error) -> Error {
    if let Error::InvalidFields(violations) = &mut error {
        for violation in violations {
            violation.field = violation.field.replace("record_set.", "");
            violation.message = violation.message.replace("a record_set", "plain records");
        }
    }
    error
}

/// Afterwards the condition names a partition if it is on an end, and otherwise a key.
fn demand(given: &TransactCondition) -> Result<Demand, Error> {
    let on_key = |is_present, revision| {
        checked_key("key", given.key.as_ref())?;
        Ok(Demand::KeyCondition(KeyCondition {
            is_present,
            revision,
        }))
    };
    let (field, rule) = match given.condition {
        None => (
            "condition",
            "must be if_end_offset, if_revision, if_absent or if_present",
        ),
        Some(Condition::IfEndOffset(..0)) => ("if_end_offset", "must not be negative"),
        Some(Condition::IfEndOffset(_)) if given.key.is_some() => {
            ("key", "must not be given with if_end_offset")
        }
        Some(Condition::IfEndOffset(_)) if given.partition.is_none() => {
            ("partition", "is needed with if_end_offset")
        }
        Some(Condition::IfEndOffset(offset)) => return Ok(Demand::EndOffset(offset)),
        Some(_) if given.partition.is_some() => {
            ("partition", "must not be given with a condition on a key")
        }
        Some(Condition::IfRevision(..0)) => (
            "if_revision",
            "must not be negative: use if_absent for a new key",
        ),
        Some(Condition::IfAbsent(false)) => ("if_absent", "must be true"),
        Some(Condition::IfPresent(false)) => ("if_present", "must be true"),
        Some(Condition::IfRevision(revision)) => return on_key(true, Some(revision)),
        Some(Condition::IfAbsent(true)) => return on_key(false, None),
        Some(Condition::IfPresent(true)) => return on_key(true, None),
    };
    Err(Error::invalid(field, rule))
}
