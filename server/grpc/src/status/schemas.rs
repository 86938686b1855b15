//! The errors of typed topics, with their details.

use kelda_admission::reply::Reply;
use kelda_broker::{InvalidRecords, SchemaError};
use kelda_proto::v1::ErrorReason;

pub(super) fn of_schema(error: &SchemaError) -> Reply {
    let say = |reason| Reply::new(reason, error.to_string());
    match error {
        SchemaError::Invalid(_) => say(ErrorReason::InvalidSchema),
        SchemaError::Incompatible { topic, reasons } => {
            let reply = say(ErrorReason::IncompatibleSchema)
                .with("topic", topic)
                .with("count", &reasons.len());
            reasons.iter().fold(reply, |reply, it| {
                reply.with_violation(&*it.path, format!("{}: {}", it.rule, it.cause))
            })
        }
        SchemaError::NotFound { topic, version } => say(ErrorReason::SchemaNotFound)
            .with("topic", topic)
            .with("version", version),
        SchemaError::Changed => say(ErrorReason::NotReady),
        SchemaError::LimitReached { limit } => say(ErrorReason::LimitReached)
            .with("limit", limit)
            .with_quota("schemas"),
    }
}

pub(super) fn of_records(invalid: &InvalidRecords) -> Reply {
    let first = invalid.listed.first().cloned().unwrap_or_default();
    let reply = Reply::new(ErrorReason::InvalidRecord, invalid.to_string())
        .with("record_index", &first.record_index)
        .with("field", &first.field)
        .with("rule", &first.rule)
        .with("cause", &first.cause)
        .with("count", &invalid.count)
        .with("version", &invalid.version);
    invalid.listed.iter().fold(reply, |reply, it| {
        let dot = if it.field.is_empty() { "" } else { "." };
        let path = format!("records[{}].value{dot}{}", it.record_index, it.field);
        reply.with_violation(path, format!("{}: {}", it.rule, it.cause))
    })
}
