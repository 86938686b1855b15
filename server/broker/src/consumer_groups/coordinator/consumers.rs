//! For whom a queue reads. It has no rights of its own: it reads a topic, applies its filter and copies records into dead letters
//! only as far as the grants allow that now (ADR 0053).

use std::time::Duration;

use kelda_admission::auth::Mode;
use kelda_machine::{
    access::Access,
    catalog::Catalog,
    consumer_group::{Audience, PartitionId, includes},
};
use kelda_proto::{internal::v1::GroupConsumer, v1::GroupTopics};
use kelda_types::access::{AUDIT_TOPIC, Identity, Operation, Principal, Resource, TokenId};
use tokio::time::Instant;

use super::running::{OnEnd, Running, State};

/// A consumer counts for so long after its last call, so that the queue reads ahead between two calls.
const LINGER: Duration = Duration::from_secs(5);
/// How long a call may wait for records that the queue has left unread for lack of a consumer.
const CATCH_UP: Duration = Duration::from_secs(1);
/// Consumers without a call that are remembered.
const LINGERING_MAX: usize = 64;
/// An audience is made anew after this time, since tokens expire without a change of the catalog.
const AUDIENCE_MS: i64 = 60_000;

/// The clients that ask a queue for records.
#[derive(Default)]
pub(super) struct Consumers {
    all: Vec<Consumer>,
    last_id: u64,
    /// With the version of the grants and the period that it was made in.
    audience: Option<((u64, i64), Audience)>,
}

struct Consumer {
    id: u64,
    /// `None`: only its gateway has checked its topics.
    caller: Option<GroupConsumer>,
    identity: Option<Identity>,
    topics: Option<GroupTopics>,
    calls: usize,
    last_call: Instant,
}

impl Consumer {
    fn may_consume(&self, topic: &str, access: &Access) -> bool {
        let Some(caller) = &self.caller else {
            return true;
        };
        let token = caller.token_id.map(TokenId);
        let token = token.and_then(|id| access.token_by_id(id));
        let is_granted =
            |it: &Identity| access.allows(it, Operation::Consume, Resource::Topic(topic));
        token.is_none_or(|it| it.revoke_time_ms.is_none())
            && self.identity.as_ref().is_some_and(is_granted)
    }
}

impl Consumers {
    fn begin_call(&mut self, caller: Option<&GroupConsumer>, topics: Option<&GroupTopics>) -> u64 {
        let is_same =
            |it: &&mut Consumer| it.caller.as_ref() == caller && it.topics.as_ref() == topics;
        if let Some(known) = self.all.iter_mut().find(is_same) {
            known.calls += 1;
            return known.id;
        }
        let lingering = || self.all.iter().filter(|it| it.calls == 0);
        if lingering().count() >= LINGERING_MAX {
            let oldest = lingering().min_by_key(|it| it.last_call).map(|it| it.id);
            self.all.retain(|it| Some(it.id) != oldest);
        }
        self.last_id += 1;
        self.all.push(Consumer {
            id: self.last_id,
            caller: caller.cloned(),
            identity: caller.and_then(identity),
            topics: topics.cloned(),
            calls: 1,
            last_call: Instant::now(),
        });
        self.last_id
    }

    fn end_call(&mut self, id: u64) {
        let now = Instant::now();
        self.all.retain_mut(|it| {
            if it.id == id {
                (it.calls, it.last_call) = (it.calls - 1, now);
            }
            it.calls > 0 || now < it.last_call + LINGER
        });
    }

    fn asks_for(&self, topic: &str, access: &Access) -> bool {
        self.all.iter().any(|it| {
            includes(it.topics.as_ref(), topic)
                && (it.calls > 0 || it.last_call.elapsed() < LINGER)
                && it.may_consume(topic, access)
        })
    }
}

fn identity(caller: &GroupConsumer) -> Option<Identity> {
    let groups = caller.groups.iter();
    Some(Identity {
        principal: Principal::parse(&caller.principal).ok()?,
        groups: groups.filter_map(|it| Principal::parse(it).ok()).collect(),
    })
}

impl Running {
    /// Counts a caller as a consumer of these topics until the result is dropped. The caller must wake the driver.
    pub(super) fn add_consumer(
        &self,
        caller: Option<&GroupConsumer>,
        topics: Option<&GroupTopics>,
    ) -> Option<OnEnd<'_, impl Fn(&mut State) + use<>>> {
        (self.context.auth != Mode::Off).then(|| {
            let id = self.with_state(|state, _| state.consumers.begin_call(caller, topics));
            OnEnd(self, move |state: &mut State| state.consumers.end_call(id))
        })
    }

    /// Prolongs a short wait if the queue has not read ahead. Otherwise a worker that polls seldom would get each record one poll
    /// late. Call this before [`Running::add_consumer`].
    pub(super) fn wait_to_catch_up(
        &self,
        topics: Option<&GroupTopics>,
        wait: Duration,
    ) -> Duration {
        let is_behind = |state: &mut State, catalog: &Catalog| {
            let state = &*state;
            let mut unread = state.group.to_read(PartitionId::default());
            state.is_consumed
                && unread.any(|(_, topic, _)| {
                    includes(topics, topic) && !self.may_read(state, catalog, topic)
                })
        };
        if wait < CATCH_UP && self.context.auth != Mode::Off && self.with_state(is_behind) {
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
        !is_checked || state.consumers.asks_for(topic, catalog.access())
    }

    /// Whether the queue may copy records of a topic into dead letters, and apply its filter to those that retention deletes.
    pub(super) fn may_copy(&self, topic: &str) -> bool {
        self.with_state(|state, catalog| {
            if self.may_read(state, catalog, topic) {
                return true;
            }
            let (access, wall_ms) = (catalog.access(), self.context.wall_ms());
            let as_of = (access.version(), wall_ms / AUDIENCE_MS);
            let known = &mut state.consumers.audience;
            known.take_if(|it| it.0 != as_of);
            let (_, audience) =
                known.get_or_insert_with(|| (as_of, Audience::of(&self.name, access, wall_ms)));
            audience.may_copy(topic, access)
        })
    }
}
