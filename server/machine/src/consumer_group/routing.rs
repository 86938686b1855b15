//! Which ready records a caller may get.
//!
//! - Only those of its topics.
//! - A suspect only while it holds nothing else, and nothing beside a suspect. One member at a time drains for that.
//! - Not one that it has failed, while a healthy member takes records.
//! - If it keeps failing beside a healthy member: one record at a time, after a growing pause, and no last retry.

use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};

use kelda_proto::{
    internal::v1::{GroupTake, MemberStream},
    limits::GROUP_MEMBERS_MAX,
    v1::{GroupGap, GroupThrottle, GroupTopics, MemberState, ThrottleReason},
};
use kelda_types::TopicId;

use super::{
    ConsumerGroup, Member, PartitionId, Refusal,
    queue::{At, Class},
    topics::includes,
};

/// After so many failures without an ack, a member is failing.
const FAILURES_MIN: u32 = 3;
/// Its first pause, which doubles with each further failure.
const PAUSE_MS: i64 = 100;
const PAUSE_MS_MAX: i64 = 10_000;
/// A retry waits for another member that has taken records within this time.
const RECENT_MS: i64 = 5000;

/// How a member of a queue works. It is not stored: the next coordinator learns it within a few deliveries.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Health {
    /// Since its last ack. Records that fail together count once.
    failures: u32,
    failed_ms: i64,
    took_ms: Option<i64>,
    /// Whether it has asked for records, and there were none.
    is_waiting: bool,
    /// The last lease that had begun when one of several ran out. Those up to it may have waited behind that record.
    pub(super) shared_lease_id: u64,
}

/// A caller that asks for records.
pub(super) struct Taker<'a> {
    holder: u64,
    pub(super) topics: Option<&'a GroupTopics>,
    health: Health,
}

pub(super) enum Offer {
    Records(Selection),
    /// A suspect waits until the caller has settled all that it holds.
    Drain,
}

/// The ready records of one partition that a caller may get.
#[derive(Clone, Copy)]
pub(super) struct Selection {
    pub(super) id: PartitionId,
    /// Only suspects, or none.
    pub(super) suspects: bool,
    /// Not those that this holder has failed.
    avoided: Option<u64>,
    /// The caller is failing.
    is_probe: bool,
}

impl Health {
    /// A new stream has asked for nothing yet.
    pub(super) fn resumed(self) -> Self {
        Self {
            is_waiting: false,
            ..self
        }
    }

    fn is_failing(self) -> bool {
        self.failures >= FAILURES_MIN
    }

    fn paused_until_ms(self) -> i64 {
        self.failed_ms
            + (PAUSE_MS << self.failures.saturating_sub(FAILURES_MIN).min(31)).min(PAUSE_MS_MAX)
    }

    fn note(&mut self, has_acked: bool, now_ms: i64) {
        if has_acked {
            self.failures = 0;
        } else {
            (self.failures, self.failed_ms) = (self.failures.saturating_add(1), now_ms);
        }
    }
}

impl Taker<'_> {
    /// The same for all callers that name the same topics.
    pub(super) fn choice(&self) -> u64 {
        BuildHasherDefault::<DefaultHasher>::default().hash_one(self.topics)
    }
}

impl Selection {
    /// Whether the caller gets one record and no other.
    pub(super) fn is_single(self) -> bool {
        self.suspects || self.is_probe
    }

    fn has(self, class: Class) -> bool {
        let is_avoided = class.failed_by.is_some() && class.failed_by == self.avoided;
        class.is_suspect == self.suspects && !is_avoided
    }
}

impl ConsumerGroup {
    /// Whether [`ConsumerGroup::take`] may have something for some caller.
    pub fn has_offer(&self) -> bool {
        !self.gaps.is_empty()
            || self.unpaid.due(None).next().is_some()
            || (self.paused().is_none() && self.leasable().next().is_some())
    }

    /// Whether [`ConsumerGroup::take`] would do something for this caller, or refuse it.
    pub fn has_offer_for(&self, member: Option<&MemberStream>, take: &GroupTake) -> bool {
        let Ok(taker) = self.taker(member, take) else {
            return true;
        };
        let has_credit = take.credit.is_some_and(|it| it.records > 0 && it.bytes > 0);
        self.gaps
            .iter()
            .any(|gap| includes(taker.topics, &gap.topic))
            || self.unpaid.due(taker.topics).next().is_some()
            || self
                .offer(&taker)
                .filter(|_| has_credit)
                .is_some_and(|offer| {
                    matches!(offer, Offer::Records(_)) || self.draining != Some(taker.holder)
                })
    }

