//! Appends the records of a backup at their old offsets. Each batch names its offset, so no repeat or race can misplace it.

mod carries;
mod entries;

use std::{sync::Arc, time::Duration};

use futures::FutureExt as _;
use kelda_admission::Client;
use kelda_consensus::{
    ProposeError,
    peers::{CallError, PeerClient},
};
use kelda_machine::{catalog::Rejection, compaction::RestoredBase, protocol::FOURTH};
use kelda_proto::{
    internal::v1::{PartitionCommand, RestoreRequest, partition_command::Command},
    v1::{RestoreRecordsRequest, RestoredBatch},
};
use kelda_storage::Part;
use kelda_telemetry::clock;
use kelda_types::{Amount, PartitionNumber, TopicId};
use tokio::{sync::OwnedSemaphorePermit, time::timeout};

use super::{PERMIT_BYTES_MIN, Producer};
use crate::{
    Cost, Error, Proof, Throttle,
    contract::offset,
    log::{Log, note_history, pending::Origin, unavailable},
    may,
    partition::Partition,
    route::{LeaderCall, Router},
    timing::ROUTE_TIMEOUT,
};

/// How long a request waits for those before it.
const ORDER_TIMEOUT: Duration = Duration::from_secs(5);
/// Batches that are decompressed in one turn, which cannot be cancelled.
const BATCHES_PER_TURN: usize = 32;

/// Restores the records of partitions, wherever they are led.
pub struct Restorer {
    producer: Arc<Producer>,
    router: Arc<Router>,
}

/// A request that has its part of the in-flight budget.
struct Admitted<'a> {
    request: &'a RestoreRecordsRequest,
    client: &'a Client,
    bytes: u64,
    has_size_limit: bool,
    permit: Arc<OwnedSemaphorePermit>,
}

impl Restorer {
    pub(crate) fn new(producer: Arc<Producer>, router: Arc<Router>) -> Self {
        Self { producer, router }
    }

    /// Returns the end of the log, once the batches are committed.
    pub async fn restore(
        &self,
        proof: &Proof<may::Manage>,
        request: &RestoreRecordsRequest,
        client: &Client,
        throttle: &Throttle,
    ) -> Result<i64, Error> {
        proof.check_covers(&request.topic)?;
        proof.and::<may::Produce>(&request.topic).await?;
        let amount = entries::check_request(request)?;
        throttle.admit(&request.topic, Cost::Restore(amount))?;
        let admitted = self.admit(request, client, amount, Origin::Client).await?;
        self.router.call_leader(&*self.producer, &admitted).await
    }

    /// As [`Restorer::restore`] for another node, if this one leads the partition.
    pub async fn restore_here(
        &self,
        request: &RestoreRecordsRequest,
        client: &Client,
    ) -> Result<i64, Error> {
        let amount = entries::check_request(request)?;
        let admitted = self.admit(request, client, amount, Origin::Node).await?;
        let partition = self
            .router
            .led_here(admitted.partition(), admitted.topic_id())
            .await?;
        admitted.local(&self.producer, &partition).boxed().await
    }

    async fn admit<'a>(
        &self,
        request: &'a RestoreRecordsRequest,
        client: &'a Client,
        Amount { bytes, .. }: Amount,
        origin: Origin,
    ) -> Result<Admitted<'a>, Error> {
        let producer = &self.producer;
        producer.readiness.check()?;
        let handle = producer
            .lookup
            .find(&request.topic, Some(TopicId(request.topic_id)))
            .await?;
        if !handle.topic.is_restoring() {
            return Err(Error::invalid(
                "topic",
                "must be one whose restore is begun and not finished",
            ));
        }
        let list_bytes = carries::list_bytes(&request.batches);
        let memory = bytes + (list_bytes + request.batches.len() * PERMIT_BYTES_MIN) as u64;
        let permit = Arc::new(
            producer
                .capacity
                .acquire_permit(memory as u32, origin)
                .await?,
        );
        Ok(Admitted {
            request,
            client,
            bytes,
            has_size_limit: handle.config.retention_bytes.is_some()
                && producer.lookup.catalog().protocol() >= FOURTH,
            permit,
        })
    }
}

