//! The last consumers of a queue. While they are away, their present grants decide what it may do by itself (ADR 0053).

use std::{collections::BTreeSet, sync::Arc};

use kelda_proto::v1::{GroupTopics, QueueConsumer};
use kelda_types::access::{
    Identity,
    Operation::{Consume, Manage},
    Permission, Principal, Resource,
};

use super::{
    Act, Audience, ConsumerGroup, Key,
    audience::{letters_of, would_learn},
    includes,
};
use crate::{access::Access, protocol};

/// Bytes of all consumers of a queue. The oldest make room.
const CONSUMERS_BYTES_MAX: usize = 16 << 10;
/// Bytes of the groups of one consumer, and of its topics.
const LIST_BYTES_MAX: usize = 2 << 10;
/// A name counts for at least so many, since it takes more memory than bytes.
const NAME_BYTES_MIN: usize = 32;
/// In a full table, the consumers of a queue may still grow to so many bytes.
const CONSUMERS_BYTES_MIN: usize = 512;
/// A token holds records for so long after its expiry. Its owner may renew it late, or make one for each run of a weekly job.
pub(super) const EXPIRY_GRACE_MS: i64 = 8 * 24 * 60 * 60 * 1000;

impl ConsumerGroup {
    /// Stores that a caller asks the queue of this name for these topics, if the cluster speaks a protocol version that has this.
    pub fn note_consumer(
        &mut self,
        asked: (&str, Option<&GroupTopics>),
        identity: &Identity,
        access: &Access,
        spoken: u32,
    ) {
        self.note_caller(asked, false, identity, access, spoken);
    }

    /// Stores that a caller has chosen topics or the filter of the queue of this name. That does not make it answer for the queue.
    pub fn note_chooser(&mut self, name: &str, identity: &Identity, access: &Access, spoken: u32) {
        let none = GroupTopics::default();
        self.note_caller((name, Some(&none)), true, identity, access, spoken);
    }

    fn note_caller(
        &mut self,
        (name, asked): (&str, Option<&GroupTopics>),
        only_chooses: bool,
        identity: &Identity,
        access: &Access,
        spoken: u32,
    ) {
        if spoken < protocol::THIRD || !self.exists() {
            return;
        }
        let principal = identity.principal.as_str();
        let stored = &self.settings.consumers;
        let known = stored.iter().find(|it| it.principal == principal);
        // The earlier ones come first, so that a caller cannot push a topic out whose grant it has lost.
        let mut topics = known.map(|it| it.topics.clone()).unwrap_or_default();
        topics.retain(|it| self.reads(it));
        let added = self.settings.topic_ids.keys().filter(|it| {
            includes(asked, it)
                && !topics.contains(it)
                && access.allows(identity, Consume, Resource::Topic(it))
        });
        let added: Vec<_> = added
            .take(LIST_BYTES_MAX / NAME_BYTES_MIN)
            .cloned()
            .collect();
        topics.extend(added);
        let groups = groups_by_need(identity, name, &topics, access);
        self.put_consumer(QueueConsumer {
            principal: principal.to_owned(),
            groups,
            topics,
            only_chose: only_chooses && known.is_none_or(|it| it.only_chose),
        });
    }

    /// The topics that its stored consumers have asked for and that none of them may consume any more, except those that are read.
    /// The mode LOG stores its consumers only for this.
    pub(super) fn denied_topics(
        &self,
        name: &str,
        access: &Access,
        is_read: impl Fn(&str) -> bool,
    ) -> BTreeSet<&str> {
        let consumers = &self.settings.consumers;
        let asked = consumers.iter().flat_map(|it| &it.topics);
        let mut topics: BTreeSet<_> = asked.map(String::as_str).collect();
        topics.retain(|it| self.settings.topic_ids.contains_key(*it) && !is_read(it));
        // One without topics has only created or changed it, and will not do its work.
        for consumer in consumers.iter().rev().filter(|it| !it.topics.is_empty()) {
            if topics.is_empty() {
                break;
            }
            for identity in identities(consumer, access, self.now.wall_ms) {
                if access.allows(&identity, Consume, Resource::ConsumerGroup(name)) {
                    topics.retain(|it| !access.allows(&identity, Consume, Resource::Topic(it)));
                }
            }
        }
        topics
    }

    /// Whether nobody is left for whom the queue of this name may keep the records of a topic. Without stored consumers, as in the
    /// data of release 0.3, it cannot tell. `certain_ms` is a time that has come even if the clock has jumped.
    pub fn is_abandoned(
        &self,
        (name, topic): (&str, &str),
        access: &Access,
        certain_ms: i64,
    ) -> bool {
        let (queue, records) = (Resource::ConsumerGroup(name), Resource::Topic(topic));
        let wall_ms = certain_ms.saturating_sub(EXPIRY_GRACE_MS);
        let may_have_forgotten = access.may_have_forgotten(wall_ms);
        let has_a_right = |consumer: &QueueConsumer| {
            // One without topics has set the queue up for workers that may still come.
            let has_set_up = consumer.topics.is_empty();
            let mut all = identities(consumer, access, wall_ms);
            // The token of its last call may be gone, although it is within its grace.
            all.extend(
                may_have_forgotten
                    .then(|| last_identity(consumer))
                    .flatten(),
            );
            all.iter().any(|it| {
                let may = |operation, resource| access.allows(it, operation, resource);
                let has_queue = may(Consume, queue) || (has_set_up && may(Manage, queue));
                (has_queue && may(Consume, records)) || may(Manage, records)
            })
        };
        let consumers = &self.settings.consumers;
        !consumers.is_empty()
            && !consumers.iter().any(has_a_right)
            && !Audience::of(name, access, wall_ms).has_worker(topic, access)
    }

