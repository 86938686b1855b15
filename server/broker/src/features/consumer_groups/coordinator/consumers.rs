//! For whom a queue reads. It has no rights of its own: it reads a topic, applies its filter and copies records into dead letters
//! only as far as the grants allow that now (ADR 0053).

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use kelda_admission::auth::Mode;
use kelda_machine::{
    access::Access,
    catalog::Catalog,
    consumer_group::{Act, Audience, ConsumerGroup, PartitionId, includes},
};
use kelda_proto::{internal::v1::GroupConsumer, v1::GroupTopics};
use kelda_types::access::{AUDIT_TOPIC, Identity, Operation, Resource, TokenId};
use tokio::time::Instant;

use super::running::{Running, State};

/// A consumer counts for so long after its last call, so that the queue reads ahead between two calls.
const LINGER: Duration = Duration::from_secs(5);
/// How long a call may wait for records that the queue has left unread for lack of a consumer.
const CATCH_UP: Duration = Duration::from_secs(1);
/// Consumers without a call that are remembered.
const LINGERING_MAX: usize = 64;
/// An audience is made anew after this time, since tokens expire without a change of the catalog.
const AUDIENCE_MS: i64 = 60_000;
/// A consumer is stored again after this time, since others may have displaced it.
const NOTED_MS: i64 = 60_000;

/// The clients that ask a queue for records.
#[derive(Default)]
pub(super) struct Consumers {
    all: Vec<Consumer>,
    /// With the version of the grants and the period that it was made in.
    audience: Option<((u64, i64), Audience)>,
}

struct Consumer {
    /// `None`: only its gateway has checked its topics.
    caller: Option<GroupConsumer>,
    identity: Option<Identity>,
    topics: Option<GroupTopics>,
    /// Each of its calls has a reference.
    calls: Arc<Calls>,
    /// The version of the catalog, the revision of the partitions and the period in which the queue has stored it.
    noted: Option<(u64, u64, i64)>,
}

struct Calls {
    first: Instant,
    /// When the last one has ended, from `first` on.
    ended_ms: AtomicU64,
}

/// One call of a consumer. Its end takes no lock.
pub(super) struct Visit(Arc<Calls>);

impl Drop for Visit {
    fn drop(&mut self) {
        let ended_ms = self.0.first.elapsed().as_millis() as u64;
        self.0.ended_ms.store(ended_ms, Relaxed);
    }
}

impl Consumer {
    /// `None` during a call.
    fn last_call(&self) -> Option<Instant> {
        let ended = || self.calls.first + Duration::from_millis(self.calls.ended_ms.load(Relaxed));
        (Arc::strong_count(&self.calls) == 1).then(ended)
    }

    fn is_present(&self) -> bool {
        self.last_call().is_none_or(|it| it.elapsed() < LINGER)
    }

    fn may_consume(&self, topic: &str, access: &Access, wall_ms: i64) -> bool {
        let Some(caller) = &self.caller else {
            return true;
        };
        let token = caller.token_id.map(TokenId);
        let token = token.and_then(|id| access.token_by_id(id));
        let is_granted =
            |it: &Identity| access.allows(it, Operation::Consume, Resource::Topic(topic));
        token.is_none_or(|it| it.revoke_time_ms.is_none())
            && caller.expire_time_ms.is_none_or(|it| wall_ms < it)
            && self.identity.as_ref().is_some_and(is_granted)
    }
}

impl Consumers {
    fn find_or_add(
        &mut self,
        caller: Option<&GroupConsumer>,
        topics: Option<&GroupTopics>,
    ) -> &mut Consumer {
        let is_same = |it: &Consumer| it.caller.as_ref() == caller && it.topics.as_ref() == topics;
        let index = self.all.iter().position(is_same).unwrap_or_else(|| {
            self.make_room();
            self.all.push(Consumer {
                caller: caller.cloned(),
                identity: caller.and_then(|it| Identity::parse(&it.principal, &it.groups)),
                topics: topics.cloned(),
                calls: Arc::new(Calls {
                    first: Instant::now(),
                    ended_ms: AtomicU64::new(0),
                }),
                noted: None,
            });
            self.all.len() - 1
        });
        &mut self.all[index]
    }

    fn make_room(&mut self) {
        self.all.retain(Consumer::is_present);
        let mut last_calls: Vec<_> = self.all.iter().filter_map(Consumer::last_call).collect();
        last_calls.sort_unstable();
        if let Some(&oldest) = last_calls.iter().rev().nth(LINGERING_MAX - 1) {
            self.all
                .retain(|it| it.last_call().is_none_or(|it| it > oldest));
        }
    }

    fn asks_for(&self, topic: &str, access: &Access, wall_ms: i64) -> bool {
        self.all.iter().any(|it| {
            includes(it.topics.as_ref(), topic)
                && it.is_present()
                && it.may_consume(topic, access, wall_ms)
        })
    }
}

impl Running {
    /// Counts a caller as a consumer of these topics until the result is dropped. The caller must wake the driver.
    pub(super) fn add_consumer(
        &self,
        state: &mut State,
        catalog: &Catalog,
        caller: Option<&GroupConsumer>,
        topics: Option<&GroupTopics>,
    ) -> Option<Visit> {
        if self.context.auth == Mode::Off {
            return None;
        }
        let (consumer, group) = (
            state.consumers.find_or_add(caller, topics),
            &mut state.group,
        );
        let period = group.wall_ms() / NOTED_MS;
        let as_of = (catalog.version(), group.revisions().partitions, period);
        if consumer.noted.replace(as_of) != Some(as_of)
            && let Some(identity) = &consumer.identity
        {
            let (access, spoken) = (catalog.access(), catalog.protocol());
            group.note_consumer((&self.name, topics), identity, access, spoken);
        }
        Some(Visit(Arc::clone(&consumer.calls)))
    }

