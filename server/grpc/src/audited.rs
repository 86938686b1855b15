//! Describes administrative requests for the audit log: what was asked, never a record or a key.
//!
//! A request is described before it is checked, so its texts and lists are cut short.

use kelda_admission::auth::Authorizer;
use kelda_proto::v1::{
    self, partition_trim::Records, reset_offsets_request::Target, start_position::Position,
};
use serde_json::{Value, json};
use tonic::Request;

const TEXT_BYTES_MAX: usize = 256;
const ITEMS_MAX: usize = 16;

/// An administrative request.
pub(super) trait Audited {
    fn fields(&self) -> Vec<(&'static str, Value)>;
}

/// Tells the audit log the fields that a request sets, as `topic="orders" partition_count=3`.
pub(super) fn audit(request: &Request<impl Audited>) {
    Authorizer::of(request.extensions()).audit_detail(|| detail(request.get_ref()));
}

fn detail(request: &impl Audited) -> String {
    let mut words = Vec::new();
    for (name, mut value) in request.fields() {
        if let Value::Object(settings) = &mut value {
            settings.retain(|_, it| !it.is_null());
        }
        if !matches!(value, Value::Null | Value::Bool(false)) && value != "" {
            words.push(format!("{name}={value}"));
        }
    }
    words.join(" ")
}

macro_rules! audited {
    ($it:ident; $($request:ident { $($name:ident: $value:expr),+ $(,)? })+) => {$(
        impl Audited for v1::$request {
            fn fields(&self) -> Vec<(&'static str, Value)> {
                let $it = self;
                vec![$((stringify!($name), json!($value))),+]
            }
        }
    )+};
}

audited! { it;
    CreateTopicRequest {
        topic: text(&it.name),
        partition_count: it.partition_count,
        replication_factor: it.replication_factor,
        config: it.config,
        validate_only: it.validate_only,
        schema: it.schema.as_ref().map(schema),
        schema_config: it.schema_config.map(schema_config),
        if_not_exists: it.if_not_exists,
    }
    UpdateSchemaRequest {
        topic: text(&it.topic),
        schema: it.schema.as_ref().map(schema),
        config: it.config.map(schema_config),
        replace: it.replace,
        revert_to_version: (it.revert_to_version != 0).then_some(it.revert_to_version),
        force: it.force,
        validate_only: it.validate_only,
    }
    DeleteSchemaRequest { topic: text(&it.topic), force: it.force }
    UpdateTopicRequest {
        topic: text(&it.name),
        partition_count: it.partition_count,
        replication_factor: it.replication_factor,
        config: it.config,
        update_mask: it.update_mask.as_ref().map(|it| texts(&it.paths)),
    }
    DeleteTopicRequest { topic: text(&it.name) }
    AddPartitionsRequest { topic: text(&it.name), partition_count: it.partition_count }
    DeleteRecordsRequest { topic: text(&it.topic), partitions: list(&it.partitions, trim) }
    CompactTopicRequest { topic: text(&it.topic) }
    AbortTransactionRequest { transaction_id: text(&it.transaction_id) }
    PutScheduleRequest {
        topic: text(&it.topic),
        name: text(&it.name),
        interval_ms: it.config.as_ref().map(|it| it.interval_ms).filter(|it| *it != 0),
        cron: it.config.as_ref().map(|it| text(&it.cron)),
        time_zone: it.config.as_ref().map(|it| text(&it.time_zone)),
        paused: it.paused.map(switch),
        creator: it.creator.as_ref().map(|it| text(&it.principal)),
        if_not_exists: it.if_not_exists,
        validate_only: it.validate_only,
    }
    PauseScheduleRequest { topic: text(&it.topic), name: text(&it.name), resume: it.resume }
    DeleteScheduleRequest { topic: text(&it.topic), name: text(&it.name) }
    DrainNodeRequest { node_id: it.node_id, undo: it.undo }
    RemoveNodeRequest { node_id: it.node_id, force: it.force }
    TransferLeadershipRequest { topic: text(&it.topic), partition: it.partition, node_id: it.node_id }
    RecoverPartitionRequest { topic: text(&it.topic), partition: it.partition, survivor_id: it.survivor_id }
    SetQuotaRequest {
        key: it.quota.as_ref().and_then(|it| it.key.as_ref()).map(quota_key),
        per_second: it.quota.as_ref().map(|it| it.per_second),
    }
    DeleteQuotaRequest { key: it.key.as_ref().map(quota_key) }
    CreateGroupRequest {
        group: text(&it.group),
        topics: it.topics.as_ref().map(|it| texts(&it.names)),
        prefix: it.topics.as_ref().map(|it| text(&it.prefix)),
        mode: (it.mode != 0).then(|| it.mode().to_string()),
        start: it.start.map(|it| target(Target::Position(it))),
        config: it.config,
        skip_damaged: it.skip_damaged,
        priorities: it.priorities.as_ref().map(|it| it.topics.len()),
        key_interval_ms: it.key_interval_ms,
        filter: it.filter.as_deref().map(filter),
        if_not_exists: it.if_not_exists,
        validate_only: it.validate_only,
    }
    UpdateGroupRequest {
        group: text(&it.group),
        topics: it.topics.as_ref().map(|it| texts(&it.names)),
        prefix: it.topics.as_ref().map(|it| text(&it.prefix)),
        config: it.config,
        paused: it.paused.map(switch),
        skip_damaged: it.skip_damaged.map(switch),
        priorities: it.priorities.as_ref().map(|it| it.topics.len()),
        key_interval_ms: it.key_interval_ms,
        filter: it.filter.as_deref().map(filter),
        undeclare: texts(&it.undeclare),
        validate_only: it.validate_only,
    }
    DeleteGroupRequest { group: text(&it.group) }
    ResetGroupsPartitionRequest { partition: it.partition }
    ResetOffsetsRequest {
        group: text(&it.group),
        topic: text(&it.topic),
        partitions: list(&it.partitions, i32::to_string),
        to: it.target.map(target),
        previewed: (!it.previewed.is_empty()).then(|| list(&it.previewed, previewed)),
        dry_run: it.dry_run,
        force: it.force,
    }
    CancelScheduledRequest { group: text(&it.group), topic: text(&it.topic), partition: it.partition, offset: it.offset }
    RetryDeadLettersRequest { group: text(&it.group), start_offset: it.start_offset, end_offset: it.end_offset }
    RedriveDeadLettersRequest {
        group: text(&it.group),
        topic: text(&it.topic),
        start_offset: it.start_offset,
        end_offset: it.end_offset,
    }
    PurgeDeadLettersRequest { group: text(&it.group), end_offset: it.end_offset }
    DiscardDeadLetterRequest { group: text(&it.group), offset: it.offset }
    ExportGroupRequest { group: text(&it.group) }
    BeginRestoreRequest { topic: text(&it.name), source: it.source.as_ref().map(|it| text(&it.name)) }
    RestoreRecordsRequest { topic: text(&it.topic), partition: it.partition, batches: it.batches.len() }
    ImportGroupRequest { group: it.page.as_ref().map(|it| text(&it.group)) }
    FinishRestoreRequest { topic: text(&it.topic) }
    ReleaseTopicRequest { topic: text(&it.topic) }
}

fn schema(schema: &v1::Schema) -> Value {
    json!({ "message_name": text(&schema.message_name), "bytes": schema.descriptor_set.len() })
}

fn schema_config(config: v1::SchemaConfig) -> Value {
    let validation = (config.validation != 0).then(|| config.validation().to_string());
    json!({ "validation": validation, "allow_unknown_fields": config.allow_unknown_fields })
}

fn previewed(reset: &v1::OffsetReset) -> String {
    format!(
        "{}/{}:{}",
        text(&reset.topic),
        reset.partition,
        reset.to_offset
    )
}

fn text(text: &str) -> &str {
    let mut starts = text.char_indices().map(|(start, _)| start);
    &text[..starts
        .find(|it| *it >= TEXT_BYTES_MAX)
        .unwrap_or(text.len())]
}

fn texts(texts: &[String]) -> String {
    list(texts, |it| text(it).to_owned())
}

fn list<T>(items: &[T], describe: impl Fn(&T) -> String) -> String {
    let mut shown: Vec<_> = items.iter().take(ITEMS_MAX).map(describe).collect();
    if items.len() > ITEMS_MAX {
        shown.push(format!("and {} more", items.len() - ITEMS_MAX));
    }
    shown.join(", ")
}

fn filter(filter: &str) -> &str {
    if filter.is_empty() {
        "(none)"
    } else {
        text(filter)
    }
}

fn switch(is_on: bool) -> &'static str {
    if is_on { "on" } else { "off" }
}