    /// Removes Kafka's members once none of its stored workers may be one. Their sessions could last for another half hour.
    pub fn end_revoked_members(&mut self, name: &str, access: &Access) {
        let may_join = |consumer: &QueueConsumer| {
            let all = identities(consumer, access, self.now.wall_ms);
            all.iter()
                .any(|it| access.allows(it, Consume, Resource::ConsumerGroup(name)))
        };
        let workers = || self.settings.consumers.iter().filter(|it| !it.only_chose);
        let has_members = self.classic.generation.member_count > 0;
        if has_members && workers().next().is_some() && !workers().any(may_join) {
            self.remove_classic_members();
        }
    }

    /// Adds a consumer or replaces that of its principal, within the limits.
    pub(super) fn put_consumer(&mut self, mut consumer: QueueConsumer) {
        keep_fitting(&mut consumer.groups);
        keep_fitting(&mut consumer.topics);
        let is_full = self.is_table_full();
        if self.settings.consumers.contains(&consumer)
            || (is_full && self.settings.consumers.is_empty())
            || Principal::parse(&consumer.principal).is_err()
        {
            return;
        }
        let all = &mut self.settings.consumers;
        let bytes_of = |all: &[QueueConsumer]| all.iter().map(consumer_bytes).sum::<usize>();
        // A full table must store a new worker too, or the queue would count as abandoned when the earlier ones are revoked.
        let bytes_max = match is_full {
            true => bytes_of(all).max(CONSUMERS_BYTES_MIN),
            false => CONSUMERS_BYTES_MAX,
        };
        all.retain(|it| it.principal != consumer.principal);
        all.push(consumer);
        let mut bytes = bytes_of(all);
        while bytes > bytes_max && all.len() > 1 {
            bytes -= consumer_bytes(&all.remove(0));
        }
        self.changed.insert(Key::Settings);
    }

    /// Whether a stored consumer may still consume a topic through the queue of this name, and none that has lost a topic would
    /// learn of it. Otherwise one call of an administrator would keep the queue working for a team whose grant is removed.
    pub fn has_consumer_for(
        &self,
        act: Act,
        (name, topic): (&str, &str),
        audience: &Audience,
        access: &Access,
    ) -> bool {
        let queue = Resource::ConsumerGroup(name);
        let (mut has_own, mut has_wide, mut is_exposed) = (false, false, false);
        for consumer in &self.settings.consumers {
            let all = identities(consumer, access, self.now.wall_ms);
            let may = |resource| all.iter().any(|it| access.allows(it, Consume, resource));
            let has_lost = |it: &String| {
                let topic = Resource::Topic(it);
                self.reads(it) && !all.iter().any(|it| access.allows(it, Consume, topic))
            };
            if may(Resource::Topic(topic)) {
                if consumer.only_chose {
                    continue;
                }
                let is_wide = may(Resource::ConsumerGroupPrefix(""));
                has_wide |= is_wide;
                has_own |= !is_wide && may(queue);
            } else if all
                .iter()
                .any(|it| would_learn(it, act, (name, topic), access))
            {
                if consumer.topics.iter().any(has_lost) {
                    return false;
                }
                // It may have chosen this topic although its list lacks it, as with a prefix.
                is_exposed = true;
            }
        }
        // A worker may have lost a topic before the queue stored it. A grant for all consumer groups cannot answer for that.
        has_own || (has_wide && !is_exposed && !audience.is_exposed(act, name, topic, access))
    }
}

/// How a consumer could call now. Any valid token of its principal counts, so that a new token needs no call.
fn identities(consumer: &QueueConsumer, access: &Access, wall_ms: i64) -> Vec<Arc<Identity>> {
    if let Some(own) = access.token_identities(&consumer.principal, wall_ms) {
        return own.cloned().collect();
    }
    Vec::from_iter(last_identity(consumer))
}

fn last_identity(consumer: &QueueConsumer) -> Option<Arc<Identity>> {
    Identity::parse(&consumer.principal, &consumer.groups).map(Arc::new)
}

/// A JWT may name hundreds of groups, so those come first that give the grants which matter here.
fn groups_by_need(
    identity: &Identity,
    name: &str,
    topics: &[String],
    access: &Access,
) -> Vec<String> {
    if identity.principal.as_str().starts_with("token:") {
        return Vec::new();
    }
    let letters = letters_of(name);
    let resources = topics.iter().chain([&letters]);
    let needed: Vec<_> = resources
        .map(|it| Resource::Topic(it))
        .chain([Resource::ConsumerGroup(name)])
        .filter_map(|it| access.allowing_grant(identity, &Permission::new(Consume, it)))
        .map(|it| it.principal)
        .collect();
    let mut groups: Vec<_> = identity.groups.iter().collect();
    groups.sort_by_cached_key(|it| (!needed.contains(it), *it));
    groups.iter().map(|it| it.as_str().to_owned()).collect()
}

fn name_bytes(name: &str) -> usize {
    name.len().max(NAME_BYTES_MIN)
}

fn consumer_bytes(consumer: &QueueConsumer) -> usize {
    let names = consumer.groups.iter().chain(&consumer.topics);
    names.map(|it| name_bytes(it)).sum::<usize>() + name_bytes(&consumer.principal)
}

fn keep_fitting(names: &mut Vec<String>) {
    let mut bytes = 0;
    names.retain(|it| {
        bytes += name_bytes(it);
        bytes <= LIST_BYTES_MAX
    });
}
