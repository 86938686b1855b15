//! Delivers from a queue: leases records at the coordinator, reads them, and gives back those that cannot be sent.

use std::time::Duration;

use futures::{StreamExt as _, stream};
use kelda_proto::{
    internal::v1::{
        GroupLease, GroupSubmit, GroupTake, LogStart, MemberStream, coordinate_request::Call,
    },
    v1::{
        ConsumedRecord, Credit, GroupRecords, GroupThrottle, LogRecord, OffsetRange,
        ReceiveResponse, SettleAction, Settlement, SubscribeRequest, SubscribeSettle,
        ThrottleReason, subscribe_request::Message,
    },
};
use prost::Message as _;
use tokio::time::{Instant, timeout_at};

use super::{ConsumerGroupCaller, is_unreached};
use crate::{
    broker::Error,
    machine::group::PartitionId,
    middleware::{Answer, Exceeded},
    types::Amount,
};

/// Leases whose records are read at a time.
const READS_AT_ONCE: usize = 4;
/// After how long records are tried again that could not be read.
const UNREAD_DELAY_MS: i64 = 1000;

/// What a queue has for a client.
#[derive(Debug, Default)]
pub struct Delivery {
    /// The records have taken room for the answer, and are counted for quotas.
    pub response: ReceiveResponse,
    /// Id and topic of the last lease, whether it is in the response or was given back.
    pub last_lease: Option<(u64, String)>,
    /// The quota for which records were given back.
    pub exceeded: Option<Exceeded>,
}

/// Records that go back to the queue.
#[derive(Default)]
pub(super) struct Unsent {
    settlements: Vec<Settlement>,
    log_starts: Vec<LogStart>,
}

/// Gives the leases of a cancelled call back.
struct Cancelled<'a>(&'a ConsumerGroupCaller, Option<GroupSubmit>);

impl Drop for Cancelled<'_> {
    fn drop(&mut self) {
        if let Some(submit) = self.1.take() {
            let caller = self.0.clone();
            // It is one call, which has its timeouts.
            self.0
                .gateway
                .runtime
                .spawn(async move { caller.give_back(submit).await });
        }
    }
}

impl Unsent {
    /// What to submit if the call that has got these leases is cancelled. Nothing for a member, which gets them again.
    pub(super) fn if_cancelled(
        member: Option<&MemberStream>,
        leases: &[GroupLease],
    ) -> Option<GroupSubmit> {
        let mut unsent = Self::default();
        for lease in leases.iter().filter(|_| member.is_none()) {
            unsent.release(lease, 0, 0);
        }
        unsent.into_submit()
    }

    fn into_submit(self) -> Option<GroupSubmit> {
        let settlements = Some(self.settlements).filter(|it| !it.is_empty())?;
        let message = Some(Message::Settle(SubscribeSettle {
            correlation_id: 0,
            settlements,
        }));
        Some(GroupSubmit {
            requests: vec![SubscribeRequest { message }],
            log_starts: self.log_starts,
        })
    }

    /// Submits the releases with `submit`, which says whether they are confirmed. If not, no part of their leases stays in
    /// `sent`: an ack without ranges would also settle the records that the client has never seen.
    async fn give_back<F: Future<Output = bool>>(
        self,
        sent: &mut Vec<GroupRecords>,
        submit: impl FnOnce(GroupSubmit) -> F,
    ) {
        let shortened: Vec<_> = self.settlements.iter().map(|it| it.lease_id).collect();
        if let Some(releases) = self.into_submit()
            && !submit(releases).await
        {
            sent.retain(|it| !shortened.contains(&it.lease_id));
        }
    }

    /// All of a lease but the first `sent` records.
    fn release(&mut self, lease: &GroupLease, sent: usize, delay_ms: i64) {
        self.settlements
            .extend(lease.offsets.get(sent).map(|first| Settlement {
                topic: lease.topic.clone(),
                partition: lease.partition,
                lease_id: lease.id,
                ranges: vec![OffsetRange {
                    start_offset: *first,
                    end_offset: i64::MAX,
                }],
                action: SettleAction::Release.into(),
                duration_ms: Some(delay_ms),
                detail: String::new(),
            }));
    }

    /// A lease whose records cannot be read. Returns what to tell the client, unless the coordinator will.
    fn unread(&mut self, lease: &GroupLease, error: &Error) -> Option<GroupThrottle> {
        if let Some(deleted) = error.deleted() {
            self.log_starts.push(LogStart {
                topic_id: lease.topic_id,
                partition: lease.partition,
                offset: deleted.end,
            });
            self.release(lease, 0, 0);
            return None;
        }
        self.release(lease, 0, UNREAD_DELAY_MS);
        Some(GroupThrottle {
            reason: ThrottleReason::Unavailable.into(),
            message: format!(
                "partition {} of topic {} cannot be read within the lease: {error}",
                lease.partition, lease.topic
            ),
        })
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
        let taken = match self.call_waiting(Call::Take(take.clone()), wait).await {
            Err(error) if is_unreached(&error) => self.call(Call::Take(take)).await,
            taken => taken,
        };
        let taken = answer!(Take, taken?)?;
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
            Unsent::if_cancelled(self.member.as_ref(), &taken.leases),
        );
        Box::pin(self.fill(&mut delivery, taken.leases, budget)).await;
        cancelled.1.take();
        Ok(delivery)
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
        let (mut unsent, response) = (Unsent::default(), &mut delivery.response);
        for (read, lease) in reads {
            match read
                .map(|(records, amount)| (records, self.throttle.deliver(&lease.topic, amount)))
            {
                Ok((records, Ok(()))) => {
                    unsent.release(&lease, records.records.len(), 0);
                    response.leases.push(records);
                }
                Ok((_, Err(exceeded))) => {
                    unsent.release(&lease, 0, 0);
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
        let picking = self
            .reader
            .pick_each(&lease.topic, id, &lease.offsets, |it| {
                found.push((it.offset, it.encoded.len(), it.decode()));
            });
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
    async fn give_back(&self, submit: GroupSubmit) -> bool {
        let submitted = self.call(Call::Submit(submit)).await;
        if let Err(error) = &submitted {
            tracing::debug!(consumer_group = self.group, %error, "records that were not sent stay leased until their lease ends");
        }
        submitted.is_ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_part_of_a_lease_is_sent_only_if_the_rest_was_given_back() {
        for (is_confirmed, expected) in [(true, &[1, 2][..]), (false, &[2])] {
            let (mut unsent, mut sent) = (Unsent::default(), Vec::new());
            for (id, sent_count) in [(1, 1), (2, 2)] {
                let lease = GroupLease {
                    id,
                    offsets: vec![0, 1],
                    ..GroupLease::default()
                };
                unsent.release(&lease, sent_count, 0);
                sent.push(GroupRecords {
                    lease_id: id,
                    ..GroupRecords::default()
                });
            }
            unsent.give_back(&mut sent, async |_| is_confirmed).await;
            assert_eq!(Vec::from_iter(sent.iter().map(|it| it.lease_id)), expected);
        }
    }
}
