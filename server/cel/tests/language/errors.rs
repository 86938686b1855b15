use kelda_cel::Filter;

use crate::fixtures::{ORDER, check, record};

#[test]
fn a_mistake_is_refused_with_its_place_and_a_hint() {
    check(
        Some(&ORDER),
        &record(""),
        r"value.totl > 1 => refused: column 7: shop.v1.Order has no field 'totl'; did you mean 'total'?
        has(value.first.nmae) => refused: column 17: shop.v1.Item has no field 'nmae'; did you mean 'name'?
        total > 1 => refused: column 1: unknown name 'total'; did you mean 'value.total'?
        now > timestamp => refused: the variables are value, key, headers, timestamp, partition, offset
        value.total > '1' => refused: column 13: '>' is not defined for int and string
        value.total in ['1'] => refused: 'in' is not defined
        value.total => refused: expected a bool, found int
        true && 1 => refused: column 9: expected a bool
        value.items.all(i, i.count) => refused: expected a bool
        value.total.all(i, true) => refused: expected a list or a map
        value.items.name == '' => refused: list(shop.v1.Item) has no field
        value.stock[1] == 1 => refused: '[]' is not defined
        value.status == 'PAID' => refused: column 17: shop.v1.Status has no value 'PAID'; did you mean 'STATUS_PAID'?
        value.status == STATUS_PAID => refused: in quotes
        string(value.status) == 'STATUS_PAID' => refused: an enum is a number
        timestamp > timestamp(1769860800000) => refused: column 23: the time is out of range; timestamp() takes seconds
        has(value.payment) => refused: is a oneof
        value.token == 'a' => refused: b'text'
        1 < value.total < 9 => refused: a < b && b < c
        headers.content-type == 'a' => refused: headers['a-b']
        'a' in key => refused: contains(
        key.length > 1 => refused: size(x)
        key.toLowerCase() == 'a' => refused: lowerAscii()
        value.first != null => refused: has()
        headers['n'] > 1 => refused: int()
        timestamp > '2026-01-01' => refused: write timestamp(
        key.startswith('a') => refused: column 5: the function 'startswith' is not supported; did you mean 'startsWith'?
        key.contains(1) => refused: string.contains(int) is not defined
        size() == 0 => refused: size() is not defined
        size(key, key) == 0 => refused: is not defined
        key.matches('(') => refused: column 13: the pattern is not valid
        timestamp > timestamp('today') => refused: column 23: the text is not a timestamp
        value.wait > duration('1d') => refused: not a duration
        timestamp.getHours('Mars') == 1 => refused: column 20: the text is not a time zone
        '%s %s'.format([1]) == '' => refused: a list of 2",
    );
}

#[test]
fn syntax_errors_name_their_place() {
    check(
        None,
        &record(""),
        r"key = 'a' => refused: column 5: unexpected '='; compare with '=='
        true and false => refused: column 6: unexpected 'and'; write '&&'
        (true OR false) => refused: write '||'
        not key.contains('a') => refused: write !(
        has(headers['a']) => refused: 'name' in a
        offset == 18446744073709551615 => refused: 'u'
        key == => refused: column 7: the expression ends too early
        (true => refused: column 6: the expression ends too early
        true) => refused: column 5
        key == 'a => refused: column 8: unterminated
        key == “a” => refused: column 8: unexpected character
        key.matches('\d') => refused: raw string
        true && has(key) => refused: column 13
        // nothing => refused: empty",
    );
}

#[test]
fn the_rest_of_cel_is_refused() {
    check(
        Some(&ORDER),
        &record(""),
        r"value.first == value.voucher => refused: not defined
        dyn(value.items) == [] => refused: not defined
        size([value.first, 1]) == 2 => refused: cannot mix
        has(shop.v1.Item{}.name) => refused: message literals
        value.detail.type_url == '' => refused: Any
        value.?first.hasValue() => refused: unsupported syntax
        value.items.all(i, v, true) => refused: one variable
        math.abs(1) == 1 => refused: 'abs' is not supported
        key.matches(key) => refused: literal
        key.format([]) == '' => refused: literal
        '%x'.format([1]) == '' => refused: only %s",
    );
}

#[test]
fn places_count_lines_and_characters() {
    let text = "\u{feff}// paid\r\n[1].all(x, x > 0) &&\r\n'ñ' == value.zzz // last";
    let error = Filter::compile(text, Some(&ORDER)).unwrap_err();
    assert_eq!(
        error.to_string(),
        "line 3, column 14: shop.v1.Order has no field 'zzz'"
    );
}

#[test]
fn a_message_is_one_short_line() {
    let error = Filter::compile(&format!("1 '''\n{}'''", "ñ".repeat(5000)), None).unwrap_err();
    assert!(error.message.len() <= 400 && !error.message.contains('\n'));
}
