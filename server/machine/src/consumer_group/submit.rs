//! The messages of a member: commits, settlements, and partitions that it gives up.

use std::{collections::BTreeSet, ops::Range};

use kelda_proto::{
    internal::v1::{GroupSubmit, MemberStream},
    limits::{DELAY_MS_MAX, GROUP_REQUEST_ITEMS_MAX},
    v1::{
        DeadLetterReason, GroupOutcome, RecordState, SettleAction, Settlement,
        subscribe_request::Message,
    },
};

use super::{
    ConsumerGroup, PartitionId, Refusal,
    failures::Blame,
    queue::{At, Lease, State},
    rows::is_counter,
    runs::Runs,
};

/// Bytes of a settlement's detail that are kept.
pub const DETAIL_BYTES_MAX: usize = 256;

/// Settles for one caller.
#[derive(Default)]
struct Settling {
    holder: u64,
    /// The records that this call has extended.
    extended: BTreeSet<At>,
    /// How many of them it may still extend again. A few bytes extend a thousand records, and can do so over and over.
    repeats: usize,
    /// Whether the present message nacks more than one record.
    nacks_several: bool,
    /// Whether it has acked a record, and whether it has nacked one.
    has_acked: bool,
    has_nacked: bool,
}

/// The outcome of items, of each of which `take` says how much it took and whether that was all.
fn outcome<T>(items: &[T], mut take: impl FnMut(&T) -> (usize, bool)) -> GroupOutcome {
    let mut outcome = GroupOutcome::default();
    for (index, item) in (0..).zip(items) {
        let (taken, is_all) = take(item);
        outcome.accepted_count += taken as i64;
        outcome.refused_indexes.extend((!is_all).then_some(index));
    }
    outcome
}

impl ConsumerGroup {
    /// Carries messages out in order, and returns the outcome of each. A caller that is no member can only settle.
    pub fn submit(
        &mut self,
        member: Option<&MemberStream>,
        submit: &GroupSubmit,
    ) -> Result<Vec<GroupOutcome>, Refusal> {
        let mut settling = Settling {
            holder: self.holder(member)?,
            repeats: GROUP_REQUEST_ITEMS_MAX,
            ..Settling::default()
        };
        self.check_mode(member.is_some() || self.is_queue())?;
        for request in &submit.requests {
            if let Some(Message::Commit(commit)) = &request.message {
                self.check_metadata(&commit.offsets)?;
            }
        }
        let id = member.map(|stream| stream.member_id.as_str());
        // Before the member gives partitions up, and again after its commits.
        let pass_unmatched = |group: &mut Self| {
            for (id, unmatched) in id.iter().cycle().zip(&submit.unmatched) {
                group.pass_unmatched(id, unmatched);
            }
        };
        pass_unmatched(self);
        let outcomes = submit
            .requests
            .iter()
            .map(|request| match (&request.message, id) {
                (Some(Message::Settle(settle)), _) => {
                    let is_nack = |it: &&Settlement| it.action() == SettleAction::Nack;
                    settling.nacks_several =
                        settle.settlements.iter().filter(is_nack).nth(1).is_some();
                    (settling.has_acked, settling.has_nacked) = (false, false);
                    let outcome = outcome(&settle.settlements, |it| self.settle(&mut settling, it));
                    if let Some(id) = id.filter(|_| settling.has_acked || settling.has_nacked) {
                        self.note_result(id, settling.has_acked);
                    }
                    outcome
                }
                (Some(Message::Commit(commit)), Some(id)) => outcome(&commit.offsets, |offset| {
                    let is_taken = self.commit(id, offset);
                    (is_taken.into(), is_taken)
                }),
                (Some(Message::RevokeDone(done)), Some(id)) => {
                    done.partitions
                        .iter()
                        .for_each(|partition| self.revoke_done(id, partition));
                    GroupOutcome::default()
                }
                _ => GroupOutcome::default(),
            });
        let outcomes = outcomes.collect();
        pass_unmatched(self);
        for start in submit.log_starts.iter().filter(|it| is_counter(it.offset)) {
            let id = PartitionId::new(start.topic_id, start.partition);
            self.observe(id, start.offset..start.offset);
        }
        for gone in &submit.compacted {
            self.drop_compacted(
                PartitionId::new(gone.topic_id, gone.partition),
                &gone.offsets,
            );
        }
        for unpaid in &submit.unpaid {
            self.charge(&unpaid.topic, unpaid.size_bytes);
        }
        for (id, report) in id.iter().cycle().zip(&submit.stalls) {
            self.report_stall(id, report);
        }
        for damaged in &submit.damaged {
            self.report_damage(damaged)?;
        }
        Ok(outcomes)
    }

