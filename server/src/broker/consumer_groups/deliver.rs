//! Delivers from a queue: leases records at the coordinator, reads them, and gives back those that cannot be sent.

use std::{collections::BTreeSet, time::Duration};

use futures::{FutureExt as _, StreamExt as _, stream};
use kelda_proto::{
    internal::v1::{GroupLease, GroupLeases, GroupSubmit, GroupTake},
    v1::{ConsumedRecord, Credit, GroupRecords, LogRecord, ReceiveResponse},
};
use prost::Message as _;
use tokio::time::{Instant, timeout_at};

use super::{ConsumerGroupCaller, dead_letters::read_letter, is_unreached, release::Release};
use crate::{
    broker::{Error, PageRecord},
    machine::consumer_group::PartitionId,
    middleware::{Answer, Exceeded},
    types::Amount,
};

/// Leases whose records are read at a time.
const READS_AT_ONCE: usize = 4;

/// What a queue has for a client.
#[derive(Debug, Default)]
pub struct Delivery {
    /// The records have reserved memory for the response, and are counted for quotas.
    pub response: ReceiveResponse,
    /// Id and topic of the last lease, whether it is in the response or was given back.
    pub last_lease: Option<(u64, String)>,
    /// The quota for which records were given back.
    pub exceeded: Option<Exceeded>,
}

/// Gives the leases of a cancelled call back.
struct Cancelled<'a>(&'a ConsumerGroupCaller, Option<Release>);

impl Drop for Cancelled<'_> {
    fn drop(&mut self) {
        if let Some(release) = self.1.take() {
            let caller = self.0.clone();
            // It is one call, which has its timeouts.
            self.0
                .gateway
                .runtime
                .spawn(async move { caller.give_back(release).await });
        }
    }
}

impl ConsumerGroupCaller {
    /// Waits for records, at most for `wait`. It may return earlier with none.
    ///
    /// If this is cancelled or fails, a member gets the same leases with its next call. Those of other callers are
    /// released, unless they are on their way between two nodes.
    pub async fn take(
        &self,
        take: GroupTake,
        wait: Duration,
        budget: &Answer,
    ) -> Result<Delivery, Error> {
        if let Some(terms) = &take.terms {
            self.require_topics(terms.topics.as_ref()).boxed().await?;
        }
        let taken = match self.call_waiting(&take, wait).await {
            Err(error) if is_unreached(&error) => self.call(&take).await,
            taken => taken,
        };
        let mut taken = taken?;
        self.require_taken(&taken).await?;
        self.redact_throttles(&mut taken.throttles);
        let mut delivery = Delivery {
            response: ReceiveResponse {
                leases: Vec::new(),
                gaps: taken.gaps,
                throttles: taken.throttles,
            },
            last_lease: taken.leases.last().map(|it| (it.id, it.topic.clone())),
            exceeded: None,
        };
        let mut cancelled = Cancelled(
            self,
            Release::if_cancelled(self.member.as_ref(), &taken.leases),
        );
        self.fill(&mut delivery, taken.leases, budget).boxed().await;
        cancelled.1.take();
        Ok(delivery)
    }

    /// Gives all leases back if the consumer group has gained a topic that the caller may not consume. Otherwise their records
    /// would lose attempts, and end as dead letters.
    async fn require_taken(&self, taken: &GroupLeases) -> Result<(), Error> {
        if !self.proof.authorizer().is_restricted() {
            return Ok(());
        }
        let mut topics: BTreeSet<_> = taken.leases.iter().map(|it| &it.topic).collect();
        topics.extend(taken.gaps.iter().map(|it| &it.topic));
        let mut refused = Cancelled(self, Release::if_cancelled(None, &taken.leases));
        self.require_offered(topics).await?;
        refused.1.take();
        Ok(())
    }

