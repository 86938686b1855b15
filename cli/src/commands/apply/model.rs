//! The two inputs of a plan: what a file wants, and what a cluster has.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
};

use kelda_proto::{
    DEAD_LETTER_SUFFIX,
    v1::{self, GroupMode, GroupTopics, QueueConfig, StartPosition, TopicConfig, ValidationMode},
};
use kelda_schema::Schema;
use kelda_server::{
    machine::topic_config::Effective,
    types::{
        access::{Permission, Scope},
        quota::{Key, Subject},
    },
};

use super::file::values::NO_FILTER;
use crate::{commands::group::selects, failure::Failure, parse::duration::human};

/// The filter of a consumer group, for a caller that may not describe all its topics.
pub(super) const HIDDEN: &str = "(hidden)";

/// Permissions by principal.
pub(super) type Grants = BTreeMap<String, BTreeSet<Permission>>;

/// The topic and the name of a schedule.
pub(super) type ScheduleId = (String, String);

/// The content of a file.
#[derive(Clone, Debug, Default)]
pub(super) struct Wanted {
    pub(super) prefixes: Vec<String>,
    pub(super) topics: BTreeMap<String, Topic>,
    pub(super) groups: BTreeMap<String, Group>,
    /// Whether it has these sections, even empty ones. Without one, it leaves that kind alone.
    pub(super) has_topics: bool,
    pub(super) has_groups: bool,
    /// Absent: the file leaves grants alone. The principals are as it spells them.
    pub(super) grants: Option<Grants>,
    pub(super) quotas: Option<BTreeMap<Key, i64>>,
    pub(super) schedules: Option<BTreeMap<ScheduleId, v1::PutScheduleRequest>>,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Topic {
    pub(super) partitions: Option<i32>,
    pub(super) replicas: Option<i32>,
    pub(super) config: TopicConfig,
    pub(super) typed: Option<Typed>,
}

#[derive(Clone, Debug)]
pub(super) struct Typed {
    pub(super) schema: Schema,
    pub(super) validation: ValidationMode,
    pub(super) allows_unknown: bool,
    /// A line for each rule that the broker cannot check.
    pub(super) unenforced: Vec<String>,
    /// The error for a step that needs the file to accept these rules, unless it does.
    pub(super) refusal: Option<String>,
}

#[derive(Clone, Debug)]
pub(super) struct Group {
    /// The names are sorted.
    pub(super) topics: GroupTopics,
    pub(super) mode: GroupMode,
    pub(super) start: Option<StartPosition>,
    pub(super) skips_damaged: bool,
    pub(super) priorities: v1::QueuePriorities,
    pub(super) key_interval_ms: i32,
    pub(super) declared: Settings,
    pub(super) initial: Settings,
}

/// A cluster as the caller sees it.
#[derive(Clone, Debug, Default)]
pub(super) struct Cluster {
    pub(super) topics: BTreeMap<String, v1::Topic>,
    /// Those that a plan may need, by topic.
    pub(super) schemas: BTreeMap<String, Schema>,
    /// By topic: the earlier version that the file's schema equals, if only a revert leads there.
    pub(super) reverts: BTreeMap<String, i32>,
    pub(super) groups: BTreeMap<String, v1::ConsumerGroup>,
    /// Absent: they were not read, or the cluster has no access control.
    pub(super) grants: Option<Grants>,
    /// The full names of the file's principals, as far as they are known.
    pub(super) principals: BTreeMap<String, String>,
    pub(super) quotas: BTreeMap<Key, i64>,
    /// With their headers in the order of names, as a file has them.
    pub(super) schedules: BTreeMap<ScheduleId, v1::Schedule>,
    /// The principals whose grants apply to the caller. None if it needs no grant.
    pub(super) caller: Vec<String>,
}

/// A reason to change nothing, and the keys that lead to its place in the file.
#[derive(Clone, Debug)]
pub(super) struct Problem {
    pub(super) path: Vec<String>,
    pub(super) failure: Failure,
}

/// A value of a consumer group that can be declared.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Setting {
    Lease,
    AttemptsMax,
    RetryDelay,
    RetryDelayMax,
    WindowRecords,
    BreakerPercent,
    Filter,
}

#[derive(Clone, Debug)]
pub(super) enum Value {
    Number(i32),
    Milliseconds(i32),
    Filter(String),
}

#[derive(Clone, Debug, Default)]
pub(super) struct Settings(pub(super) BTreeMap<Setting, Value>);

impl Wanted {
    pub(super) fn owns(&self, name: &str) -> bool {
        self.prefixes.iter().any(|it| name.starts_with(it))
    }

    pub(super) fn owns_topic(&self, name: &str) -> bool {
        self.has_topics && self.owns(name)
    }

    pub(super) fn owns_group(&self, name: &str) -> bool {
        self.has_groups && self.owns(name)
    }

    /// The cluster has no name, so only the empty prefix covers it.
    pub(super) fn owns_permission(&self, permission: &Permission) -> bool {
        self.owns(match permission.scope {
            Scope::Cluster => "",
            _ => &permission.name,
        })
    }

    pub(super) fn owns_quota(&self, key: &Key) -> bool {
        self.owns(match &key.subject {
            Subject::Topic(Some(name)) => name,
            _ => "",
        })
    }
}

