//! Operations, and the resources that they act on.

use std::{fmt, sync::Arc};

use kelda_proto::{
    limits::{GROUP_NAME_BYTES_MAX, TOPIC_NAME_BYTES_MAX},
    v1::{self, ResourceKind},
};

use super::{AUDIT_TOPIC, Invalid, Principal, ensure};

/// An operation on a resource.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Permission {
    /// The kind of resource.
    pub scope: Scope,
    /// Its name or prefix; empty for the cluster.
    pub name: Arc<str>,
    /// The operation.
    pub operation: Operation,
}

/// The operations of [`v1::Operation`], with their numbers there.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Operation {
    /// See a resource.
    Describe = 1,
    /// Append to a topic.
    Produce,
    /// Read a topic, or be a member of a consumer group.
    Consume,
    /// Create a topic.
    Create,
    /// Create, change or delete a resource.
    Manage,
    /// Read the audit log.
    Audit,
    /// Back the cluster up.
    Backup,
    /// Do everything.
    Admin,
}

/// The object of an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Resource<'a> {
    /// The cluster.
    Cluster,
    /// One topic.
    Topic(&'a str),
    /// All present and future topics whose names start with this, except internal ones.
    TopicPrefix(&'a str),
    /// One consumer group.
    ConsumerGroup(&'a str),
    /// All present and future consumer groups whose names start with this.
    ConsumerGroupPrefix(&'a str),
}

/// A [`Resource`] without its name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Scope {
    /// The cluster.
    Cluster,
    /// One topic.
    Topic,
    /// Topics by prefix.
    TopicPrefix,
    /// One consumer group.
    ConsumerGroup,
    /// Consumer groups by prefix.
    ConsumerGroupPrefix,
}

impl Permission {
    /// Takes any name, since a refusal also names permissions that nobody can have.
    pub fn new(operation: Operation, resource: Resource<'_>) -> Self {
        let (scope, name) = resource.split();
        Self {
            scope,
            name: name.into(),
            operation,
        }
    }

    /// The resource.
    pub fn resource(&self) -> Resource<'_> {
        match self.scope {
            Scope::Cluster => Resource::Cluster,
            Scope::Topic => Resource::Topic(&self.name),
            Scope::TopicPrefix => Resource::TopicPrefix(&self.name),
            Scope::ConsumerGroup => Resource::ConsumerGroup(&self.name),
            Scope::ConsumerGroupPrefix => Resource::ConsumerGroupPrefix(&self.name),
        }
    }

    /// The name, with `*` after a prefix.
    pub fn pattern(&self) -> String {
        let star = if self.scope.is_prefix() { "*" } else { "" };
        format!("{}{star}", self.name)
    }

    /// The command that grants it, quoted for a shell. If no grant can name it, the command has a placeholder.
    pub fn command_for(&self, principal: &Principal) -> String {
        format!(
            "kelda auth grant {} {}",
            quoted(principal.as_str()),
            self.option()
        )
    }

    fn option(&self) -> String {
        // A caller who asks for the topic "*" must not get an administrator to paste a grant for all topics.
        let pattern = match self.check_name() {
            Ok(()) => quoted(&self.pattern()),
            Err(_) => "NAME".to_owned(),
        };
        let joint = if self.name.starts_with('-') { '=' } else { ' ' };
        let is_audit = self.resource() == Resource::Topic(AUDIT_TOPIC);
        match (self.scope.kind(), self.operation) {
            (_, Operation::Admin) => "--admin".to_owned(),
            (_, Operation::Manage) if is_audit => "--admin".to_owned(),
            (_, Operation::Consume) if is_audit => "--cluster audit".to_owned(),
            (ResourceKind::Cluster, operation) => format!("--cluster {operation}"),
            (ResourceKind::Topic, operation) => format!("--{operation}{joint}{pattern}"),
            (_, Operation::Consume) => format!("--group{joint}{pattern}"),
            (_, operation) => format!("--{operation}-group{joint}{pattern}"),
        }
    }

    /// Checks that a grant can have it.
    ///
    /// # Errors
    /// If its resource lacks the operation, or cannot have the name.
    pub fn check(&self) -> Result<(), Invalid> {
        use Operation::{Admin, Audit, Backup, Consume, Create, Describe, Manage, Produce};
        let (operations, rule): (&[_], _) = match self.scope.kind() {
            ResourceKind::Topic => (
                &[Describe, Produce, Consume, Create, Manage],
                "the operations on a topic are describe, produce, consume, create and manage",
            ),
            ResourceKind::ConsumerGroup => (
                &[Describe, Consume, Manage],
                "the operations on a consumer group are describe, consume and manage",
            ),
            _ => (
                &[Describe, Manage, Audit, Backup, Admin],
                "the operations on the cluster are describe, manage, audit, backup and admin",
            ),
        };
        ensure(operations.contains(&self.operation), rule)?;
        self.check_name()
    }

    fn check_name(&self) -> Result<(), Invalid> {
        let (bytes_max, rule) = match self.scope.kind() {
            ResourceKind::Topic => (
                TOPIC_NAME_BYTES_MAX,
                "a topic name must have 1 to 249 characters",
            ),
            ResourceKind::ConsumerGroup => (
                GROUP_NAME_BYTES_MAX,
                "a consumer group name must have 1 to 200 characters",
            ),
            _ => return ensure(self.name.is_empty(), "the cluster has no name"),
        };
        let bytes_min = usize::from(!self.scope.is_prefix());
        ensure((bytes_min..=bytes_max).contains(&self.name.len()), rule)?;
        ensure(
            has_only(&self.name, b"._-"),
            "a name or prefix may only contain letters a-z and A-Z, digits, '.', '_' and '-'",
        )
    }
}

fn has_only(text: &str, symbols: &[u8]) -> bool {
    text.bytes()
        .all(|it| it.is_ascii_alphanumeric() || symbols.contains(&it))
}

fn quoted(word: &str) -> String {
    if has_only(word, b"._-:/@") {
        word.to_owned()
    } else {
        format!("'{}'", word.replace('\'', r"'\''"))
    }
}

impl fmt::Display for Permission {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} on {}", self.operation, self.resource())
    }
}

