//! Which changes get a warning, and which harmless ones get none.

use kelda_schema::evolution::{Leniency, check, warnings};

use super::super::schema;
use crate::VALIDATE_PROTO;

const STRICT: Leniency = Leniency {
    allows_unknown: false,
    only_counts: false,
};
const COUNTING: Leniency = Leniency {
    only_counts: true,
    ..STRICT
};
const OPEN: Leniency = Leniency {
    allows_unknown: true,
    ..STRICT
};

/// Each line is `old | new | rules`, where old and new replace the `#` of `frame`.
#[track_caller]
fn assert_table(leniency: [Leniency; 2], frame: &str, table: &str) {
    for line in table.lines() {
        let cells = Vec::from_iter(line.split('|').map(str::trim));
        let [old, new] = [cells[0], cells[1]]
            .map(|cell| schema("proto3", &frame.replace('#', cell), VALIDATE_PROTO));
        assert_eq!(check(&old, &new), [], "{line}");
        let found = warnings(&old, &new, leniency);
        let rules = Vec::from_iter(found.iter().map(|it| it.rule)).join(" ");
        assert_eq!(rules, cells[2], "{line}");
    }
}

#[test]
fn only_a_rule_that_may_refuse_more_gets_a_warning() {
    assert_table([STRICT; 2], "double a = 1 [#];",
        "@.double.gt = -1.5 | @.double.gte = -1.5 |
        @.double.gte = -1.5 | @.double.gte = -1 | RULES_NO_TIGHTEN
        @.double = {gt: 5, lt: 2} | @.double = {gt: 4, lt: 3} |
        @.double = {gt: 5, lt: 2} | @.double = {gt: 5, lt: 9} | RULES_NO_TIGHTEN
        @.double = {gt: 5, lt: 2} | @.double.gt = 5 | RULES_NO_TIGHTEN
        @.double = {in: [1]} | @.double = {in: [2, 1], example: [2]} |
        @ = {ignore: IGNORE_IF_ZERO_VALUE, double {gt: 1}} | @.double.gt = 1 | RULES_NO_TIGHTEN
        @.cel = {id: 'a', expression: 'this > 1'} | @.cel = {id: 'b', expression: 'this > 1'} |
        @.cel = {id: 'a', expression: 'this > 1'} | @.cel = {id: 'a', expression: 'this > 2'} | RULES_NO_TIGHTEN");
    assert_table([STRICT; 2], "#",
        "~Duration a = 1 [@.duration.lt.nanos = 5]; | ~Duration a = 1 [@.duration.lt.seconds = 1]; |
        oneof o { bool a = 1; } | oneof o { option (buf.validate.oneof).required = true; bool a = 1; } | RULES_NO_TIGHTEN
        | option (buf.validate.message).cel_expression = 'false'; | RULES_NO_TIGHTEN
        | string a = 1 [@.string.max_len = 9]; optional string b = 2 [@.string.email = true]; |
        | repeated string a = 1 [@.repeated.items.string.min_len = 1]; |
        | string a = 1 [@.string.email = true]; | RULES_NO_TIGHTEN
        | M a = 1 [@.required = true]; | RULES_NO_TIGHTEN");
}

#[test]
fn captured_names_and_replaced_enums_get_a_warning() {
    assert_table(
        [STRICT; 2],
        "#",
        "bool a_b = 1; | bool a_b = 1; bool c = 2 [json_name = 'a_b']; | FIELD_NO_CAPTURE
        reserved 'a_b'; | reserved 'a_b'; bool aB = 2; | FIELD_NO_CAPTURE
        E a = 1; | E a = 1; enum E { A = 0; B = 1; C = 5; } | ENUM_SAME_TYPE",
    );
}

#[test]
fn the_settings_of_the_topic_decide_about_added_fields_and_rules() {
    let (added, ruled) = (
        "| bool a = 1; |",
        "bool a = 1; | bool a = 1 [@.required = true]; |",
    );
    for (leniency, change, rules) in [
        ([OPEN; 2], added, "FIELD_NO_CAPTURE"),
        ([COUNTING; 2], added, "FIELD_NO_CAPTURE"),
        ([STRICT, OPEN], added, ""),
        ([STRICT, COUNTING], ruled, ""),
        ([COUNTING, STRICT], "| |", "VALIDATION_SAME_MODE"),
    ] {
        assert_table(leniency, "#", &format!("{change} {rules}"));
    }
}
