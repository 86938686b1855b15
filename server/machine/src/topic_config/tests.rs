//! Defaults, rules and updates of the settings of a topic.

use super::*;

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
    let update = TopicConfig {
        retention_ms: Some(1),
        retention_bytes: Some(2),
        record_bytes_max: Some(3),
        batch_bytes_max: Some(4),
        keep_until_settled: Some(true),
        idempotency_window_ms: Some(IDEMPOTENCY_WINDOW_MS as i32),
        compact: Some(false),
        key_index: Some(false),
        tombstone_retention_ms: Some(5),
        compact_after_ms: Some(6),
        compact_within_ms: Some(7),
        tiered: Some(true),
        local_retention_ms: Some(8),
        local_retention_bytes: Some(9),
    };
    let mut merged = TopicConfig::default();
    for (field, count) in FIELDS.iter().zip(1..) {
        merged = merge(&merged, &update, &[(*field).to_owned()]).unwrap();
        let set = [
            merged.retention_ms,
            merged.retention_bytes,
            merged.record_bytes_max.map(i64::from),
            merged.batch_bytes_max.map(i64::from),
            merged.keep_until_settled.map(i64::from),
            merged.idempotency_window_ms.map(i64::from),
            merged.compact.map(i64::from),
            merged.key_index.map(i64::from),
            merged.tombstone_retention_ms,
            merged.compact_after_ms,
            merged.compact_within_ms,
            merged.tiered.map(i64::from),
            merged.local_retention_ms,
            merged.local_retention_bytes,
        ];
        assert_eq!(set.iter().flatten().count(), count, "{field}");
    }
    assert_eq!(merged, update);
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
    let all = Vec::from_iter(FIELDS[..5].iter().map(ToString::to_string));
    for mask in [Vec::new(), all] {
        let merged = merge(&current, &known, &mask).unwrap();
        assert_eq!(merged, TopicConfig::from(Effective::of(&current)));
    }
}