impl TryFrom<&v1::Permission> for Permission {
    type Error = Invalid;

    fn try_from(given: &v1::Permission) -> Result<Self, Invalid> {
        let is_given =
            |it: &Scope| (it.kind(), it.is_prefix()) == (given.resource_kind(), given.prefix);
        let scope = Scope::ALL.into_iter().find(is_given);
        let operation = Operation::ALL
            .into_iter()
            .find(|it| *it as i32 == given.operation);
        let permission = Self {
            scope: scope.ok_or(Invalid(
                "the resource must be a topic, a consumer group, or the cluster without a prefix",
            ))?,
            name: given.name.as_str().into(),
            operation: operation.ok_or(Invalid("the operation is missing or unknown"))?,
        };
        permission.check().map(|()| permission)
    }
}

impl From<&Permission> for v1::Permission {
    fn from(permission: &Permission) -> Self {
        Self {
            operation: permission.operation as i32,
            resource_kind: permission.scope.kind().into(),
            name: permission.name.to_string(),
            prefix: permission.scope.is_prefix(),
        }
    }
}

impl Operation {
    /// All of them, in ascending order.
    pub const ALL: [Self; 8] = [
        Self::Describe,
        Self::Produce,
        Self::Consume,
        Self::Create,
        Self::Manage,
        Self::Audit,
        Self::Backup,
        Self::Admin,
    ];

    /// Its name in lower case.
    pub fn name(self) -> &'static str {
        match self {
            Self::Describe => "describe",
            Self::Produce => "produce",
            Self::Consume => "consume",
            Self::Create => "create",
            Self::Manage => "manage",
            Self::Audit => "audit",
            Self::Backup => "backup",
            Self::Admin => "admin",
        }
    }
}

impl fmt::Display for Operation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl<'a> Resource<'a> {
    /// Its scope, and its name or prefix.
    pub fn split(self) -> (Scope, &'a str) {
        match self {
            Self::Cluster => (Scope::Cluster, ""),
            Self::Topic(name) => (Scope::Topic, name),
            Self::TopicPrefix(name) => (Scope::TopicPrefix, name),
            Self::ConsumerGroup(name) => (Scope::ConsumerGroup, name),
            Self::ConsumerGroupPrefix(name) => (Scope::ConsumerGroupPrefix, name),
        }
    }
}

impl fmt::Display for Resource<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = self.split().1.escape_debug();
        match self {
            Self::Cluster => f.write_str("the cluster"),
            Self::Topic(_) => write!(f, "topic {name}"),
            Self::TopicPrefix(_) => write!(f, "topics {name}*"),
            Self::ConsumerGroup(_) => write!(f, "consumer group {name}"),
            Self::ConsumerGroupPrefix(_) => write!(f, "consumer groups {name}*"),
        }
    }
}

impl Scope {
    /// All of them, in ascending order.
    pub const ALL: [Self; 5] = [
        Self::Cluster,
        Self::Topic,
        Self::TopicPrefix,
        Self::ConsumerGroup,
        Self::ConsumerGroupPrefix,
    ];

    /// Whether it goes with a prefix.
    pub fn is_prefix(self) -> bool {
        matches!(self, Self::TopicPrefix | Self::ConsumerGroupPrefix)
    }

    /// Its kind of resource, as errors and JSON name it.
    pub fn kind_name(self) -> &'static str {
        match self {
            Self::Cluster => "cluster",
            Self::Topic | Self::TopicPrefix => "topic",
            Self::ConsumerGroup | Self::ConsumerGroupPrefix => "consumer_group",
        }
    }

    fn kind(self) -> ResourceKind {
        match self {
            Self::Cluster => ResourceKind::Cluster,
            Self::Topic | Self::TopicPrefix => ResourceKind::Topic,
            Self::ConsumerGroup | Self::ConsumerGroupPrefix => ResourceKind::ConsumerGroup,
        }
    }
}
