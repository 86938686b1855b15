//! The messages of a member: commits, settlements, and partitions that it gives up.

use std::{collections::BTreeSet, ops::Range};

use kelda_proto::{
    internal::v1::{GroupSubmit, MemberStream},
    limits::{DELAY_MS_MAX, GROUP_REQUEST_ITEMS_MAX},
    v1::{DeadLetterReason, GroupOutcome, SettleAction, Settlement, subscribe_request::Message},
};

use super::{
    ConsumerGroup, Death, PartitionId, Refusal, TableCapacity,
    queue::{At, Lease, State},
    rows::is_counter,
};

/// Bytes of a settlement's detail that are kept.
const DETAIL_BYTES_MAX: usize = 256;
/// Dead records of a partition that keep their detail while they wait for their dead letters.
const DETAILS_MAX: i64 = 10_000;

/// Settles for one caller.
struct Settling {
    holder: u64,
    /// The records that this call has extended.
    extended: BTreeSet<At>,
    /// How many of them it may still extend again. A few bytes extend a thousand records, and can do so over and over.
    repeats: usize,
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
            extended: BTreeSet::new(),
            repeats: GROUP_REQUEST_ITEMS_MAX,
        };
        self.check_mode(member.is_some() || self.is_queue())?;
        for request in &submit.requests {
            if let Some(Message::Commit(commit)) = &request.message {
                self.check_metadata(&commit.offsets)?;
            }
        }
        let id = member.map(|stream| stream.member_id.as_str());
        let outcomes = submit
            .requests
            .iter()
            .map(|request| match (&request.message, id) {
                (Some(Message::Settle(settle)), _) => {
                    outcome(&settle.settlements, |it| self.settle(&mut settling, it))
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
        for start in submit.log_starts.iter().filter(|it| is_counter(it.offset)) {
            let id = PartitionId::new(start.topic_id, start.partition);
            self.observe(id, start.offset..start.offset);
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
            let held = self
                .queue
                .held_in(lease, id, range.clone().unwrap_or(0..i64::MAX));
            is_all &= range.map_or(!held.is_empty(), |range| {
                self.is_settled_but(id, range, held.len())
            });
            taken += held.len();
            if is_extension {
                let repeated = held.iter().filter(|at| !settling.extended.insert(**at));
                settling.repeats = settling.repeats.saturating_sub(repeated.count());
            }
            held.into_iter()
                .for_each(|at| self.act(at, lease, settlement));
        }
        (taken, is_all)
    }

    /// Whether all records of a range are settled, except so many.
    fn is_settled_but(&self, id: PartitionId, range: Range<i64>, unsettled: usize) -> bool {
        Some(range.end) <= self.partitions[&id].stored.offset
            && self.queue.range(id, range).nth(unsettled).is_none()
    }

    fn act(&mut self, at: At, lease: Lease, settlement: &Settlement) {
        let duration_ms = settlement.duration_ms.map(|it| it.clamp(0, DELAY_MS_MAX));
        let is_kept = self.table_capacity == TableCapacity::Plenty
            && self.queue.tally(at.0).dead < DETAILS_MAX;
        let death = |reason| {
            let fits =
                |(start, c): &(usize, char)| is_kept && start + c.len_utf8() <= DETAIL_BYTES_MAX;
            let kept = settlement.detail.char_indices().take_while(fits);
            Death {
                reason,
                detail: kept.map(|(_, c)| c).collect(),
            }
        };
        match settlement.action() {
            SettleAction::Ack => {
                self.queue.finish(at);
                self.counts_mut().acked += 1;
                self.count_for_breaker(false);
            }
            SettleAction::Nack => self.fail(at, duration_ms, &death(DeadLetterReason::Nacked)),
            SettleAction::Extend => {
                let until_ms =
                    self.now.steady_ms + duration_ms.unwrap_or(self.config().lease_ms().into());
                self.queue.set_state(at, State::Leased { lease, until_ms });
            }
            SettleAction::Release => self.release(at, duration_ms.unwrap_or(0)),
            SettleAction::Reject => self.give_up(at, &death(DeadLetterReason::Rejected)),
            SettleAction::Unspecified => {}
        }
    }
}
