//! Produces batches that come in the format of another protocol.
//!
//! The front end writes their records in Kelda's format. Schema and keys are checked before the result is compressed, so a batch
//! is decompressed once, and nobody verifies the new one.

use std::{sync::Arc, time::Instant};

use futures::FutureExt as _;
use kelda_admission::Client;
use kelda_machine::protocol::THIRD;
use kelda_proto::{
    batch::{self, Rules, Writer, value_of},
    internal::v1::{RecordSequence, SessionStamp, TransactionId},
    limits::{BATCH_BYTES_MAX, DECOMPRESSED_BYTES_MAX},
    v1::Compression,
};
use kelda_types::{PartitionNumber, TopicId};

use super::{
    PendingProduce, Producer,
    outcome::Conditions,
    sequences::RecordSession,
    table_rules::KeyRule,
    traced::{self, Contexts},
    typed::probe,
    validate::{self, INLINE_CHECK_BYTES_MAX, PartitionBatch},
};
use crate::{
    Acks, Error, Proof,
    directory::TopicHandle,
    log::pending::{Checked, Origin},
    may,
    validation::checker::Checker,
};

/// A batch with a quick codec is converted on its connection's thread, if it has at most these sizes. Otherwise the change of
/// threads would cost about as much as the work.
const INLINE_COMPRESSED_BYTES_MAX: usize = 32 << 10;
const INLINE_DECOMPRESSED_BYTES_MAX: usize = 256 << 10;
/// So small a batch is stored without compression. It would gain little, and every read would have to set up a decoder.
const UNCOMPRESSED_BYTES_MAX: usize = 2 << 10;

/// A batch as a client of another protocol has sent it.
pub trait ForeignBatch: Send {
    /// Its size, by which the topic's limit judges it.
    fn sent_bytes(&self) -> usize;
    /// The number of records that it announces, at least 1.
    fn record_count(&self) -> u32;
    /// The codec to store it with: none if it came without one, and LZ4 only if its own is about as quick.
    fn compression(&self) -> Compression;
    /// Writes exactly the announced records, and decompresses no more than the rules allow.
    fn write(&self, rules: &Rules) -> Result<Writer, ConvertError>;
}

/// Why a [`ForeignBatch`] was not converted.
#[derive(Debug)]
pub enum ConvertError {
    /// Its records are malformed, or Kelda's format cannot hold them.
    Invalid {
        /// The record at fault, if it is a single one.
        record_index: Option<usize>,
        /// The cause.
        message: String,
    },
    /// Any other reason.
    Refused(Error),
}

/// A converted batch that is not queued yet.
pub struct Converted {
    topic: Arc<TopicHandle>,
    batch: PartitionBatch,
    record_count: u32,
    /// It is not an error yet: an earlier attempt may have been stored under other settings of the topic.
    refusal: Option<Error>,
    contexts: Contexts,
    started: Instant,
}

/// The work on one batch, which may move to another thread.
struct Conversion {
    source: Box<dyn ForeignBatch>,
    topic: Arc<TopicHandle>,
    partition: PartitionNumber,
    checker: Option<Box<Checker>>,
    contexts: Contexts,
}

impl Producer {
    /// Converts and checks a batch for a partition of the proof's topic.
    pub async fn convert(
        &self,
        proof: &Proof<may::Produce>,
        partition: PartitionNumber,
        source: Box<dyn ForeignBatch>,
        client: &Client,
    ) -> Result<Converted, ConvertError> {
        let (started, record_count) = (Instant::now(), source.record_count());
        self.readiness.check()?;
        let topic = self.lookup.find_known_topic(proof.name()).await?;
        topic.slot(partition)?;
        let now_ms = || self.raft_groups.peers().clocks().now_ms();
        let mut checker = None;
        if topic.topic.current_schema().is_some() {
            checker = Checker::new(self.lookup.schemas(), &topic.topic, now_ms())
                .boxed()
                .await?;
        }
        let _waiter = checker.as_ref().map(|it| it.abandoned.waiter());
        let contexts = Contexts::new(&self.metrics, Origin::Client);
        let mut work = Conversion {
            source,
            topic,
            partition,
            checker,
            contexts,
        };
        let (checked, work) = match work.run_if_quick() {
            Some(checked) => (checked, work),
            None => {
                let run = move || (work.run(DECOMPRESSED_BYTES_MAX), work);
                self.decompression.run(client, run).await?
            }
        };
        let (batch, refusal) = match checked {
            Ok(batch) => (
                PartitionBatch {
                    partition,
                    batch,
                    record_indexes: Vec::new(),
                },
                work.checker
                    .and_then(|it| self.judge(&work.topic, it.found, now_ms())),
            ),
            Err(ConvertError::Refused(refusal)) => (probe(partition)?, Some(refusal)),
            Err(invalid) => return Err(invalid),
        };
        Ok(Converted {
            topic: work.topic,
            batch,
            record_count,
            refusal,
            contexts: work.contexts,
            started,
        })
    }

