//! The calls that wait for records. The driver leases to them just before it writes, so one commit has the acks, the new records
//! and the leases that follow from both (ADR 0049).

use std::{
    collections::{BTreeMap, BTreeSet},
    future::pending,
    sync::Arc,
    time::Duration,
};

use kelda_machine::consumer_group::{ConsumerGroup, Refusal, credit_left};
use kelda_proto::internal::v1::{GroupConsumer, GroupLease, GroupLeases, GroupTake, MemberStream};
use tokio::{
    sync::oneshot,
    time::{Instant, timeout},
};

use super::running::{OnEnd, Running};
use crate::{Error, consumer_groups::release::Release};

/// How long after its last call a member gets leases without a call.
const AHEAD_MAX: Duration = Duration::from_millis(100);
/// How long such leases wait for that call, at most.
const UNFETCHED_MAX: Duration = Duration::from_secs(1);

/// See the module.
#[derive(Default)]
pub(super) struct Takers {
    /// In the order of their arrival.
    waiting: BTreeMap<u64, Box<Taker>>,
    /// Those that are new or due. The machine may refuse a new one, or have leases to send again.
    to_ask: BTreeSet<u64>,
    last_id: u64,
    /// Until any call comes.
    expected: Option<Expected>,
    unfetched: Vec<Unfetched>,
}

/// A lease that was made ahead. A quota or a slow member may keep its call away, and its end would then cost an attempt.
struct Unfetched {
    member: MemberStream,
    lease: GroupLease,
    released_at: Instant,
}

/// The next call of a member, which comes only after the commit of its leases. The records of that commit must not wait for it.
struct Expected {
    member: MemberStream,
    /// With the rest of the credit.
    take: GroupTake,
    until: Instant,
}

/// The results of one turn.
#[derive(Default)]
pub(super) struct Turn {
    pub(super) served: Vec<Served>,
    /// Those that have nothing but leases of earlier turns. They wait only for the commit of these.
    pub(super) repeated: Vec<Served>,
    pub(super) has_leased: bool,
}

/// The result of a call. It MUST NOT be sent before the changes up to it are committed.
pub(super) struct Served {
    taker: Box<Taker>,
    taken: Result<GroupLeases, Refusal>,
    leased: Instant,
}

struct Taker {
    member: Option<MemberStream>,
    take: GroupTake,
    /// Its wait is over.
    is_due: bool,
    response: oneshot::Sender<Response>,
}

struct Response {
    taken: Result<GroupLeases, Refusal>,
    leased: Instant,
    unclaimed: Unclaimed,
}

/// Gives the leases back if their call was cancelled.
struct Unclaimed(Option<(Arc<Running>, Release)>);

impl Takers {
    pub(super) fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    /// Whether one of the newest calls is of this member.
    pub(super) fn has_recent(&self, member: &MemberStream) -> bool {
        const SEARCHED_MAX: usize = 32;

        let mut newest = self.waiting.values().rev().take(SEARCHED_MAX);
        newest.any(|it| it.member.as_ref() == Some(member))
    }

    /// Leases to the calls, the oldest first, and removes those that have their result.
    pub(super) fn serve(&mut self, group: &mut ConsumerGroup) -> Turn {
        let (mut turn, mut id, leased) = (Turn::default(), 0, Instant::now());
        let before = group.last_lease_id();
        self.release_unfetched(group, leased);
        while let Some(next) = self.next_to_ask(group, id) {
            id = next;
            self.to_ask.remove(&id);
            let callers = self.waiting.len();
            let taker = self.waiting.remove(&id).expect("it was found above");
            let mut taken = group.take(taker.member.as_ref(), &taker.take, callers);
            if let Ok(empty) = &mut taken
                && *empty == GroupLeases::default()
            {
                if !taker.is_due {
                    self.waiting.insert(id, taker);
                    continue;
                }
                empty.throttles = group.throttles();
            }
            let only_leases = taken.as_ref().ok();
            let fetched = only_leases.map_or(&[][..], |it| &it.leases);
            self.unfetched
                .retain(|it| fetched.iter().all(|lease| lease.id != it.lease.id));
            let only_leases = only_leases.filter(|it| it.gaps.is_empty() && it.charges.is_empty());
            let last = only_leases.and_then(|it| it.leases.last()).map(|it| it.id);
            // Records go to a call that waits, if there is one.
            self.expected = only_leases
                .filter(|_| last.is_some() && self.waiting.is_empty())
                .and_then(|it| Expected::after(&taker, it, leased));
            let results = match last {
                Some(id) if id <= before => &mut turn.repeated,
                _ => &mut turn.served,
            };
            results.push(Served {
                taker,
                taken,
                leased,
            });
        }
        self.expected.take_if(|it| it.until < leased);
        if let Some(Expected { member, take, .. }) = &mut self.expected
            && group.has_offer()
            && let Ok(leases) = group.lease_ahead(member, take)
        {
            take.credit = Some(credit_left(take, &leases));
            self.unfetched.extend(leases.into_iter().map(|lease| {
                let half = Duration::from_millis(lease.left_ms.unsigned_abs() / 2);
                Unfetched {
                    member: member.clone(),
                    lease,
                    released_at: leased + half.min(UNFETCHED_MAX),
                }
            }));
        }
        turn.has_leased = group.last_lease_id() != before;
        turn
    }

