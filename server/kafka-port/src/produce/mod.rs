//! Produce and InitProducerId.
//!
//! A request queues its batches one after another, lets the next request begin, and then waits for their commits.

mod convert;
mod producer_id;
mod refusal;
mod retries;
mod transaction;

use std::time::Duration;

use kelda_broker::{ConvertError, Converted, Error, PendingProduce, Proof, may};
use kelda_kafka::{
    ErrorCode,
    messages::{
        ProduceRequest, ProduceRequestTopic, ProduceResponse, ProduceResponsePartition,
        ProduceResponseTopic,
    },
};
use kelda_types::PartitionNumber;
use tokio::{
    task::yield_now,
    time::{Instant, timeout_at},
};

use self::{convert::SentBatch, refusal::Refusal, retries::Attempt, transaction::Transaction};
pub(crate) use self::{producer_id::init_producer_id, retries::State};
use crate::{Call, Failure};

/// Kafka applies a request's timeout only to replication, so clients may give too little for an fsync.
const TIMEOUT_MIN: Duration = Duration::from_secs(5);
/// After so many batches, the other connections of the thread get a turn.
const BATCHES_IN_A_TURN: usize = 8;
/// Bytes of error messages in one response. A small request can have very many faults.
const MESSAGE_BYTES_MAX: usize = 256 << 10;

/// A request on its way into the log.
struct Producing<'a> {
    call: &'a Call,
    transaction: Transaction,
    response: ProduceResponse,
    queued: Vec<Queued>,
    batch_count: usize,
    /// Batches after the present one.
    batches_left: usize,
    /// The room that the request has taken for one converted batch.
    copy_bytes: usize,
    message_bytes_left: usize,
    /// The outcome of the one wait for the newest catalog.
    caught_up: Option<Result<(), Error>>,
}

struct Queued {
    /// The positions of its topic and its partition in the response.
    place: (usize, usize),
    attempt: Attempt,
    pending: PendingProduce,
}

pub(crate) async fn produce(
    call: &Call,
    request: ProduceRequest,
) -> Result<ProduceResponse, Failure> {
    if !(-1..=1).contains(&request.acks) {
        let message = format!("acks is {}: set it to all, 1 or 0", request.acks);
        return Err(call.refuse(ErrorCode::INVALID_REQUIRED_ACKS, message));
    }
    let batch_count = request.topics.iter().map(|it| it.partitions.len()).sum();
    let mut producing = Producing {
        call,
        transaction: Transaction::new(request.transactional_id),
        response: ProduceResponse::default(),
        queued: Vec::new(),
        batch_count,
        batches_left: batch_count,
        copy_bytes: 0,
        message_bytes_left: MESSAGE_BYTES_MAX,
        caught_up: None,
    };
    for topic in request.topics {
        producing.queue_topic(topic).await;
    }
    // From here on the broker's own budget bounds the records.
    call.received.release();
    let turn = call.connection.produce.turn();
    call.start_next();
    let timeout = Duration::from_millis(u64::try_from(request.timeout_ms).unwrap_or(0));
    let deadline = Instant::now() + timeout.max(TIMEOUT_MIN);
    let _turn = turn.await;
    Ok(producing.wait(deadline).await)
}

