use kelda_schema::wire::{self, Value};

use super::{OPTIONS, delimited, proto2, proto3};
use crate::Options;

#[test]
fn a_field_takes_only_its_own_wire_type() {
    let kinds = ["int32", "double", "float", "bytes", "string", "M"];
    let values = [
        Value::Varint(1),
        Value::Fixed64(1),
        Value::Fixed32(1),
        Value::Bytes(b""),
        Value::Group(b""),
    ];
    for (index, kind) in kinds.iter().enumerate() {
        let numbers = [1, 31, 32, 63, 64, wire::NUMBER_MAX];
        let subject = proto3(&numbers.map(|it| format!("{kind} f{it} = {it};")).concat());
        for (number, value) in numbers
            .iter()
            .flat_map(|it| values.map(|value| (*it, value)))
        {
            let mut bytes = Vec::new();
            wire::put(&mut bytes, number, value);
            let refused = format!("f{number} wire.type");
            let expected = if value == values[index.min(3)] {
                "ok"
            } else {
                &refused
            };
            assert_eq!(subject.verdict(&bytes), expected, "{kind}: {value:?}");
        }
    }
}

#[test]
fn damage_is_found_and_located_at_any_depth() {
    proto3("repeated M m = 1; string s = 2; repeated fixed32 f = 3; map<string, E> e = 4;")
        .gives_for_bytes(&[
            (b"", "ok"),
            (b"{\"id\": 1}", "wire.malformed"),
            (b"\x12\x02a", "wire.malformed"),
            (b"\x0a\0\x12\0\x0a\x03\x12\x01\xff", "m[1].s wire.utf8"),
            (b"\x12\x01\xff\x12\0", "s wire.utf8"),
            (b"\x0a\x01\x12", "m[0] wire.malformed"),
            (b"\x1a\x04abcd\x1dabcd", "ok"),
            (b"\x1a\x05abcde", "f wire.malformed"),
            (b"\x22\x03\x0a\x01\xff", "e[0].key wire.utf8"),
            (b"\x22\x02\x10\x63", "ok"),
        ]);
}

#[test]
fn json_in_place_of_protobuf_is_called_so() {
    let subject = proto3("string id = 1;");
    let is_called_json = |value: &[u8]| {
        let violation = subject.validator.check(value, &OPTIONS).unwrap_err();
        violation.message.contains("JSON")
    };
    assert!(is_called_json(b"{\"id\":\"1\"}"));
    assert!(is_called_json(b"{}\r\n"));
    assert!(!is_called_json(b"\x0a\x05{}"));
}

#[test]
fn a_bad_byte_is_found_at_every_place_of_a_string() {
    let subject = proto3("string s = 1; bytes b = 2;");
    for length in 1..70 {
        assert_eq!(
            subject.verdict(&delimited(1, "é".repeat(length).as_bytes())),
            "ok"
        );
        for place in 0..length {
            let mut text = vec![b'a'; length];
            text[place] = 0x80;
            subject.gives_for_bytes(&[
                (&delimited(1, &text), "s wire.utf8"),
                (&delimited(2, &text), "ok"),
            ]);
        }
    }
}

#[test]
fn a_reserved_name_passes_in_a_closed_enum() {
    let subject =
        proto2("enum C { C_A = 0; reserved 2, 4; reserved 'OLD', 'GONE'; } repeated C c = 1;");
    subject.gives_for_bytes(&[
        // The number that JSON stores for either name.
        (b"\x08\xff\xff\xff\xff\x07", "ok"),
        (b"\x08\xfe\xff\xff\xff\x07", "c wire.enum"),
    ]);
}

#[test]
fn unknown_numbers_pass_only_if_they_are_reserved_or_allowed() {
    let subject = proto2(
        "
        optional M m = 1; repeated E e = 2; reserved 7, 4 to 5;
        extensions 10 to 11; extend M { optional string x = 10; }",
    );
    subject.gives_for_bytes(&[
        (
            b"\x20\0\x2a\x01\xff\x38\0\x52\x01a\x12\x05\0\x01\x05\x07\x08",
            "ok",
        ),
        (b"\x52\x01\xff", "(M.x) wire.utf8"),
    ]);
    let unknown: &[(&[u8], &str)] = &[
        (b"\x18\0", "wire.unknown_field"),
        (b"\x58\0", "wire.unknown_field"),
        (b"\x0a\x02\x30\0", "m wire.unknown_field"),
        (b"\x10\x06", "e wire.enum"),
        (b"\x12\x02\0\x09", "e wire.enum"),
    ];
    subject.gives_for_bytes(unknown);
    let lenient = Options {
        allow_unknown_fields: true,
        ..OPTIONS
    };
    for (bytes, _) in unknown {
        assert_eq!(subject.validator.check(bytes, &lenient), Ok(()));
    }
    assert!(subject.validator.check(b"\x08\0", &lenient).is_err());
}

#[test]
fn the_label_required_holds_after_merging_and_despite_ignore() {
    proto2("required int32 a = 1; optional M m = 2 [@.ignore = IGNORE_ALWAYS];").gives(&[
        ("", "a wire.required"),
        ("a: 0 m {}", "m.a wire.required"),
        ("m {} + m {a: 0} + a: 0 m {}", "ok"),
    ]);
}
