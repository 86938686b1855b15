use kelda_proto::v1::{Header, LogRecord};

use crate::fixtures::{ORDER, check, record};

#[test]
fn keys_and_headers_serve_as_strings_and_as_bytes() {
    let headers = [
        ("x", &b"y"[..]),
        ("n", b"12"),
        ("x", b"z"),
        ("binary", b"a\xff"),
        ("empty", b""),
    ];
    let headers = headers.map(|(key, value)| Header {
        key: key.into(),
        value: value.into(),
        null_value: false,
    });
    let record = LogRecord {
        key: Some("abc".into()),
        headers: headers.into(),
        timestamp_ms: Some(7000),
        ..record("")
    };
    check(
        None,
        &record,
        r"key == 'abc' && key == b'abc' && key != null && key in ['abc'] && key.upperAscii() == 'ABC' && key + 'd' == 'abcd'
        headers['x'] == 'y' && int(headers.n) == 12 && headers.empty == '' && has(headers.empty) && size(headers) == 4
        headers.binary != 'a' && headers.binary.startsWith('a') && headers.binary.matches('^a') && headers.binary.endsWith(b'\xff')
        headers.exists(name, headers[name] == '12') && !('z' in headers)
        ['n', 'm'].filter(h, int(headers[h]) > 3) == ['n'] && ['m', 'n', 'o'].exists_one(h, int(headers[h]) > 3)
        partition == 3 && offset == 42 && timestamp == timestamp(7)
        headers.binary.trim() == '' => fails: UTF-8",
    );
}

#[test]
fn a_header_is_found_by_the_name_that_its_sender_wrote() {
    let headers = [("x-event", "push"), ("Id", "1"), ("ID", "2"), ("id", "3")];
    let headers = headers.map(|(key, value)| Header {
        key: key.into(),
        value: value.into(),
        null_value: false,
    });
    let record = LogRecord {
        headers: headers.into(),
        ..record(r#"{"a": 1}"#)
    };
    check(
        None,
        &record,
        r"headers['X-Event'] == 'push' && 'X-EVENT' in headers && headers['Kelda-Header-X-Event'] == 'push'
        headers.Id == '1' && headers.ID == '2' && headers.id == '3' && headers.iD == '1'
        !has(value.A) && !('A' in {'a': 1}) && headers['X-Events'] == null",
    );
}

#[test]
fn absent_parts_do_not_fail_a_filter() {
    for schema in [None, Some(&*ORDER)] {
        check(
            schema,
            &LogRecord::default(),
            r"key == null && value == null && headers['x'] == null && key != '' && headers['x'] != 'y'
        !key.startsWith('') && !key.matches('') && !(key in [''])
        timestamp == timestamp('1970-01-01T00:00:01.5Z')
        int(headers['n']) > 3 || key > 'a' || size(key) == 0 || 'a'.contains(key) => false
        value.total > 100 => false
        !(value.total > 100) => false
        !has(value.total) => false
        value.items.all(i, true) => false
        value.total > 100 || value == null
        value.total > 100 || 1 / 0 > 0 => fails: division
        1 / 0 > 0 || value.total > 100 => fails: division",
        );
    }
}

#[test]
fn json_is_read_exactly() {
    let json = r#" {"id": 9007199254740993, "big": 18446744073709551615, "n": 1, "n": 5, "price": 1.5e0, "none": null,
        "a\u002db": "x\n\ud83d\ude00", "items": [ {"ok": true}, {"ok": false} ], "at": "1970-01-01T00:00:05Z" } "#;
    check(
        None,
        &record(format!("\u{feff}{json}\r\n")),
        r"value.id == 9007199254740993 && value.id != 9007199254740992 && value.big > 18446744073709551614u
        value.n == 5 && value.n / 2 == 2.5 && value.n % 2 == 1 && value.price * 2 == 3 && size(value) == 8
        value['a-b'] == 'x\n😀' && value.none == null && 'none' in value && !has(value.other) && !has(value.none.x)
        value.items[0].ok && value.items.exists_one(i, i.ok) && value.items == [{'ok': true}, {'ok': false}]
        timestamp(value.at) == timestamp(5) && value.contains('1.5e0') && type(value) == map
        value.other > 1 => fails: column 7: no such key 'other'
        value.at > 1 => fails: column 10: this operation is not defined for string and int
        value.none.startsWith('a') => fails: null_type and string; test for it with != null
        value.n => fails: int",
    );
    check(
        None,
        &record(r#"{"": 1, "\u0061": 2, "ab": 3}"#),
        "value[''] == 1 && value.a == 2",
    );
    check(None, &record("12"), r"value == 12");
}

#[test]
fn one_guard_covers_a_json_field_that_is_missing_or_null() {
    for json in ["{}", "[]", "1", r#"{"a": null}"#, r#"{"a": {"b": null}}"#] {
        check(
            None,
            &record(json),
            r"has(value.a.b) && value.a.b > 1 => false
        value.a.b != null && value.a.b > 1 => false
        null == value['a'].b[0] && !has(value.a.b[0].c)
        has(value.a.b) || value.a.b > 1 => fails
        value.a.b.c != 1 => fails: no such key",
        );
    }
    check(
        None,
        &record(r#"{"a": {"b": 0}, "b": false}"#),
        "has(value.a.b) && has(value.b) && value.a.b != null && value.a.b == 0 && !value.b",
    );
}

#[test]
fn json_has_times_and_whole_numbers_in_several_forms() {
    let json = r#"{"at": "2026-01-31T12:00:00.123Z", "s": 1769860800.123, "ms": 1769860800123, "wait": "90s", "n": 5.0}"#;
    check(
        None,
        &record(json),
        r"value.at == timestamp('2026-01-31T13:00:00.123+01:00') && timestamp < value.at && value.wait in [duration('1m30s')]
        timestamp(value.s) == value.at && timestamp(value.ms / 1000) == value.at && value.n % 2 == 1
        value.ms > timestamp => fails: takes seconds
        value.n * 1e20 % 7 == 0 => fails: double
        value.s % 2 == 0 => fails: double",
    );
}

#[test]
fn text_that_looks_like_json_is_still_text() {
    for text in ["Error", "[Error] a", "123", "null", r#"{"A": 1}"#] {
        let lower = text.to_lowercase();
        let filter = format!(
            "value == '{text}' && b'{text}' == value && value in ['{text}'] && value != 'b' && value.lowerAscii() == '{lower}'"
        );
        check(None, &record(text), &filter);
    }
    check(None, &record(r#""a""#), "value == 'a'");
    check(None, &record(r#"["a"]"#), "'a' in value");
}

#[test]
fn other_values_can_be_searched_but_have_no_fields() {
    for value in [
        &b"a text"[..],
        b"a\xff",
        b"[a] text",
        br#"{"a": 1"#,
        br#"{"a": 1} x"#,
    ] {
        check(
            None,
            &record(value),
            r"value != null && value.contains('a') && value.matches('a') && size(bytes(value)) > 1
        value.a == 1 => fails: not JSON
        value.a == null => fails: not JSON
        has(value.a) => fails: not JSON",
        );
    }
    check(
        None,
        &record("[1, oops]"),
        r"value[0] == 1 => fails: not JSON",
    );
}