    /// Whether time alone may bring a caller records that are held back from it now.
    pub fn holds_back(&self) -> bool {
        let has_retry = |id| {
            self.queue
                .first_ready(id)
                .any(|(class, _)| class.failed_by.is_some())
        };
        self.has_offer()
            && (self.members.values().any(|it| it.health.is_failing())
                || self.leasable().any(has_retry)
                || self.awaited_rank(None).is_some())
    }

    pub(super) fn taker<'a>(
        &'a self,
        member: Option<&MemberStream>,
        take: &'a GroupTake,
    ) -> Result<Taker<'a>, Refusal> {
        Ok(match member.map(|it| self.member(it)).transpose()? {
            Some(member) => Taker {
                holder: member.stored.epoch,
                topics: member.topics(),
                health: member.health,
            },
            None => Taker {
                holder: 0,
                topics: take.terms.as_ref().and_then(|it| it.topics.as_ref()),
                health: Health::default(),
            },
        })
    }

    pub(super) fn offer(&self, taker: &Taker<'_>) -> Option<Offer> {
        if self.paused().is_some() || self.holds_suspect(taker.holder) {
            return None;
        }
        let first = |suspects| {
            let select = |id| self.select(taker, id, suspects);
            match self.turns_by_priority(taker.topics) {
                Some(turns) => turns.filter(|id| self.can_lease(*id)).find_map(select),
                None => self.turns(taker).find_map(select),
            }
        };
        if self.queue.has_ready_suspects()
            && let Some(suspects) = first(true)
            && (self.settings.priorities.is_none()
                || first(false).is_none_or(|it| self.rank(it.id) <= self.rank(suspects.id)))
        {
            if self.first_held(taker.holder).is_none() {
                return Some(Offer::Records(suspects));
            }
            if self.draining.is_none_or(|it| {
                it == taker.holder || self.first_held(it).is_none() || self.holds_suspect(it)
            }) {
                return Some(Offer::Drain);
            }
        }
        first(false).map(Offer::Records)
    }

    /// `None` if the partition has no such record for the caller.
    fn select(&self, taker: &Taker<'_>, id: PartitionId, suspects: bool) -> Option<Selection> {
        let (topic, holder) = (&self.partitions[&id].topic, taker.holder);
        let mut others = self
            .healthy_readers(topic)
            .filter(|it| it.stored.epoch != holder);
        let is_probe = taker.health.is_failing() && self.is_served(topic);
        if is_probe
            && (self.now.steady_ms < taker.health.paused_until_ms()
                || self.first_held(holder).is_some())
        {
            return None;
        }
        let has_failed = holder != 0
            && self
                .queue
                .first_ready(id)
                .any(|(class, _)| class.failed_by == Some(holder));
        let avoided =
            (has_failed && (is_probe || others.any(|it| self.takes_records(it)))).then_some(holder);
        let selection = Selection {
            id,
            suspects,
            avoided,
            is_probe,
        };
        self.next_of(selection).map(|_| selection)
    }

    pub(super) fn next_of(&self, selection: Selection) -> Option<At> {
        let allowed = self
            .queue
            .first_ready(selection.id)
            .filter(|(class, _)| selection.has(*class));
        let (_, offset) = if selection.is_probe {
            // After an outage only retries are left, and a member that has recovered must be able to show it.
            let spare = self
                .config()
                .attempts_max()
                .unsigned_abs()
                .saturating_sub(1);
            allowed
                .filter(|(class, offset)| {
                    class.failed_by.is_none()
                        || self.queue.record((selection.id, *offset)).attempts < spare
                })
                .min_by_key(|(class, offset)| (class.failed_by.is_some(), *offset))?
        } else {
            allowed.min_by_key(|(_, offset)| *offset)?
        };
        self.is_window_open(selection.id)
            .then_some((selection.id, offset))
    }

    /// The partitions with records to lease.
    pub(super) fn leasable(&self) -> impl Iterator<Item = PartitionId> {
        self.queue
            .ready_after(PartitionId::default())
            .filter(|id| self.can_lease(*id))
    }

    /// Those of a caller's topics, from the one whose turn it is.
    fn turns(&self, taker: &Taker<'_>) -> impl Iterator<Item = PartitionId> {
        let next = move |after: &PartitionId| {
            let mut id = self.queue.ready_after(*after).next()?;
            // A topic that nobody reads any more stays ready, and may have thousands of partitions.
            while !includes(taker.topics, &self.partitions[&id].topic) {
                id = self
                    .queue
                    .ready_after(PartitionId::new(id.topic.0, i32::MAX - 1))
                    .next()?;
            }
            Some(id)
        };
        let after = move |id| std::iter::successors(next(&id), next);
        let last = self
            .last_leased
            .get(&taker.choice())
            .copied()
            .unwrap_or_default();
        let earlier = after(PartitionId::default()).take_while(move |id| *id <= last);
        after(last).chain(earlier).filter(|id| self.can_lease(*id))
    }

    /// `choice`: see [`Taker::choice`].
    pub(super) fn note_turn(&mut self, choice: u64, id: PartitionId) {
        if self.last_leased.len() > GROUP_MEMBERS_MAX {
            self.last_leased.clear();
        }
        self.last_leased.insert(choice, id);
    }

    fn can_lease(&self, id: PartitionId) -> bool {
        !self.partitions[&id].is_unreachable && self.is_window_open(id)
    }

    pub(super) fn can_lease_of(&self, topic: TopicId) -> bool {
        let ready = self.queue.ready_after(PartitionId::new(topic.0, -1));
        ready
            .take_while(|id| id.topic == topic)
            .any(|id| self.can_lease(id))
    }

    /// Records that were scheduled, blocked or delayed may be ready beyond the window.
    pub(super) fn is_window_open(&self, id: PartitionId) -> bool {
        self.leases_left(id) > 0
    }

    /// Number of records that the window of a partition still allows to be leased.
    pub(super) fn leases_left(&self, id: PartitionId) -> i64 {
        let tally = self.queue.tally(id);
        // The row of a record grows when it fails, and a full table must keep space for the other consumer groups.
        let delayed = if self.is_table_full() && self.is_budget_full() {
            tally.delayed
        } else {
            0
        };
        i64::from(self.config().window_records()) - tally.leased - delayed
    }

    /// Each call of Receive stands for a worker that holds nothing.
    fn first_held(&self, holder: u64) -> Option<At> {
        self.queue.held_by(holder, 0).next().filter(|_| holder != 0)
    }

    fn holds_suspect(&self, holder: u64) -> bool {
        self.first_held(holder)
            .is_some_and(|at| self.queue.record(at).past().is_suspect)
    }

    fn healthy_readers(&self, topic: &str) -> impl Iterator<Item = &Member> {
        self.members.values().filter(move |it| {
            !it.health.is_failing()
                && it.state(self.now.steady_ms) == MemberState::Active
                && it.reads(topic)
        })
    }

    fn takes_records(&self, member: &Member) -> bool {
        member.health.is_waiting
            || member
                .health
                .took_ms
                .is_some_and(|it| self.now.steady_ms - it < RECENT_MS)
    }

    /// Whether a healthy member works on a topic, however long its records take.
    fn is_served(&self, topic: &str) -> bool {
        self.healthy_readers(topic)
            .any(|it| self.takes_records(it) || self.first_held(it.stored.epoch).is_some())
    }

    pub(super) fn failing_throttle(&self, member: &Member) -> Option<GroupThrottle> {
        let mut topics = self.settings.topic_ids.keys();
        let is_slowed =
            member.health.is_failing() && topics.any(|it| member.reads(it) && self.is_served(it));
        let id = &member.stored.stream.as_ref()?.member_id;
        is_slowed.then(|| GroupThrottle {
            reason: ThrottleReason::MemberFailing.into(),
            message: format!("member {id} keeps failing while others do not, so it gets few records until it acks one: check its log"),
            ..GroupThrottle::default()
        })
    }

    pub(super) fn note_take(&mut self, member: Option<&MemberStream>, has_taken: bool) {
        let holder = self.holder(member).unwrap_or(0);
        let is_draining = self.draining == Some(holder) && self.first_held(holder).is_some();
        let is_waiting = !has_taken && !is_draining && !self.holds_suspect(holder);
        if let Some(member) = member.and_then(|it| self.members.get_mut(&it.member_id)) {
            member.health.is_waiting = is_waiting;
            if has_taken {
                member.health.took_ms = Some(self.now.steady_ms);
            }
        }
    }

    /// A member has acked a record, or has only nacked.
    pub(super) fn note_result(&mut self, id: &str, has_acked: bool) {
        if let Some(member) = self.members.get_mut(id) {
            member.health.note(has_acked, self.now.steady_ms);
            // It is about to ask again, and a failing member must not use that moment.
            member.health.took_ms = Some(self.now.steady_ms);
        }
    }

    pub(super) fn note_expiry(&mut self, holder: u64) {
        if let Some(member) = self
            .members
            .values_mut()
            .find(|it| it.stored.epoch == holder)
        {
            member.health.note(false, self.now.steady_ms);
            if self.queue.held_by(holder, 0).nth(1).is_some() {
                member.health.shared_lease_id = self.lease_id;
            }
        }
    }

    /// The gaps in a caller's topics, which no other caller hears of then.
    pub(super) fn take_gaps(
        &mut self,
        member: Option<&MemberStream>,
        take: &GroupTake,
    ) -> Result<Vec<GroupGap>, Refusal> {
        let topics = self.taker(member, take)?.topics;
        let (own, others) = self
            .gaps
            .iter()
            .cloned()
            .partition(|gap| includes(topics, &gap.topic));
        self.gaps = others;
        Ok(own)
    }
}