    /// When [`Takers::serve`] has to give a lease back.
    pub(super) fn next_release(&self) -> Option<Instant> {
        self.unfetched.iter().map(|it| it.released_at).min()
    }

    fn release_unfetched(&mut self, group: &mut ConsumerGroup, now: Instant) {
        for late in self.unfetched.extract_if(.., |it| it.released_at <= now) {
            self.expected = None;
            let mut release = Release::default();
            release.add(&late.lease, 0, 0);
            // It fails if the member has left, or has another stream that gets the lease.
            let _ = group.submit(Some(&late.member), &release.into());
        }
    }

    fn next_to_ask(&self, group: &ConsumerGroup, after: u64) -> Option<u64> {
        let mut later = self.waiting.range(after + 1..).peekable();
        let (next, _) = *later.peek()?;
        if !group.exists() {
            // A call must not wait for the next consumer group of this name.
            return Some(*next);
        }
        if !group.has_offer() {
            return self.to_ask.range(after + 1..).next().copied();
        }
        let found = later.find(|(id, it)| {
            self.to_ask.contains(*id) || group.has_offer_for(it.member.as_ref(), &it.take)
        });
        found.map(|(id, _)| *id)
    }

    fn add(&mut self, taker: Box<Taker>) -> u64 {
        self.expected = None;
        self.last_id += 1;
        self.waiting.insert(self.last_id, taker);
        self.to_ask.insert(self.last_id);
        self.last_id
    }

    fn end_wait(&mut self, id: u64) {
        if let Some(taker) = self.waiting.get_mut(&id) {
            taker.is_due = true;
            self.to_ask.insert(id);
        }
    }

    fn remove(&mut self, id: u64) {
        self.waiting.remove(&id);
        self.to_ask.remove(&id);
    }
}

impl Expected {
    fn after(taker: &Taker, taken: &GroupLeases, now: Instant) -> Option<Self> {
        let credit = credit_left(&taker.take, &taken.leases);
        let topic = &taker.take.ahead_topic;
        let comes = taken.leases.iter().all(|it| it.topic == *topic)
            && credit.records > 0
            && credit.bytes > 0;
        Some(Self {
            member: taker.member.as_ref().filter(|_| comes)?.clone(),
            take: GroupTake {
                credit: Some(credit),
                ahead_topic: topic.clone(),
                ..GroupTake::default()
            },
            until: now + AHEAD_MAX,
        })
    }
}

impl Served {
    /// The state must not be locked.
    pub(super) fn send(self, running: &Arc<Running>) {
        let Self {
            taker,
            taken,
            leased,
        } = self;
        let leases = taken.as_ref().map_or(&[][..], |it| &it.leases);
        let release = Release::if_cancelled(taker.member.as_ref(), leases);
        let unclaimed = Unclaimed(release.map(|it| (Arc::clone(running), it)));
        let _ = taker.response.send(Response {
            taken,
            leased,
            unclaimed,
        });
    }
}

impl Drop for Unclaimed {
    fn drop(&mut self) {
        if let Some((running, release)) = self.0.take() {
            let _ = running.change(|state, _| state.group.submit(None, &release.into()));
        }
    }
}

impl Running {
    pub(super) async fn take(
        &self,
        member: Option<&MemberStream>,
        consumer: Option<&GroupConsumer>,
        take: &GroupTake,
        mut wait: Duration,
    ) -> Result<GroupLeases, Error> {
        let (response, mut receiver) = oneshot::channel();
        let mut taker = Box::new(Taker {
            member: member.cloned(),
            take: take.clone(),
            is_due: false,
            response,
        });
        let (id, _visit) = self.with_state(|state, catalog| {
            // A member counts while it waits for news, which it does all the time.
            let terms = take.terms.as_ref().filter(|_| member.is_none());
            let visit = terms.and_then(|terms| {
                let topics = terms.topics.as_ref();
                wait = self.wait_to_catch_up(state, catalog, topics, wait);
                self.add_consumer(state, catalog, consumer, topics)
            });
            (state.is_consumed, taker.is_due) = (true, wait.is_zero());
            (state.takers.add(taker), visit)
        });
        let cancelled = OnEnd(self, move |state| state.takers.remove(id));
        self.wake_soon().await;
        let response = match timeout(wait, &mut receiver).await {
            Ok(response) => response,
            Err(_) => {
                self.change(|state, _| state.takers.end_wait(id));
                receiver.await
            }
        };
        // It owns nothing, and the driver has removed the call.
        std::mem::forget(cancelled);
        let Ok(mut response) = response else {
            // The driver has ended, and `when_loaded` says why.
            return pending().await;
        };
        response.unclaimed.0.take();
        let mut taken = response.taken.map_err(|refusal| self.refused(refusal))?;
        for lease in &mut taken.leases {
            lease.left_ms -= response.leased.elapsed().as_millis() as i64;
        }
        Ok(taken)
    }
}
