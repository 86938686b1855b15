//! Writes dead letters for the coordinator, and redriven records for the gateway.
//!
//! One transaction appends the records and marks them in their queue. Where there are no transactions yet, the caller marks
//! them afterwards, and a crash in between makes duplicates.

use std::sync::Arc;

use futures::FutureExt as _;
use kelda_admission::Client;
use kelda_machine::{catalog::Topic, consumer_group::Dead, protocol};
use kelda_proto::{
    TRANSACTIONS_TOPIC,
    internal::v1::{GroupShare, StagedDead, TransactionPlan},
    v1::{LogRecord, TopicConfig},
};
use kelda_types::PartitionNumber;
use tokio::{
    sync::Mutex,
    time::{Duration, Instant},
};

use super::{PARTITION, format, read_letter, topic_name};
use crate::{
    Acks, Content, Error, Produce, Producer, Proof, Reader, TopicAdmin,
    consumer_groups::Transactor,
    directory::{TopicHandle, lookup::TopicLookup},
    may,
    produce::shares::{Sends, Shares},
};

/// Pause between two attempts to create the homes, each of which may take seconds to fail.
const CREATE_RETRY: Duration = Duration::from_secs(60);

/// Produces dead letters, and their records when they are redriven.
pub(crate) struct DeadLetterWriter {
    lookup: Arc<TopicLookup>,
    topics: Arc<TopicAdmin>,
    producer: Arc<Producer>,
    homes: Arc<dyn Transactor>,
    /// When the homes could last not be created. It is locked during an attempt.
    create_failed_at: Mutex<Option<Instant>>,
    /// Plain records are never decompressed, so they need no turn of a real client.
    client: Arc<Client>,
}

impl DeadLetterWriter {
    pub(crate) fn new(
        lookup: Arc<TopicLookup>,
        topics: Arc<TopicAdmin>,
        producer: Arc<Producer>,
        homes: Arc<dyn Transactor>,
    ) -> Self {
        Self {
            client: Arc::default(),
            create_failed_at: Mutex::default(),
            lookup,
            topics,
            producer,
            homes,
        }
    }

    /// Returns when the dead letters of these ascending records of one partition are committed. After an error, some may be.
    /// All of them were dead letters before, or none was.
    ///
    /// # Errors
    /// [`Error::OffsetOutOfRange`] if one of the records is deleted, and those of a transaction.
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
            let marks = GroupShare {
                group: group.to_owned(),
                dead: batch.dead,
                ..GroupShare::default()
            };
            self.append(
                &own,
                &handle.topic,
                Some(PARTITION),
                Content::Records(batch.records),
                marks,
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

    /// Produces, and waits for the commit. See the module for `marks`.
    pub(super) async fn append(
        &self,
        proof: &Proof<may::Produce>,
        topic: &Topic,
        partition: Option<PartitionNumber>,
        content: Content,
        marks: GroupShare,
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
        if self.can_transact().boxed().await {
            proof.check_covers(&call.topic)?;
            return match self.transact(call, marks).boxed().await {
                // No client has sent these items.
                Err(Error::InItem { cause, .. }) => Err(*cause),
                committed => committed,
            };
        }
        self.producer
            .begin_produce(proof, call, &self.client)
            .boxed()
            .await?
            .wait()
            .await
            .map(drop)
    }

    /// Creates the homes if need be. A queue must not stall because the cluster takes no new topic, as while its catalog has no leader.
    async fn can_transact(&self) -> bool {
        if self.lookup.catalog().protocol() < protocol::THIRD {
            return false;
        }
        let mut failed_at = self.create_failed_at.lock().await;
        if failed_at.is_some_and(|it| it.elapsed() < CREATE_RETRY) {
            let catalog = self.lookup.catalog();
            return catalog
                .topic(TRANSACTIONS_TOPIC)
                .is_some_and(|it| !it.unopened);
        }
        self.homes.exists(true).await.unwrap_or_else(|error| {
            tracing::warn!(%error, "cannot create {TRANSACTIONS_TOPIC} yet, so a crash may double a dead letter or a redriven record");
            *failed_at = Some(Instant::now());
            false
        })
    }

    async fn transact(&self, call: Produce, marks: GroupShare) -> Result<(), Error> {
        let (mut shares, mut sends) = (Shares::default(), Sends::traced());
        self.producer
            .share_append(&mut shares, &mut sends, 0, call, &self.client)
            .await?;
        let plan = TransactionPlan {
            partitions: shares.finish(false),
            groups: vec![marks],
            ..TransactionPlan::default()
        };
        let outcome = self.homes.run(plan).await;
        sends.end(&outcome);
        outcome.map(drop)
    }
}

/// Dead letters that fit into one batch, and the records that they stand for.
#[derive(Default)]
struct Batch {
    records: Vec<LogRecord>,
    dead: Vec<StagedDead>,
}

fn batches(
    handle: &TopicHandle,
    records: Vec<LogRecord>,
    dead: &[Dead],
    now_ms: i64,
) -> Result<Vec<Batch>, Error> {
    let (mut batches, mut bytes_left) = (Vec::new(), 0);
    for (record, dead) in records.into_iter().zip(dead) {
        let letter = format::encode(record, dead, now_ms, &handle.config)
            .ok_or_else(|| too_small(&handle.topic))?;
        let bytes: usize = letter.iter().map(format::batch_bytes).sum();
        if batches.is_empty() || bytes > bytes_left {
            batches.push(Batch::default());
            bytes_left = handle.config.batch_bytes_max;
        }
        let batch = batches.last_mut().expect("one was added above");
        batch.records.extend(letter);
        batch.dead.push(StagedDead {
            topic_id: dead.partition.topic.0,
            partition: dead.partition.number.0,
            offset: dead.offset,
            letter_offset: dead.letter.map(|it| it.1),
        });
        bytes_left -= bytes;
    }
    Ok(batches)
}

fn too_small(topic: &Topic) -> Error {
    let advice = "is too limited for a dead letter: raise its record_bytes_max and batch_bytes_max";
    Error::invalid("topic", format!("{} {advice}", topic.name))
}
