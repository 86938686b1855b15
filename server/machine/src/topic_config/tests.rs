//! Defaults, rules and updates of the settings of a topic.

use kelda_proto::limits::{BATCH_BYTES_MAX, IDEMPOTENCY_WINDOW_MS_MAX, RECORD_BYTES_MAX};
use prost::Message;
use prost_types::{FileDescriptorSet, field_descriptor_proto::Type};

use super::*;
use crate::protocol::THIRD;

fn fields(violations: &[Violation]) -> Vec<&str> {
    violations
        .iter()
        .map(|violation| violation.field.as_str())
        .collect()
}

#[test]
fn names_are_checked() {
    let longest = "x".repeat(249);
    for name in ["a", "...", "Orders_2.eu-west", longest.as_str()] {
        assert_eq!(validate_name(name), Ok(()), "{name}");
    }
    let too_long = "x".repeat(250);
    for name in [
        "",
        ".",
        "..",
        "a b",
        "a/b",
        "ä",
        "a\0",
        "a\n",
        too_long.as_str(),
    ] {
        assert!(validate_name(name).is_err(), "{name:?}");
    }
}

#[test]
fn defaults_are_those_of_the_contract() {
    let effective = Effective::of(&TopicConfig::default());
    let reported = TopicConfig {
        retention_ms: Some(604_800_000),
        retention_bytes: Some(-1),
        record_bytes_max: Some(1_048_576),
        batch_bytes_max: Some(1_114_112),
        ..TopicConfig::default()
    };
    assert_eq!(TopicConfig::from(effective), reported);
    assert_eq!(validate(&reported), []);
    assert_eq!(Effective::of(&reported), effective);
    assert_eq!(effective.retention_bytes, None);
}

#[test]
fn every_violation_is_listed_and_no_value_is_used_as_it_is() {
    for bad in [i64::MIN, -2, 0] {
        let config = TopicConfig {
            retention_ms: Some(bad),
            retention_bytes: Some(bad),
            record_bytes_max: Some(i32::try_from(bad).unwrap_or(i32::MAX)),
            batch_bytes_max: Some(i32::try_from(bad).unwrap_or(i32::MAX)),
            idempotency_window_ms: Some(i32::try_from(bad).unwrap_or(i32::MAX)),
            tombstone_retention_ms: Some(bad.min(-1)),
            compact_after_ms: Some(bad.min(-1)),
            compact_within_ms: Some(bad),
            ..TopicConfig::default()
        };
        assert_eq!(
            fields(&validate(&config)),
            [
                "config.retention_ms",
                "config.retention_bytes",
                "config.record_bytes_max",
                "config.batch_bytes_max",
                "config.idempotency_window_ms",
                "config.tombstone_retention_ms",
                "config.compact_after_ms",
                "config.compact_within_ms"
            ]
        );
        let nearest = TopicConfig::from(Effective::of(&config));
        assert_eq!(validate(&nearest), []);
    }
    let one_too_many = TopicConfig {
        record_bytes_max: Some(1 + RECORD_BYTES_MAX as i32),
        batch_bytes_max: Some(1 + BATCH_BYTES_MAX as i32),
        idempotency_window_ms: Some(1 + IDEMPOTENCY_WINDOW_MS_MAX as i32),
        ..TopicConfig::default()
    };
    assert_eq!(validate(&one_too_many).len(), 3);
    assert_eq!(
        validate(&one_too_many)[0].message,
        "must be from 1 to 1048576"
    );
}

#[test]
fn an_update_changes_what_the_mask_names() {
    let current = TopicConfig {
        retention_ms: Some(10),
        retention_bytes: Some(20),
        ..TopicConfig::default()
    };
    let update = TopicConfig {
        retention_ms: Some(11),
        batch_bytes_max: Some(5),
        ..TopicConfig::default()
    };
    let merged = |paths: &[&str]| {
        let mask: Vec<String> = paths.iter().map(|path| (*path).to_owned()).collect();
        merge(&current, &update, &mask)
    };
    let mut expected = current;
    expected.retention_ms = Some(11);
    assert_eq!(merged(&["retention_ms"]), Ok(expected));
    expected.batch_bytes_max = Some(5);
    assert_eq!(merged(&[]), Ok(expected), "what is present");
    let mut expected = current;
    expected.retention_bytes = None;
    let default_again = merged(&["retention_bytes", "record_bytes_max"]);
    assert_eq!(default_again, Ok(expected));
}

#[test]
fn an_update_lists_unknown_paths_and_invalid_values_together() {
    let update = TopicConfig {
        retention_ms: Some(0),
        ..TopicConfig::default()
    };
    let mask = ["retention_ms", "config.retention_ms", ""].map(str::to_owned);
    let violations = merge(&TopicConfig::default(), &update, &mask).unwrap_err();
    assert_eq!(
        fields(&violations),
        ["update_mask", "update_mask", "config.retention_ms"]
    );
}

