//! Describes administrative requests for the audit log: what was asked, never a record or a key.
//!
//! A request is described before it is checked, so its texts and lists are cut short.

use kelda_admission::auth::Authorizer;
use kelda_proto::v1::{
    self, partition_trim::Records, reset_offsets_request::Target, start_position::Position,
};
use serde_json::{Value, json};
use tonic::Request;

use super::methods::Rpc;

const TEXT_BYTES_MAX: usize = 256;
const ITEMS_MAX: usize = 16;

/// An administrative method. The table of methods names its fields.
pub(super) trait Audited: Rpc {
    fn fields(request: &Self::Request) -> Vec<(&'static str, Value)>;
}

/// Tells the audit log the fields that a request sets, as `topic="orders" partition_count=3`.
pub(super) fn audit<M: Audited>(request: &Request<M::Request>) {
    Authorizer::of(request.extensions()).audit_detail(|| detail(M::fields(request.get_ref())));
}

fn detail(fields: Vec<(&str, Value)>) -> String {
    let mut words = Vec::new();
    for (name, mut value) in fields {
        if let Value::Object(settings) = &mut value {
            settings.retain(|_, it| !it.is_null());
        }
        if !matches!(value, Value::Null | Value::Bool(false)) && value != "" {
            words.push(format!("{name}={value}"));
        }
    }
    words.join(" ")
}

/// A field that the audit log may show. Bytes and records are none, so the table cannot name them.
pub(super) trait Shown {
    fn shown(&self) -> Value;
}

impl<T: Shown> Shown for Option<T> {
    fn shown(&self) -> Value {
        self.as_ref().map_or(Value::Null, T::shown)
    }
}

impl<T: Shown + ?Sized> Shown for &T {
    fn shown(&self) -> Value {
        T::shown(self)
    }
}

macro_rules! shown {
    ($it:ident; $($($type:ty),+ => $value:expr;)+) => {$($(
        impl Shown for $type {
            fn shown(&self) -> Value {
                let $it = self;
                json!($value)
            }
        }
    )+)+};
}

shown! { it;
    bool, i32, i64, u32, u64, usize, v1::TopicConfig, v1::QueueConfig => it;
    str, String => text(it);
    Vec<String> => list(it, |it| text(it).to_owned());
    Vec<i32> => list(it, i32::to_string);
    Vec<v1::PartitionTrim> => list(it, trim);
    Vec<v1::OffsetReset> => list(it, |it| format!("{}/{}:{}", text(&it.topic), it.partition, it.to_offset));
    v1::Schema => json!({ "message_name": text(&it.message_name), "bytes": it.descriptor_set.len() });
    v1::SchemaConfig => schema_config(*it);
    v1::QuotaKey => quota_key(it);
    v1::StartPosition => target(Target::Position(*it));
    Target => target(*it);
}

pub(super) fn count<T>(items: &[T]) -> usize {
    items.len()
}

pub(super) fn nonzero<T: Default + PartialEq>(number: &T) -> Option<&T> {
    (*number != T::default()).then_some(number)
}

pub(super) fn switch(is_on: &Option<bool>) -> Option<&str> {
    is_on.map(|it| if it { "on" } else { "off" })
}

pub(super) fn filter(filter: &Option<String>) -> Option<&str> {
    let filter = filter.as_deref()?;
    Some(if filter.is_empty() { "(none)" } else { filter })
}

pub(super) fn mode(mode: &i32) -> Option<String> {
    nonzero(mode).map(|it| v1::GroupMode::try_from(*it).unwrap_or_default().to_string())
}

fn schema_config(config: v1::SchemaConfig) -> Value {
    let validation = (config.validation != 0).then(|| config.validation().to_string());
    json!({ "validation": validation, "allow_unknown_fields": config.allow_unknown_fields })
}

fn text(text: &str) -> &str {
    let mut starts = text.char_indices().map(|(start, _)| start);
    &text[..starts
        .find(|it| *it >= TEXT_BYTES_MAX)
        .unwrap_or(text.len())]
}

fn list<T>(items: &[T], describe: impl Fn(&T) -> String) -> String {
    let mut shown: Vec<_> = items.iter().take(ITEMS_MAX).map(describe).collect();
    if items.len() > ITEMS_MAX {
        shown.push(format!("and {} more", items.len() - ITEMS_MAX));
    }
    shown.join(", ")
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
    use crate::methods::{DeleteRecords, RedriveDeadLetters};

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
        assert_eq!(
            detail(RedriveDeadLetters::fields(&redrive)),
            r#"group="mail\n" start_offset=0"#
        );
    }

    #[test]
    fn a_huge_request_has_a_short_detail() {
        let trim = v1::DeleteRecordsRequest {
            topic: "€".repeat(100_000),
            partitions: vec![v1::PartitionTrim::default(); 1000],
            topic_id: None,
        };
        let detail = detail(DeleteRecords::fields(&trim));
        assert!(
            detail.len() < 400 && detail.contains("and 984 more"),
            "{detail}"
        );
    }
}
