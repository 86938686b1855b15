use crate::fixtures::{check, record};

#[test]
fn comparisons_work_across_numeric_types() {
    check(
        None,
        &record(""),
        r"1 == 1u && 1 == 1.0 && 1 != 2 && -1 < 0u && 2u > 1.5 && 1 <= 1 && 1 >= 1 && 1 <= 2 && 2 >= 1
        1 < 1 || 1 > 1 || 2 <= 1 || 1 >= 2 || 1 == 2 || 1 != 1 => false
        9007199254740993 > 9007199254740992u && 18446744073709551615u != -1
        0.0 / 0.0 <= 1.0 || 0.0 / 0.0 == 0.0 / 0.0 => false
        'a' < 'b' && b'a' < b'ab' && false < true && null == null
        dyn('a') == b'a' || dyn(1) == '1' || dyn(0) == null => false
        dyn('a') < 1 => fails: string and int",
    );
}

#[test]
fn arithmetic_never_wraps() {
    check(
        None,
        &record(""),
        r"7 + 2 == 9 && 7 - 2 == 5 && 7 * 2 == 14 && -7 / 2 == -3 && -7 % 2 == -1 && -(3) == -3
        1.5 + 1 == 2.5 && 1.5 - 1 == 0.5 && 1.5 * 2 == 3 && 7 / 2.0 == 3.5 && -(1.5) == -1.5
        1u - 2 == -1 && type(1u + 1u) == uint
        9223372036854775807 + 1 > 0 => fails: out of range
        -(-9223372036854775808) > 0 => fails: out of range
        18446744073709551615u * 18446744073709551615u > 0 => fails: out of range
        1u - 2u > 0 => fails: out of range
        1 / 0 > 0 => fails: division by zero
        1 % 0 > 0 => fails: division by zero
        (0.0 / 0.0).isNan() && !1.0.isNan() && (1.0 / 0.0).isInf() && !1.0.isInf()
        (-1.0 / 0.0).isInf(-1) && !(-1.0 / 0.0).isInf(1)",
    );
}

#[test]
fn a_decisive_operand_overrules_an_error() {
    check(
        None,
        &record(""),
        r"1 / 0 > 0 || true
        1 / 0 > 0 && false => false
        1 / 0 > 0 && true => fails
        false || 1 / 0 > 0 => fails
        (true ? 1 : 1 / 0) == 1 && (false ? 1 / 0 : 2) == 2
        [0, 1].exists(x, 1 / x == 1) && ![0, 2].all(x, 1 / x == 1)
        [0, 1].all(x, 1 / x == 1) => fails
        [0, 1].exists_one(x, 1 / x == 1) => fails
        [0, 1].map(x, 1 / x) == [] => fails
        [0, 1].filter(x, 1 / x == 1) == [1] => fails",
    );
}

#[test]
fn macros_range_over_lists_and_keys() {
    check(
        None,
        &record(""),
        r"[].all(x, false) && ![].exists(x, true) && ![].exists_one(x, true)
        [1, 2].all(x, x > 0) && ![1, 2].all(x, x < 2) && ![1, 2].exists(x, x > 2)
        [1, 2].exists_one(x, x < 2) && ![1, 2].exists_one(x, x > 0)
        [1, 2, 3].filter(x, x != 2) == [1, 3] && [1, 2].map(x, [x]) == [[1], [2]]
        [1, 2, 3].map(x, x > 1, x * 2) == [4, 6] && {'b': 1, 'a': 2}.map(k, k) == ['a', 'b']
        [5].all(x, [3].all(y, x - y == 2 && [7].all(x, x == 7))) && [1].all(key, key == 1)",
    );
}

#[test]
fn lists_and_maps_are_indexed_and_compared() {
    check(
        None,
        &record(""),
        r"[4, 5][1] == 5 && {'a': 1}.a == 1 && {1: 'a'}[1u] == 'a' && [1] + [2] == [1, 2]
        2 in [1, 2.0] && !(3 in [1, 2]) && 2 in [1 + 1, 3] && !(4 in [1 + 1]) && 'a' in {'a': 1}
        {'a': 1, 'b': 2} == {'b': 2.0, 'a': 1} && size([1, 2]) == 2 && {1: 2}.size() == 1
        [1] == [1, 2] || [1, 2] == [1, 3] || {1: 1} == {2: 1} || {1: 1} == {1: 2} => false
        [1, 2].unique() && !['a', 'b', 'a'].unique() && ![0.0, -0.0].unique() && [0.0 / 0.0, 0.0 / 0.0].unique()
        [1][1] == 1 => fails: index
        [1][-1] == 1 => fails: index
        {1: 1, 1u: 2} == {} => fails: same key
        {dyn(1.5): 1} == {} => fails: double",
    );
}

