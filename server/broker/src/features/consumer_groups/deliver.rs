//! Delivers from a queue: leases records at the coordinator, reads them, and gives back those that cannot be sent.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use bytes::Bytes;
use futures::{FutureExt as _, StreamExt as _, stream};
use kelda_admission::{Answer, Exceeded};
use kelda_machine::consumer_group::{PartitionId, TAKE_BYTES_MAX};
use kelda_proto::{
    internal::v1::{GroupLease, GroupLeases, GroupSubmit, GroupTake, ScanCharge},
    v1::{Credit, GroupRecords, ReceiveResponse},
};
use kelda_types::Amount;
use prost::Message as _;
use tokio::time::{Instant, timeout_at};

use super::{ConsumerGroupCaller, dead_letters::read_letter, release::Release};
use crate::{Error, PageRecord, RECORD_OVERHEAD_MAX};

/// Leases whose records are read at a time.
const READS_AT_ONCE: usize = 4;
/// How long a call that has only cold records waits for the store. Its caller may come too seldom to find them still loaded.
const CALL_LOAD_WAIT: Duration = Duration::from_secs(1);
/// The same for a member, which asks again at once, and may then get live records.
const MEMBER_LOAD_WAIT: Duration = Duration::from_millis(100);

/// The first records of a lease, encoded.
type LeaseRead = (Result<(Bytes, Amount), Error>, GroupLease);

/// A record of a lease.
#[derive(Clone, Copy, Debug)]
pub struct LeasedRecord<'a> {
    /// The record.
    pub record: PageRecord<'a>,
    /// Its attempts, with this one.
    pub delivery_count: i32,
    /// Why it is delivered again, as in `RedeliveryCause`.
    pub last_cause: i32,
}

