//! Keeps the things that a caller may not describe out of its lists and errors.

use kelda_admission::{auth::Authorizer, reply::Reply};
use kelda_proto::{
    DEAD_LETTER_SUFFIX, GROUPS_TOPIC,
    v1::{self, ErrorReason, QuotaScope},
};
use kelda_types::{
    PartitionNumber,
    access::{AUDIT_TOPIC, Operation, Resource},
};

use crate::Error;

/// Stands for a name that the caller may not see. No topic or consumer group can have it.
pub(crate) const HIDDEN_NAME: &str = "(hidden)";

/// The things that one caller may see. It follows changes of grants.
#[derive(Clone)]
pub struct Visibility(Authorizer);

impl Visibility {
    /// That of a caller.
    pub fn of(authorizer: &Authorizer) -> Self {
        Self(authorizer.clone())
    }

    /// For the broker's own work.
    pub(crate) fn own() -> Self {
        Self(Authorizer::unrestricted())
    }

    /// That of a request that was not authenticated, which sees nothing.
    pub(crate) fn none() -> Self {
        Self(Authorizer::of(&Default::default()))
    }

    /// Whether it sees figures of the whole cluster.
    pub fn has_cluster(&self) -> bool {
        self.has(Resource::Cluster)
    }

    /// Whether it sees a topic.
    pub fn has_topic(&self, name: &str) -> bool {
        self.has(Resource::Topic(name))
    }

    /// Whether it sees a consumer group.
    pub fn has_group(&self, name: &str) -> bool {
        self.has(Resource::ConsumerGroup(name))
    }

    /// Whether it may read the dead letters of a consumer group that it sees.
    pub(crate) fn has_dead_letters(&self, group: &str) -> bool {
        let topic = format!("{group}{DEAD_LETTER_SUFFIX}");
        self.0.allows(Operation::Consume, Resource::Topic(&topic))
    }

    /// Whether it sees every topic, also the internal ones.
    pub fn has_all_topics(&self) -> bool {
        self.has(Resource::TopicPrefix(""))
            && self.has_topic(GROUPS_TOPIC)
            && self.has_topic(AUDIT_TOPIC)
    }

    /// Whether it sees all of a resource.
    pub fn has(&self, resource: Resource<'_>) -> bool {
        self.0.allows(Operation::Describe, resource)
    }

    pub(crate) fn has_quota(&self, key: &v1::QuotaKey) -> bool {
        match (key.scope(), &key.name) {
            (QuotaScope::Topic, Some(topic)) => self.has_topic(topic),
            (QuotaScope::Principal, Some(name)) => {
                self.0.allows(Operation::Manage, Resource::Cluster)
                    || self.0.principal().is_some_and(|it| it.to_string() == *name)
            }
            _ => true,
        }
    }

    /// An error without the names that the caller may not see.
    pub fn redact(&self, mut error: Error) -> Error {
        let reason = error.reason();
        match &mut error {
            Error::QuorumLost { topic, .. } if !self.has_topic(topic) => {
                HIDDEN_NAME.clone_into(topic);
            }
            Error::BacklogFull { group, .. } => _ = group.take_if(|it| !self.has_group(it)),
            Error::InPart(failure) => **failure = self.redact(Error::clone(failure)),
            _ if reason == ErrorReason::BacklogFull => {
                if let Some(redacted) = self.without_hidden_group(&error.reply()) {
                    return error.item().into_iter().fold(redacted, Error::in_item);
                }
            }
            _ => {}
        }
        error
    }

    /// The leader of a partition does not know for whom a batch was forwarded.
    fn without_hidden_group(&self, backlog_full: &Reply) -> Option<Error> {
        let group: String = backlog_full.get("group")?;
        (!self.has_group(&group)).then(|| Error::BacklogFull {
            topic: backlog_full.get("topic").unwrap_or_default(),
            partition: PartitionNumber(backlog_full.get("partition").unwrap_or_default()),
            limit_bytes: backlog_full.get("limit_bytes").unwrap_or_default(),
            group: None,
            // Only then does the advice not name the consumer group. Its name may be cut off, and no name has a space.
            is_held: !backlog_full.message().contains(" consumer group "),
            is_staged: false,
        })
    }
}
