//! Produce: check, choose partitions, queue in front of the groups, wait for the commit.

pub(super) mod backlog;
pub(super) mod capacity;
pub(super) mod claims;
pub(super) mod conditional;
mod fields;
pub(super) mod fingerprint;
pub(super) mod foreign;
pub(super) mod forward;
mod idempotency;
pub(super) mod key_chores;
mod options;
pub(super) mod outcome;
mod owner;
mod pending;
mod repeat;
pub(super) mod restore;
pub(super) mod sequences;
pub(super) mod shares;
mod spare;
mod staging;
mod streams;
pub(super) mod table_rules;
mod traced;
mod typed;
pub(super) mod validate;

use std::{sync::Arc, time::Instant};

use backlog::BacklogGate;
use capacity::Capacity;
use forward::Forwarder;
use futures::FutureExt as _;
use kelda_admission::Client;
use kelda_consensus::Groups;
use kelda_machine::protocol::{SECOND, THIRD};
use kelda_proto::internal::v1::SessionStamp;
use kelda_telemetry::{Metrics, Trace};
use kelda_types::PartitionNumber;
pub use options::ProduceOptions;
use outcome::{Conditions, PendingBatch};
pub use pending::PendingProduce;
use tokio::{sync::OwnedSemaphorePermit, task::coop::consume_budget};
use traced::Contexts;
use typed::Judged;
use validate::{PartitionBatch, Spread};

use crate::{
    Content, Error, Produce, Proof, Reader, Violation,
    blocking::Decompression,
    directory::{NotOpen, TopicHandle, lookup::TopicLookup},
    log::{
        Log,
        pending::{Origin, Pending},
        wide::Pacer,
    },
    may,
    readiness::Readiness,
    route::not_led,
};

/// Bytes that a batch counts for at least, so that a flood of tiny ones is bounded too.
const PERMIT_BYTES_MIN: usize = 512;

/// Partitions of a produce whose steps are traced: there may be thousands, with ten spans each.
const TRACED_BATCHES_MAX: usize = 32;

/// Where a batch is queued.
enum Target {
    /// In front of the group of a partition that this node led in this term.
    Here(Arc<Log>, u64),
    /// Decided when it is queued: in front of the group of this partition if it is led here, otherwise it is forwarded.
    Cluster(Option<Arc<Log>>),
}

/// Appends records to partitions, wherever they are led.
pub struct Producer {
    lookup: Arc<TopicLookup>,
    forwarder: Arc<Forwarder>,
    capacity: Capacity,
    reader: Reader,
    raft_groups: Groups,
    readiness: Arc<Readiness>,
    metrics: Arc<Metrics>,
    decompression: Decompression,
    pacer: Pacer,
    pub(super) backlog: Arc<BacklogGate>,
    pub(super) key_chores: Arc<key_chores::KeyChores>,
}

