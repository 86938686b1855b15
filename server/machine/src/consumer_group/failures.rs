//! How a leased record comes back: it fails, or is released.
//!
//! If several fail together, any of them may be the cause. They become *suspects*, which `routing.rs` delivers alone.

use std::collections::{BTreeMap, BTreeSet};

use kelda_proto::v1::{DeadLetterReason, RedeliveryCause};

use super::{
    ConsumerGroup, Death, Member,
    queue::{At, Record, State},
    transactions::PIN_RENEWAL_MS,
};

/// Scheduled records that become due in one step. Very many may have the same time.
const DUE_AT_ONCE: usize = 4096;

/// Whether a record is the cause of its failure.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Blame {
    Own,
    /// Another record may be.
    Shared,
    /// It was nacked with others by a client that does not say.
    Unknown,
}

impl Blame {
    fn among(records: usize) -> Self {
        if records > 1 { Self::Shared } else { Self::Own }
    }
}

impl ConsumerGroup {
    pub(super) fn end_timers(&mut self) {
        if self.queue.timers_until(self.now.steady_ms).next().is_some() {
            self.end_leases_and_delays();
        }
        self.end_schedules();
    }

    fn end_leases_and_delays(&mut self) {
        let mut expired: BTreeMap<_, Vec<At>> = BTreeMap::new();
        for (until_ms, at) in self
            .queue
            .timers_until(self.now.steady_ms)
            .collect::<Vec<_>>()
        {
            match self.queue.record(at).state {
                State::Leased { lease, .. } if self.transactions.pins_leased(at) => {
                    let until_ms = self.now.steady_ms + PIN_RENEWAL_MS;
                    self.queue.set_state(at, State::Leased { lease, until_ms });
                }
                State::Leased { lease, .. } => {
                    // Callers of Receive share a holder, but the leases of one call end together.
                    let call = (lease.holder == 0).then_some(until_ms);
                    expired.entry((lease.holder, call)).or_default().push(at);
                }
                _ => self.queue.set_state(at, State::Ready),
            }
        }
        let holders: BTreeSet<_> = expired.keys().map(|it| it.0).collect();
        holders
            .into_iter()
            .for_each(|holder| self.note_expiry(holder));
        for ((holder, _), records) in expired {
            let blame = match holder {
                0 => Blame::among(records.len()),
                _ => self.blame_of(holder),
            };
            for at in records {
                self.fail(at, None, &DeadLetterReason::LeaseExpired.into(), blame);
            }
        }
    }

    fn end_schedules(&mut self) {
        for _ in 0..DUE_AT_ONCE {
            let due = self
                .queue
                .first_scheduled()
                .filter(|(due_ms, _)| *due_ms <= self.now.wall_ms);
            let Some((due_ms, at)) = due else { break };
            let mut record = self.queue.take(at);
            record.past_mut().waited_until_ms = Some(due_ms);
            self.queue.line_up(at, record);
        }
    }

    /// For records that a member has not answered for. Leases run out one by one, and the last is no more to blame than the first.
    fn blame_of(&self, holder: u64) -> Blame {
        let held = |after| self.queue.held_by(holder, after).take(2).count();
        let is_alone =
            |it: &Member| it.stored.epoch == holder && held(it.health.shared_lease_id) == 1;
        if held(0) == 1 && self.members.values().any(is_alone) {
            Blame::Own
        } else {
            Blame::Shared
        }
    }

    /// A delivery has failed. Without a delay, that of the consumer group counts.
    pub(super) fn fail(&mut self, at: At, delay_ms: Option<i64>, death: &Death, blame: Blame) {
        if matches!(
            death.reason,
            DeadLetterReason::LeaseExpired | DeadLetterReason::MemberLost
        ) {
            self.mark_crash(at, self.queue.record(at).attempts);
        }
        let (config, record) = (self.config(), self.queue.record(at));
        let attempts_left = config
            .attempts_max()
            .unsigned_abs()
            .saturating_sub(record.attempts);
        // A suspect was delivered alone.
        if attempts_left == 0 && (blame != Blame::Shared || record.past().is_suspect) {
            return self.give_up(at, death);
        }
        let doubled =
            i64::from(config.retry_delay_ms()) << record.attempts.saturating_sub(1).min(31);
        let delay_ms = delay_ms.unwrap_or(doubled.min(config.retry_delay_ms_max().into()));
        let interval_ms = record.key.map_or(0, |_| self.settings.key_interval_ms);
        let delay_ms = delay_ms.max(interval_ms.into());
        self.note_failure(death);
        let mut record = self.queue.take(at);
        if let State::Leased { lease, .. } = record.state {
            record.past_mut().failed_by = lease.holder;
        }
        record.past_mut().is_suspect |=
            blame == Blame::Shared || (blame == Blame::Unknown && attempts_left == 1);
        let cause = match death.reason {
            DeadLetterReason::LeaseExpired => RedeliveryCause::LeaseExpired,
            DeadLetterReason::MemberLost => RedeliveryCause::MemberLost,
            _ => RedeliveryCause::Nacked,
        };
        self.requeue(at, record, cause, delay_ms);
    }

    /// A delivery does not count.
    pub(super) fn release(&mut self, at: At, delay_ms: i64) {
        let mut record = self.queue.take(at);
        record.attempts = record.attempts.saturating_sub(1);
        self.requeue(at, record, RedeliveryCause::Released, delay_ms);
    }

    fn requeue(&mut self, at: At, mut record: Record, cause: RedeliveryCause, delay_ms: i64) {
        let past = record.past_mut();
        (past.cause, past.waited_until_ms) =
            (cause, Some(self.now.wall_ms.saturating_add(delay_ms)));
        record.state = match delay_ms {
            ..=0 => State::Ready,
            _ => State::Delayed {
                until_ms: self.now.steady_ms.saturating_add(delay_ms),
            },
        };
        self.queue.insert(at, record);
    }

    /// It counts as an attempt, since a record may be what killed the member.
    pub(super) fn fail_leases(&mut self, holder: u64) {
        let blame = self.blame_of(holder);
        for at in self.unpinned_of(holder) {
            self.fail(at, None, &DeadLetterReason::MemberLost.into(), blame);
        }
    }

    pub(super) fn release_leases(&mut self, holder: u64) {
        for at in self.unpinned_of(holder) {
            self.release(at, 0);
        }
    }

    fn unpinned_of(&self, holder: u64) -> Vec<At> {
        let held = self.queue.held_by(holder, 0);
        held.filter(|at| !self.transactions.pins_leased(*at))
            .collect()
    }
}
