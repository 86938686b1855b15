//! A queue of two partitions as the contract describes it: one list that is searched for everything.

use std::ops::Range;

use kelda_proto::{internal::v1::GroupLease, v1::DeadLetterReason};

use super::{routing_model::Conduct, *};

#[derive(Clone, Debug, Default)]
pub(super) struct Model {
    pub(super) now: Now,
    pub(super) config: QueueConfig,
    pub(super) paused: Option<ThrottleReason>,
    pub(super) jobs: BTreeMap<Place, Job>,
    /// The first offset of each partition that was not read.
    pub(super) next: [i64; 2],
    pub(super) lease_id: u64,
    /// The partition that is asked first.
    pub(super) turn: usize,
    pub(super) counts: GroupCounts,
    /// The lost records that no caller has heard of.
    pub(super) gaps: BTreeSet<Place>,
    /// Whether each record died that has ended since the last pause.
    pub(super) endings: Vec<bool>,
    /// `None` calls Receive.
    pub(super) callers: Vec<Option<MemberStream>>,
    /// A number for the session of each caller.
    pub(super) holders: [usize; 3],
    pub(super) conducts: [Conduct; 3],
    /// The caller that gets nothing, so that it can take a suspect.
    pub(super) draining: Option<usize>,
}

/// Partition and offset.
pub(super) type Place = (usize, i64);

#[derive(Clone, Copy, Debug)]
pub(super) struct Job {
    pub(super) found: Found,
    pub(super) stage: Stage,
    pub(super) attempts: u32,
    /// Its last one.
    pub(super) caller: usize,
    pub(super) cause: RedeliveryCause,
    pub(super) is_suspect: bool,
    /// The holder that has failed it last.
    pub(super) failed_by: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stage {
    Cancelled,
    Scheduled,
    Waiting,
    Ready,
    /// With id and end of the lease.
    Leased(u64, i64),
    Delayed(i64),
    Dead(DeadLetterReason),
}

impl Job {
    pub(super) fn new(found: Found, stage: Stage) -> Self {
        Self {
            found,
            stage,
            attempts: 0,
            caller: 0,
            cause: RedeliveryCause::Unspecified,
            is_suspect: false,
            failed_by: 0,
        }
    }

    pub(super) fn due_ms(&self) -> i64 {
        self.found
            .append_time_ms
            .max(self.found.deliver_at_ms.unwrap_or(0))
    }

    pub(super) fn lease(&self) -> Option<u64> {
        match self.stage {
            Stage::Leased(id, _) => Some(id),
            _ => None,
        }
    }

    pub(super) fn is_due(&self) -> bool {
        !matches!(self.stage, Stage::Cancelled | Stage::Scheduled)
    }

    fn has_its_turn(&self) -> bool {
        self.is_due() && self.stage != Stage::Waiting
    }
}

impl Model {
    pub(super) fn search(&self, matches: impl Fn(Place, &Job) -> bool) -> Vec<Place> {
        self.jobs
            .iter()
            .filter(|(at, job)| matches(**at, job))
            .map(|(at, _)| *at)
            .collect()
    }

    fn job(&mut self, at: Place) -> &mut Job {
        self.jobs.get_mut(&at).unwrap()
    }

    pub(super) fn remove(&mut self, at: Place) {
        self.jobs.remove(&at);
        self.give_turns();
    }

    fn give_turns(&mut self) {
        for at in self.search(|_, job| job.stage == Stage::Waiting) {
            let key = self.jobs[&at].found.key;
            let is_rival = |(other, job): (&Place, &Job)| {
                other.0 == at.0 && job.found.key == key && job.has_its_turn()
            };
            if key.is_none() || !self.jobs.iter().any(is_rival) {
                self.job(at).stage = Stage::Ready;
            }
        }
    }

    pub(super) fn advance(&mut self, now: Now) {
        self.now = now;
        (0..3).for_each(|caller| self.expire_leases(caller));
        for at in
            self.search(|_, job| matches!(job.stage, Stage::Delayed(ms) if ms <= now.steady_ms))
        {
            self.delay(at, 0);
        }
        let mut due =
            self.search(|_, job| job.stage == Stage::Scheduled && job.due_ms() <= now.wall_ms);
        due.sort_by_key(|at| self.jobs[at].due_ms());
        for at in due {
            self.job(at).stage = Stage::Waiting;
            self.give_turns();
        }
    }

    pub(super) fn deadline_ms(&self) -> Option<i64> {
        let left = self.jobs.values().filter_map(|job| match job.stage {
            Stage::Leased(_, until_ms) | Stage::Delayed(until_ms) => {
                Some(until_ms - self.now.steady_ms)
            }
            Stage::Scheduled => Some(job.due_ms() - self.now.wall_ms),
            _ => None,
        });
        left.min()
    }

    pub(super) fn is_full(&self, partition: usize) -> bool {
        let window = self.config.window_records();
        let counts = |job: &Job| {
            job.has_its_turn() && (window == 1 || !matches!(job.stage, Stage::Delayed(_)))
        };
        self.search(|at, job| at.0 == partition && counts(job))
            .len() as i32
            >= window
    }

