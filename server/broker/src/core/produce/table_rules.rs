//! The rules for the keys of records on a compacted or indexed topic.

use std::collections::HashMap;

use bytes::Bytes;
use futures::future::BoxFuture;
use kelda_admission::Client;
use kelda_machine::key_index::GROWTH_MAX;
use kelda_proto::{
    batch::{Records, Rules, queue_fields, value_of},
    limits::RECORD_BYTES_MAX,
    partitioner::partition_for_key,
    v1::Compression,
};
use kelda_types::PartitionNumber;
use tokio::task::coop::consume_budget;

use super::{
    Producer, Target,
    validate::{INLINE_CHECK_BYTES_MAX, PartitionBatch, refused},
};
use crate::{
    Error, TableError,
    directory::TopicHandle,
    log::{keys::Keys, pending::Checked},
};

/// Which keys one partition takes.
#[derive(Clone, Copy)]
pub(super) struct KeyRule {
    partition: PartitionNumber,
    /// Only with a key index, which finds a key by its hash.
    partition_count: Option<u32>,
}

impl KeyRule {
    pub(super) fn new(topic: &TopicHandle, partition: PartitionNumber) -> Self {
        Self {
            partition,
            partition_count: topic.config.key_index.then(|| topic.partition_count()),
        }
    }

    /// Fails with the partition that an encoded record belongs to, or with none if it has no key.
    pub(super) fn check(self, record: &[u8]) -> Result<(), Option<PartitionNumber>> {
        let key = queue_fields(record).key.ok_or(None)?;
        let home = |count| PartitionNumber(partition_for_key(key, count).cast_signed());
        match self.partition_count.map(home) {
            Some(home) if home != self.partition => Err(Some(home)),
            _ => Ok(()),
        }
    }

    /// The error for a record that has failed [`KeyRule::check`].
    pub(super) fn refusal(
        self,
        topic: &TopicHandle,
        record_index: usize,
        home: Option<PartitionNumber>,
    ) -> Error {
        let topic = topic.topic.name.clone();
        Error::Table(match home {
            None => TableError::KeyRequired {
                topic,
                record_index,
            },
            Some(expected) => TableError::WrongPartition {
                topic,
                record_index,
                partition: self.partition,
                expected,
            },
        })
    }
}

impl Producer {
    /// Why the topic refuses the keys of these batches.
    pub(super) fn judge_keys<'a>(
        &'a self,
        topic: &'a TopicHandle,
        batches: &'a [PartitionBatch],
        client: &'a Client,
    ) -> BoxFuture<'a, Result<Option<Box<Error>>, Error>> {
        Box::pin(async move {
            for batch in batches {
                let rule = KeyRule::new(topic, batch.partition);
                let faults = self.pick(&batch.batch, client, move |at, record| {
                    Some((at, rule.check(record).err()?))
                });
                if let Some(&(at, home)) = faults.await?.first() {
                    let index = batch.record_indexes.get(at).map_or(at, |it| *it as usize);
                    return Ok(Some(Box::new(rule.refusal(topic, index, home))));
                }
            }
            Ok(None)
        })
    }

    /// Refuses batches for partitions that are led here, if they would take the key indexes beyond their budget.
    pub(super) fn check_index_budget<'a>(
        &'a self,
        targets: &'a [(Target, PartitionBatch)],
    ) -> BoxFuture<'a, Result<(), Error>> {
        Box::pin(async move {
            let records = targets.iter().map(|(_, it)| it.batch.summary.record_count);
            let bytes_max = records.map(u64::from).sum::<u64>() * GROWTH_MAX;
            let mut bytes = 0;
            for (target, batch) in targets {
                let Some(index) = target.here().map(|log| log.accumulator.index()) else {
                    continue;
                };
                if index.may_overflow(bytes_max) && !batch.is_claim() {
                    bytes = self.add_new_keys(index, &batch.batch, bytes).await?;
                }
            }
            Ok(())
        })
    }

    /// Adds the memory of a batch's new keys and times to live to `bytes`, if the sum fits.
    async fn add_new_keys(
        &self,
        index: &dyn Keys,
        batch: &Checked,
        bytes: u64,
    ) -> Result<u64, Error> {
        let (hasher, client) = (index.hasher().clone(), Client::default());
        let hashes = self.pick(batch, &client, move |_, record| {
            value_of(record)?;
            let fields = queue_fields(record);
            Some((hasher.hash(fields.key?), fields.ttl_ms.is_some()))
        });
        let hashes: HashMap<u128, bool> = hashes.await?.into_iter().collect();
        if hashes.is_empty() {
            return Ok(bytes);
        }
        index.add_growth(hashes, bytes).await
    }

    /// What `pick` makes of the encoded records of a batch, each with its position.
    pub(super) async fn pick<T: Send + 'static>(
        &self,
        batch: &Checked,
        client: &Client,
        pick: impl Fn(usize, &[u8]) -> Option<T> + Send + 'static,
    ) -> Result<Vec<T>, Error> {
        let (compression, bytes) = (batch.compression, batch.records.clone());
        let is_quick = compression == Compression::None && bytes.len() <= INLINE_CHECK_BYTES_MAX;
        let work = move || {
            let mut records = Records::new(compression, &bytes, &Rules::default())?;
            let (mut picked, mut at) = (Vec::new(), 0);
            while let Some((record, _)) = records.next_record()? {
                picked.extend(pick(at, record));
                at += 1;
            }
            Ok(picked)
        };
        // A produce may have thousands of batches.
        consume_budget().await;
        let picked = match is_quick {
            true => work(),
            false => self.decompression.run(client, work).await?,
        };
        picked.map_err(|error| refused(&error))
    }
}

/// The key or prefix in this field of a request.
pub(crate) fn checked_key(field: &'static str, key: Option<&Bytes>) -> Result<Bytes, Error> {
    match key {
        None => Err(Error::invalid(field, "must be given")),
        Some(key) if key.len() > RECORD_BYTES_MAX => {
            let rule = format!("must have at most {RECORD_BYTES_MAX} bytes");
            Err(Error::invalid(field, rule))
        }
        Some(key) => Ok(key.clone()),
    }
}

pub(crate) fn partition_of(topic: &TopicHandle, key: &[u8]) -> PartitionNumber {
    PartitionNumber(partition_for_key(key, topic.partition_count()).cast_signed())
}
