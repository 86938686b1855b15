use kelda_schema::wire::DEPTH_MAX;

use super::{OPTIONS, Subject, delimited, proto2, proto3};
use crate::{BATCH_FUEL_MAX, TEXT_BYTES_MAX, VALUE_FUEL_MAX};

const RECURSIVE: &str = "M next = 1; bytes b = 2 [@.bytes.not_in = 'x'];";

/// A list of itself, and many fields with a rule.
fn wide(label: &str, rule: &str) -> Subject {
    let fields = (2..1000).map(|it| format!("{label} bytes f{it} = {it} [@.{rule}];"));
    proto3(&format!("repeated M m = 1; {}", fields.collect::<String>()))
}

/// Every level of nesting comes in two parts.
fn split(levels: usize) -> Vec<u8> {
    let leaf = delimited(2, &vec![0; 1_000_000]);
    (0..levels).fold(leaf, |inner, _| {
        [delimited(1, &inner), delimited(1, b"\x12\0")].concat()
    })
}

#[track_caller]
fn assert_too_costly(subject: &Subject, value: &[u8]) {
    assert_eq!(
        subject.validator.check(value, &OPTIONS).unwrap_err().rule,
        "cost"
    );
}

#[test]
fn depth_and_the_length_of_a_path_are_limited() {
    let subject = proto3(RECURSIVE);
    let deepest = (1..DEPTH_MAX).fold(Vec::new(), |inner, _| delimited(1, &inner));
    assert_eq!(subject.verdict(&deepest), "ok");
    let violation = subject
        .validator
        .check(&delimited(1, &deepest), &OPTIONS)
        .unwrap_err();
    assert_eq!(
        (&*violation.rule, violation.field.len()),
        ("wire.depth", TEXT_BYTES_MAX)
    );
    assert_eq!(
        crate::error::clip(&"é".repeat(200)),
        "é".repeat(126) + "..."
    );
}

#[test]
fn work_beyond_the_size_of_a_value_runs_out_of_fuel() {
    let subject = wide("repeated", "repeated.max_items = 99");
    assert_eq!(subject.verdict(b""), "ok");
    assert_too_costly(&subject, &b"\x0a\0".repeat(1000));
    let round: Vec<u8> = (2..1000).flat_map(|it| delimited(it, b"")).collect();
    assert_too_costly(&subject, &round.repeat(10));
    let cubic = proto3(
        "repeated int32 a = 1 [@.cel_expression = 'this.all(x, this.all(y, this.all(z, x == y + z)))'];",
    );
    assert_too_costly(&cubic, &delimited(1, &[0; 100]));
    let groups = "optional group G = 1 {".repeat(20) + "optional bytes b = 2;" + &"}".repeat(20);
    assert_too_costly(
        &proto2(&groups),
        &[vec![0x0b; 20], split(0), vec![0x0c; 20]].concat(),
    );
}

#[test]
fn copies_of_split_messages_are_limited_in_a_value_and_in_a_batch() {
    let subject = proto3(RECURSIVE);
    assert_too_costly(&subject, &split(5));
    // It takes three quarters of the fuel of a value.
    let value = split(3);
    let mut batch = subject.validator.batch(OPTIONS);
    for _ in 0..BATCH_FUEL_MAX / (VALUE_FUEL_MAX * 3 / 4) {
        assert_eq!(batch.check(&value), Ok(()));
    }
    assert!(
        batch
            .check(&value)
            .unwrap_err()
            .message
            .contains("fewer records")
    );
    assert!(batch.is_exhausted());
    let mut batch = subject.validator.batch(OPTIONS);
    assert!(batch.check(&split(5)).is_err() && !batch.is_exhausted());
}

#[test]
fn the_largest_ordinary_values_have_enough_fuel() {
    let subject = proto3(
        "
        repeated int32 a = 1 [@.repeated.items.int32.lt = 9];
        string b = 2 [@.string.pattern = '^[a-z]*$'];",
    );
    assert_eq!(subject.verdict(&delimited(1, &vec![1; 1 << 20])), "ok");
    assert_eq!(subject.verdict(&delimited(2, &vec![b'a'; 1 << 20])), "ok");
}

#[test]
fn only_few_and_simple_rules_are_cheap() {
    let simple = proto3(RECURSIVE).validator;
    let wide = wide("", "bytes.len = 0").validator;
    assert!(simple.is_cheap() && !wide.is_cheap());
    assert!(wide.memory_bytes() > simple.memory_bytes() + 200_000);
    for body in [
        "optional group G = 1 {}",
        "optional string a = 1 [@.string.pattern = 'a'];",
        "optional bool a = 1 [@.cel_expression = 'this'];",
    ] {
        assert!(!proto2(body).validator.is_cheap(), "{body}");
    }
}
