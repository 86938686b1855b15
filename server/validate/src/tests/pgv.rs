use super::proto3;

const INNER: &str = "message N { int32 v = 1 [§.int32.gt = 0]; }";

#[test]
fn ignore_empty_passes_every_form_of_zero() {
    proto3(
        "
        string a = 1 [§.string = {min_len: 2, ignore_empty: true}];
        optional int32 b = 2 [§.int32 = {gt: 5, ignore_empty: true}];
        ~DoubleValue c = 3 [§.double = {gt: 5, ignore_empty: true}];
        bytes d = 4 [§.bytes = {pattern: '^a', ignore_empty: true}];
        repeated int32 e = 5 [§.repeated = {min_items: 2, ignore_empty: true, items {int32 {gt: 5}}}];
        repeated int32 f = 6 [§.repeated.items.int32 = {gt: 5, ignore_empty: true}];
        map<string, M> g = 7 [§.map = {min_pairs: 2, ignore_empty: true, no_sparse: true, keys {string {min_len: 1}}}];
        ~Int32Value h = 8 [§.int32.gt = 5];",
    )
    .gives(&[
        ("", "ok"),
        ("b: 0 c {} f: [0, 6]", "ok"),
        (r"a: 'ab' b: 6 c {value: inf} d: 'a\377' e: [6, 7]", "ok"),
        ("g {key: 'a'} g {key: 'b'}", "ok"),
        ("a: 'a'", "a string.min_len"),
        ("b: 1", "b int32.gt"),
        ("c {value: 1}", "c double.gt"),
        ("d: 'b'", "d bytes.pattern"),
        ("e: 6", "e repeated.min_items"),
        ("e: [6, 0]", "e[1] int32.gt"),
        ("f: 1", "f[0] int32.gt"),
        ("g {key: 'a'}", "g map.min_pairs"),
        ("g {}", "g[\"\"] string.min_len"),
        ("h {}", "h int32.gt"),
    ]);
}

#[test]
fn a_message_can_be_required_or_skipped_or_both() {
    proto3(&format!(
        "{INNER}
        N a = 1 [§.message = {{required: true, skip: true}}];
        ~Duration b = 2 [§.duration = {{required: true, gt {{}}}}];
        N c = 3;
        repeated N d = 4 [§.repeated.items.message.skip = true];
        map<int32, N> e = 5 [§.map.values.message.required = true];
        optional N f = 6 [§.message.required = true];"
    ))
    .gives(&[
        ("a {} b {nanos: 1} d {}", "ok"),
        ("b {nanos: 1}", "a required"),
        ("a {}", "b required"),
        ("a {} b {}", "b duration.gt"),
        ("a {} b {nanos: 1} c {}", "c.v int32.gt"),
        ("a {} b {nanos: 1} e {key: 1}", "e[1].v int32.gt"),
    ]);
}

#[test]
fn the_required_of_any_fits_every_message() {
    proto3(&format!("{INNER} N a = 1 [§.any.required = true];"))
        .gives(&[("a {}", "ok"), ("", "a required")]);
}

#[test]
fn a_required_member_of_a_oneof_does_not_exclude_the_others() {
    proto3(
        "oneof o {
            option (validate.required) = true;
            ~Int32Value a = 1 [§.message.required = true];
            int32 b = 2 [§.int32.gt = 0];
        }",
    )
    .gives(&[
        ("a {}", "ok"),
        ("b: 1", "ok"),
        ("b: 0", "b int32.gt"),
        ("", "o required"),
    ]);
}

#[test]
fn a_disabled_message_keeps_its_rules_of_protovalidate() {
    for option in ["disabled", "ignored"] {
        proto3(&format!(
            "option (validate.{option}) = true; {INNER}
            int32 a = 1 [§.int32.gt = 5, @.int32.lt = 3];
            oneof o {{ option (validate.required) = true; N n = 2; }}"
        ))
        .gives(&[("", "ok"), ("n {}", "ok"), ("a: 9", "a int32.lt")]);
    }
}

#[test]
fn formats_have_their_own_meaning() {
    let long = format!("{}@b.c", "a".repeat(65));
    let cases: [(&str, &[&str], &[&str]); 6] = [
        (
            "email: true",
            &["a.b@c.d", "Ann Lee <a@b.c>", "\"a b\"@c", "é@c"],
            &[
                "", "a", "a..b@c", "a b@c", "a@-b", "<a@b", "\"\"\"@c", &long,
            ],
        ),
        ("hostname: true", &["a.1", "A.b."], &["", "a_b", "a..b"]),
        ("ip: true", &["::1", "192.0.2.1"], &["", "fe80::1%en0"]),
        ("well_known_regex: 1", &[":path", "a,b"], &["", "a b"]),
        ("well_known_regex: 1, strict: false", &["", "a b"], &["a\n"]),
        ("well_known_regex: 2", &["", "a\tb"], &["a\u{1}"]),
    ];
    for (rule, valid, invalid) in cases {
        let subject = proto3(&format!("string a = 1 [§.string = {{{rule}}}];"));
        let passes = |text: &str| subject.verdict(&super::delimited(1, text.as_bytes())) == "ok";
        for text in valid {
            assert!(passes(text), "{rule}: {text}");
        }
        for text in invalid {
            assert!(!passes(text), "{rule}: {text}");
        }
    }
}
