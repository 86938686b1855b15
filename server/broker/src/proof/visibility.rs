//! Keeps the things that a caller may not describe out of its lists and errors.

use kelda_admission::auth::Authorizer;
use kelda_proto::{
    GROUPS_TOPIC, errors, rpc,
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
        match &mut error {
            Error::BacklogFull { group, .. } => _ = group.take_if(|it| !self.has_group(it)),
            Error::QuorumLost { topic, .. } if !self.has_topic(topic) => {
                HIDDEN_NAME.clone_into(topic);
            }
            Error::InPart(failure) => **failure = self.redact(Error::clone(failure)),
            Error::Remote(status) if ErrorReason::of(status) == ErrorReason::BacklogFull => {
                return self.without_hidden_group(status).unwrap_or(error);
            }
            _ => {}
        }
        error
    }

    /// The leader of a partition does not know for whom a batch was forwarded.
    fn without_hidden_group(&self, backlog_full: &rpc::Status) -> Option<Error> {
        let metadata = errors::metadata(backlog_full);
        let group = metadata.get("group").filter(|it| !self.has_group(it))?;
        let value = |key: &str| metadata.get(key).cloned().unwrap_or_default();
        Some(Error::BacklogFull {
            topic: value("topic"),
            partition: PartitionNumber(value("partition").parse().unwrap_or_default()),
            limit_bytes: value("limit_bytes").parse().unwrap_or_default(),
            group: None,
            // Only then does the advice not name the consumer group.
            is_held: !backlog_full
                .message
                .contains(&format!("consumer group {group}")),
        })
    }
}