impl Producing<'_> {
    async fn queue_topic(&mut self, topic: ProduceRequestTopic) {
        let (call, retries) = (self.call, &self.call.connection.produce);
        let proof = Proof::<may::Produce>::for_name(&call.authorizer, &topic.name).await;
        let proof = proof.map_err(|error| call.failed(error));
        let mut partitions = Vec::with_capacity(topic.partitions.len());
        let mut is_first = true;
        for partition in topic.partitions {
            self.batches_left -= 1;
            if (self.batches_left + 1).is_multiple_of(BATCHES_IN_A_TURN) {
                yield_now().await;
            }
            let place = (self.response.topics.len(), partitions.len());
            let partition_index = partition.partition_index;
            let queuing = async {
                let proof = proof.as_ref().map_err(Failure::clone)?;
                let batch = SentBatch::read(call, &partition.records.unwrap_or_default())?;
                let is_first = std::mem::take(&mut is_first);
                let throttle = &call.throttle;
                throttle
                    .pace_batch(&topic.name, batch.amount(), is_first, &call.throttled)
                    .await;
                let attempt = retries.begin(&topic.name, partition_index, batch.session());
                let number = PartitionNumber(partition_index);
                let pending = self.queue(proof, number, batch, &attempt).await;
                let pending = pending.inspect_err(|it| retries.end(&attempt, it.code()))?;
                self.queued.push(Queued {
                    place,
                    attempt,
                    pending,
                });
                Ok::<_, Refusal>(())
            };
            let mut response = ProduceResponsePartition {
                partition_index,
                ..Default::default()
            };
            if let Err(refusal) = queuing.await {
                refusal.write(&mut response, &mut self.message_bytes_left);
            }
            partitions.push(response);
        }
        let name = topic.name;
        self.response
            .topics
            .push(ProduceResponseTopic { name, partitions });
    }

    async fn queue(
        &mut self,
        proof: &Proof<may::Produce>,
        partition: PartitionNumber,
        batch: SentBatch,
        attempt: &Attempt,
    ) -> Result<PendingProduce, Refusal> {
        let (call, producer) = (self.call, self.call.port.broker.producer());
        // The frame is freed with its last batch, whose room then serves for the converted one.
        let freed = if self.batches_left == 0 {
            batch.amount().bytes as usize
        } else {
            0
        };
        let open = self.transaction.of_batch(call, &batch).await?;
        let converted = self.convert(proof, partition, batch).await;
        let converted = converted.map_err(|error| Refusal::of_conversion(call, attempt, error))?;
        let transaction = open
            .map(|it| it.for_partition(call, converted.topic_id(), partition))
            .transpose()?;
        let missing = converted.bytes().saturating_sub(self.copy_bytes + freed);
        if let Err(full) = call.received.add_copies(missing) {
            return Err(call
                .refuse(ErrorCode::NOT_ENOUGH_REPLICAS, full.message())
                .into());
        }
        self.copy_bytes += missing;
        let others = self.batch_count - 1;
        let pending = producer
            .begin_converted(proof, converted, attempt.session, others, transaction)
            .await;
        pending.map_err(|error| Refusal::of(call, attempt, error))
    }

    async fn convert(
        &mut self,
        proof: &Proof<may::Produce>,
        partition: PartitionNumber,
        batch: SentBatch,
    ) -> Result<Converted, ConvertError> {
        let (broker, client) = (&self.call.port.broker, &self.call.client);
        loop {
            let source = Box::new(batch.clone());
            let converted = broker
                .producer()
                .convert(proof, partition, source, client)
                .await;
            let Err(ConvertError::Refused(
                Error::UnknownTopic { .. } | Error::UnknownPartition { .. },
            )) = converted
            else {
                return converted;
            };
            // Another node may have told the client of a new topic or partition.
            match &self.caught_up {
                Some(Ok(())) => return converted,
                Some(Err(error)) => return Err(error.clone().into()),
                None => {}
            }
            self.caught_up = Some(broker.topics().catch_up().await);
        }
    }

    async fn wait(mut self, deadline: Instant) -> ProduceResponse {
        let call = self.call;
        for Queued {
            place,
            attempt,
            pending,
        } in self.queued
        {
            let response = &mut self.response.topics[place.0].partitions[place.1];
            let produced = timeout_at(deadline, pending.wait()).await;
            match produced.unwrap_or(Err(Error::DeadlineExceeded)) {
                Ok(produced) => {
                    let offset = produced.partitions.first().and_then(|it| it.base_offset);
                    response.base_offset = offset.map_or(-1, i64::from);
                }
                Err(error) => {
                    let refusal = Refusal::of_queued(call, &attempt, error);
                    refusal.write(response, &mut self.message_bytes_left);
                }
            }
            call.connection.produce.end(&attempt, response.error_code);
        }
        self.response
    }
}
