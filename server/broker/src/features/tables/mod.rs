//! Tables: reads and writes by key, at the node that the client calls (ADR 0057).
//!
//! A read goes to `leader.rs` at the key's partition. A write is a produce, whose condition the leader checks in
//! `log/accumulator/conditions.rs`.

mod backlog;
mod batch_get;
mod entry;
mod expiry;
mod feed;
mod get;
pub(crate) mod index;
mod indexer;
mod keep;
mod leader;
mod list;
mod loss;
mod reads;
mod scan;
mod token;
mod walk;
mod watch;
mod writes;

use std::sync::Arc;

use feed::Feeds;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use get::Getter;
use index::Budget;
use kelda_machine::protocol::{FOURTH, THIRD};
use kelda_proto::{
    internal::v1::{TableRequest, TableResponse, table_request::Question},
    v1::{self, ErrorReason},
};
use kelda_telemetry::Metrics;
use kelda_types::{Amount, PartitionNumber, TopicId};
use leader::Call;
pub use reads::{KEYS_PAGE_BYTES_MAX, KeyReader};
pub use watch::{KeyWatch, WATCH_HEARTBEAT_INTERVAL};
pub use writes::KeyWrite;

use crate::{
    Error, Producer, Proof, Reader, Resources, TableError,
    compaction::Compactor,
    directory::{TopicHandle, lookup::TopicLookup},
    may,
    read::remote::LEADERS_AT_ONCE,
    readiness::Readiness,
    route::Router,
};

/// Serves topics by key.
pub struct Tables {
    lookup: Arc<TopicLookup>,
    router: Arc<Router>,
    /// For the node's own reads.
    reader: Reader,
    producer: Arc<Producer>,
    pub(super) compactor: Arc<Compactor>,
    readiness: Arc<Readiness>,
    metrics: Arc<Metrics>,
    budget: Arc<Budget>,
    getter: Getter,
    feeds: Feeds,
}

impl Tables {
    pub(crate) fn new(
        resources: &Resources,
        lookup: Arc<TopicLookup>,
        router: Arc<Router>,
        reader: &Reader,
        producer: Arc<Producer>,
        compactor: Compactor,
        readiness: Arc<Readiness>,
    ) -> Self {
        let is_shared = resources.authenticator.is_some();
        let budget = Arc::new(Budget::new(&resources.config, is_shared));
        let (metrics, observed) = (Arc::clone(&resources.metrics), Arc::clone(&budget));
        let observe = move || (observed.keys(), observed.bytes());
        metrics.tables().observe_index(budget.limit_bytes, observe);
        Self {
            lookup,
            router,
            // Loading an index must not take the turns of the coordinators.
            reader: reader.for_client(Arc::default()),
            producer,
            compactor: Arc::new(compactor),
            readiness,
            metrics,
            budget,
            getter: Getter::new(),
            feeds: Feeds::new(reader.for_client(Arc::default())),
        }
    }

    /// Empties the cache of values.
    pub fn drop_caches(&self) {
        self.getter.drop_cache();
    }

    /// The state of compaction and of the key index in each partition.
    pub async fn describe(
        &self,
        proof: &Proof<may::Describe>,
        topic_id: Option<u64>,
    ) -> Result<v1::DescribeTableResponse, Error> {
        self.readiness.check()?;
        let finding = self.lookup.find_topic(proof.name(), topic_id.map(TopicId));
        let topic = finding.await?;
        self.lookup.require_protocol(THIRD).await?;
        Ok(v1::DescribeTableResponse {
            partitions: self
                .describe_each(&topic, &Question::Describe(false))
                .await?,
            topic_id: topic.topic.id.0,
        })
    }

    /// Asks the leaders for a pass.
    pub async fn compact(
        &self,
        proof: &Proof<may::Manage>,
        topic_id: Option<u64>,
        accepts_loss: bool,
    ) -> Result<v1::CompactTopicResponse, Error> {
        let topic = self.compacted(proof.name(), topic_id, accepts_loss).await?;
        let mut question = Question::Describe(true);
        if accepts_loss {
            self.lookup.require_protocol(FOURTH).await?;
            question = Question::AcceptLoss(true);
        }
        Ok(v1::CompactTopicResponse {
            partitions: self.describe_each(&topic, &question).await?,
            topic_id: topic.topic.id.0,
        })
    }

    async fn describe_each(
        &self,
        topic: &TopicHandle,
        question: &Question,
    ) -> Result<Vec<v1::TablePartition>, Error> {
        let numbers = stream::iter(0..topic.partition_count().cast_signed());
        let asking = numbers.map(|number| async move {
            let (place, question) = ((topic, PartitionNumber(number)), question.clone());
            let response = self.ask(&self.reader, place, question, Amount::default());
            response.await?.described.ok_or(Error::NotReady)
        });
        asking.buffered(LEADERS_AT_ONCE).try_collect().await
    }

    async fn ask(
        &self,
        reader: &Reader,
        (topic, partition): (&TopicHandle, PartitionNumber),
        question: Question,
        most: Amount,
    ) -> Result<TableResponse, Error> {
        let request = TableRequest {
            topic: topic.topic.name.clone(),
            topic_id: topic.topic.id.0,
            partition: partition.0,
            entries_max: u32::try_from(most.records).unwrap_or(u32::MAX),
            bytes_max: most.bytes,
            question: Some(question),
        };
        self.router
            .call_leader(self, &Call { request, reader })
            .await
    }

    async fn indexed(&self, name: &str, id: Option<u64>) -> Result<Arc<TopicHandle>, Error> {
        self.readiness.check()?;
        self.lookup.find_indexed(name, id.map(TopicId)).await
    }

    /// A key index suffices for a pass that accepts a loss.
    async fn compacted(
        &self,
        name: &str,
        id: Option<u64>,
        accepts_loss: bool,
    ) -> Result<Arc<TopicHandle>, Error> {
        self.readiness.check()?;
        let id = id.map(TopicId);
        let found = match accepts_loss {
            true => {
                self.lookup
                    .find_with(name, id, |it| it.compact || it.key_index)
                    .await?
            }
            false => self.lookup.find_with(name, id, |it| it.compact).await?,
        };
        found.ok_or_else(|| TableError::CompactionDisabled { topic: name.into() }.into())
    }

    fn count<T>(&self, operation: &'static str, result: &Result<T, Error>) {
        let outcome = match result.as_ref().map_err(Error::reason) {
            Ok(_) => "ok",
            Err(ErrorReason::KeyNotFound) => "absent",
            Err(ErrorReason::RevisionMismatch) => "mismatch",
            Err(_) => "error",
        };
        self.metrics.tables().key_call(operation, outcome);
    }
}
