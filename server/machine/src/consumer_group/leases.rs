//! Leases: records go to a member for a while, and come back if it does not settle them.

use kelda_proto::{
    internal::v1::{GroupLease, GroupLeases, GroupTake, MemberStream},
    v1::{Credit, RecordState, RedeliveryCause},
};

use super::{
    ConsumerGroup, Refusal,
    queue::{At, Lease, State},
    routing::Offer,
};

/// Most records that one call leases.
pub const TAKE_RECORDS_MAX: i64 = 1000;
/// Most bytes of them, unless there is only one.
pub const TAKE_BYTES_MAX: i64 = 1 << 20;

/// What a call may still get after these leases.
pub fn credit_left(take: &GroupTake, leases: &[GroupLease]) -> Credit {
    let asked = take.credit.unwrap_or_default();
    let records: usize = leases.iter().map(|it| it.offsets.len()).sum();
    let bytes: i64 = leases.iter().map(|it| it.size_bytes).sum();
    Credit {
        records: asked.records.min(TAKE_RECORDS_MAX) - records as i64,
        bytes: asked.bytes.min(TAKE_BYTES_MAX) - bytes,
    }
}

impl ConsumerGroup {
    /// Leases records to a member, or to a caller that is none. `callers` wait for records, this one included: it gets no
    /// more than its part.
    pub fn take(
        &mut self,
        member: Option<&MemberStream>,
        take: &GroupTake,
        callers: usize,
    ) -> Result<GroupLeases, Refusal> {
        let holder = self.holder(member)?;
        self.check_mode(self.is_queue())?;
        let mut credit = credit_left(take, &[]);
        let after = if member.is_some() {
            take.last_lease_id
        } else {
            self.lease_id
        };
        let mut leases = self.leases(holder, after, credit);
        if leases.is_empty() {
            let part = self.queue.ready_count().div_ceil(callers.max(1));
            credit.records = credit.records.min(part as i64);
            let before = self.lease_id;
            self.lease(member, take, credit)?;
            leases = self.leases(holder, before, credit);
        }
        self.note_take(member, !leases.is_empty());
        let gaps = self.take_gaps(member, take)?;
        let charges: Vec<_> = self.unpaid.due(self.taker(member, take)?.topics).collect();
        self.unpaid.subtract(&charges);
        Ok(GroupLeases {
            leases,
            gaps,
            charges,
            ..GroupLeases::default()
        })
    }

    /// Leases records before a member's next call, which then gets them like leases that did not arrive. It leases nothing while
    /// another topic than `ahead_topic` has records, since the member may lack the grant or the quota for these.
    pub fn lease_ahead(
        &mut self,
        member: &MemberStream,
        take: &GroupTake,
    ) -> Result<Vec<GroupLease>, Refusal> {
        let (holder, before) = (self.holder(Some(member))?, self.lease_id);
        self.check_mode(self.is_queue())?;
        if self
            .leasable()
            .any(|it| self.partitions[&it].topic != take.ahead_topic)
        {
            return Ok(Vec::new());
        }
        let credit = credit_left(take, &[]);
        self.lease(Some(member), take, credit)?;
        Ok(self.leases(holder, before, credit))
    }

    /// The id of the last lease that was made.
    pub fn last_lease_id(&self) -> u64 {
        self.lease_id
    }

    /// Whether the stream speaks for a member that has no lease.
    pub fn holds_nothing(&self, member: &MemberStream) -> bool {
        self.holder(Some(member))
            .is_ok_and(|it| self.queue.held_by(it, 0).next().is_none())
    }

    pub(super) fn holder(&self, member: Option<&MemberStream>) -> Result<u64, Refusal> {
        member.map_or(Ok(0), |stream| Ok(self.member(stream)?.stored.epoch))
    }

