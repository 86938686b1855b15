//! How schemas are shown.

use kelda_proto::v1::{SchemaSummary, SchemaVersion, UpdateSchemaResponse, ValidationStats};
use serde_json::{Value, json};

use super::{dependents, warnings};
use crate::commands::dlq::view::time;

/// Such as `shop.v1.Order, version 2`.
pub(crate) fn name(schema: &SchemaSummary) -> String {
    format!("{}, version {}", schema.message_name, schema.version)
}

pub(super) fn unknown_fields(schema: &SchemaSummary) -> String {
    let word = if schema.allow_unknown_fields {
        "allowed"
    } else {
        "invalid"
    };
    word.to_owned()
}

/// The lines of `topic describe`.
pub(crate) fn facts(
    schema: &SchemaSummary,
    stats: Option<&ValidationStats>,
) -> Vec<(&'static str, String)> {
    let mut facts = vec![
        ("schema", name(schema)),
        ("validation", schema.validation().to_string()),
        ("unknown fields", unknown_fields(schema)),
    ];
    let Some(stats) = stats else {
        return facts;
    };
    let more = if stats.incomplete {
        " or more: a node has not answered"
    } else {
        ""
    };
    facts.extend([
        (
            "checked records",
            format!("{}{more}", stats.checked_records),
        ),
        (
            "invalid records",
            format!(
                "{} stored, {} refused{more}",
                stats.counted_records, stats.refused_records
            ),
        ),
    ]);
    if let Some(last) = &stats.last_violation {
        let time = time(stats.last_violation_time_ms);
        let mut parts = vec![time.as_str(), &last.field, &last.cause];
        parts.retain(|it| !it.is_empty());
        facts.push((
            "last invalid",
            format!("{} [{}]", parts.join(": "), last.rule),
        ));
    }
    facts
}

pub(crate) fn stats_json(stats: &ValidationStats) -> Value {
    let last = stats.last_violation.as_ref().map(|it| {
        json!({ "field": it.field, "rule": it.rule, "cause": it.cause, "time_ms": stats.last_violation_time_ms })
    });
    json!({
        "checked_records": stats.checked_records,
        "counted_records": stats.counted_records,
        "refused_records": stats.refused_records,
        "last_violation": last,
        "incomplete": stats.incomplete,
    })
}

/// The schema in force, with its topic.
pub(super) fn current_json(topic: &str, schema: &SchemaSummary) -> Value {
    let mut json = json!(schema);
    json["topic"] = topic.into();
    json
}

/// The outcome of an update or a revert.
pub(super) fn updated_json(topic: &str, updated: &UpdateSchemaResponse) -> Value {
    let mut json = current_json(topic, &updated.current.clone().unwrap_or_default());
    json["created"] = updated.created.into();
    json["warnings"] = json!(warnings::of_response(updated));
    json["dependents"] = dependents::to_json(&updated.dependents.clone().unwrap_or_default());
    json
}

pub(super) fn version_json(topic: &str, version: &SchemaVersion) -> Value {
    json!({
        "topic": topic,
        "version": version.version,
        "message_name": version.schema.as_ref().map(|it| &it.message_name),
        "create_time_ms": version.create_time_ms,
        "sha256": version.sha256,
        "size_bytes": version.size_bytes,
    })
}
