use super::{Subject, delimited, proto2};
use crate::VALIDATE_PROTO;

/// Declares the rule `own` of a family. `kind` is its label and type.
fn define(family: &str, kind: &str, expression: &str) -> String {
    let rule = format!("{{id: 'own', expression: \"{expression}\"}}");
    format!(
        "extend buf.validate.{family}Rules {{ {kind} own = 1000 [(buf.validate.predefined).cel = {rule}]; }}"
    )
}

#[test]
fn each_use_has_its_own_value_of_rule() {
    let definition = define("Int32", "optional int32", "this % rule == 0");
    let subject = proto2(&format!(
        "{definition}
        optional int32 a = 1 [@.int32.(M.own) = 2, @.int32.lt = 9];
        optional ~Int32Value b = 2 [@.int32.(M.own) = 3];
        repeated int32 c = 3 [@.repeated.items.int32.(M.own) = 4];
        map<int32, int32> d = 4 [@.map.keys.int32.(M.own) = 5, @.map.values.int32.(M.own) = 6];
        optional int32 e = 5 [@.int32.(M.own) = 7, @.ignore = IGNORE_ALWAYS];"
    ));
    subject.gives(&[
        ("", "ok"),
        ("a: 2 b {value: 3} c: 4 d {key: 5 value: 6} e: 1", "ok"),
        ("a: 3", "a own"),
        ("a: 10", "a int32.lt"),
        ("b {value: 2}", "b own"),
        ("c: [4, 2]", "c[1] own"),
        ("d {key: 6 value: 6}", "d[6] own"),
        ("d {key: 5 value: 5}", "d[5] own"),
    ]);
    assert!(!subject.validator.is_cheap());
}

#[test]
fn a_list_of_values_can_constrain_a_whole_list() {
    let definition = define("Repeated", "repeated int32", "rule.all(it, it in this)");
    let field = "repeated int32 a = 1 [@.repeated.(M.own) = 1, @.repeated.(M.own) = 2];";
    proto2(&format!("{definition} {field}")).gives(&[
        ("a: [3, 2, 1]", "ok"),
        ("a: 1", "a own"),
        ("", "a own"),
    ]);
}

#[test]
fn rules_has_the_standard_rules_whether_they_are_set_or_not() {
    let expression = "has(rules.max_len) || size(this) == rules.min_len + 1";
    let definition = define("String", "optional bool", expression);
    let field = "optional string a = 1 [@.string.(M.own) = true, @.string.min_len = 1];";
    proto2(&format!("{definition} {field}")).gives(&[("a: 'xx'", "ok"), ("a: 'x'", "a own")]);
}

#[test]
fn rule_can_be_part_of_a_pattern() {
    let field = "optional string a = 1 [@.string.(M.own) = 'x|y'];";
    let body = |expression| define("String", "optional string", expression) + field;
    proto2(&body("this.matches('^(' + rule + ')$')"))
        .gives(&[("a: 'y'", "ok"), ("a: 'yy'", "a own")]);
    let subject = Subject::lenient("proto2", &body("rule.matches(this)"), VALIDATE_PROTO);
    let cause = &subject.validator.unenforced()[0].message;
    assert!(cause.contains("must be a literal"), "{cause}");
}

#[test]
fn a_predefined_rule_burns_the_fuel_of_its_value() {
    let expression = "this.all(a, this.all(b, a + b < rule))";
    let definition = define("Repeated", "optional int32", expression);
    let field = "repeated int32 a = 1 [@.repeated.(M.own) = 9];";
    let subject = proto2(&format!("{definition} {field}"));
    assert_eq!(subject.verdict(&delimited(1, &[1; 10])), "ok");
    assert_eq!(subject.verdict(&delimited(1, &[1; 500])), "a cost");
}

#[test]
fn dyn_defers_the_error_of_a_field_that_a_message_lacks() {
    proto2(
        "option (buf.validate.message).cel = {id: 'x', expression: 'dyn(this).a == 1 || dyn(this).b == 1'};
        optional int32 a = 1;",
    )
    .gives(&[("a: 1", "ok"), ("a: 2", "x")]);
}