    /// Makes one lease for each partition, until the credit is used.
    fn lease(
        &mut self,
        member: Option<&MemberStream>,
        take: &GroupTake,
        credit: Credit,
    ) -> Result<(), Refusal> {
        let holder = self.holder(member)?;
        let choice = self.taker(member, take)?.choice();
        let until_ms = self.now.steady_ms + i64::from(self.config().lease_ms());
        let mut left = credit;
        while left.records > 0 && left.bytes > 0 {
            let taker = self.taker(member, take)?;
            let selection = match self.offer(&taker) {
                Some(Offer::Records(selection)) => selection,
                Some(Offer::Drain) => {
                    self.draining = Some(holder);
                    break;
                }
                None => break,
            };
            let mut quantum = self.quantum(taker.topics, selection.id, credit.records);
            if !selection.suspects {
                self.draining.take_if(|it| *it == holder);
            }
            let lease = Lease {
                holder,
                id: self.lease_id + 1,
            };
            // A gateway reads a lease from one topic: that of its records, or that of the dead letters.
            let mut has_letters = None;
            while left.records.min(quantum) > 0
                && let Some(at) = self.next_of(selection)
            {
                let record = self.queue.record(at);
                if record.has_expired(self.now.wall_ms, self.doubt) && !self.is_expiry_held(at) {
                    self.expire(at);
                    continue;
                }
                let (size_bytes, is_letter) = (i64::from(record.size_bytes), !record.needs_log());
                if (size_bytes > left.bytes || selection.is_single()) && left != credit {
                    return Ok(());
                }
                if *has_letters.get_or_insert(is_letter) != is_letter {
                    break;
                }
                if selection.is_single() {
                    left.records = 1;
                }
                left.bytes -= size_bytes;
                let records_max = left.records.min(quantum);
                let count = self.deliver(at, (lease, until_ms), records_max, &mut left.bytes);
                (left.records, quantum) = (left.records - count, quantum - count);
                if self.lease_id != lease.id {
                    self.lease_id = lease.id;
                    self.note_turn(choice, at.0);
                }
            }
        }
        Ok(())
    }

    pub(super) fn expire(&mut self, at: At) {
        self.end(at, RecordState::Expired);
        self.counts_mut().expired += 1;
    }

    /// Leases a record. Its neighbours that were never delivered need no routing, and join it as far as the credit goes.
    /// Returns the number of records.
    fn deliver(
        &mut self,
        at: At,
        (lease, until_ms): (Lease, i64),
        records_max: i64,
        bytes_left: &mut i64,
    ) -> i64 {
        let first = self.queue.record(at);
        let (is_repeat, cause, needs_log) =
            (first.attempts > 0, first.past().cause, first.needs_log());
        let records_max = records_max.min(self.leases_left(at.0));
        let (mut count, wall_ms, doubt) = (1, self.now.wall_ms, self.doubt);
        self.queue.lease(at, lease, until_ms, |next| {
            let size_bytes = i64::from(next.size_bytes);
            let is_fresh =
                next.attempts == 0 && next.past.is_none() && !next.has_expired(wall_ms, doubt);
            let joins = needs_log && is_fresh && count < records_max && size_bytes <= *bytes_left;
            if joins {
                count += 1;
                *bytes_left -= size_bytes;
            }
            joins
        });
        let counts = self.counts_mut();
        counts.redeliveries += i64::from(is_repeat);
        match cause {
            RedeliveryCause::Unspecified => {}
            RedeliveryCause::Nacked => counts.redeliveries_nacked += 1,
            RedeliveryCause::LeaseExpired => counts.redeliveries_lease_expired += 1,
            RedeliveryCause::MemberLost => counts.redeliveries_member_lost += 1,
            RedeliveryCause::Released => counts.redeliveries_released += 1,
            RedeliveryCause::Redriven => counts.redeliveries_redriven += 1,
        }
        self.note_served(at.0, count, lease.id != self.lease_id);
        count
    }

    /// The leases of a holder after the lease `after`: whole ones, until the credit is used.
    fn leases(&self, holder: u64, after: u64, mut credit: Credit) -> Vec<GroupLease> {
        let mut leases: Vec<GroupLease> = Vec::new();
        for (at, record) in self.queue.held_records(holder, after) {
            let State::Leased { lease, until_ms } = record.state else {
                continue;
            };
            if leases.last().is_none_or(|last| last.id != lease.id) {
                if credit.records <= 0 || credit.bytes <= 0 {
                    break;
                }
                leases.push(GroupLease {
                    id: lease.id,
                    topic: self.partitions[&at.0].topic.clone(),
                    topic_id: at.0.topic.0,
                    partition: at.0.number.0,
                    left_ms: i64::MAX,
                    ..GroupLease::default()
                });
            }
            let last = leases.last_mut().expect("one was added above");
            if let Some(past) = &record.past {
                last.causes.resize(last.offsets.len(), 0);
                last.push_causes(past.cause);
                if let Some(letter) = past.letter {
                    last.letter_offsets.push(letter);
                    last.letter_topic_id = self.redriven.topic_id;
                }
            }
            last.offsets.push(at.1);
            last.attempts.push(record.attempts);
            last.size_bytes += i64::from(record.size_bytes);
            last.left_ms = last.left_ms.min(until_ms - self.now.steady_ms);
            credit.records -= 1;
            credit.bytes -= i64::from(record.size_bytes);
        }
        leases
    }
}