    pub(super) fn read(&mut self, partition: usize, found: Found) {
        let at = (partition, self.next[partition]);
        self.next[partition] += 1;
        if self.jobs.remove(&at).is_none() {
            let is_later = found.deliver_at_ms > Some(self.now.wall_ms);
            self.jobs.insert(
                at,
                Job::new(
                    found,
                    if is_later {
                        Stage::Scheduled
                    } else {
                        Stage::Waiting
                    },
                ),
            );
            self.give_turns();
        }
    }

    pub(super) fn trim(&mut self, partition: usize, start: i64) {
        let gone =
            self.search(|at, job| at.0 == partition && at.1 < start && job.lease().is_none());
        let missed = BTreeSet::from_iter(
            gone.iter()
                .map(|at| at.1)
                .chain(self.next[partition]..start)
                .map(|offset| (partition, offset))
                .filter(|at| {
                    self.jobs
                        .get(at)
                        .is_none_or(|it| it.stage != Stage::Cancelled)
                }),
        );
        gone.into_iter().for_each(|at| self.remove(at));
        self.next[partition] = self.next[partition].max(start);
        self.counts.skipped += missed.len() as i64;
        self.gaps.extend(missed);
    }

    /// Moves to the oldest record of the log. That is forward if the queue has not heard of a trim.
    pub(super) fn reset(&mut self, partition: usize, start: i64) {
        let next = std::mem::replace(&mut self.next[partition], start);
        if start > next {
            let is_open = |offset: &i64| {
                self.jobs
                    .get(&(partition, *offset))
                    .map_or(*offset >= next, |it| it.stage != Stage::Cancelled)
            };
            self.counts.dropped += (0..start).filter(is_open).count() as i64;
        }
        self.jobs
            .retain(|at, _| at.0 != partition || (at.1 < start && start <= next));
        self.give_turns();
    }

    /// The ready records of a partition, if one may be leased.
    pub(super) fn offers(&self, partition: usize) -> Vec<Place> {
        let leased = self
            .search(|at, job| at.0 == partition && job.lease().is_some())
            .len() as i32;
        let is_open = self.paused.is_none() && leased < self.config.window_records();
        self.search(|at, job| is_open && at.0 == partition && job.stage == Stage::Ready)
    }

    /// Makes new leases.
    pub(super) fn take(&mut self, caller: usize, credit: Credit, callers: usize) {
        let part = self
            .search(|_, job| job.stage == Stage::Ready)
            .len()
            .div_ceil(callers);
        let most = credit.records.min(part as i64);
        let (mut records, mut bytes) = (0, 0);
        while records < most
            && bytes < credit.bytes
            && let Some((partition, suspects)) = self.route(caller)
        {
            let id = self.lease_id + 1;
            while records < most
                && let Some(at) = self.offer(caller, partition, suspects)
            {
                let job = self.jobs[&at];
                if job
                    .found
                    .ttl_ms
                    .is_some_and(|ttl_ms| self.now.wall_ms - job.due_ms() >= ttl_ms)
                {
                    self.counts.expired += 1;
                    self.remove(at);
                    continue;
                }
                (records, bytes) = (records + 1, bytes + i64::from(job.found.size_bytes));
                if records > 1 && bytes > credit.bytes {
                    return;
                }
                self.deliver(at, caller, id);
                if suspects {
                    return;
                }
            }
        }
    }

    fn deliver(&mut self, at: Place, caller: usize, id: u64) {
        self.check_order(at);
        let job = self.jobs[&at];
        let after = |cause| i64::from(job.cause == cause);
        self.counts.redeliveries += i64::from(job.attempts > 0);
        self.counts.redeliveries_nacked += after(RedeliveryCause::Nacked);
        self.counts.redeliveries_lease_expired += after(RedeliveryCause::LeaseExpired);
        self.counts.redeliveries_member_lost += after(RedeliveryCause::MemberLost);
        self.counts.redeliveries_released += after(RedeliveryCause::Released);
        let stage = Stage::Leased(id, self.now.steady_ms + i64::from(self.config.lease_ms()));
        *self.job(at) = Job {
            stage,
            attempts: job.attempts + 1,
            caller,
            ..job
        };
        (self.lease_id, self.turn) = (id, 1 - at.0);
    }

    /// The promise of QUEUE_BY_KEY, said without the stages that keep it.
    fn check_order(&self, at: Place) {
        let Some(key) = self.jobs[&at].found.key else {
            return;
        };
        for other in
            self.search(|other, job| other.0 == at.0 && other != at && job.found.key == Some(key))
        {
            let job = self.jobs[&other];
            assert!(
                job.attempts == 0 && (other > at || job.found.deliver_at_ms.is_some()),
                "{at:?} passes {other:?}"
            );
        }
    }

