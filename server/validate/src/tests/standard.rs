use super::{OPTIONS, proto3};

/// A line has a type, the id of a rule, the rules, valid values and invalid values.
fn table(lines: &str) {
    let rows = lines
        .trim()
        .lines()
        .map(|line| line.split('|').map(str::trim).collect());
    let rows: Vec<(u32, Vec<&str>)> = (1..).zip(rows).collect();
    let mut body = String::new();
    for (number, row) in &rows {
        let (kind, family, rules) = (row[0], row[1].split('.').next().unwrap(), row[2]);
        body += &format!("optional {kind} f{number} = {number} [@.{family} = {{ {rules} }}];");
    }
    let subject = proto3(&body);
    for (number, row) in &rows {
        for (values, verdict) in [(row[3], "ok"), (row[4], &format!("f{number} {}", row[1]))] {
            for value in values.split(' ') {
                let bytes = subject.encode(&format!("f{number}: {value}"));
                assert_eq!(subject.verdict(&bytes), verdict, "{value} in {row:?}");
            }
        }
    }
}

#[test]
fn every_type_of_number_has_every_comparison() {
    let lines = "
        T | T.const | const: 3 example: 4 | 3 | 0 2 4
        T | T.lt | lt: 3 | 0 2 | 3 4
        T | T.lte | lte: 3 | 0 3 | 4
        T | T.gt | gt: 3 | 4 | 0 3
        T | T.gte | gte: 3 | 3 4 | 2
        T | T.gt_lt | gt: 3 lt: 6 | 4 5 | 3 6
        T | T.gte_lte | gte: 3 lte: 3 | 3 | 2 4
        T | T.gt_lte_exclusive | gt: 6 lte: 3 | 3 7 | 4 6
        T | T.gte_lt_exclusive | gte: 6 lt: 3 | 2 6 | 3 5
        T | T.in | in: [9, 1, 5] | 1 5 9 | 0 2
        T | T.not_in | not_in: [9, 0, 5] | 1 | 0 5 9";
    let kinds =
        "float double int32 int64 uint32 uint64 sint32 sint64 fixed32 fixed64 sfixed32 sfixed64";
    table(
        &kinds
            .split(' ')
            .map(|it| lines.replace('T', it))
            .collect::<String>(),
    );
}

#[test]
fn numbers_keep_their_sign_and_width() {
    table(
        "
        int32 | int32.lt | lt: -1 | -2 -2147483648 | -1 2147483647
        sint32 | sint32.lt | lt: -1 | -2 -2147483648 | -1 2147483647
        sfixed32 | sfixed32.lt | lt: -1 | -2 | -1 1
        int64 | int64.lt | lt: -1 | -4294967296 | -1 9223372036854775807
        sint64 | sint64.lt | lt: -1 | -4294967297 | -1 4294967296
        sfixed64 | sfixed64.lt | lt: -1 | -4294967296 | 1
        uint32 | uint32.gt | gt: 1 | 4294967295 | 1
        uint64 | uint64.gt | gt: 1 | 18446744073709551615 4294967296 | 1
        double | double.lt | lt: -1.5 | -1.6 -inf | -1.5 -1 2 nan
        double | double.gte | gte: 0 | -0.0 inf | -1e-300 nan
        float | float.gt_lt_exclusive | gt: 0.1 lt: 0 | 0.11 -1 | 0.1 nan
        float | float.not_in | not_in: 0 | nan | -0.0
        float | float.finite | finite: true | 3e38 -3e38 | inf -inf nan
        bool | bool.const | const: false example: true | false | true
        E | enum.const | const: 1 example: 0 | B | A C
        E | enum.defined_only | defined_only: true | A B C | -1 2 4 6 7
        E | enum.in | in: [5, -1] defined_only: false | C -1 | A
        E | enum.not_in | not_in: 0 | B 9 | A",
    );
}

#[test]
fn strings_count_characters_and_bytes_count_bytes() {
    let lines = "
        T | T.const | const: 'a' example: 'b' | 'a' | '' 'aa'
        T | T.pattern | pattern: 'b[0-9]$' | 'b1' 'ab2' | 'b' 'b1c'
        T | T.prefix | prefix: 'ab' | 'ab' 'abc' | 'a' 'cab'
        T | T.suffix | suffix: 'ab' | 'ab' 'cab' | 'b' 'abc'
        T | T.contains | contains: 'ab' | 'ab' 'cabc' | 'a' 'acb'
        T | T.in | in: ['z', 'a', 'm'] | 'a' 'm' 'z' | '' 'b'
        T | T.not_in | not_in: ['z', ''] | 'a' | '' 'z'";
    table(
        &["string", "bytes"]
            .map(|it| lines.replace('T', it))
            .concat(),
    );
    table(
        r"
        string | string.len | len: 2 | 'ab' 'é😀' | 'é' 'abc'
        string | string.min_len | min_len: 2 | 'ab' 'abc' | 'é'
        string | string.max_len | max_len: 2 | '' 'éé' | 'abc'
        string | string.len_bytes | len_bytes: 2 | 'é' | 'a' 'aé'
        string | string.min_bytes | min_bytes: 2 | 'é' 'abc' | 'a'
        string | string.max_bytes | max_bytes: 2 email: false | '' 'é' | 'aé'
        string | string.not_contains | not_contains: 'ab' | 'a' 'ba' | 'ab' 'cabc'
        bytes | bytes.len | len: 2 | 'é' | 'a' 'aé'
        bytes | bytes.min_len | min_len: 2 | 'é' '\xff\xff\xff' | 'a'
        bytes | bytes.max_len | max_len: 2 | '' 'é' | 'aé'
        bytes | bytes.pattern | pattern: 'a' | 'a' | 'a\xff'
        bytes | bytes.ip | ip: true | 'abcd' '0123456789abcdef' | 'abcde'
        bytes | bytes.ipv4 | ipv4: true | 'abcd' | '0123456789abcdef'
        bytes | bytes.ipv6 | ipv6: true | '0123456789abcdef' | 'abcd'
        bytes | bytes.uuid | uuid: true | '0123456789abcdef' | 'abcd'
        bytes | bytes.ip_empty | ip: true | 'abcd' | ''",
    );
}