    /// Returns how many records were settled, and whether none was refused.
    fn settle(&mut self, settling: &mut Settling, settlement: &Settlement) -> (usize, bool) {
        let Some(id) = self.find(&settlement.topic, settlement.partition) else {
            return (0, false);
        };
        let lease = Lease {
            holder: settling.holder,
            id: settlement.lease_id,
        };
        let is_extension = settlement.action() == SettleAction::Extend;
        let named = settlement
            .ranges
            .iter()
            .map(|it| Some(it.start_offset..it.end_offset));
        let (mut taken, mut is_all) = (0, true);
        for range in named.chain(settlement.ranges.is_empty().then_some(None)) {
            if is_extension && settling.repeats == 0 {
                return (taken, false);
            }
            let mut held = self
                .queue
                .held_in(lease, id, range.clone().unwrap_or(0..i64::MAX));
            if !is_extension && self.has_stages() {
                held.retain(|at| !self.transactions.pins_leased(*at));
            }
            is_all &= range.map_or(!held.is_empty(), |range| {
                self.is_settled_but(id, range, held.len())
            });
            taken += held.len();
            if is_extension {
                let repeated = held.iter().filter(|at| !settling.extended.insert(**at));
                settling.repeats = settling.repeats.saturating_sub(repeated.count());
            }
            if matches!(
                settlement.action(),
                SettleAction::Nack | SettleAction::Reject
            ) {
                for (_, offset) in &held {
                    self.forget_damage(id, *offset..offset + 1);
                }
            }
            let are_several = settling.nacks_several || settlement.ranges.len().max(held.len()) > 1;
            let blame = match settlement.batch_failed {
                Some(true) => Blame::Shared,
                None if are_several => Blame::Unknown,
                _ => Blame::Own,
            };
            let mut acked = Runs::default();
            held.into_iter()
                .for_each(|at| self.act(at, lease, settlement, blame, &mut acked));
            self.queue.index_runs(&acked, false);
        }
        settling.has_acked |= taken > 0 && settlement.action() == SettleAction::Ack;
        settling.has_nacked |= taken > 0 && settlement.action() == SettleAction::Nack;
        (taken, is_all)
    }

    /// Whether all records of a range are settled, except so many.
    fn is_settled_but(&self, id: PartitionId, range: Range<i64>, unsettled: usize) -> bool {
        // A dead letter may be back in the queue at an offset that a reset has made unread.
        let is_all_held =
            unsettled > 0 && range.end.saturating_sub(range.start) == unsettled as i64;
        (is_all_held || Some(range.end) <= self.partitions[&id].stored.offset)
            && self.queue.range(id, range).nth(unsettled).is_none()
    }

    /// The caller MUST take `acked` out of the indexes of the queue.
    pub(super) fn ack(&mut self, at: At, acked: &mut Runs) {
        if !self.queue.finish_with(acked, at).needs_log() {
            // The history has it as a dead letter.
            self.remember(at.0, at.1..at.1 + 1, RecordState::Done);
        }
        self.counts_mut().acked += 1;
        self.count_for_breaker(false);
    }

    fn act(
        &mut self,
        at: At,
        lease: Lease,
        settlement: &Settlement,
        blame: Blame,
        acked: &mut Runs,
    ) {
        let duration_ms = settlement.duration_ms.map(|it| it.clamp(0, DELAY_MS_MAX));
        let death = |group: &Self, reason| group.death(at.0, reason, &settlement.detail);
        match settlement.action() {
            SettleAction::Ack => self.ack(at, acked),
            SettleAction::Nack => self.fail(
                at,
                duration_ms,
                &death(self, DeadLetterReason::Nacked),
                blame,
            ),
            SettleAction::Extend => {
                let until_ms =
                    self.now.steady_ms + duration_ms.unwrap_or(self.config().lease_ms().into());
                self.queue.set_state(at, State::Leased { lease, until_ms });
            }
            SettleAction::Release => self.release(at, duration_ms.unwrap_or(0)),
            SettleAction::Reject => self.give_up(at, &death(self, DeadLetterReason::Rejected)),
            SettleAction::Unspecified => {}
        }
    }
}