    /// A caller's leases after the lease `after`, while there is credit.
    pub(super) fn leases(&self, caller: usize, after: u64, mut credit: Credit) -> Vec<GroupLease> {
        let mut leases = BTreeMap::new();
        for (at, job) in self.jobs.iter().filter(|(_, job)| job.caller == caller) {
            let Stage::Leased(id, until_ms) = job.stage else {
                continue;
            };
            let lease = leases.entry(id).or_insert_with(|| GroupLease {
                id,
                topic: "t".to_owned(),
                topic_id: 1,
                partition: at.0 as i32,
                left_ms: i64::MAX,
                ..Default::default()
            });
            lease.offsets.push(at.1);
            lease.push_causes(job.cause);
            lease.attempts.push(job.attempts);
            lease.size_bytes += i64::from(job.found.size_bytes);
            lease.left_ms = lease.left_ms.min(until_ms - self.now.steady_ms);
        }
        let paid = leases
            .into_values()
            .filter(|it| it.id > after)
            .take_while(|it| {
                let has_credit = credit.records > 0 && credit.bytes > 0;
                credit.records -= it.offsets.len() as i64;
                credit.bytes -= it.size_bytes;
                has_credit
            });
        paid.collect()
    }

    pub(super) fn settle(&mut self, caller: usize, settlement: &Settlement) -> GroupOutcome {
        let partition = settlement.partition as usize;
        let holds = |job: &Job| job.caller == caller && job.lease() == Some(settlement.lease_id);
        let mut ranges: Vec<Range<i64>> = settlement
            .ranges
            .iter()
            .map(|it| it.start_offset..it.end_offset)
            .collect();
        if ranges.is_empty() {
            ranges.extend(
                self.search(|at, job| at.0 == partition && holds(job))
                    .iter()
                    .map(|at| at.1..at.1 + 1),
            );
        }
        let (mut accepted, mut is_refused) = (Vec::new(), ranges.is_empty());
        for offset in ranges.into_iter().flatten() {
            match self.jobs.get(&(partition, offset)) {
                Some(job) if holds(job) => {
                    accepted.push((partition, offset));
                    self.act((partition, offset), settlement);
                }
                job => is_refused |= job.is_some() || offset >= self.next[partition],
            }
        }
        self.note_settled(caller, settlement, &accepted);
        outcome(accepted.len() as i64, is_refused)
    }

    pub(super) fn act(&mut self, at: Place, settlement: &Settlement) {
        let duration_ms = settlement.duration_ms;
        match settlement.action() {
            SettleAction::Ack => {
                self.counts.acked += 1;
                self.remove(at);
                self.end(false);
            }
            SettleAction::Nack => self.fail(
                at,
                duration_ms,
                DeadLetterReason::Nacked,
                settlement.batch_failed(),
            ),
            SettleAction::Reject => self.die(at, DeadLetterReason::Rejected),
            SettleAction::Release => {
                self.job(at).attempts -= 1;
                self.job(at).cause = RedeliveryCause::Released;
                self.delay(at, duration_ms.unwrap_or(0));
            }
            SettleAction::Extend => {
                let until_ms =
                    self.now.steady_ms + duration_ms.unwrap_or(self.config.lease_ms().into());
                self.job(at).stage = Stage::Leased(settlement.lease_id, until_ms);
            }
            SettleAction::Unspecified => unreachable!(),
        }
    }

    pub(super) fn fail(
        &mut self,
        at: Place,
        delay_ms: Option<i64>,
        reason: DeadLetterReason,
        is_shared: bool,
    ) {
        let Job {
            attempts,
            is_suspect,
            ..
        } = self.jobs[&at];
        if attempts as i32 >= self.config.attempts_max() && (is_suspect || !is_shared) {
            return self.die(at, reason);
        }
        let holder = self.holders[self.jobs[&at].caller];
        let job = self.job(at);
        (job.is_suspect, job.failed_by) = (is_suspect || is_shared, holder);
        job.cause = match reason {
            DeadLetterReason::Nacked => RedeliveryCause::Nacked,
            DeadLetterReason::MemberLost => RedeliveryCause::MemberLost,
            _ => RedeliveryCause::LeaseExpired,
        };
        let doubled = self.config.retry_delay_ms() * 2_i32.pow(attempts - 1);
        self.delay(
            at,
            delay_ms.unwrap_or(doubled.min(self.config.retry_delay_ms_max()).into()),
        );
    }

    fn delay(&mut self, at: Place, ms: i64) {
        self.job(at).stage = if ms == 0 {
            Stage::Ready
        } else {
            Stage::Delayed(self.now.steady_ms + ms)
        };
    }

    fn die(&mut self, at: Place, reason: DeadLetterReason) {
        self.job(at).stage = Stage::Dead(reason);
        self.end(true);
    }

    fn end(&mut self, is_dead: bool) {
        self.endings.push(is_dead);
        let dead = self
            .endings
            .iter()
            .rev()
            .take(100)
            .filter(|it| **it)
            .count();
        if dead as i32 > self.config.breaker_percent() {
            self.paused.get_or_insert(ThrottleReason::Breaker);
        }
    }
}