fn trim(trim: &v1::PartitionTrim) -> String {
    match trim.records {
        Some(Records::BeforeOffset(offset)) => format!("{} before {offset}", trim.partition),
        Some(Records::All(true)) => format!("{} all", trim.partition),
        _ => trim.partition.to_string(),
    }
}

fn quota_key(key: &v1::QuotaKey) -> Value {
    let (scope, kind) = (key.scope().as_str_name(), key.kind().as_str_name());
    json!({ "scope": scope, "name": key.name.as_deref().map(text), "kind": kind })
}

fn target(target: Target) -> String {
    match target {
        Target::AgoMs(ago_ms) => format!("{ago_ms} ms ago"),
        Target::Position(start) => match start.position {
            Some(Position::Offset(offset)) => format!("offset {offset}"),
            Some(Position::TimestampMs(time_ms)) => format!("time {time_ms} ms"),
            Some(Position::Boundary(it)) if it == i32::from(v1::Boundary::Latest) => {
                "latest".to_owned()
            }
            _ => "earliest".to_owned(),
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_detail_has_what_was_asked_and_no_key() {
        let filter = v1::DeadLetterFilter {
            key: Some("customer-7".into()),
            ..Default::default()
        };
        let redrive = v1::RedriveDeadLettersRequest {
            group: "mail\n".to_owned(),
            filter: Some(filter),
            ..Default::default()
        };
        assert_eq!(detail(&redrive), r#"group="mail\n" start_offset=0"#);
    }

    #[test]
    fn a_huge_request_has_a_short_detail() {
        let trim = v1::DeleteRecordsRequest {
            topic: "€".repeat(100_000),
            partitions: vec![v1::PartitionTrim::default(); 1000],
            topic_id: None,
        };
        let detail = detail(&trim);
        assert!(
            detail.len() < 400 && detail.contains("and 984 more"),
            "{detail}"
        );
    }
}