impl Producer {
    #[allow(
        clippy::too_many_arguments,
        reason = "it names each part that it depends on"
    )]
    pub(crate) fn new(
        lookup: Arc<TopicLookup>,
        forwarder: Arc<Forwarder>,
        capacity: Capacity,
        reader: Reader,
        raft_groups: Groups,
        readiness: Arc<Readiness>,
        metrics: Arc<Metrics>,
        decompression: Decompression,
    ) -> Self {
        Self {
            pacer: Pacer::default(),
            backlog: Arc::default(),
            key_chores: Arc::default(),
            lookup,
            forwarder,
            capacity,
            reader,
            raft_groups,
            readiness,
            metrics,
            decompression,
        }
    }

    /// Starts the waiting partitions of wide produces at once, because the node is stopping.
    pub(super) fn stop_pacing(&self) {
        self.pacer.end();
    }

    /// Checks and queues a produce. When this returns, its records are behind those of every earlier produce to the
    /// same partition whose `begin_produce` had returned.
    pub async fn begin_produce(
        &self,
        proof: &Proof<may::Produce>,
        call: Produce,
        client: &Client,
    ) -> Result<PendingProduce, Error> {
        proof.check_covers(&call.topic)?;
        let options = self.options_of(proof, &call);
        self.begin(call, options, client).await
    }

    fn options_of(&self, proof: &Proof<may::Produce>, call: &Produce) -> ProduceOptions {
        ProduceOptions {
            session_owner: call
                .session
                .as_ref()
                .map_or(0, |_| self.session_owner(proof)),
            ..ProduceOptions::CLIENT
        }
    }

    /// As [`Producer::begin_produce`], only if this node leads the partitions.
    pub async fn begin_produce_here(
        &self,
        call: Produce,
        options: ProduceOptions,
        client: &Client,
    ) -> Result<PendingProduce, Error> {
        // The sender knows a newer catalog. The Raft group would refuse a whole entry, with the batches of other producers.
        let is_before = |protocol| self.lookup.catalog().protocol() < protocol;
        if (options.checked_revision.is_some_and(|it| it > 0) && is_before(SECOND))
            || (options.record_sequence.is_some() && is_before(THIRD))
        {
            return Err(Error::NotReady);
        }
        self.begin(call, options, client).await
    }

    async fn begin(
        &self,
        mut call: Produce,
        options: ProduceOptions,
        client: &Client,
    ) -> Result<PendingProduce, Error> {
        let (started, origin) = (Instant::now(), options.origin);
        self.readiness.check()?;
        check(call.violations())?;
        let topic = match origin {
            Origin::Client => self.lookup.find_topic(&call.topic, call.topic_id).await?,
            Origin::Node => self.known_here(&call)?,
        };
        let unplaced = call.partition.is_none();
        let in_flight = unplaced.then(|| topic.unkeyed.begin_produce());
        let conditions = Conditions::take(&mut call, &options, &topic.topic);
        let mut contexts = Contexts::new(&self.metrics, origin);
        let (batches, refusal) = self
            .batches(&topic, &mut call, &options, client, &mut contexts)
            .await?;
        let counts = batches.iter().map(|it| it.batch.summary.record_count);
        let mut span = contexts.send_span(&call.topic, counts);
        let trace = span.trace();
        let queued = match (refusal, options.idempotency) {
            (Some(refusal), _) => {
                self.refuse_unless_stored(&topic, batches, &conditions, *refusal)
                    .await
            }
            (None, Some(stamp)) => {
                self.queue_once(&topic, batches, (stamp, &conditions), origin, trace)
                    .await
            }
            (None, None) => {
                self.queue(&topic, batches, &conditions, origin, trace)
                    .await
            }
        };
        Ok(PendingProduce {
            batches: queued.inspect_err(|error| traced::fail(std::mem::take(&mut span), error))?,
            acks: call.acks,
            conditions,
            topic_id: topic.topic.id,
            demands_topic: call.topic_id.is_some(),
            started,
            origin,
            span,
            _in_flight: in_flight,
            metrics: Arc::clone(&self.metrics),
        })
    }

    /// Takes the records out of a produce, and checks them. A refusal by the schema is not an error yet: it may be a repeat.
    async fn batches(
        &self,
        topic: &Arc<TopicHandle>,
        call: &mut Produce,
        options: &ProduceOptions,
        client: &Client,
        contexts: &mut Contexts,
    ) -> Result<Judged, Error> {
        if let Some(number) = call.partition {
            topic.slot(number)?;
        }
        let content = std::mem::take(&mut call.content);
        let is_empty = matches!(&content, Content::Batch(it) if it.record_count == 0);
        let ProduceOptions {
            origin,
            idempotency,
            ..
        } = *options;
        let spread = Spread {
            partition: call.partition,
            stamp: idempotency,
            origin,
        };
        let (batches, mut refusal) = match (origin, idempotency, call.partition) {
            (Origin::Node, Some(_), Some(home)) if is_empty => {
                (vec![PartitionBatch::claim(home)], None)
            }
            (Origin::Client, ..) if topic.topic.current_schema().is_some() => {
                self.typed_batches(topic, spread, (content, call.json_values), client, contexts)
                    .await?
            }
            _ => {
                let (work, none) = (&self.decompression, &mut None);
                let batches = validate::partition_batches(
                    topic, spread, content, work, client, contexts, none,
                );
                (batches.await?, None)
            }
        };
        // Only once: by the leader's clock, a forwarded batch could be refused after the others are stored.
        if origin == Origin::Client {
            let now_ms = || self.raft_groups.peers().clocks().now_ms();
            validate::check_queue_times(&batches, &topic.config, now_ms)?;
            if refusal.is_none() && topic.config.requires_keys() {
                refusal = self.judge_keys(topic, &batches, client).await?;
            }
        }
        Ok((batches, refusal))
    }

    /// The topic of what another node has forwarded. If this node has not heard of it yet, it does not lead it either.
    fn known_here(&self, call: &Produce) -> Result<Arc<TopicHandle>, Error> {
        let directory = self.lookup.directory();
        match directory.topic_of(&call.topic, call.topic_id) {
            Ok(topic) => Ok(Arc::clone(topic)),
            Err(Error::NotReady | Error::UnknownTopic { .. }) => Err(Error::NotLeader {
                leader: None,
                address: None,
            }),
            Err(error) => Err(error),
        }
    }

    async fn queue(
        &self,
        topic: &TopicHandle,
        batches: Vec<PartitionBatch>,
        conditions: &Conditions,
        origin: Origin,
        trace: Trace,
    ) -> Result<Vec<PendingBatch>, Error> {
        let session = conditions.session.as_ref();
        let targets = batches
            .into_iter()
            .map(|batch| Ok((self.target(topic, batch.partition, origin)?, batch)))
            .collect::<Result<Vec<_>, Error>>()?;
        let waiting = trace.span("wait for room");
        let permit = match self.admit(topic, &targets, session, origin).await {
            Ok(permit) => Arc::new(permit),
            // Only the log can tell whether the first copy is in this transaction or in an aborted one.
            Err(error) if conditions.transaction.is_some() => return Err(error),
            Err(error) => return repeat::answer(topic, &targets, session).ok_or(error),
        };
        drop(waiting);
        let acks_early = conditions.acks_early && self.capacity.may_ack_early();
        let pace = self.pacer.pace(targets.len() + conditions.other_partitions);
        let queue_batch = |(target, mut batch): (Target, PartitionBatch), trace: Trace| {
            let (number, indexes) = (batch.partition, std::mem::take(&mut batch.record_indexes));
            let (sender, mut pending_batch) = PendingBatch::new(topic, &batch, indexes);
            let mut pending = Pending::new(batch.batch, conditions, sender, &permit, trace, origin);
            // Batches that pile up behind a lock would use up the room for the early acks of all topics.
            pending.is_acked = acks_early && !target.has_locks();
            pending_batch.is_acked = pending.is_acked;
            match target {
                Target::Here(log, term) => log.accumulator.submit(pending, term, &self.forwarder),
                Target::Cluster(here) => {
                    self.forwarder
                        .enqueue((&topic.topic, number), here.as_deref(), pending, pace);
                }
            }
            pending_batch
        };
        let mut queued = Vec::with_capacity(targets.len());
        let mut traces = std::iter::repeat_n(trace, TRACED_BATCHES_MAX);
        for target in targets {
            // There may be thousands.
            consume_budget().await;
            queued.push(queue_batch(target, traces.next().unwrap_or_default()));
        }
        Ok(queued)
    }

    /// Takes memory for batches, unless a backlog, the key indexes or a disk have no room for them.
    async fn admit(
        &self,
        topic: &TopicHandle,
        targets: &[(Target, PartitionBatch)],
        session: Option<&SessionStamp>,
        origin: Origin,
    ) -> Result<OwnedSemaphorePermit, Error> {
        let bytes: usize = targets
            .iter()
            .map(|(_, it)| it.batch.records.len().max(PERMIT_BYTES_MIN))
            .sum();
        let bytes = u32::try_from(bytes).unwrap_or(u32::MAX);
        if topic.config.keep_until_settled
            && let Some(limit) = topic.config.retention_bytes
        {
            let filled = targets.iter().filter(|(_, batch)| !batch.is_claim());
            let here = filled.filter_map(|(it, _)| it.here()).collect();
            let is_held = topic.topic.is_held();
            self.backlog
                .admit(here, limit, is_held, session)
                .boxed()
                .await?;
        }
        if topic.config.key_index {
            self.check_index_budget(targets).await?;
        }
        let permit = self.capacity.acquire_permit(bytes, origin).await?;
        // Only now: the disk may fill up while this waits. What is forwarded goes to another one.
        let here = targets.iter().filter_map(|(target, _)| target.here());
        let is_table = topic.config.compact || topic.config.key_index;
        let are_tombstones =
            || is_table && targets.iter().all(|it| it.1.batch.has_only_tombstones());
        self.capacity
            .check_free_space(here, bytes.into(), are_tombstones)?;
        Ok(permit)
    }

    fn target(
        &self,
        topic: &TopicHandle,
        number: PartitionNumber,
        origin: Origin,
    ) -> Result<Target, Error> {
        let here = match topic.slot(number)? {
            Ok(partition) => Some(Arc::clone(partition.log()?)),
            Err(NotOpen::Elsewhere | NotOpen::Fenced) => None,
            // With other replicas the partition may be led by one of them.
            Err(_) if topic.replica_count(number) > 1 => None,
            Err(_) => Some(Arc::clone(topic.partition(number)?.log()?)),
        };
        if origin == Origin::Client {
            return Ok(Target::Cluster(here));
        }
        let here = here.ok_or_else(|| not_led(&self.raft_groups, topic, number))?;
        // The term first: if the lead is lost and won again in between, what came in the old one is refused.
        let term = here.raft_group.group().term();
        if !here.may_lead() {
            return Err(not_led(&self.raft_groups, topic, number));
        }
        Ok(Target::Here(here, term))
    }
}

fn check(violations: Vec<Violation>) -> Result<(), Error> {
    if violations.is_empty() {
        Ok(())
    } else {
        Err(Error::InvalidFields(violations))
    }
}

impl Target {
    /// Whether a replica on this node knows of a transaction's lock.
    fn has_locks(&self) -> bool {
        matches!(self, Self::Cluster(Some(log)) if log.raft_group.view().stages.locking > 0)
    }

    /// The partition if it is led here, as it seems.
    fn here(&self) -> Option<&Log> {
        match self {
            Self::Here(log, _) => Some(log),
            Self::Cluster(here) => here.as_deref().filter(|it| it.may_lead()),
        }
    }
}

#[cfg(test)]
mod tests;
