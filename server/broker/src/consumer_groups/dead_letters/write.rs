//! Writes dead letters for the coordinator, and redriven records for the gateway.

use std::sync::Arc;

use futures::FutureExt as _;
use kelda_admission::Client;
use kelda_machine::{catalog::Topic, consumer_group::Dead};
use kelda_proto::v1::{LogRecord, TopicConfig};
use kelda_types::PartitionNumber;

use super::{PARTITION, format, read_letter, topic_name};
use crate::{
    Acks, Content, Error, Produce, Producer, Proof, Reader, TopicAdmin,
    directory::{TopicHandle, lookup::TopicLookup},
    may,
};

/// Produces dead letters, and their records when they are redriven.
pub(crate) struct DeadLetterWriter {
    lookup: Arc<TopicLookup>,
    topics: Arc<TopicAdmin>,
    producer: Arc<Producer>,
    /// Plain records are never decompressed, so they need no turn of a real client.
    client: Arc<Client>,
}

impl DeadLetterWriter {
    pub(crate) fn new(
        lookup: Arc<TopicLookup>,
        topics: Arc<TopicAdmin>,
        producer: Arc<Producer>,
    ) -> Self {
        Self {
            client: Arc::default(),
            lookup,
            topics,
            producer,
        }
    }

    /// Returns when the dead letters of these ascending records of one partition are committed. After an error, some may be.
    /// All of them were dead letters before, or none was.
    ///
    /// # Errors
    /// [`Error::OffsetOutOfRange`] if one of the records is deleted, and those of a produce.
    pub(in crate::consumer_groups) async fn write(
        &self,
        reader: &Reader,
        group: &str,
        dead: &[Dead],
        now_ms: impl FnOnce() -> i64,
    ) -> Result<(), Error> {
        let Some(first) = dead.first() else {
            return Ok(());
        };
        let handle = self.find_or_create(&topic_name(group)).boxed().await?;
        let offsets: Vec<_> = dead
            .iter()
            .filter(|it| it.letter.is_none())
            .map(|it| it.offset)
            .collect();
        let mut records = reader
            .pick(&first.topic, first.partition, &offsets, |it| it.decode())
            .await?;
        for dead in dead {
            if let Some(letter) = dead.letter {
                records.push(read_letter(reader, group, letter).await?);
            }
        }
        let own = Proof::own(&handle.topic.name);
        // All are checked first: otherwise each retry would write those before a refused one again.
        for batch in batches(&handle, records, dead, now_ms())? {
            self.append(
                &own,
                &handle.topic,
                Some(PARTITION),
                Content::Records(batch),
            )
            .await?;
        }
        Ok(())
    }

    async fn find_or_create(&self, name: &str) -> Result<Arc<TopicHandle>, Error> {
        match self.lookup.find_topic(name, None).await {
            Err(Error::UnknownTopic { .. }) => {}
            found => return found,
        }
        let for_ever = TopicConfig {
            retention_ms: Some(-1),
            ..TopicConfig::default()
        };
        match self
            .topics
            .create_topic(
                &Proof::own(name),
                1,
                self.topics.default_replication_factor(),
                for_ever,
                false,
            )
            .await
        {
            Ok(_) | Err(Error::TopicExists { .. }) => {}
            Err(error) => return Err(error),
        }
        self.lookup.find_topic(name, None).await
    }

    /// Produces, and waits for the commit.
    pub(super) async fn append(
        &self,
        proof: &Proof<may::Produce>,
        topic: &Topic,
        partition: Option<PartitionNumber>,
        content: Content,
    ) -> Result<(), Error> {
        let call = Produce {
            topic: topic.name.clone(),
            topic_id: Some(topic.id),
            partition,
            content,
            acks: Acks::Quorum,
            session: None,
            expected_offset: None,
            json_values: false,
        };
        self.producer
            .begin_produce(proof, call, &self.client)
            .boxed()
            .await?
            .wait()
            .await
            .map(drop)
    }
}

fn batches(
    handle: &TopicHandle,
    records: Vec<LogRecord>,
    dead: &[Dead],
    now_ms: i64,
) -> Result<Vec<Vec<LogRecord>>, Error> {
    let (mut batches, mut bytes_left) = (Vec::<Vec<_>>::new(), 0);
    for (record, dead) in records.into_iter().zip(dead) {
        let letter = format::encode(record, dead, now_ms, &handle.config)
            .ok_or_else(|| too_small(&handle.topic))?;
        let bytes: usize = letter.iter().map(format::batch_bytes).sum();
        match batches.last_mut() {
            Some(batch) if bytes <= bytes_left => batch.extend(letter),
            _ => {
                batches.push(letter);
                bytes_left = handle.config.batch_bytes_max;
            }
        }
        bytes_left -= bytes;
    }
    Ok(batches)
}

fn too_small(topic: &Topic) -> Error {
    let advice = "is too limited for a dead letter: raise its record_bytes_max and batch_bytes_max";
    Error::invalid("topic", format!("{} {advice}", topic.name))
}