    /// As [`Producer::begin_produce`], for a converted batch whose request has batches for so many other partitions.
    /// With a transaction, the batch joins its stage, and the offset in the result is a forecast.
    pub async fn begin_converted(
        &self,
        proof: &Proof<may::Produce>,
        converted: Converted,
        session: Option<RecordSession>,
        other_partitions: usize,
        transaction: Option<TransactionId>,
    ) -> Result<PendingProduce, Error> {
        let (topic, count) = (&converted.topic, converted.record_count);
        proof.check_covers(&topic.topic.name)?;
        if transaction.is_some() && topic.config.key_index {
            // It would hold the locks of its keys for as long as its producer likes.
            let rule = "has a key index, so it takes no Kafka transactions: use Transact";
            return Err(Error::invalid("topic", rule));
        }
        let mut conditions = Conditions {
            transaction,
            other_partitions,
            ..Conditions::default()
        };
        if let Some(session) = session {
            self.lookup.require_protocol(THIRD).await?;
            let is_oldest = session.is_oldest;
            conditions.schema_revision = topic.topic.schema_revision();
            conditions.session = Some(SessionStamp {
                id: format!("kafka:{}", session.producer_id),
                epoch: session.epoch.into(),
                sequence: session.sequence.into(),
                owner: self.session_owner(proof),
                records: Some(RecordSequence { count, is_oldest }),
            });
        }
        let mut span = converted
            .contexts
            .send_span(proof.name(), std::iter::once(count));
        let (batches, origin) = (vec![converted.batch], Origin::Client);
        let queued = match converted.refusal {
            Some(refusal) => {
                self.refuse_unless_stored(topic, batches, &conditions, refusal)
                    .await
            }
            None => {
                self.queue(topic, batches, &conditions, origin, span.trace())
                    .await
            }
        };
        Ok(PendingProduce {
            batches: queued.inspect_err(|error| traced::fail(std::mem::take(&mut span), error))?,
            acks: Acks::Quorum,
            conditions,
            topic_id: topic.topic.id,
            demands_topic: false,
            started: converted.started,
            metrics: Arc::clone(&self.metrics),
            origin,
            span,
            _in_flight: None,
        })
    }
}

impl Converted {
    /// The topic that it was checked for.
    pub fn topic_id(&self) -> TopicId {
        self.topic.topic.id
    }

    /// The memory of its records. The broker counts it only once they are queued.
    pub fn bytes(&self) -> usize {
        self.batch.batch.records.len()
    }
}

impl Conversion {
    /// `None` if the work belongs on the blocking pool.
    fn run_if_quick(&mut self) -> Option<Result<Checked, ConvertError>> {
        let (bytes, bytes_max) = match (self.source.compression(), self.source.sent_bytes()) {
            (Compression::None, sent @ ..=INLINE_CHECK_BYTES_MAX) => (sent, DECOMPRESSED_BYTES_MAX),
            (Compression::Lz4, ..=INLINE_COMPRESSED_BYTES_MAX) => {
                (INLINE_DECOMPRESSED_BYTES_MAX, INLINE_DECOMPRESSED_BYTES_MAX)
            }
            _ => return None,
        };
        if self.checker.as_ref().is_some_and(|it| it.takes_long(bytes)) {
            return None;
        }
        match self.run(bytes_max) {
            Err(ConvertError::Refused(Error::DecompressedTooLarge { .. })) => None,
            checked => Some(checked),
        }
    }

    fn run(&mut self, decompressed_bytes_max: usize) -> Result<Checked, ConvertError> {
        let config = &self.topic.config;
        let (size, limit) = (self.source.sent_bytes(), config.batch_bytes_max);
        if size > limit {
            return Err(batch::Error::BatchTooLarge { size, limit }.into());
        }
        let writer = self.source.write(&Rules {
            // The client cannot know the converted size.
            batch_bytes_max: BATCH_BYTES_MAX,
            decompressed_bytes_max,
            ..validate::rules(config)
        })?;
        self.contexts.see_first(writer.records());
        if config.requires_keys() {
            let rule = KeyRule::new(&self.topic, self.partition);
            for (index, record) in writer.records().enumerate() {
                let checked = rule.check(record);
                checked.map_err(|home| rule.refusal(&self.topic, index, home))?;
            }
        }
        if let Some(checker) = &mut self.checker {
            let mut pass = checker.pass();
            writer.records().for_each(|it| pass.check(value_of(it)));
        }
        let compression = match writer.bytes() {
            ..=UNCOMPRESSED_BYTES_MAX => Compression::None,
            _ => self.source.compression(),
        };
        let (packed, summary) = writer.finish(compression)?;
        Ok(Checked {
            compression,
            crc32c: packed.crc32c,
            records: packed.records,
            summary,
        })
    }
}

impl From<Error> for ConvertError {
    fn from(error: Error) -> Self {
        Self::Refused(error)
    }
}

impl From<batch::Error> for ConvertError {
    fn from(error: batch::Error) -> Self {
        match error {
            batch::Error::TooManyHeaders { index, .. }
            | batch::Error::HeaderKeyTooLong { index, .. } => Self::Invalid {
                record_index: Some(index),
                message: error.to_string(),
            },
            _ => Self::Refused(validate::refused(&error)),
        }
    }
}
