//! The part of the queue's model that tells callers apart: who is to blame, and who gets which record.
//!
//! Caller 0 calls Receive. Callers 1 and 2 are the members.

use kelda_proto::v1::DeadLetterReason;

use super::{
    queue_model::{Model, Place, Stage},
    *,
};

/// What a coordinator has seen of a member.
#[derive(Clone, Debug, Default)]
pub(super) struct Conduct {
    /// When it has failed since its last ack.
    failures_ms: Vec<i64>,
    worked_ms: Option<i64>,
    is_waiting: bool,
    /// The leases that it held when one of several records ran out.
    shared: Vec<Option<u64>>,
}

impl Model {
    fn held(&self, caller: usize) -> Vec<Place> {
        self.search(|_, job| job.caller == caller && job.lease().is_some())
    }

    fn is_busy(&self, caller: usize) -> bool {
        caller != 0 && !self.held(caller).is_empty()
    }

    fn has_suspect(&self, caller: usize) -> bool {
        caller != 0 && self.held(caller).iter().any(|at| self.jobs[at].is_suspect)
    }

    fn is_failing(&self, member: usize) -> bool {
        self.conducts[member].failures_ms.len() >= 3
    }

    fn is_taking(&self, member: usize) -> bool {
        let conduct = &self.conducts[member];
        conduct.is_waiting || conduct.worked_ms > Some(self.now.steady_ms - 5000)
    }

    /// The partition of a caller's next lease, and whether that is for a suspect.
    pub(super) fn route(&mut self, caller: usize) -> Option<(usize, bool)> {
        if self.has_suspect(caller) {
            return None;
        }
        let [suspect, other] = [true, false].map(|suspects| {
            let mut turns = [self.turn, 1 - self.turn].into_iter();
            turns
                .find(|it| self.offer(caller, *it, suspects).is_some())
                .map(|it| (it, suspects))
        });
        if suspect.is_some() && !self.is_busy(caller) {
            return suspect;
        }
        if suspect.is_some()
            && !self
                .draining
                .is_some_and(|it| it != caller && self.is_busy(it) && !self.has_suspect(it))
        {
            self.draining = Some(caller);
            return None;
        }
        self.draining.take_if(|it| *it == caller && other.is_some());
        other
    }

    pub(super) fn offer(&self, caller: usize, partition: usize, suspects: bool) -> Option<Place> {
        let mut offers = self.offers(partition);
        offers.retain(|at| self.jobs[at].is_suspect == suspects);
        let other = 3 - caller;
        if caller == 0 || self.is_failing(other) {
            return offers.first().copied();
        }
        let failed_by =
            |at: &Place| (self.jobs[at].attempts > 0).then_some(self.jobs[at].failed_by);
        let own = Some(self.holders[caller]);
        if !self.is_failing(caller) || !(self.is_taking(other) || self.is_busy(other)) {
            return offers
                .into_iter()
                .find(|at| failed_by(at) != own || !self.is_taking(other));
        }
        let failures_ms = &self.conducts[caller].failures_ms;
        let pause_ms = (100 << (failures_ms.len() - 3)).min(10_000);
        if self.is_busy(caller) || self.now.steady_ms < failures_ms.last()? + pause_ms {
            return None;
        }
        // Of the records that one holder has failed, only the first is considered.
        let mut seen = BTreeSet::from([own]);
        offers.retain(|at| seen.insert(failed_by(at)));
        let is_not_last =
            |at: &&Place| self.jobs[at].attempts as i32 + 1 < self.config.attempts_max();
        offers
            .iter()
            .find(|at| failed_by(at).is_none())
            .or(offers.iter().find(is_not_last))
            .copied()
    }

    pub(super) fn note_take(&mut self, caller: usize, has_taken: bool) {
        let is_draining = self.draining == Some(caller) && self.is_busy(caller);
        self.conducts[caller].is_waiting = !has_taken && !is_draining && !self.has_suspect(caller);
        if has_taken {
            self.conducts[caller].worked_ms = Some(self.now.steady_ms);
        }
    }

    pub(super) fn note_settled(
        &mut self,
        caller: usize,
        settlement: &Settlement,
        settled: &[Place],
    ) {
        let conduct = &mut self.conducts[caller];
        match settlement.action() {
            _ if settled.is_empty() => return,
            SettleAction::Ack => conduct.failures_ms.clear(),
            SettleAction::Nack => conduct.failures_ms.push(self.now.steady_ms),
            _ => return,
        }
        conduct.worked_ms = Some(self.now.steady_ms);
        if settlement.batch_failed.is_none() && settled.len().max(settlement.ranges.len()) > 1 {
            for (_, job) in self.jobs.iter_mut().filter(|it| settled.contains(it.0)) {
                job.is_suspect |= job.attempts as i32 + 1 == self.config.attempts_max();
            }
        }
    }

    fn shares_blame(&self, member: usize) -> bool {
        let held = self.held(member);
        held.len() > 1
            || held.iter().any(|at| {
                self.conducts[member]
                    .shared
                    .contains(&self.jobs[at].lease())
            })
    }

    pub(super) fn expire_leases(&mut self, caller: usize) {
        let (held, shares_blame) = (self.held(caller), self.shares_blame(caller));
        let over = Vec::from_iter(held.iter().filter_map(|at| match self.jobs[at].stage {
            Stage::Leased(_, until_ms) if until_ms <= self.now.steady_ms => Some((*at, until_ms)),
            _ => None,
        }));
        if !over.is_empty() {
            let conduct = &mut self.conducts[caller];
            conduct.failures_ms.push(self.now.steady_ms);
            conduct
                .shared
                .extend(held.iter().map(|at| self.jobs[at].lease()));
        }
        for (at, until_ms) in &over {
            let is_shared = match caller {
                0 => over.iter().any(|it| it.0 != *at && it.1 == *until_ms),
                _ => shares_blame,
            };
            self.fail(*at, None, DeadLetterReason::LeaseExpired, is_shared);
        }
    }

    pub(super) fn end_session(&mut self, member: usize, releases: bool) {
        let is_shared = self.shares_blame(member);
        for at in self.held(member) {
            if releases {
                self.act(at, &settlement(0, SettleAction::Release));
            } else {
                self.fail(at, None, DeadLetterReason::MemberLost, is_shared);
            }
        }
        self.holders[member] += 2;
        self.conducts[member] = Conduct::default();
        self.draining.take_if(|it| *it == member);
    }
}
