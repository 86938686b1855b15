//! Produces of one record with a condition on its key. The leader checks it in `log/accumulator/conditions.rs`.

use bytes::Bytes;
use futures::{FutureExt as _, future::BoxFuture};
use kelda_admission::Client;
use kelda_proto::{
    batch::Rules,
    internal::v1::KeyCondition,
    v1::{ErrorReason, Header, LogRecord},
};
use kelda_telemetry::Trace;
use kelda_types::{Offset, PartitionNumber};

use super::{
    ProduceOptions, Producer,
    outcome::Conditions,
    validate::{PartitionBatch, pack},
};
use crate::{Error, Produce, Produced, Proof, directory::TopicHandle, log::pending::Origin, may};

/// Marks the tombstone that ends a time to live.
pub(crate) const EXPIRED_HEADER: &str = "kelda-expired";

impl Producer {
    /// Waits until the record is committed.
    pub(crate) fn produce_if<'a>(
        &'a self,
        proof: &'a Proof<may::Produce>,
        call: Produce,
        key_condition: Option<KeyCondition>,
        idempotency_key: Option<&'a [u8]>,
        client: &'a Client,
    ) -> BoxFuture<'a, Result<Produced, Error>> {
        let options = ProduceOptions {
            key_condition,
            ..self.options_of(proof, &call)
        };
        match idempotency_key {
            Some(key) => self.produce_once_with(proof, call, key, options, client),
            None => async move { self.begin(call, options, client).await?.wait().await }.boxed(),
        }
    }

    /// Queues the tombstone of an expired key at the leader here. The result tells whether the key still had this revision.
    pub(crate) async fn expire(
        &self,
        topic: &TopicHandle,
        partition: PartitionNumber,
        key: Bytes,
        revision: Offset,
    ) -> Result<BoxFuture<'static, Result<bool, Error>>, Error> {
        self.delete_here(topic, partition, (key, Some(revision)), EXPIRED_HEADER)
            .await
    }

    /// The same for a tombstone with any header, and with or without a condition.
    pub(crate) async fn delete_here(
        &self,
        topic: &TopicHandle,
        partition: PartitionNumber,
        (key, revision): (Bytes, Option<Offset>),
        header: &str,
    ) -> Result<BoxFuture<'static, Result<bool, Error>>, Error> {
        let tombstone = |headers| {
            let record = LogRecord {
                key: Some(key.clone()),
                headers,
                ..LogRecord::default()
            };
            // Not the topic's limits, which may have been lowered since the key was written.
            pack(&[(0, &record)], &Rules::default())
        };
        let mark = Header {
            key: header.to_owned(),
            value: Bytes::from_static(b"true"),
            null_value: false,
        };
        let batch = PartitionBatch {
            partition,
            // The largest key leaves no room for a header.
            batch: tombstone(vec![mark]).or_else(|_| tombstone(Vec::new()))?,
            record_indexes: Vec::new(),
        };
        let conditions = Conditions {
            key_condition: revision.map(|it| KeyCondition {
                is_present: true,
                revision: Some(it.into()),
            }),
            ..Conditions::default()
        };
        let queuing = self.queue(
            topic,
            vec![batch],
            &conditions,
            Origin::Node,
            Trace::default(),
        );
        let mut queued = queuing.boxed().await?.pop().expect("each batch is queued");
        Ok(Box::pin(async move {
            match queued.wait(&conditions).await {
                Err(error) if error.reason() == ErrorReason::RevisionMismatch => Ok(false),
                placed => placed.map(|_| true),
            }
        }))
    }
}
