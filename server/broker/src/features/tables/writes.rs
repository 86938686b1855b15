//! Puts and deletes keys for a client.

use kelda_admission::Client;
use kelda_proto::{internal::v1::KeyCondition, limits::SESSION_ID_BYTES_MAX, v1};

use super::Tables;
use crate::{
    Acks, Content, Cost, Error, Produce, Proof, Session, Throttle, may,
    produce::table_rules::{checked_key, partition_of},
};

/// A put, or a delete.
#[derive(Debug)]
pub struct KeyWrite {
    /// Without a value, it deletes its key.
    pub record: v1::LogRecord,
    /// Whether the value is ProtoJSON.
    pub json_value: bool,
    /// Its condition, if any.
    pub condition: Option<KeyCondition>,
    /// Makes a repeat harmless.
    pub writer: Option<v1::KeyWriter>,
    /// The same.
    pub idempotency_key: Option<Vec<u8>>,
    /// Id that the topic must have.
    pub topic_id: Option<u64>,
}

impl KeyWrite {
    /// A produce would refuse most of this too, but with the names of its own fields.
    fn check(&self) -> Result<(), Error> {
        let revision = self.condition.and_then(|it| it.revision);
        let (field, rule) = match &self.writer {
            _ if revision.is_some_and(i64::is_negative) => (
                "if_revision",
                "must not be negative: use if_absent for a new key",
            ),
            _ if self.record.ttl_ms.is_some_and(|it| it <= 0) => ("ttl_ms", "must be above 0"),
            Some(_) if self.idempotency_key.is_some() => {
                ("writer", "must not be given with an idempotency key")
            }
            Some(it) if it.sequence < 0 => ("writer.sequence", "must not be negative"),
            Some(it) if !(1..=SESSION_ID_BYTES_MAX).contains(&it.id.len()) => {
                let rule = format!("must have 1 to {SESSION_ID_BYTES_MAX} bytes");
                return Err(Error::invalid("writer.id", rule));
            }
            _ => return Ok(()),
        };
        Err(Error::invalid(field, rule))
    }
}

impl Tables {
    /// Appends the record if its condition holds, and waits until it is committed.
    pub async fn write(
        &self,
        proof: &Proof<may::Produce>,
        write: KeyWrite,
        client: &Client,
        throttle: &Throttle,
    ) -> Result<v1::PutKeyResponse, Error> {
        let key = checked_key("key", write.record.key.as_ref())?;
        write.check()?;
        let operation = write.record.value.as_ref().map_or("delete", |_| "put");
        let content = Content::Records(vec![write.record]);
        throttle.admit(proof.name(), Cost::Produce(&content))?;
        let topic = self.indexed(proof.name(), write.topic_id).await?;
        let call = Produce {
            topic: proof.name().to_owned(),
            partition: Some(partition_of(&topic, &key)),
            content,
            json_values: write.json_value,
            acks: Acks::Quorum,
            // Each write is an epoch of its own, so a writer need not count for each partition.
            session: write.writer.map(|it| Session {
                id: it.id,
                epoch: it.sequence,
                sequence: 0,
            }),
            expected_offset: None,
            topic_id: Some(topic.topic.id),
        };
        let (condition, once) = (write.condition, write.idempotency_key.as_deref());
        let produced = self
            .producer
            .produce_if(proof, call, condition, once, client)
            .await;
        self.count(operation, &produced);
        let ack = produced?
            .partitions
            .pop()
            .expect("one record has one partition");
        Ok(v1::PutKeyResponse {
            revision: ack.base_offset.map(i64::from),
            partition: ack.partition.0,
            duplicate: ack.duplicate,
            topic_id: topic.topic.id.0,
        })
    }
}
