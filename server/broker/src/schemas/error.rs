//! The refusals of typed topics.

use std::fmt::{self, Display};

use kelda_machine::catalog::TOPIC_SCHEMA_BYTES_MAX;
use kelda_proto::{
    limits::SCHEMA_VERSIONS_MAX,
    v1::{RecordViolation, SchemaIncompatibility},
};

/// Why a call about a schema failed.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
#[allow(missing_docs, reason = "the messages explain the fields")]
pub enum SchemaError {
    #[error("invalid schema: {0}")]
    Invalid(String),
    #[error("the schema cannot read earlier values of topic {topic}: {}", list(.reasons))]
    Incompatible {
        topic: String,
        reasons: Vec<SchemaIncompatibility>,
    },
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
    pub(super) fn invalid(cause: impl Display) -> Self {
        Self::Invalid(cause.to_string())
    }

    pub(super) fn not_found(topic: &str, version: i32) -> Self {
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
