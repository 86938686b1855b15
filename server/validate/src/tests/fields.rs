use super::{proto2, proto3};

#[test]
fn presence_decides_whether_an_unset_field_is_checked() {
    proto3("int32 a = 1 [@.int32.gt = 1];").gives(&[("", "a int32.gt"), ("a: 2", "ok")]);
    proto2("optional int32 a = 1 [@.int32.gt = 1];").gives(&[("", "ok"), ("a: 0", "a int32.gt")]);
    proto3("optional int32 a = 1 [@.required = true];")
        .gives(&[("", "a required"), ("a: 0", "ok")]);
}

#[test]
fn a_zero_on_the_wire_does_not_set_a_field_without_presence() {
    for (kind, set, unset) in [
        (
            "int32",
            &b"\x08\x01"[..],
            &b"\x08\x01\x08\x80\x80\x80\x80\x10"[..],
        ),
        ("float", b"\x0d\0\0\0\x80", b"\x0d\0\0\0\0"),
        ("string", b"\x0a\x01a", b"\x0a\0"),
        ("repeated int32", b"\x08\0\x0a\0", b"\x0a\0"),
        ("repeated string", b"\x0a\0", b""),
        ("map<int32, int32>", b"\x0a\0", b""),
    ] {
        proto3(&format!("{kind} a = 1 [@.required = true];"))
            .gives_for_bytes(&[(set, "ok"), (unset, "a required")]);
    }
}

