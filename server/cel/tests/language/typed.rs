use crate::fixtures::{ORDER, check, order, record};

#[test]
fn every_type_of_field_is_read() {
    let value = order(
        r#"{"orderId": "o1", "total": "-5", "small": -2, "price": 1.5, "ratio": 0.25, "code": 4294967295, "shift": -3,
        "serial": "18446744073709551615", "balance": "-9000000000", "token": "/w==", "gift": false, "deltas": [-1, 2],
        "items": [{"name": "a"}, {"count": 2}], "stock": {"a": 1}, "byId": {"-7": {"name": "b"}}, "status": "STATUS_PAID",
        "history": ["STATUS_SENT"], "at": "1970-01-01T00:00:01.5Z", "wait": "-1.5s", "tip": 2.5, "parent": {"tip": 0},
        "extra": {"a": [1, "b", true, null, {"c": 2}]}, "legacy": {"tries": 0, "box": {"width": 4}}}"#,
    );
    check(
        Some(&ORDER),
        &record(value),
        r"value.order_id == 'o1' && value.orderId == 'o1' && value.token == b'\xff' && has(value.gift) && !value.gift
        value.total == -5 && value.small == -2 && value.shift == -3 && value.balance == -9000000000 && has(value.total)
        value.price > 1 && value.ratio == 0.25 && value.code == 4294967295 && value.serial == 18446744073709551615u
        value.deltas == [-1, 2] && has(value.deltas) && value.items.filter(i, i.name == '')[0].count == 2 && size(value.items) == 2
        value.stock.a == 1 && value.by_id[-7].name == 'b' && has(value.stock) && !('b' in value.stock)
        value.status == 1 && value.status == Status.STATUS_PAID && value.status < shop.v1.Status.STATUS_SENT
        value.status == 'STATUS_PAID' && value.status in ['STATUS_SENT', 'STATUS_PAID'] && 'STATUS_SENT' in value.history
        value.at == timestamp && value.wait == duration('-1.5s') && value.tip == 2.5 && value.parent.tip == 0
        value.extra.a == [1, 'b', true, null, {'c': 2}]
        value.legacy.tries == 0 && has(value.legacy.tries) && value.legacy.box.width == 4
        value.status < 'STATUS_SENT' && value.items != [] && [] == value.parent.items && !has(value.items[2].name)
        value.stock.b == 0 => fails: no such key 'b'",
    );
}

#[test]
fn a_float_is_the_number_that_its_json_shows() {
    for (json, filter) in [
        ("0.1", "value.ratio == 0.1 && value.ratio <= 0.1"),
        ("123456790", "value.ratio == 123456790"),
        ("100000000000", "value.ratio == 100000000000"),
        ("-1.2345678e-30", "value.ratio in [-1.2345678e-30]"),
        (r#""-Infinity""#, "value.ratio.isInf(-1)"),
    ] {
        let value = order(&format!(r#"{{"ratio": {json}}}"#));
        check(Some(&ORDER), &record(value), filter);
    }
}

#[test]
fn unset_fields_have_their_defaults() {
    check(
        Some(&ORDER),
        &record(""),
        r"value != null && value.total == 0 && value.parent.first.name == '' && value.deltas == [] && value.stock == {}
        value.tip == null && value.at == timestamp(0) && value.legacy.tries == 3 && value.legacy.unit == 'kg'
        has(value.total) || has(value.price) || has(value.gift) || has(value.items) || has(value.detail) => false",
    );
}

#[test]
fn concatenated_messages_merge() {
    let parts = [
        r#"{"total": 1, "first": {"name": "a", "count": 1}, "stock": {"a": 1}, "voucher": {"name": "v"}}"#,
        r#"{"first": {"count": 2}, "deltas": [1], "voucher": {"name": "w"}}"#,
        r#"{"card": "c"}"#,
        r#"{"total": 2, "deltas": [2], "stock": {"a": 2}, "voucher": {"count": 3}}"#,
    ];
    check(
        Some(&ORDER),
        &record(parts.map(order).concat()),
        r"value.total == 2 && value.first.name == 'a' && value.first.count == 2 && value.deltas == [1, 2]
        value.stock.a == 2 && value.stock == {'a': 2}
        !has(value.card) && value.card == '' && value.voucher.name == '' && value.voucher.count == 3",
    );
}

#[test]
fn unusual_encodings_are_read_and_broken_ones_fail() {
    for (value, table) in [
        (&b"\x20\x01\x22\x01\x04"[..], "value.deltas == [-1, 2]"),
        (
            b"\x10\x00\x22\x00",
            "!has(value.total) && !has(value.deltas)",
        ),
        (b"\x48\xff\xff\xff\xff\x0f", "value.small == -1"),
        (b"\x2a\x00", "value.stock == {'': 0}"),
        (
            b"\x10\x01\x0a\x05",
            "value.total == 1 => fails: not a protobuf message",
        ),
        (b"\x12\x00", "value.total == 0 => fails: field 2"),
        (b"\x0a\x01\xff", "value.order_id == '' => fails: UTF-8"),
        (b"\xff", "offset == 42"),
    ] {
        check(Some(&ORDER), &record(value), table);
    }
}