#[test]
fn well_known_types_have_rules() {
    table("
        ~Duration | duration.const | const {seconds:1} example {} | {seconds:1} | {nanos:1}
        ~Duration | duration.gt_lt | gt {} lt {seconds:1} | {nanos:1} {nanos:999999999} | {} {nanos:-1} {seconds:1} {seconds:-1}
        ~Duration | duration.in | in {nanos:2} in {} | {} {nanos:2} | {nanos:1}
        ~Duration | duration.not_in | not_in {} | {nanos:1} | {}
        ~Timestamp | timestamp.const | const {seconds:1} example {} | {seconds:1} | {}
        ~Timestamp | timestamp.gte_lte | gte {seconds:-1} lte {seconds:1} | {seconds:-1} {seconds:1} | {seconds:-2} {seconds:1,nanos:1}
        ~Timestamp | timestamp.lt_now | lt_now: true | {} {seconds:100} | {seconds:100,nanos:1}
        ~Timestamp | timestamp.gt_now | gt_now: true | {seconds:100} {seconds:101} | {seconds:99,nanos:999999999}
        ~Timestamp | timestamp.within | within {seconds:5} | {seconds:95} {seconds:105} | {seconds:94} {seconds:105,nanos:1}
        ~Any | any.in | in: 'a/b' | {type_url:'a/b',value:'c'} | {} {value:'a/b'}
        ~Any | any.not_in | not_in: 'a/b' | {} | {type_url:'a/b'}
        ~FieldMask | field_mask.const | const {paths:['b','a']} example {} | {paths:['b','a']} | {paths:['a','b']} {paths:'b'}
        ~FieldMask | field_mask.in | in: ['z', 'a.b'] | {} {paths:['z','a.b.c']} | {paths:['z','a']} {paths:'a.bc'}
        ~FieldMask | field_mask.not_in | not_in: 'a' | {} {paths:'ab'} | {paths:['b','a']} {paths:'a.b'}
        ~FloatValue | float.gt | gt: 1 | {value:2} | {} {value:1}
        ~DoubleValue | double.gt | gt: 1 | {value:2} | {}
        ~Int32Value | int32.gt | gt: 1 | {value:2} | {value:-1}
        ~Int64Value | int64.gt | gt: 1 | {value:2} | {value:-1}
        ~UInt32Value | uint32.gt | gt: 1 | {value:2} | {}
        ~UInt64Value | uint64.gt | gt: 1 | {value:2} | {}
        ~BoolValue | bool.const | const: true | {value:true} | {}
        ~StringValue | string.len | len: 1 | {value:'é'} | {}
        ~BytesValue | bytes.len | len: 2 | {value:'é'} | {}");
}

#[test]
fn a_violation_says_what_the_rule_demands() {
    let subject = proto3("
        optional sint32 a = 1 [@.sint32 = {gt: -2, lte: 7}];
        optional string b = 2 [@.string = {min_len: 1, in: ['x', 'é']}];
        ~Duration c = 3 [@.duration.gte = {seconds: 90}];
        map<string, bool> d = 4 [@.map.keys.string.max_len = 2];
        int32 e = 5 [@.cel = {id: 'one', message: 'not one', expression: 'this != 1'},
            @.cel = {id: 'two', expression: 'this == 2 ? \"not two\" : \"\"'}, @.cel = {expression: 'this != 3'}];");
    for (text, expected) in [
        (
            "a: 8",
            "a: must be greater than -2 and at most 7 [sint32.gt_lte]",
        ),
        (
            "b: ''",
            "b: must have at least 1 character [string.min_len]",
        ),
        ("b: 'y'", r#"b: must be one of ["x", "é"] [string.in]"#),
        ("c {}", "c: must be at least 90s [duration.gte]"),
        (
            r"d {key: 'a\nb'}",
            r#"d["a\nb"]: key: must have at most 2 characters [string.max_len]"#,
        ),
        ("e: 1", "e: not one [one]"),
        ("e: 2", "e: not two [two]"),
        ("e: 3", r#"e: must satisfy "this != 3" [cel]"#),
    ] {
        let result = subject.validator.check(&subject.encode(text), &OPTIONS);
        assert_eq!(result.unwrap_err().to_string(), expected);
    }
}
