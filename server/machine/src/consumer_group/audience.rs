//! What the grants alone let a queue do while no consumer asks for a topic (ADR 0053). `consumers.rs` adds what its last consumers may.

use std::sync::Arc;

use kelda_proto::DEAD_LETTER_SUFFIX;
use kelda_types::access::{
    Identity,
    Operation::{Consume, Describe, Manage},
    Principal, Resource,
};

use crate::access::Access;

/// What a queue does with the records of a topic without being asked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Act {
    /// It copies them into dead letters.
    Copy,
    /// It applies its filter to them before retention deletes them. Its counts then tell how many match.
    Filter,
}

/// The principals around one queue, as of one version of the grants.
#[derive(Debug, Default)]
pub struct Audience {
    /// They were given this queue. A grant for all consumer groups does not count, since it says nothing about this one.
    workers: Vec<Arc<Identity>>,
    /// They were given all consumer groups.
    wide_workers: Vec<Arc<Identity>>,
    /// They can read its dead letters, or test them with the settings of that topic.
    readers: Vec<Arc<Identity>>,
}

impl Audience {
    /// Goes through all tokens and all principals with grants.
    pub fn of(group: &str, access: &Access, wall_ms: i64) -> Self {
        let letters = letters_of(group);
        let mut audience = Self::default();
        for identity in identities(access, wall_ms) {
            let may = |resource| access.allows(&identity, Consume, resource);
            if may(Resource::ConsumerGroupPrefix("")) {
                audience.wide_workers.push(Arc::clone(&identity));
            } else if may(Resource::ConsumerGroup(group)) {
                audience.workers.push(Arc::clone(&identity));
            }
            if reads_letters(&identity, &letters, access) {
                audience.readers.push(identity);
            }
        }
        audience
    }

    /// Whether a worker may consume the topic, or copies would tell their readers nothing new.
    pub fn allows(&self, act: Act, topic: &str, access: &Access) -> bool {
        let may = |it: &Arc<Identity>| access.allows(it, Consume, Resource::Topic(topic));
        self.has_worker(topic, access) || (act == Act::Copy && self.readers.iter().all(may))
    }

    /// Whether a principal that was given this queue may consume the topic.
    pub(super) fn has_worker(&self, topic: &str, access: &Access) -> bool {
        let mut workers = self.workers.iter();
        workers.any(|it| access.allows(it, Consume, Resource::Topic(topic)))
    }

    /// Whether a principal that may join the queue would learn of a topic that it may not consume.
    pub(super) fn is_exposed(&self, act: Act, group: &str, topic: &str, access: &Access) -> bool {
        self.workers.iter().chain(&self.wide_workers).any(|it| {
            !access.allows(it, Consume, Resource::Topic(topic))
                && would_learn(it, act, (group, topic), access)
        })
    }
}

/// Whether a principal sees the result when the queue of a name does this with the records of a topic.
pub(super) fn would_learn(
    identity: &Identity,
    act: Act,
    (group, topic): (&str, &str),
    access: &Access,
) -> bool {
    let may_describe = |resource| access.allows(identity, Describe, resource);
    reads_letters(identity, &letters_of(group), access)
        || (act == Act::Filter
            && may_describe(Resource::ConsumerGroup(group))
            && may_describe(Resource::Topic(topic)))
}

pub(super) fn letters_of(group: &str) -> String {
    format!("{group}{DEAD_LETTER_SUFFIX}")
}

fn reads_letters(identity: &Identity, letters: &str, access: &Access) -> bool {
    let may = |operation| access.allows(identity, operation, Resource::Topic(letters));
    may(Consume) || may(Manage)
}

/// The cluster does not know the groups in certificates and JWTs, so each of those stands for itself.
fn identities(access: &Access, wall_ms: i64) -> impl Iterator<Item = Arc<Identity>> {
    let mut principals: Vec<_> = access.grants().map(|it| it.principal).collect();
    principals.dedup();
    principals.retain(|it| {
        !matches!(
            it.as_str().split_once(':'),
            Some(("token" | "token-group", _))
        )
    });
    let others = principals.into_iter().map(|principal| {
        let account = principal.as_str().strip_prefix("k8s:");
        let namespace = account.and_then(|it| Principal::k8s_group(it.split_once('/')?.0).ok());
        Arc::new(Identity {
            principal,
            groups: Vec::from_iter(namespace),
        })
    });
    let tokens = access.tokens().filter(move |it| it.is_valid(wall_ms));
    tokens.map(|it| Arc::clone(&it.identity)).chain(others)
}
