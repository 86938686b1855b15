//! Leases: records go to a member for a while, and come back if it does not settle them.

use kelda_proto::{
    internal::v1::{GroupLease, GroupLeases, GroupTake, MemberStream},
    v1::{Credit, DeadLetterReason},
};

use super::{
    ConsumerGroup, Death, Key, PartitionId, Refusal,
    queue::{At, Lease, Record, State},
};

/// Most records that one call leases.
pub const TAKE_RECORDS_MAX: i64 = 1000;
/// Most bytes of them, unless there is only one.
pub const TAKE_BYTES_MAX: i64 = 1 << 20;
/// Scheduled records that become due in one step. Very many may have the same time.
const DUE_AT_ONCE: usize = 4096;

impl ConsumerGroup {
    /// Whether [`ConsumerGroup::take`] has something for any caller.
    pub fn has_offer(&self) -> bool {
        !self.gaps.is_empty() || (self.paused().is_none() && self.next_to_lease().is_some())
    }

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
        let asked = take.credit.unwrap_or_default();
        let mut credit = Credit {
            records: asked.records.min(TAKE_RECORDS_MAX),
            bytes: asked.bytes.min(TAKE_BYTES_MAX),
        };
        let after = if member.is_some() {
            take.last_lease_id
        } else {
            self.lease_id
        };
        let mut leases = self.leases(holder, after, credit);
        if leases.is_empty() && self.paused().is_none() {
            let part = self.queue.ready_count().div_ceil(callers.max(1));
            credit.records = credit.records.min(part as i64);
            let before = self.lease_id;
            self.lease(holder, credit);
            leases = self.leases(holder, before, credit);
        }
        Ok(GroupLeases {
            leases,
            gaps: std::mem::take(&mut self.gaps),
            throttles: Vec::new(),
        })
    }

    pub(super) fn holder(&self, member: Option<&MemberStream>) -> Result<u64, Refusal> {
        member.map_or(Ok(0), |stream| Ok(self.member(stream)?.stored.epoch))
    }

    /// The partition whose turn it is.
    pub(super) fn next_to_lease(&self) -> Option<PartitionId> {
        let later = self.queue.ready_after(self.last_leased);
        let mut turns = later.chain(self.queue.ready_after(PartitionId::default()));
        turns.find(|id| !self.partitions[id].is_unreachable && self.next_of(*id).is_some())
    }

    /// Records that were scheduled or blocked may be ready beyond the window.
    pub(super) fn next_of(&self, id: PartitionId) -> Option<At> {
        let is_window_open = self.queue.tally(id).leased < self.config().window_records().into();
        self.queue.first_ready(id).filter(|_| is_window_open)
    }

    /// Makes one lease for each partition, until the credit is used.
    fn lease(&mut self, holder: u64, credit: Credit) {
        let until_ms = self.now.steady_ms + i64::from(self.config().lease_ms());
        let mut left = credit;
        while left.records > 0
            && left.bytes > 0
            && let Some(id) = self.next_to_lease()
        {
            let lease = Lease {
                holder,
                id: self.lease_id + 1,
            };
            while left.records > 0
                && let Some(at) = self.next_of(id)
            {
                let Record {
                    size_bytes,
                    due_ms,
                    ttl_ms,
                    ..
                } = *self.queue.record(at);
                if ttl_ms > 0 && due_ms.saturating_add(ttl_ms) <= self.now.wall_ms {
                    self.queue.finish(at);
                    self.counts_mut().expired += 1;
                    continue;
                }
                if i64::from(size_bytes) > left.bytes && left != credit {
                    return;
                }
                left = Credit {
                    records: left.records - 1,
                    bytes: left.bytes - i64::from(size_bytes),
                };
                self.deliver(at, State::Leased { lease, until_ms });
                (self.lease_id, self.last_leased) = (lease.id, id);
            }
        }
    }

    fn deliver(&mut self, at: At, state: State) {
        let record = self.queue.take(at);
        self.counts.redeliveries += i64::from(record.attempts > 0);
        self.changed.insert(Key::Counters);
        let attempts = record.attempts.saturating_add(1);
        self.queue.insert(
            at,
            Record {
                state,
                attempts,
                ..record
            },
        );
    }

    /// The leases of a holder after the lease `after`: whole ones, until the credit is used.
    fn leases(&self, holder: u64, after: u64, mut credit: Credit) -> Vec<GroupLease> {
        let mut leases: Vec<GroupLease> = Vec::new();
        for at in self.queue.held_by(holder, after) {
            let record = self.queue.record(at);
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
            last.offsets.push(at.1);
            last.attempts.push(record.attempts);
            last.size_bytes += i64::from(record.size_bytes);
            last.left_ms = last.left_ms.min(until_ms - self.now.steady_ms);
            credit.records -= 1;
            credit.bytes -= i64::from(record.size_bytes);
        }
        leases
    }

    pub(super) fn end_timers(&mut self) {
        while let Some((until_ms, at)) = self.queue.first_timer()
            && until_ms <= self.now.steady_ms
        {
            match self.queue.record(at).state {
                State::Leased { .. } => self.fail(at, None, &DeadLetterReason::LeaseExpired.into()),
                _ => self.queue.set_state(at, State::Ready),
            }
        }
        for _ in 0..DUE_AT_ONCE {
            let due = self
                .queue
                .first_scheduled()
                .filter(|(due_ms, _)| *due_ms <= self.now.wall_ms);
            let Some((_, at)) = due else { break };
            let record = self.queue.take(at);
            self.queue.line_up(at, record);
        }
    }

    /// A delivery has failed. Without a delay, that of the consumer group counts.
    pub(super) fn fail(&mut self, at: At, delay_ms: Option<i64>, death: &Death) {
        let (config, attempts) = (self.config(), self.queue.record(at).attempts);
        if attempts >= config.attempts_max().unsigned_abs() {
            return self.give_up(at, death);
        }
        let doubled = i64::from(config.retry_delay_ms()) << attempts.saturating_sub(1).min(31);
        let delay_ms = delay_ms.unwrap_or(doubled.min(config.retry_delay_ms_max().into()));
        self.queue.set_state(at, self.after(delay_ms));
    }

    /// A delivery does not count.
    pub(super) fn release(&mut self, at: At, delay_ms: i64) {
        let record = self.queue.take(at);
        let (state, attempts) = (self.after(delay_ms), record.attempts.saturating_sub(1));
        self.queue.insert(
            at,
            Record {
                state,
                attempts,
                ..record
            },
        );
    }

    fn after(&self, delay_ms: i64) -> State {
        match delay_ms {
            ..=0 => State::Ready,
            _ => State::Delayed {
                until_ms: self.now.steady_ms.saturating_add(delay_ms),
            },
        }
    }

    /// It counts as an attempt, since a record may be what killed the member.
    pub(super) fn fail_leases(&mut self, holder: u64) {
        for at in self.queue.held_by(holder, 0).collect::<Vec<_>>() {
            self.fail(at, None, &DeadLetterReason::MemberLost.into());
        }
    }

    pub(super) fn release_leases(&mut self, holder: u64) {
        for at in self.queue.held_by(holder, 0).collect::<Vec<_>>() {
            self.release(at, 0);
        }
    }
}
