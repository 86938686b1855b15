use super::{Subject, proto2, schema};
use crate::{VALIDATE_PROTO, Validator};

#[track_caller]
fn refused(body: &str, declarations: &str, start: &str) {
    let validator = Subject::lenient("proto2", body, declarations).validator;
    let refusal = validator.refusal().expect(body);
    let first = validator.unenforced()[0].to_string();
    assert!(first.starts_with(start), "{body}: {first}");
    assert!(refusal.contains("--allow-unenforced-rules") && refusal.ends_with(&first));
    assert!(!validator.is_known_to_0_3(), "{body}");
}

#[test]
fn a_rule_that_does_not_fit_its_field_is_refused() {
    let long_path = format!("field_mask.in = '{}'", "a".repeat(1025));
    for (kind, rule, id) in [
        ("optional int64", "int32.gt = 1", "int32"),
        ("optional M", "string.len = 1", "string"),
        ("optional ~Int32Value", "int64.gt = 1", "int64"),
        ("optional string", "repeated.min_items = 1", "repeated"),
        ("repeated string", "string.len = 1", "string"),
        ("repeated string", "repeated.items.bytes.len = 1", "bytes"),
        ("repeated M", "repeated.unique = true", "repeated.unique"),
        ("map<int32, M>", "repeated.min_items = 1", "repeated"),
        ("map<int32, M>", "map.keys.string.len = 1", "string"),
        ("optional string", "string.pattern = '('", "string.pattern"),
        ("optional double", "double = {gt: nan}", "double"),
        ("optional double", "double = {in: nan}", "double"),
        (
            "optional ~Timestamp",
            "timestamp.gt = {seconds: 9223372036854775807}",
            "timestamp",
        ),
        ("optional ~FieldMask", &long_path, "field_mask"),
        (
            "optional M",
            "cel = {id: 'x', expression: 'this.absent'}",
            "x",
        ),
        ("optional int32", "cel_expression = 'this'", "this"),
    ] {
        refused(
            &format!("{kind} f = 1 [@.{rule}];"),
            VALIDATE_PROTO,
            &format!("M.f: rule {id}: "),
        );
    }
    for fields in ["", "fields: 'g'", "fields: ['f', 'f']"] {
        let body = format!("option (buf.validate.message).oneof = {{{fields}}}; optional M f = 1;");
        refused(&body, VALIDATE_PROTO, "M: rule message.oneof: ");
    }
}

#[test]
fn a_rule_of_another_version_is_refused() {
    let newer = VALIDATE_PROTO
        .replace("Rules {", "Rules { optional bool new = 99;")
        .replace("Rule {", "Rule { optional bool new = 99;")
        .replace("IGNORE_ALWAYS = 3", "IGNORE_ALWAYS = 2")
        .replace("HEADER_NAME = 1", "HEADER_NAME = 3")
        .replace("uint64 len =", "fixed64 len =");
    for (body, start) in [
        (
            "optional M f = 1 [@.new = true];",
            "M.f: rule field: option 99",
        ),
        (
            "repeated M f = 1 [@.new = true];",
            "M.f: rule field: option 99",
        ),
        (
            "repeated M f = 1 [@.repeated.new = true];",
            "M.f: rule repeated: option 99",
        ),
        (
            "optional bool f = 1 [@.bool.new = true];",
            "M.f: rule bool: option 99",
        ),
        (
            "optional M f = 1 [@.cel = {new: true}];",
            "M.f: rule cel: option 99",
        ),
        (
            "option (buf.validate.message).new = true;",
            "M: rule message: option 99",
        ),
        (
            "oneof o { option (buf.validate.oneof).new = true; M f = 1; }",
            "M.o: rule oneof: option 99",
        ),
        (
            "optional M f = 1 [@.ignore = IGNORE_ALWAYS];",
            "M.f: rule ignore: value 2",
        ),
        (
            "optional bytes f = 1 [@.bytes.len = 1];",
            "M.f: rule bytes: option 13 has the wrong type",
        ),
        (
            "optional string f = 1 [@.string.well_known_regex = KNOWN_REGEX_HTTP_HEADER_NAME];",
            "M.f: rule string: well_known_regex 3",
        ),
    ] {
        refused(body, &newer, start);
    }
}