impl Problem {
    pub(super) fn new(path: &[&str], failure: Failure) -> Self {
        Self {
            path: path.iter().map(ToString::to_string).collect(),
            failure,
        }
    }
}

/// Whether a consumer group reads a topic of this name.
pub(super) fn reads(group: &v1::ConsumerGroup, topic: &str) -> bool {
    let is_added = group.added_prefixes.iter().any(|it| topic.starts_with(it));
    group.topics.as_ref().is_some_and(|it| selects(it, topic))
        || (is_added && !topic.ends_with(DEAD_LETTER_SUFFIX))
}

/// The configuration of a topic with these keys. The broker makes dead-letter topics with a retention of their own.
pub(super) fn effective(topic: &str, given: TopicConfig) -> Effective {
    let forever = topic.ends_with(DEAD_LETTER_SUFFIX).then_some(-1);
    Effective::of(&TopicConfig {
        retention_ms: given.retention_ms.or(forever),
        ..given
    })
}

/// The configuration of a new topic until its consumer groups exist. It deletes nothing, and its odd limit tells the next run that a
/// killed one has left it.
pub(super) fn waiting(config: Effective) -> Effective {
    Effective {
        retention_ms: None,
        retention_bytes: Some(9999 << 40),
        keep_until_settled: false,
        ..config
    }
}

pub(super) fn is_waiting(config: Effective) -> bool {
    config == waiting(config)
}

impl Setting {
    pub(super) const ALL: [Self; 7] = [
        Self::Lease,
        Self::AttemptsMax,
        Self::RetryDelay,
        Self::RetryDelayMax,
        Self::WindowRecords,
        Self::BreakerPercent,
        Self::Filter,
    ];

    /// Its key in the file, its name in `ConsumerGroup.declared`, and its default.
    fn row(self) -> (&'static str, &'static str, Value) {
        use Value::{Filter, Milliseconds, Number};
        match self {
            Self::Lease => ("lease", "lease_ms", Milliseconds(30_000)),
            Self::AttemptsMax => ("attempts-max", "attempts_max", Number(5)),
            Self::RetryDelay => ("retry-delay", "retry_delay_ms", Milliseconds(1000)),
            Self::RetryDelayMax => (
                "retry-delay-max",
                "retry_delay_ms_max",
                Milliseconds(300_000),
            ),
            Self::WindowRecords => ("window-records", "window_records", Number(10_000)),
            Self::BreakerPercent => ("breaker-percent", "breaker_percent", Number(100)),
            Self::Filter => ("filter", "filter", Filter(String::new())),
        }
    }

    pub(super) fn key(self) -> &'static str {
        self.row().0
    }

    pub(super) fn field(self) -> &'static str {
        self.row().1
    }

    pub(super) fn default_value(self) -> Value {
        self.row().2
    }

    pub(super) fn is_declared_in(self, group: &v1::ConsumerGroup) -> bool {
        group.declared.iter().any(|it| it == self.field())
    }
}

impl Settings {
    pub(super) fn new(config: QueueConfig, filter: Option<String>) -> Self {
        let values = [
            config.lease_ms.map(Value::Milliseconds),
            config.attempts_max.map(Value::Number),
            config.retry_delay_ms.map(Value::Milliseconds),
            config.retry_delay_ms_max.map(Value::Milliseconds),
            config.window_records.map(Value::Number),
            config.breaker_percent.map(Value::Number),
            filter.map(Value::Filter),
        ];
        let both = Setting::ALL.into_iter().zip(values);
        Self(both.filter_map(|(key, it)| Some((key, it?))).collect())
    }

    /// The values in force.
    pub(super) fn of(group: &v1::ConsumerGroup) -> Self {
        Self::new(group.config.unwrap_or_default(), Some(group.filter.clone()))
    }

    pub(super) fn config(&self) -> QueueConfig {
        let number = |setting| match self.0.get(&setting)? {
            Value::Number(number) | Value::Milliseconds(number) => Some(*number),
            Value::Filter(_) => None,
        };
        QueueConfig {
            lease_ms: number(Setting::Lease),
            attempts_max: number(Setting::AttemptsMax),
            retry_delay_ms: number(Setting::RetryDelay),
            retry_delay_ms_max: number(Setting::RetryDelayMax),
            window_records: number(Setting::WindowRecords),
            breaker_percent: number(Setting::BreakerPercent),
        }
    }

    pub(super) fn filter(&self) -> Option<String> {
        match self.0.get(&Setting::Filter)? {
            Value::Filter(text) => Some(text.clone()),
            _ => None,
        }
    }
}

impl PartialEq for Value {
    /// Filters are compared by meaning.
    fn eq(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Filter(a), Self::Filter(b)) => a == b || kelda_cel::same_meaning(a, b),
            (Self::Number(a), Self::Number(b)) | (Self::Milliseconds(a), Self::Milliseconds(b)) => {
                a == b
            }
            _ => false,
        }
    }
}

impl fmt::Display for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Number(number) => write!(f, "{number}"),
            Self::Milliseconds(ms) => f.write_str(&human((*ms).into())),
            Self::Filter(text) if text.is_empty() => f.write_str(NO_FILTER),
            Self::Filter(text) => f.write_str(&text.replace('\n', " ")),
        }
    }
}