#[test]
fn a_table_keeps_its_records_also_when_it_ceases_to_be_one() {
    let plain = TopicConfig::default();
    let table = TopicConfig {
        compact: Some(true),
        ..plain
    };
    let turned_off = merge(&table, &plain, &["compact".to_owned()]).unwrap();
    let kept = [table, turned_off].map(|it| Effective::of(&it).retention_ms);
    assert_eq!(kept, [None, None]);
}

#[test]
fn a_mask_needs_the_version_of_its_newest_field() {
    let mask = ["retention_ms", "idempotency_window_ms"].map(str::to_owned);
    assert_eq!(
        [0, 1, 2].map(|it| protocol_of(&mask[..it])),
        [FIRST, FIRST, THIRD]
    );
}

#[test]
fn not_every_path_of_an_absurd_mask_is_listed() {
    let mask = vec![String::new(); 10_000];
    let nothing = TopicConfig::default();
    let violations = merge(&nothing, &nothing, &mask).unwrap_err();
    assert_eq!(violations.len(), UNKNOWN_PATHS_MAX);
}

#[test]
fn every_field_of_the_contract_can_be_updated_alone() {
    let (mut update, mut merged) = <(TopicConfig, TopicConfig)>::default();
    for (setting, value) in SETTINGS.iter().zip(1..) {
        (setting.set)(&mut update, Some(setting.kind.nearest(value)));
    }
    (update.compact, update.key_index) = (Some(false), Some(false));
    for (Setting { path, .. }, count) in SETTINGS.iter().zip(1..) {
        merged = merge(&merged, &update, &[(*path).to_owned()]).unwrap();
        let set = SETTINGS.iter().filter_map(|it| (it.get)(&merged));
        assert_eq!(set.count(), count, "{path}");
    }
    assert_eq!(merged, update);
}

#[test]
fn the_table_has_the_fields_of_the_descriptor() {
    let set = FileDescriptorSet::decode(kelda_proto::DESCRIPTORS).unwrap();
    let mut messages = set.file.iter().flat_map(|it| &it.message_type);
    let message = messages.find(|it| it.name() == "TopicConfig").unwrap();
    assert_eq!(message.field.len(), SETTINGS.len());
    for (field, it) in message.field.iter().zip(SETTINGS) {
        let (unit, r#type) = match it.kind {
            Kind::Switch => ("", Type::Bool),
            Kind::Age | Kind::Period | Kind::AgeLimit => ("_ms", Type::Int64),
            Kind::Window => ("_ms", Type::Int32),
            Kind::Size(_) => ("", Type::Int32),
            Kind::SizeLimit => ("", Type::Int64),
        };
        assert_eq!((field.name(), field.r#type()), (it.path, r#type));
        assert_eq!(it.key.replace('-', "_") + unit, it.path);
        assert_eq!(it.kind.nearest(it.default), it.default, "{}", it.path);
        let line = format!("\n{} kelda.v1.TopicConfig.{} =", it.since, it.path);
        let is_listed = include_str!("../protocol/fields.txt").contains(&line);
        assert!(is_listed || cfg!(feature = "tomorrow"), "{line}");
    }
}

/// The console has no build step, so it keeps a copy of its columns.
#[test]
fn the_console_has_the_rows_of_the_table() {
    let row = |it: &Setting| {
        let (key, label, feature, default) = (it.key, it.label, it.feature, it.default);
        let (kind, hint) = (format!("{:?}", it.kind), it.hint.unwrap_or_default());
        let kind = kind.split('(').next().unwrap();
        format!(
            "  [{:?}, {key:?}, {kind:?}, {default}n, \"{feature:?}\", {label:?}, {hint:?}],\n",
            it.path
        )
    };
    let rows = format!("= [\n{}];\n", String::from_iter(SETTINGS.iter().map(row)));
    let file = include_str!("../../../../console/web/views/topics/rows.js");
    assert!(file.ends_with(&rows), "rows.js must end with {rows}");
}

#[test]
fn an_update_of_an_older_program_keeps_the_tiering() {
    let current = TopicConfig {
        tiered: Some(true),
        local_retention_ms: Some(UNLIMITED),
        local_retention_bytes: Some(5),
        ..TopicConfig::default()
    };
    let known: TopicConfig = Effective::of(&TopicConfig::default()).into();
    assert_eq!(
        (
            known.tiered,
            known.local_retention_ms,
            known.local_retention_bytes
        ),
        (None, None, None)
    );
    let all = Vec::from_iter(SETTINGS[..5].iter().map(|it| it.path.to_owned()));
    for mask in [Vec::new(), all] {
        let merged = merge(&current, &known, &mask).unwrap();
        assert_eq!(merged, TopicConfig::from(Effective::of(&current)));
    }
}