impl Admitted<'_> {
    async fn check<T: Send + 'static>(
        &self,
        producer: &Producer,
        batches: &[RestoredBatch],
        check: impl FnOnce(Vec<RestoredBatch>) -> Result<Vec<T>, Error> + Copy + Send + 'static,
    ) -> Result<Vec<T>, Error> {
        let mut checked = Vec::with_capacity(batches.len());
        for some in batches.chunks(BATCHES_PER_TURN) {
            let some = some.to_vec();
            let checking = producer.decompression.run(self.client, move || check(some));
            checked.extend(checking.await??);
        }
        Ok(checked)
    }

    async fn append(&self, producer: &Producer, log: &Arc<Log>) -> Result<(), Error> {
        let request = self.request;
        let Some(first) = request
            .batches
            .first()
            .and_then(entries::offsets)
            .map(|it| it.start)
            .or(request.no_records.then_some(request.log_start_offset))
        else {
            return Ok(());
        };
        let base = RestoredBase {
            tombstone_horizon: request.tombstone_horizon,
            time_ms: clock::now_ms(),
            has_size_limit: self.has_size_limit,
        };
        let (sparse, dense) = carries::split(&request.batches);
        let carry = move |some| carries::check_records(some, base);
        let mut carries = self.check(producer, sparse, carry).await?;
        let batches = self.check(producer, dense, entries::check_records).await?;
        if end(log) == 0 && (1..=request.log_start_offset).contains(&first) {
            log.carry_out(Command::StartAt(first)).await?;
        }
        let mut view = log.raft_group.watch();
        let is_next = timeout(ORDER_TIMEOUT, view.wait_for(|it| it.end >= offset(first)))
            .await
            .is_ok_and(|it| it.is_ok());
        if is_next {
            producer
                .capacity
                .check_free_space([&**log].into_iter(), self.bytes, || false)?;
            let view = log.raft_group.view();
            let next = i64::from(view.end);
            carries.retain(|(it, _)| it.start_offset >= next);
            let has_appended = view.keep_from.offset < view.end || view.is_cold(view.log_start);
            if !carries.is_empty() && has_appended {
                return Err(Error::invalid("batches", carries::ORDER_RULE));
            }
            let carries = carries
                .into_iter()
                .map(|(it, part)| (Command::Carry(it), vec![part]));
            let appends = entries::entries(batches, next)
                .into_iter()
                .map(|(it, parts)| (Command::Append(it), parts));
            // A task, so that the permit lasts as long as the entries, also if the caller gives up.
            let committing = commit(
                Arc::clone(log),
                carries.chain(appends).collect(),
                Arc::clone(&self.permit),
            );
            kelda_task::spawn(committing)
                .await
                .map_err(|_| Error::NotReady)??;
        }
        let last = request.batches.last().and_then(entries::offsets);
        if end(log) < last.map_or(first, |it| it.end) {
            let mismatch = Error::ExpectedOffsetMismatch {
                expected: first,
                next: log.bounds().end,
            };
            return Err(log.gone().unwrap_or(mismatch));
        }
        Ok(())
    }
}

impl LeaderCall for Admitted<'_> {
    type Response = i64;
    type Handler = Producer;

    fn partition(&self) -> (&str, PartitionNumber) {
        (&self.request.topic, PartitionNumber(self.request.partition))
    }

    fn topic_id(&self) -> Option<TopicId> {
        Some(TopicId(self.request.topic_id))
    }

    fn wait_max(&self) -> Duration {
        ORDER_TIMEOUT
    }

    async fn local(&self, producer: &Producer, partition: &Arc<Partition>) -> Result<i64, Error> {
        let log = partition.log()?;
        self.append(producer, log).await?;
        // Also without batches: the call that appended the first may have ended before its trim.
        let (bounds, start) = (log.bounds(), offset(self.request.log_start_offset));
        if bounds.log_start < start.min(bounds.end) {
            log.trim(start).await?;
        }
        Ok(end(log))
    }

    async fn remote(&self, mut client: PeerClient) -> Result<Result<i64, Error>, CallError> {
        let records = Some(self.request.clone());
        let response = client.restore(RestoreRequest { records }).await;
        let response = response
            .map_err(|status| CallError::from(&status))?
            .into_inner();
        Ok(match response.error {
            Some(error) => Err(Error::from_peer(&error)),
            None => Ok(response.end_offset),
        })
    }
}

fn end(log: &Log) -> i64 {
    log.bounds().end.into()
}

async fn commit(
    log: Arc<Log>,
    entries: Vec<(Command, Vec<Part>)>,
    _permit: Arc<OwnedSemaphorePermit>,
) -> Result<(), Error> {
    let committing = async {
        let mut proposals = Vec::with_capacity(entries.len());
        let (mut records, mut bytes) = (0, 0);
        for (command, parts) in entries {
            records += match &command {
                Command::Append(it) => it.batches.iter().map(|it| i64::from(it.record_count)).sum(),
                Command::Carry(it) => i64::from(it.record_count),
                _ => 0,
            };
            bytes += parts.iter().map(|it| it.bytes.len() as i64).sum::<i64>();
            let command = Some(command);
            proposals.push(
                log.raft_group
                    .propose(&PartitionCommand { command }, parts)
                    .await?,
            );
        }
        for proposal in proposals {
            proposal.wait().await?;
        }
        note_history(log.raft_group.group(), log.topic_id, [records, bytes, 0]);
        Ok(())
    };
    let committed = timeout(ROUTE_TIMEOUT, committing)
        .await
        .unwrap_or(Err(ProposeError::Indefinite));
    committed.map_err(|error| match error {
        ProposeError::Rejected(Rejection::ProtocolTooNew { protocol }) => {
            Error::NotUpgraded { protocol }
        }
        error => unavailable((&log.topic, log.number), &error),
    })
}