    async fn fill(&self, delivery: &mut Delivery, leases: Vec<GroupLease>, budget: &Answer) {
        let leased = Instant::now();
        // Records go back while their lease runs: otherwise they would lose an attempt that no member has had.
        let left_ms = leases.iter().map(|it| it.left_ms).min().unwrap_or(0);
        let deadline = leased + Duration::from_millis(left_ms.max(0).unsigned_abs()) / 2;
        let bytes = leases.iter().map(|it| it.size_bytes as usize).sum();
        let has_budget = timeout_at(deadline, budget.hold(bytes)).await.is_ok();
        let reads = stream::iter(leases).map(|lease| async move {
            match has_budget {
                true => (self.read(&lease, deadline).await, lease),
                false => (
                    Err(Error::Overloaded {
                        limit: "bytes of answers",
                    }),
                    lease,
                ),
            }
        });
        let reads: Vec<_> = reads.buffered(READS_AT_ONCE).collect().await;
        let (mut unsent, response) = (Release::default(), &mut delivery.response);
        for (read, lease) in reads {
            match read
                .map(|(records, amount)| (records, self.throttle.deliver(&lease.topic, amount)))
            {
                Ok((records, Ok(()))) => {
                    unsent.add(&lease, records.records.len(), 0);
                    response.leases.push(records);
                }
                Ok((_, Err(exceeded))) => {
                    unsent.add(&lease, 0, 0);
                    delivery.exceeded = Some(exceeded);
                }
                Err(error) => {
                    response.throttles = unsent.unread(&lease, &error).into_iter().collect();
                }
            }
        }
        unsent
            .give_back(&mut response.leases, |it| self.give_back(it))
            .await;
        // Another member may have the records of a lease that has run out meanwhile.
        response.leases.retain_mut(|records| {
            records.lease_left_ms -= leased.elapsed().as_millis() as i64;
            records.lease_left_ms > 0
        });
        budget.shrink_to(response.leases.iter().map(GroupRecords::encoded_len).sum());
    }

    /// The first records of a lease with their offsets and sizes: at least one, and as many as are read in time. Records that
    /// are retried or were scheduled may be spread over many pages.
    async fn find(
        &self,
        lease: &GroupLease,
        deadline: Instant,
    ) -> Result<Vec<(i64, usize, LogRecord)>, Error> {
        let id = PartitionId::new(lease.topic_id, lease.partition);
        let mut found = Vec::with_capacity(lease.offsets.len());
        let picking = async {
            if lease.letter_offsets.is_empty() {
                let take =
                    |it: PageRecord<'_>| found.push((it.offset, it.encoded.len(), it.decode()));
                return self
                    .reader
                    .pick_each(&lease.topic, id, &lease.offsets, take)
                    .await;
            }
            let letters = PartitionId::new(lease.letter_topic_id, 0);
            for (offset, letter) in lease.offsets.iter().zip(&lease.letter_offsets) {
                let record = read_letter(&self.reader, self.group(), (letters, *letter)).await?;
                found.push((*offset, record.encoded_len(), record));
            }
            Ok(())
        };
        match timeout_at(deadline, picking)
            .await
            .unwrap_or(Err(Error::DeadlineExceeded))
        {
            Err(error) if found.is_empty() => Err(error),
            _ => Ok(found),
        }
    }

    /// The first records of a lease: no more than a portion of the quotas allows.
    async fn read(
        &self,
        lease: &GroupLease,
        deadline: Instant,
    ) -> Result<(GroupRecords, Amount), Error> {
        let found = self
            .find(lease, deadline)
            .await?
            .into_iter()
            .zip(&lease.attempts);
        let (portion, mut amount) = (self.throttle.portion(&lease.topic), Amount::default());
        let mut records = Vec::with_capacity(lease.offsets.len());
        for ((offset, bytes, record), attempts) in found {
            records.push(ConsumedRecord {
                offset,
                record: Some(record),
                delivery_count: attempts.cast_signed(),
                last_cause: lease.causes.get(records.len()).copied().unwrap_or_default(),
            });
            amount.records += 1;
            amount.bytes += bytes as u64;
            if amount.records >= portion.records || amount.bytes >= portion.bytes {
                break;
            }
        }
        let records = GroupRecords {
            topic: lease.topic.clone(),
            partition: lease.partition,
            first_offset: lease.offsets.first().copied().unwrap_or_default(),
            records,
            lease_id: lease.id,
            lease_left_ms: lease.left_ms,
            credit: Some(Credit {
                records: amount.records.cast_signed(),
                bytes: amount.bytes.cast_signed(),
            }),
            ..GroupRecords::default()
        };
        Ok((records, amount))
    }

    /// Returns whether the coordinator has confirmed it.
    async fn give_back(&self, release: Release) -> bool {
        let released = self.call(&GroupSubmit::from(release)).await;
        if let Err(error) = &released {
            tracing::debug!(consumer_group = self.group(), %error, "records that were not sent stay leased until their lease ends");
        }
        released.is_ok()
    }
}