/// The encoder of a front end: it appends a record to those of its lease. It runs while the record's page is at hand, so the
/// record is copied only once, and no page is kept.
pub type EncodeLeased = fn(LeasedRecord<'_>, &mut Vec<u8>);

/// What a queue has for a client.
#[derive(Debug, Default)]
pub struct Delivery {
    /// Its leases lack their records.
    pub response: ReceiveResponse,
    /// The records of each lease as the front end has encoded them, by its id. They have reserved memory, and are counted for quotas.
    pub records: BTreeMap<u64, Bytes>,
    /// Id and topic of the last lease, whether it is in the response or was given back.
    pub last_lease: Option<(u64, String)>,
    /// The quota for which records or charges were given back.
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
                .spawn(async move { caller.give_back(release).await }.boxed());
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
        encode: EncodeLeased,
    ) -> Result<Delivery, Error> {
        if let Some(terms) = &take.terms {
            self.require_topics(terms.topics.as_ref()).boxed().await?;
            self.reader.admit_filter(&terms.filter).await?;
        }
        let consumer = self.member.is_none().then(|| self.consumer()).flatten();
        let mut taken = match self.call_waiting(&take, wait, consumer.as_ref()).await {
            Ok(taken) => taken,
            Err(error) => {
                return Err(self.redact_misfit(error, take.terms.as_ref()).boxed().await);
            }
        };
        self.require_taken(&taken).await?;
        self.redact_throttles(&mut taken.throttles).await;
        let mut delivery = Delivery {
            response: ReceiveResponse {
                gaps: taken.gaps,
                throttles: taken.throttles,
                overrides: taken.overrides,
                ..ReceiveResponse::default()
            },
            last_lease: taken.leases.last().map(|it| (it.id, it.topic.clone())),
            ..Delivery::default()
        };
        let mut cancelled = Cancelled(
            self,
            Release::if_cancelled(self.member.as_ref(), &taken.leases),
        );
        self.redact_overrides(&mut delivery.response.overrides)
            .await;
        self.fill(&mut delivery, taken.leases, taken.charges, budget, encode)
            .boxed()
            .await;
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
        topics.extend(taken.charges.iter().map(|it| &it.topic));
        let mut refused = Cancelled(self, Release::if_cancelled(None, &taken.leases));
        self.require_offered(topics).await?;
        refused.1.take();
        Ok(())
    }

    async fn fill(
        &self,
        delivery: &mut Delivery,
        leases: Vec<GroupLease>,
        charges: Vec<ScanCharge>,
        budget: &Answer,
        encode: EncodeLeased,
    ) {
        let leased = Instant::now();
        // Records go back while their lease runs: otherwise they would lose an attempt that no member has had.
        let left_ms = leases.iter().map(|it| it.left_ms).min().unwrap_or(0);
        let deadline = leased + Duration::from_millis(left_ms.max(0).unsigned_abs()) / 2;
        let reads = self.read_loaded(leases, deadline, budget, encode).await;
        // Checked before the records count, and paid after: otherwise one of the two could starve the other.
        let charges = charges
            .into_iter()
            .map(|it| (self.throttle.check_scan(&it.topic), it))
            .collect();
        let (mut unsent, response) = (Release::default(), &mut delivery.response);
        for (read, lease) in reads {
            match read.map(|(records, amount)| {
                (records, amount, self.throttle.deliver(&lease.topic, amount))
            }) {
                Ok((records, amount, Ok(()))) => {
                    unsent.add(&lease, amount.records as usize, 0);
                    response.leases.push(GroupRecords {
                        schema_version: self.reader.schema_version(&lease.topic),
                        ..without_records(&lease, amount)
                    });
                    delivery.records.insert(lease.id, records);
                }
                Ok((.., Err(exceeded))) => {
                    unsent.add(&lease, 0, 0);
                    delivery.exceeded = Some(exceeded);
                }
                Err(error) if error.is_hole() => {
                    unsent.compacted(&lease, self.holes_of(&lease, deadline).boxed().await);
                }
                Err(error) => {
                    if error.is_loading() || error.is_tier_outage() {
                        // With one delay for all, the local records would share every later lease with the cold ones.
                        unsent.add(&lease, self.cold_count(&lease, deadline).boxed().await, 0);
                    }
                    response.throttles = unsent.unread(&lease, &error).into_iter().collect();
                }
            }
        }
        unsent
            .give_back(&mut response.leases, |it| self.give_back(it))
            .await;
        delivery.exceeded = self.pay(charges).await.or(delivery.exceeded.take());
        // Another member may have the records of a lease that has run out meanwhile.
        response.leases.retain_mut(|records| {
            records.lease_left_ms -= leased.elapsed().as_millis() as i64;
            records.lease_left_ms > 0
        });
        let bytes = |it: &GroupRecords| it.encoded_len() + delivery.records[&it.lease_id].len();
        budget.shrink_to(response.leases.iter().map(bytes).sum());
    }

    /// Reads the leases. If all need the store, it waits a little for that, and holds no memory meanwhile.
    async fn read_loaded(
        &self,
        leases: Vec<GroupLease>,
        deadline: Instant,
        budget: &Answer,
        encode: EncodeLeased,
    ) -> Vec<LeaseRead> {
        let reads = self.read_all(leases, deadline, budget, encode).await;
        let is_cold = reads
            .iter()
            .all(|it| it.0.as_ref().is_err_and(Error::is_loading));
        let Some((_, first)) = reads.first().filter(|_| is_cold) else {
            return reads;
        };
        budget.shrink_to(0);
        let wait = match self.member {
            Some(_) => MEMBER_LOAD_WAIT,
            None => CALL_LOAD_WAIT,
        };
        let id = PartitionId::new(first.topic_id, first.partition);
        let at = first.offsets.first().copied().unwrap_or_default();
        let loading = self.reader.load(&first.topic, id, at, Duration::ZERO);
        if timeout_at(deadline.min(Instant::now() + wait), loading)
            .await
            .is_err()
        {
            return reads;
        }
        let leases = reads.into_iter().map(|it| it.1).collect();
        self.read_all(leases, deadline, budget, encode).await
    }

    async fn read_all(
        &self,
        leases: Vec<GroupLease>,
        deadline: Instant,
        budget: &Answer,
        encode: EncodeLeased,
    ) -> Vec<LeaseRead> {
        let bytes = leases.iter().map(|it| it.size_bytes as usize).sum();
        let has_budget = timeout_at(deadline, budget.hold(bytes)).await.is_ok();
        let reads = stream::iter(leases).map(|lease| async move {
            match has_budget {
                true => (self.read(&lease, deadline, encode).await, lease),
                false => (
                    Err(Error::Overloaded {
                        limit: "bytes of answers",
                    }),
                    lease,
                ),
            }
        });
        reads.buffered(READS_AT_ONCE).collect().await
    }

    /// The offsets of a lease that are in holes, as far as they are found in time. Its first is known to be one.
    async fn holes_of(&self, lease: &GroupLease, deadline: Instant) -> Vec<i64> {
        let (first, rest) = lease.offsets.split_at_checked(1).unwrap_or_default();
        let (id, mut holes) = (
            PartitionId::new(lease.topic_id, lease.partition),
            first.to_vec(),
        );
        let _ = timeout_at(
            deadline,
            self.reader.find_holes(&lease.topic, id, rest, &mut holes),
        )
        .await;
        holes
    }

    /// How many records at the start of a lease wait for the store. Its first is known to, and most often its last does too.
    async fn cold_count(&self, lease: &GroupLease, deadline: Instant) -> usize {
        let id = PartitionId::new(lease.topic_id, lease.partition);
        let (mut cold, mut readable) = (1, lease.offsets.len());
        let mut at = readable.saturating_sub(1);
        while cold < readable && lease.letter_offsets.is_empty() {
            let offset = &lease.offsets[at..=at];
            let picking = self.reader.pick_each(&lease.topic, id, offset, |_| {});
            match timeout_at(deadline, picking).await {
                Ok(Err(error)) if error.is_loading() || error.is_tier_outage() => cold = at + 1,
                Ok(_) => readable = at,
                Err(_) => break,
            }
            at = usize::midpoint(cold, readable);
        }
        readable
    }

    /// Counts the charges that the quotas have allowed, and gives the rest back. Returns a quota that has refused one.
    async fn pay(&self, charges: Vec<(Result<(), Exceeded>, ScanCharge)>) -> Option<Exceeded> {
        let (mut submit, mut refusal) = (GroupSubmit::default(), None);
        for (allowed, mut charge) in charges {
            match allowed {
                Ok(()) => {
                    charge.size_bytes = self.throttle.count_scan(&charge.topic, charge.size_bytes);
                }
                Err(exceeded) => refusal = Some(exceeded),
            }
            submit
                .unpaid
                .extend((charge.size_bytes > 0).then_some(charge));
        }
        if !submit.unpaid.is_empty() {
            // If this fails, those bytes were free.
            let _ = self.call(&submit).boxed().await;
        }
        refusal
    }

    /// Shows the records of a lease to `take`, in order.
    async fn find(
        &self,
        lease: &GroupLease,
        mut take: impl FnMut(PageRecord<'_>),
    ) -> Result<(), Error> {
        if lease.letter_offsets.is_empty() {
            let id = PartitionId::new(lease.topic_id, lease.partition);
            return self
                .reader
                .pick_each(&lease.topic, id, &lease.offsets, take)
                .await;
        }
        let letters = PartitionId::new(lease.letter_topic_id, 0);
        for (offset, letter) in lease.offsets.iter().zip(&lease.letter_offsets) {
            let record = read_letter(&self.reader, self.group(), (letters, *letter)).await?;
            take(PageRecord {
                offset: *offset,
                encoded: &record.encode_to_vec(),
                append_time_ms: 0,
                has_timestamp: true,
            });
        }
        Ok(())
    }

    /// The first records of a lease, encoded: at least one, and as many as are read in time and as a portion of the quotas
    /// allows. Records that are retried or were scheduled may be spread over many pages.
    async fn read(
        &self,
        lease: &GroupLease,
        deadline: Instant,
        encode: EncodeLeased,
    ) -> Result<(Bytes, Amount), Error> {
        let (portion, mut amount) = (self.throttle.portion(&lease.topic), Amount::default());
        let bytes = lease.size_bytes.clamp(0, TAKE_BYTES_MAX) as usize;
        let mut records: Vec<u8> =
            Vec::with_capacity(bytes + lease.offsets.len() * RECORD_OVERHEAD_MAX);
        let finding = self.find(lease, |record: PageRecord<'_>| {
            let index = amount.records as usize;
            let fits =
                index == 0 || (amount.records < portion.records && amount.bytes < portion.bytes);
            let Some(attempts) = lease.attempts.get(index).filter(|_| fits) else {
                return;
            };
            let leased = LeasedRecord {
                record,
                delivery_count: attempts.cast_signed(),
                last_cause: lease.causes.get(index).copied().unwrap_or_default(),
            };
            encode(leased, &mut records);
            amount.records += 1;
            amount.bytes += record.encoded.len() as u64;
        });
        let found = timeout_at(deadline, finding).await;
        match found.unwrap_or(Err(Error::DeadlineExceeded)) {
            Err(error) if records.is_empty() => Err(error),
            _ => Ok((records.into(), amount)),
        }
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

fn without_records(lease: &GroupLease, amount: Amount) -> GroupRecords {
    GroupRecords {
        topic: lease.topic.clone(),
        partition: lease.partition,
        first_offset: lease.offsets.first().copied().unwrap_or_default(),
        topic_id: lease.topic_id,
        lease_id: lease.id,
        lease_left_ms: lease.left_ms,
        credit: Some(Credit {
            records: amount.records.cast_signed(),
            bytes: amount.bytes.cast_signed(),
        }),
        ..GroupRecords::default()
    }
}