#[test]
fn rules_that_would_have_no_effect_are_refused() {
    for (body, start) in [
        (
            "extend ~FieldOptions { optional bool rules = 1071; } optional M f = 1 [(M.rules) = true];",
            "M.f: rule field: option 1071 has the wrong type",
        ),
        (
            "optional string f = 1 [§.string.later = true];",
            "M.f: rule string: option 27",
        ),
        (
            "optional string f = 1 [§.message.required = true];",
            "M.f: rule message: it applies only",
        ),
        (
            "extensions 2; extend M { optional M x = 2 [§.message.required = true]; }",
            "M.x: rule field: rules in extensions",
        ),
        (
            "extensions 2; extend M { optional bool x = 2 [@.required = true]; }",
            "M.x: rule field: rules in extensions",
        ),
        (
            "optional bool f = 1 [@.required = true]; extensions 2; extend M { optional M x = 2; }",
            "M.x: rule field: rules in extensions",
        ),
    ] {
        refused(body, VALIDATE_PROTO, start);
    }
}

#[test]
fn an_unenforced_rule_leaves_the_others_in_force_and_makes_none_stricter() {
    let older = VALIDATE_PROTO
        .replace(
            "e FieldRules {",
            "e FieldRules { optional bool skipped = 24;",
        )
        .replace(
            "e MessageRules {",
            "e MessageRules { optional bool disabled = 1;",
        );
    let body = "
        optional string a = 1 [@.string = {pattern: '(', max_len: 1}, @.cel_expression = 'this.nope()'];
        optional double b = 2 [@.double = {gt: 5, lt: nan}];
        optional string c = 3 [@.skipped = true, @.string.len = 1];
        message N { option (buf.validate.message).disabled = true; optional M m = 1 [@.required = true]; }
        optional N n = 4;";
    let subject = Subject::lenient("proto2", body, &older);
    let unenforced = subject.validator.unenforced().iter();
    let places = Vec::from_iter(unenforced.map(|it| it.place.as_str()));
    assert_eq!(places, ["M.a", "M.a", "M.b", "M.c", "M.N"]);
    subject.gives(&[
        ("a: 'x' b: 1 c: 'xx' n {}", "ok"),
        ("a: 'xx'", "a string.max_len"),
    ]);
}

#[test]
fn rules_beyond_the_budget_fail_the_whole_schema() {
    let rules = "@.cel_expression = 'nope',".repeat(1100);
    let body = format!("optional bool a = 1 [{rules} deprecated = true];");
    let error = Validator::new(&schema("proto2", &body, VALIDATE_PROTO));
    assert_eq!(error.expect_err("too many").place, "M.a");
}

#[test]
fn only_the_rules_of_0_3_are_known_to_it() {
    for (body, is_known) in [
        (
            "optional int32 a = 1 [@.cel_expression = 'dyn(this) > 0'];",
            true,
        ),
        (
            "optional M a = 1 [@.cel_expression = 'has(dyn(this).a)'];",
            false,
        ),
        ("optional int32 a = 1 [§.int32.gt = 0];", false),
        (
            "option (validate.disabled) = true; optional int32 a = 1 [§.int32.gt = 0];",
            false,
        ),
        (
            "option (validate.disabled) = true; message Unused { optional M a = 1 [§.message.skip = true]; }",
            true,
        ),
        (
            "extend buf.validate.BoolRules { optional bool own = 1000; } optional bool f = 1 [@.bool.(M.own) = true];",
            false,
        ),
    ] {
        assert_eq!(proto2(body).validator.is_known_to_0_3(), is_known, "{body}");
    }
}