#[test]
fn ignore_skips_zeros_or_everything() {
    proto3("
        int32 a = 1 [@ = {ignore: IGNORE_IF_ZERO_VALUE, int32 {gt: 1}}];
        optional int32 b = 2 [@ = {ignore: IGNORE_IF_ZERO_VALUE, int32 {gt: 1}}];
        M c = 3 [@ = {ignore: IGNORE_ALWAYS, required: true}];
        repeated M d = 4 [@.repeated.items.ignore = IGNORE_ALWAYS];
        repeated int32 e = 5 [@.repeated.items = {ignore: IGNORE_IF_ZERO_VALUE, int32 {gt: 1}}];
        repeated string f = 6 [@.repeated.items = {ignore: IGNORE_IF_ZERO_VALUE, string {len: 2}}];")
    .gives(&[
        ("c {a: 1} d {a: 1} e: [0, 2] f: ''", "ok"),
        ("a: 1", "a int32.gt"),
        ("b: 0", "b int32.gt"),
        ("e: [0, 1]", "e[1] int32.gt"),
        ("f: 'a'", "f[0] string.len"),
    ]);
}

#[test]
fn a_message_that_sets_no_field_is_a_zero() {
    proto3(
        "
        message N { int32 x = 1 [@.required = true]; int32 y = 2; }
        repeated N n = 1 [@.repeated.items.ignore = IGNORE_IF_ZERO_VALUE];",
    )
    .gives_for_bytes(&[
        (b"\x0a\0\x0a\x02\x10\0", "ok"),
        (b"\x0a\x02\x10\x01", "n[0].x required"),
    ]);
}

#[test]
fn the_last_value_wins_and_split_messages_merge() {
    proto3(
        "
        message N { int32 x = 1 [@.int32.gt = 1]; int32 y = 2 [@.required = true]; }
        N n = 1;
        oneof o { N p = 2; int32 q = 3; }
        map<sint32, N> m = 400;",
    )
    .gives(&[
        ("n {x: 1} + q: 1 + n {y: 1} + n {x: 2}", "ok"),
        ("n {x: 2 y: 1} + n {x: 1}", "n.x int32.gt"),
        ("n {} + q: 1", "n.x int32.gt"),
        ("p {} + q: 0", "ok"),
        ("p {x: 2} + p {y: 1}", "ok"),
        ("p {x: 2} + q: 0 + p {y: 1}", "p.x int32.gt"),
        ("m {key: -1} + m {key: -1 value {x: 2 y: 1}}", "ok"),
        (
            "m {key: -1 value {x: 2 y: 1}} + m {key: -1 value {x: 2}}",
            "m[-1].y required",
        ),
    ]);
}

#[test]
fn rules_are_found_below_messages_without_rules() {
    proto2(
        "
        optional M m = 1;
        repeated group G = 2 { optional N n = 1; }
        message N { optional bool b = 1 [@.required = true]; }",
    )
    .gives(&[
        ("m { G {} G {n {}} }", "m.g[1].n.b required"),
        ("G {n {b: false}}", "ok"),
    ]);
}

#[test]
fn lists_count_packed_and_unpacked_items() {
    proto3("repeated int32 a = 1 [@.repeated = {min_items: 2, max_items: 3, items {required: true, int32 {lt: 5}}}]; int32 b = 2;")
    .gives_for_bytes(&[
        (b"", "a repeated.min_items"),
        (b"\x08\x01", "a repeated.min_items"),
        (b"\x08\0\x08\0", "ok"),
        (b"\x08\x01\x10\x09\x0a\x02\x02\x03", "ok"),
        (b"\x08\x01\x0a\x02\x02\x05", "a[2] int32.lt"),
        (b"\x0a\x03\x01\x02\x03\x08\x04", "a repeated.max_items"),
    ]);
}

#[test]
fn unique_compares_values_and_not_encodings() {
    let subject = proto3(
        "
        repeated bool a = 1 [@.repeated.unique = true];
        repeated double b = 2 [@.repeated.unique = true];
        repeated ~StringValue c = 3 [@.repeated.unique = true];",
    );
    subject.gives(&[
        ("b: [nan, nan, 1, -1] c {value: 'a'} c {}", "ok"),
        ("b: [0, 1, -0.0]", "b repeated.unique"),
    ]);
    subject.gives_for_bytes(&[
        (b"\x08\x01\x08\x02", "a repeated.unique"),
        (b"\x1a\0\x1a\x02\x0a\0", "c repeated.unique"),
    ]);
}

#[test]
fn maps_count_distinct_keys() {
    proto3("map<string, int32> m = 1 [@.map = {min_pairs: 2, max_pairs: 2}];").gives(&[
        ("m {} + m {}", "m map.min_pairs"),
        ("m {} + m {key: 'a'} + m {}", "ok"),
        ("m {} m {key: 'a'} m {key: 'b'}", "m map.max_pairs"),
    ]);
    proto3("map<bool, int32> m = 1 [@.map.values.int32.gt = 0];").gives(&[
        ("m {value: 1}", "ok"),
        ("m {key: true}", "m[true] int32.gt"),
    ]);
}

#[test]
fn oneof_rules_count_the_fields_that_are_set() {
    proto3("oneof o { option (buf.validate.oneof).required = true; int32 a = 1; M b = 2; }").gives(
        &[
            ("", "o required"),
            ("b {} + a: 0", "ok"),
            ("b {}", "b.o required"),
        ],
    );
    proto3(
        "
        option (buf.validate.message).oneof = {fields: ['a', 'b'], required: true};
        option (buf.validate.message).oneof = {fields: ['b', 'c']};
        int32 a = 1 [@.int32.gt = 1]; repeated int32 b = 2; string c = 3;",
    )
    .gives(&[
        ("", "message.oneof"),
        ("a: 2", "ok"),
        ("b: 0", "ok"),
        ("a: 1", "a int32.gt"),
        ("a: 2 b: 0", "message.oneof"),
        ("b: 0 c: 'c'", "message.oneof"),
    ]);
}

#[test]
fn cel_applies_to_messages_collections_and_items() {
    proto3("option (buf.validate.message).cel_expression = 'this.a <= this.b'; int32 a = 1; int32 b = 2;")
        .gives(&[("a: 1 b: 1", "ok"), ("a: 1", "this.a <= this.b")]);
    proto3(
        "
        option (buf.validate.message).cel = {id: 'divides', expression: '6 / (this.d + 1) > 0'};
        repeated sint32 a = 1 [@.repeated.items.cel = {id: 'item', expression: 'this < 0'}];
        map<string, int32> b = 2 [@.cel = {id: 'map', expression: 'this.all(k, this[k] > 0)'}];
        ~Timestamp c = 3 [@.cel = {id: 'past', expression: 'this < now'}];
        int32 d = 4;",
    )
    .gives(&[
        ("a: -1 b {value: 1} c {seconds: 99}", "ok"),
        ("a: [-1, 1]", "a[1] item"),
        ("b {key: 'k'} + b {value: 1}", "b map"),
        ("c {seconds: 100}", "c past"),
        ("d: -1", "divides"),
    ]);
}
