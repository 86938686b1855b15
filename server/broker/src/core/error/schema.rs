//! The refusals of typed topics.

use std::fmt::{self, Display};

use kelda_machine::catalog::TOPIC_SCHEMA_BYTES_MAX;
use kelda_proto::{
    limits::SCHEMA_VERSIONS_MAX,
    v1::{RecordViolation, SchemaDependents, SchemaIncompatibility},
};

/// An error names consumer groups up to this length, so that its advice is not cut off. Any one name fits.
const NAMES_BYTES_MAX: usize = 200;

/// Why a call about a schema failed.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
#[allow(missing_docs, reason = "the messages explain the fields")]
pub enum SchemaError {
    #[error("invalid schema: {0}")]
    Invalid(String),
    #[error("the schema cannot read earlier values of topic {topic}{}: {}", way_back(.topic, *.earlier_version), list(.reasons))]
    Incompatible {
        topic: String,
        reasons: Vec<SchemaIncompatibility>,
        /// The version that the schema equals; 0: none.
        earlier_version: i32,
    },
    #[error("this change would break the {}: change the filters first, or force the change with --force", in_use(.dependents))]
    InUse {
        topic: String,
        dependents: SchemaDependents,
    },
    #[error(
        "this change may break filters on topic {topic}, and not all consumer groups could be checked in time: try again, or force the change with --force"
    )]
    Unchecked { topic: String },
    /// Version 0 is the newest.
    #[error("topic {topic} has no {}", missing(*.version))]
    NotFound { topic: String, version: i32 },
    #[error("the topic's schema changed during the call: try again")]
    Changed,
    #[error("{}", full(*.limit))]
    LimitReached { limit: usize },
}

/// The records of a produce that do not fit the schema of its topic.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub struct InvalidRecords {
    /// Topic.
    pub topic: String,
    /// Version of the schema.
    pub version: i32,
    /// Their number.
    pub count: usize,
    /// The first of them, at least one.
    pub listed: Vec<RecordViolation>,
}

impl SchemaError {
    /// The number of these consumer groups, and the first names.
    pub(crate) fn name_some(dependents: &SchemaDependents) -> (usize, Vec<&str>) {
        let mut bytes = 0;
        let names = dependents.groups.iter().map(|it| it.group.as_str());
        let names = names.take_while(|it| {
            bytes += it.len() + 2;
            bytes <= NAMES_BYTES_MAX + 2
        });
        let others = dependents.other_count.unsigned_abs() as usize;
        (dependents.groups.len() + others, names.collect())
    }

    pub(crate) fn invalid(cause: impl Display) -> Self {
        Self::Invalid(cause.to_string())
    }

    pub(crate) fn not_found(topic: &str, version: i32) -> Self {
        Self::NotFound {
            topic: topic.to_owned(),
            version,
        }
    }
}

impl Display for InvalidRecords {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let first = self.listed.first().cloned().unwrap_or_default();
        let (index, topic) = (first.record_index, &self.topic);
        write!(
            f,
            "record {index} does not fit the schema of topic {topic}: "
        )?;
        if !first.field.is_empty() {
            write!(f, "{}: ", first.field)?;
        }
        write!(f, "{} [{}]", first.cause, first.rule)?;
        if self.count > 1 {
            write!(f, "; {} records are invalid", self.count)?;
        }
        Ok(())
    }
}

fn list(reasons: &[SchemaIncompatibility]) -> String {
    let line = |it: &SchemaIncompatibility| format!("{}: {} [{}]", it.path, it.cause, it.rule);
    reasons.iter().map(line).collect::<Vec<_>>().join("; ")
}

fn way_back(topic: &str, version: i32) -> String {
    match version {
        0 => String::new(),
        _ => format!(
            " (it is version {version}: go back with kelda schema revert {topic} --to {version})"
        ),
    }
}

fn in_use(dependents: &SchemaDependents) -> String {
    let (count, names) = SchemaError::name_some(dependents);
    let (more, names) = (count - names.len(), names.join(", "));
    match (count, more) {
        (1, 0) => format!("filter of consumer group {names}"),
        (1, _) => "filter of a consumer group that you may not describe".to_owned(),
        (_, 0) => format!("filters of the consumer groups {names}"),
        _ if more == count => {
            format!("filters of {count} consumer groups that you may not describe")
        }
        _ => format!("filters of the consumer groups {names} and {more} more"),
    }
}

fn missing(version: i32) -> String {
    match version {
        0 => "schema: give it one with kelda schema update".to_owned(),
        _ => format!("version {version} of a schema: list its versions and choose one"),
    }
}

fn full(limit: usize) -> String {
    let (mib, advice) = (
        limit >> 20,
        "drop the earlier ones with kelda schema update --replace",
    );
    match limit {
        SCHEMA_VERSIONS_MAX => format!("a schema may have {limit} versions: {advice}"),
        TOPIC_SCHEMA_BYTES_MAX => format!("the versions of a schema may take {mib} MiB: {advice}"),
        _ => format!("the schemas of a cluster may take {mib} MiB: delete some first"),
    }
}