#[test]
fn strings_count_characters() {
    check(
        None,
        &record(""),
        r"size('añb') == 3 && size(b'añb') == 4 && 'a' + 'b' == 'ab' && b'a' + b'\xff' == b'a\xff'
        'abc'.contains('b') && 'abc'.startsWith('ab') && 'abc'.endsWith('bc') && matches('abc', 'b')
        'abc'.contains('d') || 'abc'.startsWith('b') || 'abc'.endsWith('b') || 'abc'.matches('^b') => false
        'añb'.charAt(1) == 'ñ' && 'a'.charAt(1) == '' && 'ñabc'.substring(1, 3) == 'ab' && 'ña'.substring(1) == 'a'
        'ñaña'.indexOf('a') == 1 && 'ñaña'.indexOf('a', 2) == 3 && 'a'.indexOf('b') == -1
        'ñaña'.lastIndexOf('a') == 3 && 'ñaña'.lastIndexOf('a', 2) == 1 && 'ab'.lastIndexOf('b', 1) == 1
        'AÑ'.lowerAscii() == 'aÑ' && 'añ'.upperAscii() == 'Añ' && ' a\n'.trim() == 'a'
        'aba'.replace('a', 'xy') == 'xybxy' && 'aba'.replace('a', '', 1) == 'ba'
        'a,,b'.split(',') == ['a', '', 'b'] && 'a,b,c'.split(',', 2) == ['a', 'b,c']
        'añ'.split('') == ['a', 'ñ'] && 'abc'.split('', 2) == ['a', 'bc'] && 'a'.split('', 0) == []
        ['a', 'b'].join('-') == 'a-b' && ['a', 'b'].join() == 'ab'
        '%s: %d%% %.1f %f.'.format([[{1: null}, 'a'], 5, 0.26, 1]) == '[{1: null}, a]: 5% 0.3 1.000000.'
        '%d'.format(['a']) == '' => fails
        'ab'.substring(2, 1) == '' => fails: index
        'ab'.charAt(3) == '' => fails: index",
    );
}

#[test]
fn conversions_check_their_range() {
    check(
        None,
        &record(""),
        r"int('-12') == -12 && int(-1.9) == -1 && uint('7') == 7 && double('1e3') == 1000 && bool('t') && !bool('0')
        string(1.5) + string(-1) + string(2u) + string(true) + string(b'a') == '1.5-12truea' && bytes('a') == b'a'
        type(double(1)) == double && type('') != bytes && type(timestamp) == google.protobuf.Timestamp
        int(1e19) == 0 => fails: range
        int(-9223372036854775808.0) == 0 => fails: range
        int(0.0 / 0.0) == 0 => fails: range
        uint(-0.5) == 0 => fails: range
        int('1.5') == 0 => fails: not an integer
        string(b'\xff') == '' => fails: UTF-8",
    );
}

#[test]
fn times_follow_the_calendar() {
    check(
        None,
        &record(""),
        r"timestamp('1970-01-01T01:01:00+01:00') == timestamp(60) && int(timestamp(0) - duration('1ms')) == -1
        timestamp(9) - timestamp(4) == duration('5s') && timestamp(1) + duration('1m') == timestamp(61)
        duration('1h') + duration('30m') == duration('1.5h') && duration('-1us') < duration('0')
        string(duration('-1m0.5s1ns')) == '-60.500000001s' && string(timestamp(10)) == '1970-01-01T00:00:10Z'
        [duration('2h3.004s')].all(d, [d.getHours(), d.getMinutes(), d.getSeconds(), d.getMilliseconds()] == [2, 120, 7203, 4])
        [timestamp('2024-03-05T06:07:08.009Z')].all(t, [t.getHours(), t.getMinutes(), t.getSeconds(), t.getMilliseconds()] == [6, 7, 8, 9])
        [timestamp('2024-03-05T00:00:00Z')].all(t, [t.getFullYear(), t.getMonth(), t.getDate(), t.getDayOfMonth()] == [2024, 2, 5, 4])
        timestamp(0).getDayOfWeek() == 4 && timestamp(0).getDayOfYear() == 0 && timestamp(0).getMinutes('-00:10') == 50
        timestamp('2024-07-01T00:00:00Z').getHours('Europe/Berlin') == 2
        timestamp('9999-12-31T23:59:59Z') + duration('1s') > timestamp => fails: range
        duration('2000000h') + duration('2000000h') > duration('0') => fails: range",
    );
}
