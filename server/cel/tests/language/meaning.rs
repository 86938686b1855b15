//! Filters that mean the same, and those that only look so.

use kelda_cel::{EXPRESSION_BYTES_MAX, Filter, same_meaning};

use crate::fixtures::{record, run};

#[rustfmt::skip]
const SAME: &[(&str, &str)] = &[
    ("value.a>1", "// large\r\n( value . a ) > (1) "),
    ("value.a == 'x\\n'", "\u{feff}value.a == \"x\\x0a\""),
    ("value.a == 16", "0x10 == value.a"),
    ("value.a <= 1.50", "15e-1 >= value.a"),
    ("1 < value.a", "value.a > 1"),
    ("null != key", "key != null"),
    ("timestamp('2026-01-01T00:00:00Z') < timestamp", "timestamp > timestamp(\"2026-01-01T00:00:00Z\")"),
    ("value.a > 1 && (value.b > 1 && offset > 1)", "(offset > 1 && value.a > 1) && value.b > 1"),
    ("value.a > 1 || value.b > 1 && has(value.c)", "has(value.c) && value.b > 1 || value.a > 1"),
    ("value.a in [2, 1.5, 3, 2]", "value.a in [3, 2, 1.5]"),
    ("value.a in ['x', 'y']", "value.a in [\"y\", 'x',]"),
    ("value.l.all(x, value.l.exists(y, y > x))", "value.l.all(y, value.l.exists(x, x > y))"),
    ("value.l.filter(key, key > 1).size() == 1", "1 == value.l.filter(it, 1 < it).size()"),
];

#[rustfmt::skip]
const DIFFERENT: &[(&str, &str)] = &[
    ("value.a > 1", ""),
    ("value.a > 1", "value.a >= 1"),
    ("value.a > 1", "1 > value.a"),
    ("value.a / 2 > 1", "2 / value.a > 1"),
    ("offset / 4 > 10", "offset / 4.0 > 10"),
    ("value.a == 'x y'", "value.a == 'x  y'"),
    ("value.a == '// x'", "value.a == '// y'"),
    ("value == 'x'", "value == b'x'"),
    ("value.a", "has(value.a)"),
    ("value.a && value.b || value.c", "value.a && (value.b || value.c)"),
    ("value.l == [1, 2]", "value.l == [2, 1]"),
    ("key.startsWith('x')", "'x'.startsWith(key)"),
    ("value.l.all(x, x > 1)", "value.l.exists(x, x > 1)"),
    ("value.l.all(x, value.l.exists(y, y > x))", "value.l.all(x, value.l.exists(y, x > y))"),
    ("value.l.all(offset, offset > 1)", "value.l.all(x, offset > 1)"),
    // Without a key and a field, one of each pair does not match, and the other fails.
    ("int(key) < value.z", "value.z > int(key)"),
    ("1 in [int(key), value.z]", "1 in [value.z, int(key)]"),
    ("value.a >", "value.a  >"),
];

#[test]
fn filters_of_the_same_meaning_give_the_same_results() {
    let values = ["0", "1", "2", "16", "1.5", "null", "\"x\"", "[]"];
    let values = values.map(|it| format!(r#"{{"a": {it}, "b": 2, "l": [1, {it}]}}"#));
    for (a, b) in SAME {
        assert!(same_meaning(a, b) && same_meaning(b, a), "{a}");
        for value in values.iter().map(String::as_str).chain(["{}", "no JSON"]) {
            let result = |text| run(&Filter::compile(text, None).unwrap(), &record(value)).0;
            assert_eq!(result(a).ok(), result(b).ok(), "{a} on {value}");
        }
    }
    let (a, b) = ("Kind.B, Kind.A", "Kind.A, Kind.B");
    assert!(same_meaning(
        &format!("value.k in [{a}]"),
        &format!("value.k in [{b}]")
    ));
}

#[test]
fn filters_whose_results_can_differ_are_not_the_same() {
    for (a, b) in DIFFERENT {
        assert!(!same_meaning(a, b) && !same_meaning(b, a), "{a}");
    }
}

#[test]
fn the_limits_of_the_parser_hold() {
    let deep = format!("{}true{}", "(".repeat(5000), ")".repeat(5000));
    let long = format!("true{}", " ".repeat(EXPRESSION_BYTES_MAX));
    assert!(!same_meaning(&deep, "true") && !same_meaning("true", &long));
    let terms = Vec::from_iter((0..500).map(|it| format!("offset == {it}")));
    let reversed = Vec::from_iter(terms.iter().rev().cloned());
    assert!(same_meaning(&terms.join(" || "), &reversed.join("||")));
}