    /// Stores a caller that has chosen topics or the filter, so that no administrator answers for it once it loses a topic.
    pub(super) fn note_chooser(
        &self,
        state: &mut State,
        catalog: &Catalog,
        caller: Option<&GroupConsumer>,
    ) {
        if let Some(identity) = caller.and_then(|it| Identity::parse(&it.principal, &it.groups)) {
            let (access, spoken) = (catalog.access(), catalog.protocol());
            state
                .group
                .note_chooser(&self.name, &identity, access, spoken);
        }
    }

    /// Stores a caller that works on the consumer group, or answers for it, without asking for topics.
    pub(super) fn note_worker(
        &self,
        group: &mut ConsumerGroup,
        catalog: &Catalog,
        caller: Option<&GroupConsumer>,
    ) {
        if let Some(identity) = caller.and_then(|it| Identity::parse(&it.principal, &it.groups)) {
            let (access, spoken) = (catalog.access(), catalog.protocol());
            let none = GroupTopics::default();
            group.note_consumer((&self.name, Some(&none)), &identity, access, spoken);
        }
    }

    /// Whether the queue has no right to keep the records of a topic any more.
    pub(super) fn is_abandoned(&self, topic: &str) -> bool {
        let certain_ms = self.context.age.certain_ms();
        self.context.auth == Mode::Enforce
            && self.with_state(|state, catalog| {
                state.group.is_queue()
                    && !self.may_read(state, catalog, topic)
                    && state
                        .group
                        .is_abandoned((&self.name, topic), catalog.access(), certain_ms)
            })
    }

    /// Prolongs a short wait if the queue has not read ahead. Otherwise a worker that polls seldom would get each record one poll
    /// late. Call this before [`Running::add_consumer`].
    pub(super) fn wait_to_catch_up(
        &self,
        state: &State,
        catalog: &Catalog,
        topics: Option<&GroupTopics>,
        wait: Duration,
    ) -> Duration {
        let is_behind = || {
            let mut unread = state.group.to_read(PartitionId::default());
            unread.any(|(_, topic, _)| {
                includes(topics, topic) && !self.may_read(state, catalog, topic)
            })
        };
        if wait < CATCH_UP && self.context.auth != Mode::Off && state.is_consumed && is_behind() {
            CATCH_UP
        } else {
            wait
        }
    }

    /// Whether the queue may read a topic ahead of its members.
    pub(super) fn may_read(&self, state: &State, catalog: &Catalog, topic: &str) -> bool {
        let is_checked = match self.context.auth {
            Mode::Off => false,
            Mode::Report => topic == AUDIT_TOPIC,
            Mode::Enforce => true,
        };
        let (access, wall_ms) = (catalog.access(), state.group.wall_ms());
        !is_checked || state.consumers.asks_for(topic, access, wall_ms)
    }

    /// Whether the queue may do this with the records of a topic, also if nobody asks for them.
    pub(super) fn may(&self, act: Act, topic: &str) -> bool {
        self.with_state(|state, catalog| {
            if self.may_read(state, catalog, topic) {
                return true;
            }
            let (access, wall_ms) = (catalog.access(), state.group.wall_ms());
            let as_of = (access.version(), wall_ms / AUDIENCE_MS);
            let known = &mut state.consumers.audience;
            known.take_if(|it| it.0 != as_of);
            let (_, audience) =
                known.get_or_insert_with(|| (as_of, Audience::of(&self.name, access, wall_ms)));
            audience.allows(act, topic, access)
                || state
                    .group
                    .has_consumer_for(act, (&self.name, topic), audience, access)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn administrator(expire_time_ms: i64) -> GroupConsumer {
        GroupConsumer {
            principal: "bootstrap:admin".to_owned(),
            expire_time_ms: Some(expire_time_ms),
            ..GroupConsumer::default()
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_consumer_counts_until_its_credentials_expire_or_some_seconds_after_its_call() {
        let (mut consumers, access) = (Consumers::default(), Access::default());
        let consumer = consumers.find_or_add(Some(&administrator(1000)), None);
        let visit = Visit(Arc::clone(&consumer.calls));
        let asks = |wall_ms| consumers.asks_for("orders", &access, wall_ms);
        tokio::time::advance(2 * LINGER).await;
        assert_eq!([asks(999), asks(1000)], [true, false]);
        drop(visit);
        for expected in [true, false] {
            tokio::time::advance(LINGER / 2).await;
            assert_eq!(asks(0), expected);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn the_oldest_consumers_without_a_call_make_room() {
        let mut consumers = Consumers::default();
        let waiting = consumers.find_or_add(Some(&administrator(0)), None);
        let _visit = Visit(Arc::clone(&waiting.calls));
        for number in 1..=100 {
            tokio::time::advance(Duration::from_millis(1)).await;
            consumers.find_or_add(Some(&administrator(number)), None);
        }
        let kept = consumers.all.iter().flat_map(|it| &it.caller);
        let kept: Vec<_> = kept.map(GroupConsumer::expire_time_ms).collect();
        assert_eq!(kept, Vec::from_iter([0].into_iter().chain(37..=100)));
    }
}
